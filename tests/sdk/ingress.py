"""Controls ingress.mjs, an HTTP/2 proxy with faults, which clients reach without TLS."""

import contextlib
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

from cluster import Cluster
from driver import Driver

# Matches the login of any auth method.
LOGIN = "AuthService/Login"


class Response(NamedTuple):
    """A response that the proxy creates itself."""

    headers: dict[str, str]
    body: str = ""


def http_response(status: int) -> Response:
    return Response(
        {":status": str(status), "content-type": "text/html"}, "<p>A proxy's page</p>"
    )


def grpc_response(code: int) -> Response:
    """Returns the form in which Envoy reports its own errors to a gRPC client."""
    headers = {
        ":status": "200",
        "content-type": "application/grpc",
        "grpc-status": str(code),
    }
    return Response(headers)


class Ingress:
    """A `method` selects the calls whose path contains it."""

    def __init__(self, process: Driver) -> None:
        self._process = process
        self.url = f"http://127.0.0.1:{process.call('port')}"

    def count(self, method: str) -> int:
        """Returns the number of calls of `method` so far."""
        return sum(method in path for path in self._process.call("paths"))

    def unanswered(self) -> int:
        """Returns the number of requests that clients have sent on calls that hang."""
        return int(self._process.call("unanswered"))

    def silence_open_calls(self) -> None:
        """Acts as if the node froze and was replaced: open calls hang, but new ones work."""
        self._process.call("silence")

    def stall_connections(self) -> None:
        """Makes new calls on the existing connections hang. Open calls and new connections work."""
        self._process.call("stall_connections")

    def connections(self) -> int:
        """Returns the number of open connections that have had a call."""
        return int(self._process.call("connections"))

    def hang(self, method: str = "/") -> None:
        """Makes all open calls hang, and the new calls of `method`."""
        self._process.call("fault", method=method, hang=True)
        self.silence_open_calls()

    def drop_progress(self) -> None:
        """Forwards only the first message of each watch. Nothing may change in the meantime."""
        self._process.call("fault", drop_progress=True)

    def reject(self, response: Response, method: str = "/") -> None:
        """Resets open calls, and responds to new calls of `method` without forwarding them."""
        self._process.call("fault", method=method, response=response._asdict())
        self._process.call("reset")

    def replace_responses(self, method: str, response: Response) -> None:
        """Forwards the calls of `method`, and replaces the node's responses."""
        self._process.call(
            "fault", method=method, response=response._asdict(), apply=True
        )

    def fail_next_call(self, method: str, *, apply: bool) -> None:
        """Responds to one call of `method` with a 500. With `apply`, the node executes it first."""
        response = http_response(500)._asdict()
        self._process.call("fault", method=method, response=response, apply=apply, only_once=True)

    def delay(self, method: str, seconds: float) -> None:
        """Forwards each call of `method` late."""
        self._process.call("fault", method=method, delay_ms=1000 * seconds)

    def recover(self) -> None:
        """Forwards new calls again. Calls that hang keep hanging."""
        self._process.call("fault")


@contextlib.contextmanager
def ingress(cluster: Cluster, name: str) -> Iterator[Ingress]:
    """Runs a proxy in front of the active node."""
    script = Path(__file__).with_suffix(".mjs")
    command = ["node", str(script), cluster.active(), str(cluster.ca_file)]
    process = Driver(command, cluster.home / f"{name}.ingress")

    try:
        yield Ingress(process)
    finally:
        process.kill()
        print(process.log.read_text(), end="")
