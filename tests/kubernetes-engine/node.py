"""Runs a durable Tenure node that a test can kill and restart."""

import contextlib
import http.client
import json
import os
from pathlib import Path
from typing import Any

from launcher import TIMEOUT_SECONDS, check, free_ports, spawn_node, wait_until_up

BINARY = os.environ["TENURE_TEST_BINARY"]


class Node:
    """Sends requests with the root token, unless a method takes other headers."""

    def __init__(self, directory: Path, cleanup: contextlib.ExitStack, **environment: str) -> None:
        directory.mkdir()
        self.directory = directory
        self.cleanup = cleanup
        self.environment = environment
        self.port, self.peer_port = free_ports(2)
        self.address = f"http://127.0.0.1:{self.port}"
        self.root_token = ""
        self.unseal_key = ""
        self.start()

    def start(self) -> None:
        """Starts and unseals the node, and waits until it is active."""
        ports = (self.port, self.peer_port)
        self.process = spawn_node(BINARY, self.directory, ports, self.environment, 'node_id = "a"')
        self.cleanup.callback(self.kill)
        self._wait_for("sys/seal-status")

        if not self.unseal_key:
            keys = self.call("PUT", "sys/init", {"secret_shares": 1, "secret_threshold": 1})
            self.unseal_key, self.root_token = keys["keys"][0], keys["root_token"]
        self.call("PUT", "sys/unseal", {"key": self.unseal_key})
        self._wait_for("sys/health")

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()

    def _wait_for(self, path: str) -> None:
        def responds() -> bool:
            with contextlib.suppress(OSError):
                return self.request("GET", path)[0] == 200
            return False

        wait_until_up(self.process, self.directory / "server.log", responds)

    def request(self, method: str, path: str, body: Any = None, headers: Any = None) -> tuple[int, Any]:
        """Returns the status and the JSON body, or None if there is no body."""
        headers = {"X-Vault-Token": self.root_token, **(headers or {})}
        connection = http.client.HTTPConnection("127.0.0.1", self.port, timeout=TIMEOUT_SECONDS)
        with contextlib.closing(connection):
            connection.request(method, f"/v1/{path}", None if body is None else json.dumps(body), headers)
            response = connection.getresponse()
            return response.status, json.loads(response.read() or "null")

    def call(self, method: str, path: str, body: Any = None, headers: Any = None) -> Any:
        """Returns the body of a request that must succeed."""
        status, response = self.request(method, path, body, headers)
        check(status < 300, f"{method} {path}: {status} {response}")
        return response
