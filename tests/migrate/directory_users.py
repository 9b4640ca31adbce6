"""Migrates one server whose LDAP users get secrets, SSH certificates and identity tokens. Follows the
report's remedies, and compares what each user can do before and after.

Usage: directory_users.py TENURE_BINARY VAULT_BINARY
"""

import base64
import contextlib
import json
import subprocess
import sys
import tempfile
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Any

import content
import hvac
from command import Migrate
from directory import PASSWORD, SERVICE_PASSWORD, Directory, directory
from launcher import DevServer, dev_server
from mount import Mount, expect

USERS = ("ann", "bob", "loner")
# The path that each policy allows. LDAP mappings grant dev and ops, and an external group grants caller.
POLICIES = {"dev": "ssh/sign/self", "ops": "secret/data/ops", "caller": "identity/oidc/token/billing"}


def write_source(source: DevServer, ldap: Directory) -> None:
    for name, path in POLICIES.items():
        policy = f'path "{path}" {{ capabilities = ["read", "update"] }}'
        source.call("POST", f"sys/policies/acl/{name}", {"policy": policy})
    source.call("POST", "sys/policies/acl/read-only", {"policy": content.READ_ONLY})
    content.put(source, "ops")
    mount = Mount(source, ldap.config(), "Dev", "ops", path="ldap")
    mount.add_external_group("R&D/Lab", "caller")
    name = "{{identity.entity.aliases." + mount.accessor + ".name}}"

    source.call("POST", "sys/mounts/ssh", {"type": "ssh"})
    source.call("POST", "ssh/config/ca", {"key_type": "ed25519"})
    role = {"key_type": "ca", "allow_user_certificates": True, "default_extensions": {"permit-pty": ""}}
    source.call("POST", "ssh/roles/self", role | {"allowed_users": name, "allowed_users_template": True})

    source.call("POST", "identity/oidc/key/services", {"algorithm": "ES256", "allowed_client_ids": "billing"})
    template = '{"user": ' + name + ', "groups": {{identity.entity.groups.names}} }'
    source.call("POST", "identity/oidc/role/billing", {"key": "services", "client_id": "billing", "template": template})


def secret(client: hvac.Client) -> object:
    return client.read("secret/data/ops")["data"]["data"]


def certificate(client: hvac.Client, key: str, principal: str) -> object:
    """Returns the key ID, principals and options of a new certificate."""
    response = client.write_data("ssh/sign/self", data={"public_key": key, "valid_principals": principal})
    text = subprocess.check_output(["ssh-keygen", "-Lf", "-"], input=response["data"]["signed_key"], text=True)
    return [line for line in map(str.strip, text.splitlines()) if not line.startswith(("Serial:", "Valid:", "Signing CA:"))]


def identity_token(client: hvac.Client, server: DevServer) -> object:
    """Returns the claims of a new token, which the server that issued it must accept."""
    token = client.read("identity/oidc/token/billing")["data"]["token"]
    expect(server.call("POST", "identity/oidc/introspect", {"token": token})["active"], True)
    claims = json.loads(base64.urlsafe_b64decode(token.split(".")[1] + "=="))
    return [claims[name] for name in ("aud", "user", "groups")], claims["exp"] - claims["iat"]


def access(server: DevServer, key: str) -> dict[str, dict[str, Any]]:
    """Returns the result of each action that succeeds, by user."""
    found: dict[str, dict[str, Any]] = {}
    for user in USERS:
        client = hvac.Client(server.address)
        client.auth.ldap.login(user, PASSWORD)
        actions: dict[str, Callable[[], object]] = {f"ssh {name}": partial(certificate, client, key, name) for name in ("ann", "Bob", "root")}
        actions |= {"secret": partial(secret, client), "token": partial(identity_token, client, server)}
        found[user] = {}
        for name, action in actions.items():
            with contextlib.suppress(hvac.exceptions.Forbidden, hvac.exceptions.InvalidRequest):
                found[user][name] = action()
    return found


def main(binary: str, vault: str) -> None:
    with contextlib.ExitStack() as stack:
        home = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="tenure-migrate-")))
        subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", home / "key"], check=True)
        key = (home / "key.pub").read_text()
        for name in ("source", "target"):
            (home / name).mkdir()
        ldap = stack.enter_context(directory(home / "ldap"))
        source = stack.enter_context(dev_server(vault, home / "source"))
        target = stack.enter_context(dev_server(binary, home / "target"))
        write_source(source, ldap)
        before = access(source, key)
        allowed = {user: set(results) for user, results in before.items()}
        expect(allowed, {"ann": {"ssh ann", "secret"}, "bob": {"ssh Bob", "token"}, "loner": set()})
        token = source.call("POST", "auth/token/create", {"policies": ["read-only"]})["auth"]["client_token"]
        migrate = Migrate(binary, home, source, token, target)

        for report in (migrate.run("-dry-run"), migrate.run()):
            expect(report.paths("not_copied", "bindpass"), {"auth/ldap/config"})
            expect(report.paths("not_copied", "SSH CA"), {"ssh/config/ca"})
            expect(report.paths("not_copied", "signs its tokens"), {"identity/oidc/role/billing"})
        target.call("POST", "auth/ldap/config", {"bindpass": SERVICE_PASSWORD})
        target.call("POST", "ssh/config/ca", {"key_type": "ed25519"})
        expect(access(target, key), before)
        # Catching up must not undo those two steps.
        report = migrate.run()
        expect((report.total("created"), report.total("updated")), (0, 0))
        expect(access(target, key), before)
    print("ok   vault: LDAP users get the same secrets, SSH certificates and identity tokens")


if __name__ == "__main__":
    main(*sys.argv[1:])
