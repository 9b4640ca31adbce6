"""Scenarios for the typed token and lease methods, and for maintained leases."""

import json
from collections.abc import Callable

from cluster import Cluster, expect_for, wait_until
from scenario import DEFAULT_TIMEOUT_S, HOUR_S, Faults, Scenario, expect

# The shortest TTL that must survive a failover.
TTL_S = 15
# A fault is injected this long after a renewal, which is just before the next one is due.
FAULT_AFTER_S = 8.5
# The most that a TTL can fall between two calls on a busy machine.
TTL_TOLERANCE_S = 60


def expect_ttl(result: dict[str, float], ttl: int) -> None:
    assert ttl - TTL_TOLERANCE_S < result["ttl"] <= ttl, f"the TTL is {result['ttl']}, not {ttl}"


def token_methods(s: Scenario) -> None:
    """A token is created, looked up, renewed and revoked."""
    s.connect(token=s.new_token())
    created = s.create_token()
    token = created["token"]
    expect_ttl(created, HOUR_S)

    found = s.driver.call("token_lookup", token=token)
    expect(found["accessor"], created["accessor"])
    expect(set(found["policies"]), {"default", s.name})
    expect_ttl(found, HOUR_S)

    expect_ttl(s.driver.call("token_renew", token=token, increment=2 * HOUR_S), 2 * HOUR_S)
    expect_ttl(s.cluster.call("POST", "auth/token/lookup", token=token), 2 * HOUR_S)

    s.driver.call("token_revoke", token=token)
    error = s.driver.error("token_lookup", token=token)
    assert not error.is_transient, error
    assert token not in error.message + s.driver.log.read_text(), "the token was disclosed"


def lease_methods(s: Scenario) -> None:
    """A lease is granted, looked up, renewed, listed and revoked."""
    s.connect(token=s.new_token())
    expect(s.driver.call("lease_list", prefix=s.name)["ids"] or [], [])

    granted = s.driver.call("lease_grant", path=s.name, ttl=HOUR_S)
    lease = granted["id"]
    expect_ttl(granted, HOUR_S)

    expect_ttl(s.driver.call("lease_renew", id=lease, increment=2 * HOUR_S), 2 * HOUR_S)
    found = s.driver.call("lease_lookup", id=lease)
    expect(found["id"], lease)
    expect_ttl(found, 2 * HOUR_S)

    other = s.grant_lease()
    expect(sorted(s.driver.call("lease_list", prefix=s.name)["ids"]), sorted([lease, other]))

    s.driver.call("lease_revoke", id=lease)
    expect(s.driver.call("lease_list", prefix=s.name)["ids"], [other])

    error = s.driver.error("lease_renew", id=lease, increment=HOUR_S)
    expect(error.reason, "LEASE_NOT_FOUND")
    assert not error.is_transient, error
    assert not error.maybe_applied, error


def lease_events(s: Scenario) -> None:
    """A watch reports the events under its prefix, in order."""
    s.connect(token=s.new_token())
    s.watch_leases()
    s.driver.call("lease_grant", path="elsewhere", ttl=HOUR_S)

    lease = s.grant_lease()
    s.driver.call("lease_renew", id=lease, increment=HOUR_S)
    s.driver.call("lease_revoke", id=lease)
    expect(s.next_lease_events(3), [("GRANTED", lease), ("RENEWED", lease), ("REVOKED", lease)])

    brief = s.grant_lease(1)
    expect(s.next_lease_events(2), [("GRANTED", brief), ("EXPIRED", brief)])


def is_lost(s: Scenario) -> bool:
    return bool(s.driver.call("lease_lost")["lost"])


def maintain(s: Scenario, ttl: int = TTL_S) -> str:
    lease = s.grant_lease(ttl)
    s.driver.call("lease_maintain", id=lease)
    assert not is_lost(s), "a new lease was reported as lost"
    return lease


