"""Failures of proxies. tests/proxies in the repository's root uses real ones."""

from __future__ import annotations

import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from scripted import USER, ScriptedTest

import tenure


class ProxyTest(ScriptedTest):
    def test_an_http1_server_is_reported(self) -> None:
        server = self.enter(ThreadingHTTPServer(("127.0.0.1", 0), BaseHTTPRequestHandler))
        threading.Thread(target=server.serve_forever, args=(0.05,)).start()
        self.addCleanup(server.shutdown)
        client = self.client(f"http://127.0.0.1:{server.server_port}")

        with self.assertRaisesRegex(tenure.Http2RequiredError, "proxy.*HTTP/2") as raised:
            client.session(USER)

        self.assertFalse(raised.exception.is_transient)
        self.assertFalse(raised.exception.maybe_applied)
