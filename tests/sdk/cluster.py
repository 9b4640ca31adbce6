"""A cluster with TLS and a PostgreSQL server, on loopback."""

import contextlib
import json
import signal
import ssl
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "launcher"))
from launcher import T, free_ports, send, spawn, wait_for
from postgres import Postgres as Postgres

# The limit of every call and wait, which a busy machine must not exceed.
TIMEOUT_S = 60.0


def wait_until(what: str, attempt: Callable[[], T | None], timeout: float = TIMEOUT_S) -> T:
    """Returns the first true result of `attempt`."""
    return wait_for(what, attempt, timeout)


def expect_for(seconds: float, check: Callable[[], object]) -> None:
    """Calls `check` repeatedly for this long. It must not raise."""
    deadline = time.monotonic() + seconds
    while time.monotonic() < deadline:
        check()
        time.sleep(0.1)


def create_certificate(directory: Path, name: str, *options: str) -> Path:
    """Writes NAME.crt and NAME.key, and returns the first. Without options, it is a root CA."""
    command = ["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256"]
    command += ["-nodes", "-days", "365", "-subj", f"/CN={name}", *options]
    if not options:
        command += ["-addext", "keyUsage=critical,keyCertSign,cRLSign"]
    command += ["-keyout", f"{name}.key", "-out", f"{name}.crt"]
    subprocess.run(command, cwd=directory, check=True, capture_output=True)
    return directory / f"{name}.crt"


class Cluster:
    """Sends requests with the root token, and injects faults."""

    def __init__(self, binary: str, home: Path, size: int = 3) -> None:
        self.binary, self.home = binary, home
        # Further settings of each node, and of its listener.
        self.settings: dict[str, Any] = {}
        self.listener_settings: dict[str, Any] = {}
        self.ca_file = create_certificate(home, "ca")
        leaf = ["-CA", "ca.crt", "-CAkey", "ca.key", "-addext", "basicConstraints=CA:FALSE"]
        names = "subjectAltName=IP:127.0.0.1,DNS:tenure.example.com"
        create_certificate(home, "node", *leaf, "-addext", names)
        self._tls = ssl.create_default_context(cafile=self.ca_file)
        ports = free_ports(2 * size)
        self.addresses = [f"https://127.0.0.1:{port}" for port in ports[:size]]
        self._peer_ports = dict(zip(self.addresses, ports[size:], strict=True))
        self._processes: dict[str, subprocess.Popen[bytes]] = {}
        self._frozen: set[str] = set()
        self.root_token = self._unseal_key = ""

    def start(self) -> None:
        for address in self.addresses:
            self._spawn(address)
        first = self.addresses[0]
        wait_until("the first node listens", lambda: self.status(first, "sys/seal-status"))
        shares = {"secret_shares": 1, "secret_threshold": 1}
        keys = json.loads(self.request(first, "PUT", "sys/init", json.dumps(shares).encode())[1])
        self.root_token, self._unseal_key = keys["root_token"], keys["keys"][0]
        self.heal()

        def all_vote() -> bool:
            servers = self.call("GET", "sys/storage/raft/configuration")["config"]["servers"]
            return len([s for s in servers if s["voter"]]) == len(self.addresses)

        wait_until("all nodes are voters", all_vote)

    def stop(self) -> None:
        for process in self._processes.values():
            process.kill()
            process.wait()

    def _spawn(self, address: str) -> None:
        name = f"node{self.addresses.index(address) + 1}"
        joins = [
            {"leader_api_addr": other, "leader_peer_addr": f"127.0.0.1:{port}"}
            for other, port in self._peer_ports.items()
            if other != address
        ]
        peer_address = f"127.0.0.1:{self._peer_ports[address]}"
        listener = {
            "address": address.removeprefix("https://"),
            "cluster_address": peer_address,
            "tls_cert_file": "node.crt",
            "tls_key_file": "node.key",
        }
        config = {
            "listener": {"tcp": listener | self.listener_settings},
            "storage": {"raft": {"path": name, "node_id": name, "retry_join": joins}},
            "api_addr": address,
            "cluster_addr": f"https://{peer_address}",
        }
        (self.home / f"{name}.json").write_text(json.dumps(config | self.settings))
        command = [self.binary, "server", f"-config={name}.json"]
        self._processes[address] = spawn(command, self.home / f"{name}.log", None, self.home)

    def request(
        self, address: str, method: str, path: str, body: bytes = b"", token: str = ""
    ) -> tuple[int, bytes]:
        """Returns the status and the body of one node's response."""
        headers = {"X-Vault-Token": token or self.root_token}
        response = send(address, method, path, body or None, headers, TIMEOUT_S, self._tls)
        return response.status, response.body

    def status(self, address: str, path: str, method: str = "GET", body: bytes = b"") -> int:
        """Returns the status of one node's response, or 0 if the node is down or frozen."""
        if address in self._frozen:
            return 0

        try:
            return self.request(address, method, path, body)[0]
        except OSError:
            return 0

    def call_raw(self, method: str, path: str, body: bytes = b"") -> bytes:
        """Returns the body of a request that must succeed. Waits for an election."""
        deadline = time.monotonic() + TIMEOUT_S
        while True:
            status, response = self.request(self.active(), method, path, body)
            if status < 300:
                return response
            if status != 503 or time.monotonic() > deadline:
                raise AssertionError(f"{method} {path}: {status} {response!r}")
            time.sleep(0.1)

    def call(self, method: str, path: str, /, **fields: Any) -> Any:
        """Returns the `auth` or else the `data` of a request that must succeed."""
        body = json.dumps(fields).encode() if fields else b""
        response = json.loads(self.call_raw(method, path, body) or "{}")
        return response.get("auth") or response.get("data")

    def active(self) -> str:
        """Waits for an active node, and returns its address."""

        def find() -> str | None:
            return next((a for a in self.addresses if self.status(a, "sys/health") == 200), None)

        return wait_until("a node is active", find)

    def active_first(self) -> list[str]:
        """Returns all addresses in the order that makes a client start at the active node."""
        active = self.active()
        return sorted(self.addresses, key=lambda address: address != active)

    def active_last(self) -> list[str]:
        """Returns all addresses in the order that makes a client start at a standby."""
        return self.active_first()[::-1]

    def kill_active(self) -> None:
        process = self._processes[self.active()]
        process.kill()
        process.wait()

    def freeze_active(self) -> None:
        address = self.active()
        self._frozen.add(address)
        self._processes[address].send_signal(signal.SIGSTOP)

    def restart_sealed(self, address: str) -> None:
        """Stops a node gracefully, and starts it without unsealing it."""
        self._processes[address].terminate()
        self._processes[address].wait(TIMEOUT_S)

        self._spawn(address)
        wait_until("the node listens", lambda: self.status(address, "sys/seal-status"))

    def seal_active(self) -> None:
        self.call("PUT", "sys/seal")

    def heal(self) -> None:
        """Resumes, restarts and unseals nodes until all of them serve."""
        while self._frozen:
            self._processes[self._frozen.pop()].send_signal(signal.SIGCONT)

        key = json.dumps({"key": self._unseal_key}).encode()

        def serves(address: str) -> bool:
            if self.status(address, "sys/health?standbyok=true") == 200:
                return True
            self.status(address, "sys/unseal", "PUT", key)
            return False

        for address in self.addresses:
            if self._processes[address].poll() is not None:
                self._spawn(address)
        wait_until("all nodes serve", lambda: all([serves(a) for a in self.addresses]))


