"""Migrates trees of OpenBao's namespaces, and compares real logins on both servers.

Usage: tree.py TENURE_BINARY OPENBAO_BINARY [CHECK...]
"""

import contextlib
import http.server
import json
import sys
import tempfile
import threading
import time
import urllib.error
import urllib.request
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from command import Migrate, Report
from content import MARKER
from launcher import TIMEOUT_SECONDS, DevServer, dev_server
from main import data, same, stage
from mfa import ENFORCEMENTS, METHODS
from namespaces import create_reader

NAMESPACES = ("", "bank/", "shop/", "shop/eu/")
SECRETS = [f"{namespace}kv/{name}" for namespace in NAMESPACES for name in ("app", "pay")]


def post(server: DevServer, path: str, /, **body: Any) -> Any:
    return (server.call("POST", path, body) or {}).get("data")


def write_policy(server: DevServer, namespace: str, name: str, rules: dict[str, str]) -> None:
    text = "".join(f'path "{path}" {{ capabilities = {json.dumps(names.split())} }}\n' for path, names in rules.items())
    post(server, f"{namespace}sys/policies/acl/{name}", policy=text)


def write_group(server: DevServer, namespace: str, name: str, **fields: Any) -> str:
    post(server, f"{namespace}identity/group/name/{name}", **fields)
    return str(data(server, f"{namespace}identity/group/name/{name}")["id"])


def ann(server: DevServer, namespace: str) -> str:
    return str(data(server, f"{namespace}identity/entity/name/ann")["id"])


def exists(server: DevServer, path: str) -> bool:
    return server.request("GET", path)[0] == 200


def can_read(server: DevServer, token: str, path: str) -> bool:
    request = urllib.request.Request(f"{server.address}/v1/{path}", headers={"X-Vault-Token": token})
    try:
        urllib.request.urlopen(request, timeout=TIMEOUT_SECONDS).close()
    except urllib.error.HTTPError as error:
        same(error.code, 403, path)
        return False
    return True


def access(server: DevServer, namespace: str, paths: list[str] = SECRETS) -> str | list[str]:
    """Logs in as a namespace's ann. Returns `denied`, `mfa`, or the paths that she can read."""
    if exists(server, f"{namespace}auth/userpass/users/ann"):
        post(server, f"{namespace}auth/userpass/users/ann/password", password="pw")

    status, response = server.request("POST", f"{namespace}auth/userpass/login/ann", {"password": "pw"})
    if status != 200:
        return "denied"

    token = response["auth"]["client_token"]
    return [path for path in paths if can_read(server, token, path)] if token else "mfa"


def delete_namespace(server: DevServer, path: str) -> None:
    server.call("DELETE", path)
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while exists(server, path):
        assert time.monotonic() < deadline, path
        time.sleep(0.1)


def predicted(migrate: Migrate, *flags: str, status: int = 0) -> Report:
    """Runs a dry run and a real one, which must agree."""
    planned = migrate.run("-dry-run", *flags, status=status)
    report = migrate.run(*flags, status=status)

    for level in ("failed", "more_access", "unverified_access", "different_access"):
        same(planned.paths(level), report.paths(level), level)
    for kind in ("namespaces", "mounts", "secrets"):
        same(planned.document["counts"].get(kind), report.document["counts"].get(kind), kind)
    return report


def verify(report: Report, source: DevServer, target: DevServer) -> None:
    assert report.document["verified"], report.document["findings"][-3:]
    for namespace in NAMESPACES:
        same(access(target, namespace), access(source, namespace), namespace)


def assert_settled(migrate: Migrate) -> None:
    report = migrate.run("-prune")
    same([report.total("created"), report.total("updated"), report.document["pruned"]], [0, 0, 0])
    same(report.paths("differs", "suspended"), set())


