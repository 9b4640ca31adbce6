"""The data on the source. Every secret value contains MARKER, which must never be printed."""

import urllib.parse
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import others
from application import CARD, ROLE_ID
from launcher import DevServer
from postgres import Postgres

MARKER = "s3cr3t"
UNUSED_URL = "https://127.0.0.1:1"
READ_ONLY = """
path "*" { capabilities = ["read", "list"] }
path "sys/audit" { capabilities = ["read", "sudo"] }
path "sys/config/*" { capabilities = ["read", "list", "sudo"] }
"""
ODD_NAME = urllib.parse.quote("odd/ü ?#%2F+&")
ODD_DATA = {"big": 123456789012345678901234567890, "text": f'<{MARKER}>"\n ', "list": [{"a": None}]}
# The versioned secrets other than the numbered ones.
SPECIAL = ["shop/config", "pruned", "gaps", "many", "lowered", "no-versions", "timed", ODD_NAME]

# A request to repeat on Tenure, and the data that it must return.
Check = tuple[str, dict[str, Any], dict[str, Any]]


def put(server: DevServer, path: str, count: int = 1, first: int = 1) -> None:
    """Writes versions of a secret."""
    for version in range(first, first + count):
        body = {"data": {"value": f"{MARKER}-{path}-{version}"}, "options": {"cas": version - 1}}
        server.call("POST", f"secret/data/{path}", body)


def numbered(count: int) -> list[str]:
    return [f"bulk/{index % 100}/{index}" for index in range(count)]


def write_secrets(server: DevServer, count: int) -> None:
    def write(path: str) -> None:
        put(server, path, 3 if path.endswith("7") else 2)

    with ThreadPoolExecutor(4) as pool:
        list(pool.map(write, numbered(count)))
    for path in ("teams/blue/key", "teams/red/key", "groups/engineering/key", "public", "doomed"):
        put(server, path)
    settings = {"custom_metadata": {"owner": "shop"}, "cas_required": True}
    server.call("POST", "secret/metadata/shop/config", settings)
    put(server, "shop/config", 2)
    put(server, "pruned", 13)
    put(server, "gaps", 4)
    server.call("POST", "secret/destroy/gaps", {"versions": [1]})
    server.call("POST", "secret/delete/gaps", {"versions": [3]})
    for path in ("many", "lowered"):
        server.call("POST", f"secret/metadata/{path}", {"max_versions": 20})
        put(server, path, 12)
    server.call("POST", "secret/metadata/lowered", {"max_versions": 2})
    server.call("POST", "secret/metadata/no-versions", {"max_versions": 3})
    # Version 1 predates the setting, so it must not get a deletion time.
    put(server, "timed")
    server.call("POST", "secret/metadata/timed", {"delete_version_after": "100h"})
    put(server, "timed", first=2)
    server.call("POST", f"secret/data/{ODD_NAME}", {"data": ODD_DATA})

    config = {"default_lease_ttl": "2h", "audit_non_hmac_request_keys": ["owner"]}
    server.call("POST", "sys/mounts/legacy/kv", {"type": "kv", "description": "Old", "config": config})
    for path in ("app", "edited", "contested", ODD_NAME):
        server.call("POST", f"legacy/kv/{path}", ODD_DATA)


def write_identity(server: DevServer) -> None:
    """Writes the application's role, and policies that reach it through an alias and a group."""
    server.call("POST", "sys/auth/approle", {"type": "approle"})
    server.call("POST", "sys/auth/people", {"type": "userpass"})
    lockout = {"user_lockout_config": {"lockout_threshold": "7"}, "default_lease_ttl": "1h", "max_lease_ttl": "9h"}
    server.call("POST", "sys/auth/people/tune", lockout)
    server.call("POST", "auth/people/users/alice", {"password": MARKER, "policies": "shop"})
    role = {"token_policies": "shop", "token_ttl": "20m", "secret_id_bound_cidrs": "127.0.0.1/32"}
    server.call("POST", "auth/approle/role/shop", role)
    server.call("POST", "auth/approle/role/shop/role-id", {"role_id": ROLE_ID})
    server.call("POST", "auth/approle/role/doomed", {"policies": "shop", "period": 60})
    server.call("POST", "auth/token/roles/ci", {"allowed_policies": "shop", "token_num_uses": 3})

    accessor = server.call("GET", "sys/auth")["data"]["approle/"]["accessor"]
    entity = server.call("POST", "identity/entity", {"name": "shop", "metadata": {"a": "b"}})["data"]["id"]
    alias = {"name": ROLE_ID, "mount_accessor": accessor, "custom_metadata": {"team": "blue"}}
    server.call("POST", "identity/entity-alias", {**alias, "canonical_id": entity})
    inner = server.call("POST", "identity/group", {"name": "web", "member_entity_ids": [entity]})["data"]["id"]
    group = {"name": "engineering", "member_group_ids": [inner], "policies": ["engineering"]}
    outer = server.call("POST", "identity/group", group)["data"]["id"]

    def rule(path: str, capability: str = "read") -> str:
        return f'path "{path}" {{ capabilities = ["{capability}"] }}\n'

    team = "{{identity.entity.aliases." + accessor + ".custom_metadata.team}}"
    policies = {
        "shop": rule("secret/data/shop/*") + rule(f"secret/data/teams/{team}/*") + rule("legacy/kv/app")
        + rule("transit/*", "update"),
        "engineering": rule("secret/data/groups/{{identity.groups.ids." + outer + ".name}}/*"),
        "default": server.call("GET", "sys/policies/acl/default")["data"]["policy"] + rule("secret/data/public"),
        "old-paths": rule("sys/policy/*"),
        "read-only": READ_ONLY,
    }
    for name, policy in policies.items():
        server.call("POST", f"sys/policies/acl/{name}", {"policy": policy})
    policy = 'length = 24\nrule "charset" { charset = "abcdef0123456789" }'
    server.call("POST", "sys/policies/password/hex", {"policy": policy})


