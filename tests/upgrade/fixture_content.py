"""The content of a storage fixture: one record of every type, and the requests that read it back.

Add new record types here. A feature that an older binary lacks goes behind `Recorder.supports`.
"""

from __future__ import annotations

import base64
import json
import subprocess
from pathlib import Path
from typing import Any

from acme_account import ORIGIN, Account, new_csr, txt_server
from launcher import check
from nodes import Node, wait_for

# Response fields that count down, or that differ between a node and its restored copy.
VOLATILE = {"ttl", "encryptions", "counter", "counting", "last_vault_rotation", "next_vault_rotation"}

POLICY = """
path "kv1/*" { capabilities = ["read"] }
path "auth/token/create" { capabilities = ["update"] }
path "sys/leases/grant/*" { capabilities = ["update"] }
"""
PASSWORD_POLICY = 'length = 24\nrule "charset" { charset = "abcdef0123456789" }'


def b64(text: str) -> str:
    return base64.b64encode(text.encode()).decode()


def stable(value: Any) -> Any:
    """Returns `value` without its volatile fields."""
    if isinstance(value, dict):
        return {key: stable(item) for key, item in value.items() if key not in VOLATILE}
    return value


class Recorder:
    """Writes to a node and collects checks: requests, each with the response that it must get."""

    def __init__(self, node: Node) -> None:
        self.node = node
        self.checks: list[dict[str, Any]] = []

    def write(self, path: str, body: Any = None, token: str | None = None) -> Any:
        return self.node.call("POST", path, body, token)

    def supports(self, path: str) -> bool:
        """Returns whether the binary has this route, which must exist without any setup."""
        return self.node.request("GET", path).ok

    def expect(
        self,
        method: str,
        path: str,
        body: Any = None,
        token: str | None = None,
        *,
        status: int = 200,
        response: Any = None,
        headers: dict[str, str] | None = None,
    ) -> None:
        """Adds a check without sending it. `response` lists fields that must have these values."""
        entry: dict[str, Any] = {"method": method, "path": path, "body": body, "token": token}
        entry |= {"headers": headers, "status": status, "response": response}
        self.checks.append({key: value for key, value in entry.items() if value is not None})

    def expect_signed(self, account: Account, url: str, payload: Any = None, **expected: Any) -> None:
        """Like `expect`, for an ACME request. The test signs it with a new nonce."""
        self.expect("POST", url.removeprefix(ORIGIN), payload, **expected)
        self.checks[-1]["jws"] = account.signing(url)

    def read(
        self, path: str, token: str | None = None, method: str = "GET", body: Any = None
    ) -> None:
        """Adds a check that this request returns the data that it returns now."""
        data = stable(self.node.call(method, path, body, token)["data"])
        check(data, f"{path} returned no data")
        self.expect(method, path, body, token, response={"data": data})

    def store(self, path: str, body: Any, token: str | None = None) -> None:
        self.write(path, body, token)
        self.read(path, token)

    def token(self, parent: str | None = None, path: str = "create", **fields: Any) -> str:
        body = {"policies": ["app"], "ttl": "24h"} | fields
        return str(self.write(f"auth/token/{path}", body, parent)["auth"]["client_token"])

    def lease(self, path: str, token: str | None = None) -> str:
        body = {"ttl": "12h", "payload": b64(path)}
        return str(self.write(f"sys/leases/grant/{path}", body, token)["lease_id"])

    def expect_valid_lease(self, lease: str) -> None:
        self.read("sys/leases/lookup", method="POST", body={"lease_id": lease})

    def expect_revoked_lease(self, lease: str) -> None:
        self.expect("POST", "sys/leases/lookup", {"lease_id": lease}, status=400)

    def expect_revoked_token(self, token: str) -> None:
        self.expect("GET", "auth/token/lookup-self", token=token, status=403)


def write_system(r: Recorder) -> None:
    r.store("sys/policies/acl/app", {"policy": POLICY})
    r.write("sys/rotate")
    r.store("sys/rotate/config", {"interval": "8760h", "enabled": True})
    r.read("sys/key-status")
    r.store("sys/auth/token/tune", {"default_lease_ttl": "48h", "max_lease_ttl": "720h"})
    r.store("sys/quotas/config", {"rate_limit_exempt_paths": ["sys/health"]})
    r.store("sys/quotas/rate-limit/workers", {"path": "sys/leases/grant", "rate": 100000})
    r.store("sys/quotas/lease-count/all", {"max_leases": 100000})
    if r.supports("sys/audit"):
        r.store("sys/config/auditing/request-headers/x-trace", {"hmac": True})


def write_kv(r: Recorder) -> None:
    r.write("sys/mounts/kv1", {"type": "kv", "description": "version 1"})
    r.store("sys/mounts/kv1/tune", {"default_lease_ttl": "1h", "max_lease_ttl": "2h"})
    r.store("kv1/team/app", {"password": "one", "unicode": "päss"})
    r.read("kv1/team", method="LIST")

    r.write("sys/mounts/moved", {"type": "kv-v2"})
    r.write("sys/remount", {"from": "moved", "to": "kv2"})
    r.store("kv2/config", {"max_versions": 5})
    for version in range(1, 5):
        r.write("kv2/data/app", {"data": {"version": version}})
    r.write("kv2/delete/app", {"versions": [2]})
    r.write("kv2/destroy/app", {"versions": [1]})
    r.store("kv2/metadata/app", {"custom_metadata": {"owner": "team"}})
    r.read("kv2/data/app")
    r.read("kv2/data/app?version=3")
    r.expect("GET", "kv2/data/app?version=1", status=404)

    # From cluster version 3 on, a deletion time is indexed, and every change has an event.
    r.write("kv2/metadata/timed", {"delete_version_after": "8760h"})
    r.write("kv2/data/timed", {"data": {"deleted": "in a year"}})
    r.read("kv2/data/timed")

    # A secret that version 1 wrote stays in its layout after the mount is upgraded.
    r.write("sys/mounts/upgraded", {"type": "kv"})
    r.write("upgraded/old", {"from": "version 1"})
    r.write("sys/mounts/upgraded/tune", {"options": {"version": "2"}})
    r.read("upgraded/data/old")