def check_copy(migrate: Migrate, source: DevServer, target: DevServer) -> None:
    admins = write_group(source, "shop/", "admins")
    rules = {"+/kv/app": "read", "shop/identity/*": "read", f"shop/identity/group/id/{admins}": "deny"}
    write_policy(source, "", "own", rules | {"shop/sys/policy/admin": "deny"})
    post(source, "sys/namespaces/shop", custom_metadata={"team": "retail"})

    same(migrate.run("-dry-run").document["counts"]["namespaces"]["created"], 3)
    same(migrate.run("-exclude=sys/namespaces").paths("different_access", "skips"), {"sys/policies/acl/own"})
    assert not exists(target, "sys/namespaces/shop")

    migrate.kill_after(writes=2, prefix="kv/")
    report = predicted(migrate)
    verify(report, source, target)
    same(report.paths("differs", "In shop/: Its restriction"), {"sys/policies/acl/own"})
    same(data(target, "sys/namespaces/shop")["custom_metadata"], {"team": "retail"})
    assert_settled(migrate)

    # The denial keeps its new ID while the child is skipped, and its loss is found.
    assert migrate.run("-exclude=shop").document["verified"]
    copy = data(target, "shop/identity/group/name/admins")["id"]
    same(access(target, "", [f"shop/identity/group/id/{copy}"]), [])
    write_policy(target, "", "own", rules)
    assert migrate.run(status=2).paths("more_access", "shop/identity/group/id/")


def check_later_runs(migrate: Migrate, source: DevServer, target: DevServer) -> None:
    post(source, "sys/namespaces/bank", custom_metadata={"team": "money"})
    predicted(migrate, "-exclude=kv", "-exclude=shop/kv/pay")
    same([path for path in SECRETS if not exists(target, path)], ["kv/app", "kv/pay", "shop/kv/pay"])

    post(target, "shop/kv/pay", value="ours")
    same(migrate.run("-overwrite-path=kv/pay", status=2).paths("failed"), {"shop/kv/pay"})
    delete_namespace(target, "sys/namespaces/bank")
    verify(predicted(migrate, "-overwrite-path=shop/kv/pay"), source, target)
    same(data(target, "sys/namespaces/bank")["custom_metadata"], {"team": "money"})

    delete_namespace(source, "sys/namespaces/bank")
    source.call("DELETE", "shop/eu/kv/pay")
    same(migrate.run("-prune").paths("differs", "deleted on the source"), {"bank/"})
    same([path for path in SECRETS if not exists(target, path)], ["shop/eu/kv/pay"])

    post(source, "sys/namespaces/bank")
    post(source, "bank/sys/mounts/kv", type="kv")
    same(migrate.run("-prune", status=2).paths("failed", "created another"), {"bank/"})
    assert exists(target, "bank/kv/app")


def check_unusable_namespaces(migrate: Migrate, source: DevServer, target: DevServer) -> None:
    post(source, "sys/namespaces/a@b")
    post(source, "sys/namespaces/taken")
    post(target, "sys/mounts/taken/kv", type="kv")
    post(source, "sys/namespaces/sealed", seal='seal "shamir" {\n shares = 1\n threshold = 1\n}')
    post(source, "sys/namespaces/sealed/seal")
    post(source, "sys/namespaces/api-lock/lock/shop/eu")
    write_policy(source, "", "read-only", {"*": "read list", "bank/*": "deny"})

    failed = {"a@b/", "taken/", "sealed/", "shop/eu/", "bank/"}
    same(predicted(migrate, status=2).paths("failed"), failed)
    same(data(target, "sys/namespaces?list=true")["keys"], ["shop/"])
    assert exists(target, "shop/kv/app")
    assert migrate.run(*(f"-exclude={path}" for path in failed)).document["verified"]


