"""Sends the same requests to the ssh engines of Tenure and Vault, and compares the results.

Usage: compare.py TENURE_BINARY VAULT_BINARY

Errors are compared only as errors, because Vault reports many invalid requests with status 500.
Fails on a difference that differs.txt does not explain, and on an explanation that is not needed.
"""

import itertools
import json
import re
import subprocess
import sys
import tempfile
import urllib.error
import urllib.request
from collections.abc import Iterator
from datetime import datetime
from pathlib import Path
from typing import Any

from comparison import compare, read_reasons
from launcher import DevServer, dev_server

Results = Iterator[tuple[str, Any]]
KEYS = {"ed25519": "ed25519", "p256": "ecdsa", "p521": "ecdsa -b 521", "rsa": "rsa -b 2048", "rsa2047": "rsa -b 2047"}
ROLE = {"key_type": "ca", "allow_user_certificates": True, "allow_host_certificates": True}
ANN = {"allowed_users": "ann", "default_user": "ann"}
VALUES: list[Any] = [None, "", " ", ",", "x", "X", "*", "true", True, 0, 3, -1, "1h", [], ["x"], {}, {"a": "b"}, [{"a": "b"}]]
NAMES = [None, "", "ann", "Ann", " ann ", "ann,bob", "ann,,root", "*", "example.com"]
NAMES += ["a.example.com", "A.EXAMPLE.COM", "*.example.com", "badexample.com", "a.example.com."]
LISTS = ["", " ", ",", "*", " *", "*,ann", "ann", "ANN", "ann, bob", "example.com", "Example.com", "*.example.com"]


class Engine:
    """The ssh engine of one server."""

    def __init__(self, server: DevServer, keys: Path) -> None:
        # Key IDs contain the display name, which differs between the servers' own root tokens.
        self.root = server.call("POST", "auth/token/create", {"display_name": "ops"})["auth"]["client_token"]
        self.server, self.keys, self.token, self.requests = server, keys, self.root, 0
        server.call("POST", "sys/mounts/ssh", {"type": "ssh"})

    def key(self, name: str) -> str:
        return (self.keys / name).read_text()

    def send(self, method: str, path: str, body: Any = None) -> Any:
        """Returns "error", the status if there is no data, or the data without its random parts."""
        self.requests += 1
        content = None if body is None else json.dumps(body).encode()
        url = f"{self.server.address}/v1/ssh/{path}"
        token = self.token if path.startswith("sign/") else self.root
        try:
            with urllib.request.urlopen(urllib.request.Request(url, content, {"X-Vault-Token": token}, method=method)) as reply:
                text = reply.read().decode()
        except urllib.error.HTTPError as error:
            return error.code if error.code in (403, 404, 405) else "error"
        data = json.loads(text)["data"] if text.startswith("{") else text
        if not data or isinstance(data, str):
            return data or "ok"
        data.pop("allow_commas_in_identity_templates", None)
        if "signed_key" in data:
            data |= {"signed_key": describe(data["signed_key"], "private_key" in data), "serial_number": None}
        if "private_key" in data:
            data["private_key"] = data["private_key"].splitlines()[0]
        return data

    def role(self, **fields: Any) -> Any:
        self.server.request("DELETE", "ssh/roles/r")
        return self.send("POST", "roles/r", ROLE | fields)

    def sign(self, **fields: Any) -> Any:
        return self.send("POST", "sign/r", {"public_key": self.key("ed25519.pub")} | fields)

    def import_ca(self, name: str) -> Any:
        self.send("DELETE", "config/ca")
        return self.send("POST", "config/ca", {"private_key": self.key(name), "public_key": self.key(f"{name}.pub")})


