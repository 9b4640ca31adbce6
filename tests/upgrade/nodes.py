"""Runs `tenure server` processes of any release on loopback and calls their HTTP API."""

from __future__ import annotations

import http.client
import json
import subprocess
import sys
import time
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Any, TypeVar

sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "launcher"))
from launcher import free_ports, spawn_node  # noqa: E402

T = TypeVar("T")

# Upper bound for every wait. Debug builds on a busy machine are slow.
TIMEOUT_SECONDS = 90


class CheckFailed(Exception):
    """A response or a state was not the expected one."""


def check(condition: object, message: str) -> None:
    """Raises CheckFailed with `message` unless `condition` is true."""
    if not condition:
        raise CheckFailed(message)


def wait_for(what: str, attempt: Callable[[], T | None]) -> T:
    """Calls `attempt` until it returns a true value, and returns that value."""
    deadline = time.monotonic() + TIMEOUT_SECONDS
    last_error = ""
    while time.monotonic() < deadline:
        try:
            if result := attempt():
                return result
        except CheckFailed as error:
            last_error = f": {error}"
        time.sleep(0.1)
    raise CheckFailed(f"timed out waiting for {what}{last_error}")


@dataclass
class Response:
    """An HTTP response. Status 0 means that the connection failed."""

    status: int
    body: bytes

    @property
    def ok(self) -> bool:
        return 200 <= self.status < 300

    @property
    def json(self) -> Any:
        return json.loads(self.body) if self.body else None

    def __str__(self) -> str:
        return f"{self.status} {self.body[:400].decode(errors='replace')}"


class Node:
    """One server. Its binary can change between starts; its directory and ports stay."""

    def __init__(self, parent: Path, name: str) -> None:
        self.name = name
        self.directory = parent / name
        self.directory.mkdir(parents=True)
        self.data = self.directory / "data"
        self.log = self.directory / "server.log"
        self.api_port, self.peer_port = free_ports(2)
        self.token = ""
        self.join: list[Node] = []
        self.storage_config = ""
        self.extra_config = ""
        self.environment: dict[str, str] = {}
        self.binary = Path()
        self.process: subprocess.Popen[bytes] | None = None

    def spawn(self, binary: Path) -> subprocess.Popen[bytes]:
        """Starts the server without waiting for it."""
        joins = "".join(
            f'retry_join {{ leader_peer_addr = "127.0.0.1:{other.peer_port}" }}\n'
            for other in self.join
        )
        storage = f'node_id = "{self.name}"\n{joins}{self.storage_config}'
        ports = self.api_port, self.peer_port
        self.binary = binary
        self.process = spawn_node(binary, self.directory, ports, self.environment, storage, self.extra_config)
        return self.process

    def start(self, binary: Path) -> None:
        """Starts the server and waits until it responds."""
        process = self.spawn(binary)
        wait_for(
            f"{self.name} to start",
            lambda: process.poll() is not None or self.request("GET", "sys/seal-status").ok,
        )
        check(process.poll() is None, f"{self.name} exited:\n{self.log_tail()}")

    def stop(self, kill: bool = False) -> None:
        """Stops the server with SIGTERM, or with SIGKILL."""
        if self.process is not None:
            if kill:
                self.process.kill()
            else:
                self.process.terminate()
            self.process.wait(TIMEOUT_SECONDS)
            self.process = None

    def log_tail(self) -> str:
        return "\n".join(self.log.read_text(errors="replace").splitlines()[-15:])

    def request(
        self,
        method: str,
        path: str,
        body: Any = None,
        token: str | None = None,
        headers: dict[str, str] | None = None,
    ) -> Response:
        """Sends one request under /v1/, with this node's token unless `token` is given."""
        all_headers = dict(headers or {})
        if token := self.token if token is None else token:
            all_headers["X-Vault-Token"] = token
        if body is not None and not isinstance(body, bytes):
            body = json.dumps(body).encode()
        connection = http.client.HTTPConnection("127.0.0.1", self.api_port, timeout=30)
        try:
            connection.request(method, f"/v1/{path}", body, all_headers)
            response = connection.getresponse()
            return Response(response.status, response.read())
        except (OSError, http.client.HTTPException) as error:
            return Response(0, str(error).encode())
        finally:
            connection.close()

    def call(self, method: str, path: str, body: Any = None, token: str | None = None) -> Any:
        """Sends a request that must succeed, and returns the JSON of the response."""
        response = self.request(method, path, body, token)
        check(response.ok, f"{self.name}: {method} {path}: {response}")
        return response.json

    def cli(self, *arguments: str, binary: Path | None = None) -> subprocess.CompletedProcess[str]:
        """Runs a CLI command against this node, by default with the node's own binary."""
        return subprocess.run(
            [binary or self.binary, *arguments],
            env={"TENURE_ADDR": f"http://127.0.0.1:{self.api_port}", "TENURE_TOKEN": self.token},
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            timeout=TIMEOUT_SECONDS,
            check=False,
        )

    def unseal(self, key: str) -> None:
        """Unseals the node. A node without data joins its cluster this way."""
        wait_for(
            f"{self.name} to unseal",
            lambda: not self.call("PUT", "sys/unseal", {"key": key})["sealed"],
        )

    def is_active(self) -> bool:
        return self.request("GET", "sys/health").status == 200

    def snapshot(self) -> bytes:
        response = self.request("GET", "sys/storage/raft/snapshot")
        check(response.ok, f"{self.name}: saving a snapshot: {response}")
        return response.body