@contextlib.contextmanager
def servers(binary: str) -> Iterator[tuple[Cluster, Postgres]]:
    """Runs both, with kv at `secret` and the table `orders`, which every user can read."""
    with contextlib.ExitStack() as stack:
        postgres = Postgres(stack, "admin", "admin", "password", TIMEOUT_S)
        postgres.query("CREATE TABLE orders (); GRANT SELECT ON orders TO PUBLIC")
        cluster = Cluster(binary, Path(stack.enter_context(tempfile.TemporaryDirectory())))
        stack.callback(cluster.stop)
        try:
            cluster.start()
            cluster.call("POST", "sys/mounts/secret", type="kv", options={"version": "2"})
            yield cluster, postgres
        except Exception:
            for log in sorted(cluster.home.glob("node*.log")):
                print(f"--- {log.name}", *log.read_text().splitlines()[-15:], sep="\n")
            raise


def write_database_role(
    cluster: Cluster, postgres: Postgres, mount: str, name: str, ttl: int, max_ttl: int
) -> None:
    """Writes a role with a connection of its own, so that roles do not wait for each other."""
    cluster.call(
        "POST",
        f"{mount}/config/{name}",
        plugin_name="postgresql-database-plugin",
        connection_url=postgres.address,
        username="admin",
        password="admin",
        allowed_roles=name,
    )
    cluster.call(
        "POST",
        f"{mount}/roles/{name}",
        db_name=name,
        creation_statements="""CREATE ROLE "{{name}}" LOGIN PASSWORD '{{password}}'""",
        default_ttl=ttl,
        max_ttl=max_ttl,
    )