def describe(certificate: str, is_generated: bool) -> str:
    """Returns OpenSSH's description, which also verifies the signature."""
    text = subprocess.run(["ssh-keygen", "-Lf", "-"], input=certificate, capture_output=True, text=True).stdout
    times = re.findall(r"\d{4}-\d\d-\d\dT[\d:]{8}", text)
    lifetime = str(datetime.fromisoformat(times[1]) - datetime.fromisoformat(times[0])) if times else ""
    text = re.sub(r"Serial: \d+\s+Valid: .*", lifetime, text)
    return " ".join((re.sub(r"SHA256:\S+|[0-9a-f]{64}", "", text) if is_generated else text).split())


def ca_keys(engine: Engine) -> Results:
    reads = ["config/ca", "public_key", "roles?list=true", "roles/r"]
    yield "empty", [engine.send("GET", path) for path in reads] + [engine.sign(), engine.role(**ANN), engine.sign()]
    privates = {"none": None, "empty": "", "junk": "x", "p256": engine.key("p256")}
    publics = privates | {"p256": engine.key("p256.pub"), "other": engine.key("rsa.pub")}
    for generate, private, public in itertools.product((None, True, False), privates, publics):
        engine.send("DELETE", "config/ca")
        body = {"generate_signing_key": generate, "private_key": privates[private], "public_key": publics[public]}
        result = engine.send("POST", "config/ca", {"key_type": "ec"} | {k: v for k, v in body.items() if v is not None})
        yield f"generate={generate} private={private} public={public}", result != "error"
    for name, signer in itertools.product(("rsa", "p256", "p521", "ed25519"), ("", "rsa-sha2-256", "rsa-sha2-512", "ssh-rsa")):
        results = [engine.import_ca(name), engine.role(**ANN, algorithm_signer=signer), engine.sign()]
        yield f"{name} signs with {signer}", results + [engine.send("GET", path) for path in reads]
    yield "second key", engine.send("POST", "config/ca", {"key_type": "ec"})


def role_fields(engine: Engine) -> Results:
    engine.role()
    for name, value in itertools.product(engine.send("GET", "roles/r"), [*VALUES, "CA", "otp"]):
        yield f"{name}={json.dumps(value)}", [engine.role(**{name: value}), engine.send("GET", "roles/r")]


def request_fields(engine: Engine) -> Results:
    engine.role(allowed_users="*", default_user="ann", allowed_extensions="*", allow_user_key_ids=True, ttl=600, max_ttl=3600)
    names = ("public_key", "cert_type", "ttl", "key_id", "critical_options", "extensions")
    for name, value in itertools.product(names, [*VALUES, "User", "host", "2h", {"a": None}, {"": ""}]):
        yield f"{name}={json.dumps(value)}", engine.sign(**{name: value})
    for value in (None, "", "x", "X", "*", True, 3, [], ["x"], {}):
        yield f"valid_principals={json.dumps(value)}", engine.sign(valid_principals=value)
    key = engine.key("p256.pub")
    for form, text in {"bare": key.split()[1], "twice": key + key, "cut": key[:60], "padded": f" {key}"}.items():
        yield f"{form} key", engine.sign(public_key=text)


def principals(engine: Engine) -> Results:
    roles: list[dict[str, Any]] = [{"allowed_users": names} for names in LISTS]
    roles += [{"allowed_users": "*", "allow_empty_principals": True, "default_user": user} for user in ("", "ann", "ann,bob")]
    for names, flag in itertools.product(LISTS, ("allow_bare_domains", "allow_subdomains")):
        roles.append({"allowed_domains": names, flag: True})
    for role in roles:
        engine.role(**role)
        for name in NAMES:
            result = engine.sign(cert_type="user" if "allowed_users" in role else "host", valid_principals=name)
            yield f"{json.dumps(role)} {json.dumps(name)}", result


def options(engine: Engine) -> Results:
    lists = ["", " ", ",", "*", "a", "A", "a,b", "a, b", "a,*"]
    defaults = [("critical_options", {}), ("extensions", {}), ("extensions", {"b": "1"})]
    for (name, default), allowed in itertools.product(defaults, lists):
        engine.role(**ANN, **{f"allowed_{name}": allowed, f"default_{name}": default})
        for sent in ({}, {"a": ""}, {"A": ""}, {"b": "2"}, {"a": "", "c": ""}):
            yield f"{name} allowed={allowed!r} default={default} sent={sent}", engine.sign(**{name: sent})


