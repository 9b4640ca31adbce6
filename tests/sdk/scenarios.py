"""The rules of docs/reference/sdks.md, as scenarios that every SDK must pass."""

import base64
import json
import socket
import time
from collections.abc import Callable

from cluster import Cluster, create_certificate, wait_until
from scenario import Faults, Scenario, expect

# The first renewal, after 4 s, is granted in full. The second is capped, which starts the
# replacement with about 7 s left.
TTL_S, MAX_TTL_S = 9, 15
# An error that needs no waiting must arrive within this time, even on a busy machine.
AT_ONCE_S = 15


def outlive_first_user(s: Scenario, first: dict[str, str]) -> None:
    """Checks that calls and the handle never fail until the first user has been dropped."""
    start, users = time.monotonic(), [first]

    def is_first_dropped() -> bool:
        expect(s.get(), "a")
        if (user := s.driver.call("user")) != users[-1]:
            assert s.postgres.accepts(**users[-1]), "the previous user was revoked early"
            assert s.postgres.accepts(**user), "the new user cannot log in"
            users.append(user)
        return time.monotonic() - start > MAX_TTL_S and first["username"] not in s.postgres.users()

    wait_until("the first user is dropped", is_first_dropped)
    most = 2 + (time.monotonic() - start) / 6
    assert 2 <= len(users) <= most, f"{len(users)} users: each must be renewed, and then replaced"


def token_max_ttl(s: Scenario) -> None:
    """A new login replaces the token and its leases before the token expires."""
    s.create_approle(token_ttl=TTL_S, token_max_ttl=MAX_TTL_S)
    s.put("a")
    s.log_in()
    outlive_first_user(s, s.maintain_user())


def lease_max_ttl(s: Scenario) -> None:
    """A credential is replaced before its lease expires, without another login."""
    s.create_approle(secret_id_num_uses=1)
    s.put("a")
    s.log_in()
    outlive_first_user(s, s.maintain_user(TTL_S, MAX_TTL_S))


def revoked_token(s: Scenario) -> None:
    """Handles and watches continue with a new token, long before a renewal would be due."""
    s.create_approle()
    s.put("a")
    s.log_in()
    user = s.maintain_user()
    s.driver.call("track", path=s.name)
    s.driver.call("watch", path=s.name)
    expect([event["version"] for event in s.next_events()], [1])
    s.revoke_tokens()
    s.put("b")
    expect([event["version"] for event in s.next_events()], [2])
    s.wait_for_value("b")
    s.wait_for_new_user(user)


def revoked_lease(s: Scenario) -> None:
    """A revoked credential is replaced long before a renewal would be due."""
    s.create_approle(secret_id_num_uses=1)
    s.log_in()
    user = s.maintain_user()
    s.revoke_users()
    s.wait_for_new_user(user)


def calls_wait_for_login(s: Scenario) -> None:
    """A call that follows a revocation succeeds, and a write is applied once."""
    s.create_approle()
    s.put("a")
    s.log_in()
    for version in (2, 3, 4):
        s.revoke_tokens()
        expect(s.get(), "a")
        s.revoke_tokens()
        expect(s.driver.call("kv_put", path=s.name, data={"value": "a"})["version"], version)


def waiting_has_a_deadline(s: Scenario) -> None:
    """A call waits for a slow login, but not beyond its own deadline."""
    s.create_approle()
    s.put("a")
    s.log_in(login_delay=8)
    s.revoke_tokens()
    start = time.monotonic()
    error = s.driver.error("kv_get", path=s.name, timeout=1)
    assert 0.9 < time.monotonic() - start < 7, "the call must wait until its deadline"
    assert error.is_transient, error
    expect(s.get(), "a")


def spend_secret_id(s: Scenario) -> None:
    """Forces a login with a spent secret ID. Sending it a second time would lock the role."""
    lockout = {"lockout_threshold": "2"}
    s.cluster.call("POST", f"sys/auth/{s.name}/tune", user_lockout_config=lockout)
    s.put("a")
    s.revoke_tokens()
    # Neither time nor calls may cause another attempt.
    for _ in range(8):
        start = time.monotonic()
        expect(s.driver.error("kv_get", path=s.name).reason, "WRONG_CREDENTIALS")
        assert time.monotonic() - start < AT_ONCE_S, "a call waited for a rejected login"
        time.sleep(0.5)
    expect(s.driver.error("session_error").reason, "WRONG_CREDENTIALS")