def write_tokens(r: Recorder) -> None:
    parent = r.token(meta={"team": "a"}, display_name="parent")
    child = r.token(parent)
    batch = r.token(parent, type="batch")
    r.store("auth/token/roles/workers", {"allowed_policies": ["app"], "token_period": "6h"})
    for token in (parent, child, batch, r.token(path="create/workers")):
        r.read("auth/token/lookup-self", token)
    r.read("kv1/team/app", child)
    r.expect("GET", "kv2/data/app", token=child, status=403)
    accessor = r.node.call("GET", "auth/token/lookup-self", None, child)["data"]["accessor"]
    r.read("auth/token/lookup-accessor", method="POST", body={"accessor": accessor})

    single_use = r.token(num_uses=1)
    r.expect("GET", "kv1/team/app", token=single_use)
    r.expect_revoked_token(single_use)

    r.store("cubbyhole/first", {"value": "1"}, child)
    r.store("cubbyhole/folder/second", {"value": "2"}, child)
    r.read("cubbyhole", child, "LIST")

    r.expect_valid_lease(r.lease("workers/service", child))
    r.expect_valid_lease(r.lease("workers/batch", batch))
    revoked = r.lease("workers/revoked")
    r.write("sys/leases/revoke", {"lease_id": revoked})
    r.expect_revoked_lease(revoked)

    r.write("auth/token/roles/retired", {"allowed_policies": ["app"]})
    retired = [r.token(path="create/retired", type=kind) for kind in ("service", "batch")]
    r.write("sys/leases/revoke-prefix/auth/token/create/retired")
    for token in retired:
        r.expect_revoked_token(token)

    # The CLI sends a request ID, which stores the response for retries.
    granted = r.node.cli("lease", "grant", "-ttl=1h", "workers/cli")
    check(granted.returncode == 0, f"lease grant: {granted.stderr}")


def write_auth_methods(r: Recorder) -> None:
    for method in ("userpass", "approle", "github", "kubernetes", "aws"):
        r.write(f"sys/auth/{method}", {"type": method})
    grants = {"token_policies": ["app"], "token_ttl": "3h"}
    logged_in = {"auth": {"token_policies": ["app", "default"], "lease_duration": 10800}}

    password = {"password": "correct horse"}
    r.store("auth/userpass/users/alice", password | grants)
    legacy = {"policies": ["Web", "app"], "bound_cidrs": ["127.0.0.1", "10.1.2.3/8"]}
    r.store("auth/userpass/users/legacy", password | legacy)
    auth = r.write("auth/userpass/login/alice", password)["auth"]
    r.write(f"identity/entity/id/{auth['entity_id']}", {"metadata": {"team": "a"}})
    r.read(f"identity/entity/id/{auth['entity_id']}")
    r.read("auth/token/lookup-self", auth["client_token"])
    r.expect("POST", "auth/token/renew-self", token=auth["client_token"])
    same_entity = {"auth": {"entity_id": auth["entity_id"]}}
    r.expect("POST", "auth/userpass/login/alice", password, response=same_entity)
    r.write("auth/userpass/users/locked", password | grants)
    for _ in range(5):
        r.node.request("POST", "auth/userpass/login/locked", {"password": "wrong"})
    r.expect("POST", "auth/userpass/login/locked", password, status=403)

    r.store("auth/approle/role/app", {"secret_id_ttl": "24h", "secret_id_num_uses": 1} | grants)
    login = r.node.call("GET", "auth/approle/role/app/role-id")["data"]
    login["secret_id"] = r.write("auth/approle/role/app/secret-id")["data"]["secret_id"]
    r.expect("POST", "auth/approle/login", login, response=logged_in)
    r.expect("POST", "auth/approle/login", login, status=400)

    # None of these writes or reads contacts the external service.
    r.store("auth/github/config", {"organization": "example", "organization_id": 1})
    r.store("auth/github/map/teams/ops", {"value": "app"})
    r.store("auth/github/map/users/alice", {"value": "app"})
    kubernetes = {"kubernetes_host": "https://kubernetes.invalid", "disable_local_ca_jwt": True}
    r.store("auth/kubernetes/config", kubernetes)
    accounts = {"bound_service_account_names": "app", "bound_service_account_namespaces": "a"}
    r.store("auth/kubernetes/role/app", accounts | grants)
    r.store("auth/aws/config/client", {"iam_server_id_header_value": "tenure.example.com"})
    principal = {"bound_iam_principal_arn": "arn:aws:iam::123456789012:role/app"}
    r.store("auth/aws/role/app", principal | {"resolve_aws_unique_ids": False} | grants)
    write_cloud_settings(r)
    write_jwt(r)


