"""Sends the same requests to Tenure and to Vault (`provider_config`) or OpenBao (the device flow),
and then migrates each. Every difference must be in FROM_VAULT or FROM_OPENBAO.

Vault and OpenBao have fixed hosts for Google's APIs and for `fetch_groups` with Entra ID, so no login
here uses those settings on them.

Usage: compare.py TENURE_BINARY VAULT_BINARY BAO_BINARY
"""

import json
import re
import sys
import tempfile
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import mock as mocks
from check import ROLE
from command import Migrate
from comparison import compare
from launcher import DevServer
from main import data, same, stage
from mock import ACCOUNT, ADMIN, CLIENT, Fields, Mock, add_group, browser_login, client_config, object_id, outcome

# Patterns of the cases that differ, each followed by Tenure's result. docs/reference/compatibility.md gives the reasons.
FROM_VAULT = [
    r'gsuite (gsuite_admin_impersonate|impersonate_principal|user_custom_schemas|domain)=(" "|[-.\d]+): rejected',
    r"(provider secureauth|unknown \w+|key with (private_key=a|client_email=)): rejected",
    r"""\w+: (ann with \{"groups_claim": "/groups"\}|19,000 groups|Graph responds \[(429|503), .*): \['p1', 'p249'\]""",
    r"""\w+: claims \{("_claim_sources": null|.*"hasgroups": true)\}: \['p1', 'p249'\]""",
    r'\w+: Graph responds \[200, \{("value": \[""\])?\}\]: denied',
    r'jwt: (claims \{"oid": null\}|bob with the access token "a\\nb"): denied',
]
FROM_OPENBAO = [
    r'(callback_mode="direct"|poll_interval=(true|false|-1|301)): rejected',
    r"""callback_mode=(null|""): \['client', None\]""",
    r"(update without callback_mode|no redirect URIs): \['device'\]",
    r"""start with \{"verification_uri_complete".*'WDJB-MJHT', '\d'\]""",
    r'start with \{"device_code": ""\}.*: \[None, None, None\]',
]
VALUES: list[Any] = [None, "", " ", "true", True, False, 0, 3, -1, 1.5, "3", "Acme.Test", ["a"], {}]
GSUITE_SETTINGS = (
    "provider gsuite_service_account gsuite_admin_impersonate impersonate_principal fetch_groups fetch_user_info "
    "groups_recurse_max_depth user_custom_schemas domain"
)
JWT_ROLE = {"role_type": "jwt", "user_claim": "email", "groups_claim": "groups", "bound_audiences": CLIENT}

Results = Iterator[tuple[str, Any]]


def store(server: DevServer, path: str, body: Fields, *names: str) -> Any:
    """Returns the fields that a write reads back as."""
    if server.request("POST", path, body)[0] >= 300:
        return "rejected"
    stored = data(server, path)
    return [stored.get(name) for name in names]


def summary(response: mocks.Response) -> Any:
    return outcome(response) if response[0] == 200 else "denied"