def write_keys(server: DevServer, source: str) -> list[Check]:
    """Creates transit keys, and returns checks that their old outputs are still accepted."""
    server.call("POST", "sys/mounts/transit", {"type": "transit"})
    server.call("POST", "transit/config/keys", {"disable_upsert": True})
    server.call("POST", "transit/keys/sealed-in", {})
    types = ["aes256-gcm96", "ecdsa-p256", "ed25519", "rsa-2048"]
    if source != "tenure":
        types += ["aes128-gcm96", "chacha20-poly1305", "ecdsa-p384", "ecdsa-p521", "rsa-3072", "rsa-4096"]
    if source != "vault":
        types.append("xchacha20-poly1305")
    keys: dict[str, dict[str, Any]] = {name: {"type": name} for name in types}
    keys["hmac"] = {"type": "hmac", "key_size": 32}
    keys["convergent"] = {"derived": True, "convergent_encryption": True}
    keys["derived-ed25519"] = {"type": "ed25519", "derived": True}
    keys["backed-up"] = {"allow_plaintext_backup": True}
    keys["disabled"] = {}
    checks: list[Check] = []
    for name, options in keys.items():
        server.call("POST", f"transit/keys/{name}", {**options, "exportable": True})
        if name in ("backed-up", "disabled"):
            server.call("POST", f"transit/keys/{name}/rotate", {})
            server.call("POST", f"transit/keys/{name}/config", {"min_decryption_version": 2})
        checks += use_key(server, name, source)
        if not name.startswith("rsa"):
            server.call("POST", f"transit/keys/{name}/rotate", {})
    return checks


def use_key(server: DevServer, name: str, source: str) -> list[Check]:
    def call(operation: str, body: dict[str, Any]) -> dict[str, Any]:
        return dict(server.call("POST", f"transit/{operation}/{name}", body)["data"])

    key = server.call("GET", f"transit/keys/{name}")["data"]
    context = {"context": "c2hvcA=="} if key["derived"] else {}
    is_rsa = name.startswith("rsa")
    body: dict[str, Any] = {"input": CARD, "algorithm": "sha3-256"}
    checks: list[Check] = [(f"transit/verify/{name}", {**body, **call("hmac", body)}, {"valid": True})]
    paddings = [{}, {"padding_scheme": "pkcs1v15"}] if is_rsa and source == "vault" else [{}]
    for options in paddings if key["supports_encryption"] else []:
        ciphertext = call("encrypt", {"plaintext": CARD, **context, **options})["ciphertext"]
        body = {"ciphertext": ciphertext, **context, **options}
        checks.append((f"transit/decrypt/{name}", body, {"plaintext": CARD}))
    hashes = ["sha2-256"] if source == "tenure" else ["sha2-256", "sha1", "sha2-224", "sha3-224", "sha3-512"]
    for algorithm in hashes if key["supports_signing"] else []:
        for scheme in ("pss", "pkcs1v15"):
            body = {"input": CARD, "hash_algorithm": algorithm, "signature_algorithm": scheme, **context}
            body["signature"] = call("sign", body)["signature"]
            checks.append((f"transit/verify/{name}", body, {"valid": True}))
    return checks