def check_members_from_ancestors(migrate: Migrate, source: DevServer, target: DevServer) -> None:
    write_policy(source, "", "own", {"shop/kv/*": "read"})
    write_policy(source, "shop/", "limited", {"/kv/pay": "deny", "eu/kv/app": "read"})
    write_policy(source, "", "outer", {"kv/pay": "read"})
    staff = write_group(source, "", "staff", member_entity_ids=[ann(source, "")])
    guests = write_group(source, "shop/", "guests", policies=["limited"], member_group_ids=[staff])
    write_group(source, "bank/", "guests", policies=["own"], member_entity_ids=[ann(source, "")])
    expected = ["bank/kv/app", "shop/kv/app", "shop/eu/kv/app"]

    verify(predicted(migrate), source, target)
    same(access(target, ""), expected)
    assert_settled(migrate)

    assert migrate.run("-prune", "-exclude=shop", status=2).paths("unverified_access")
    key = post(source, "sys/namespaces/api-lock/lock/shop")["unlock_key"]
    same(migrate.run("-prune", status=2).document["pruned"], 0)
    same(access(target, ""), expected)
    post(source, "sys/namespaces/api-lock/unlock/shop", unlock_key=key)

    write_group(source, "bank/", "guests", member_entity_ids=[])
    verify(migrate.run(), source, target)

    # ann's memberships lead back to her own namespace.
    write_group(source, "", "outer", policies=["outer"], member_group_ids=[guests])
    (blocked,) = migrate.run(status=2).paths("failed", "cannot apply")
    assert blocked.startswith("shop/identity/group/name/migrated-root-outer-"), blocked
    same(access(target, ""), access(source, ""))
    write_group(source, "", "outer", member_group_ids=[])

    write_policy(source, "shop/", "limited", {"kv/{{identity.groups.names.guests.name}}": "deny"})
    assert migrate.run(status=2).paths("failed", "templates name groups")
    same(access(target, ""), "denied")

    source.call("DELETE", "shop/identity/group/name/guests")
    verify(migrate.run("-prune"), source, target)


def check_recreated_policies(migrate: Migrate, source: DevServer, target: DevServer) -> None:
    write_group(source, "shop/eu/", "guests", policies=["own"], member_entity_ids=[ann(source, "shop/")])
    roles = "shop/auth/token/roles"
    post(source, f"{roles}/others", disallowed_policies=["own"])
    post(source, f"{roles}/glob", allowed_policies_glob=["*-own*"])
    post(source, f"{roles}/listed", allowed_policies=["own"])
    post(source, f"{roles}/plain", orphan=True)
    write_policy(source, "", "issuer", {"+/auth/token/create": "update sudo"})
    write_policy(source, "shop/", "helpdesk", {"identity/group/*": "update"})
    write_policy(source, "shop/", "admin", {"*": "update sudo"})
    write_policy(source, "shop/", "app", {"auth/token/create": "update", "auth/userpass/users/+/password": "update"})

    report = predicted(migrate, status=2)
    same(report.paths("more_access"), {f"{roles}/others", f"{roles}/glob"})
    assigning = report.paths("unverified_access")
    same(assigning, {"sys/policies/acl/issuer", "shop/sys/policies/acl/helpdesk"})

    for role in ("others", "glob"):
        post(source, f"{roles}/{role}", disallowed_policies_glob=["migrated-*"])
    assert migrate.run(*(f"-exclude={path}" for path in assigning)).document["verified"]

    write_policy(target, "shop/", "only-here", {"kv/pay": "read"})
    same(migrate.run(status=2).paths("more_access", "kv/pay"), {f"{roles}/others"})

    write_policy(source, "shop/", "only-here", {"kv/other": "read"})
    report = migrate.run("-exclude=shop/sys/policies/acl/only-here", status=2)
    same(report.paths("more_access", "kv/pay"), {f"{roles}/others"})


