"""Migrates Vault and OpenBao with LDAP logins, and compares each user's access.

Usage: migrate.py VAULT OPENBAO TENURE"""

import json
import os
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import Any

from directory import ODD_NAME, SERVICE_PASSWORD, Directory, directory
from launcher import ROOT_TOKEN, DevServer, check, dev_server
from mount import Mount, expect

USERS = ["ann", "Bob", "loner", ODD_NAME]


def populate(vault: DevServer, ldap: Directory) -> list[Mount]:
    for name in ["base", "dev", "ops", "rdlab", "own", "external"]:
        policy = f'path "secret/data/{name}" {{ capabilities = ["read"] }}'
        vault.call("POST", f"sys/policies/acl/{name}", {"policy": policy})
    configs = {
        "search": ldap.config(token_policies="base", deny_null_bind=False, groupattr="", max_page_size=-1),
        "sensitive": ldap.config(case_sensitive_names=True, username_as_alias=True),
        "direct": ldap.config(binddn="", bindpass="", certificate=ldap.pem("ca.pem")),
        "insecure": ldap.config(url=ldap.tls_url, insecure_tls=True),
    }
    mounts = [Mount(vault, config, "Dev", "ops", "R&D/Lab", path=path) for path, config in configs.items()]
    for mount in mounts:
        mount.write("users/Bob", {"groups": "ops", "policies": "own"})
        mount.add_external_group("DEV", "external")
    vault.call("POST", "sys/auth/unconfigured", {"type": "ldap"})
    return mounts


def access(mounts: list[Mount]) -> dict[tuple[str, str], object]:
    """Returns the policies and the entity name of each user at each mount."""
    found: dict[tuple[str, str], object] = {}
    for mount in mounts:
        for name in USERS:
            auth = mount.auth(name)
            entity = mount.server.call("GET", f"identity/entity/id/{auth['entity_id']}")["data"]
            found[mount.path, name] = (sorted(auth["policies"]), entity["name"])
    return found


def migrate(binary: str, home: Path, vault: DevServer, tenure: DevServer, *flags: str) -> Any:
    environment = {"PATH": os.environ["PATH"], "HOME": str(home), "VAULT_ADDR": vault.address}
    environment |= {"VAULT_TOKEN": ROOT_TOKEN, "TENURE_ADDR": tenure.address, "TENURE_TOKEN": ROOT_TOKEN}
    done = subprocess.run([binary, "migrate", "-format=json", *flags], env=environment, capture_output=True, text=True)
    check(done.returncode == 0, done.stdout + done.stderr)
    return json.loads(done.stdout)


def paths(report: Any, words: str) -> set[str]:
    return {path for finding in report["findings"] if words in finding["problem"] for path in finding["paths"]}


def from_openbao(bao_binary: str, binary: str) -> None:
    """OpenBao names an alias after the bind DN, and does not search with an empty groupfilter."""
    with tempfile.TemporaryDirectory() as temporary:
        home = Path(temporary)
        (home / "bao").mkdir()
        with directory(home / "ldap") as ldap, dev_server(bao_binary, home / "bao") as bao, dev_server(binary, home) as tenure:
            direct = ldap.config(binddn="", bindpass="")
            configs = {"direct": direct, "no-filter": direct | {"groupfilter": ""}, "no-attribute": direct | {"groupattr": ""}}
            mounts = [Mount(bao, config, "Dev", "ops", path=path) for path, config in configs.items()]
            before = access(mounts)
            bao.call("POST", f"identity/entity/id/{mounts[0].auth('zoë')['entity_id']}", {"disabled": True})
            for flags in [["-dry-run"], [], []]:
                report = migrate(binary, home, bao, tenure, *flags)
                expect(paths(report, "They are renamed"), {f"{mount.path}/config" for mount in mounts})
            for mount in mounts:
                mount.server = tenure
            expect((access(mounts), mounts[0].status("zoë")), (before, 400))


def main() -> None:
    vault_binary, bao_binary, binary = sys.argv[1:]
    from_openbao(bao_binary, binary)
    with tempfile.TemporaryDirectory() as temporary:
        home = Path(temporary)
        (home / "vault").mkdir()
        with (
            directory(home / "ldap") as ldap,
            dev_server(vault_binary, home / "vault") as vault,
            dev_server(binary, home) as tenure,
        ):
            mounts = populate(vault, ldap)
            before = access(mounts)
            with_bindpass = {f"auth/{name}/config" for name in ["search", "sensitive", "insecure"]}
            for flags in [["-dry-run"], []]:
                report = migrate(binary, home, vault, tenure, *flags)
                expect(paths(report, "bindpass cannot be read"), with_bindpass)
                expect(paths(report, "insecure_tls is turned off"), {"auth/insecure/config"})
                expect(paths(report, "starttls is turned on"), {"auth/direct/config"})
            for mount in mounts:
                mount.server = tenure
            expect([mount.status("ann") for mount in mounts], [400, 400, 200, 400])
            for path in with_bindpass:
                tenure.call("POST", path, {"bindpass": SERVICE_PASSWORD})
            expect(access(mounts[:3]), {key: value for key, value in before.items() if key[0] != "auth/insecure"})
            # Another run keeps the passwords.
            vault.call("POST", "auth/search/config", {"token_ttl": 600})
            migrate(binary, home, vault, tenure)
            expect(mounts[0].auth("ann")["lease_duration"], 600)
            mounts[3].write("config", {"certificate": ldap.pem("ca.pem")})
            expect(access(mounts), before)
    print(f"migrate: {len(before)} LDAP logins have the same policies and entities")


if __name__ == "__main__":
    main()
