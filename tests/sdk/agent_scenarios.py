"""Scenarios for clients behind a real agent."""

from collections.abc import Callable

from agent import connect_to_agent, start_agent
from cluster import expect_for, wait_until
from lease_scenarios import expect_held, expiry, is_lost, maintain
from scenario import HOUR_S, Scenario, expect
from scenarios import AT_ONCE_S

TTL_S = 9
TOKEN_USES = 10


def start_workers(s: Scenario, count: int) -> list[Scenario]:
    """Starts processes that share an agent, and thus a token."""
    s.create_approle()
    url = start_agent(s, s.cluster.active())

    workers = [s.with_new_driver() for _ in range(count)]
    for worker in workers:
        connect_to_agent(worker, url)
    return workers


def expect_expiry(s: Scenario, lease: str) -> None:
    wait_until("the lease expires", lambda: not expiry(s, lease), 2 * TTL_S)


def workers_behind_agent(s: Scenario) -> None:
    """Identical grants create two leases, and each expires when its own worker is gone."""
    first, second = start_workers(s, 2)
    first_lease, second_lease = maintain(first, TTL_S), maintain(second, TTL_S)
    assert first_lease != second_lease, "both workers got the same lease"

    # This worker dies before a renewal is due.
    first.driver.kill()
    expect_expiry(s, first_lease)
    expect_held(second, second_lease, 2)

    second.driver.kill()
    expect_expiry(s, second_lease)


def revocation_behind_agent(s: Scenario) -> None:
    """A lease is held, and watched, although the agent replaces the client's token."""
    [worker] = start_workers(s, 1)
    lease = maintain(worker, HOUR_S)
    expect_held(worker, lease, 2)

    s.cluster.call("PUT", "sys/leases/revoke", lease_id=lease)

    wait_until("the lease is lost", lambda: is_lost(worker), AT_ONCE_S)


def agent_renews_until_client_does(s: Scenario) -> None:
    """The agent renews a granted lease, and stops for good at the client's first renewal."""
    [worker] = start_workers(s, 1)
    lease = worker.grant_lease(TTL_S)
    expect_for(TTL_S + 1, lambda: expect(bool(expiry(s, lease)), True))

    worker.driver.call("lease_renew", id=lease, increment=TTL_S)
    expect_expiry(s, lease)


def agent_replaces_used_up_token(s: Scenario) -> None:
    """Calls continue beyond the use limit of the agent's token, also through a standby."""
    s.create_approle(token_num_uses=TOKEN_USES)
    s.put("a")
    connect_to_agent(s, start_agent(s, s.cluster.active_last()[0]))

    for _ in range(2 * TOKEN_USES):
        expect(s.get(), "a")


CONCURRENT: list[Callable[[Scenario], None]] = [
    workers_behind_agent,
    revocation_behind_agent,
    agent_renews_until_client_does,
    agent_replaces_used_up_token,
]