def write_jwt(r: Recorder) -> None:
    """Stores the records of the jwt and oidc auth methods, which need cluster version 4."""
    path = "sys/cluster-version"
    if not r.supports(path) or r.node.call("GET", path)["data"]["cluster_version"] < 4:
        return
    key = "MCowBQYDK2VwAyEAsp/Ex+oQsO9yjp83z2/FUJxWvKXUBfVbIUohDvpLqys="
    pem = f"-----BEGIN PUBLIC KEY-----\n{key}\n-----END PUBLIC KEY-----"
    jwt = (
        "eyJhbGciOiJFZERTQSJ9.eyJzdWIiOiJjaSIsImF1ZCI6ImEiLCJpYXQiOjEsImV4cCI6OTAwMDAwMDAwMH0."
        "fIQPPmYvzqbELSUi7D4s7rZL9G0bSzMKEUGrjhTL-bClo0If0rBmjlU9oPxP9DBW1cA_T2kNBeLIxCA2ezFQBw"
    )
    r.write("sys/auth/jwt", {"type": "jwt"})
    r.store("auth/jwt/config", {"jwt_validation_pubkeys": [pem], "default_role": "ci"})
    role = {"role_type": "jwt", "user_claim": "sub", "bound_audiences": "a"}
    claims = {"bound_claims": {"sub": ["ci"]}, "claim_mappings": {"sub": "job"}}
    r.store("auth/jwt/role/ci", role | claims | {"clock_skew_leeway": -1})
    auth = r.write("auth/jwt/login", {"jwt": jwt})["auth"]
    r.expect("POST", "auth/token/renew-self", token=auth["client_token"])
    same_entity = {"auth": {"entity_id": auth["entity_id"]}}
    r.expect("POST", "auth/jwt/login", {"jwt": jwt}, response=same_entity)

    r.write("sys/auth/oidc", {"type": "oidc"})
    provider = {"oidc_discovery_url": "https://sso.invalid", "skip_jwks_validation": True}
    r.store("auth/oidc/config", provider | {"oidc_client_id": "a", "oidc_client_secret": "b"})
    redirect = {"allowed_redirect_uris": "http://localhost:8250/oidc/callback"}
    r.store("auth/oidc/role/staff", redirect | {"user_claim": "sub", "oidc_scopes": "email"})
    if r.node.call("GET", path)["data"]["cluster_version"] < 5:
        return
    r.store("auth/oidc/role/remote", {"user_claim": "sub", "callback_mode": "device", "poll_interval": 7})
    private_key = subprocess.run(["openssl", "genrsa", "2048"], check=True, capture_output=True, text=True).stdout
    account = {"type": "service_account", "client_email": "a@b.invalid", "private_key": private_key}
    gsuite = {"provider": "gsuite", "fetch_groups": True, "gsuite_service_account": json.dumps(account)}
    r.write("sys/auth/gsuite", {"type": "oidc"})
    r.store("auth/gsuite/config", provider | {"provider_config": gsuite})


def write_cloud_settings(r: Recorder) -> None:
    """Stores the AWS and Kubernetes settings that need cluster version 3."""
    path = "sys/cluster-version"
    if not r.supports(path) or r.node.call("GET", path)["data"]["cluster_version"] < 3:
        return
    sts_role = {"sts_role": "arn:aws:iam::210987654321:role/lookup", "external_id": "shared"}
    r.write("sys/auth/aws3", {"type": "aws"})
    r.store("auth/aws3/config/sts/210987654321", sts_role)
    client = {"endpoint": "ec2.invalid", "allowed_sts_header_values": "X-Amz-Own"}
    r.store("auth/aws3/config/client", client | {"sts_endpoint": "sts.invalid"})
    r.write("sys/mounts/aws3", {"type": "aws"})
    fallback = {"sts_fallback_endpoints": "sts.invalid", "sts_fallback_regions": "eu-west-1"}
    r.store("aws3/config/root", fallback)
    r.write("sys/auth/kubernetes3", {"type": "kubernetes"})
    r.store("auth/kubernetes3/config", {"kubernetes_host": "kubernetes.invalid/"})


def write_engines(r: Recorder) -> None:
    for engine in ("transit", "totp", "aws"):
        r.write(f"sys/mounts/{engine}", {"type": engine})
    r.store("sys/policies/password/hex", {"policy": PASSWORD_POLICY})

    r.store("transit/config/keys", {"disable_upsert": True})
    r.write("transit/keys/app", {"auto_rotate_period": "8760h"})
    plaintext = {"plaintext": b64("secret")}
    for _ in range(2):
        ciphertext = r.write("transit/encrypt/app", plaintext)["data"]["ciphertext"]
        decrypt = {"ciphertext": ciphertext}
        r.expect("POST", "transit/decrypt/app", decrypt, response={"data": plaintext})
        r.write("transit/keys/app/rotate")
    r.read("transit/keys/app")
    r.store("transit/keys/signing", {"type": "ed25519"})
    r.read("transit/sign/signing", method="POST", body={"input": b64("message")})

    r.store("totp/keys/app", {"generate": True, "issuer": "example", "account_name": "alice"})

    keys = {"access_key": "AKIAIOSFODNN7EXAMPLE", "secret_key": "example", "region": "us-east-1"}
    r.store("aws/config/root", keys)
    r.store("aws/config/lease", {"lease": "1h", "lease_max": "2h"})
    arns = ["arn:aws:iam::aws:policy/ReadOnlyAccess"]
    r.store("aws/roles/app", {"credential_type": "iam_user", "policy_arns": arns})


def write_wrapped_and_repeated_responses(r: Recorder) -> None:
    wrapped = r.node.request("GET", "kv1/team/app", headers={"X-Vault-Wrap-TTL": "24h"})
    token = wrapped.json["wrap_info"]["token"]
    r.expect("POST", "sys/wrapping/unwrap", token=token, response={"data": {"password": "one"}})

    path, body, headers = "sys/leases/grant/once", {"ttl": "1h"}, {"X-Tenure-Request-Id": "a" * 32}
    lease = r.node.request("POST", path, body, headers=headers).json["lease_id"]
    r.expect("POST", path, body, response={"lease_id": lease}, headers=headers)


