"""Scenarios in which one client has more watches or leases than a connection has streams."""

from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

from cluster import expect_for, wait_until
from haproxy import MAX_STREAMS, HAProxy
from lease_scenarios import TTL_S, expect_held, maintain
from scenario import DEFAULT_TIMEOUT_S, HOUR_S, Scenario, expect
from scenarios import AT_ONCE_S

# Three nodes allow one token 192 streams.
WATCHES = 120
# Shorter than the time after which a call would move to a new connection.
ONE_ATTEMPT_S = 2.9

LEASES = 1000
LEASE_TTL_S = 45
# Leases are granted in batches, so that none expires before the client maintains it.
BATCH = 50
# Every hundredth lease has a long TTL, so that only a watch can report its revocation in time.
PROBE_INTERVAL = 100


def connect_behind_haproxy(s: Scenario, timeout: float) -> HAProxy:
    proxy = HAProxy(s.cluster, s.cluster.home / s.name)
    proxy.start()
    s.cleanup.callback(proxy.kill)

    s.put("a")
    s.driver.call("connect", addresses=[proxy.url], token=s.new_token(), timeout=timeout)
    return proxy


def many_watches(s: Scenario) -> None:
    """The application's watches block neither calls nor renewals."""
    proxy = connect_behind_haproxy(s, ONE_ATTEMPT_S)
    lease = maintain(s)

    s.driver.call("lease_watch_many", count=WATCHES, prefix=s.name)
    wait_until("the watches fill a connection", lambda: proxy.open_calls() >= MAX_STREAMS)

    expect_for(TTL_S, lambda: expect(s.get(), "a"))
    expect_held(s, lease, 1)


def maintain_leases(s: Scenario) -> list[dict[str, str]]:
    """Returns the ID and the token of each lease."""
    rules = f'path "sys/leases/grant/{s.name}" {{ capabilities = ["update"] }}'
    s.cluster.call("PUT", f"sys/policies/acl/{s.name}", policy=rules)
    tokens = [s.create_token()["token"] for _ in range(LEASES)]

    def grant(index: int) -> dict[str, str]:
        ttl = LEASE_TTL_S if index % PROBE_INTERVAL else HOUR_S
        return {"token": tokens[index], "id": s.grant_to(tokens[index], ttl)}

    leases: list[dict[str, str]] = []
    with ThreadPoolExecutor(8) as pool:
        for start in range(0, LEASES, BATCH):
            batch = list(pool.map(grant, range(start, start + BATCH)))
            s.driver.call("lease_maintain_many", leases=batch)
            leases += batch

    return leases


def many_leases(s: Scenario) -> None:
    """The leases of 1,000 tokens outlive a restart of the proxy, and are watched again after it."""
    proxy = connect_behind_haproxy(s, DEFAULT_TIMEOUT_S)
    leases = maintain_leases(s)

    def lost() -> set[str]:
        return set(s.driver.call("lease_lost_ids")["ids"] or [])

    expect(lost(), set())
    first, second, third, *_, last = leases[::PROBE_INTERVAL]

    proxy.kill()
    s.cluster.call("PUT", "sys/leases/revoke", lease_id=first["id"])
    proxy.start()

    expect(s.get(), "a")
    wait_until("the revocation during the restart is noticed", lost, AT_ONCE_S)

    def check() -> None:
        expect(s.get(), "a")
        expect(lost(), {first["id"]})

    expect_for(LEASE_TTL_S, check)
    expect(len(s.driver.call("lease_list", prefix=s.name)["ids"]), LEASES - 1)

    s.cluster.call("PUT", "sys/leases/revoke", lease_id=second["id"])
    s.cluster.call("PUT", "sys/leases/revoke", lease_id=last["id"])
    s.cluster.call("POST", "auth/token/revoke", token=third["token"])

    revoked = {lease["id"] for lease in (first, second, third, last)}
    wait_until("the later revocations are noticed", lambda: lost() >= revoked, AT_ONCE_S)
    expect(lost(), revoked)


SERIAL: list[Callable[[Scenario], None]] = [many_watches, many_leases]
