"""The Helm chart, by the real helm: it gives what the manifests have, and what its values say."""

import shutil
import subprocess
from pathlib import Path
from typing import Any

import pytest
import yaml
from kubernetes_validate import validate

from racos.node.settings.config import parse
from tests.cluster.test_deploy import DEPLOY, KUBERNETES, ask, manifests, running
from tests.tls.pki import Pki

HELM = shutil.which("helm")
CHART = DEPLOY / "chart"
INSTANCE = "app.kubernetes.io/instance"  # only the chart can be there twice

pytestmark = pytest.mark.skipif(HELM is None, reason="helm is not installed")


def helm(*words: str) -> str:
    done = subprocess.run(
        [str(HELM), *words], capture_output=True, text=True, timeout=60, check=False
    )
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def rendered(*options: str, release: str = "racos") -> dict[str, dict[str, Any]]:
    """By kind and name; all of it is what Kubernetes takes."""
    text = helm("template", release, str(CHART), *options)
    found = {}
    for manifest in filter(None, yaml.safe_load_all(text)):
        validate(manifest, KUBERNETES, strict=True)
        found[f"{manifest['kind']} {manifest['metadata']['name']}"] = manifest
    return found


def container(found: dict[str, dict[str, Any]], name: str = "racos") -> dict[str, Any]:
    (one,) = found[f"StatefulSet {name}"]["spec"]["template"]["spec"]["containers"]
    assert isinstance(one, dict)
    return one


def without_instance(part: Any) -> Any:
    if isinstance(part, dict):
        return {key: without_instance(each) for key, each in part.items() if key != INSTANCE}
    return [without_instance(each) for each in part] if isinstance(part, list) else part


def test_helm_finds_no_fault() -> None:
    assert "0 chart(s) failed" in helm("lint", "--strict", str(CHART))


def test_without_changes_it_gives_the_manifests() -> None:
    expected = {f"{each['kind']} {each['metadata']['name']}": each for each in manifests()}
    assert without_instance(rendered()) == expected


def test_values_change_what_they_say(tmp_path: Path) -> None:
    values = {
        "members": 5,
        "image": "registry.example.org/racos:1",
        "storage": {"size": "50Gi", "className": "fast"},
        "resources": {"limits": {"memory": "2Gi"}},
        "flags": {"heal-rate": 64 << 20, "quota-backend-bytes": 8 << 30, "quota-auto-disarm": True},
    }
    (tmp_path / "values.yaml").write_text(yaml.safe_dump(values))
    found = rendered("-f", str(tmp_path / "values.yaml"), release="db")
    stateful = found["StatefulSet db"]["spec"]
    assert stateful["replicas"] == 5
    assert found["PodDisruptionBudget db"]["spec"]["maxUnavailable"] == 2
    (claim,) = stateful["volumeClaimTemplates"]
    assert claim["spec"]["storageClassName"] == "fast"
    assert claim["spec"]["resources"]["requests"]["storage"] == "50Gi"
    member = container(found, "db")
    assert member["image"] == values["image"]
    assert member["resources"]["limits"] == {"memory": "2Gi"}
    config = parse([word.replace("$(NAME)", "db-4") for word in member["args"][1:]], {})
    assert (config.name, config.n, config.heal_bytes_per_second) == ("db-4", 5, 64 << 20)
    assert config.quota_backend_bytes == 8 << 30
    assert config.quota_auto_disarm
    selector = stateful["selector"]["matchLabels"]
    assert selector == found["Service db"]["spec"]["selector"]
    assert selector[INSTANCE] == "db"


@pytest.mark.parametrize(
    ("value", "reason"),
    [
        ("members=10", "members"),
        ("member=3", "member"),
        ("flags.name=x", "--name is given by the chart"),
        ("flags.Heal=1", "Heal"),
    ],
)
def test_values_that_make_no_sense_are_refused(value: str, reason: str) -> None:
    with pytest.raises(AssertionError, match=reason):
        rendered("--set", value)


@pytest.mark.slow
@pytest.mark.process
def test_members_with_certificates_become_ready(tmp_path: Path) -> None:
    pki = Pki(tmp_path)
    pki.issue("tls")
    found = rendered("--set", "tls.secret=racos-tls", "--set", "flags.peer-cert-allowed-cn=tls")
    pod = found["StatefulSet racos"]["spec"]["template"]["spec"]
    assert pod["volumes"][0]["secret"]["secretName"] == "racos-tls"
    assert not [
        word for word in container(found)["args"] if "http://" in word and "metrics" not in word
    ]
    with running(list(found.values()), tmp_path) as members:
        for member in members:
            for probe in ("startupProbe", "readinessProbe", "livenessProbe"):
                assert "ok" in ask(member + container(found)[probe]["httpGet"]["path"])