def write_database(r: Recorder, url: str) -> str:
    """Returns a lease that the caller revokes after it has stopped the database."""
    r.write("sys/mounts/database", {"type": "database"})
    connection = {"plugin_name": "postgresql-database-plugin", "connection_url": url}
    connection |= {"username": "postgres", "password": "unused", "allowed_roles": "*"}
    if r.supports("sys/cluster-version"):
        connection |= {"max_idle_connections": "2", "max_connection_lifetime": "1h"}
    r.store("database/config/main", connection)
    create = """CREATE ROLE "{{name}}" LOGIN PASSWORD '{{password}}'"""
    r.store("database/roles/app", {"db_name": "main", "creation_statements": [create]})
    static = {"db_name": "main", "username": "fixed", "rotation_period": "8760h"}
    r.store("database/static-roles/fixed", static)
    r.read("database/static-creds/fixed")
    write_static_role_options(r)
    r.expect_valid_lease(r.node.call("GET", "database/creds/app")["lease_id"])
    return str(r.node.call("GET", "database/creds/app")["lease_id"])


def write_static_role_options(r: Recorder) -> None:
    """Needs cluster version 9. The roles rotate only on request, so their reads never change."""
    if not r.supports("sys/cluster-version"):
        return
    if r.node.call("GET", "sys/cluster-version")["data"]["cluster_version"] < 9:
        return

    manual = {"db_name": "main", "disable_automated_rotation": True}
    manual |= {"skip_import_rotation": True, "password": "adopted"}

    schedule = {"rotation_schedule": "30 3 * * SUN", "rotation_window": "2h"}
    r.write("database/static-roles/adopted", manual | schedule | {"username": "missing"})
    failed = r.node.request("POST", "database/rotate-role/adopted")
    check(failed.status == 400, "the rotation of a missing user did not fail")

    r.write("database/static-roles/pair", manual | {"username": "blue", "alternate_username": "green"})
    r.write("database/rotate-role/pair")

    for name in ("adopted", "pair"):
        r.read(f"database/static-roles/{name}")
        r.read(f"database/static-creds/{name}")


def write_raised_limits(r: Recorder) -> None:
    """Stores values that need cluster version 3."""
    if r.node.call("GET", "sys/cluster-version")["data"]["cluster_version"] < 3:
        return
    r.store("sys/policies/acl/decimal", {"policy": 'path "a" { max_wrapping_ttl = "1.5h" }'})
    networks = [f"10.0.{n}.0/24" for n in range(65)]
    r.store("auth/token/roles/networks", {"token_bound_cidrs": networks})


def write_pki(r: Recorder) -> None:
    """Needs cluster version 4. The CAs stay valid until 2099."""
    if r.node.call("GET", "sys/cluster-version")["data"]["cluster_version"] < 4:
        return
    r.write("sys/mounts/pki", {"type": "pki"})
    r.store("pki/config/cluster", {"path": "http://ca.test/v1/pki", "aia_path": "http://cdn.test"})
    r.store("pki/config/urls", {"ocsp_servers": ["{{cluster_path}}/ocsp"], "enable_templating": True})
    lasting = {"not_after": "2099-01-01T00:00:00Z"}
    root = {"common_name": "Root", "key_type": "ed25519", "issuer_name": "root", "key_name": "root"}
    r.write("pki/root/generate/internal", root | lasting)
    csr = r.write("pki/intermediate/generate/internal", {"common_name": "Team"})["data"]["csr"]
    signed = r.write("pki/root/sign-intermediate", {"csr": csr} | lasting)["data"]["certificate"]
    (team,) = r.write("pki/intermediate/set-signed", {"certificate": signed})["data"]["imported_issuers"]
    settings = {"issuer_name": "team", "manual_chain": "self,root", "leaf_not_after_behavior": "truncate"}
    r.store(f"pki/issuer/{team}", settings | {"ocsp_servers": "http://team.test/ocsp"})
    r.store("pki/config/issuers", {"default": "team", "default_follows_latest_issuer": True})
    role = {"allowed_domains": "shop.test", "allow_subdomains": True, "key_type": "ec", "max_ttl": "2h"}
    r.store("pki/roles/web", role)
    issued = r.write("pki/issue/web", {"common_name": "www.shop.test"})
    r.read(f"pki/cert/{issued['data']['serial_number']}")
    r.read("pki/key/root")
    r.expect("POST", "pki/issue/web", {"common_name": "api.shop.test"}, response={"data": {"issuing_ca": signed}})
    r.expect("POST", "pki/issue/web", {"common_name": "bank.test"}, status=400)


def write_groups(r: Recorder) -> None:
    """Needs cluster version 4."""
    if r.node.call("GET", "sys/cluster-version")["data"]["cluster_version"] < 4:
        return
    r.store("auth/token/roles/jobs", {"allowed_entity_aliases": ["job-*"]})
    job = {"policies": ["default"], "ttl": "24h", "entity_alias": "job-1"}
    auth = r.write("auth/token/create/jobs", job)["auth"]
    entity = r.write("identity/entity", {"name": "merged"})["data"]["id"]
    r.write("identity/entity/merge", {"from_entity_ids": [auth["entity_id"]], "to_entity_id": entity})
    team = r.write("identity/group", {"name": "team", "member_entity_ids": [entity]})["data"]["id"]
    accessor = r.node.call("GET", "sys/auth")["data"]["github/"]["accessor"]
    external = r.write("identity/group-alias", {"name": "ops", "mount_accessor": accessor})["data"]["canonical_id"]
    top = {"policies": ["app"], "metadata": {"area": "a"}, "member_group_ids": [team, external]}
    r.store("identity/group/name/top", top)
    r.read("identity/entity/name/merged")
    r.read("identity/lookup/group", method="POST", body={"alias_name": "ops", "alias_mount_accessor": accessor})
    r.read("kv1/team/app", auth["client_token"])


