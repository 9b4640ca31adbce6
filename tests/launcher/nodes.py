"""Runs `tenure server` processes of any release on loopback and calls their HTTP API."""

from __future__ import annotations

import http.client
import subprocess
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any

import launcher
from launcher import CheckFailed, Response, T, check, free_ports, send, spawn_node

# Upper bound for every wait. Debug builds on a busy machine are slow.
TIMEOUT_SECONDS = 90


def wait_for(what: str, attempt: Callable[[], T | None], timeout: float = TIMEOUT_SECONDS) -> T:
    """Returns the first true result of `attempt`. Retries after a failed check, such as that of `Node.call`."""
    return launcher.wait_for(what, attempt, timeout, retry_on=(CheckFailed,))


class Node:
    """One server. Its binary can change between starts; its directory and ports stay."""

    def __init__(self, parent: Path, name: str, timeout: float = TIMEOUT_SECONDS, request_timeout: float = 30) -> None:
        self.name = name
        self.timeout, self.request_timeout = timeout, request_timeout
        self.directory = parent / name
        self.directory.mkdir(parents=True)
        self.data = self.directory / "data"
        self.log = self.directory / "server.log"
        self.api_port, self.peer_port = free_ports(2)
        self.address = f"http://127.0.0.1:{self.api_port}"
        self.token = self.unseal_key = ""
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
        self.spawn(binary)
        self._wait_for_status("sys/seal-status", self.timeout)

    def initialize(self) -> None:
        """Initializes the node with one key share, and stores the share and the root token."""
        keys = self.call("PUT", "sys/init", {"secret_shares": 1, "secret_threshold": 1})
        self.unseal_key, self.token = keys["keys"][0], keys["root_token"]

    def activate(self, timeout: float | None = None) -> None:
        """Unseals a single node, and waits until it is active. The first call initializes it."""
        if not self.unseal_key:
            self.initialize()

        self.call("PUT", "sys/unseal", {"key": self.unseal_key})
        self._wait_for_status("sys/health", timeout or self.timeout)

    def _wait_for_status(self, path: str, timeout: float) -> None:
        def has_exited() -> bool:
            return self.process is None or self.process.poll() is not None

        try:
            wait_for(f"200 from {path}", lambda: has_exited() or self.request("GET", path).status == 200, timeout)
            check(not has_exited(), "the server exited")
        except CheckFailed as error:
            raise CheckFailed(f"{self.name}: {error}\n{self.log_tail()}") from None

    def stop(self, kill: bool = False) -> None:
        """Stops the server with SIGTERM, or with SIGKILL."""
        if self.process is not None:
            if kill:
                self.process.kill()
            else:
                self.process.terminate()
            self.process.wait(self.timeout)
            self.process = None

    def log_tail(self) -> str:
        return "\n".join(self.log.read_text(errors="replace").splitlines()[-15:])

    def send(
        self, method: str, path: str, body: Any = None, token: str | None = None, headers: Mapping[str, str] = {}
    ) -> Response:
        """Sends one request under /v1/, with this node's token unless `token` is given."""
        if token := self.token if token is None else token:
            headers = {**headers, "X-Vault-Token": token}
        return send(self.address, method, path, body, headers, self.request_timeout)

    def request(
        self, method: str, path: str, body: Any = None, token: str | None = None, headers: Mapping[str, str] = {}
    ) -> Response:
        """Like `send`, but returns status 0 if the connection fails."""
        try:
            return self.send(method, path, body, token, headers)
        except (OSError, http.client.HTTPException) as error:
            return Response(0, str(error).encode())

    def call(
        self, method: str, path: str, body: Any = None, token: str | None = None, headers: Mapping[str, str] = {}
    ) -> Any:
        """Sends a request that must succeed, and returns the JSON of the response."""
        response = self.request(method, path, body, token, headers)
        check(response.ok, f"{self.name}: {method} {path}: {response}")
        return response.json

    def cli(self, *arguments: str, binary: Path | None = None) -> subprocess.CompletedProcess[str]:
        """Runs a CLI command against this node, by default with the node's own binary."""
        return subprocess.run(
            [binary or self.binary, *arguments],
            env={"TENURE_ADDR": self.address, "TENURE_TOKEN": self.token},
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            timeout=self.timeout,
            check=False,
        )

    def unseal(self, key: str) -> None:
        """Unseals the node. A node without data joins its cluster this way."""
        wait_for(
            f"{self.name} to unseal",
            lambda: not self.call("PUT", "sys/unseal", {"key": key})["sealed"],
            self.timeout,
        )

    def is_active(self) -> bool:
        return self.request("GET", "sys/health").status == 200

    def snapshot(self) -> bytes:
        response = self.request("GET", "sys/storage/raft/snapshot")
        check(response.ok, f"{self.name}: saving a snapshot: {response}")
        return response.body
