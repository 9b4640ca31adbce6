"""Copies kv secrets, ACL policies and exportable transit keys from Tenure to OpenBao.

Usage: python3 to-openbao.py mount PATH | policies

Read docs/migrating-to-openbao.md first. The script calls the HTTP API, because `bao` trims spaces from names and `jq`
can round numbers.
"""

import json
import os
import re
import sys
import time
from collections.abc import Iterator
from decimal import Decimal
from urllib.error import HTTPError
from urllib.parse import quote, urlencode
from urllib.request import Request, urlopen

KV_SETTINGS = ["custom_metadata", "max_versions", "delete_version_after", "cas_required", "metadata_cas_required"]
POLICY_FIELDS = ["policy", "expiration", "allow_slashes_in_identity_templates", "allow_wildcards_in_identity_templates"]


def namespace(server: str) -> str:
    name = os.environ.get(server + "_NAMESPACE")
    if name is None or (name == "" and server == "TENURE"):  # For `bao`, an empty value selects the root.
        name = os.environ.get("VAULT_NAMESPACE", "")
    return f"{name.strip('/')}/".lstrip("/")


def call(server: str, method: str, path: str, body: dict | None = None, optional: bool = False, **query: str) -> dict:
    address = os.environ[server + "_ADDR"].split(",")[0].rstrip("/")
    url = f"{address}/v1/{quote(namespace(server) + path)}"  # A proxy can drop a namespace header.
    target = f"{url}?{urlencode(query)}" if query else url
    headers = {"X-Vault-Token": os.environ[server + "_TOKEN"].strip(), "Content-Type": "application/json"}
    data = None if body is None else json.dumps(body, default=float).encode()

    for _ in range(60):
        try:
            with urlopen(Request(target, data, headers, method=method), timeout=60) as response:
                return {} if data else json.load(response, parse_float=Decimal)["data"]
        except HTTPError as error:
            status, text = error.code, error.read().decode()
        except OSError as error:
            sys.exit(f"FAILED: {method} {url}: {error}")

        if optional and status == 404 and re.search(r'"errors":\[\]|"deletion_time"', text):
            return {}
        if "Upgrading from non-versioned" not in text:  # A new kv mount is briefly unavailable.
            break
        time.sleep(0.5)

    sys.exit(f"FAILED: {method} {url}: {status} {text}")


def names(directory: str) -> Iterator[str]:
    after = ""
    while page := call("TENURE", "LIST", directory, optional=True, after=after, limit="1000").get("keys"):
        if page[-1] == after:
            sys.exit(f"FAILED: the list of {directory} repeats; a proxy must forward query strings")
        after = page[-1]

        for name in page:
            if name.endswith("/"):
                yield from (name + rest for rest in names(directory + name))
            else:
                yield name


def verify(path: str, expected: dict) -> None:
    actual = call("BAO", "GET", path)
    if any(field not in actual or actual[field] != value for field, value in expected.items()):
        sys.exit(f"FAILED: the copy of {path} differs")


def copy(path: str, data: dict | None = None) -> bool:
    data = data or call("TENURE", "GET", path)
    call("BAO", "POST", path, data)
    verify(path, data)
    return True


def skip(name: str, reason: str) -> bool:
    print(f"SKIPPED {name}: {reason}")
    return False


def copy_secret(mount: str, name: str) -> bool:
    secret = call("TENURE", "GET", f"{mount}/data/{name}", optional=True)
    if not secret:
        return skip(name, "no current version")

    copy(f"{mount}/data/{name}", {"data": secret["data"]})
    metadata = call("TENURE", "GET", f"{mount}/metadata/{name}")
    return copy(f"{mount}/metadata/{name}", {field: metadata[field] for field in KV_SETTINGS if metadata[field]})


def copy_key(mount: str, name: str) -> bool:
    key = call("TENURE", "GET", f"{mount}/keys/{name}")
    if not (key["exportable"] and key["allow_plaintext_backup"]):
        return skip(name, "backup is not allowed")
    if not re.fullmatch(r"\w([\w.-]*\w)?", name, re.ASCII):
        return skip(name, "OpenBao rejects the name")

    call("BAO", "POST", f"{mount}/restore/{name}", call("TENURE", "GET", f"{mount}/backup/{name}"))
    key.pop("keys", None)
    verify(f"{mount}/keys/{name}", key)

    for kind in ["hmac", "encryption", "signing"]:
        if kind == "hmac" or key[f"supports_{kind}"]:
            path = f"{mount}/export/{kind}-key/{name}"
            verify(path, call("TENURE", "GET", path))
    return True


def engine(mount: dict) -> str:
    if mount["type"] in ["kv", "generic"]:
        return "kv-v2" if (mount["options"] or {}).get("version") == "2" else "kv"
    return mount["type"]


def copy_mount(mount: str) -> Iterator[bool]:
    source = call("TENURE", "GET", "sys/mounts").get(f"{mount}/")
    kind = source and engine(source)
    if kind not in ["kv", "kv-v2", "transit"]:
        sys.exit(f"FAILED: {mount} is not a kv or transit mount")

    call("BAO", "POST", f"sys/mounts/{mount}", {"type": kind, "description": source["description"]})
    if kind == "kv":
        yield from (copy(f"{mount}/{name}") for name in names(f"{mount}/"))
    elif kind == "kv-v2":
        yield from (copy_secret(mount, name) for name in names(f"{mount}/metadata/"))
        copy(f"{mount}/config")
    else:
        yield from (copy_key(mount, name) for name in names(f"{mount}/keys/"))
        copy(f"{mount}/config/keys")


def copy_policies() -> Iterator[bool]:
    for name in sorted(set(names("sys/policies/acl/")) - {"root", "default", "response-wrapping"}):
        path = f"sys/policies/acl/{name}"
        policy, existing = call("TENURE", "GET", path), call("BAO", "GET", path, optional=True)
        if existing:
            same = all(policy.get(field, False) == existing.get(field, False) for field in POLICY_FIELDS)
            yield same or skip(name, "differs on OpenBao")
        else:
            yield copy(path, policy)


def report(copies: Iterator[bool]) -> None:
    # Also fails before any write if the namespace does not exist. OpenBao's accessor starts with auth_.
    if call("BAO", "GET", "sys/auth")["token/"]["accessor"].startswith("token_"):
        sys.exit("FAILED: BAO_ADDR is a Tenure server; set it to OpenBao's address before you run bao")

    results = list(copies)
    print(f"Verified: {results.count(True)}. Skipped: {results.count(False)}.")
    sys.exit(0 if all(results) else 1)


os.environ["http_proxy"] = ""  # Unlike https_proxy, it would see the tokens and secrets.

if namespace("TENURE") != namespace("BAO"):
    sys.exit("FAILED: set TENURE_NAMESPACE and BAO_NAMESPACE to the same namespace")
if "root" not in call("TENURE", "GET", "auth/token/lookup-self")["policies"]:
    sys.exit("FAILED: TENURE_TOKEN is not a root token")

match sys.argv[1:]:
    case ["mount", path]:
        report(copy_mount(path.strip("/")))
    case ["policies"]:
        report(copy_policies())
    case _:
        sys.exit("usage: to-openbao.py mount PATH | policies")