def write_xchacha20_key(r: Recorder) -> None:
    """Needs cluster version 4."""
    if r.node.call("GET", "sys/cluster-version")["data"]["cluster_version"] < 4:
        return
    r.store("transit/keys/xchacha", {"type": "xchacha20-poly1305"})
    plaintext = {"plaintext": b64("message")}
    ciphertext = r.write("transit/encrypt/xchacha", plaintext)["data"]["ciphertext"]
    r.expect("POST", "transit/decrypt/xchacha", {"ciphertext": ciphertext}, response={"data": plaintext})


def write_mysql(r: Recorder) -> None:
    """Needs cluster version 3. It issues no user, so nothing ever connects to the address."""
    if r.node.call("GET", "sys/cluster-version")["data"]["cluster_version"] < 3:
        return
    r.write("sys/mounts/mysql", {"type": "database"})
    connection = {
        "plugin_name": "mysql-rds-database-plugin",
        "connection_url": "{{username}}:{{password}}@unix(/nonexistent)/",
        "username": "admin",
        "password": "unused",
        "tls_server_name": "db.example.com",
        "verify_connection": False,
    }
    r.store("mysql/config/main", connection)


def write_cert_auth(r: Recorder) -> None:
    """Needs cluster version 4."""
    if r.node.call("GET", "sys/cluster-version")["data"]["cluster_version"] < 4:
        return
    bundle = Path(__file__).with_name("cert_auth.pem").read_text()
    r.write("sys/auth/cert", {"type": "cert"})
    r.store("auth/cert/config", {"disable_binding": True, "enable_identity_alias_metadata": True})
    role = {
        "certificate": bundle,
        "allowed_uri_sans": ["spiffe://example.com/*"],
        "required_extensions": ["2.1.1.1:web"],
        "allowed_metadata_extensions": ["2.1.1.1"],
        "ocsp_servers_override": ["http://127.0.0.1:1"],
        "ocsp_max_retries": 0,
        "token_policies": ["app"],
    }
    r.store("auth/cert/certs/services", role)
    r.store("auth/cert/crls/services", {"crl": bundle})


def write_pki_revocation(r: Recorder) -> None:
    """Needs cluster version 4. Rotating the CRL reads all of its records."""
    if r.node.call("GET", "sys/cluster-version")["data"]["cluster_version"] < 4:
        return
    r.write("sys/mounts/revoking", {"type": "pki"})
    r.write("revoking/root/generate/internal", {"common_name": "Root", "key_type": "ec"})
    role = {"allow_any_name": True, "key_type": "ec", "ttl": "12h", "generate_lease": True}
    r.write("revoking/roles/leased", role)
    r.store("revoking/config/crl", {"expiry": "48h", "auto_rebuild": True, "enable_delta": True})
    r.store("revoking/config/auto-tidy", {"tidy_cert_store": True, "safety_buffer": "1h"})
    packed, unpacked, valid = (
        r.write("revoking/issue/leased", {"common_name": "app.test"}) for _ in range(3)
    )
    # Tidy packs the first CRL entry into a chunk, and the second stays in its own row.
    r.write("revoking/revoke", {"serial_number": packed["data"]["serial_number"]})
    r.write("revoking/tidy", {"tidy_revoked_certs": True})
    r.write("revoking/revoke", {"serial_number": unpacked["data"]["serial_number"]})
    for issued in (packed, unpacked, valid):
        r.read(f"revoking/cert/{issued['data']['serial_number']}")
    r.expect_valid_lease(valid["lease_id"])
    r.expect("GET", "revoking/crl/rotate", response={"data": {"success": True}})
    r.expect("GET", "revoking/tidy-status", response={"data": {"tidy_revoked_certs": True}})


def write_version_2(r: Recorder) -> None:
    r.write("sys/mounts/flagged", {"type": "kv", "seal_wrap": True, "local": True})
    r.write("sys/mounts/flagged/tune", {"passthrough_request_headers": ["x-trace"]})
    r.read("sys/mounts/flagged")


