"""A temporary Kubernetes namespace, and helpers to run commands and wait for conditions."""

from __future__ import annotations

import json
import re
import secrets
import subprocess
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any

import launcher
from launcher import CheckFailed, T, check

# Upper bound for every wait. Debug builds on a busy machine are slow.
TIMEOUT_SECONDS = 300


def wait_for(what: str, attempt: Callable[[], T | None]) -> T:
    """Calls `attempt` until it returns a true value, and returns that value."""
    return launcher.wait_for(what, attempt, TIMEOUT_SECONDS, interval=1, retry_on=(CheckFailed,))


def run(*command: str, stdin: str = "", env: dict[str, str] | None = None) -> str:
    """Returns the output of a command. Raises CheckFailed if the command fails."""
    try:
        result = subprocess.run(
            command, input=stdin, env=env, capture_output=True, text=True, timeout=TIMEOUT_SECONDS
        )
    except subprocess.TimeoutExpired:
        raise CheckFailed(f"{' '.join(command)}: timed out") from None
    check(result.returncode == 0, f"{' '.join(command)}: {result.stderr.strip() or result.stdout}")
    return result.stdout


def is_ready(pod: Any) -> bool:
    """Returns whether a pod is ready and not terminating."""
    conditions = {item["type"]: item["status"] for item in pod["status"].get("conditions", [])}
    return conditions.get("Ready") == "True" and "deletionTimestamp" not in pod["metadata"]


class Namespace:
    """A new namespace with a random name, which enforces restricted Pod Security."""

    def __init__(self) -> None:
        self.name = f"tenure-test-{secrets.token_hex(3)}"
        labels = {"pod-security.kubernetes.io/enforce": "restricted"}
        metadata = {"name": self.name, "labels": labels}
        manifest = {"apiVersion": "v1", "kind": "Namespace", "metadata": metadata}
        self.kubectl("create", "--filename=-", stdin=json.dumps(manifest))

    def kubectl(self, *arguments: str, stdin: str = "") -> str:
        return run("kubectl", f"--namespace={self.name}", *arguments, stdin=stdin)

    def helm(self, *arguments: str, stdin: str = "") -> str:
        return run("helm", f"--namespace={self.name}", *arguments, stdin=stdin)

    def get(self, *arguments: str) -> Any:
        return json.loads(self.kubectl("get", "--output=json", *arguments))

    def apply(self, kind: str, name: str, api_version: str = "v1", **fields: Any) -> None:
        metadata = {"name": name, **fields.pop("metadata", {})}
        manifest = {"apiVersion": api_version, "kind": kind, "metadata": metadata, **fields}
        self.kubectl("apply", "--filename=-", stdin=json.dumps(manifest))

    def ready_endpoints(self, service: str) -> set[str]:
        """Returns the pods that a Service routes to."""
        slices = self.get("endpointslices", f"--selector=kubernetes.io/service-name={service}")
        return {
            endpoint["targetRef"]["name"]
            for item in slices["items"]
            for endpoint in item["endpoints"] or []
            if endpoint["conditions"]["ready"]
        }

    def refresh_volumes(self) -> None:
        """Makes the kubelets update mounted Secrets and ConfigMaps now, instead of in a minute."""
        self.kubectl("annotate", "pods", "--all", "--overwrite", f"refreshed={time.time()}")

    @contextmanager
    def stream(self, *arguments: str) -> Iterator[Iterator[str]]:
        """Runs kubectl in the background, and yields the lines that it prints."""
        command = ["kubectl", f"--namespace={self.name}", *arguments]
        process = subprocess.Popen(
            command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True
        )
        try:
            yield iter(process.stdout or [])
        finally:
            process.kill()
            process.wait()

    @contextmanager
    def forward(self, pod: str, port: int) -> Iterator[int]:
        """Yields a port on 127.0.0.1 that is forwarded to a pod."""
        with self.stream("port-forward", "--address=127.0.0.1", pod, f":{port}") as lines:
            line = next(lines, "")
            forwarding = re.match(r"Forwarding from 127\.0\.0\.1:(\d+)", line)
            if not forwarding:
                raise CheckFailed(f"failed to forward a port to {pod}: {line.strip()}")
            yield int(forwarding[1])

    def save_logs(self, directory: Path) -> None:
        with suppress(CheckFailed):
            (directory / "pods.txt").write_text(self.kubectl("describe", "pods"))
            (directory / "events.txt").write_text(self.kubectl("events"))
            for pod in self.get("pods")["items"]:
                name = pod["metadata"]["name"]
                with suppress(CheckFailed):
                    log = self.kubectl("logs", name, "--all-containers", "--timestamps")
                    (directory / f"{name}.log").write_text(log)

    def delete(self) -> None:
        self.kubectl("delete", "namespace", self.name, "--wait=false")
