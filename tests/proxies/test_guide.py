"""The configurations of docs/operations/load-balancers.md and docs/reference/network.md, in front of three nodes."""

import base64
import functools
import http.client
import json
import os
import re
import subprocess
import threading
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from cluster import TIMEOUT_S, wait_until
from driver import CallError, Driver
from fixture import SDKS, ProxyTest
from proxy import TRAEFIK, from_guide, guide_listener

CLIENT_ADDRESS = "127.0.0.7"
EMPTY_MESSAGE = bytes(5)
MAX_REQUEST_BYTES = 4 << 20


class Writer:
    """Writes one secret repeatedly. `write` returns the new version, or None after a failure."""

    def __init__(self, write: Callable[[int], int | None]) -> None:
        self.results: list[int | None] = []
        self._write = write
        self._stopped = threading.Event()
        self._thread = ThreadPoolExecutor(1).submit(self._run)

    def _run(self) -> None:
        while not self._stopped.wait(0.1):
            self.results.append(self._write(len(self.results)))

    def has_succeeded_since(self, count: int) -> bool:
        """Returns whether the last five writes succeeded, and came after the first `count`."""
        if self._thread.done():
            self._thread.result()
        return len(self.results) >= count + 5 and all(self.results[-5:])

    def stop(self) -> None:
        self._stopped.set()
        self._thread.result()


