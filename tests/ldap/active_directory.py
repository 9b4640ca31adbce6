"""Tests the ldap auth method against Samba's Active Directory. Usage: active_directory.py BINARY

Samba uses the standard ports, so this needs root and a network namespace of its own."""

import contextlib
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path

from directory import PASSWORD, SERVICE_PASSWORD, certificates, is_listening, program
from launcher import DevServer, check, dev_server, running
from mount import Mount, expect

DOMAIN = "corp.test"
BASE = "DC=corp,DC=test"
USERS = f"CN=Users,{BASE}"
NESTED = "(&(objectClass=group)(member:1.2.840.113556.1.4.1941:={{.UserDN}}))"
GROUPS = ["Dev", "Engineering", "Domain Users"]


class Samba:
    def __init__(self, home: Path) -> None:
        self.home = home

    def tool(self, *arguments: str) -> str:
        command = [program("samba-tool"), *arguments, "-s", str(self.home / "etc/smb.conf")]
        done = subprocess.run(command, capture_output=True, text=True)
        check(done.returncode == 0, done.stdout + done.stderr)
        return done.stdout

    def config(self, **overrides: object) -> dict[str, object]:
        """Returns settings that search with the service account."""
        server = {"url": "ldaps://127.0.0.1", "certificate": (self.home / "ca.pem").read_text()}
        service = {"binddn": f"tenure@{DOMAIN}", "bindpass": SERVICE_PASSWORD}
        # Searches of the whole domain also return referrals.
        return {**server, **service, "userdn": BASE, "groupdn": BASE, "userattr": "sAMAccountName", **overrides}


@contextlib.contextmanager
def samba(home: Path) -> Iterator[Samba]:
    check(not is_listening(389), "another LDAP server is running")
    (home / "etc").mkdir(parents=True)
    (home / "etc/smb.conf").touch()
    certificates(home)
    (home / "server.key").chmod(0o600)
    options = {
        "interfaces": "127.0.0.1",
        "bind interfaces only": "yes",
        "server services": "ldap",
        "tls keyfile": home / "server.key",
        "tls certfile": home / "server.pem",
        "tls cafile": home / "ca.pem",
        "pid directory": home,
        "ncalrpc dir": home / "ncalrpc",
        "log file": home / "samba.log",
        # These keep the provisioning from setting ACLs and owners in the file system.
        "vfs objects": "dfs_samba4 acl_xattr xattr_tdb",
    }
    server = Samba(home)
    names = [f"--realm={DOMAIN}", "--domain=CORP", "--host-name=dc1", "--host-ip=127.0.0.1", "--dns-backend=NONE"]
    settings = [f"--option={name}={value}" for name, value in options.items()]
    server.tool("domain", "provision", f"--targetdir={home}", *names, *settings)
    server.tool("domain", "passwordsettings", "set", "--complexity=off", "--account-lockout-threshold=10")
    server.tool("user", "create", "tenure", SERVICE_PASSWORD)
    server.tool("user", "create", "ann", PASSWORD, "--given-name=Ann", "--surname=Smith (IT)")
    server.tool("user", "create", "bob", PASSWORD)
    server.tool("user", "rename", "bob", f"--upn=robert@{DOMAIN}")
    for group, members in [("Dev", "ann,bob"), ("Engineering", "Dev")]:
        server.tool("group", "add", group)
        server.tool("group", "addmembers", group, members)
    command = [program("samba"), "-i", "-M", "single", "-s", str(home / "etc/smb.conf")]
    with running(command, home / "output.log", None, lambda: is_listening(636)):
        yield server


def nested_groups(server: DevServer, ad: Samba) -> None:
    cases: list[tuple[dict[str, object], list[str]]] = [
        ({}, ["dev"]),
        ({"url": "ldap://127.0.0.1", "starttls": True}, ["dev"]),
        ({"groupfilter": "(sAMAccountName={{.Username}})", "groupattr": "memberOf"}, ["dev"]),
        ({"groupfilter": NESTED}, ["dev", "engineering"]),
        ({"groupfilter": NESTED, "max_page_size": 1}, ["dev", "engineering"]),
        ({"use_token_groups": True}, ["dev", "domainusers", "engineering"]),
    ]
    for overrides, policies in cases:
        mount = Mount(server, ad.config(**overrides), *GROUPS)
        expect((overrides, mount.policies("Ann")), (overrides, policies))
        expect(mount.renew(mount.auth("ann")), 200)
    # Active Directory rejects simple binds without TLS.
    expect(Mount(server, ad.config(url="ldap://127.0.0.1", certificate="")).status("ann"), 400)


def principal_names(server: DevServer, ad: Samba) -> None:
    mount = Mount(server, ad.config(upndomain=DOMAIN), *GROUPS)
    expect([mount.status(name) for name in ["ann", "robert", "bob"]], [200, 200, 400])
    mount.write("config", {"binddn": "", "bindpass": ""})
    expect([mount.status(name) for name in ["ann", "robert", "bob", "nobody"]], [200, 200, 400, 400])
    expect([mount.status("ann", password) for password in ["wrong", ""]], [400, 400])
    mount.write("config", {"enable_samaccountname_login": True})
    auth = mount.auth("bob")
    expect((auth["policies"], auth["entity_id"]), (["default", "dev"], mount.auth("robert")["entity_id"]))
    # Without a service account, a renewal cannot search.
    expect(mount.renew(auth), 400)


def one_bind_for_each_login(server: DevServer, ad: Samba) -> None:
    mount = Mount(server, ad.config(url="ldaps://127.0.0.1,ldaps://127.0.0.1"))
    mount.auth("ann")
    expect([mount.status("ann", "wrong") for _ in range(7)], [400] * 5 + [403] * 2)
    check("badPwdCount: 5\n" in ad.tool("user", "show", "ann"), "the directory counted other binds")


def renewal_notices_account_changes(server: DevServer, ad: Samba) -> None:
    mount = Mount(server, ad.config(use_token_groups=True), *GROUPS)
    changes = [
        (["user", "disable", "bob"], ["user", "enable", "bob"]),
        (["user", "setexpiry", "bob", "--days=0"], ["user", "setexpiry", "bob", "--noexpiry"]),
        (["user", "setpassword", "bob", "--newpassword=another"], ["user", "setpassword", "bob", f"--newpassword={PASSWORD}"]),
        (["group", "removemembers", "Engineering", "Dev"], ["group", "addmembers", "Engineering", "Dev"]),
    ]
    for change, undo in changes:
        auth = mount.auth("bob")
        expect(mount.renew(auth), 200)
        ad.tool(*change)
        expect((change, mount.renew(auth)), (change, 400))
        ad.tool(*undo)


def main() -> None:
    tests = [nested_groups, principal_names, one_bind_for_each_login, renewal_notices_account_changes]
    with tempfile.TemporaryDirectory() as temporary:
        home = Path(temporary)
        with samba(home / "samba") as ad, dev_server(sys.argv[1], home) as server:
            for test in tests:
                test(server, ad)
    print(f"ldap: {len(tests)} tests passed against Samba's Active Directory")


if __name__ == "__main__":
    main()
