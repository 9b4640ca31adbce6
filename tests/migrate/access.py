"""Checks that a migration never widens access unreported, and that a dry run predicts its failures.

Usage: access.py TENURE_BINARY SOURCE SOURCE_BINARY
"""

import base64
import contextlib
import json
import os
import sys
import tempfile
from pathlib import Path
from typing import Any

from application import ROLE_ID
from command import Migrate, Report
from content import MARKER, READ_ONLY
from cryptography.hazmat.primitives import hashes, keywrap, serialization
from cryptography.hazmat.primitives.asymmetric import ed25519, padding, rsa
from launcher import DevServer, dev_server
from main import data, same, stage

KEY = ed25519.Ed25519PrivateKey.generate()
ADDRESSES = {
    "pairs": "host=127.0.0.1 port=1 user={{username}} password={{password}} dbname=app sslmode=disable",
    "query": "postgresql://127.0.0.1:1/app?user={{username}}@srv&password={{password}}&sslmode=disable",
}
XML = {"xml": "<a>&</a>" * 56000}


def rule(path: str, capability: str = "read") -> str:
    return f'path "secret/data/{path}" {{ capabilities = ["{capability}"] }}\n'


def write_policy(server: DevServer, name: str, text: str, **options: bool) -> None:
    server.call("POST", f"sys/policies/acl/{name}", {"policy": text, **options})


def accessor(server: DevServer, method: str) -> str:
    return str(data(server, "sys/auth")[f"{method}/"]["accessor"])


def write_entity(server: DevServer, name: str, aliases: dict[str, str], **fields: Any) -> str:
    entity = str(server.call("POST", "identity/entity", {"name": name, **fields})["data"]["id"])
    for method, alias in aliases.items():
        body = {"name": alias, "mount_accessor": accessor(server, method), "canonical_id": entity}
        server.call("POST", "identity/entity-alias", body)
    return entity


def write_user(server: DevServer, name: str, policies: str = "") -> None:
    server.call("POST", f"auth/userpass/users/{name}", {"password": MARKER, "token_policies": policies})


def log_in(server: DevServer, user: str) -> str | None:
    """Returns a token, or None if the login is denied. It sets the password of an existing user."""
    if server.request("GET", f"auth/userpass/users/{user}")[0] == 200:
        server.call("POST", f"auth/userpass/users/{user}/password", {"password": MARKER})
    status, response = server.request("POST", f"auth/userpass/login/{user}", {"password": MARKER})
    assert status in (200, 400, 403), response
    return str(response["auth"]["client_token"]) if status == 200 else None


def write_sso(source: DevServer) -> None:
    source.call("POST", "sys/auth/sso", {"type": "jwt", "description": "Staff\n"})
    pem = KEY.public_key().public_bytes(serialization.Encoding.PEM, serialization.PublicFormat.SubjectPublicKeyInfo)
    source.call("POST", "auth/sso/config", {"jwt_validation_pubkeys": [pem.decode()], "jwt_supported_algs": ["EdDSA"]})
    role = {"role_type": "jwt", "user_claim": "email", "bound_audiences": ["tenure"], "groups_claim": "groups"}
    source.call("POST", "auth/sso/role/staff", role)


def sso_status(server: DevServer, email: str, groups: list[str]) -> int:
    return sso_login(server, email, groups)[0]


def sso_login(server: DevServer, email: str, groups: list[str]) -> tuple[int, Any]:
    def encode(part: bytes) -> bytes:
        return base64.urlsafe_b64encode(part).rstrip(b"=")

    claims = {"aud": "tenure", "email": email, "groups": groups, "nbf": 1, "iat": 1, "exp": 4_000_000_000}
    signed = b".".join(encode(json.dumps(part).encode()) for part in ({"alg": "EdDSA"}, claims))
    token = (signed + b"." + encode(KEY.sign(signed))).decode()
    return server.request("POST", "auth/sso/login", {"role": "staff", "jwt": token})


def readable(server: DevServer, user: str, *paths: str) -> list[str]:
    """Returns the secrets that the server itself lets a user read."""
    body = {"token": log_in(server, user), "paths": [f"secret/data/{path}" for path in paths]}
    granted = server.call("POST", "sys/capabilities", body)["data"]
    return [path for path in paths if "read" in granted[f"secret/data/{path}"]]


def access_findings(report: Report) -> set[tuple[str, str, str]]:
    findings = [f for f in report.document["findings"] if f["level"].endswith("_access")]
    return {(f["level"], path, f["problem"]) for f in findings for path in f["paths"]}