def provider_cases(server: DevServer, mock: Mock, is_tenure: bool) -> Results:
    for mount in ("azure", "machines", "gsuite"):
        server.call("POST", f"sys/auth/{mount}", {"type": "oidc"})
        for number in (1, 249):
            add_group(server, mount, object_id(number), f"p{number}")
    azure, gsuite = {"provider": "azure"}, {"provider": "gsuite", "gsuite_service_account": mock.key_file()}
    configs: Fields = {f"provider_config={json.dumps(value)}": value for value in VALUES}
    for base, names in ((azure, "fetch_groups"), (gsuite, GSUITE_SETTINGS)):
        for name in names.split():
            configs |= {f"{base['provider']} {name}={json.dumps(value)}": base | {name: value} for value in VALUES}
    configs |= {f"provider {name}": {"provider": name} for name in ("Azure", "GSUITE", "azure ", "secureauth")}
    configs |= {f"unknown {name}": gsuite | {name: "a"} for name in ("Domain", "domian")}
    for name, value in [("type", "user"), ("type", None), ("private_key", "a"), ("client_email", "")]:
        configs[f"key with {name}={value}"] = gsuite | {"gsuite_service_account": mock.key_file(**{name: value})}
    for name, value in configs.items():
        yield name, store(server, "auth/gsuite/config", client_config(mock) | {"provider_config": value}, "provider_config")

    # Vault takes Graph's address from the token, which names the mock.
    settings = azure | ({"graph_endpoint": mock.url} if is_tenure else {})
    server.call("POST", "auth/azure/config", client_config(mock, **settings))
    server.call("POST", "auth/machines/config", {"oidc_discovery_url": mock.url, "provider_config": settings})

    def logins(name: str, claims: Fields, fault: mocks.Response | None = None) -> Results:
        mock.faults = [fault] if fault else []
        yield f"browser: {name}", summary(browser_login(server, mock, "azure", claims))
        # Tenure first asks whose access token it has.
        mock.faults = [(200, {"id": claims["oid"]})] * is_tenure + [fault] if fault else []
        yield f"jwt: {name}", jwt_login(claims, f"graph-canary-{claims['sub']}")
        mock.faults = []

    def jwt_login(claims: Fields, token: Any) -> Any:
        body = {"role": "ci", "jwt": mocks.sign(claims), "distributed_claim_access_token": token}
        return summary(server.request("POST", "auth/machines/login", body))

    bound = [object_id(249), object_id(249).upper(), object_id(250), "", " "]
    roles: list[Fields] = [{"bound_claims": {"groups": value}} for value in bound]
    roles += [{"groups_claim": value} for value in ("", " ", "Groups", "/groups", "groups")]
    for changes in roles:
        plain: Fields = {"bound_claims": {}}
        server.call("POST", "auth/azure/role/people", ROLE | plain | changes)
        server.call("POST", "auth/machines/role/ci", JWT_ROLE | plain | changes)
        for user in ("ann", "bob"):
            yield from logins(f"{user} with {json.dumps(changes)}", mock.claims(user))
    yield from logins("19,000 groups", mock.claims("many"))
    claim_changes: list[Fields] = [{"groups": []}, {"groups": ""}, {"_claim_names": None}, {"_claim_sources": None}]
    claim_changes += [{"_claim_names": None, "hasgroups": True}, {"aud": "other"}, {"oid": None}]
    for changes in claim_changes:
        yield from logins(f"claims {json.dumps(changes)}", mock.claims("ann", **changes))
    bodies: list[Any] = [{}, {"value": []}, {"value": [1]}, {"value": [""]}, {"value": "a"}, "text"]
    faults = [(200, body) for body in bodies] + [(status, {"seconds": 1}) for status in (401, 403, 404, 429, 503)]
    for fault in faults:
        yield from logins(f"Graph responds {json.dumps(fault)}", mock.claims("ann"), fault)
    for token in (None, "", " ", "a\nb", 1, ["a"], "GRAPH-CANARY-ANN", "graph-canary-bob"):
        for user in ("ann", "bob"):
            yield f"jwt: {user} with the access token {json.dumps(token)}", jwt_login(mock.claims(user), token)


def device_cases(server: DevServer, mock: Mock, _: bool) -> Results:
    server.call("POST", "sys/auth/sso", {"type": "oidc"})
    server.call("POST", "auth/sso/config", client_config(mock))
    add_group(server, "sso", object_id(1), "p1")
    path, device = "auth/sso/role/ssh", ROLE | {"callback_mode": "device"}
    modes = ["client", "device", "direct", "Device"]
    for name, values in {"callback_mode": modes + VALUES, "poll_interval": [*VALUES, 300, 301]}.items():
        for value in values:
            server.call("DELETE", path)
            yield f"{name}={json.dumps(value)}", store(server, path, device | {name: value}, "callback_mode", "poll_interval")
    server.call("POST", path, device)
    yield "update without callback_mode", store(server, path, {"token_ttl": 60}, "callback_mode")
    yield "no redirect URIs", store(server, path, device | {"allowed_redirect_uris": []}, "callback_mode")

    def start(role: Fields | None = None, nonce: Any = "mine") -> Any:
        server.call("DELETE", path)
        server.call("POST", path, device | (role or {}))
        status, body = server.request("POST", "auth/sso/oidc/auth_url", {"role": "SSH", "client_nonce": nonce})
        return body["data"] if status == 200 else {}

    def poll(started: Fields, **changes: Any) -> Any:
        body = {"state": started["state"], "client_nonce": "mine", **changes}
        response = server.request("POST", "auth/sso/oidc/poll", body)
        known = re.search(r"^400 \['(authorization_pending|slow_down|authorization failed: \w+)'\]$", str(outcome(response)))
        return known[1] if known else summary(response)

    for nonce in VALUES:
        yield f"start with client_nonce={json.dumps(nonce)}", sorted(start(nonce=nonce))
    responses: list[Fields] = [{"interval": 9}, {"interval": 0}, {"verification_uri_complete": f"{mock.url}/enter?c=1"}]
    responses += [{"verification_uri": "", "verification_url": f"{mock.url}/old"}, {"device_code": ""}, {}]
    for mock.device_changes in responses:
        for interval in (0, 2):
            started = start({"poll_interval": interval})
            name = f"start with {json.dumps(mock.device_changes).replace(mock.url, '')}, poll_interval={interval}"
            yield name, [started.get(field) for field in ("auth_url", "user_code", "poll_interval")]
    for error in ("authorization_pending", "slow_down", "access_denied", "expired_token", "invalid_grant"):
        started = start()
        mock.decide(error)
        yield f"provider responds {error}", poll(started)
    for field in ("state", "client_nonce"):
        for value in [*VALUES, "MINE"]:
            started = start()
            mock.decide(mock.claims("bob"))
            yield f"poll with {field}={json.dumps(value)}", poll(started, **{field: value})
    started = start()
    mock.decide(mock.claims("bob"))
    yield "login", [poll(started), poll(started)]


