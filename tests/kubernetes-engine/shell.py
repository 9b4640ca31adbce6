"""Runs the manual's commands with the real kubectl."""

import os
import subprocess

from fixture import BINARY, ROOT, WORK, kubernetes
from launcher import TIMEOUT_SECONDS
from nodes import Node


def script_of(page: str) -> str:
    """Returns a script that runs the `sh` blocks of a page or a drill, and stops at the first failure."""
    return subprocess.check_output([ROOT / "tests/docs/guides", "--script"], input=page, text=True)


class Shell:
    """An administrator of a Tenure node and of Kubernetes, with a new home directory."""

    def __init__(self, name: str, node: Node) -> None:
        self.node = node
        self.home = WORK / name

        (self.home / "programs").mkdir(parents=True)
        (self.home / "programs/tenure").symlink_to(BINARY)
        (self.home / "programs/kubectl").symlink_to(os.environ["TENURE_TEST_KUBECTL"])

    def run(self, script: str) -> subprocess.CompletedProcess[str]:
        environment = {
            "HOME": str(self.home),
            "PATH": f"{self.home}/programs:/usr/bin:/bin",
            "KUBECONFIG": str(kubernetes().kubeconfig),
            "TENURE_ADDR": self.node.address,
            "TENURE_TOKEN": self.node.token,
        }
        return subprocess.run(
            ["bash", "-c", script],
            cwd=self.home,
            env=environment,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            timeout=TIMEOUT_SECONDS,
            check=False,
        )