def check_rules_for_every_tenant(migrate: Migrate, source: DevServer, target: DevServer) -> None:
    post(source, "bank/sys/mounts/versioned", type="kv-v2")
    policies = {
        "children": ({"+/sys/mounts/auth/*": "read"}, {"In bank/, shop/"}),
        "nested": ({"+/+/sys/policy/admin": "deny"}, {"In shop/eu/"}),
        "prefix": ({"sh*": "read"}, {"In shop/, shop/eu/"}),
        "template": ({"shop/{{identity.entity.name}}/sys/policy/*": "read"}, {"In shop/eu/"}),
        "outranked": ({"+/sys/policy/*": "read", "bank/*": "deny"}, {"In shop/"}),
        "engine": ({"+/versioned/detailed-metadata/*": "list"}, {"In bank/"}),
        "admin": ({"*": "create read update patch delete list sudo"}, set()),
    }
    for name, (rules, _) in policies.items():
        write_policy(source, "", name, rules)

    findings = migrate.run().document["findings"]

    for name, (_, expected) in policies.items():
        problems = [one["problem"] for one in findings if f"sys/policies/acl/{name}" in one["paths"]]
        same({problem.partition(":")[0] for problem in problems if problem.startswith("In ")}, expected, name)


def check_denial_of_a_deleted_namespace(migrate: Migrate, source: DevServer, target: DevServer) -> None:
    write_policy(source, "", "own", {"bank/kv/*": "read"})
    write_policy(source, "bank/", "limited", {"kv/pay": "deny"})
    write_group(source, "bank/", "guests", policies=["limited"], member_entity_ids=[ann(source, "")])
    migrate.run()

    delete_namespace(source, "sys/namespaces/bank")
    same(migrate.run("-prune").document["pruned"], 0)
    same(access(target, ""), ["bank/kv/app"])

    delete_namespace(target, "sys/namespaces/bank")
    same(migrate.run("-prune").document["pruned"], 2)


def check_members_from_elsewhere(migrate: Migrate, source: DevServer, target: DevServer) -> None:
    members = [ann(source, namespace) for namespace in ("bank/", "shop/", "shop/eu/")]
    write_group(source, "shop/", "all", policies=["own"], member_entity_ids=members)

    failed = predicted(migrate, status=2).paths("failed", "cannot apply")
    same([access(target, namespace) for namespace in NAMESPACES], [["kv/app"], "denied", ["shop/kv/app"], "denied"])

    same(migrate.run(*(f"-exclude={path}" for path in failed), status=2).paths("unverified_access"), failed)
    same(access(target, "bank/"), access(source, "bank/"))


def check_inherited_types(migrate: Migrate, source: DevServer, target: DevServer) -> None:
    path = f"shop/{ENFORCEMENTS}/staff"
    method = post(source, METHODS, issuer="Root", method_name="phone")["method_id"]
    post(source, f"shop/{METHODS}", issuer="Shop", method_name="phone")
    post(source, path, mfa_method_ids=[method], auth_method_types=["userpass"])

    report = predicted(migrate, f"-exclude={path}", status=2)
    same(report.paths("failed", "Logins to shop/eu/auth/userpass/"), {path})
    same(access(target, "shop/eu/"), "denied")

    write_policy(source, "", "read-only", {"*": "read list", "shop/identity/mfa/*": "deny"})
    migrate.run(status=2)
    same(access(target, "shop/eu/"), "denied")
    write_policy(source, "", "read-only", {"*": "read list"})

    report = predicted(migrate)
    verify(report, source, target)
    same(access(target, "shop/eu/"), "mfa")
    assert "shop/eu/identity/entity/name/ann" in report.paths("not_copied", "enroll again")
    assert_settled(migrate)

    # The copy of a deleted namespace keeps its second factor.
    delete_namespace(source, "shop/sys/namespaces/eu")
    post(source, "shop/sys/auth/approle", type="approle")
    post(source, path, mfa_method_ids=[method], auth_method_types=["approle"])
    migrate.run()
    source.call("DELETE", path)
    migrate.run("-prune")
    same(access(target, "shop/eu/"), "mfa")


