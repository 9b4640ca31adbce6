"""Checks the compatibility page's stricter paths on a real source, and tries the rules that the report suggests.

Usage: rules.py TENURE_BINARY SOURCE SOURCE_BINARY
"""

import base64
import contextlib
import http.client
import json
import re
import sys
import tempfile
from pathlib import Path
from typing import Any, NamedTuple

from command import Migrate, Report
from content import READ_ONLY
from launcher import TIMEOUT_SECONDS, DevServer, dev_server
from main import same, stage

PAGE = Path(__file__).parents[2] / "docs/reference/compatibility.md"
METHODS = {"create": "POST", "read": "GET", "list": "LIST", "update": "POST", "delete": "DELETE"}
LEASE_ID_ROUTE = re.compile(r"sys/(leases/)?(renew|revoke)(/\*)?|sys/leases/lookup")
WILDCARD_POLICIES = [
    "*=read,list",
    "*=create,read,update,delete,list,sudo",
    "+/storage/+/snap*=read,update sys/storage/raft/snapshot-force=deny +/+/tidy=update",
    "sys/mounts/*=read,update sys/mounts/auth/b*=deny",
    "sys/mounts/+/+/tune=read sys/policy*=read,list sys/policy/b=deny sys/policies/acl/a=delete",
    "sys/leases/*=read,update,list sys/rotate/+=read,update",
    "sys/leases/revoke/a/*=update sys/renew/b/*=update",
    "secret/*=read sys/mounts=read sys/storage/raft/snapshot=read,sudo",
]


class Request(NamedTuple):
    capability: str
    route: str
    # The text for the route's `*`, or the prefix of its lease.
    name: str = "a"
    # Requests with the same effect do the same through different routes.
    effect: str = ""
    has_sudo: bool = False


# Requests that the suggested rules must not allow by accident.
NEIGHBOURS = [
    Request("update", "sys/auth/*"),
    Request("delete", "sys/auth/*", "unused"),
    Request("list", "sys/leases/lookup/"),
    Request("list", "sys/leases/lookup/*"),
    Request("read", "sys/rotate/config"),
    Request("update", "sys/remount"),
]


def documented_requests() -> list[Request]:
    section = PAGE.read_text().split("#### Stricter paths")[1].split("\n#")[0]
    requests = []

    for route, source, tenure in re.findall(r"\| `(\S+/\S+)` \| (.+) \| (.+) \|", section):
        needed, _, path = tenure.partition(" on ")
        path = path.strip("`") or route
        names = ["a", "b"] if "*" in route or LEASE_ID_ROUTE.fullmatch(route) else ["a"]
        if route.startswith("sys/rotate/") and "*" in route:
            names = ["init"]

        for capability, instead in zip(re.findall(r"`(\w+)`", source), re.findall(r"`(\w+)`", needed), strict=False):
            for name in names if capability != "sudo" else []:
                lease = name if LEASE_ID_ROUTE.fullmatch(route) else ""
                effect = f"{instead} {path.replace('*', name)} {lease}"
                requests.append(Request(capability, route, name, effect, "sudo" in source))

    return requests


def hcl(short: str) -> str:
    """Expands rules that are written as `path=capability,capability`."""
    rules = (rule.split("=") for rule in short.split())
    return "".join(f'path "{path}" {{ capabilities = {json.dumps(names.split(","))} }}\n' for path, names in rules)


def is_allowed(server: DevServer, is_tenure: bool, token: str, request: Request) -> bool:
    """Returns whether a request is authorized. Most writes are then rejected for their content."""
    name = request.name
    # Tenure parses a request before it authorizes it, so each route gets only the fields that it needs.
    body: dict[str, Any] = {}
    if request.route.endswith(("/remove-peer", "/promote", "/demote")):
        body = {"server_id": "unknown"}
    elif request.route.endswith(("/update", "/verify")):
        body = {"key": base64.b64encode(bytes([1] * 33)).decode(), "nonce": "a"}

    has_lease = LEASE_ID_ROUTE.fullmatch(request.route)
    if has_lease:
        grant = f"sys/leases/grant/{name}/role"
        name = server.call("POST", grant, {"ttl": "1h"})["lease_id"] if is_tenure else f"{name}/role/id"
        body = {} if "*" in request.route else {"lease_id": name}

    path = request.route.replace("*", name)
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", server.port, TIMEOUT_SECONDS)) as connection:
        content = json.dumps(body) if METHODS[request.capability] == "POST" else None
        connection.request(METHODS[request.capability], f"/v1/{path}", content, {"X-Vault-Token": token})
        response = connection.getresponse()
        is_limited = b"caller's own leases" in response.read()

    if is_tenure and (has_lease or path.startswith("sys/leases/")):
        return response.status < 300 and not is_limited
    return response.status != 403


