"""Scenarios for the generic calls under `sys/` that change nothing, and therefore fail over."""

from collections.abc import Callable
from typing import Any

from launcher import ROOT_TOKEN, dev_server
from scenario import DEFAULT_TIMEOUT_S, Scenario, expect


def status_reads_fail_over(s: Scenario) -> None:
    """A readiness probe reports the cluster's state while the first node is down."""
    addresses = [s.closed_address("https"), *s.cluster.active_first()]

    for path in ("sys/health", "sys/seal-status", "sys/init"):
        # A new client starts at the first address again.
        s.connect(addresses=addresses, token=s.cluster.root_token, timeout=DEFAULT_TIMEOUT_S)
        expect(s.driver.call("read", path=path)["data"]["initialized"], True)


def audit_hash_fails_over(s: Scenario) -> None:
    """A hash is the same on every node. The scenario has its own server, for the audit device."""
    home = s.cluster.home / s.name
    home.mkdir()
    config = home / "audit.hcl"
    config.write_text(f'audit "file" "file" {{ options {{ file_path = "{home}/audit.log" }} }}')
    server = s.cleanup.enter_context(dev_server(s.cluster.binary, home, f"-config={config}"))

    def hash_with(*addresses: str) -> Any:
        s.driver.call("connect", addresses=addresses, token=ROOT_TOKEN, timeout=DEFAULT_TIMEOUT_S)
        return s.driver.call("write", path="sys/audit-hash/file", data={"input": "a"})["data"]["hash"]

    expect(hash_with(s.closed_address("http"), server.address), hash_with(server.address))


CONCURRENT: list[Callable[[Scenario], None]] = [status_reads_fail_over, audit_hash_fails_over]