def expiry(s: Scenario, lease: str) -> str | None:
    """Returns the expiry time that the server has, or None if the lease is no longer valid."""
    request = json.dumps({"lease_id": lease}).encode()
    status, body = s.cluster.request(s.cluster.active(), "PUT", "sys/leases/lookup", request)
    if status == 400:
        return None

    expect(status, 200)
    return str(json.loads(body)["data"]["expire_time"])


def expect_held(s: Scenario, lease: str, seconds: float) -> None:
    def check() -> None:
        assert not is_lost(s), "the lease was reported as lost"

    expect_for(seconds, check)
    assert expiry(s, lease), "the lease expired, but was not reported as lost"


def revoked_lease_is_lost(s: Scenario) -> None:
    """A revocation is reported before the lease would expire, and nothing replaces the lease."""
    s.connect(token=s.new_token())
    lease = maintain(s, 2 * TTL_S)

    s.cluster.call("PUT", "sys/leases/revoke", lease_id=lease)

    wait_until("the lease is lost", lambda: is_lost(s), 2 * TTL_S - 5)
    expect(s.driver.call("lease_list", prefix=s.name)["ids"] or [], [])


def lease_is_lost_with_its_token(s: Scenario) -> None:
    """The revocation of the lease's token is reported before the lease would expire."""
    token = s.new_token()
    s.connect(token=token)
    maintain(s, 2 * TTL_S)

    s.cluster.call("POST", "auth/token/revoke", token=token)

    wait_until("the lease is lost", lambda: is_lost(s), 2 * TTL_S - 5)


def unconfirmed_lease_is_lost(s: Scenario) -> None:
    """A client without any response reports the loss by the time that the lease expires."""
    proxy = s.start_proxy()
    s.connect_to(proxy, token=s.new_token())
    lease = maintain(s)

    proxy.hang()
    wait_until("the lease expires", lambda: not expiry(s, lease))

    assert is_lost(s), "the client claims a lease that has expired"


def lease_outlives_silent_stream(s: Scenario) -> None:
    """A renewal that gets no response behind a proxy is resent in time."""
    proxy = s.start_proxy()
    s.connect_to(proxy, token=s.new_token())
    lease = maintain(s)
    expect_held(s, lease, 1)

    # The next renewal hangs, whether it uses an open stream or a new call.
    proxy.hang()
    wait_until("a renewal hangs", lambda: proxy.unanswered() > 0)
    proxy.recover()

    expect_held(s, lease, TTL_S + 1)


def hold_through(s: Scenario, fault: Callable[[Cluster], None]) -> Faults:
    """Checks that a lease outlives a fault of its client's node, and that a watch resumes."""
    s.connect(token=s.new_token(), timeout=DEFAULT_TIMEOUT_S)
    s.watch_leases()
    # Waiting for the other SDKs here makes all renewals due at the same time.
    yield Cluster.heal

    lease = maintain(s)
    expect_held(s, lease, FAULT_AFTER_S)
    yield fault

    expect_held(s, lease, TTL_S + 1)
    s.driver.call("lease_revoke", id=lease)

    events = s.next_lease_events(1)
    while ("REVOKED", lease) not in events:
        events += s.next_lease_events(1)
    expect([kind for kind, _ in events if kind != "RENEWED"], ["GRANTED", "REVOKED"])


def lease_outlives_leader_kill(s: Scenario) -> Faults:
    """A 15-second lease is kept when the active node is killed."""
    yield from hold_through(s, Cluster.kill_active)


def lease_outlives_frozen_node(s: Scenario) -> Faults:
    """A 15-second lease is kept when the active node freezes with its connections open."""
    yield from hold_through(s, Cluster.freeze_active)


CONCURRENT: list[Callable[[Scenario], None]] = [
    token_methods,
    lease_methods,
    lease_events,
    revoked_lease_is_lost,
    lease_is_lost_with_its_token,
    unconfirmed_lease_is_lost,
    lease_outlives_silent_stream,
]
DISRUPTIVE: list[Callable[[Scenario], Faults]] = [
    lease_outlives_leader_kill,
    lease_outlives_frozen_node,
]