def spent_secret_id(s: Scenario) -> None:
    """A session with a spent secret ID does not lock other clients out of the role."""
    s.create_approle(secret_id_num_uses=1)
    s.log_in()
    spend_secret_id(s)
    s.cluster.call("POST", f"auth/{s.name}/login", role_id="app", secret_id=s.new_secret_id())


def replaced_secret_id(s: Scenario) -> None:
    """A session whose secret ID was rejected recovers when its file has a new one."""
    s.create_approle(secret_id_num_uses=1)
    file = s.cluster.home / f"{s.name}.secret-id"
    file.write_text(s.new_secret_id() + "\n")
    s.log_in(secret_id_file=str(file))
    spend_secret_id(s)
    file.with_suffix(".new").write_text(s.new_secret_id() + "\n")
    file.with_suffix(".new").replace(file)
    wait_until("a call succeeds", lambda: s.driver.attempt("kv_get", path=s.name))
    s.driver.call("session_error")


def wrong_ca(s: Scenario) -> None:
    """A certificate that fails verification is reported at once, even if one node is down."""
    other_ca = create_certificate(s.cluster.home, s.name)
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        down = f"https://127.0.0.1:{closed.getsockname()[1]}"
        for addresses in (s.cluster.addresses[:1], [*s.cluster.addresses, down]):
            s.connect(addresses=addresses, ca_file=str(other_ca), token=s.cluster.root_token)
            start = time.monotonic()
            for error in (
                s.driver.error("kv_get", path=s.name),
                s.driver.error("login", mount=s.name, role_id="app", secret_id="unused"),
            ):
                assert "certificate" in error.message and "CA" in error.message, error
                assert not error.is_transient, error
            assert time.monotonic() - start < AT_ONCE_S, "the calls were retried"


def ca_file_from_windows(s: Scenario) -> None:
    """A CA file may have a byte order mark and CRLF line ends."""
    file = s.cluster.home / f"{s.name}.crt"
    file.write_bytes(b"\xef\xbb\xbf" + s.cluster.ca_file.read_bytes().replace(b"\n", b"\r\n"))
    s.put("a")
    s.connect(ca_file=str(file), token=s.cluster.root_token)
    expect(s.get(), "a")


def generic_responses(s: Scenario) -> None:
    """Generic calls return every part of the server's response."""
    s.create_approle()
    s.log_in()
    s.maintain_user()
    s.connect(token=s.cluster.root_token)
    call, pki, transit = s.driver.call, f"{s.name}-pki", f"{s.name}-transit"

    s.cluster.call("POST", f"sys/mounts/{pki}", type="pki")
    root = {"common_name": "Root", "key_type": "ec", "ttl": "87600h"}
    created = call("write", path=f"{pki}/root/generate/internal", data=root)
    assert any("ttl" in warning.lower() for warning in created["warnings"]), created
    raw = call("read", path=f"{pki}/ca")["raw"]
    expect(base64.b64decode(raw["body"]), s.cluster.call_raw("GET", f"{pki}/ca"))
    expect((raw["content_type"], raw["status"]), ("application/pkix-cert", 200))
    listed, issuer = call("list", path=f"{pki}/issuers"), created["data"]["issuer_id"]
    expect((listed["keys"], listed["key_info"][issuer]["is_default"]), ([issuer], True))

    big = {"number": 2**63 + 1}
    call("write", path=f"secret/data/{s.name}", data={"data": big})
    expect(call("read", path=f"secret/data/{s.name}")["data"]["data"], big)
    s.cluster.call("DELETE", f"secret/data/{s.name}")
    expect(call("read", path=f"secret/data/{s.name}")["deleted"], True)

    lease = call("read", path=f"db/creds/{s.name}")["lease"]
    assert lease["id"].startswith(f"db/creds/{s.name}/") and lease["ttl"] > 3000, lease
    secret_id = call("write", path=f"auth/{s.name}/role/app/secret-id", data={})
    expect(secret_id["accessor"], secret_id["data"]["secret_id_accessor"])
    login = {"role_id": "app", "secret_id": secret_id["data"]["secret_id"]}
    token = call("write", path=f"auth/{s.name}/login", data=login)["token"]
    assert s.name in s.cluster.call("POST", "auth/token/lookup", token=token)["policies"]

    s.cluster.call("POST", f"sys/mounts/{transit}", type="transit")
    s.cluster.call("POST", f"{transit}/keys/key")
    batch = {"batch_input": [{"plaintext": "YQ=="}, {"plaintext": "not base64"}]}
    expect(call("write", path=f"{transit}/encrypt/key", data=batch)["partial_status"], 400)


