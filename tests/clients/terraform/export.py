"""Exports the cluster that OpenTofu built, and applies the files to an empty one with new databases.

The clusters are compared through the API, so that a setting which the export misses shows up.
"""

import contextlib
import json
import os
import re
import subprocess
import urllib.parse
from collections.abc import Iterator
from pathlib import Path
from typing import Any
from urllib.parse import quote

import others
import services
from launcher import ROOT_TOKEN, DevServer, dev_server

# The configuration of each type of mount. A path that ends in a slash is listed.
MOUNTED = {
    "approle": ["role/"],
    "aws": ["config/root", "config/lease", "roles/", "config/client", "config/sts/", "role/"],
    "cert": ["config", "certs/"],
    "database": ["config/", "roles/", "static-roles/"],
    "github": ["config", "map/teams/", "map/users/"],
    "jwt": ["config", "role/"],
    "kubernetes": ["config", "role/", "roles/"],
    "kv": ["config"],
    "ldap": ["config", "groups/", "users/"],
    "oidc": ["config", "role/"],
    "pki": ["roles/", "issuer/default", *(f"config/{name}" for name in "issuers urls cluster crl auto-tidy".split())],
    "ssh": ["roles/"],
    "token": ["roles/"],
    "transit": ["keys/", "config/keys", "cache-config"],
    "userpass": ["users/"],
}
GLOBAL = [
    "sys/mounts",
    "sys/auth",
    "sys/policies/acl/",
    "sys/policies/password/",
    "sys/quotas/config",
    "sys/quotas/rate-limit/",
    "sys/quotas/lease-count/",
    "sys/config/auditing/request-headers",
    "identity/entity/name/",
    "identity/group/name/",
    "identity/oidc/config",
    "identity/oidc/key/",
    "identity/oidc/role/",
]
# Key material, generated IDs, times and counters.
GENERATED = {"accessor", "uuid", "id", "issuer_id", "key_id", "keys", "ca_chain", "modify_index", "counter", "counting"}
GENERATED |= {"creation_time", "last_update_time", "last_vault_rotation", "next_vault_rotation"}
# The names that a read returns only if the last write used them.
LEGACY = {"ttl": "token_ttl", "policies": "token_policies"}


def read_all(server: DevServer) -> Iterator[tuple[str, Any]]:
    paths = list(GLOBAL)
    for table, prefix in [("sys/mounts", ""), ("sys/auth", "auth/")]:
        for path, mount in server.call("GET", table)["data"].items():
            paths += [prefix + path + name for name in MOUNTED.get(mount["type"], [])]
    for path in paths:
        status, body = server.request("GET", urllib.parse.quote(path) + "?list=true" * path.endswith("/"))
        if status == 200 and path.endswith("/"):
            # Logins created the entities with generated names.
            paths += [path + quote(name) for name in body["data"]["keys"] if not name.startswith("entity_")]
        elif status == 200:
            yield path, body["data"]


def normalize(value: Any, names: dict[str, str]) -> Any:
    """Replaces IDs with names and durations with seconds, and drops what the server generates."""
    if value == {"version": "1"}:
        # A kv mount without options has version 1 too.
        return None
    if isinstance(value, dict):
        kept = {key: item for key, item in value.items() if key not in GENERATED and LEGACY.get(key) not in value}
        return {key: normalize(item, names) for key, item in kept.items()}
    if isinstance(value, list):
        return sorted((normalize(item, names) for item in value), key=json.dumps)
    if isinstance(value, str) and re.fullmatch(r"(\d+[hms])+", value):
        return sum(int(count) * {"h": 3600, "m": 60, "s": 1}[unit] for count, unit in re.findall(r"(\d+)(.)", value))
    return names.get(value, value) if isinstance(value, str) else value


def configuration(server: DevServer, replacements: dict[str, str]) -> dict[str, Any]:
    objects = json.loads(replace(json.dumps(dict(read_all(server))), replacements))
    names = {mount["accessor"]: path for path, mount in objects["sys/auth"].items()}
    for path, data in objects.items():
        if identifier := data.get("id") or data.get("issuer_id"):
            names[identifier] = path
        if "issuer_id" in data:
            del data["certificate"]
    return {path: normalize(data, names) for path, data in objects.items()}


def replace(text: str, replacements: dict[str, str]) -> str:
    for old, new in replacements.items():
        text = text.replace(old, new)
    return text


def secret_for(reference: str) -> str:
    if reference.endswith("pem_bundle"):
        # An issuer's revocation_signature_algorithm depends on its type of key.
        key = "ec -pkeyopt ec_paramgen_curve:P-384" if reference.startswith("pki-root/") else "rsa:2048"
        command = f"openssl req -x509 -newkey {key} -nodes -keyout - -subj /CN=CA".split()
        return subprocess.run(command, check=True, capture_output=True, text=True).stdout
    if reference.endswith("config/ca/private_key"):
        return subprocess.check_output(["openssl", "genpkey", "-algorithm", "ed25519"], text=True)
    return "root" if reference.endswith("secret_key") else str(others.PASSWORD)


def tenure(binary: str, server: DevServer, *arguments: str) -> list[str]:
    """Runs a command, and returns its output as a problem if it fails."""
    environment = {"PATH": os.environ["PATH"], "TENURE_ADDR": server.address, "TENURE_TOKEN": ROOT_TOKEN}
    result = subprocess.run([binary, *arguments], env=environment, capture_output=True, text=True)
    return [f"tenure {arguments[0]}:\n{result.stdout[-4000:]}{result.stderr}"] if result.returncode else []


def reproduce(binary: str, source: DevServer, directory: Path, variables: dict[str, object]) -> list[str]:
    """Returns the differences between `source` and a cluster that is built from its export."""
    home = directory / "copy"
    files, secrets = home / "files", home / "secrets"
    problems = tenure(binary, source, "export", str(files)) or tenure(binary, source, "plan", "-prune", str(files))
    if problems:
        return problems
    with contextlib.ExitStack() as stack:
        moved = {str(variables[name]): url for name, url in services.start_databases(home, stack).items()}
        for file in files.iterdir():
            text = file.read_text()
            problems += [f"{file.name} has {word}" for word in (others.PASSWORD, "app-role-id") if word in text]
            # The copy gets another SSH CA, because the private key cannot be read.
            text = re.sub(r"  public_key += <<EOT\nssh-.*\nEOT\n", "", text)
            file.write_text(replace(text, moved))
            for reference in re.findall(r'\{ file = "(.*)" \}', text):
                (secrets / reference).parent.mkdir(parents=True, exist_ok=True)
                (secrets / reference).write_text(secret_for(reference))
        target = stack.enter_context(dev_server(binary, home, SSL_CERT_FILE=str(directory / "ca.pem")))
        target.call("DELETE", "sys/mounts/secret")
        problems += tenure(binary, target, "apply", f"-allow-file={secrets}", str(files))
        problems += tenure(binary, target, "plan", "-prune", str(files))
        if problems:
            return problems
        for path in ["creds/postgres", "creds/mysql", "static-creds/postgres-app", "static-creds/mysql-app"]:
            target.call("GET", f"database/{path}")
        expected, actual = configuration(source, moved), configuration(target, {})
    print(f"export: compared {len(expected)} objects")
    for path in sorted(expected.keys() | actual.keys()):
        old, new = expected.get(path, {}), actual.get(path, {})
        problems += [f"{path}: {k}: {old.get(k)!r} -> {new.get(k)!r}" for k in old | new if old.get(k) != new.get(k)]
    return problems