def write_version_5(r: Recorder) -> None:
    """Needs cluster version 5, and the transit, pki and mysql mounts."""
    if r.node.call("GET", "sys/cluster-version")["data"]["cluster_version"] < 5:
        return
    policy = 'path "kv1/{{identity.entity.metadata.secret}}" { capabilities = ["read"] }'
    options = {f"allow_{kind}_in_identity_templates": True for kind in ("slashes", "wildcards")}
    r.store("sys/policies/acl/templated", {"policy": policy} | options)
    subscriber = 'path "kv1/*" { capabilities = ["subscribe"] subscribe_event_types = ["kv*"] }'
    r.store("sys/policies/acl/subscriber", {"policy": subscriber})

    # None of these requests contacts the directory.
    r.write("sys/auth/ldap", {"type": "ldap"})
    service = {"binddn": "cn=tenure,dc=example", "bindpass": "correct horse", "userdn": "dc=example"}
    r.store("auth/ldap/config", service | {"url": "ldaps://ldap.invalid", "max_page_size": 500, "token_ttl": "3h"})
    r.store("auth/ldap/groups/ops", {"policies": ["app"]})
    r.store("auth/ldap/users/alice", {"policies": ["app"], "groups": ["ops"]})

    r.write("sys/auth/anycase", {"type": "userpass", "config": {"case_insensitive_aliases": True}})
    r.read("sys/auth/anycase/tune")
    accessor = r.node.call("GET", "sys/auth")["data"]["anycase/"]["accessor"]
    bob = {"name": "bob", "metadata": {"secret": "team/app"}, "policies": ["templated"]}
    entity = r.write("identity/entity", bob)["data"]["id"]
    alias = {"name": "Bob.Smith", "mount_accessor": accessor, "canonical_id": entity}
    r.write("identity/entity-alias", alias)
    password = {"password": "correct horse"}
    r.write("auth/anycase/users/bob.smith", password)
    r.read("kv1/team/app", r.write("auth/anycase/login/bob.smith", password)["auth"]["client_token"])
    lookup = {"alias_name": "BOB.smith", "alias_mount_accessor": accessor}
    r.expect("POST", "identity/lookup/entity", lookup, response={"data": {"id": entity}})

    r.write("sys/mounts/ssh", {"type": "ssh"})
    r.store("ssh/config/ca", {"key_type": "ed25519"})
    ssh_role = {"key_type": "ca", "allow_user_certificates": True, "allowed_users": "ann", "default_user": "ann"}
    r.store("ssh/roles/ops", ssh_role | {"default_extensions": {"permit-pty": ""}, "allowed_user_key_lengths": {"ec": 256}})
    r.expect("POST", "ssh/issue/ops", {"key_type": "ec"}, response={"data": {"private_key_type": "ec"}})

    r.store("identity/oidc/config", {"issuer": "https://tenure.test"})
    # The key must not be rotated or expire while the fixture is in use.
    signing_key = {"algorithm": "ES256", "allowed_client_ids": "api", "rotation_period": "87600h"}
    r.store("identity/oidc/key/services", signing_key | {"verification_ttl": "87600h"})
    r.store("identity/oidc/role/api", {"key": "services", "client_id": "api", "template": '{"n": {{identity.entity.name}}}'})
    r.write("sys/policies/acl/caller", {"policy": 'path "identity/oidc/token/api" { capabilities = ["read"] }'})
    r.write("auth/anycase/users/shop", password | {"token_policies": "caller"})
    shop = r.write("auth/anycase/login/shop", password)["auth"]["client_token"]
    signed = r.node.call("GET", "identity/oidc/token/api", None, shop)["data"]["token"]
    r.write("identity/oidc/key/services/rotate")
    r.expect("POST", "identity/oidc/introspect", {"token": signed}, response={"active": True})
    r.expect("GET", "identity/oidc/token/api", token=shop, response={"data": {"client_id": "api"}})
    key_set = "identity/oidc/.well-known/keys"
    r.expect("GET", key_set, response=r.node.call("GET", key_set, None, None))

    r.store("transit/cache-config", {"size": 500})
    r.store("pki/roles/ed25519", {"key_type": "ed25519", "key_bits": 2048})
    # This replaces the settings that an earlier check recorded.
    r.checks[:] = [entry for entry in r.checks if entry["path"] != "mysql/config/main"]
    r.store("mysql/config/main", {"max_open_connections": -1, "verify_connection": False})


def write_version_6(r: Recorder) -> None:
    """Writes the records that need cluster version 6."""
    if r.node.call("GET", "sys/cluster-version")["data"]["cluster_version"] < 6:
        return
    r.write("sys/auth/negated", {"type": "ldap"})
    r.store("auth/negated/config", {"userfilter": "(&(uid={{.Username}})(!employeeType=contractor))"})


def write_version_7(r: Recorder) -> None:
    """Writes the records that need cluster version 7."""
    if r.node.call("GET", "sys/cluster-version")["data"]["cluster_version"] < 7:
        return

    selector = {"bound_service_account_namespace_selector": '{"matchLabels": {"team": "a"}}'}
    r.store("auth/kubernetes/role/selected", {"bound_service_account_names": "app"} | selector)

    policies = [f"p{number}" for number in range(300)]
    r.store("auth/approle/role/many", {"token_policies": policies})
    r.store("identity/entity/name/many", {"policies": policies})
    r.store("identity/group/name/many", {"policies": policies})
    r.read("auth/token/lookup-self", r.token(policies=policies))

    r.write("sys/policies/acl/orphans", {"policy": 'path "auth/token/create-orphan" { capabilities = ["update"] }'})
    r.write("auth/token/roles/people", {"allowed_entity_aliases": ["leaver"], "orphan": True})
    leaver = r.token(path="create/people", entity_alias="leaver", policies=["app", "orphans"])
    batch = r.token(path="create/people", entity_alias="leaver", type="batch")
    orphan = r.token(leaver, "create-orphan")
    r.write("auth/token/revoke-entity", {"entity": "leaver"})

    r.expect_revoked_token(leaver)
    r.expect_revoked_token(batch)
    r.read("auth/token/lookup-self", orphan)
    r.expect_valid_lease(r.lease("jobs/later", r.token(path="create/people", entity_alias="leaver", type="batch")))

    write_login_mfa(r)


def write_login_mfa(r: Recorder) -> None:
    methods = "identity/mfa/method/totp"
    method = r.write(methods, {"method_name": "app", "issuer": "example", "period": "24h"})["data"]["method_id"]
    r.read(f"{methods}/{method}")

    for user, has_used_code in (("enrolled", False), ("validated", True)):
        login = f"auth/userpass/login/{user}"
        password = {"password": "second-factor"}
        r.write(f"auth/userpass/users/{user}", password)
        entity = r.write(login, password)["auth"]["entity_id"]

        secret = r.write(f"{methods}/admin-generate", {"method_id": method, "entity_id": entity})
        r.write(f"totp/keys/{user}", {"url": secret["data"]["url"]})
        code = r.node.call("GET", f"totp/code/{user}")["data"]["code"]
        r.store(f"identity/mfa/login-enforcement/{user}", {"mfa_method_ids": method, "identity_entity_ids": entity})

        request = r.write(login, password)["auth"]["mfa_requirement"]["mfa_request_id"]
        if has_used_code:
            r.write("sys/mfa/validate", {"mfa_request_id": request, "mfa_payload": {method: [code]}})

        r.expect("POST", login, password, response={"auth": {"client_token": ""}})
        r.expect("POST", login, password, headers={"X-Vault-MFA": f"app:{code}"}, status=403 if has_used_code else 200)


