"""Logs in to Tenure through the mocks: many groups, throttling, the node's identity, and device
logins with Tenure's and OpenBao's CLI.

Usage: check.py TENURE_BINARY BAO_BINARY
"""

import json
import os
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from typing import Any

import mock as mocks
from launcher import DevServer
from main import same, stage
from mock import ACCOUNT, ADMIN, REDIRECT_URI, Fields, Mock, add_group, browser_login, client_config, object_id, outcome

ROLE = {"user_claim": "email", "groups_claim": "groups", "allowed_redirect_uris": REDIRECT_URI}


def denied(result: Any, expected: str) -> None:
    assert isinstance(result, str) and expected in result, result


def check_azure(server: DevServer, mock: Mock) -> None:
    config = client_config(mock, provider="azure", graph_endpoint=mock.url)
    for number in (1, 249, 18_999):
        add_group(server, "azure", object_id(number), f"p{number}")
    for mode in ("form_post", "query"):
        server.call("POST", "auth/azure/config", config | {"oidc_response_mode": mode})
        for user, policies in {"bob": ["p1"], "ann": ["p1", "p249"], "many": ["p1", "p18999", "p249"]}.items():
            with stage(f"azure: {mock.group_counts[user]} groups, {mode}"):
                same(outcome(browser_login(server, mock, "azure", mock.claims(user), mode == "form_post")), policies)
    with stage("azure: throttling"):
        mock.faults = [(429, {"error": {"code": "TooManyRequests"}, "seconds": 2})]
        same(outcome(browser_login(server, mock, "azure", mock.claims("ann"))), ["p1", "p249"])
        assert mock.api_requests[-1] - mock.api_requests[-2] >= 2
        mock.faults = [(429, {"seconds": 120})]
        denied(outcome(browser_login(server, mock, "azure", mock.claims("ann"))), "Start the login again")
        mock.faults = [(503, {})] * 6
        denied(outcome(browser_login(server, mock, "azure", mock.claims("ann"))), "Start the login again")
        same(mock.faults, [])
    with stage("azure: a claim and a paging link name another server"), mocks.running() as other:
        link = f"{other.url}/v1.0/me/getMemberObjects"
        claims = mock.claims("ann", _claim_sources={"src1": {"endpoint": link}})
        same(outcome(browser_login(server, mock, "azure", claims)), ["p1", "p249"])
        mock.faults = [(200, {"value": [], "@odata.nextLink": link})]
        denied(outcome(browser_login(server, mock, "azure", claims)), "another host")
        same(other.api_requests, [])


def check_gsuite(server: DevServer, mock: Mock) -> None:
    teams = [f"team{number}@acme.test" for number in range(450)]
    mock.memberships = {team: ["all@acme.test"] for team in teams} | {"eve@acme.test": teams, "all@acme.test": []}
    add_group(server, "gsuite", teams[-1], "team")
    add_group(server, "gsuite", "all@acme.test", "all")
    server.call("POST", "auth/gsuite/role/people", {"claim_mappings": {"/Work/team": "team"}})
    common = {"provider": "gsuite", "fetch_groups": True, "fetch_user_info": True, "user_custom_schemas": "Work"}
    key = {"gsuite_service_account": mock.key_file(), "gsuite_admin_impersonate": ADMIN, "directory_endpoint": mock.url}
    cases: dict[str, dict[str, Any]] = {
        "the node's identity": {},
        "an impersonated account": {"impersonate_principal": ACCOUNT},
        "delegation without a key": {"impersonate_principal": ACCOUNT, "gsuite_admin_impersonate": ADMIN},
        "a key, and 451 nested groups": key | {"groups_recurse_max_depth": 5},
    }
    for name, settings in cases.items():
        with stage(f"gsuite: {name}"):
            server.call("POST", "auth/gsuite/config", client_config(mock, **common, **settings))
            mock.faults = [mocks.google_error(403, "userRateLimitExceeded")]
            response = browser_login(server, mock, "gsuite", mock.claims("eve"))
            same(outcome(response), ["all", "team"] if "nested" in name else ["team"])
            same(response[1]["auth"]["metadata"]["team"], "shop")
    denied(outcome(browser_login(server, mock, "gsuite", mock.claims("stranger"))), "404 notFound")
    server.call("GET", "auth/gsuite/config")


