"""The DNS server of the test host, with an HTTP API at which clients publish their TXT records."""

import contextlib
import http.server
import json
import socket
import socketserver
import struct
import threading
from collections.abc import Callable, Iterator
from typing import Any

# The address at which the clients listen.
HOST = "10.0.0.1"
DNS_ADDRESS = ("127.0.0.1", 53)
API_ADDRESS = ("127.0.0.1", 8053)
API_URL = "http://{}:{}".format(*API_ADDRESS)

HEADER_BYTES = 12
TYPE_A, TYPE_TXT, CLASS_IN = 1, 16, 1
AUTHORITATIVE_RESPONSE = 0x8580
POINTER_TO_QUESTION = 0xC000 | HEADER_BYTES


@contextlib.contextmanager
def serving(server: socketserver.BaseServer) -> Iterator[None]:
    """Runs a server in a thread for the duration of the block."""
    with server:
        threading.Thread(target=server.serve_forever, args=[0.02]).start()
        try:
            yield
        finally:
            server.shutdown()


class Zone:
    """Resolves every name under `internal` to `HOST`, unless `addresses` has it."""

    def __init__(self) -> None:
        self.addresses: dict[str, str] = {}
        # Each action runs once, and delays the response to the query or the API request.
        self.on_query: list[Callable[[], None]] = []
        self.on_publish: list[Callable[[], None]] = []
        self._txt: list[tuple[str, str]] = []

    @contextlib.contextmanager
    def running(self) -> Iterator["Zone"]:
        zone = self

        class Queries(socketserver.DatagramRequestHandler):
            def handle(self) -> None:
                self.wfile.write(zone._respond(self.rfile.read()))

        class Api(http.server.BaseHTTPRequestHandler):
            """The protocol of lego's `httpreq` provider."""

            def do_POST(self) -> None:
                body = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
                if self.path == "/present":
                    zone._txt.append((body["fqdn"].rstrip("."), body["value"]))
                    _run_once(zone.on_publish)
                self.send_response(200)
                self.end_headers()

            def log_message(self, format: str, *arguments: Any) -> None:
                pass

        with (
            serving(socketserver.UDPServer(DNS_ADDRESS, Queries)),
            serving(http.server.HTTPServer(API_ADDRESS, Api)),
        ):
            yield self

    def _respond(self, query: bytes) -> bytes:
        labels, offset = [], HEADER_BYTES
        while length := query[offset]:
            labels.append(query[offset + 1 : offset + 1 + length].decode().lower())
            offset += 1 + length
        name = ".".join(labels)
        [kind] = struct.unpack_from("!H", query, offset + 1)

        records = []
        if kind == TYPE_A and name.endswith(".internal"):
            _run_once(self.on_query)
            records = [socket.inet_aton(self.addresses.get(name, HOST))]
        elif kind == TYPE_TXT:
            records = [bytes([len(value)]) + value.encode() for owner, value in self._txt if owner == name]

        header = query[:2] + struct.pack("!5H", AUTHORITATIVE_RESPONSE, 1, len(records), 0, 0)
        answers = (struct.pack("!3HIH", POINTER_TO_QUESTION, kind, CLASS_IN, 0, len(data)) + data for data in records)
        return header + query[HEADER_BYTES : offset + 5] + b"".join(answers)


def _run_once(actions: list[Callable[[], None]]) -> None:
    while actions:
        actions.pop()()
