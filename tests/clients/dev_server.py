"""A development server on loopback, for the client tests."""

import contextlib
import json
import os
import socket
import subprocess
import time
import urllib.error
import urllib.request
from collections.abc import Iterator
from pathlib import Path
from typing import Any

ROOT_TOKEN = "root"
TIMEOUT_SECONDS = 60


class DevServer:
    """Sends requests with the root token."""

    def __init__(self, port: int) -> None:
        self.address = f"http://127.0.0.1:{port}"

    def request(self, method: str, path: str, body: Any = None) -> tuple[int, Any]:
        """Returns the status and the JSON body, or None if the body is not JSON."""
        content_type = "application/merge-patch+json" if method == "PATCH" else "application/json"
        request = urllib.request.Request(
            f"{self.address}/v1/{path}",
            data=None if body is None else json.dumps(body).encode(),
            headers={"X-Vault-Token": ROOT_TOKEN, "Content-Type": content_type},
            method=method,
        )
        try:
            response = urllib.request.urlopen(request, timeout=TIMEOUT_SECONDS)
        except urllib.error.HTTPError as error:
            response = error
        with response:
            text = response.read()
            return response.status, json.loads(text) if text.startswith(b"{") else None

    def call(self, method: str, path: str, body: Any = None) -> Any:
        """Returns the body of a request that must succeed."""
        status, response = self.request(method, path, body)
        if status >= 300:
            raise AssertionError(f"{method} {path}: {status} {response}")
        return response

    def is_ready(self) -> bool:
        try:
            return self.request("GET", "sys/mounts/secret")[0] == 200
        except OSError:
            return False


@contextlib.contextmanager
def dev_server(binary: str, home: Path, *arguments: str, **variables: str) -> Iterator[DevServer]:
    """Runs a server with these extra arguments and environment variables."""
    with socket.create_server(("127.0.0.1", 0)) as listener:
        port = listener.getsockname()[1]
    command = [binary, "server", "-dev", "-dev-no-store-token", f"-dev-root-token-id={ROOT_TOKEN}"]
    command += [f"-dev-listen-address=127.0.0.1:{port}", *arguments]
    log = home / "server.log"
    environment = dict(os.environ, HOME=str(home), **variables)
    with (
        log.open("w") as output,
        subprocess.Popen(command, env=environment, stdout=output, stderr=output) as process,
    ):
        try:
            server, deadline = DevServer(port), time.monotonic() + TIMEOUT_SECONDS
            while not server.is_ready():
                if process.poll() is not None or time.monotonic() > deadline:
                    raise AssertionError(f"the server did not start:\n{log.read_text()}")
                time.sleep(0.05)
            yield server
        finally:
            process.terminate()
