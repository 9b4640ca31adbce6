"""Go and Python services call each other through renewals, a CA rotation, a leader kill and denials."""

import json
import subprocess
import sys
import tempfile
import time
from contextlib import ExitStack
from pathlib import Path

from cluster import Cluster, expect_for
from peers import Log, Peers

# A renewal starts after half of this, which leaves the other half for an election.
SHORT_TTL_S = 20
REFRESH_HINT_S = 1
DENIAL_LIMIT_S = 2


def configure(cluster: Cluster) -> None:
    cluster.call("POST", "sys/auth/approle", type="approle")
    cluster.call("POST", "sys/mounts/spiffe", type="spiffe")
    settings = {"bundle_refresh_hint": REFRESH_HINT_S, "jwt_signing_algorithm": "ES256"}
    cluster.call("POST", "spiffe/config", trust_domain="test", **settings)
    policy = """
        path "spiffe/role/service/*" { capabilities = ["update"] }
        path "spiffe/trust/current" { capabilities = ["read"] }
    """
    cluster.call("PUT", "sys/policies/acl/service", policy=policy)


def write_role(cluster: Cluster, ttl: int) -> None:
    accessor = cluster.call("GET", "sys/auth/approle")["accessor"]
    name = "{{identity.entity.aliases." + accessor + ".metadata.role_name}}"
    template = json.dumps({"sub": f"spiffe://test/{name}"})
    cluster.call("POST", "spiffe/role/service", template=template, x509_ttl=ttl, dns_names=[f"{name}.internal"])


def wait_until_served(clients: list[Log]) -> None:
    since = time.monotonic()
    for client in clients:
        client.wait("check: SERVING", since)
        client.wait("watch: SERVING")


def expect_none(text: str, clients: list[Log], since: float = 0) -> None:
    for client in clients:
        assert not client.matching(text, since), f"{client.name}: {client.matching(text, since)[0][1]}"


def issuer_of(certificate: bytes) -> bytes:
    return subprocess.check_output(["openssl", "x509", "-noout", "-issuer"], input=certificate)


def no_call_fails(cluster: Cluster, peers: Peers) -> None:
    write_role(cluster, SHORT_TTL_S)
    start = time.monotonic()
    clients = [
        peers.python_client("cart", peers.go_server("stock"), "stock"),
        peers.go_client("search", peers.python_server("prices"), "prices"),
    ]
    wait_until_served(clients)
    cluster.call("POST", "spiffe/rotate")
    last_old_expiry = time.monotonic() + 3 * REFRESH_HINT_S + SHORT_TTL_S

    def call_until(deadline: float) -> None:
        expect_for(deadline - time.monotonic(), lambda: expect_none("check failed", clients))

    # The first renewals are due during the election.
    call_until(start + SHORT_TTL_S / 2 - 1)
    cluster.kill_active()
    cluster.active()
    cluster.heal()
    call_until(last_old_expiry + 1)

    wait_until_served(clients)
    expect_none("check failed", clients)
    assert len({*map(issuer_of, peers.client_certificates)}) == 2, "Go's client did not use both CAs"
    for client in clients:
        print(f"{client.name}: {len(client.matching('check: SERVING'))} calls, none failed")


def expect_cut_off(cluster: Cluster, clients: list[Log], path: str, **fields: object) -> None:
    """Writes a denial. The time limit starts with its response."""
    failures = ("check failed", "watch ended")
    wait_until_served(clients)
    for text in failures:
        expect_none(text, clients)

    cluster.call("POST", path, **fields)
    denied_at = time.monotonic()
    delays = [client.wait(text)[0] - denied_at for client in clients for text in failures]
    print(f"{path}: the last call or stream failed after {max(delays):.2f} s")
    assert max(delays) < DENIAL_LIMIT_S, delays


def denials_cut_off(cluster: Cluster, peers: Peers) -> None:
    # With this TTL, only a denial ends a connection.
    write_role(cluster, 3600)
    go, python = peers.go_server("stock"), peers.python_server("prices")
    bystander = peers.go_client("search", python, "prices")
    names = ("orders", "billing")
    with_sdk = {n: [peers.python_client(n, go, "stock"), peers.go_client(n, python, "prices")] for n in names}
    servers = ((go, "stock"), (python, "prices"))
    without_sdk = {n: [peers.client_without_sdk(n, *server) for server in servers] for n in names}
    accessor = cluster.call("GET", "sys/auth/approle")["accessor"]
    entity = cluster.call("POST", "identity/lookup/entity", alias_name="billing", alias_mount_accessor=accessor)
    entity_path = f"identity/entity/id/{entity['id']}"

    expect_cut_off(cluster, with_sdk["orders"] + without_sdk["orders"], "spiffe/denied/orders")
    expect_cut_off(cluster, with_sdk["billing"] + without_sdk["billing"], entity_path, disabled=True)
    for name in names:
        for client in without_sdk[name]:
            assert "PERMISSION_DENIED" in client.wait("check failed")[1], client.name

    # The SDKs' channels recover with new identities, and the earlier ones stay denied.
    lifted = time.monotonic()
    cluster.call("DELETE", "spiffe/denied/orders")
    cluster.call("POST", entity_path, disabled=False)
    for name in names:
        wait_until_served(with_sdk[name])
        expect_none("check: SERVING", without_sdk[name], lifted)

    expect_cut_off(cluster, [bystander], "spiffe/denied/prices")


def main(binary: str, go_program: str) -> None:
    with ExitStack() as outer:
        cluster = Cluster(binary, Path(outer.enter_context(tempfile.TemporaryDirectory())))
        outer.callback(cluster.stop)
        cluster.start()
        configure(cluster)

        for scenario in no_call_fails, denials_cut_off:
            with ExitStack() as stack:
                peers = Peers(cluster, go_program, stack)
                try:
                    scenario(cluster, peers)
                    expect_none("DATA RACE", peers.logs)
                except Exception:
                    for log in peers.logs:
                        lines = [line for _, line in log.lines if "SERVING" not in line]
                        print(f"--- {log.name}", *lines[:30], sep="\n")
                    raise


if __name__ == "__main__":
    main(*sys.argv[1:])
