"""Scenarios for revocations, which must end access or report that they may not have."""

from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import NamedTuple

from cluster import TIMEOUT_S, Cluster, wait_until
from driver import CallError
from ingress import LOGIN, http_response
from lease_scenarios import expiry
from scenario import HOUR_S, Faults, Scenario, expect

OPERATIONS = {
    "RevokeToken": "token_revoke",
    "RevokeAccessor": "token_revoke_accessor",
    "RevokeSelf": "token_revoke_self",
    "RevokeLease": "lease_revoke",
}
# Longer than the first attempt of a call that is safe to resend.
SLOW_S = 6


class Revocation(NamedTuple):
    method: str
    arguments: dict[str, str]
    is_target_valid: Callable[[], bool]


def new_revoker(s: Scenario, *, sudo: bool) -> str:
    """Returns a token that may call all four methods. `sudo` applies to RevokeLease."""
    return s.token_with(
        {
            "auth/token/revoke": ["update"],
            "auth/token/revoke-accessor": ["update"],
            f"sys/leases/grant/{s.name}": ["update"],
            "sys/leases/revoke": ["update", "sudo"] if sudo else ["update"],
        }
    )


def prepare(s: Scenario, method: str, caller: str) -> Revocation:
    """Creates a target for the method. A lease belongs to `caller`."""
    if method == "RevokeSelf":
        return Revocation(method, {}, lambda: s.is_valid(caller))

    if method == "RevokeLease":
        lease = s.grant_to(caller)
        return Revocation(method, {"id": lease}, lambda: bool(expiry(s, lease)))

    job = s.cluster.call("POST", "auth/token/create", policies=["default"], ttl=HOUR_S)
    token = job["client_token"]
    arguments = {"token": token} if method == "RevokeToken" else {"accessor": job["accessor"]}
    return Revocation(method, arguments, lambda: s.is_valid(token))


def expect_revoked(s: Scenario, revocation: Revocation) -> None:
    """Checks that the call succeeds without a warning, and ends access."""
    result = s.driver.call(OPERATIONS[revocation.method], **revocation.arguments)

    assert not result.get("warnings"), f"{revocation.method} warned: {result}"
    assert not revocation.is_target_valid(), f"the target of {revocation.method} is still valid"


def expect_failure(error: CallError, reason: str, *, maybe_applied: bool) -> None:
    assert (error.reason, bool(error.maybe_applied)) == (reason, maybe_applied), error


def expect_resent(s: Scenario, methods: list[str], *, sudo: bool, apply: bool) -> None:
    proxy = s.start_proxy()

    for method in methods:
        caller = new_revoker(s, sudo=sudo)
        s.connect_to(proxy, TIMEOUT_S, token=caller)
        proxy.fail_next_call(method, apply=apply)

        expect_revoked(s, prepare(s, method, caller))
        assert proxy.count(method) > 1, f"{method} was not resent"


def revocation_request_is_lost(s: Scenario) -> None:
    """Each method is resent after an unknown outcome, and then takes effect."""
    for sudo in (True, False):
        expect_resent(s, [*OPERATIONS], sudo=sudo, apply=False)


def revocation_response_is_lost(s: Scenario) -> None:
    """A repeat that finds nothing to revoke succeeds, and does not warn."""
    expect_resent(s, [*OPERATIONS], sudo=True, apply=True)
    expect_resent(s, ["RevokeToken", "RevokeAccessor", "RevokeSelf"], sudo=False, apply=True)


def lease_revocation_without_sudo(s: Scenario) -> None:
    """Without sudo, a revoked lease looks like another token's, so the outcome stays unknown."""
    proxy, caller = s.start_proxy(), new_revoker(s, sudo=False)
    own, foreign = s.grant_to(caller), s.grant_to(s.new_token())
    s.connect_to(proxy, TIMEOUT_S, token=caller)

    for lease in (own, foreign):
        proxy.fail_next_call("RevokeLease", apply=True)
        error = s.driver.error("lease_revoke", id=lease)
        expect_failure(error, "LEASE_NOT_FOUND", maybe_applied=True)

    assert not expiry(s, own), "the caller's lease is still valid"
    assert expiry(s, foreign), "another token's lease was revoked without sudo"


def revoker_loses_its_token(s: Scenario) -> None:
    """Except for RevokeSelf, an invalid token does not show that the target was revoked."""
    proxy = s.start_proxy()

    for method in ("RevokeToken", "RevokeAccessor", "RevokeLease"):
        caller = new_revoker(s, sudo=True)
        revocation = prepare(s, method, s.new_token())
        s.connect_to(proxy, TIMEOUT_S, token=caller)
        s.cluster.call("POST", "auth/token/revoke", token=caller)

        proxy.fail_next_call(method, apply=False)
        error = s.driver.error(OPERATIONS[method], **revocation.arguments)

        expect_failure(error, "INVALID_TOKEN", maybe_applied=True)
        assert revocation.is_target_valid(), f"{method} took effect with an invalid token"