def key_lengths(engine: Engine) -> Results:
    names = ("rsa", "RSA", "ssh-rsa", "ec", "ecdsa", "ecdsa-sha2-nistp256", "ed25519", "ssh-ed25519", "")
    for name, sizes in itertools.product(names, (0, 256, "2048", [2048, 521], [], None, "", "x", -1)):
        results = [engine.role(**ANN, allowed_user_key_lengths={name: sizes}), engine.send("GET", "roles/r")]
        yield f"{name}={json.dumps(sizes)}", results + [engine.sign(public_key=engine.key(f"{key}.pub")) for key in KEYS]
    types = ("ec", "EC", "ecdsa", "ed25519", "ssh-ed25519", "ecdsa-sha2-nistp384", "rsa", "ssh-rsa", "dsa")
    engine.role(**ANN)
    for name, bits in itertools.product(types, (0, 384, 2048)):
        yield f"issue {name} {bits}", engine.send("POST", "issue/r", {"key_type": name, "key_bits": bits})


def templates(engine: Engine) -> Results:
    server, template = engine.server, "{{identity.entity.metadata.v}}"
    server.call("POST", "sys/auth/userpass", {"type": "userpass"})
    server.call("POST", "sys/policies/acl/sign", {"policy": 'path "ssh/sign/r" { capabilities = ["update"] }'})
    server.call("POST", "auth/userpass/users/ann", {"password": "p", "token_policies": "sign"})
    auth = server.call("POST", "auth/userpass/login/ann", {"password": "p"})["auth"]
    engine.token = auth["client_token"]
    roles: dict[str, dict[str, Any]] = {
        "users": {"allowed_users": f"guest,{template}", "allowed_users_template": True},
        "literal": {"allowed_users": template},
        "default": {"allowed_users": "*", "default_user": template, "default_user_template": True},
        "domains": {"allowed_domains": template, "allowed_domains_template": True, "allow_bare_domains": True},
        "extensions": {**ANN, "default_extensions": {"a": template, "b": ""}, "default_extensions_template": True},
    }
    for value in ("missing", "ann", "Ann", "*", template):
        server.call("POST", f"identity/entity/id/{auth['entity_id']}", {"metadata": {"w" if value == "missing" else "v": value}})
        for label, role in roles.items():
            engine.role(**role, key_id_format="{{role_name}} {{token_display_name}} {{x}}")
            for name in (None, "ann", "guest", "root", "*", template):
                result = engine.sign(cert_type="host" if label == "domains" else "user", valid_principals=name)
                yield f"{label} value={value!r} {name}", result


def run(binary: str, home: Path, keys: Path) -> tuple[dict[str, Any], int]:
    home.mkdir()
    with dev_server(binary, home) as server:
        engine = Engine(server, keys)
        groups = (ca_keys, role_fields, request_fields, principals, options, key_lengths, templates)
        return {f"{group.__name__}: {name}": result for group in groups for name, result in group(engine)}, engine.requests


def main(tenure: str, vault: str) -> None:
    with tempfile.TemporaryDirectory() as directory:
        home = Path(directory)
        for name, kind in KEYS.items():
            subprocess.run(["ssh-keygen", "-q", "-N", "", "-f", home / name, "-t", *kind.split()], check=True)
        (ours, requests), (theirs, _) = run(tenure, home / "tenure", home), run(vault, home / "vault", home)

    reasons = read_reasons(Path(__file__).with_name("differs.txt"))
    result = compare(ours, theirs, reasons)
    for pattern, reason in reasons.items():
        print(f"{result.counts[pattern]:4} {reason}")
    print(f"{requests} requests in {len(theirs)} cases; {len(result.differing)} cases differ, {len(result.unexplained)} unexplained")
    sys.exit(not result.passed)


if __name__ == "__main__":
    main(*sys.argv[1:])
