"""Migrates identity tokens from Vault, and compares the tokens that a user gets. Then exports them.

Usage: migrate.py TENURE_BINARY VAULT_BINARY
"""

import os
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import Any

import content
import hvac
import jwt
from command import Migrate
from issuer import Issuer, start
from launcher import ROOT_TOKEN, DevServer, check

ROLES = ("billing", "generated", "denied")


def tokens(server: DevServer) -> list[Any]:
    """Returns the algorithm, TTL and claims of ann's token for each role, or None if she gets none."""
    client = hvac.Client(server.address)
    client.auth.userpass.login("ann", "p")
    found: list[Any] = []
    for role in ROLES:
        try:
            token = client.secrets.identity.generate_signed_id_token(role)["data"]["token"]
        except hvac.exceptions.InvalidRequest:
            found.append(None)
            continue
        claims = jwt.decode(token, options={"verify_signature": False})
        del claims["sub"]
        found.append((jwt.get_unverified_header(token)["alg"], claims.pop("exp") - claims.pop("iat"), claims))
    return found


def tenure(binary: str, server: DevServer, *arguments: str | Path) -> None:
    environment = os.environ | {"TENURE_ADDR": server.address, "TENURE_TOKEN": ROOT_TOKEN}
    result = subprocess.run([binary, *arguments], env=environment, capture_output=True, text=True)
    check(result.returncode == 0, f"{arguments}: {result.stdout}{result.stderr}")


def check_export(binary: str, source: DevServer, home: Path, expected: list[Any]) -> None:
    files, empty = home / "export", home / "empty.hcl"
    tenure(binary, source, "export", files)
    tenure(binary, source, "plan", "-prune", files)
    users = files / "auth-userpass.hcl"
    users.write_text('auth "userpass" {\n  type = "userpass"\n}\n')
    with start(binary) as copy:
        tenure(binary, copy, "apply", files)
        tenure(binary, copy, "plan", "-prune", files)
        copy.call("POST", "auth/userpass/users/ann", {"password": "p", "token_policies": "caller"})
        check(tokens(copy) == expected, tokens(copy))
        empty.write_text('resource "identity/oidc/config" {}\n')
        keys = [f"-delete=identity/oidc/key/{name}" for name in ("services", "closed")]
        tenure(binary, copy, "apply", "-prune", "-delete=auth/userpass", "-delete=secret", *keys, empty)
        check(copy.call("GET", "identity/oidc/key?list=true")["data"]["keys"] == ["default"], "keys remain")
    print("ok   export, apply and prune")


def main(binary: str, vault: str) -> None:
    with tempfile.TemporaryDirectory() as home, start(vault) as source, start(binary) as target:
        issuer = Issuer(source)
        template = '{"user": {{identity.entity.aliases.' + issuer.accessor + '.name}}, "in": {{identity.entity.groups.names}} }'
        issuer.write("config", issuer="https://secrets.test")
        issuer.write("key/default", rotation_period="12h")
        issuer.write("key/services", algorithm="ES384", allowed_client_ids="billing", verification_ttl="48h")
        issuer.write("key/closed", algorithm="EdDSA")
        issuer.write("role/billing", key="services", client_id="billing", ttl="36h", template=template)
        issuer.write("role/generated", key="default")
        issuer.write("role/denied", key="closed", ttl=60)
        before = tokens(source)
        check([bool(token) for token in before] == [True, True, False], before)
        source.call("POST", "sys/policies/acl/read-only", {"policy": content.READ_ONLY})
        token = source.call("POST", "auth/token/create", {"policies": ["read-only"]})["auth"]["client_token"]
        migrate = Migrate(binary, Path(home), source, token, target)
        for report in (migrate.run("-dry-run"), migrate.run()):
            check(report.paths("not_copied", "signs") == {f"identity/oidc/role/{name}" for name in ROLES}, report.document)
            check(report.paths("differs", "issuer") == {"identity/oidc/config"}, report.document)
        target.call("POST", "auth/userpass/users/ann/password", {"password": "p"})
        check(tokens(target) == before, (before, tokens(target)))
        check(target.call("GET", "identity/oidc/key/default")["data"]["rotation_period"] == 43200, "the default key")
        report = migrate.run()
        check((report.total("created"), report.total("updated")) == (0, 0), report.document["counts"])
        print("ok   a migrated user gets the same claims")
        check_export(binary, target, Path(home), before)


if __name__ == "__main__":
    main(*sys.argv[1:])
