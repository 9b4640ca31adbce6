"""A recording proxy on loopback, which finds the request fields that the server ignores.

The server names ignored fields in a warning. To prove that it would, the proxy adds an unknown field
to each JSON object and query of a request. Its value is false, because a write accepts no other kind.
A successful response that omits this probe from its warnings comes from a handler that drops fields
silently.
"""

import contextlib
import http.client
import http.server
import json
import re
import threading
from dataclasses import dataclass
from typing import Any

from launcher import TIMEOUT_SECONDS

PROBE = "probe"
# Objects whose keys the user chooses.
MAPS = {"meta", "options"}
FRAMING_HEADERS = {"connection", "content-length", "transfer-encoding"}


@dataclass
class Exchange:
    path: str
    request: str
    ignored: set[str]
    unreported_probes: set[str]


def add_probes(fields: dict[str, Any], prefix: str = "") -> set[str]:
    """Adds the probe to an object and to its nested objects. Returns the names of the probes."""
    names = {prefix + PROBE}
    for name, value in fields.items():
        if isinstance(value, dict) and name not in MAPS:
            names |= add_probes(value, f"{prefix}{name}.")

    fields[PROBE] = False
    return names


def ignored_names(response: bytes) -> set[str]:
    """Returns the fields that a response warns about, and the query parameters with the prefix `?`."""
    warnings = json.loads(response).get("warnings") if response.startswith(b"{") else None
    lists = re.findall(r"these (fields|query parameters) were ignored: (.*)", "\n".join(warnings or []))
    return {name if kind == "fields" else f"?{name}" for kind, names in lists for name in names.split(", ")}


class Handler(http.server.BaseHTTPRequestHandler):
    server: "Proxy"

    def read_body(self) -> bytes:
        if self.headers["Transfer-Encoding"] != "chunked":
            return self.rfile.read(int(self.headers["Content-Length"] or 0))

        body = b""
        while size := int(self.rfile.readline(), 16):
            body += self.rfile.read(size + 2)[:-2]
        self.rfile.readline()
        return body

    def forward(self) -> None:
        path, body, probes = self.path, self.read_body(), set()
        request = f"{self.command} {path}"
        if body.startswith(b"{"):
            request += " " + re.sub(r"[\w+/=]{100,}", "...", body.decode().strip())
            fields = json.loads(body)
            probes = add_probes(fields)
            body = json.dumps(fields).encode()
        if "?" in path:
            path += f"&{PROBE}=false"
            probes.add(f"?{PROBE}")

        headers = {name: value for name, value in self.headers.items() if name.lower() not in FRAMING_HEADERS}
        connection = http.client.HTTPConnection("127.0.0.1", self.server.target_port, timeout=TIMEOUT_SECONDS)
        with contextlib.closing(connection):
            connection.request(self.command, path, body, headers)
            response = connection.getresponse()
            content = response.read()

        ignored = ignored_names(content)
        # An object that is ignored as a whole needs no warning about its members.
        unreported = {name for name in probes - ignored if response.status < 300 and name.split(".")[0] not in ignored}
        self.server.exchanges.append(Exchange(self.path.removeprefix("/v1/"), request, ignored - probes, unreported))

        self.send_response_only(response.status)
        for name, value in response.getheaders():
            if name.lower() not in FRAMING_HEADERS:
                self.send_header(name, value)
        self.send_header("Content-Length", str(len(content)))
        self.end_headers()
        self.wfile.write(content)

    do_GET = do_PUT = do_POST = do_PATCH = do_DELETE = forward


class Proxy(http.server.ThreadingHTTPServer):
    """Forwards requests to `target_port` until this process exits."""

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.address = f"http://127.0.0.1:{self.server_port}"
        self.target_port = 0
        self.exchanges: list[Exchange] = []
        threading.Thread(target=self.serve_forever, daemon=True).start()