def allowed(server: DevServer, is_tenure: bool, policies: list[str], requests: list[Request]) -> set[Request]:
    body = {"policies": policies, "no_default_policy": "default" not in policies}
    token = server.call("POST", "auth/token/create", body)["auth"]["client_token"]

    return {request for request in requests if is_allowed(server, is_tenure, token, request)}


def suggestions(report: Report, policy: str) -> list[str]:
    findings = [one for one in report.document["findings"] if f"sys/policies/acl/{policy}" in one["paths"]]
    return [finding["remedy"].partition("add to the policy: ")[2] for finding in findings]


def main(binary: str, kind: str, source_binary: str) -> None:
    with contextlib.ExitStack() as stack:
        home = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="tenure-migrate-")))
        for name in ("source", "target"):
            (home / name).mkdir()
        source = stack.enter_context(dev_server(source_binary, home / "source"))
        target = stack.enter_context(dev_server(binary, home / "target"))

        # OpenBao rejects the old rekey and generate-root routes before it looks at a policy.
        requests = documented_requests()
        disabled = allowed(source, False, ["none"], requests)
        requests = [request for request in requests if request not in disabled]
        if kind == "vault":
            # Vault lacks this route, so it returns 404 instead of requiring sudo.
            requests = [request for request in requests if request.route != "sys/rotate/keyring"]
        assert len(requests) > 50, requests

        exact = {f"exact-{index}": request for index, request in enumerate(requests) if request.name != "b"}
        if kind == "vault":
            source.call("POST", "sys/mounts/aws", {"type": "aws"})
            exact |= {"aws-role": Request("update", "aws/roles/*"), "aws-config": Request("create", "aws/config/root")}
        else:
            exact["details"] = Request("list", "secret/detailed-metadata/*")

        wildcards = {f"wildcard-{index}": hcl(short) for index, short in enumerate(WILDCARD_POLICIES)}
        texts = {name: hcl(f"{one.route.replace('*/', '+/')}={one.capability}{',sudo' * one.has_sudo}") for name, one in exact.items()}
        for name, text in {**texts, **wildcards, "read-only": READ_ONLY}.items():
            source.call("POST", f"sys/policies/acl/{name}", {"policy": text})

        token = source.call("POST", "auth/token/create", {"policies": ["read-only"]})["auth"]["client_token"]
        report = Migrate(binary, home, source, token, target).run()
        for name, text in (texts | wildcards).items():
            target.call("POST", f"sys/policies/acl/{name}-new", {"policy": "\n".join([text, *suggestions(report, name)])})

        with stage(f"{kind}: {len(exact)} stricter operations and their suggested rules"):
            for name, request in exact.items():
                same(allowed(source, False, [name], [request]), {request}, "on the source")
                same(allowed(target, True, [name], [request]), set(), "as migrated")
                same(allowed(target, True, [f"{name}-new"], [request]), {request}, str(suggestions(report, name)))

        with stage("the rules for wildcard policies restore their access, and no more"):
            # The neighbours list leases, so they must come before the revocations by prefix.
            requests = NEIGHBOURS + requests
            for name, text in wildcards.items():
                wanted = allowed(source, False, [name], requests)
                before = allowed(target, True, [name, "default"], requests)
                target.call("POST", "sys/leases/grant/a/role", {"ttl": "1h"})
                after = allowed(target, True, [f"{name}-new", "default"], requests)

                effects = {request.effect for request in wanted} - {""}
                same(bool(suggestions(report, name)), bool(wanted - before), f"reported: {text}")
                same((wanted | before) - after, set(), f"less: {text}")
                same({one for one in after - before - wanted if one.effect not in effects}, set(), f"more: {text}")


if __name__ == "__main__":
    main(*sys.argv[1:])