def errors_name_the_path(s: Scenario) -> None:
    """An error names the resolved path or mount, also if the caller left the mount out."""
    s.connect(token=s.cluster.root_token)
    for error, name in (
        (s.driver.error("kv_get", path="secret/orders"), "secret/orders"),
        (s.driver.error("kv_get", path="orders", mount="nowhere"), "nowhere"),
        (s.driver.error("issue", role="orders"), "database"),
        (s.driver.error("login", role_id="app", secret_id="unused"), "approle"),
    ):
        assert name in error.message, f"{error.message!r} does not name {name}"


def write_through(s: Scenario, fault: Callable[[Cluster], None]) -> Faults:
    """Checks that each write succeeds once, and that a watch reports each write once."""
    s.create_approle(secret_id_num_uses=1)
    s.put("a")
    s.log_in()
    user = s.maintain_user()
    s.driver.call("track", path=s.name)
    s.driver.call("watch", path=s.name)
    seen = [event["version"] for event in s.next_events()]
    with s.writing() as versions:
        yield fault
    expect(versions, list(range(2, len(versions) + 2)))
    while seen[-1] < versions[-1]:
        seen += [event["version"] for event in s.next_events() if event["operation"] == "WRITE"]
    expect(seen, [1, *versions])
    s.wait_for_value(str(len(versions) - 1))
    expect(s.driver.call("user"), user)


def failover(s: Scenario) -> Faults:
    """Calls, watches and handles continue when the active node is killed."""
    yield from write_through(s, Cluster.kill_active)


def sealed_node(s: Scenario) -> Faults:
    """Calls, watches and handles move on from a node that is sealed."""
    yield from write_through(s, Cluster.seal_active)


def save_snapshot(cluster: Cluster) -> None:
    (cluster.home / "snapshot").write_bytes(cluster.call_raw("GET", "sys/storage/raft/snapshot"))


def restore_snapshot(cluster: Cluster) -> None:
    cluster.call_raw("POST", "sys/storage/raft/snapshot", (cluster.home / "snapshot").read_bytes())
    cluster.call_raw("POST", "sys/expiration/resume", json.dumps({}).encode())


def compacted_watch(s: Scenario) -> Faults:
    """A watch reports that it lost changes. Handles start again from the current state."""
    s.create_approle()
    s.put("a")
    s.log_in()
    user = s.maintain_user()
    s.driver.call("track", path=s.name)
    yield save_snapshot
    s.put("b")
    s.wait_for_value("b")
    s.driver.call("watch", path=s.name)
    expect([event["version"] for event in s.next_events()], [2])
    yield restore_snapshot
    wait_until("the watch fails", lambda: not s.driver.attempt("next"))
    expect(s.driver.error("next").reason, "COMPACTED")
    s.driver.call("watch", path=s.name)
    expect([(event["operation"], event["version"]) for event in s.next_events()], [("CURRENT", 1)])
    s.wait_for_value("a")
    s.put("c")
    s.wait_for_value("c")
    # The session's watch of revocations was compacted too.
    s.revoke_tokens()
    s.wait_for_new_user(user)


# These run at the same time.
CONCURRENT: list[Callable[[Scenario], None]] = [
    token_max_ttl,
    lease_max_ttl,
    revoked_token,
    revoked_lease,
    calls_wait_for_login,
    waiting_has_a_deadline,
    spent_secret_id,
    replaced_secret_id,
    wrong_ca,
    ca_file_from_windows,
    generic_responses,
    errors_name_the_path,
]
# These run one after another.
DISRUPTIVE: list[Callable[[Scenario], Faults]] = [failover, sealed_node, compacted_watch]