def write_version_8(r: Recorder) -> None:
    """Writes the records that need cluster version 8."""
    if r.node.call("GET", "sys/cluster-version")["data"]["cluster_version"] < 8:
        return

    r.store("sys/quotas/lease-count/jdoe", {"path": "auth/ldap/login/JDoe", "max_leases": 3})

    password = {"password": "declared later"}
    r.write("auth/userpass/users/mover", password)
    early = r.write("auth/userpass/login/mover", password)["auth"]
    alias = r.node.call("GET", f"identity/entity/id/{early['entity_id']}")["data"]["aliases"][0]["id"]
    entity = r.write("identity/entity", {"name": "mover"})["data"]["id"]
    r.write(f"identity/entity-alias/id/{alias}", {"canonical_id": entity})

    r.read("identity/entity/name/mover")
    covered = {"earlier_entity_ids": [early["entity_id"]], "earlier_entities_complete": True}
    r.expect("POST", "auth/token/revoke-entity", {"entity": "mover", "dry_run": True}, response={"data": covered})

    write_namespaces(r)


def write_namespaces(r: Recorder) -> None:
    """Writes nested namespaces whose objects have the same names as the root's."""
    r.store("sys/namespaces/shop", {"custom_metadata": {"owner": "team"}})
    r.store("shop/sys/namespaces/eu", {})
    r.store("sys/quotas/lease-count/shop", {"path": "shop/", "max_leases": 1000, "inheritable": True})
    r.store("sys/quotas/rate-limit/shop", {"path": "shop/", "rate": 100000, "inheritable": True})

    for namespace in ("shop", "shop/eu"):
        write_tenant(r, namespace)

    r.write("sys/namespaces/gone")
    token = r.write("gone/auth/token/create", {"policies": ["app"], "type": "batch"})["auth"]["client_token"]
    r.node.call("DELETE", "sys/namespaces/gone")
    wait_for("the deletion", lambda: r.node.request("GET", "sys/namespaces/gone").status == 404)
    r.store("sys/namespaces/gone", {})
    r.expect_revoked_token(token)


def write_tenant(r: Recorder, namespace: str) -> None:
    secret = f"{namespace}/kv1/team/app"
    r.store(f"{namespace}/sys/policies/acl/app", {"policy": POLICY})
    r.write(f"{namespace}/sys/mounts/kv1", {"type": "kv"})
    r.store(secret, {"password": namespace})

    password = {"password": namespace}
    r.write(f"{namespace}/sys/auth/userpass", {"type": "userpass"})
    r.write(f"{namespace}/auth/userpass/users/leaver", password)
    leaver = r.write(f"{namespace}/auth/userpass/login/leaver", password)["auth"]
    r.write(f"{namespace}/auth/token/revoke-entity", {"entity": leaver["entity_id"]})
    r.expect_revoked_token(leaver["client_token"])

    login = f"{namespace}/auth/userpass/login/alice"
    r.store(f"{namespace}/auth/userpass/users/alice", password | {"token_policies": ["app"]})
    alice = r.write(login, password)["auth"]
    r.store(f"{namespace}/identity/group/name/team", {"member_entity_ids": [alice["entity_id"]]})
    r.expect("POST", login, password, response={"auth": {"entity_id": alice["entity_id"]}})

    batch = r.write(f"{namespace}/auth/token/create", {"type": "batch"}, alice["client_token"])["auth"]
    for token in (alice["client_token"], batch["client_token"]):
        r.read("auth/token/lookup-self", token)
        r.read(secret, token)
        r.expect("GET", "kv1/team/app", token=token, status=403)
        r.expect_valid_lease(r.write(f"{namespace}/sys/leases/grant/workers", {"ttl": "12h"}, token)["lease_id"])

    lasting = {"rotation_period": "87600h", "verification_ttl": "87600h"}
    r.store(f"{namespace}/identity/oidc/key/services", {"algorithm": "ES256"} | lasting)


def write_version_9(r: Recorder) -> None:
    """Writes the records that need cluster version 9."""
    if r.node.call("GET", "sys/cluster-version")["data"]["cluster_version"] < 9:
        return

    # No token is issued, because a server that opened its lease would call Kubernetes.
    r.write("sys/mounts/kubernetes", {"type": "kubernetes"})
    config = {
        "kubernetes_host": "https://127.0.0.1:1",
        "kubernetes_ca_cert": r.node.call("GET", "revoking/cert/ca")["data"]["certificate"],
        "service_account_jwt": "unused",
        "disable_local_ca_jwt": True,
    }
    r.store("kubernetes/config", config)

    roles = {
        "account": {
            "service_account_name": "deployer",
            "allowed_kubernetes_namespaces": ["shop", "billing"],
            "token_default_audiences": ["web"],
            "token_default_ttl": "15m",
            "token_max_ttl": "1h",
            "unrevocable": True,
        },
        "existing": {
            "kubernetes_role_name": "view",
            "kubernetes_role_type": "ClusterRole",
            "allowed_kubernetes_namespaces": ["*"],
            "name_template": "ci-{{random 20 | lowercase}}",
        },
        "generated": {
            "generated_role_rules": '{"rules": [{"apiGroups": [""], "resources": ["pods"], "verbs": ["list"]}]}',
            "allowed_kubernetes_namespace_selector": '{"matchLabels": {"team": "a"}}',
            "extra_labels": {"team": "a"},
            "extra_annotations": {"example.com/owner": "Team A"},
        },
    }
    for name, role in roles.items():
        r.store(f"kubernetes/roles/{name}", role)
    r.read("kubernetes/roles", method="LIST")