def predicted_run(migrate: Migrate, *flags: str, status: int = 0) -> Report:
    """Runs a dry run and a real run, which must report the same failures and the same access."""
    planned, report = migrate.run("-dry-run", *flags, status=status), migrate.run(*flags, status=status)
    same(planned.paths("failed"), report.paths("failed"), "predicted failures")
    same(access_findings(planned), access_findings(report), "predicted access")
    return report


def check_same_behavior(migrate: Migrate, source: DevServer, target: DevServer, kind: str) -> None:
    source.call("POST", "sys/auth/userpass", {"type": "userpass"})
    write_sso(source)
    options = {"allow_slashes_in_identity_templates": True} if kind == "openbao" else {}
    write_policy(source, "reviewer", rule("reviews/*") + rule("reviews/{{identity.entity.metadata.unit}}/*", "deny"), **options)
    write_policy(source, "home", rule("home/{{identity.entity.aliases." + accessor(source, "userpass") + ".name}}"))
    write_policy(source, "everything", rule("*"))
    aliases = {"userpass": "Ann.Lee", "sso": "ann@corp.test"}
    write_entity(source, "ann", aliases, policies=["reviewer", "home"], metadata={"unit": "eu/pay"})
    write_user(source, "ann.lee")
    write_entity(source, "/former/eve", {"sso": "eve@corp.test"}, disabled=True)
    source.call("POST", "identity/group", {"name": "/engineering/platform", "policies": ["home"]})
    source.call("POST", "secret/data/config", {"data": XML})
    source.call("POST", "sys/mounts/database", {"type": "database"})
    for name, url in ADDRESSES.items():
        connection = {"plugin_name": "postgresql-database-plugin", "username": "old", "password": MARKER}
        source.call("POST", f"database/config/{name}", {**connection, "connection_url": url, "verify_connection": False})
    source.call("POST", "sys/mounts/transit", {"type": "transit"})
    source.call("POST", "transit/keys/daily", {"exportable": True})
    # More versions than Tenure exports at once. That is slow, so one source is enough.
    rotations = 500 if kind == "vault" else 1
    for _ in range(rotations):
        source.call("POST", "transit/keys/daily/rotate", {})

    report = predicted_run(migrate)
    same((report.document["verified"], report.document["access_compared"]), (True, 4))
    for server in (source, target):
        paths = ("reviews/eu/pay/a", "reviews/us/a", "home/Ann.Lee", "home/ann.lee")
        same(readable(server, "ann.lee", *paths), ["reviews/us/a", "home/Ann.Lee"])
        same([sso_status(server, email, []) == 200 for email in ("EVE@corp.test", "ANN@corp.test")], [False, True])
    same(target.call("POST", "identity/lookup/group", {"name": "/engineering/platform"})["data"]["policies"], ["home"])
    same(data(target, "sys/auth")["sso/"]["description"], "Staff\n")
    same(data(target, "secret/data/config")["data"] == XML, True)
    same(data(target, "transit/keys/daily")["latest_version"], rotations + 1)
    for name, url in ADDRESSES.items():
        details = data(target, f"database/config/{name}")["connection_details"]
        same((details["username"], details["connection_url"]), ("old", url))


def check_overwrite_and_leftovers(migrate: Migrate, source: DevServer, target: DevServer) -> None:
    target.call("POST", "database/config/pairs", {"username": "new", "password": MARKER, "verify_connection": False})
    source.call("POST", "database/config/pairs", {"allowed_roles": ["app"], "verify_connection": False})
    for server in (source, target):
        server.call("POST", "secret/data/contested", {"data": {"owner": server.address}})
    source.call("DELETE", "secret/metadata/config")
    source.call("POST", "transit/keys/daily/config", {"deletion_allowed": True})
    source.call("DELETE", "transit/keys/daily")
    source.call("POST", "sys/config/auditing/request-headers/x-ticket", {"hmac": False})
    source.call("POST", "sys/mounts/pki", {"type": "pki"})
    source.call("POST", "pki/config/cluster", {"path": f"{source.address}/v1/pki"})
    source.call("POST", "pki/config/acme", {"enabled": True})

    report = migrate.run("-prune", "-overwrite-path=database", status=2)
    same(report.paths("failed"), {"secret/contested"})
    connection = data(target, "database/config/pairs")
    same((connection["connection_details"]["username"], connection["allowed_roles"]), ("new", ["app"]))
    same(target.request("GET", "secret/metadata/config")[0], 404)
    same(report.paths("differs", "deleted on the source"), {"transit/keys/daily"})
    same({"pki/config/acme", "sys/config/auditing/request-headers/x-ticket"} - report.paths("not_copied"), set())
    same(report.paths("not_copied", "ACME settings"), {"pki/config/acme"})
    same(data(target, "pki/config/acme")["enabled"], False)
    migrate.run("-overwrite")