def device_login(command: list[str], server: DevServer, mock: Mock, decision: Any) -> tuple[str, str]:
    """Runs a CLI, and decides its login after it has polled. Returns its output and its errors."""
    environment = {"PATH": os.environ["PATH"], "TENURE_ADDR": server.address, "BAO_ADDR": server.address}
    pipe, polls = subprocess.PIPE, mock.pending_polls
    with subprocess.Popen(command, env=environment, stdout=pipe, stderr=pipe, text=True) as process:
        try:
            while mock.pending_polls == polls and process.poll() is None:
                time.sleep(0.05)
            mock.decide(decision)
            return process.communicate(timeout=120)
        finally:
            process.kill()


def check_device(server: DevServer, mock: Mock, tenure: str, bao: str) -> None:
    server.call("POST", "auth/azure/role/ssh", ROLE | {"callback_mode": "device"})
    login = ["login", "-no-store", "-format=json", "-method=oidc", "-path=azure"]
    for command in (
        [tenure, *login, "role=ssh", "callbackmode=device"],
        [tenure, *login, "role=ssh", "port=0"],
        [bao, *login, "role=ssh", "callbackmode=device", "skip_browser=true"],
    ):
        with stage(f"device: {Path(command[0]).name} {command[-1]}"):
            output, errors = device_login(command, server, mock, mock.claims("ann"))
            assert "WDJB-MJHT" in errors and f"{mock.url}/enter" in errors and output, errors
            same(sorted(json.loads(output)["auth"]["identity_policies"]), ["p1", "p249"])
            output, errors = device_login(command, server, mock, "access_denied")
            assert not output and "authorization failed: access_denied" in errors, errors
    command = [tenure, *login, "-wrap-ttl=1m", "role=ssh", "callbackmode=device"]
    output, errors = device_login(command, server, mock, mock.claims("bob"))
    same(json.loads(output)["wrap_info"]["creation_path"], "auth/azure/oidc/poll", errors)


def check_device_bindings(server: DevServer, mock: Mock) -> None:
    cases: list[tuple[Fields, Fields, bool]] = [
        ({}, {}, True),
        ({}, {"aud": "other"}, False),
        ({}, {"iss": "other"}, False),
        ({}, {"exp": 1}, False),
        ({"bound_audiences": "other"}, {}, False),
        ({"max_age": 60}, {}, False),
        ({"token_bound_cidrs": "10.0.0.0/8"}, {}, False),
    ]
    cases += [({"bound_subject": subject}, {}, subject == "bob") for subject in ("bob", "Bob", "ann")]
    emails = ("bob@acme.test", "BOB@acme.test", "")
    cases += [({"bound_claims": {"email": email}}, {}, email == "bob@acme.test") for email in emails]

    with stage("device: the ID token's claims and the role's bindings"):
        for role, claims, is_allowed in cases:
            server.call("DELETE", "auth/azure/role/bound")
            server.call("POST", "auth/azure/role/bound", ROLE | {"callback_mode": "device"} | role)
            started = server.call("POST", "auth/azure/oidc/auth_url", {"role": "bound", "client_nonce": "mine"})
            mock.decide(mock.claims("bob", **claims))

            poll = {"state": started["data"]["state"], "client_nonce": "mine"}
            first, second = (server.request("POST", "auth/azure/oidc/poll", poll) for _ in range(2))
            same([first[0] == 200, second[0]], [is_allowed, 400], f"{role} {claims}")


def main(tenure: str, bao: str) -> None:
    with tempfile.TemporaryDirectory() as directory, mocks.running() as mock:
        home, config = Path(directory, "server"), Path(directory, "server.hcl")
        config.write_text("unsafe_allow_api_audit_creation = true\n")
        with mocks.server(tenure, home, mock, f"-config={config}") as server:
            server.call("POST", "sys/audit/file", {"type": "file", "options": {"file_path": f"{home}/audit.log"}})
            for mount in ("azure", "gsuite"):
                server.call("POST", f"sys/auth/{mount}", {"type": "oidc"})
                server.call("POST", f"auth/{mount}/role/people", ROLE)
            check_azure(server, mock)
            check_gsuite(server, mock)
            check_device(server, mock, tenure, bao)
            check_device_bindings(server, mock)
        for log in ("server.log", "audit.log"):
            text = (home / log).read_text()
            assert text and not any(secret in text for secret in ("canary", "PRIVATE KEY", "eyJ")), log


if __name__ == "__main__":
    main(sys.argv[1], sys.argv[2])
