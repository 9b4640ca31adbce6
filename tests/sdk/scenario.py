"""The fixture of one scenario for one SDK."""

import contextlib
import json
import socket
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, replace
from typing import Any

from cluster import TIMEOUT_S, Cluster, Postgres, wait_until, write_database_role
from driver import Driver
from ingress import Ingress, ingress

HOUR_S = 3600
# The SDKs' default deadline, and the deadline of calls that are expected to fail.
DEFAULT_TIMEOUT_S = 10
SHORT_TIMEOUT_S = 1

# A scenario that disturbs the cluster yields each fault. The runner waits until the scenario has
# reached that point for every SDK, and then injects the fault once.
Faults = Iterator[Callable[[Cluster], None]]


def expect(actual: Any, expected: Any) -> None:
    assert actual == expected, f"expected {expected!r}, got {actual!r}"


@dataclass
class Scenario:
    """`name` is unique. It names the scenario's secret, policy, roles and AppRole mount."""

    name: str
    cluster: Cluster
    postgres: Postgres
    driver: Driver
    cleanup: contextlib.ExitStack

    def connect(self, **settings: Any) -> None:
        """Creates the driver's client, which starts at the active node."""
        defaults = {
            "addresses": self.cluster.active_first(),
            "ca_file": str(self.cluster.ca_file),
            "timeout": TIMEOUT_S,
        }
        self.driver.call("connect", **(defaults | settings))

    def with_new_driver(self) -> "Scenario":
        """Returns this scenario with another process of the same SDK."""
        driver = Driver(self.driver.command, self.driver.log)
        self.cleanup.callback(driver.kill)
        return replace(self, driver=driver)

    def closed_address(self, scheme: str) -> str:
        """Returns an address that refuses connections until the scenario ends."""
        closed = self.cleanup.enter_context(socket.socket())
        closed.bind(("127.0.0.1", 0))
        return f"{scheme}://127.0.0.1:{closed.getsockname()[1]}"

    def start_proxy(self) -> Ingress:
        return self.cleanup.enter_context(ingress(self.cluster, self.name))

    def connect_to(
        self, proxy: Ingress, timeout: float = DEFAULT_TIMEOUT_S, **settings: Any
    ) -> None:
        """Creates the driver's client, whose only address is the proxy."""
        self.driver.call("connect", addresses=[proxy.url], timeout=timeout, **settings)

    def new_token(self) -> str:
        """Returns a root token that shares its leases and stream limits with no other scenario."""
        return str(self.cluster.call("POST", "auth/token/create", ttl="24h")["client_token"])

    def token_with(self, rules: dict[str, list[str]]) -> str:
        """Returns a token with `default` and the scenario's policy, which gets these capabilities."""
        paths = {path: {"capabilities": capabilities} for path, capabilities in rules.items()}
        self.cluster.call("PUT", f"sys/policies/acl/{self.name}", policy=json.dumps({"path": paths}))

        created = self.cluster.call("POST", "auth/token/create", policies=[self.name], ttl=HOUR_S)
        return str(created["client_token"])

    def is_valid(self, token: str) -> bool:
        active = self.cluster.active()
        status, _ = self.cluster.request(active, "GET", "auth/token/lookup-self", token=token)
        assert status in (200, 403), f"the lookup failed with {status}"
        return status == 200

    def grant_to(self, token: str, ttl: int = HOUR_S, **fields: Any) -> str:
        """Grants a lease without the SDK, and returns its ID."""
        path, request = f"sys/leases/grant/{self.name}", json.dumps({"ttl": ttl, **fields}).encode()
        status, body = self.cluster.request(self.cluster.active(), "POST", path, request, token)
        assert status == 200, f"the grant failed with {status}: {body!r}"
        return str(json.loads(body)["lease_id"])

    def create_token(self) -> Any:
        """Creates a token with the SDK."""
        return self.driver.call("token_create", policies=[self.name], ttl=HOUR_S)

    def create_approle(self, **settings: Any) -> None:
        """Creates an AppRole that may use the scenario's secret, database role and lease path."""
        rules = f"""
            path "secret/data/{self.name}" {{ capabilities = ["create", "update", "read"] }}
            path "db/creds/{self.name}" {{ capabilities = ["read"] }}
            path "sys/leases/grant/{self.name}" {{ capabilities = ["update"] }}
        """
        self.cluster.call("PUT", f"sys/policies/acl/{self.name}", policy=rules)
        self.cluster.call("POST", f"sys/auth/{self.name}", type="approle")
        defaults = {"role_id": "app", "token_policies": self.name, "token_ttl": HOUR_S}
        self.cluster.call("POST", f"auth/{self.name}/role/app", **(defaults | settings))

    def new_secret_id(self) -> str:
        return str(self.cluster.call("POST", f"auth/{self.name}/role/app/secret-id")["secret_id"])

    def log_in(self, **options: Any) -> None:
        """Connects and starts a session, by default with a new secret ID."""
        if "secret_id_file" not in options:
            options.setdefault("secret_id", self.new_secret_id())
        self.connect()
        self.driver.call("login", mount=self.name, role_id="app", **options)

    def revoke_tokens(self) -> None:
        self.cluster.call("PUT", f"sys/leases/revoke-prefix/auth/{self.name}/login")

    def revoke_users(self) -> None:
        self.cluster.call("PUT", f"sys/leases/revoke-prefix/db/creds/{self.name}")

    def put(self, value: str) -> None:
        """Writes the scenario's secret without the SDK."""
        self.cluster.call("POST", f"secret/data/{self.name}", data={"value": value})

    def get(self, **options: Any) -> str:
        """Reads the scenario's secret with the SDK."""
        return str(self.driver.call("kv_get", path=self.name, **options)["data"]["value"])

    def wait_for_value(self, value: str) -> None:
        """Waits until the `secret` handle holds this value."""
        wait_until(
            f"the handle holds {value!r}",
            lambda: self.driver.attempt("secret").get("data") == {"value": value},
        )

    def maintain_user(self, ttl: int = HOUR_S, max_ttl: int = HOUR_S) -> dict[str, str]:
        """Creates the `user` handle, and returns its first user."""
        write_database_role(self.cluster, self.postgres, "db", self.name, ttl, max_ttl)
        self.driver.call("maintain", mount="db", role=self.name)
        user: dict[str, str] = self.driver.call("user")
        assert self.postgres.accepts(**user), "the first user cannot log in"
        return user

    def wait_for_new_user(self, previous: dict[str, str]) -> None:
        wait_until(
            "the user is replaced", lambda: self.driver.attempt("user") not in ({}, previous)
        )
        assert self.postgres.accepts(**self.driver.call("user")), "the new user cannot log in"

    def next_events(self) -> list[dict[str, Any]]:
        """Returns the next events of the driver's watch, skipping batches without any."""
        return wait_until("the watch has events", lambda: self.driver.call("next")["events"])

    def next_versions(self, count: int) -> list[int]:
        """Returns the versions in at least `count` further events of the driver's watch."""
        versions: list[int] = []
        while len(versions) < count:
            versions += [event["version"] for event in self.next_events()]
        return versions

    def grant_lease(self, ttl: int = HOUR_S) -> str:
        """Grants a lease with the SDK, and returns its ID."""
        return str(self.driver.call("lease_grant", path=self.name, ttl=ttl)["id"])

    def watch_leases(self) -> None:
        """Watches the scenario's leases, and waits until the watch is open."""
        self.driver.call("lease_watch", prefix=self.name)
        self.driver.call("lease_next")

    def next_lease_events(self, count: int) -> list[tuple[str, str]]:
        """Returns the kind and the lease ID of at least `count` further events."""
        events: list[dict[str, str]] = []
        while len(events) < count:
            events += wait_until(
                "a lease changes", lambda: self.driver.call("lease_next")["events"]
            )
        return [(event["kind"], event["id"]) for event in events]

    @contextlib.contextmanager
    def writing(self) -> Iterator[list[int]]:
        """Writes the secret in a loop, until ten writes after the block. None may fail."""
        versions: list[int] = []
        is_done = threading.Event()

        def write() -> None:
            remaining = 10
            while remaining:
                remaining -= is_done.wait(0.01)
                data = {"value": str(len(versions))}
                versions.append(self.driver.call("kv_put", path=self.name, data=data)["version"])

        with ThreadPoolExecutor(1) as pool:
            writer = pool.submit(write)
            try:
                wait_until("a write succeeds", lambda: versions or writer.done())
                yield versions
            finally:
                is_done.set()
            writer.result()