def session_revokes_one_token(s: Scenario) -> None:
    """RevokeSelf is resent with the same token, even if the session has a new one by then."""
    proxy = s.start_proxy()
    s.create_approle()
    s.put("a")
    s.connect_to(proxy, TIMEOUT_S)
    s.driver.call("login", mount=s.name, role_id="app", secret_id=s.new_secret_id())

    proxy.replace_responses("RevokeSelf", http_response(500))
    with ThreadPoolExecutor(1) as pool:
        call = pool.submit(s.driver.call, "token_revoke_self")
        wait_until("the session logs in again", lambda: proxy.count(LOGIN) > 1 or call.done())

        sent = proxy.count("RevokeSelf")
        wait_until("the call is resent", lambda: proxy.count("RevokeSelf") > sent + 1 or call.done())
        proxy.recover()
        call.result()

    expect(s.get(), "a")
    expect(proxy.count(LOGIN), 2)


def slow_lease_revocation(s: Scenario) -> None:
    """One attempt of RevokeLease can use the whole deadline, because it may wait for a database."""
    proxy, caller = s.start_proxy(), s.new_token()
    s.connect_to(proxy, TIMEOUT_S, token=caller)
    proxy.delay("RevokeLease", SLOW_S)

    expect_revoked(s, prepare(s, "RevokeLease", caller))
    expect(proxy.count("RevokeLease"), 1)


def revocation_matches_nothing(s: Scenario) -> None:
    """The call warns or fails, also after a refused connection, whose outcome is known."""
    nodes = s.cluster.active_first()

    for addresses in (nodes, [s.closed_address("https"), *nodes]):
        for method, operation in OPERATIONS.items():
            caller = new_revoker(s, sudo=True)
            revocation = prepare(s, method, caller)
            s.connect(addresses=addresses, token=caller)
            expect_revoked(s, revocation)

            # A new client starts at the first address again.
            s.connect(addresses=addresses, token=caller)
            if method in ("RevokeToken", "RevokeAccessor"):
                result = s.driver.call(operation, **revocation.arguments)
                assert result["warnings"], f"{method} did not warn with the addresses {addresses}"
            else:
                reason = "INVALID_TOKEN" if method == "RevokeSelf" else "LEASE_NOT_FOUND"
                error = s.driver.error(operation, **revocation.arguments)
                expect_failure(error, reason, maybe_applied=False)


def revoked_token_id_is_reused(s: Scenario) -> None:
    """Creating a token is retried while the revoked token with the same ID is being cleaned up."""
    s.connect(token=s.new_token())
    s.cluster.call("POST", "auth/token/create", id=s.name, ttl=HOUR_S)
    for _ in range(10):
        s.grant_to(s.name)

    s.driver.call("token_revoke", token=s.name)
    s.driver.call("write", path="auth/token/create", data={"id": s.name, "ttl": "1h"})

    assert s.is_valid(s.name), "the new token is not valid"


def revoke_through(s: Scenario, addresses: list[str], fault: Callable[[Cluster], None]) -> Faults:
    """Calls each method just after the fault, from a client that is connected to the first address."""
    clients, revocations = [s.with_new_driver() for _ in OPERATIONS], []
    for client, method in zip(clients, OPERATIONS, strict=True):
        caller = s.new_token()
        client.connect(addresses=addresses, token=caller)
        client.driver.call("token_lookup", token=caller)
        revocations.append(prepare(s, method, caller))

    yield fault

    with ThreadPoolExecutor(len(clients)) as pool:
        list(pool.map(expect_revoked, clients, revocations))


def revocations_after_leader_kill(s: Scenario) -> Faults:
    """Each method succeeds when the client's node, which is active, is killed."""
    yield from revoke_through(s, s.cluster.active_first(), Cluster.kill_active)


def revocations_on_frozen_leader(s: Scenario) -> Faults:
    """Each method succeeds when the client's node, which is active, freezes."""
    yield from revoke_through(s, s.cluster.active_first(), Cluster.freeze_active)


def revocations_through_standby(s: Scenario) -> Faults:
    """Each method succeeds when the client's node forwards it to a frozen node."""
    yield from revoke_through(s, s.cluster.active_last(), Cluster.freeze_active)


CONCURRENT: list[Callable[[Scenario], None]] = [
    revocation_request_is_lost,
    revocation_response_is_lost,
    lease_revocation_without_sudo,
    revoker_loses_its_token,
    session_revokes_one_token,
    slow_lease_revocation,
    revocation_matches_nothing,
    revoked_token_id_is_reused,
]
DISRUPTIVE: list[Callable[[Scenario], Faults]] = [
    revocations_after_leader_kill,
    revocations_on_frozen_leader,
    revocations_through_standby,
]
