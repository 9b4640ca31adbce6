"""Tests of the ldap auth method against servers that stall, disconnect or send too much. See check.py."""

import contextlib
import http.client
import json
import socket
import socketserver
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor

from directory import PASSWORD, Directory, user_dn
from launcher import DevServer, wait_for
from mount import Mount, expect

# The server's limit for one directory.
CONNECTIONS = 64
NESTED = b"".join(b"\x30\x83" + (5 * level).to_bytes(3, "big") for level in reversed(range(100_000)))
PAGED_RESULTS = b"1.2.840.113556.1.4.319"


@contextlib.contextmanager
def fake_server(serve: Callable[[socket.socket], object]) -> Iterator[str]:
    """Yields the URL of a server that calls `serve` with each connection, and then closes it."""

    class Handler(socketserver.BaseRequestHandler):
        def handle(self) -> None:
            with contextlib.suppress(OSError):
                serve(self.request)

    class Server(socketserver.ThreadingTCPServer):
        daemon_threads, request_queue_size = True, 2 * CONNECTIONS

    with Server(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield f"ldap://127.0.0.1:{server.server_address[1]}"
        finally:
            server.shutdown()


class Relay:
    """Relays to a directory, but holds each request that contains `marker` until `release` is set."""

    def __init__(self, ldap: Directory, marker: bytes) -> None:
        self.ldap, self.marker, self.release = ldap, marker, threading.Event()
        self.held: list[bytes] = []

    def __call__(self, client: socket.socket) -> None:
        def respond() -> None:
            with contextlib.suppress(OSError):
                while data := server.recv(65536):
                    client.sendall(data)

        with socket.create_connection(("127.0.0.1", self.ldap.port)) as server:
            threading.Thread(target=respond, daemon=True).start()
            while data := client.recv(65536):
                if self.marker in data:
                    self.held.append(data)
                    self.release.wait()
                server.sendall(data)
            server.shutdown(socket.SHUT_RDWR)


def abandon_login(mount: Mount, password: str, relay: Relay) -> None:
    """Starts a login, and gives up once the relay has held it for a second."""
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", mount.server.port, timeout=1)) as client:
        client.request("POST", f"/v1/{mount.path}/login/ann", json.dumps({"password": password}))
        wait_for("a held connection", lambda: bool(relay.held), interval=0.02)
        with contextlib.suppress(TimeoutError):
            client.getresponse()


def a_bad_response_causes_a_failover(server: DevServer, ldap: Directory) -> None:
    for response in [b"", b"\x30\x84\x7f\xff\xff\xff", NESTED]:

        def serve(client: socket.socket, response: bytes = response) -> None:
            client.recv(65536)
            client.sendall(response)
            while response and client.recv(65536):
                pass

        for is_encrypted in [False, True]:
            with fake_server(serve) as url:
                ca = ldap.pem("ca.pem") if is_encrypted else ""
                config = ldap.config(url=f"{url},{ldap.url}", starttls=is_encrypted, certificate=ca)
                expect(Mount(server, config).status("ann"), 200)
    expect("connecting timed out" in (ldap.home.parent / "server.log").read_text(), False)


def a_nested_paging_control_fails_only_the_login(server: DevServer, ldap: Directory) -> None:
    def element(tag: int, *contents: bytes) -> bytes:
        return bytes([tag, 0x84]) + sum(map(len, contents)).to_bytes(4, "big") + b"".join(contents)

    for criticality in [b"", element(1, b"\xff")]:
        control = element(0x30, element(4, PAGED_RESULTS), criticality, element(4, NESTED))

        def serve(client: socket.socket, control: bytes = control) -> None:
            with socket.create_connection(("127.0.0.1", ldap.port)) as upstream:
                while PAGED_RESULTS not in (request := client.recv(65536)) and request:
                    upstream.sendall(request)
                    # Copy responses up to the successful result.
                    while data := upstream.recv(65536):
                        client.sendall(data)
                        if data.endswith(b"\x0a\x01\x00\x04\x00\x04\x00"):
                            break
                message_id = request[request.index(b"\x02\x01") :][:3]
                done = element(0x65, element(0x0A, b"\0"), element(4), element(4))
                client.sendall(element(0x30, message_id, done, element(0xA0, control)))
                client.recv(65536)

        with fake_server(serve) as url:
            expect(Mount(server, ldap.config(url=url, max_page_size=10)).status("ann"), 503)


def a_server_that_stalls_is_tried_last(server: DevServer, ldap: Directory) -> None:
    relay = Relay(ldap, b"ou=people")
    with fake_server(relay) as url:
        mount = Mount(server, ldap.config(url=f"{url},{ldap.url}"))
        abandon_login(mount, PASSWORD, relay)
        wait_for("the server's log message", lambda: f"url={url} " in (ldap.home.parent / "server.log").read_text(), interval=0.02)
        expect((mount.status("ann"), len(relay.held)), (200, 1))
        relay.release.set()


def a_stalled_directory_does_not_block_another(server: DevServer, ldap: Directory) -> None:
    relay = Relay(ldap, b"ou=people")
    with fake_server(relay) as url, ThreadPoolExecutor(CONNECTIONS) as pool:
        stalled, healthy = Mount(server, ldap.config(url=url)), Mount(server, ldap.config())
        logins = [pool.submit(stalled.status, f"user{number}") for number in range(CONNECTIONS)]
        wait_for("all connections to be held", lambda: len(relay.held) == CONNECTIONS, interval=0.02)
        expect(healthy.renew(healthy.auth("ann")), 200)
        expect(any(login.done() for login in logins), False)
        relay.release.set()


def concurrent_and_abandoned_binds_count_towards_the_lockout(server: DevServer, ldap: Directory) -> None:
    relay = Relay(ldap, b"outdated")
    with fake_server(relay) as url, ThreadPoolExecutor(20) as pool:
        mount = Mount(server, ldap.config(url=url))
        expect(list(pool.map(mount.status, ["ann"] * 20)), [200] * 20)
        binds = ldap.binds(user_dn("ann"))
        abandon_login(mount, "outdated", relay)
        logins = [pool.submit(mount.status, "ann", "outdated") for _ in range(20)]
        wait_for("five held connections", lambda: len(relay.held) >= 5, interval=0.02)
        relay.release.set()
        expect({login.result() for login in logins}, {400, 403})
        expect((len(relay.held), ldap.binds(user_dn("ann"))), (5, binds + 5))


TESTS = [
    a_bad_response_causes_a_failover,
    a_nested_paging_control_fails_only_the_login,
    a_server_that_stalls_is_tried_last,
    a_stalled_directory_does_not_block_another,
    concurrent_and_abandoned_binds_count_towards_the_lockout,
]