def check_foreign_targets(migrate: Migrate, source: DevServer, target: DevServer) -> None:
    methods = [post(source, METHODS, issuer="Root")["method_id"]]
    group = write_group(source, "shop/", "people", member_entity_ids=[ann(source, ""), ann(source, "shop/eu/")])
    post(source, f"{ENFORCEMENTS}/people", mfa_method_ids=methods, identity_group_ids=[group])
    post(source, f"{ENFORCEMENTS}/banker", mfa_method_ids=methods, identity_entity_ids=[ann(source, "bank/")])

    predicted(migrate, "-exclude=bank/identity", status=2)
    same(access(target, "bank/"), "denied")

    verify(predicted(migrate), source, target)
    same([access(target, namespace) for namespace in NAMESPACES], ["mfa", "mfa", ["shop/kv/app"], "mfa"])
    assert_settled(migrate)

    source.call("DELETE", f"{ENFORCEMENTS}/banker")
    verify(migrate.run("-prune"), source, target)


def check_target_namespace(migrate: Migrate, source: DevServer, target: DevServer) -> None:
    method = post(source, METHODS, issuer="Root", method_name="phone")["method_id"]
    post(source, f"{ENFORCEMENTS}/staff", mfa_method_ids=[method], auth_method_types=["userpass"])
    post(source, "sys/quotas/rate-limit/eu", path="shop/eu/", rate=10000)
    post(target, METHODS, issuer="Tenure's own", method_name="phone")
    migrate.command += ["-source-namespace=shop", "-namespace=corp"]
    assert "namespace create" in migrate.output(status=2).stderr

    post(target, "sys/namespaces/corp")
    write_policy(target, "corp/", "admin", {"*": "create read update delete list sudo"})
    created = target.call("POST", "corp/auth/token/create", {"policies": ["admin"]})
    migrate.environment["TENURE_TOKEN"] = created["auth"]["client_token"]

    report = predicted(migrate)
    assert report.document["verified"], report.document
    same(access(target, "corp/eu/"), "mfa")
    assert exists(target, "corp/eu/kv/app")
    assert not exists(target, "kv/app")

    remedies = " ".join(finding["remedy"] for finding in report.document["findings"])
    assert 'the path is "corp/eu/"' in remedies
    assert "tenure write -namespace=corp/eu " in remedies
    assert_settled(migrate)


def check_separate_runs(migrate: Migrate, source: DevServer, target: DevServer) -> None:
    admins = write_group(source, "shop/", "admins")
    write_policy(source, "", "own", {"shop/identity/*": "read", f"shop/identity/group/id/{admins}": "deny"})
    post(target, "sys/namespaces/shop")
    migrate.run("-source-namespace=shop", "-namespace=shop")

    same(migrate.run("-exclude=shop", status=2).paths("failed", "skips"), {"sys/policies/acl/own"})
    same(access(target, ""), "denied")
    verify(migrate.run(), source, target)


def check_wider_reach(migrate: Migrate, source: DevServer, target: DevServer) -> None:
    post(target, "sys/namespaces/other")
    write_policy(source, "bank/", "auditor", {"sys/audit/file": "delete sudo"})
    write_policy(source, "bank/", "reader", {"+/kv/*": "read", "sys/seal": "deny"})

    report = migrate.run("-source-namespace=bank", status=2)
    same(report.paths("more_access", "cluster-wide"), {"sys/policies/acl/auditor"})
    same(report.paths("more_access", "only Tenure has"), {"sys/policies/acl/reader"})


@contextlib.contextmanager
def root_only_proxy(server: DevServer, responses: dict[str, tuple[int, Any]]) -> Iterator[str]:
    """Returns the address of a proxy that drops the namespace header, and serves some paths itself."""

    class Handler(http.server.BaseHTTPRequestHandler):
        def forward(self) -> None:
            body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
            path = self.path.removeprefix("/v1/")
            own = responses.get(path.partition("?")[0])
            status, response = own or server.request(self.command, path, json.loads(body or "null"))

            self.send_response(status)
            self.end_headers()
            self.wfile.write(json.dumps(response).encode() if response else b"")

        def log_message(self, *_: Any) -> None:
            pass

        do_GET = do_POST = forward

    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler) as proxy:
        threading.Thread(target=proxy.serve_forever, daemon=True).start()
        yield f"http://127.0.0.1:{proxy.server_port}"
        proxy.shutdown()


