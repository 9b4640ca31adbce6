"""Runs OpenLDAP on loopback with a small company directory, for the tests of the ldap auth method."""

import base64
import contextlib
import json
import os
import re
import shutil
import socket
import subprocess
import sys
import tempfile
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path

from launcher import free_ports, running

BASE = "dc=example,dc=com"
PEOPLE = f"ou=people,{BASE}"
GROUPS = f"ou=groups,{BASE}"
ADMIN = f"cn=admin,{BASE}"
SERVICE = f"cn=tenure,{BASE}"
SERVICE_PASSWORD = "service-password"
# Every user has this password.
PASSWORD = "user-password"
# A search returns at most this many entries, unless it is paged.
SIZE_LIMIT = 20
# A name with every character that is special in a filter or a DN.
ODD_NAME = 'o(d)d*, +"<x>;=\\y'

Attributes = Mapping[str, str | Sequence[str]]


def entry(dn: str, attributes: Attributes) -> str:
    """Returns an LDIF record."""
    pairs = [("dn", dn)]
    for name, values in attributes.items():
        pairs += [(name, value) for value in ([values] if isinstance(values, str) else values)]
    return "".join(f"{name}:: {base64.b64encode(value.encode()).decode()}\n" for name, value in pairs) + "\n"


def user_dn(uid: str) -> str:
    return "uid=" + re.sub(r'([,+"<>;=\\])', r"\\\1", uid) + f",{PEOPLE}"


def person(uid: str, **attributes: str | Sequence[str]) -> str:
    common = {"objectClass": ["inetOrgPerson", "extensibleObject"], "uid": uid, "cn": uid, "sn": uid}
    return entry(user_dn(uid), {**common, "userPassword": PASSWORD, **attributes})


def group(name: str, *members: str) -> str:
    return entry(f"cn={name},{GROUPS}", {"objectClass": "groupOfNames", "cn": name, "member": [ADMIN, *members]})


def content() -> str:
    ann, bob = user_dn("ann"), user_dn("Bob")
    records = [
        entry(BASE, {"objectClass": ["dcObject", "organization"], "dc": "example", "o": "Example"}),
        entry(SERVICE, {"objectClass": "person", "cn": "tenure", "sn": "tenure", "userPassword": SERVICE_PASSWORD}),
        entry(PEOPLE, {"objectClass": "organizationalUnit", "ou": "people"}),
        entry(GROUPS, {"objectClass": "organizationalUnit", "ou": "groups"}),
        person(
            "ann",
            cn="Ann Smith",
            mail="ann@example.com",
            employeeType="staff",
            userPrincipalName="ann@example.com",
            seeAlso=[f"cn=Dev,{GROUPS}", f"cn=a\\, b,{GROUPS}", f"ou=no-cn,{GROUPS}"],
        ),
        person("Bob", mail=["bob@example.com", "robert@example.com"], employeeType="contractor"),
        person("loner", sAMAccountName="loner", userPrincipalName="l.oner@example.com"),
        person("twin1", cn="twin"),
        person("twin2", cn="twin"),
        person("many"),
        person("zoë"),
        person(ODD_NAME),
        group("Dev", ann, bob),
        group("ops", ann, user_dn(ODD_NAME), user_dn("zoë")),
        group("R&D/Lab", bob),
        group("engineering", f"cn=Dev,{GROUPS}"),
        entry(f"cn=unix,{GROUPS}", {"objectClass": "posixGroup", "cn": "unix", "gidNumber": "7", "memberUid": "ann"}),
        *(group(f"team-{number}", user_dn("many")) for number in range(SIZE_LIMIT + 5)),
    ]
    return "".join(records)


def certificates(home: Path) -> None:
    """Writes `ca.pem`, and `server.pem` and `client.pem` with their keys."""

    def create(name: str, *options: str) -> None:
        command = ["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes"]
        command += ["-subj", f"/CN={name}", "-keyout", f"{name}.key", "-out", f"{name}.pem", *options]
        subprocess.run(command, cwd=home, check=True, capture_output=True)

    create("ca")
    signed = ["-CA", "ca.pem", "-CAkey", "ca.key", "-addext", "basicConstraints=CA:FALSE"]
    create("server", *signed, "-addext", "subjectAltName=IP:127.0.0.1")
    create("client", *signed)


