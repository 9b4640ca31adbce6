"""Renders the chart."""

import base64
import os
import re
import shutil
import subprocess
import tempfile
from functools import cache
from pathlib import Path
from typing import Any

import yaml  # type: ignore[import-untyped]

ROOT = Path(__file__).resolve().parents[2]
CHART = ROOT / "deploy/helm/tenure"
NAMESPACE = "prod"
# The values files that are tested, by name.
VARIANTS = {
    "default": CHART / "values.yaml",
    "one-node": CHART / "values-one-node.yaml",
    **{path.stem: path for path in sorted((ROOT / "tests/helm/values").glob("*.yaml"))},
}

Resource = dict[str, Any]
# Resources by "Kind/name".
Resources = dict[str, Resource]


class Rejected(Exception):
    """Helm failed. The argument is its output."""


def helm(*arguments: str, kubeconfig: str = os.devnull) -> str:
    """Runs Helm, which sees no cluster unless `kubeconfig` names one."""
    environment = {"PATH": os.environ["PATH"], "KUBECONFIG": kubeconfig}
    done = subprocess.run(["helm", *arguments], env=environment, capture_output=True, text=True, check=False)
    if done.returncode:
        raise Rejected(done.stdout + done.stderr)
    return done.stdout


def render(*arguments: str, kubeconfig: str = os.devnull) -> Resources:
    """Renders the release `tenure`."""
    fixed = ["template", "tenure", str(CHART), "--namespace", NAMESPACE, "--kube-version", "1.30.0"]
    documents = yaml.safe_load_all(helm(*fixed, *arguments, kubeconfig=kubeconfig))
    return {f"{one['kind']}/{one['metadata']['name']}": one for one in documents if one}


def notes(*arguments: str, kubeconfig: str = os.devnull) -> str:
    """Renders NOTES.txt, which `helm template` omits, as a ConfigMap in a copy of the chart."""
    with tempfile.TemporaryDirectory() as directory:
        chart = shutil.copytree(CHART, Path(directory, "tenure"))
        text = (chart / "templates/NOTES.txt").read_text()
        resource = 'kind: ConfigMap\napiVersion: v1\nmetadata: {name: notes}\ndata: {text: {{ include "notes" . | toJson }}}'
        (chart / "templates/notes.yaml").write_text('{{ define "notes" }}' + text + "{{ end }}\n" + resource)
        fixed = ["template", "tenure", str(chart), "--namespace", NAMESPACE, "--kube-version", "1.30.0", "--show-only", "templates/notes.yaml"]
        return str(yaml.safe_load(helm(*fixed, *arguments, kubeconfig=kubeconfig))["data"]["text"])


@cache
def variant(name: str) -> Resources:
    """Renders one of VARIANTS."""
    return render("--values", str(VARIANTS[name]))


def guide_values() -> list[Resource]:
    """Returns the example values in the chart's guide and reference."""
    page = "".join((ROOT / "docs" / part / "kubernetes.md").read_text() for part in ("operations", "reference"))
    return [yaml.safe_load(example) for example in re.findall(r"^```yaml\n(.*?)^```", page, re.M | re.S)]


def secret_text(resources: Resources, name: str, key: str) -> str:
    """Returns a decoded entry of a Secret."""
    return base64.b64decode(resources[f"Secret/{name}"]["data"][key]).decode()
