"""Scenarios in which a session or an agent logs in again, without an operator's help."""

import time
from collections.abc import Callable
from typing import Any

from agent import connect_to_agent, start_agent
from cluster import TIMEOUT_S, expect_for, wait_until
from ingress import LOGIN, Ingress
from scenario import SHORT_TIMEOUT_S, Scenario, expect

LOCKOUT_THRESHOLD = 2
# The longest backoff after a rejected login is 30 seconds.
RECOVERY_S = 40

# A backoff that starts at a quarter of a second, and doubles each time, would exceed LOGIN_S.
REVOCATIONS = 7
LOGIN_S = 6
# A token that is revoked at once counts as a failed login.
TOKEN_AGE_S = 4


def start_session(s: Scenario) -> Ingress:
    """Returns the proxy that the session's logins pass."""
    proxy = prepare(s)
    s.connect_to(proxy, TIMEOUT_S)
    s.driver.call("login", mount=s.name, role_id="app", secret_id=s.new_secret_id())
    return proxy


def start_behind_agent(s: Scenario) -> Ingress:
    """Returns the proxy that the agent's logins pass."""
    proxy = prepare(s)
    connect_to_agent(s, start_agent(s, proxy.url))
    return proxy


def prepare(s: Scenario) -> Ingress:
    s.create_approle()
    lockout = {"lockout_threshold": str(LOCKOUT_THRESHOLD)}
    s.cluster.call("POST", f"sys/auth/{s.name}/tune", user_lockout_config=lockout)

    s.put("a")
    return s.start_proxy()


def log_in_directly(s: Scenario) -> Any:
    return s.cluster.call("POST", f"auth/{s.name}/login", role_id="app", secret_id=s.new_secret_id())


def can_read(s: Scenario) -> bool:
    return bool(s.driver.attempt("kv_get", path=s.name, timeout=SHORT_TIMEOUT_S))


def disable_entity(s: Scenario, proxy: Ingress) -> str:
    """Cuts the role off for enough logins to lock it, if they counted. Returns its entity's path."""
    expect(s.get(), "a")
    entity = f"identity/entity/id/{log_in_directly(s)['entity_id']}"
    logins = proxy.count(LOGIN)

    s.cluster.call("POST", entity, disabled=True)
    s.revoke_tokens()

    def is_retried() -> bool:
        assert not can_read(s), "a disabled entity can read"
        return proxy.count(LOGIN) > logins + LOCKOUT_THRESHOLD

    wait_until("the login is retried", is_retried)
    return entity


def expect_recovery(s: Scenario, entity: str) -> None:
    s.cluster.call("POST", entity, disabled=False)

    log_in_directly(s)
    wait_until("a call succeeds", lambda: can_read(s), RECOVERY_S)


def session_outlasts_disabled_entity(s: Scenario) -> None:
    """A session logs in once its entity is enabled again, and does not lock the role."""
    entity = disable_entity(s, start_session(s))
    expect(s.driver.error("session_error").reason, "ENTITY_DISABLED")

    expect_recovery(s, entity)
    s.driver.call("session_error")


def agent_outlasts_disabled_entity(s: Scenario) -> None:
    """An agent logs in once its entity is enabled again, and does not lock the role."""
    expect_recovery(s, disable_entity(s, start_behind_agent(s)))


def expect_prompt_logins(s: Scenario, proxy: Ingress) -> None:
    for number in range(1, REVOCATIONS + 1):
        expect_for(TOKEN_AGE_S, lambda: expect(s.get(), "a"))

        s.revoke_tokens()
        start = time.monotonic()
        expect(s.get(), "a")

        elapsed = time.monotonic() - start
        assert elapsed < LOGIN_S, f"the login after revocation {number} took {elapsed:.1f} s"

    expect(proxy.count(LOGIN), 1 + REVOCATIONS)


def session_is_revoked_repeatedly(s: Scenario) -> None:
    """A session's logins do not get slower, because each success resets the backoff."""
    expect_prompt_logins(s, start_session(s))


def agent_is_revoked_repeatedly(s: Scenario) -> None:
    """An agent's logins do not get slower, because each success resets the backoff."""
    expect_prompt_logins(s, start_behind_agent(s))


CONCURRENT: list[Callable[[Scenario], None]] = [
    session_outlasts_disabled_entity,
    agent_outlasts_disabled_entity,
    session_is_revoked_repeatedly,
    agent_is_revoked_repeatedly,
]