def write_version_10(r: Recorder) -> None:
    """Writes the records that need cluster version 10."""
    if r.node.call("GET", "sys/cluster-version")["data"]["cluster_version"] < 10:
        return

    password = {"password": "version-10"}
    logins = {}
    for user in ("operator", "leaver"):
        r.write(f"auth/userpass/users/{user}", password)
        logins[user] = r.write(f"auth/userpass/login/{user}", password)["auth"]

    operator = logins["operator"]
    r.write(f"identity/entity/id/{operator['entity_id']}", {"policies": ["app"]})
    r.read("kv1/team/app", operator["client_token"])
    for token_type in ("service", "batch"):
        confined = r.token(operator["client_token"], policies=["default"], type=token_type)
        r.read("auth/token/lookup-self", confined)
        r.expect("GET", "kv1/team/app", token=confined, status=403)

    leaver = f"identity/entity/id/{logins['leaver']['entity_id']}"
    r.write(leaver, {"disabled": True})
    r.node.call("DELETE", leaver)
    r.read("identity/entity-alias/barred", method="LIST")
    r.expect("POST", "auth/userpass/login/leaver", password, status=400)

    r.write("sys/auth/aws10", {"type": "aws"})
    r.store("auth/aws10/config/client", {"use_sts_region_from_client": True})

    r.read("transit/wrapping_key")
    imported = r.node.cli("transit", "import", "transit/keys/imported", b64("k" * 32))
    check(imported.returncode == 0, imported.stderr)
    r.read("transit/keys/imported")
    r.expect("POST", "transit/keys/imported/rotate", {}, status=400)

    write_spiffe(r)
    write_acme(r)


def write_spiffe(r: Recorder) -> None:
    """Writes a spiffe mount with a waiting CA, and each kind of denial."""
    r.write("sys/mounts/spiffe", {"type": "spiffe"})
    r.store("spiffe/config", {"trust_domain": "example.org", "jwt_issuer_url": "https://tenure.example"})
    r.write("sys/policies/acl/workload", {"policy": 'path "spiffe/role/app/*" { capabilities = ["update"] }'})
    role = {"template": '{"sub": "/{{identity.entity.name}}"}', "dns_names": "{{identity.entity.name}}.svc"}
    r.store("spiffe/role/app", role | {"allowed_audiences": "stock", "use_jti_claim": True})
    r.write("spiffe/rotate", {})

    tokens = {}
    for name in ("orders", "denied", "disabled"):
        r.write(f"auth/userpass/users/{name}", {"password": name, "token_policies": "workload"})
        login = r.write(f"auth/userpass/login/{name}", {"password": name})["auth"]
        r.write(f"identity/entity/id/{login['entity_id']}", {"name": name, "disabled": name == "disabled"})
        tokens[name] = login["client_token"]
    r.write("spiffe/denied/denied", {})
    r.write("spiffe/denied/orders", {})
    r.node.call("DELETE", "spiffe/denied/orders")

    r.read("spiffe/trust/current")
    r.read("spiffe/denied", method="LIST")
    minted = {"data": {"spiffe_id": "spiffe://example.org/orders"}}
    r.expect("POST", "spiffe/role/app/mintx509", {}, token=tokens["orders"], response=minted)
    r.expect("POST", "spiffe/role/app/mintjwt", {"audience": "stock"}, token=tokens["orders"])
    r.expect("POST", "spiffe/role/app/mintx509", {}, token=tokens["denied"], status=403)


def write_acme(r: Recorder) -> None:
    """Writes a bound ACME account with a certificate and a ready order, a deactivated one, and an unused binding."""
    r.write("sys/mounts/web-ca", {"type": "pki"})
    root = {"common_name": "Web", "key_type": "ec", "not_after": "2099-01-01T00:00:00Z"}
    r.write("web-ca/root/generate/internal", root)
    r.write("web-ca/roles/web", {"allowed_domains": "shop.test", "allow_subdomains": True, "key_type": "any"})
    config = {"enabled": True, "base_url": f"{ORIGIN}web-ca", "default_directory_policy": "role:web", "max_ttl": "48h"}
    config |= {"allowed_roles": "web", "challenge_excluded_ip_ranges": "10.9.0.0/16"}

    owner, leaver, later = (Account(r.node, "web-ca/acme") for _ in range(3))
    txt_values: list[str] = []
    with txt_server(txt_values) as resolver:
        r.store("web-ca/config/acme", config | {"dns_resolver": resolver})
        for account in (owner, leaver):
            account.register(r.write("web-ca/acme/new-eab")["data"])
        finished, ready = (owner.order(name, txt_values) for name in ("www.shop.test", "api.shop.test"))
    order, _ = owner.post(f"{finished}/finalize", {"csr": new_csr("www.shop.test")})
    leaver.post(leaver.url, {"status": "deactivated"})
    unused = r.write("web-ca/acme/new-eab")["data"]

    for path in ("acme/mgmt/account/keyid", "eab", "certs/detailed"):
        r.read(f"web-ca/{path}", method="LIST")
    r.expect_signed(owner, finished, response=order)
    (authorization,) = order["authorizations"]
    r.expect_signed(owner, authorization, response=owner.post(authorization)[0])
    r.expect_signed(owner, f"{ready}/finalize", {"csr": new_csr("api.shop.test")}, response={"status": "valid"})
    r.expect_signed(leaver, leaver.url, status=401)
    r.expect_signed(later, *later.registration(unused), status=201)

    chain, _ = owner.post(order["certificate"])
    leaf = "".join(chain.split("-----")[2].split()).translate(str.maketrans("+/", "-_", "="))
    r.expect_signed(owner, f"{ORIGIN}web-ca/acme/revoke-cert", {"certificate": leaf})


def write_waiting_deletion(r: Recorder) -> None:
    """Deletes a namespace while expiration is held, so that the deletion cannot finish."""
    r.write("sys/namespaces/closing")
    r.write("closing/sys/mounts/database", {"type": "database"})
    token = r.write("closing/auth/token/create", {"policies": ["app"]})["auth"]["client_token"]
    r.node.call("DELETE", "sys/namespaces/closing")

    r.read("sys/namespaces/closing")
    r.expect_revoked_token(token)