class Guide(ProxyTest):
    proxies: dict[str, str]

    @classmethod
    def setUpClass(cls) -> None:
        # All proxies share one cluster, so it has both listener configurations.
        listener = guide_listener("x_forwarded_for") | guide_listener("proxy_protocol")
        cls.start_cluster(3, listener, ui=True)
        cls.cluster.call("POST", "secret/config", max_versions=1000)

        headings = {
            "haproxy": "HAProxy",
            "passthrough": "HAProxy with TLS passthrough",
            "nginx": "nginx",
        }
        if TRAEFIK:
            headings["traefik"] = "Traefik"

        cls.proxies = {
            name: cls.enterClassContext(from_guide(title, cls.cluster.home, cls.cluster.addresses))
            for name, title in headings.items()
        }

    def setUp(self) -> None:
        self.wait_until_ready()

    def wait_until_ready(self) -> None:
        self.cluster.heal()
        wait_until("all proxies serve", lambda: all(map(self.serves, self.proxies.values())))

    def serves(self, url: str) -> bool:
        return self.request(self.https(url), "GET", "sys/health?standbyok=true")[0] == 200

    def curl(self, url: str, token: str, *options: str) -> str:
        """Returns the headers, body and trailers of a response."""
        command = ["curl", "-sSi", "--cacert", str(self.cluster.ca_file), url]
        command += ["-H", f"X-Vault-Token: {token}", *options]
        output = subprocess.check_output(command, input=EMPTY_MESSAGE, timeout=TIMEOUT_S)
        return output.decode(errors="replace")

    def test_client_address(self) -> None:
        role = {"token_bound_cidrs": CLIENT_ADDRESS, "allowed_policies": "default"}
        self.cluster.call("POST", "auth/token/roles/bound", **role)
        token = self.cluster.call("POST", "auth/token/create/bound", ttl="1h")["client_token"]

        method, post = "tenure.v1.TokenService/LookupSelf", ["--data-binary", "@-", "-H"]
        web = [*post, "Content-Type: application/grpc-web+proto", "-H", "X-Grpc-Web: 1"]
        requests = {
            "HTTP": ("v1/auth/token/lookup-self", ["--http1.1"]),
            "gRPC": (method, [*post, "Content-Type: application/grpc", "-H", "TE: trailers"]),
            "gRPC-Web": (method, web),
        }
        success, denial = r"HTTP/1.1 200|grpc-status: ?0", r"HTTP/1.1 403|grpc-status: ?16"

        for name, url in self.proxies.items():
            for protocol, (path, options) in requests.items():
                with self.subTest(name, protocol=protocol):
                    origin = ["-H", f"Origin: {url}"]
                    send = functools.partial(self.curl, f"{url}/{path}", token, *options, *origin)

                    self.assertRegex(send("--interface", CLIENT_ADDRESS), success)
                    self.assertRegex(send("--interface", "127.0.0.8"), denial)

                    claim = ["-H", f"X-Forwarded-For: {CLIENT_ADDRESS}"]
                    self.assertRegex(send("--interface", "127.0.0.8", *claim), denial)

    def test_grpc_status_of_health_checks(self) -> None:
        """An Application Load Balancer compares only the status of a call with an empty message."""
        standby = self.cluster.active_first()[-1]

        def call(method: str) -> str:
            options = ["--data-binary", "@-", "-H", "Content-Type: application/grpc"]
            return self.curl(f"{standby}/{method}", "", *options)

        self.assertIn("grpc-status: 16", call("tenure.v1.TokenService/LookupSelf"))

        self.cluster.restart_sealed(standby)
        self.assertIn("grpc-status: 14", call("tenure.v1.TokenService/LookupSelf"))
        self.assertIn("grpc-status: 0", call("grpc.health.v1.Health/Check"))

    def test_event_subscription(self) -> None:
        headers = {
            "Connection": "Upgrade",
            "Upgrade": "websocket",
            "Sec-WebSocket-Version": "13",
            "Sec-WebSocket-Key": base64.b64encode(os.urandom(16)).decode(),
            "X-Vault-Token": self.cluster.root_token,
        }

        for name, url in self.proxies.items():
            with self.subTest(name):
                connection = self.https(url)
                connection.request("GET", "/v1/sys/events/subscribe/kv*?json=true", None, headers)
                response = connection.getresponse()
                self.assertEqual(response.status, 101)

                self.cluster.call("PUT", "secret/data/event", data={"key": "abc"})

                received = b""
                while b"secret/data/event" not in received:
                    chunk = response.fp.read1()
                    self.assertTrue(chunk, "the subscription was closed")
                    received += chunk

    def test_snapshot_above_the_request_limit(self) -> None:
        for number in range(10):
            value = base64.b64encode(os.urandom(440_000)).decode()
            self.cluster.call("PUT", f"secret/data/large{number}", data={"key": value})

        for name in sorted(self.proxies.keys() - {"passthrough"}):
            with self.subTest(name):
                url, file = self.proxies[name], self.new_path()
                self.cli(url, "operator", "raft", "snapshot", "save", str(file))
                self.assertGreater(file.stat().st_size, MAX_REQUEST_BYTES)

                self.cluster.call("PUT", "secret/data/large0", data={"key": "newer"})
                self.cli(url, "operator", "raft", "snapshot", "restore", str(file))
                self.wait_until_ready()
                self.assertEqual(self.version("large0"), 1)

                connection, path = self.https(url), "sys/storage/raft/snapshot"
                status, snapshot = self.request(connection, "GET", path)
                self.assertEqual(status, 200)
                self.assertEqual(self.request(connection, "POST", path, snapshot), (204, b""))
                self.wait_until_ready()

    def test_a_lone_client_gets_past_a_sealed_node(self) -> None:
        """Without other traffic, nginx's default rotation can send every retry to the same node."""
        home, nodes = self.cluster.home, self.cluster.addresses
        url = self.enterContext(from_guide("nginx", home, nodes, omit="random;"))
        self.cluster.restart_sealed(self.cluster.active_first()[-1])

        for client in (*SDKS, "cli"):
            with self.subTest(client):
                secret = f"lone-{client}"
                driver = None if client == "cli" else self.connect(self.driver(client), url)
                for _ in range(6):
                    if driver:
                        driver.call("kv_put", path=secret, data={"key": "abc"})
                    else:
                        self.cli(url, "write", f"secret/metadata/{secret}", "max_versions=3")

    def test_rolling_restart_and_leader_kill(self) -> None:
        writers: dict[str, Writer] = {}
        cli_watches: dict[str, Path] = {}
        for name, url in self.proxies.items():
            for sdk in SDKS:
                secret = f"{name}-{sdk}"
                driver = self.start_watch(sdk, url, secret)
                writers[secret] = self.start_writer(functools.partial(put, driver, secret))

            secret = f"{name}-http"
            cli_watches[secret] = self.start_cli_watch(url, secret)
            write = functools.partial(self.put_over_http, self.https(url), secret)
            writers[secret] = self.start_writer(write)

        for address in reversed(self.cluster.active_first()):
            self.cluster.restart_sealed(address)
            wait_for_writes(writers)
            self.cluster.heal()
            wait_for_writes(writers)

        self.cluster.kill_active()
        wait_for_writes(writers)
        for writer in writers.values():
            writer.stop()

        for secret, writer in writers.items():
            with self.subTest("writes", secret=secret):
                self.check_history(secret, writer)

        for secret, log in cli_watches.items():
            with self.subTest("watch", secret=secret):
                self.check_cli_watch(secret, log)

    def start_writer(self, write: Callable[[int], int | None]) -> Writer:
        writer = Writer(write)
        self.addCleanup(writer.stop)
        return writer

    def start_watch(self, sdk: str, url: str, secret: str) -> Driver:
        self.cluster.call("PUT", f"secret/data/{secret}", data={"attempt": "-1"})
        driver = self.connect(self.driver(sdk), url)

        driver.call("watch", path=secret)
        self.assertEqual(next_versions(driver), [1])
        return driver

    def start_cli_watch(self, url: str, secret: str) -> Path:
        self.cluster.call("PUT", f"secret/data/{secret}", data={"attempt": "-1"})
        log = self.spawn_cli(url, "kv", "watch", "-format=json", f"secret/{secret}")

        wait_until("the watch starts", lambda: printed_versions(log))
        return log

    def put_over_http(
        self, connection: http.client.HTTPConnection, secret: str, attempt: int
    ) -> int | None:
        body = json.dumps({"data": {"attempt": str(attempt)}})
        status, response = self.request(connection, "PUT", f"secret/data/{secret}", body)
        return json.loads(response)["data"]["version"] if status == 200 else None

    def check_history(self, secret: str, writer: Writer) -> None:
        connection, stored = self.https(self.cluster.active()), {}
        for version in range(1, self.version(secret) + 1):
            _, body = self.request(connection, "GET", f"secret/data/{secret}?version={version}")
            stored[version] = int(json.loads(body)["data"]["data"]["attempt"])

        self.assertEqual(len(set(stored.values())), len(stored), "a write was applied twice")
        for attempt, acknowledged in enumerate(writer.results):
            if acknowledged:
                self.assertEqual(stored.get(acknowledged), attempt, "a write was lost")

    def check_cli_watch(self, secret: str, log: Path) -> None:
        last = self.version(secret)
        wait_until(
            "the watch reports the last write or fails",
            lambda: last in printed_versions(log) or "error" in log.read_text().lower(),
        )

        self.assertEqual(printed_versions(log), list(range(1, last + 1)), log.read_text()[-500:])


def put(driver: Driver, secret: str, attempt: int) -> int:
    """Writes with an SDK, which must not fail, and checks that its watch reports the write once."""
    try:
        version: int = driver.call("kv_put", path=secret, data={"attempt": str(attempt)})["version"]
    except CallError as error:
        raise AssertionError(f"write {attempt} of {secret} failed") from error

    reported = next_versions(driver)
    assert reported == [version], f"the watch of {secret} reported {reported}, not {version}"
    return version


def next_versions(driver: Driver) -> list[int]:
    events = wait_until("the watch reports a write", lambda: driver.call("next")["events"])
    return [event["version"] for event in events]


def printed_versions(log: Path) -> list[int]:
    return [int(version) for version in re.findall(r'"version": ?(\d+)', log.read_text())]


def wait_for_writes(writers: dict[str, Writer]) -> None:
    counts = {secret: len(writer.results) for secret, writer in writers.items()}
    for secret, writer in writers.items():
        has_succeeded = functools.partial(writer.has_succeeded_since, counts[secret])
        wait_until(f"the writes of {secret} succeed", has_succeeded)