def check_rejections(migrate: Migrate, source: DevServer, target: DevServer) -> None:
    """Tenure rejects a denial with an unknown template, an entity with too many policies, and a long path."""
    restriction = rule("production", "deny")
    rejected = restriction + rule("{{identity.unknown}}", "deny")
    write_policy(source, "no-production", rejected)
    write_policy(source, "old", restriction)
    write_user(source, "direct", "everything,no-production")
    write_user(source, "later", "everything,old")
    for name in ("member", "too-large"):
        write_user(source, name, "everything")
    member = write_entity(source, "member", {"userpass": "member"})
    inner = source.call("POST", "identity/group", {"name": "inner", "member_entity_ids": [member]})["data"]["id"]
    source.call("POST", "identity/group", {"name": "outer", "member_group_ids": [inner], "policies": ["no-production"]})
    # One string, because OpenBao limits the number of strings in a request.
    too_many = ",".join(["old", *(f"p{n}" for n in range(2048))])
    write_entity(source, "too-large", {"userpass": "too-large"}, policies=too_many)
    source.call("POST", "auth/token/roles/ci", {"allowed_policies": ["everything", "old"]})
    source.call("POST", "sys/auth/approle", {"type": "approle"})
    source.call("POST", "auth/approle/role/app", {"role_id": ROLE_ID, "token_policies": ["everything", "old"]})
    source.call("POST", "secret/data/" + "x" * 300, {"data": {"a": MARKER}})

    failed = {
        "sys/policies/acl/no-production", "auth/userpass/users/direct", "identity/entity/name/member",
        "identity/entity/name/too-large", "secret/" + "x" * 300,
    }
    same(predicted_run(migrate, status=2).paths("failed"), failed)
    same([log_in(target, name) for name in ("direct", "member", "too-large")], [None] * 3)
    same(readable(target, "later", "staging", "production"), ["staging"])
    login = {"role_id": ROLE_ID, **target.call("POST", "auth/approle/role/app/secret-id", {})["data"]}

    # An update that is rejected takes the earlier copies out of use.
    write_policy(source, "old", rejected + rule("staging", "deny"))
    failed |= {"sys/policies/acl/old", "auth/userpass/users/later", "auth/token/roles/ci", "auth/approle/role/app"}
    same(predicted_run(migrate, status=2).paths("failed"), failed)
    same([log_in(target, name) for name in ("later", "member", "too-large")], [None] * 3)
    same(target.request("GET", "auth/token/roles/ci")[0], 404)
    assert target.request("POST", "auth/approle/login", login)[0] in (400, 403)

    for name in ("old", "no-production"):
        write_policy(source, name, restriction)
    source.call("POST", "identity/entity/name/too-large", {"policies": ["old"]})
    source.call("DELETE", "secret/metadata/" + "x" * 300)
    assert migrate.run().document["verified"]
    same(target.call("POST", "auth/approle/login", login)["auth"]["policies"], ["default", "everything", "old"])
    for name in ("direct", "later", "member", "too-large"):
        same(readable(target, name, "staging", "production"), ["staging"], name)


def check_differences(migrate: Migrate, source: DevServer, target: DevServer) -> None:
    group = {"name": "contractors", "type": "external", "policies": ["no-production"]}
    group_id = source.call("POST", "identity/group", group)["data"]["id"]
    alias = {"name": "contractors", "mount_accessor": accessor(source, "sso"), "canonical_id": group_id}
    source.call("POST", "identity/group-alias", alias)
    write_user(source, "dan", "everything")
    write_entity(source, "dan", {"userpass": "dan", "sso": "dan@corp.test"})
    write_entity(source, "sso-only", {"sso": "sue@corp.test"}, policies=["everything"])
    for email in ("dan@corp.test", "sue@corp.test"):
        same(sso_status(source, email, ["contractors"]), 200)
    write_policy(source, "own", rule("user-{{identity.entity.id}}"))
    folder = "user-" + write_entity(source, "owner", {}, policies=["own"])
    write_entity(source, "owns-nothing", {}, policies=["own"])
    source.call("POST", f"secret/data/{folder}", {"data": {"a": MARKER}})

    report = predicted_run(migrate, status=2)
    gain = ("more_access", "identity/entity/name/dan", "Its tokens from auth/userpass/ gain read on secret/data/production.")
    loss = ("different_access", "identity/entity/name/owner", f"Its tokens lose read on secret/data/{folder}.")
    same(access_findings(report), {gain, loss})
    same([readable(server, "dan", "production") for server in (source, target)], [[], ["production"]])
    same(report.paths("not_copied", "external group"), {"identity/group/name/contractors"})
    same(report.paths("differs", "contains an entity"), {f"secret/{folder}"})

    same(sso_status(target, "dan@corp.test", ["contractors"]), 200)
    target.call("POST", "auth/userpass/users/later", {"token_policies": ["old"]})
    report = migrate.run()
    role_loss = ("different_access", "auth/userpass/users/later", "Its tokens lose read on secret/data/*.")
    same({finding for finding in access_findings(report) if "from" not in finding[2]}, {loss, role_loss})
    assert not report.document["verified"]


