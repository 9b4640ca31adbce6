"""Checks that login MFA is copied, and that no covered login works in Tenure without it.

Usage: mfa.py TENURE_BINARY SOURCE SOURCE_BINARY
"""

import contextlib
import subprocess
import sys
import tempfile
from pathlib import Path
from unittest.mock import patch
from urllib.parse import parse_qs, urlparse

from access import accessor, predicted_run, sso_login, write_entity, write_policy, write_sso
from command import Migrate
from content import READ_ONLY
from launcher import DevServer, dev_server
from main import data, same, stage

METHODS = "identity/mfa/method/totp"
ENFORCEMENTS = "identity/mfa/login-enforcement"
HOLD = "tenure-migrate-hold"
DENY_MFA = 'path "identity/mfa/*" { capabilities = ["deny"] }'
MACHINE_ROLE_ID = "role-id-of-the-machine"
# The groups that the identity provider reports for each user.
USERS = {"ann": [], "bob": [], "cat": [], "dan": ["contractors"], "free": []}
# The enforcements of each login on the source.
EXPECTED = {"ann": "staff", "bob": "staff", "cat": "cat", "dan": "staff", "free": "token", "machine": "staff"}


def outcome(status: int, response: dict) -> str:
    """Returns `token`, `denied`, or the names of the enforcements that require a code."""
    if status != 200:
        assert status in (400, 403, 404), response
        return "denied"

    auth = response["auth"]
    return "token" if auth["client_token"] else ",".join(sorted(auth["mfa_requirement"]["mfa_constraints"]))


def logins(server: DevServer) -> dict[str, str]:
    """The machine goes first, because dan's other login adds their entity to the external group."""
    found = {"machine": outcome(*server.request("POST", "auth/approle/login", {"role_id": MACHINE_ROLE_ID}))}
    return found | {user: outcome(*sso_login(server, user, groups)) for user, groups in USERS.items()}


def id_of(server: DevServer, kind: str, name: str) -> str:
    return str(data(server, f"identity/{kind}/name/{name}")["id"])


def methods(server: DevServer) -> dict[str, str]:
    return {info["name"]: key for key, info in data(server, "identity/mfa/method?list=true")["key_info"].items()}


def enforce(server: DevServer, name: str, method_names: list[str], **targets: list[str]) -> None:
    ids = [methods(server)[method] for method in method_names]
    server.call("POST", f"{ENFORCEMENTS}/{name}", {"mfa_method_ids": ids, **targets})


def assign_teams(source: DevServer, **members: str) -> None:
    for team, user in members.items():
        source.call("POST", f"identity/group/name/{team}", {"member_entity_ids": [id_of(source, "entity", user)]})


def write_identities(source: DevServer) -> None:
    write_sso(source)
    for method in ("approle", "userpass"):
        source.call("POST", f"sys/auth/{method}", {"type": method})
    role = {"role_id": MACHINE_ROLE_ID, "bind_secret_id": False, "secret_id_bound_cidrs": ["127.0.0.0/8"]}
    source.call("POST", "auth/approle/role/machine", role)
    source.call("POST", "auth/userpass/users/newcomer", {"password": "unused"})

    for user in USERS:
        write_entity(source, user, {"sso": user} | ({"approle": MACHINE_ROLE_ID} if user == "dan" else {}))

    assign_teams(source, red="ann", blue="bob")
    source.call("POST", "identity/group/name/contractors", {"type": "external"})
    teams = [id_of(source, "group", name) for name in ("red", "blue", "contractors")]
    alias = {"name": "contractors", "mount_accessor": accessor(source, "sso"), "canonical_id": teams[2]}
    source.call("POST", "identity/group-alias", alias)
    source.call("POST", "identity/group/name/staff", {"member_group_ids": teams})
    same(outcome(*sso_login(source, "dan", USERS["dan"])), "token")


def write_mfa(source: DevServer) -> None:
    source.call("POST", METHODS, {"issuer": "Unnamed"})
    source.call("POST", METHODS, {"method_name": "phone", "issuer": "Corp", "digits": 8, "qr_size": 0})
    # No login completes this method, so nothing connects to its address.
    duo = {"method_name": "duo", "secret_key": "a", "integration_key": "b", "api_hostname": "duo.invalid"}
    source.call("POST", "identity/mfa/method/duo", duo)

    deleted = write_entity(source, "deleted", {})
    enforce(source, "staff", ["phone", "duo"], identity_group_ids=[id_of(source, "group", "staff")])
    enforce(source, "cat", [""], identity_entity_ids=[id_of(source, "entity", "cat"), deleted])
    enforce(source, "passwords", ["phone"], auth_method_accessors=[accessor(source, "userpass")])
    source.call("DELETE", f"identity/entity/id/{deleted}")

    write_policy(source, "method", f'path "{METHODS}/{methods(source)["phone"]}" {{ capabilities = ["read"] }}')
    source.call("POST", "identity/entity/name/free", {"policies": ["method"]})
    same(logins(source), EXPECTED)


