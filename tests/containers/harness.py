"""Starts containers and Compose projects in the sandbox, and removes them after each test."""

import json
import os
import subprocess
import tempfile
import unittest
from collections.abc import Callable
from pathlib import Path
from typing import Any
from urllib.request import Request, urlopen

import launcher
from launcher import CheckFailed, T

HERE = Path(__file__).resolve().parent
EXAMPLES = HERE.parents[1] / "deploy/compose"
IMAGE = os.environ["TENURE_TEST_IMAGE"]
ADDRESS = "http://127.0.0.1:8200"
COMMAND_TIMEOUT_SECONDS = 180
WAIT_TIMEOUT_SECONDS = 60
REQUEST_TIMEOUT_SECONDS = 10


class CommandError(Exception):
    """A command exited with a status other than 0."""


def run(*command: str, stdin: str = "") -> str:
    """Returns a command's standard output."""
    result = subprocess.run(command, input=stdin, capture_output=True, text=True, timeout=COMMAND_TIMEOUT_SECONDS)
    if result.returncode != 0:
        raise CommandError(f"{command} exited with {result.returncode}:\n{result.stdout}{result.stderr}")
    return result.stdout.strip()


def logs(container: str) -> str:
    """Returns both output streams of a container."""
    return subprocess.check_output(["podman", "logs", container], stderr=subprocess.STDOUT, text=True)


def shell(container: str, script: str) -> str:
    """Runs a script in a running container, and returns its output."""
    return run("podman", "exec", container, "/bin/sh", "-ec", script)


def api(path: str, token: str = "", body: dict[str, Any] | None = None) -> Any:
    """Sends a GET, or a POST if there is a body, to the published port. Raises OSError on failure."""
    data = None if body is None else json.dumps(body).encode()
    request = Request(f"{ADDRESS}/v1/{path}", data, {"X-Vault-Token": token})
    with urlopen(request, timeout=REQUEST_TIMEOUT_SECONDS) as response:
        return json.loads(response.read() or "null")


def wait_for(description: str, probe: Callable[[], T]) -> T:
    """Returns the probe's first true result. A timeout reports the logs of all containers."""
    try:
        return launcher.wait_for(description, probe, WAIT_TIMEOUT_SECONDS, retry_on=(CommandError, OSError))
    except CheckFailed as error:
        names = run("podman", "ps", "--all", "--format={{.Names}}").split()
        output = "".join(f"\n--- {name}\n{logs(name)}" for name in names)
        raise CheckFailed(f"{error}{output}") from None


class Project:
    """A Compose project."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory

    def compose(self, *arguments: str, stdin: str = "") -> str:
        return run("docker-compose", f"--project-directory={self.directory}", *arguments, stdin=stdin)

    def vault(self, service: str, *arguments: str, stdin: str = "") -> str:
        return self.compose("exec", "-T", service, "vault", *arguments, stdin=stdin)

    def wait_until_listening(self, service: str) -> None:
        probe = ("exec", "-T", service, "wget", "-qO-", f"{ADDRESS}/v1/sys/seal-status")
        wait_for(f"{service} to listen", lambda: self.compose(*probe))

    def initialize(self, service: str) -> tuple[str, str]:
        """Returns the unseal key and the root token."""
        self.wait_until_listening(service)
        keys = json.loads(self.vault(service, "operator", "init", "-key-shares=1", "-key-threshold=1", "-format=json"))
        return keys["unseal_keys_b64"][0], keys["root_token"]

    def unseal(self, *services: str, key: str) -> None:
        """Unseals the services, and waits until their health checks pass."""
        for service in services:
            self.wait_until_listening(service)
            self.vault(service, "operator", "unseal", "-", stdin=key)

        containers = self.compose("ps", "--quiet", *services).split()
        inspect = ("podman", "inspect", "--format={{.State.Health.Status}}", *containers)
        wait_for(f"{services} to be healthy", lambda: set(run(*inspect).split()) == {"healthy"})


class ContainerTest(unittest.TestCase):
    def up(self, directory: Path) -> Project:
        project = Project(directory)
        self.addCleanup(project.compose, "down", "--volumes")
        project.compose("up", "--detach")
        return project

    def start_server(self, *arguments: str) -> str:
        """Passes the arguments to `podman run`, and returns the container once it responds at ADDRESS."""
        container = run("podman", "run", "--detach", "--publish=127.0.0.1:8200:8200", *arguments)
        self.addCleanup(run, "podman", "rm", "--force", "--volumes", "--time=0", container)
        wait_for("the server to listen", lambda: api("sys/seal-status"))
        return container

    def directory(self) -> Path:
        """Creates a directory that belongs to root, and that every user can read."""
        directory = tempfile.TemporaryDirectory()
        self.addCleanup(directory.cleanup)
        os.chmod(directory.name, 0o755)
        return Path(directory.name)
