"""Migrates one nested namespace of OpenBao, whose IDs end in the namespace's ID.

Usage: namespaces.py TENURE_BINARY OPENBAO_BINARY
"""

import contextlib
import sys
import tempfile
from pathlib import Path

import content
from command import Migrate
from launcher import DevServer, dev_server

NAMESPACE = "org/shop"


def write_policy(source: DevServer, denied: str) -> None:
    policy = f"""
        path "identity/group/id/*" {{ capabilities = ["update"] }}
        path "identity/group/id/{denied}" {{ capabilities = ["deny"] }}
    """
    source.call("POST", f"{NAMESPACE}/sys/policies/acl/desk", {"policy": policy})


def check_denial(source: DevServer, target: DevServer, migrate: Migrate) -> None:
    group = source.call("POST", f"{NAMESPACE}/identity/group", {"name": "admins"})["data"]["id"]
    source.call("POST", f"{NAMESPACE}/sys/auth/userpass", {"type": "userpass"})
    source.call("POST", f"{NAMESPACE}/auth/userpass/users/ann", {"password": "pw", "token_policies": ["desk"]})
    source.call("POST", f"{NAMESPACE}/auth/userpass/login/ann", {"password": "pw"})

    # A glob over a part of the ID is not translated.
    for glob in ("*", ".*"):
        write_policy(source, group.partition(".")[0] + glob)
        report = migrate.run(status=2)
        assert report.paths("unverified_access", "glob") == {"sys/policies/acl/desk"}, report.document

    write_policy(source, group)
    report = migrate.run()
    assert report.document["verified"], report.document

    copy = target.call("GET", "identity/group/name/admins")["data"]["id"]
    token = target.call("POST", "auth/token/create", {"policies": ["desk"]})["auth"]["client_token"]
    found = target.call("POST", "sys/capabilities", {"token": token, "path": f"identity/group/id/{copy}"})
    assert found["data"]["capabilities"] == ["deny"], found


def check_memberships(source: DevServer, migrate: Migrate) -> None:
    inside = source.call("POST", f"{NAMESPACE}/identity/entity", {"name": "inside"})["data"]["id"]
    outside = source.call("POST", "identity/entity", {"name": "outside"})["data"]["id"]
    source.call("POST", "identity/group", {"name": "restricted", "member_entity_ids": [inside]})
    source.call("POST", f"{NAMESPACE}/identity/group", {"name": "guests", "member_entity_ids": [outside]})

    report = migrate.run(status=2)
    reported = report.paths("unverified_access", "not in the copied namespace")
    assert reported == {"identity/entity/name/inside", "identity/group/name/guests"}, report.document
    assert not report.document["verified"]

    source.call("DELETE", "identity/group/name/restricted")
    source.call("POST", f"{NAMESPACE}/identity/group/name/guests", {"member_entity_ids": []})


def check_quota(source: DevServer, migrate: Migrate) -> None:
    source.call("POST", "sys/quotas/rate-limit/shop", {"path": f"{NAMESPACE}/", "rate": 10000})

    report = migrate.run()
    assert "sys/quotas/rate-limit/shop" in report.paths("not_copied"), report.document
    assert report.document["verified"], report.document


def check_inherited_mfa(source: DevServer, target: DevServer, migrate: Migrate) -> None:
    source.call("POST", "org/sys/auth/userpass", {"type": "userpass"})
    method = source.call("POST", "org/identity/mfa/method/totp", {"issuer": "Example"})["data"]["method_id"]
    enforcement = {"mfa_method_ids": [method], "auth_method_types": ["userpass"]}
    source.call("POST", "org/identity/mfa/login-enforcement/people", enforcement)

    report = migrate.run()
    assert report.document["verified"], report.document
    target.call("POST", "auth/userpass/users/ann", {"password": "pw"})
    assert needs_code(target)

    # The namespace's own token cannot read the enforcements above it.
    migrate.environment["VAULT_TOKEN"] = create_reader(source, f"{NAMESPACE}/")
    source.call("POST", f"{NAMESPACE}/auth/userpass/users/bob", {"password": "pw"})
    report = migrate.run("-prune", status=2)
    assert report.paths("failed", "namespace org/") == {"The check of login MFA"}, report.document
    assert target.request("GET", "auth/userpass/users/bob")[0] == 404

    source.call("POST", f"{NAMESPACE}/identity/mfa/login-enforcement/own", enforcement)
    # In the root namespace, the reader's wildcard also covers the cluster-wide paths.
    reader = "sys/policies/acl/read-only"
    assert migrate.run("-prune", "-allow-missing-mfa", status=2).paths("more_access") == {reader}
    report = migrate.run("-prune", "-allow-missing-mfa", f"-exclude={reader}")
    assert not report.document["verified"]
    assert target.request("GET", "auth/userpass/users/bob")[0] == 200
    assert target.request("GET", "identity/mfa/login-enforcement/own")[0] == 200
    assert report.document["pruned"] == 0, report.document


def needs_code(server: DevServer) -> bool:
    return bool(server.call("POST", "auth/userpass/login/ann", {"password": "pw"})["auth"]["mfa_requirement"])


def create_reader(source: DevServer, prefix: str) -> str:
    source.call("POST", f"{prefix}sys/policies/acl/read-only", {"policy": content.READ_ONLY})
    created = source.call("POST", f"{prefix}auth/token/create", {"policies": ["read-only"]})
    return str(created["auth"]["client_token"])


def main(binary: str, source_binary: str) -> None:
    with contextlib.ExitStack() as stack:
        home = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="tenure-migrate-")))
        for name in ("source", "target"):
            (home / name).mkdir()
        config = home / "source.hcl"
        config.write_text("unsafe_cross_namespace_identity = true\n")

        source = stack.enter_context(dev_server(source_binary, home / "source", f"-config={config}"))
        target = stack.enter_context(dev_server(binary, home / "target"))
        source.call("POST", "sys/namespaces/org", {})
        source.call("POST", "org/sys/namespaces/shop", {})

        migrate = Migrate(binary, home, source, create_reader(source, ""), target)
        migrate.command.append(f"-source-namespace={NAMESPACE}")

        check_denial(source, target, migrate)
        check_memberships(source, migrate)
        check_quota(source, migrate)
        check_inherited_mfa(source, target, migrate)

    print("ok   openbao: one namespace")


if __name__ == "__main__":
    main(*sys.argv[1:])