def check_target_below_minimum_version(migrate: Migrate, source: DevServer, target: DevServer) -> None:
    path = "sys/cluster-version"
    with root_only_proxy(target, {path: (200, {"data": data(target, path) | {"cluster_version": 8}})}) as address:
        assert "requires cluster version 9" in migrate.output(f"-address={address}", status=1).stderr

    assert not exists(target, "kv/app")


def check_proxy_drops_namespace(migrate: Migrate, source: DevServer, target: DevServer) -> None:
    post(source, "shop/kv/private", value=MARKER)

    with root_only_proxy(target, {}) as address:
        same(migrate.run(f"-address={address}", status=2).paths("failed", "reach its parent"), {"bank/", "shop/"})
        assert "proxy" in migrate.output(f"-address={address}", "-namespace=shop", status=1).stderr

    assert exists(target, "kv/app")
    assert not exists(target, "kv/private")


def check_sentinel(migrate: Migrate, source: DevServer, target: DevServer) -> None:
    responses = {
        "sys/seal-status": (200, source.call("GET", "sys/seal-status") | {"version": "1.20.0+ent"}),
        "sys/policies/egp/": (200, {"data": {"keys": ["hours"]}}),
        "sys/policies/rgp/": (403, {"errors": ["permission denied"]}),
    }
    unverified = {"sys/policies/egp/hours", "sys/policies/rgp/"}

    with root_only_proxy(source, responses) as address:
        migrate.environment["VAULT_ADDR"] = address
        same(predicted(migrate, "-exclude=sys/namespaces", status=2).paths("unverified_access"), unverified)
        assert migrate.run(*(f"-exclude={path}" for path in ("sys/namespaces", *unverified))).document["verified"]

    assert exists(target, "kv/app")


def write_tree(source: DevServer) -> None:
    for path in ("sys/namespaces/bank", "sys/namespaces/shop", "shop/sys/namespaces/eu"):
        post(source, path)

    for namespace in NAMESPACES:
        post(source, f"{namespace}sys/mounts/kv", type="kv")
        post(source, f"{namespace}sys/auth/userpass", type="userpass")
        write_policy(source, namespace, "own", {"kv/app": "read"})
        post(source, f"{namespace}auth/userpass/users/ann", password="pw", token_policies=["own"])
        login = source.call("POST", f"{namespace}auth/userpass/login/ann", {"password": "pw"})
        post(source, f"{namespace}identity/entity/id/{login['auth']['entity_id']}", name="ann")

    for path in SECRETS:
        post(source, path, value=MARKER)


@contextlib.contextmanager
def servers(binary: str, source_binary: str) -> Iterator[tuple[Migrate, DevServer, DevServer]]:
    with contextlib.ExitStack() as stack:
        home = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="tenure-migrate-")))
        for name in ("source", "target"):
            (home / name).mkdir()
        config = home / "source.hcl"
        config.write_text("unsafe_cross_namespace_identity = true\n")

        source = stack.enter_context(dev_server(source_binary, home / "source", f"-config={config}"))
        target = stack.enter_context(dev_server(binary, home / "target"))
        write_tree(source)
        yield Migrate(binary, home, source, create_reader(source, ""), target), source, target


def main(binary: str, source_binary: str, *names: str) -> None:
    checks = {name: check for name, check in globals().items() if name.startswith("check_")}

    for name in names or checks:
        with stage(f"openbao: {name}"), servers(binary, source_binary) as arguments:
            checks[name](*arguments)


if __name__ == "__main__":
    main(*sys.argv[1:])
