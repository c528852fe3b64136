"""Machines on which kubeadm works: each a network namespace, and a folder for its root.

There is no kubelet. `Host.run` does its part: it starts a static pod's command as a process.
"""

import base64
import http.client
import json
import re
import shutil
import ssl
import subprocess
import sys
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from http import HTTPStatus
from pathlib import Path
from typing import Any

import yaml

from tests.cluster.test_deploy import DEPLOY
from tests.e2e.kubernetes import API_SERVER, PATIENCE_S, Refused, wait
from tests.e2e.serving import CLEAN
from tests.mqtt.processes import Process
from tests.robustness.networks import Namespace

KUBEADM = shutil.which("kubeadm")
FIRST = "10.0.0.1"
_PROGRAMS = {
    "racos-etcd": [sys.executable, "-m", "cluster.etcd_cli"],
    "kube-apiserver": [str(API_SERVER)],
}
_SHARED = ("ca.*", "sa.*", "front-proxy-ca.*", "etcd/ca.*")  # by all control planes
_KIND = {"apiVersion": "kubeadm.k8s.io/v1beta4"}
_NO_RUNTIME = "unix:///none"


class Host:
    """The control plane with that number, from 1. It ends with `stack`."""

    def __init__(self, stack: ExitStack, home: Path, switch: Namespace, number: int) -> None:
        self.name, self.address = f"cp{number}", f"10.0.0.{number}"
        self.root = home / self.name
        self.files = self.root / "etc/kubernetes"
        self.processes: dict[str, Process] = {}
        self._stack = stack
        self._machine = stack.enter_context(closing(Namespace()))
        switch.ip(f"link add p{number} type veth peer name e0 netns {self._machine.pid}")
        switch.ip(f"link set p{number} master br0 up")
        self._machine.ip(f"addr add {self.address}/24 dev e0")
        self._machine.ip("link set e0 up")
        shutil.copytree(DEPLOY / "kubeadm", self.root / "patches")
        self._version = self.kubeadm("version -o short").strip()  # or it would look one up

    # -- kubeadm -----------------------------------------------------------------------------------

    def kubeadm(self, words: str) -> str:
        command = [*self._machine.prefix, str(KUBEADM), f"--rootfs={self.root}", *words.split()]
        done = subprocess.run(
            command, capture_output=True, text=True, timeout=PATIENCE_S, check=False
        )
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout + done.stderr

    def _configure(self, kind: str, own: dict, *more: dict) -> None:
        node = {"name": self.name, "criSocket": _NO_RUNTIME}
        common = {"kind": kind, "nodeRegistration": node, "patches": {"directory": "/patches"}}
        documents = [_KIND | each for each in (common | own, *more)]
        (self.root / "config.yaml").write_text(yaml.safe_dump_all(documents))

    def init(self) -> None:
        """`kubeadm init`, as far as it needs no kubelet."""
        cluster = {
            "kind": "ClusterConfiguration",
            "kubernetesVersion": self._version,
            "controlPlaneEndpoint": f"{FIRST}:6443",
            "encryptionAlgorithm": "ECDSA-P256",  # made at once
        }
        own = {"localAPIEndpoint": {"advertiseAddress": self.address}}
        self._configure("InitConfiguration", own, cluster)
        for phase in ("certs all", "kubeconfig all", "etcd local", "control-plane apiserver"):
            self.kubeadm(f"init phase {phase} --config /config.yaml")
        for pod in ("etcd", "kube-apiserver"):
            self.run(pod)
        wait(self.is_ready, "a ready API server")
        self.register(self)
        for phase in ("upload-config all", "bootstrap-token"):
            self.kubeadm(f"init phase {phase} --config /config.yaml")

    def join(self, first: Host) -> None:
        """`kubeadm join --control-plane`, likewise."""
        (self.files / "pki/etcd").mkdir(parents=True)
        for path in (each for name in _SHARED for each in first.files.glob(f"pki/{name}")):
            shutil.copy(path, self.files / path.relative_to(first.files))
        shutil.copy(first.files / "admin.conf", self.root)
        own = {
            "controlPlane": {"localAPIEndpoint": {"advertiseAddress": self.address}},
            "discovery": {"file": {"kubeConfigPath": "/admin.conf"}},
        }
        self._configure("JoinConfiguration", own)
        self.kubeadm("join phase control-plane-prepare all --config /config.yaml")
        with ThreadPoolExecutor(1) as beside:
            words = "join phase etcd-join --config /config.yaml"
            joining = beside.submit(self.kubeadm, words)
            wait(lambda: joining.done() or self.manifest("etcd"), "the pod of the store")
            if not joining.done():
                self.run("etcd")
            joining.result()
        self.register(first)
        # It says which node this is.
        self.kubeadm(
            f"init phase kubeconfig kubelet --node-name {self.name} "
            f"--kubernetes-version {self._version} --apiserver-advertise-address {self.address}"
        )

    # -- in the place of the kubelet ---------------------------------------------------------------

    def manifest(self, pod: str) -> Any:
        path = self.files / f"manifests/{pod}.yaml"
        text = path.read_text() if path.exists() else ""
        return yaml.safe_load(text) if text.endswith("status: {}\n") else None

    def run(self, pod: str) -> None:
        program, *words = self.manifest(pod)["spec"]["containers"][0]["command"]
        words = [re.sub("=/(?=etc/|var/)", f"={self.root}/", word) for word in words]
        command = [*self._machine.prefix, *_PROGRAMS[program], *words]
        process = Process(command, self.root / f"{pod}.log", CLEAN)
        self.processes[pod] = self._stack.enter_context(process)

    def register(self, first: Host) -> None:
        """kubeadm finds the members by these objects."""
        notes = {"kubeadm.alpha.kubernetes.io/cri-socket": _NO_RUNTIME}
        first.call("POST", "/api/v1/nodes", {"metadata": {"name": self.name, "annotations": notes}})
        for name in ("etcd", "kube-apiserver"):
            pod = self.manifest(name)
            pod["metadata"]["name"] += f"-{self.name}"
            pod["metadata"]["annotations"]["kubernetes.io/config.mirror"] = "made"
            pod["spec"]["nodeName"] = self.name
            first.call("POST", "/api/v1/namespaces/kube-system/pods", pod)

    def passes_probes(self) -> bool:
        """Those that kubeadm has given the store's pod."""
        container = self.manifest("etcd")["spec"]["containers"][0]
        paths = {each["httpGet"]["path"] for name, each in container.items() if "Probe" in name}
        return all(_succeeds(lambda path=path: self.monitor(path)) for path in paths)

    # -- clients -----------------------------------------------------------------------------------

    def is_ready(self) -> bool:
        """Whether its API server is."""
        return _succeeds(lambda: self.call("GET", "/readyz"))

    def monitor(self, path: str) -> str:
        return self._ask(http.client.HTTPConnection("127.0.0.1", 2381, timeout=5), "GET", path)

    def call(self, method: str, path: str, body: Any = None) -> str:
        """To the API server of this host. Raises Refused, or OSError."""
        user = yaml.safe_load((self.files / "super-admin.conf").read_text())["users"][0]["user"]
        own = self.root / "user.pem"
        own.write_bytes(b"".join(map(base64.b64decode, user.values())))
        context = ssl.create_default_context(cafile=self.files / "pki/ca.crt")
        context.verify_flags &= ~ssl.VERIFY_X509_STRICT
        context.load_cert_chain(own)
        connection = http.client.HTTPSConnection(self.address, 6443, timeout=30, context=context)
        return self._ask(connection, method, path, body and json.dumps(body))

    def _ask(
        self, connection: http.client.HTTPConnection, method: str, path: str, body: Any = None
    ) -> str:
        with closing(connection):
            self._machine.within(connection.connect)
            connection.request(method, path, body, {"Content-Type": "application/json"})
            answer = connection.getresponse()
            text = answer.read().decode()
        if answer.status >= HTTPStatus.BAD_REQUEST:
            raise Refused(answer.status, text)
        return text


def _succeeds(call: Callable[[], object]) -> bool:
    try:
        call()
    except Refused, OSError:
        return False
    return True