def check_unhonored_and_unverified(migrate: Migrate, source: DevServer) -> None:
    write_policy(source, "approved", 'path "secret/data/a" {\n capabilities = ["read"]\n mfa_methods = ["phone"]\n}')
    same(predicted_run(migrate).paths("different_access", "does not honor"), {"sys/policies/acl/approved"})

    write_policy(source, "team", rule("{{identity.entity.metadata.team}}"))
    write_entity(source, "starred", {}, policies=["team"], metadata={"team": "a*"})
    same(predicted_run(migrate, status=2).paths("unverified_access"), {"identity/entity/name/starred"})
    migrate.run("-exclude=identity/entity/name/starred")

    for path in ("identity/entity/name/starred", "sys/policies/acl/team", "sys/policies/acl/approved"):
        source.call("DELETE", path)
    assert migrate.run("-prune").document["verified"]


def check_imported_keys(migrate: Migrate, source: DevServer, target: DevServer) -> None:
    source.call("POST", "sys/mounts/imported", {"type": "transit"})
    wrapping_key = serialization.load_pem_public_key(data(source, "imported/wrapping_key")["public_key"].encode())
    assert isinstance(wrapping_key, rsa.RSAPublicKey)
    ephemeral = os.urandom(32)
    wrapped = wrapping_key.encrypt(ephemeral, padding.OAEP(padding.MGF1(hashes.SHA256()), hashes.SHA256(), None))
    wrapped += keywrap.aes_key_wrap_with_padding(ephemeral, os.urandom(32))

    key = {"ciphertext": base64.b64encode(wrapped).decode(), "type": "aes256-gcm96", "exportable": True}
    source.call("POST", "imported/keys/fixed/import", key)
    source.call("POST", "imported/keys/rotating/import", {**key, "allow_rotation": True})

    def check_copies(*flags: str, lost: set[str]) -> None:
        same(migrate.run(*flags).paths("differs", "refuses to rotate"), lost)
        same(data(target, "imported/keys/fixed")["imported_key_allow_rotation"], bool(lost))
        same(data(target, "imported/keys/rotating")["imported_key_allow_rotation"], True)

    check_copies(lost=set())

    # A copy from before cluster version 10 lacks the restriction until it is overwritten.
    for server in (source, target):
        server.call("POST", "imported/keys/fixed/config", {"allow_plaintext_backup": True})
    backup = json.loads(base64.b64decode(data(target, "imported/backup/fixed")["backup"]))
    backup["policy"]["AllowImportedKeyRotation"] = True
    encoded = base64.b64encode(json.dumps(backup).encode()).decode()
    target.call("POST", "imported/restore/fixed", {"backup": encoded, "force": True})
    check_copies(lost={"imported/keys/fixed"})
    check_copies("-overwrite-path=imported/keys/fixed", lost=set())


def main(binary: str, kind: str, source_binary: str) -> None:
    with contextlib.ExitStack() as stack:
        home = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="tenure-migrate-")))
        for name in ("source", "target", "tmp"):
            (home / name).mkdir()
        source = stack.enter_context(dev_server(source_binary, home / "source"))
        target = stack.enter_context(dev_server(binary, home / "target"))
        write_policy(source, "read-only", READ_ONLY)
        token = source.call("POST", "auth/token/create", {"policies": ["read-only"]})["auth"]["client_token"]
        migrate = Migrate(binary, home, source, token, target)
        migrate.environment["TMPDIR"] = str(home / "tmp")
        with stage(f"{kind}: copies behave like their originals"):
            check_same_behavior(migrate, source, target, kind)
        with stage("overwriting, and what stays behind"):
            check_overwrite_and_leftovers(migrate, source, target)
        with stage("rejections leave no weaker copy"):
            check_rejections(migrate, source, target)
        with stage("rules that are not honored, and access that cannot be compared"):
            check_unhonored_and_unverified(migrate, source)
            check_imported_keys(migrate, source, target)
        with stage("differences in access"):
            check_differences(migrate, source, target)
        same(list((home / "tmp").iterdir()), [], "files of the dry runs")


if __name__ == "__main__":
    main(sys.argv[1], sys.argv[2], sys.argv[3])
