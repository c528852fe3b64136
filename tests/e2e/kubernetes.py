"""Kubernetes' API server and controllers as processes of this machine, and a client of them."""

import http.client
import json
import secrets
import shutil
import ssl
import subprocess
from collections.abc import Iterator, Sequence
from contextlib import closing, contextmanager
from functools import partial
from pathlib import Path
from typing import Any

from cluster import pki
from cluster.spec import free_ports
from cluster.supervisor import Supervisor
from tests.mqtt.processes import wait_until

API_SERVER = shutil.which("kube-apiserver")
CONTROLLERS = shutil.which("kube-controller-manager")
PATIENCE_S = 90.0
wait = partial(wait_until, patience=PATIENCE_S)


class Refused(Exception):
    def __init__(self, status: int, text: str) -> None:
        super().__init__(f"{status}: {text}")
        self.status = status


class ApiServer:
    """One kube-apiserver that keeps its objects in `store`. Its files go into `home`."""

    def __init__(self, home: Path, store: Supervisor, flags: Sequence[str] = ()) -> None:
        (self.port,) = free_ports(1)
        self.log = home / f"apiserver-{self.port}.log"
        self._home = home
        self._own, self._authority = (pki.paths(home, name) for name in ("api", pki.AUTHORITY))
        pki.make(home, {"api": ["127.0.0.1"]}, [], days=1)
        self._token, tokens = secrets.token_hex(), home / "tokens.csv"
        tokens.write_text(f"{self._token},admin,1,system:masters\n")
        self._context = ssl.create_default_context(cafile=self._authority.cert)
        self._command = [
            str(API_SERVER),
            *_reaching(store),
            "--bind-address=127.0.0.1",
            "--advertise-address=127.0.0.1",
            "--endpoint-reconciler-type=none",  # it takes no address of the loopback
            f"--secure-port={self.port}",
            f"--tls-cert-file={self._own.cert}",
            f"--tls-private-key-file={self._own.key}",
            f"--token-auth-file={tokens}",
            "--authorization-mode=RBAC",
            "--service-account-issuer=https://127.0.0.1",
            f"--service-account-key-file={self._own.cert}",
            f"--service-account-signing-key-file={self._own.key}",
            "--service-cluster-ip-range=10.96.0.0/16",
            *flags,
        ]

    @contextmanager
    def running(self) -> Iterator[subprocess.Popen[bytes]]:
        with _running(self._command, self.log) as process:
            wait(lambda: process.poll() is not None or self.is_ready(), "a ready API server")
            assert process.poll() is None, self.log.read_text()[-2000:]
            yield process

    def is_ready(self) -> bool:
        try:
            return self.text("GET", "/readyz") == "ok"
        except Refused, OSError:
            return False

    def kubeconfig(self) -> Path:
        server = {
            "server": f"https://127.0.0.1:{self.port}",
            "certificate-authority": str(self._authority.cert),
        }
        settings = {
            "apiVersion": "v1",
            "kind": "Config",
            "clusters": [{"name": "here", "cluster": server}],
            "users": [{"name": "admin", "user": {"token": self._token}}],
            "contexts": [{"name": "here", "context": {"cluster": "here", "user": "admin"}}],
            "current-context": "here",
        }
        path = self._home / f"kubeconfig-{self.port}.json"
        path.write_text(json.dumps(settings))
        return path

    @contextmanager
    def controllers(self, *flags: str) -> Iterator[subprocess.Popen[bytes]]:
        command = [str(CONTROLLERS), f"--kubeconfig={self.kubeconfig()}", "--secure-port=0", *flags]
        with _running(command, self._home / "controllers.log") as process:
            yield process

    def call(self, method: str, path: str, body: Any = None) -> Any:
        """Raises Refused, or OSError."""
        return json.loads(self.text(method, path, body))

    def text(self, method: str, path: str, body: Any = None) -> str:
        with self._answer(method, path, body) as answer:
            return answer.read().decode()

    @contextmanager
    def watch(self, path: str, after: str) -> Iterator[Iterator[Any]]:
        """The events of a list after that resource version."""
        with self._answer("GET", f"{path}?watch=1&resourceVersion={after}", None) as answer:
            yield map(json.loads, answer)

    @contextmanager
    def _answer(self, method: str, path: str, body: Any) -> Iterator[http.client.HTTPResponse]:
        headers = {"Authorization": f"Bearer {self._token}", "Content-Type": "application/json"}
        connection = http.client.HTTPSConnection(
            "127.0.0.1", self.port, timeout=PATIENCE_S, context=self._context
        )
        with closing(connection):
            connection.request(method, path, None if body is None else json.dumps(body), headers)
            with connection.getresponse() as answer:
                if answer.status >= http.HTTPStatus.BAD_REQUEST:
                    raise Refused(answer.status, answer.read().decode())
                yield answer


def _reaching(store: Supervisor) -> list[str]:
    if not store.spec.tls:
        return ["--etcd-servers=" + ",".join(f"http://{each}" for each in store.endpoints())]
    authority, cert, key = store.client_tls()[:3]
    return [
        "--etcd-servers=" + ",".join(store.endpoints()),
        f"--etcd-cafile={authority}",
        f"--etcd-certfile={cert}",
        f"--etcd-keyfile={key}",
    ]


@contextmanager
def _running(command: Sequence[str], log: Path) -> Iterator[subprocess.Popen[bytes]]:
    with log.open("ab") as lines:
        process = subprocess.Popen(command, stdout=lines, stderr=lines)
    try:
        yield process
    finally:
        process.kill()  # an orderly end waits a minute for watchers
        process.wait(PATIENCE_S)
