"""A TLS proxy in front of the API server, with which a test delays, drops or alters Tenure's calls."""

import contextlib
import json
import ssl
import threading
from collections.abc import Callable
from dataclasses import dataclass
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

from api_server import ApiServer

Response = tuple[int, Any]


@dataclass
class PlainText:
    """A response body that is not JSON, with extra headers."""

    text: str
    headers: dict[str, str]


@dataclass
class Call:
    """A request from Tenure."""

    api: ApiServer
    method: str
    path: str
    body: Any
    token: str

    def forward(self) -> Response:
        return self.api.request(self.method, self.path, self.body, self.token)

    def object_path(self) -> str:
        """Returns the path of the object that this call creates."""
        return f"{self.path}/{self.body['metadata']['name']}"


# Returns the response to a call, or None to close the connection without one.
Interceptor = Callable[[Call], Response | None]


def encode(body: Any) -> tuple[dict[str, str], bytes]:
    """Returns the headers and the content of a response with this body."""
    if isinstance(body, PlainText):
        return {"Content-Type": "text/plain; charset=utf-8"} | body.headers, body.text.encode()
    return {"Content-Type": "application/json"}, json.dumps(body).encode()


def start_proxy(api: ApiServer, intercept: Interceptor, cleanup: contextlib.ExitStack) -> str:
    """Starts a proxy with the API server's certificate, and returns its URL."""

    class Handler(BaseHTTPRequestHandler):
        def relay(self) -> None:
            body = json.loads(self.rfile.read(int(self.headers.get("Content-Length", 0))) or "null")
            token = self.headers["Authorization"].removeprefix("Bearer ")
            response = intercept(Call(api, self.command, self.path, body, token))
            if response is None:
                return

            headers, content = encode(response[1])
            self.send_response_only(response[0])
            for name, value in headers.items():
                self.send_header(name, value)
            self.send_header("Content-Length", str(len(content)))
            self.end_headers()
            self.wfile.write(content)

        do_GET = do_POST = do_DELETE = relay

        def handle(self) -> None:
            # Tenure may have been killed.
            with contextlib.suppress(OSError):
                super().handle()

    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(api.directory / "server.crt", api.directory / "server.key")
    server = cleanup.enter_context(ThreadingHTTPServer(("127.0.0.1", 0), Handler))
    server.socket = tls.wrap_socket(server.socket, server_side=True, do_handshake_on_connect=False)

    threading.Thread(target=server.serve_forever, args=(0.1,), daemon=True).start()
    cleanup.callback(server.shutdown)
    return f"https://127.0.0.1:{server.server_port}"
