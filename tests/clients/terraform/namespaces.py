"""Applies, updates, imports and destroys namespace-config/: in the root, and as a tenant's administrator."""

import subprocess
import sys
import tempfile
from pathlib import Path

from check import Tofu, apply, pending_changes, report, update
from launcher import DevServer, dev_server

ADMIN_POLICY = 'path "*" { capabilities = ["create", "read", "update", "patch", "delete", "list", "sudo"] }'


def misplaced_secrets(server: DevServer, base: str) -> list[str]:
    paths = ["shop", "shop/eu"]
    owners = {path: server.call("GET", f"{base}{path}/kv/data/app")["data"]["data"]["owner"] for path in paths}
    return [f"{path} has the secret of {owner}" for path, owner in owners.items() if owner != path]


def import_namespace(tofu: Tofu) -> list[str]:
    tofu.run("state", "rm", "vault_namespace.shop")
    tofu.run("import", "vault_namespace.shop", "shop")
    return pending_changes(tofu)


def destroy(tofu: Tofu, server: DevServer, base: str) -> list[str]:
    tofu.run("destroy", "-auto-approve")

    status, response = server.request("LIST", f"{base}sys/namespaces")
    return [] if status == 404 else [f"the list of namespaces is not empty: {response}"]


def check(tofu: Tofu, server: DevServer, base: str) -> list[bool]:
    label = f"namespaces in {base or 'the root'}"
    return [
        report(f"{label}: apply, then an empty plan", apply(tofu) + misplaced_secrets(server, base)),
        report(f"{label}: update in place, then an empty plan", update(tofu)),
        report(f"{label}: import, then an empty plan", import_namespace(tofu)),
        report(f"{label}: destroy", destroy(tofu, server, base)),
    ]


def create_tenant(server: DevServer) -> str:
    """Creates the namespace `team`, and returns the token of its administrator."""
    server.call("POST", "sys/namespaces/team")
    server.call("POST", "team/sys/policies/acl/admin", {"policy": ADMIN_POLICY})
    return server.call("POST", "team/auth/token/create", {"policies": ["admin"]})["auth"]["client_token"]


def main() -> None:
    binary, tools = sys.argv[1], Path(sys.argv[2])
    if subprocess.check_output([binary, "version"], text=True).startswith("Vault"):
        print("namespaces: skipped, because they need Vault Enterprise")
        return

    with tempfile.TemporaryDirectory() as home, dev_server(binary, Path(home)) as server:
        results = check(Tofu(tools, Path(home, "root/namespace-config"), server, {}), server, "")

        # The provider finds its namespace by looking up the token.
        tenant = Tofu(tools, Path(home, "team/namespace-config"), server, {})
        tenant.environment["VAULT_TOKEN"] = create_tenant(server)
        results += check(tenant, server, "team/")

    sys.exit(0 if all(results) else 1)


if __name__ == "__main__":
    main()
