"""What clients do in each step of a soak run. Both workloads keep the live data constant."""

POLICY = 'path "sys/leases/*" { capabilities = ["update"] }'


def prepare(node):
    """Mounts the engines and writes the data that stays."""
    for engine in "kv", "kv-v2", "transit", "totp":
        node.call("POST", f"sys/mounts/{engine}", {"type": engine})
    for method in "approle", "userpass":
        node.call("POST", f"sys/auth/{method}", {"type": method})
    for number in range(100):
        node.call("POST", f"kv/live/{number}", {"value": "x" * 100_000})


def idle(node, _step):
    token = node.call("POST", "auth/token/create", {"ttl": "1h", "policies": ["default"]})
    node.call("POST", "auth/token/revoke-self", token=token["auth"]["client_token"])


def busy(node, step):
    """Creates one record of each kind under a new name, and deletes it or lets it expire."""
    name = f"n{step}"
    records = {
        f"sys/policies/acl/{name}": {"policy": POLICY},
        f"sys/policies/password/{name}": {"policy": 'length = 8\nrule "charset" { charset = "ab" }'},
        f"sys/quotas/lease-count/{name}": {"path": "auth/approle", "max_leases": 100},
        f"sys/quotas/rate-limit/{name}": {"path": "totp", "rate": 1000},
        f"auth/token/roles/{name}": {"orphan": True},
        f"auth/approle/role/{name}": {"token_ttl": "1m", "secret_id_ttl": "1m"},
        f"identity/entity/name/{name}": {"metadata": {"step": name}},
        f"kv/jobs/{name}": {"value": "x" * 1000},
        f"kv-v2/metadata/{name}": {"max_versions": 1},
        f"transit/keys/{name}": {"type": "aes256-gcm96"},
        f"totp/keys/{name}": {"key": "JBSWY3DPEHPK3PXPJBSWY3DPEHPK3PXP"},
        f"sys/mounts/{name}": {"type": "kv"},
    }
    if step % 16 == 0:
        # Hashing a password would otherwise dominate the CPU time.
        records[f"auth/userpass/users/{name}"] = {"password": name}
    for path, body in records.items():
        node.call("POST", path, body)

    for path in f"{name}/a", f"kv-v2/data/{name}", f"kv-v2/data/{name}":
        node.call("POST", path, {"data": {"value": name}})
    node.call("POST", f"transit/keys/{name}/config", {"deletion_allowed": True})
    node.call("GET", f"kv/jobs/{name}", headers={"X-Vault-Wrap-TTL": "1m"})
    role = f"auth/approle/role/{name}"
    login = node.call("GET", f"{role}/role-id")["data"]
    login["secret_id"] = node.call("POST", f"{role}/secret-id")["data"]["secret_id"]
    entity = node.call("POST", "auth/approle/login", login)["auth"]["entity_id"]
    node.call("DELETE", f"identity/entity/id/{entity}")
    for is_revoked in True, False:
        token = node.call("POST", "auth/token/create", {"ttl": "2m", "policies": [name]})
        token = token["auth"]["client_token"]
        node.call("POST", "cubbyhole/a", {"value": name}, token)
        node.call("POST", f"sys/leases/grant/jobs/{name}", {"ttl": "1m"}, token)
        if is_revoked:
            node.call("POST", f"sys/leases/revoke-prefix/jobs/{name}")
            node.call("POST", "auth/token/revoke", {"token": token})

    for path in records:
        node.call("DELETE", path)
