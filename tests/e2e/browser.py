"""A headless Chromium that runs scripts in a page, through its WebDriver."""

import http.client
import json
import os
import shutil
import socket
import subprocess
import time
from contextlib import closing, contextmanager

from cluster.spec import free_ports

BROWSER = shutil.which("chromium") or shutil.which("google-chrome")
DRIVER = shutil.which("chromedriver")
PATIENCE = 30
FLAGS = (
    "--headless=new", "--disable-gpu", "--disable-quic", "--no-first-run", "--disable-sync",
    "--disable-background-networking", "--disable-component-update",
    *(["--no-sandbox"] if os.geteuid() == 0 else []),  # or it does not start
)  # fmt: skip


class Page:
    def __init__(self, port):
        self._port = port
        options = {"goog:chromeOptions": {"binary": BROWSER, "args": FLAGS}}
        made = self._ask("POST", "/session", {"capabilities": {"alwaysMatch": options}})
        self._session = f"/session/{made['sessionId']}"

    def open(self, url):
        for each in ("about:blank", url):  # to another fragment alone it would not load anew
            self._ask("POST", f"{self._session}/url", {"url": each})

    def run(self, script):
        """What it returns; `$` and `$$` find elements."""
        tools = "const $ = (s) => document.querySelector(s);"
        tools += "const $$ = (s) => [...document.querySelectorAll(s)];"
        return self._ask(
            "POST", f"{self._session}/execute/sync", {"script": tools + script, "args": []}
        )

    def until(self, expression):
        deadline = time.monotonic() + PATIENCE
        while not (found := self.run(f"return {expression}")):
            assert time.monotonic() < deadline, expression
            time.sleep(0.05)
        return found

    def texts(self, selector):
        return self.run(f"return $$({selector!r}).map((each) => each.textContent)")

    def close(self):
        self._ask("DELETE", self._session, {})

    def _ask(self, method, path, body):
        with closing(http.client.HTTPConnection("127.0.0.1", self._port, timeout=90)) as driver:
            driver.request(method, path, json.dumps(body))
            answer = driver.getresponse()
            value = json.load(answer)["value"]
        assert answer.status == 200, value
        return value


def _listens(port):
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


@contextmanager
def browsing():
    (port,) = free_ports(1)
    with subprocess.Popen([DRIVER, f"--port={port}", "--silent"]) as driver:
        try:
            deadline = time.monotonic() + PATIENCE
            while not _listens(port):
                assert time.monotonic() < deadline, "the driver does not listen"
                time.sleep(0.05)
            with closing(Page(port)) as page:
                yield page
        finally:
            driver.terminate()