def check_incomplete_runs(migrate: Migrate, source: DevServer, target: DevServer) -> None:
    nobody = dict.fromkeys(EXPECTED, "denied")

    write_policy(source, "read-only", READ_ONLY + DENY_MFA)
    report = migrate.run("-exclude=identity", "-exclude=auth/userpass", status=2)
    same(report.paths("failed", "unknown which logins"), {"The check of login MFA"})
    same(logins(target), nobody)
    write_policy(source, "read-only", READ_ONLY)

    report = predicted_run(migrate, "-exclude=identity/entity-alias", "-exclude=auth/userpass", status=2)
    same(report.paths("failed", "are withheld"), {f"{ENFORCEMENTS}/staff", f"{ENFORCEMENTS}/cat"})
    same(logins(target), nobody)


def check_copy(migrate: Migrate, source: DevServer, target: DevServer) -> None:
    report = predicted_run(migrate)
    assert report.document["verified"], report.document
    same(logins(target), EXPECTED)
    same(data(target, f"{ENFORCEMENTS}/passwords")["auth_method_accessors"], [accessor(target, "userpass")])
    same(set(methods(target)), {"phone", f"migrated-{methods(source)['']}"})
    assert methods(target)["phone"] in data(target, "sys/policies/acl/method")["policy"]

    people = {f"identity/entity/name/{user}" for user in ("ann", "bob", "cat", "dan")}
    same(report.paths("not_copied", "(auth/sso/) must enroll again"), people)
    same(report.paths("not_copied", "no entity yet"), {"auth/sso/", "auth/userpass/users/newcomer"})
    same(report.paths("not_copied", "Duo"), {f"identity/mfa/method/duo/{methods(source)['duo']}"})
    same(report.paths("differs", "accepts only"), {f"{ENFORCEMENTS}/staff"})


def check_reruns(migrate: Migrate, source: DevServer, target: DevServer, home: Path) -> None:
    before = methods(target)
    enrollment = {"method_id": "phone", "entity_id": id_of(target, "entity", "ann")}
    url = target.call("POST", f"{METHODS}/admin-generate", enrollment)["data"]["url"]

    reports = [migrate.run(), migrate.run(f"-state={home}/other-state")]
    same([report.total("created") + report.total("updated") for report in reports], [0, 0])
    same(reports[0].paths("differs", "suspended"), set())

    # After one of the two groups is written, one user is in neither.
    assign_teams(source, red="bob", blue="ann")
    source.call("POST", f"{METHODS}/{methods(source)['phone']}", {"method_name": "phone", "issuer": "New", "digits": 8})
    migrate.kill_after(writes=1, prefix="identity/group/")
    assert all(HOLD in found for found in logins(target).values())

    write_policy(source, "read-only", READ_ONLY + DENY_MFA)
    same(migrate.run(status=2).paths("failed", "stay suspended"), {f"{ENFORCEMENTS}/{HOLD}"})
    write_policy(source, "read-only", READ_ONLY)

    migrate.run("-overwrite", "-prune")
    same((logins(target), methods(target)), (EXPECTED, before))
    same(data(target, f"{METHODS}/{before['phone']}")["issuer"], "New")

    secret = parse_qs(urlparse(url).query)["secret"][0]
    code = subprocess.check_output(["oathtool", "--totp", "-d8", "-b", secret], text=True).strip()
    request_id = sso_login(target, "ann", [])[1]["auth"]["mfa_requirement"]["mfa_request_id"]
    validation = {"mfa_request_id": request_id, "mfa_payload": {"phone": [code]}}
    same(outcome(*target.request("POST", "sys/mfa/validate", validation)), "token")


def check_blocked_updates(migrate: Migrate, source: DevServer, target: DevServer) -> None:
    source.call("POST", "identity/entity/name/free", {"metadata": {"desk": "4"}})
    assign_teams(source, red="cat")
    changed = {"identity/entity/name/free", "identity/group/name/red"}

    write_policy(source, "read-only", READ_ONLY + DENY_MFA)
    same(migrate.run(status=2).paths("failed", "It is withheld"), changed)
    same(logins(target), EXPECTED)
    write_policy(source, "read-only", READ_ONLY)

    everything = 'path "*" { capabilities = ["create", "read", "update", "list", "sudo"] }\n'
    write_policy(target, "no-hold", everything + f'path "{ENFORCEMENTS}/{HOLD}" {{ capabilities = ["read"] }}')
    token = target.call("POST", "auth/token/create", {"policies": ["no-hold"]})["auth"]["client_token"]
    with patch.dict(migrate.environment, TENURE_TOKEN=token):
        same(migrate.run(status=2).paths("failed", "could not be suspended"), changed)
    same(logins(target), EXPECTED)

    assign_teams(source, red="bob")
    migrate.run()


