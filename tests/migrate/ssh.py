"""Migrates an ssh engine, imports its CA key, and compares the certificates that a user can get.

Usage: ssh.py TENURE_BINARY SOURCE SOURCE_BINARY
"""

import contextlib
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import Any

import content
import hvac
from command import Migrate
from launcher import DevServer, dev_server

USER = {"key_type": "ca", "allow_user_certificates": True}
REQUESTS: list[tuple[str, dict[str, Any]]] = [
    ("self", {}),
    ("self", {"valid_principals": "guest"}),
    ("self", {"valid_principals": "root"}),
    ("self", {"extensions": {"permit-port-forwarding": ""}}),
    ("old", {"valid_principals": "backup"}),
]


def write_source(source: DevServer, key: Path) -> None:
    source.call("POST", "sys/auth/userpass", {"type": "userpass"})
    source.call("POST", "sys/policies/acl/sign", {"policy": 'path "ssh/sign/*" { capabilities = ["update"] }'})
    source.call("POST", "sys/policies/acl/read-only", {"policy": content.READ_ONLY})
    source.call("POST", "auth/userpass/users/ann", {"password": "secret", "token_policies": ["sign"]})
    for mount in ("ssh", "ssh-empty"):
        source.call("POST", f"sys/mounts/{mount}", {"type": "ssh"})
    name = "{{identity.entity.aliases." + source.call("GET", "sys/auth")["data"]["userpass/"]["accessor"] + ".name}}"
    roles: dict[str, dict[str, Any]] = {
        "self": {
            **USER, "allowed_users": f"guest,{name}", "allowed_users_template": True, "default_user": name,
            "default_user_template": True, "default_extensions": {"permit-pty": "", "login@example.com": name},
            "default_extensions_template": True, "allowed_user_key_lengths": {"rsa": 2048}, "ttl": "5m",
        },
        "old": {
            **USER, "allowed_users": "backup", "algorithm_signer": "ssh-rsa",
            "default_critical_options": {"force-command": "backup"},
        },
        "otp": {"key_type": "otp", "default_user": "ann", "cidr_list": "127.0.0.0/8"},
    }
    for role, fields in roles.items():
        source.call("POST", f"ssh/roles/{role}", fields)
    import_ca(source, key)


def import_ca(server: DevServer, key: Path) -> None:
    pair = {"private_key": key.read_text(), "public_key": key.with_suffix(".pub").read_text()}
    server.call("POST", "ssh/config/ca", pair)


def certificates(server: DevServer, key: Path) -> list[list[str] | None]:
    """Returns the CA, principals and options of each certificate, or None if the request is rejected."""
    client = hvac.Client(server.address)
    client.auth.userpass.login("ann", "secret")
    found: list[list[str] | None] = []
    for role, fields in REQUESTS:
        try:
            response = client.write_data(f"ssh/sign/{role}", data={"public_key": key.with_suffix(".pub").read_text(), **fields})
        except hvac.exceptions.InvalidRequest:
            found.append(None)
            continue
        text = subprocess.check_output(["ssh-keygen", "-Lf", "-"], input=response["data"]["signed_key"], text=True)
        lines = [line.partition("(using")[0].strip() for line in text.splitlines()]
        found.append([line for line in lines if not line.startswith(("Serial:", "Valid:"))])
    return found


def main(binary: str, kind: str, source_binary: str) -> None:
    with contextlib.ExitStack() as stack:
        home = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="tenure-migrate-")))
        key = home / "ca"
        subprocess.run(["ssh-keygen", "-q", "-t", "rsa", "-b", "2048", "-N", "", "-f", key], check=True)
        for name in ("source", "target"):
            (home / name).mkdir()
        source = stack.enter_context(dev_server(source_binary, home / "source"))
        target = stack.enter_context(dev_server(binary, home / "target"))
        write_source(source, key)
        before = certificates(source, key)
        assert [bool(found) for found in before] == [True, True, False, False, True], before
        token = source.call("POST", "auth/token/create", {"policies": ["read-only"]})["auth"]["client_token"]
        migrate = Migrate(binary, home, source, token, target)

        for report in (migrate.run("-dry-run"), migrate.run()):
            assert report.paths("not_copied", "SSH CA") == {"ssh/config/ca"}, report.document
            assert report.paths("not_copied", "one-time") == {"ssh/roles/otp"}
            assert report.paths("differs", "SHA-1") == {"ssh/roles/old"}
            assert report.paths("differs", "default_critical_options") == {"ssh/roles/old"}
            assert report.paths("differs", "comma") == ({"ssh/roles/self"} if kind == "vault" else set())
        import_ca(target, key)
        target.call("POST", "auth/userpass/users/ann/password", {"password": "secret"})
        after = certificates(target, key)
        assert after == before, f"{before}\n{after}"
        report = migrate.run()
        assert (report.total("created"), report.total("updated")) == (0, 0), report.document["counts"]
        assert not report.paths("not_copied", "SSH CA")
    print(f"ok   {kind}: ssh roles and certificates")


if __name__ == "__main__":
    main(*sys.argv[1:])
