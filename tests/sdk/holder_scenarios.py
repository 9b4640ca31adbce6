"""Scenarios for the holder of a lease or token: its work, its payload and its real expiry time."""

import base64
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor, wait

from cluster import TIMEOUT_S, wait_until
from lease_scenarios import TTL_S, TTL_TOLERANCE_S, expect_held, expiry, is_lost, maintain
from scenario import HOUR_S, Faults, Scenario, expect
from scenarios import AT_ONCE_S, restore_snapshot, save_snapshot


def expect_cancelled(s: Scenario, lose_lease: Callable[[], object], within: float) -> None:
    """Checks that the loss cancels running work, and all later work."""
    expect(s.driver.call("lease_work", seconds=0.1), {"cancelled": False})

    with ThreadPoolExecutor(1) as pool:
        work = pool.submit(s.driver.call, "lease_work", seconds=TIMEOUT_S)
        assert wait([work], timeout=1).not_done, f"the work stopped early: {work.result()}"

        lose_lease()
        expect(work.result(within), {"cancelled": True})

    assert is_lost(s), "the work was cancelled, but the lease was not reported as lost"
    expect(s.driver.call("lease_work", seconds=1), {"cancelled": True})


def revocation_cancels_work(s: Scenario) -> None:
    """Running work is cancelled long before a renewal would be due."""
    s.connect(token=s.new_token())
    lease = maintain(s, HOUR_S)

    expect_cancelled(s, lambda: s.cluster.call("PUT", "sys/leases/revoke", lease_id=lease), AT_ONCE_S)


def expiry_cancels_work(s: Scenario) -> None:
    """A client without any response cancels its work by the time that the lease expires."""
    proxy = s.start_proxy()
    s.connect_to(proxy, token=s.new_token())
    lease = maintain(s, TTL_S)

    def let_expire() -> None:
        proxy.hang()
        wait_until("the lease expires", lambda: not expiry(s, lease))

    expect_cancelled(s, let_expire, 1)


def shared_payload(s: Scenario) -> None:
    """Permitted readers get another token's payload. Others get an error, not an empty value."""
    lease = s.grant_to(s.new_token(), payload=base64.b64encode(b"abc").decode())
    reader = s.token_with({f"sys/leases/payload/{s.name}/*": ["read"]})

    for token in (reader, s.new_token()):
        s.connect(token=token)
        expect(s.driver.call("lease_payload", id=lease), {"payload": "abc"})

    s.connect(token=s.token_with({"sys/leases/payload/elsewhere/*": ["read"]}))
    error = s.driver.error("lease_payload", id=lease)
    assert not error.is_transient, error


def ancestor_expires_first(s: Scenario) -> None:
    """A lookup reports when an ancestor ends the token before the token's own expiry."""
    s.connect(token=s.cluster.root_token)
    grandparent = s.driver.call("token_create", policies=["root"], ttl=HOUR_S)["token"]
    expected = time.time() + HOUR_S

    def create_child(parent: str, ttl: int) -> str:
        s.connect(token=parent)
        return str(s.driver.call("token_create", policies=["root"], ttl=ttl)["token"])

    def ancestor_expiry(token: str) -> float | None:
        reported: float | None = s.driver.call("token_lookup", token=token)["ancestor_expire_time"]
        return reported

    child = create_child(create_child(grandparent, 3 * HOUR_S), 2 * HOUR_S)
    reported = ancestor_expiry(child)
    assert reported and abs(reported - expected) < TTL_TOLERANCE_S, f"{reported}, not {expected}"
    expect(ancestor_expiry(grandparent), None)

    s.driver.call("token_renew", token=grandparent, increment=4 * HOUR_S)
    expect(ancestor_expiry(child), None)


def lease_outlives_restore(s: Scenario) -> Faults:
    """A restore brings back an earlier expiry time, so the lease is renewed at once."""
    s.connect(token=s.new_token())
    lease = s.grant_lease(HOUR_S)
    saved = expiry(s, lease)
    yield save_snapshot

    s.driver.call("lease_renew", id=lease, increment=10 * HOUR_S)
    s.driver.call("lease_maintain", id=lease)
    expect_held(s, lease, 1)
    yield restore_snapshot

    wait_until("the lease is renewed", lambda: expiry(s, lease) != saved)
    expect_held(s, lease, 1)


CONCURRENT: list[Callable[[Scenario], None]] = [
    revocation_cancels_work,
    expiry_cancels_work,
    shared_payload,
    ancestor_expires_first,
]
DISRUPTIVE: list[Callable[[Scenario], Faults]] = [lease_outlives_restore]