def program(name: str) -> str:
    path = shutil.which(name, path=f"{os.environ['PATH']}:/usr/sbin")
    if path is None:
        raise AssertionError(f"{name} is not installed; run .ci/setup --tests")
    return path


def is_listening(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


@contextlib.contextmanager
def dead_url(accepts: bool = False) -> Iterator[str]:
    """Yields the URL of a reserved port that refuses connections, or that accepts them and never responds."""
    with socket.socket() as reserved:
        reserved.bind(("127.0.0.1", 0))
        if accepts:
            reserved.listen()
        yield f"ldap://127.0.0.1:{reserved.getsockname()[1]}"


class Directory:
    """A running OpenLDAP server."""

    def __init__(self, home: Path) -> None:
        self.home = home
        self.port, self.tls_port = free_ports(2)
        self.url = f"ldap://127.0.0.1:{self.port}"
        self.tls_url = f"ldaps://127.0.0.1:{self.tls_port}"

    def pem(self, name: str) -> str:
        return (self.home / name).read_text()

    def config(self, **overrides: object) -> dict[str, object]:
        """Returns settings of the auth method that search with the service account."""
        settings = {"url": self.url, "userdn": PEOPLE, "userattr": "uid", "groupdn": GROUPS}
        return {**settings, "binddn": SERVICE, "bindpass": SERVICE_PASSWORD, **overrides}

    def modify(self, dn: str, change: str) -> None:
        command = [program("ldapmodify"), "-x", "-H", self.url, "-D", ADMIN, "-w", PASSWORD]
        subprocess.run(command, input=f"dn: {dn}\n{change}\n".encode(), check=True, capture_output=True)

    def binds(self, dn: str) -> int:
        """Returns how many times a client has tried to bind as `dn`."""
        return (self.home / "slapd.log").read_text(errors="replace").count(f'BIND dn="{dn}" method=')


@contextlib.contextmanager
def directory(home: Path, settings: str = "", overlays: str = "", access: str = "") -> Iterator[Directory]:
    """Runs the server in the new directory `home`.

    `settings` are global lines of slapd.conf, `access` precedes its last access rule, and `overlays` end it.
    """
    (home / "data").mkdir(parents=True)
    certificates(home)
    text = "EQUALITY caseIgnoreMatch SYNTAX 1.3.6.1.4.1.1466.115.121.1.15"
    lines = [
        *(f"include /etc/ldap/schema/{name}.schema" for name in ["core", "cosine", "inetorgperson", "nis"]),
        f"attributetype ( 1.2.840.113556.1.4.656 NAME 'userPrincipalName' {text} )",
        f"attributetype ( 1.2.840.113556.1.4.221 NAME 'sAMAccountName' {text} )",
        "modulepath /usr/lib/ldap",
        "moduleload back_mdb",
        f"TLSCACertificateFile {home}/ca.pem",
        f"TLSCertificateFile {home}/server.pem",
        f"TLSCertificateKeyFile {home}/server.key",
        # Like Active Directory, treat a DN with an empty password as a successful anonymous bind.
        "allow bind_anon_dn",
        f"sizelimit size.soft={SIZE_LIMIT} size.hard={SIZE_LIMIT} size.prtotal=unlimited",
        settings,
        "database mdb",
        "dbnosync",
        f"directory {home}/data",
        f"suffix {BASE}",
        f"rootdn {ADMIN}",
        f"rootpw {PASSWORD}",
        "access to attrs=userPassword by * auth",
        # Anonymous clients cannot see this group.
        f'access to dn.exact="cn=ops,{GROUPS}" by users read',
        access,
        "access to * by * read",
        overlays,
    ]
    config = home / "slapd.conf"
    config.write_text("\n".join(lines) + "\n")
    subprocess.run([program("slapadd"), "-q", "-f", config], input=content().encode(), check=True)
    server = Directory(home)
    command = [program("slapd"), "-d", "stats", "-f", str(config), "-h", f"{server.url} {server.tls_url}"]
    with running(command, home / "slapd.log", None, lambda: is_listening(server.tls_port)):
        yield server


def main() -> None:
    """Prints the auth method's settings as JSON, and serves until standard input is closed."""
    with tempfile.TemporaryDirectory() as home, directory(Path(home)) as server:
        print(json.dumps(server.config()), flush=True)
        sys.stdin.read()


if __name__ == "__main__":
    main()
