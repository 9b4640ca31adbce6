"""A stand-in for a node that fails after it has received a request."""

import contextlib
import select
import socket
import socketserver
import ssl
import threading
from collections.abc import Iterator
from typing import Any
from urllib.parse import urlsplit

from cluster import Cluster

MARKER = "lose-the-response"


class Relay(socketserver.ThreadingTCPServer):
    """Relays to the first node, but closes a connection when its client sends `MARKER`."""

    daemon_threads = True

    def __init__(self, cluster: Cluster) -> None:
        super().__init__(("127.0.0.1", 0), socketserver.BaseRequestHandler)
        self.url = f"https://127.0.0.1:{self.server_address[1]}"
        self.lost: list[bytes] = []

        self._cluster = cluster
        self._tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        self._tls.load_cert_chain(cluster.home / "node.crt", cluster.home / "node.key")
        self._tls.set_alpn_protocols(["h2", "http/1.1"])

    def finish_request(self, request: Any, client_address: Any) -> None:
        with (
            contextlib.suppress(OSError),
            self._tls.wrap_socket(request, server_side=True) as client,
            self._connect(client.selected_alpn_protocol() or "http/1.1") as node,
        ):
            self._copy(client, node)

    def _connect(self, protocol: str) -> ssl.SSLSocket:
        tls = ssl.create_default_context(cafile=self._cluster.ca_file)
        tls.set_alpn_protocols([protocol])
        # TLS 1.3's session tickets would make the socket readable without any data.
        tls.maximum_version = ssl.TLSVersion.TLSv1_2

        port = urlsplit(self._cluster.addresses[0]).port
        assert port
        connection = socket.create_connection(("127.0.0.1", port))
        return tls.wrap_socket(connection, server_hostname="127.0.0.1")

    def _copy(self, client: ssl.SSLSocket, node: ssl.SSLSocket) -> None:
        while True:
            source = select.select([client, node], [], [])[0][0]
            data = source.recv(1 << 16)
            if not data:
                return

            if MARKER.encode() in data:
                self.lost.append(data)
                return
            (node if source is client else client).sendall(data)


@contextlib.contextmanager
def relay(cluster: Cluster) -> Iterator[Relay]:
    with Relay(cluster) as server:
        threading.Thread(target=server.serve_forever, args=(0.05,)).start()
        try:
            yield server
        finally:
            server.shutdown()