def write_roles(server: DevServer, source: str) -> list[str]:
    """Writes the other backends, and returns the paths that must read the same in Tenure."""
    has_plugins = source != "openbao"
    for method in ["kubernetes", "jwt", "cert"] + ["github", "aws"] * has_plugins:
        server.call("POST", f"sys/auth/{method}", {"type": method})
    for engine in ["database", "pki", "totp"] + ["aws"] * has_plugins:
        server.call("POST", f"sys/mounts/{engine}", {"type": engine})
    root = {"common_name": "Root", "key_type": "ec"}
    ca = server.call("POST", "pki/root/generate/internal", root)["data"]["certificate"]
    public_key = server.call("GET", "transit/keys/ecdsa-p256")["data"]["keys"]["1"]["public_key"]
    tokens = {"token_policies": ["shop"], "token_ttl": 600}
    objects: dict[str, dict[str, Any]] = {
        "auth/kubernetes/config": {"kubernetes_host": UNUSED_URL, "kubernetes_ca_cert": ca, "disable_local_ca_jwt": True},
        "auth/kubernetes/role/web": {
            "bound_service_account_names": ["web"], "bound_service_account_namespaces": ["shop"],
            "audience": "vault", **tokens,
        },
        "auth/jwt/config": {"jwt_validation_pubkeys": [public_key.strip()], "bound_issuer": "ci"},
        "auth/jwt/role/ci": {
            "role_type": "jwt", "user_claim": "sub", "bound_audiences": ["vault"], "groups_claim": "groups",
            "bound_claims_type": "glob", "bound_claims": {"ref": "refs/*"}, "claim_mappings": {"ref": "ref"}, **tokens,
        },
        "auth/cert/certs/web": {"certificate": ca, "allowed_common_names": ["web.example.com"], **tokens},
        "pki/roles/web": {"allowed_domains": ["example.com"], "allow_subdomains": True, "max_ttl": 3600},
        "pki/config/urls": {"crl_distribution_points": ["http://pki.example.com/crl"]},
        "pki/config/crl": {"expiry": "24h"},
        "database/roles/app": {"db_name": "main", "creation_statements": ['CREATE ROLE "{{name}}"'], "max_ttl": 60},
    }
    if has_plugins:
        arn = "arn:aws:iam::123456789012:role/web"
        endpoints = {"iam_endpoint": UNUSED_URL, "sts_endpoint": UNUSED_URL}
        keys = {"access_key": "AKIAEXAMPLE", "secret_key": MARKER}
        server.call("POST", "aws/config/root", {**endpoints, **keys})
        server.call("POST", "auth/aws/config/client", {**endpoints, **keys, "iam_server_id_header_value": "vault"})
        objects |= {
            "auth/github/config": {"organization": "shop", "organization_id": 5, "base_url": f"{UNUSED_URL}/"},
            "auth/github/map/teams/web": {"value": "shop,engineering"},
            "auth/aws/config/sts/123456789012": {"sts_role": arn},
            "auth/aws/role/web": {"bound_iam_principal_arn": [arn], "resolve_aws_unique_ids": False, **tokens},
            "aws/config/lease": {"lease": "1h", "lease_max": "2h"},
            "aws/roles/web": {"credential_type": "assumed_role", "role_arns": [arn]},
            "aws/roles/user": {"credential_type": "iam_user", "policy_document": '{"Version":"2012-10-17"}'},
        }
    for path, body in objects.items():
        server.call("POST", path, body)
    accessor = server.call("GET", "sys/auth")["data"]["jwt/"]["accessor"]
    group = server.call("POST", "identity/group", {"name": "admins", "type": "external"})["data"]["id"]
    server.call("POST", "identity/group-alias", {"name": "Admins", "mount_accessor": accessor, "canonical_id": group})
    server.call("POST", "totp/keys/alice", {"generate": True, "issuer": "Shop", "account_name": "alice"})
    if source != "tenure":
        server.call("POST", "sys/mounts/rabbitmq", {"type": "rabbitmq"})
    return [*objects, "auth/approle/role/shop", "auth/people/users/alice", "auth/token/roles/ci"]


def change_roles(server: DevServer, paths: list[str]) -> list[str]:
    """Changes one object of each type, by setting or clearing a field. Returns their paths."""
    changes: dict[str, dict[str, Any]] = {
        "auth/kubernetes/role/web": {"audience": "other"},
        "auth/jwt/role/ci": {"role_type": "jwt", "token_policies": [], "claim_mappings": {}},
        "auth/cert/certs/web": {"allowed_common_names": ["api.example.com"]},
        "auth/github/config": {"token_ttl": 60},
        "auth/github/map/teams/web": {"value": "shop"},
        "auth/aws/role/web": {"token_policies": []},
        "auth/people/users/alice": {"token_bound_cidrs": ["10.0.0.0/8"]},
        "auth/token/roles/ci": {"token_period": 60},
        "aws/roles/web": {"max_sts_ttl": 7200},
        "aws/roles/user": {"user_path": "/shop/"},
        "database/roles/app": {"max_ttl": 120},
        "pki/roles/web": {"allowed_domains": ["example.org"]},
    }
    changes = {path: body for path, body in changes.items() if path in paths}
    changes["database/config/main"] = {"allowed_roles": ["app", "fixed"], "verify_connection": False}
    changes["identity/entity/name/shop"] = {"disabled": True}
    for path, body in changes.items():
        server.call("POST", path, body)
    return list(changes)


def write_database(server: DevServer, postgres: Postgres | None) -> None:
    """Writes a connection. With a database, also a static role, whose password the source owns."""
    connection = {
        "plugin_name": "postgresql-database-plugin",
        "connection_url": postgres.address if postgres else "postgresql://{{username}}:{{password}}@127.0.0.1:1/app",
        "username": "postgres",
        "password": others.PASSWORD,
        "allowed_roles": ["*"],
        "verify_connection": postgres is not None,
    }
    server.call("POST", "database/config/main", connection)
    if postgres:
        postgres.query("CREATE ROLE app LOGIN")
        role = {"db_name": "main", "username": "app", "rotation_period": "24h"}
        server.call("POST", "database/static-roles/fixed", role)