def migrate_vault(migrate: Migrate, source: DevServer, target: DevServer, mock: Mock) -> None:
    settings = {"provider": "gsuite", "fetch_groups": True, "gsuite_admin_impersonate": ADMIN}
    key = {"gsuite_service_account": mock.key_file()}
    keyless = client_config(mock, **settings, impersonate_principal=ACCOUNT)
    source.call("POST", "auth/gsuite/config", keyless)
    source.call("POST", "auth/gsuite/role/people", ROLE)
    add_group(source, "gsuite", "dev@acme.test", "dev")
    source.call("POST", "sys/auth/keyed", {"type": "jwt"})
    source.call("POST", "auth/keyed/config", {"oidc_discovery_url": mock.url, "provider_config": settings | key})
    for report in (migrate.run("-dry-run"), migrate.run()):
        same(report.paths("not_copied", "gsuite_service_account"), {"auth/gsuite/config", "auth/keyed/config"})
    for mount in ("azure", "machines", "gsuite", "keyed"):
        same(*(data(server, f"auth/{mount}/config")["provider_config"] for server in (target, source)))
    same(migrate.run().total("updated"), 0)

    # After the report's steps, users have their groups.
    mock.memberships = {"eve@acme.test": ["dev@acme.test"]}
    target.call("POST", "auth/gsuite/config", keyless)
    same(outcome(browser_login(target, mock, "gsuite", mock.claims("eve"))), ["dev"])
    target.call("POST", "auth/azure/config", client_config(mock, provider="azure", graph_endpoint=mock.url))
    same(*(outcome(browser_login(server, mock, "azure", mock.claims("ann"))) for server in (target, source)))
    # A later change on the source must not erase the key.
    config = {"oidc_discovery_url": mock.url, "provider_config": settings | key}
    target.call("POST", "auth/keyed/config", config)
    source.call("POST", "auth/keyed/config", config | {"default_role": "other"})
    assert "auth/keyed/config" in migrate.run("-overwrite", status=2).paths("failed", "erase the secret")
    assert data(target, "auth/keyed/config")["gsuite_service_account_set"]


def migrate_openbao(migrate: Migrate, source: DevServer, target: DevServer, _: Mock) -> None:
    for mode, interval in (("device", 7), ("client", 0)):
        source.call("POST", "auth/sso/role/ssh", ROLE | {"callback_mode": mode, "poll_interval": interval})
        migrate.run()
        role = data(target, "auth/sso/role/ssh")
        same((role["callback_mode"], role.get("poll_interval", 0)), (mode, interval))


def compare_and_migrate(
    tenure: str,
    other: str,
    cases: Callable[[DevServer, Mock, bool], Results],
    check_migration: Callable[[Migrate, DevServer, DevServer, Mock], None],
    patterns: list[str],
) -> bool:
    """Returns whether the patterns match exactly the cases that differ."""
    with tempfile.TemporaryDirectory() as directory, mocks.running() as mock:
        home, name = Path(directory), Path(other).name
        with mocks.server(other, home / "source", mock) as source:
            with mocks.server(tenure, home / "ours", mock) as server:
                ours, theirs = dict(cases(server, mock, True)), dict(cases(source, mock, False))
            result = compare(ours, theirs, patterns, matches=lambda known, case: re.fullmatch(known, f"{case}: {ours[case]}"))
            print(f"{name}: compared {len(ours)} cases, of which {len(result.differing)} differ")
            for case in result.differing:
                print(f"  {case}: {theirs[case]} in {name}, {ours[case]} in Tenure")
            with mocks.server(tenure, home / "target", mock) as target, stage(f"migration from {name}"):
                token = source.call("POST", "auth/token/create", {})["auth"]["client_token"]
                check_migration(Migrate(tenure, home, source, token, target), source, target, mock)
    return result.passed


def main(tenure: str, vault: str, bao: str) -> None:
    matches_vault = compare_and_migrate(tenure, vault, provider_cases, migrate_vault, FROM_VAULT)
    matches_openbao = compare_and_migrate(tenure, bao, device_cases, migrate_openbao, FROM_OPENBAO)
    sys.exit(not (matches_vault and matches_openbao))


if __name__ == "__main__":
    main(*sys.argv[1:])
