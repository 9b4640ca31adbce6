"""Checks that no request or identity value widens one of Tenure's ssh roles.

Usage: check.py TENURE_BINARY
"""

import itertools
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import Any

from compare import ANN, Engine
from launcher import check, dev_server

TEMPLATE = "{{identity.entity.metadata.v}}"
TEMPLATED_ROLES: list[tuple[str, dict[str, Any]]] = [
    ("user", {"allowed_users": f"guest,{TEMPLATE}", "allowed_users_template": True}),
    ("host", {"allowed_domains": TEMPLATE, "allowed_domains_template": True, "allow_bare_domains": True}),
]
TEMPLATED_DEFAULT = {"allowed_users": "*", "default_user": TEMPLATE, "default_user_template": True}


def expect(result: Any, is_signed: bool, case: object) -> None:
    check(isinstance(result, dict) if is_signed else result == "error", f"{case!r}: {result}")


def principals(engine: Engine) -> None:
    engine.role(allowed_users="*", default_user="ann", allow_empty_principals=True)
    for names in ("ann", " ", ",", "ann\nroot"):
        expect(engine.sign(valid_principals=names), names == "ann", names)

    engine.role(allowed_users="*", default_user=" ", allow_empty_principals=True)
    for names in (None, ""):
        expect(engine.sign(valid_principals=names), False, names)

    engine.role(allowed_domains="example.com", allow_subdomains=True)
    for name in ("a.example.com", ".example.com"):
        expect(engine.sign(cert_type="host", valid_principals=name), name == "a.example.com", name)


def default_options(engine: Engine) -> None:
    for allowed, sent in [("", {"a": ""}), ("a", {}), ("a", {"a": ""}), ("A", {"A": ""}), ("a,*", {"a": ""})]:
        engine.role(**ANN, allowed_critical_options=allowed, default_critical_options={"required": "1"})
        result = engine.sign(critical_options=sent)
        check("required" in result["signed_key"], f"{allowed} {sent}: {result}")


def generated_keys(engine: Engine) -> None:
    engine.role(**ANN, allowed_user_key_lengths={"ec": 384, "ed25519": 0, "rsa": 2048})
    for key_type, bits, is_allowed in [
        ("ec", 384, True),
        ("ec", 0, False),
        ("ecdsa-sha2-nistp384", 0, True),
        ("ed25519", 0, True),
        ("rsa", 2048, True),
        ("rsa", 3072, False),
    ]:
        result = engine.send("POST", "issue/r", {"key_type": key_type, "key_bits": bits})
        expect(result, is_allowed, (key_type, bits))


def templates_without_an_entity(engine: Engine) -> None:
    for cert_type, role in TEMPLATED_ROLES:
        engine.role(**role)
        expect(engine.sign(cert_type=cert_type, valid_principals=TEMPLATE), False, role)

    engine.role(**TEMPLATED_DEFAULT)
    expect(engine.sign(), False, "the default user")
    expect(engine.sign(valid_principals="ann"), True, "a named user")


def template_values(engine: Engine) -> None:
    server = engine.server
    server.call("POST", "sys/auth/userpass", {"type": "userpass"})
    server.call("POST", "sys/policies/acl/sign", {"policy": 'path "ssh/sign/r" { capabilities = ["update"] }'})
    server.call("POST", "auth/userpass/users/ann", {"password": "p", "token_policies": "sign"})
    auth = server.call("POST", "auth/userpass/login/ann", {"password": "p"})["auth"]
    engine.token = auth["client_token"]

    for value in ("ann", "", " ", "a?n", "root ", "ann,root"):
        server.call("POST", f"identity/entity/id/{auth['entity_id']}", {"metadata": {"v": value}})
        for (cert_type, role), name in itertools.product(TEMPLATED_ROLES, ("ann", "root")):
            engine.role(**role)
            expect(engine.sign(cert_type=cert_type, valid_principals=name), value == name, (value, name, role))

        engine.role(**TEMPLATED_DEFAULT)
        expect(engine.sign(), value == "ann", value)

        engine.role(**ANN, default_extensions={"a": TEMPLATE}, default_extensions_template=True)
        expect(engine.sign(), value != "", value)


def main(binary: str) -> None:
    with tempfile.TemporaryDirectory() as directory, dev_server(binary, Path(directory)) as server:
        subprocess.run(["ssh-keygen", "-q", "-N", "", "-f", Path(directory, "ed25519"), "-t", "ed25519"], check=True)
        engine = Engine(server, Path(directory))
        engine.import_ca("ed25519")

        for test in (principals, default_options, generated_keys, templates_without_an_entity, template_values):
            test(engine)
            print(f"ok   {test.__name__}")


if __name__ == "__main__":
    main(*sys.argv[1:])