def check_withholding(migrate: Migrate, source: DevServer, target: DevServer) -> None:
    targets = {"identity_entity_ids": [id_of(source, "entity", "free")], "auth_method_types": ["approle"]}
    enforce(source, "push", ["duo"], **targets)
    predicted_run(migrate, "-exclude=identity/mfa", status=2)
    same(logins(target), EXPECTED | {"free": "denied", "machine": "denied"})

    report = migrate.run("-allow-missing-mfa")
    same(report.paths("different_access"), {f"{ENFORCEMENTS}/push"})
    same(logins(target), EXPECTED)

    # A role that was changed in Tenure is not withdrawn.
    target.call("POST", "auth/approle/role/machine", {"token_ttl": "5m"})
    same(migrate.run(status=2).paths("failed", "suspends"), {"auth/approle/"})
    same(logins(target), EXPECTED | {"free": "denied", "machine": f"staff,{HOLD}"})

    enforce(target, "push", ["phone"], **targets | {"identity_entity_ids": [id_of(target, "entity", "free")]})
    migrate.run()
    same(logins(target), EXPECTED | {"free": "push", "machine": "push,staff"})

    # Tenure rejects this name.
    enforce(source, "x" * 129, ["phone"], identity_group_ids=[id_of(source, "group", "red")])
    same(migrate.run(status=2).paths("failed", "HTTP 400"), {f"{ENFORCEMENTS}/{'x' * 129}"})
    same(logins(target)["bob"], "denied")
    source.call("DELETE", f"{ENFORCEMENTS}/{'x' * 129}")


def check_deletions(migrate: Migrate, source: DevServer, target: DevServer) -> None:
    before = methods(target)
    for path in (f"{ENFORCEMENTS}/cat", f"{METHODS}/{methods(source)['']}", "sys/auth/userpass"):
        source.call("DELETE", path)
    enforce(source, "passwords", ["phone"], auth_method_accessors=[accessor(source, "approle")])

    same(migrate.run("-prune").document["pruned"], 1)
    same((logins(target)["cat"], methods(target)), ("token", before))
    covered = data(target, f"{ENFORCEMENTS}/passwords")["auth_method_accessors"]
    same(set(covered), {accessor(target, "approle"), accessor(target, "userpass")})


def check_retention(migrate: Migrate, source: DevServer, target: DevServer) -> None:
    # The interruption comes after ann has left her group, and before she is a direct target.
    source.call("DELETE", "identity/entity/name/ann")
    migrate.kill_after(writes=0, prefix=f"{ENFORCEMENTS}/staff")
    same(predicted_run(migrate).paths("differs", id_of(target, "entity", "ann")), {f"{ENFORCEMENTS}/staff"})
    same((migrate.run().total("updated"), logins(target)["ann"]), (0, "staff"))

    # The source accepts only mounted types.
    for method in ("userpass", "kubernetes"):
        source.call("POST", f"sys/auth/spare-{method}", {"type": method})
    enforce(source, "types", ["phone"], auth_method_types=["userpass", "kubernetes"])
    migrate.run()
    enforce(source, "types", ["phone"], auth_method_types=["kubernetes"])
    assert "auth/spare-kubernetes/" not in migrate.run().paths("differs", "suspended")

    deleted = {f"{ENFORCEMENTS}/passwords", f"{ENFORCEMENTS}/types"}
    for path in deleted:
        source.call("DELETE", path)
    assert deleted <= migrate.run("-prune").paths("differs", "deleted on the source")

    password = {"password": "set in Tenure"}
    target.call("POST", "auth/userpass/users/newcomer/password", password)
    same(outcome(*target.request("POST", "auth/userpass/login/newcomer", password)), "passwords,types")


def main(binary: str, kind: str, source_binary: str) -> None:
    with contextlib.ExitStack() as stack:
        home = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="tenure-migrate-")))
        for name in ("source", "target"):
            (home / name).mkdir()
        source = stack.enter_context(dev_server(source_binary, home / "source"))
        target = stack.enter_context(dev_server(binary, home / "target"))

        write_identities(source)
        write_mfa(source)
        token = source.call("POST", "auth/token/create", {"policies": ["read-only"]})["auth"]["client_token"]
        migrate = Migrate(binary, home, source, token, target)
        migrate.secrets += (MACHINE_ROLE_ID,)

        with stage(f"{kind}: unreadable enforcements and excluded aliases withhold logins"):
            check_incomplete_runs(migrate, source, target)
        with stage("the same logins need MFA"):
            check_copy(migrate, source, target)
        with stage("reruns and an interruption keep enforcements and enrollments"):
            check_reruns(migrate, source, target, home)
        with stage("unreadable enforcements and a failed suspension change no identity"):
            check_blocked_updates(migrate, source, target)
        with stage("enforcements that cannot be copied"):
            check_withholding(migrate, source, target)
        with stage("deletions on the source"):
            check_deletions(migrate, source, target)
        with stage("entities and auth methods that only Tenure has keep their MFA"):
            check_retention(migrate, source, target)


if __name__ == "__main__":
    main(*sys.argv[1:])
