"""Starts servers on loopback for the Python test scripts. The binary may be Tenure's of any
release, and for a development server also Vault's or OpenBao's."""

import contextlib
import http.client
import itertools
import json
import os
import random
import re
import socket
import ssl
import subprocess
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any, TypeVar

ROOT_TOKEN = "root"
# Upper bound for every wait. Debug builds on a busy machine are slow.
TIMEOUT_SECONDS = 120
# Below the ephemeral range, from which a server's own peer listener could take a port before the
# server binds it. The gaps leave room for Vault, which also uses the next port.
CANDIDATE_PORTS = itertools.cycle(random.sample(range(20_000, 32_000, 4), 3_000))

Command = Sequence[str | Path]
Process = subprocess.Popen[bytes]
T = TypeVar("T")


class CheckFailed(AssertionError):
    """A response, a command's result or a state was not the expected one."""


def check(condition: object, message: object) -> None:
    """Raises CheckFailed with `message` unless `condition` is true."""
    if not condition:
        raise CheckFailed(message)


def wait_for(
    what: str,
    attempt: Callable[[], T | None],
    timeout: float = TIMEOUT_SECONDS,
    interval: float = 0.1,
    retry_on: tuple[type[Exception], ...] = (),
) -> T:
    """Returns the first true result of `attempt`. An exception in `retry_on` counts as a false result."""
    deadline = time.monotonic() + timeout
    last_error = ""
    while True:
        try:
            if result := attempt():
                return result
        except retry_on as error:
            last_error = f": {error}"

        check(time.monotonic() < deadline, f"timed out after {timeout:g} s waiting for: {what}{last_error}")
        time.sleep(interval)


@dataclass
class Response:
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


def send(
    address: str,
    method: str,
    path: str,
    body: Any,
    headers: Mapping[str, str],
    timeout: float = TIMEOUT_SECONDS,
    tls: ssl.SSLContext | None = None,
) -> Response:
    """Sends one request under /v1/, and follows no redirect. Encodes `body` as JSON unless it is bytes."""
    if body is not None and not isinstance(body, bytes):
        body = json.dumps(body).encode()

    scheme, host = address.split("://")
    if scheme == "https":
        connection: http.client.HTTPConnection = http.client.HTTPSConnection(host, timeout=timeout, context=tls)
    else:
        connection = http.client.HTTPConnection(host, timeout=timeout)

    with contextlib.closing(connection):
        connection.request(method, f"/v1/{path}", body, headers)
        response = connection.getresponse()
        return Response(response.status, response.read())


def free_ports(count: int) -> list[int]:
    """Returns distinct loopback ports that are unused now."""
    return list(itertools.islice(filter(is_unused, CANDIDATE_PORTS), count))


def is_unused(port: int) -> bool:
    try:
        socket.create_server(("127.0.0.1", port)).close()
    except OSError:
        return False
    return True


def spawn(command: Command, log: Path, environment: Mapping[str, str] | None, cwd: Path | None = None) -> Process:
    """Starts a process that appends its output to `log`. The caller must stop it."""
    with log.open("ab") as output:
        return subprocess.Popen(
            command, cwd=cwd, env=environment, stdin=subprocess.DEVNULL, stdout=output, stderr=output
        )


def wait_until_up(process: Process, log: Path, is_up: Callable[[], bool]) -> None:
    """Waits for `is_up`. Fails with the end of the log if the process exits or time runs out."""
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while not is_up():
        if process.poll() is not None or time.monotonic() > deadline:
            raise AssertionError(f"the server did not start:\n{log.read_text(errors='replace')[-4000:]}")
        time.sleep(0.02)


@contextlib.contextmanager
def running(
    command: Command, log: Path, environment: Mapping[str, str] | None, is_up: Callable[[], bool]
) -> Iterator[None]:
    """Runs a server for the duration of the block, which starts when `is_up` is true."""
    process = spawn(command, log, environment)
    try:
        wait_until_up(process, log, is_up)
        yield
    finally:
        process.terminate()
        try:
            process.wait(TIMEOUT_SECONDS)
        finally:
            process.kill()


def spawn_node(
    binary: str | Path,
    directory: Path,
    ports: tuple[int, int],
    environment: Mapping[str, str],
    storage: str,
    extra: str = "",
) -> Process:
    """Starts a Raft node without TLS on its API and peer ports, with `server.hcl`, `server.log` and
    `data` in `directory`. `storage` and `extra` are lines for the storage stanza and the top level."""
    api, peer = ports
    # The data path is relative, so that no file records where the directory was.
    (directory / "server.hcl").write_text(f"""
        listener "tcp" {{
          address = "127.0.0.1:{api}"
          cluster_address = "127.0.0.1:{peer}"
          tls_disable = true
        }}
        storage "raft" {{
          path = "data"
          {storage}
        }}
        api_addr = "http://127.0.0.1:{api}"
        cluster_addr = "127.0.0.1:{peer}"
        {extra}
    """)
    command = [os.path.abspath(binary), "server", "-config=server.hcl"]
    return spawn(command, directory / "server.log", environment, cwd=directory)


class DevServer:
    """Sends requests with the root token."""

    def __init__(self, port: int) -> None:
        self.port = port
        self.address = f"http://127.0.0.1:{port}"

    def request(self, method: str, path: str, body: Any = None) -> tuple[int, Any]:
        """Returns the status and the JSON body, or None if the body is not JSON."""
        content_type = "application/merge-patch+json" if method == "PATCH" else "application/json"
        headers = {"X-Vault-Token": ROOT_TOKEN, "Content-Type": content_type}
        response = send(self.address, method, path, body, headers)
        return response.status, response.json if response.body.startswith(b"{") else None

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
    """Runs a development server with these extra arguments and environment variables."""
    server = DevServer(*free_ports(1))
    command = [binary, "server", "-dev", "-dev-no-store-token", f"-dev-root-token-id={ROOT_TOKEN}"]
    command += [f"-dev-listen-address=127.0.0.1:{server.port}", *arguments]
    environment = dict(os.environ, HOME=str(home), TMPDIR=str(home), **variables)
    with running(command, home / "server.log", environment, server.is_ready):
        yield server


@contextlib.contextmanager
def dev_cluster(binary: str, home: Path) -> Iterator[tuple[dict[str, int], str]]:
    """Runs `tenure server -dev-cluster`. Yields the process ID of each node by URL, and the unseal key."""
    log = home / "cluster.log"
    command = [binary, "server", "-dev-cluster", f"-dev-listen-address=127.0.0.1:{free_ports(1)[0]}"]
    environment = dict(os.environ, HOME=str(home), TMPDIR=str(home))
    with running(command, log, environment, lambda: "Ctrl-C" in log.read_text()):
        banner = log.read_text()
        nodes = {url: int(pid) for url, pid in re.findall(r"(\S+)  pid (\d+)", banner)}
        yield nodes, re.findall(r"Unseal key: (\S+)", banner)[0]
