"""Sends the same requests to Vault and Tenure, with one OpenLDAP server, and compares the results.

Usage: compare.py VAULT [TENURE]. Without Tenure, prints Vault's results. Fails on a difference that
differs.txt does not list, and on a listed one that is gone."""

import json
import operator
import sys
import tempfile
import urllib.parse
from pathlib import Path
from typing import Any

from comparison import compare
from directory import BASE, GROUPS, ODD_NAME, PASSWORD, PEOPLE, Directory, dead_url, directory
from launcher import DevServer, dev_server
from mount import log_in

# Vault returns these fields, which Tenure does not have.
VAULT_ONLY = """alias_metadata disable_automated_rotation password_policy rotation_period rotation_policy
    rotation_schedule rotation_window rotation_url schema""".split()
ODD_VALUES: list[object] = ["", " ", None, "MiXed", "(a", 7, ["a"]]
TEXT_FIELDS = """url userdn userattr userfilter upndomain binddn groupdn groupattr groupfilter certificate
    client_tls_cert tls_min_version tls_max_version dereference_aliases token_bound_cidrs token_policies
    token_type""".split()
FLAGS = """anonymous_group_search case_sensitive_names deny_null_bind discoverdn enable_samaccountname_login
    insecure_tls starttls use_pre111_group_cn_behavior use_token_groups username_as_alias""".split()
MAPPED_GROUPS = ["Dev", "ops", "unix", "R&D/Lab", "a, b", "engineering", "local", "team-24"]


class Session:
    """Records one server's results by label."""

    def __init__(self, server: DevServer) -> None:
        self.server, self.mounts = server, 0
        self.results: dict[str, Any] = {}
        self.errors: dict[str, str] = {}

    def request(self, method: str, path: str, body: Any = None) -> tuple[int, Any]:
        return self.server.request(method, urllib.parse.quote(path), body)

    def mount(self) -> str:
        self.mounts += 1
        self.server.call("POST", f"sys/auth/m{self.mounts}", {"type": "ldap"})
        return f"auth/m{self.mounts}"

    def record(self, label: str, method: str, path: str, body: Any = None, only: str = "") -> int:
        status, response = self.request(method, path, body)
        data = {name: value for name, value in ((response or {}).get("data") or {}).items() if name not in VAULT_ONLY}
        if "keys" in data:
            data["keys"].sort()
        self.results[label] = [status, data.get(only) if only else data] if status < 300 else [status]
        self.errors[label] = str((response or {}).get("errors") or (response or {}).get("warnings") or "")
        return status

    def log_in(self, label: str, mount: str, name: str, body: Any = None) -> str:
        """Records the token's policies and identity. Returns the token."""
        status, login = log_in(self.server, mount, name, {"password": PASSWORD} if body is None else body)
        if status != 200:
            self.results[label], self.errors[label] = [status], str(login)
            return ""
        auth = login["auth"]
        [alias] = self.server.call("GET", f"identity/entity/id/{auth['entity_id']}")["data"]["aliases"]
        token = self.server.call("POST", "auth/token/lookup", {"token": auth["client_token"]})["data"]
        identity = [alias["name"], alias["metadata"], auth["metadata"], token["display_name"].split("-", 1)[1]]
        self.results[label] = [200, auth["policies"], *identity, bool(login["warnings"])]
        self.errors[label] = str(login["warnings"] or "")
        return str(auth["client_token"])

    def configured(self, label: str, config: dict[str, object]) -> str | None:
        """Returns a new mount with these settings and a policy for each group, unless they are rejected."""
        mount = self.mount()
        if self.record(f"{label}: config", "POST", f"{mount}/config", config) >= 300:
            return None
        for name in MAPPED_GROUPS:
            policy = "".join(filter(str.isalnum, name.lower()))
            self.request("POST", f"{mount}/groups/{name}", {"policies": policy})
        return mount


def settings(s: Session, ldap: Directory) -> None:
    mount = s.mount()
    s.record("read before a write", "GET", f"{mount}/config")
    s.record("write nothing", "POST", f"{mount}/config", {})
    s.record("read defaults", "GET", f"{mount}/config")
    s.record("delete config", "DELETE", f"{mount}/config")
    cases = [(name, value) for name in TEXT_FIELDS for value in ODD_VALUES]
    cases += [(name, value) for name in FLAGS for value in [True, False, "", "TRUE", "yes", None]]
    numbers = ["request_timeout", "connection_timeout", "max_page_size", "token_num_uses", "token_max_ttl"]
    cases += [(name, value) for name in numbers for value in [0, -1, "", "5", "1m", None]]
    cases += [("url", url) for url in ["LDAP://Host", "ldap://a, ldaps://b:1/", "ldap://a,", "ldap://[::1]:1", "a:1"]]
    cases += [(name, f"tls1{minor}") for name in ["tls_min_version", "tls_max_version"] for minor in range(4)]
    cases += [("userfilter", text) for text in ["(a={{.Username", "(a={{.Other}})", "(a={{ .Username }})", "(a=b)"]]
    cases += [("groupfilter", text) for text in ["(a={{.UserDN", "(a={{.Other}})", "a={{.UserDN}}", "(a=b)"]]
    cases += [("policies", "a"), ("token_policies", "root"), ("password_policy", "p"), ("rotation_period", 60)]
    for name, value in cases:
        s.request("DELETE", f"sys/{mount}")
        mount = s.mount()
        s.server.call("POST", f"{mount}/config", ldap.config())
        label = f"{name}={json.dumps(value)}"
        if s.record(label, "POST", f"{mount}/config", {name: value}) < 300:
            s.record(f"{label}: read", "GET", f"{mount}/config", only=name)


def mappings(s: Session, ldap: Directory) -> None:
    for is_sensitive in [False, True]:
        mount = s.mount()
        s.server.call("POST", f"{mount}/config", ldap.config(case_sensitive_names=is_sensitive))
        for kind in ["groups", "users"]:
            label, path = f"{kind}, case-sensitive={is_sensitive}", f"{mount}/{kind}"
            s.record(f"{label}: empty list", "LIST", path)
            s.record(f"{label}: missing", "GET", f"{path}/none")
            for name in ["Mixed", "a b", "a/b"]:
                s.record(f"{label}: write {name}", "POST", f"{path}/{name}", {"policies": "p"})
            s.record(f"{label}: list", "LIST", path)
            for name in ["Mixed", "mixed", "a/b"]:
                s.record(f"{label}: read {name}", "GET", f"{path}/{name}")
            for value in ["B, a,a", ["B", " a", ""], "", " ", None, "root", "default", ["a,b"]]:
                for field in ["policies", "groups"][: 1 + (kind == "users")]:
                    case = f"{label}: {field}={json.dumps(value)}"
                    s.request("POST", f"{path}/x", {"policies": "old", "groups": "old"})
                    s.record(case, "POST", f"{path}/x", {field: value})
                    s.record(f"{case}: read", "GET", f"{path}/x")
            s.record(f"{label}: delete", "DELETE", f"{path}/Mixed")
            s.record(f"{label}: read deleted", "GET", f"{path}/Mixed")


def logins(s: Session, ldap: Directory, dead: str) -> None:
    ca, no_service = ldap.pem("ca.pem"), {"binddn": "", "bindpass": ""}
    staff = "(&({{.UserAttr}}={{.Username}})(employeeType=staff))"
    names = ["ann", "bob", "Bob", "loner", "zoë", ODD_NAME, "nobody", "a*", "*", "ann)(uid=*", "a/b"]
    cases: list[tuple[str, dict[str, object], list[str]]] = [
        ("search", {}, [*names, "many"]),
        ("direct", no_service, names),
        ("discover", {**no_service, "discoverdn": True}, ["ann", "nobody"]),
        ("wrong bindpass", {"bindpass": "wrong"}, ["ann"]),
        ("case-sensitive", {"case_sensitive_names": True}, ["ann", "bob", "Bob"]),
        ("username_as_alias", {"username_as_alias": True}, ["BOB", "ann"]),
        ("username_as_alias, case-sensitive", {"username_as_alias": True, "case_sensitive_names": True}, ["BOB"]),
        ("username_as_alias, upn", {"username_as_alias": True, "upndomain": "example.com"}, ["L.oner"]),
        ("username_as_alias, mail", {"username_as_alias": True, "userattr": "mail"}, ["Robert@example.com"]),
        ("cn", {"userattr": "cn"}, ["ann smith", "twin"]),
        ("mail", {"userattr": "MAIL"}, ["ann@example.com", "robert@example.com"]),
        ("missing attribute", {"userattr": "mail", "userfilter": "(uid={{.Username}})"}, ["ann", "loner"]),
        ("userfilter", {"userfilter": staff}, ["ann", "bob"]),
        ("empty userfilter", {"userfilter": ""}, ["ann"]),
        ("wrong userdn", {"userdn": f"ou=none,{BASE}"}, ["ann"]),
        ("no userdn", {**no_service, "userdn": ""}, ["ann"]),
        ("upn", {"upndomain": "example.com"}, ["ann", "ann@example.com", "loner", "l.oner"]),
        ("upn, sam", {"upndomain": "example.com", "enable_samaccountname_login": True}, ["ann", "loner"]),
        ("no groupdn", {"groupdn": ""}, ["ann"]),
        ("empty groupfilter", {"groupfilter": ""}, ["ann"]),
        ("empty groupattr", {"groupattr": ""}, ["ann"]),
        ("absent groupattr", {"groupattr": "description"}, ["ann"]),
        ("anonymous groups", {"anonymous_group_search": True}, ["ann"]),
        ("paged", {"max_page_size": 7}, ["many"]),
        ("token policies", {"token_policies": "base", "token_no_default_policy": True}, ["ann"]),
        ("bound cidrs", {"token_bound_cidrs": "10.0.0.0/8"}, ["ann"]),
        ("ldaps", {"url": ldap.tls_url, "certificate": ca}, ["ann"]),
        ("ldaps, unknown CA", {"url": ldap.tls_url}, ["ann"]),
        ("ldaps, insecure", {"url": ldap.tls_url, "insecure_tls": True}, ["ann"]),
        ("starttls", {"starttls": True, "certificate": ca}, ["ann"]),
        ("starttls, unknown CA", {"starttls": True}, ["ann"]),
        ("failover", {"url": f"{dead},{ldap.url}"}, ["ann"]),
        ("outage", {"url": dead}, ["ann"]),
    ]
    for attribute in ["seeAlso", "seealso"]:
        for is_old in [False, True]:
            by_user = {"groupdn": PEOPLE, "groupfilter": "(uid={{.Username}})", "groupattr": attribute}
            cases.append((f"{attribute}, pre111={is_old}", {**by_user, "use_pre111_group_cn_behavior": is_old}, ["ann"]))
    for label, overrides, users in cases:
        if mount := s.configured(label, ldap.config(**overrides)):
            for name in users:
                s.log_in(f"{label}: {name!r}", mount, name)


def passwords_and_renewals(s: Session, ldap: Directory) -> None:
    mount = s.configured("renewal", ldap.config()) or ""
    bodies: list[object] = [{}, {"password": ""}, {"password": None}, {"password": " "}, {"password": PASSWORD.upper()}]
    for body in bodies:
        s.log_in(f"password: {json.dumps(body)}", mount, "loner", body)
    s.log_in("username in the body", mount, "bob", {"username": "ann", "password": PASSWORD})
    s.request("POST", f"{mount}/users/Ann", {"groups": "Local", "policies": "own"})
    accessor = s.server.call("GET", f"sys/{mount}")["data"]["accessor"]
    for name in ["Dev", "OPS", "local"]:
        group = {"name": f"g-{name}", "type": "external", "policies": f"external-{name}"}
        group_id = s.server.call("POST", "identity/group", group)["data"]["id"]
        alias = {"name": name, "mount_accessor": accessor, "canonical_id": group_id}
        s.server.call("POST", "identity/group-alias", alias)
    token = {"token": s.log_in("local and external groups", mount, "ann")}
    s.record("renew", "POST", "auth/token/renew", token)
    member = f"member: uid=ann,{PEOPLE}"
    ldap.modify(f"cn=ops,{GROUPS}", f"changetype: modify\ndelete: member\n{member}")
    s.record("renew after leaving a group", "POST", "auth/token/renew", token)
    ldap.modify(f"cn=ops,{GROUPS}", f"changetype: modify\nadd: member\n{member}")
    for password in ["changed", PASSWORD]:
        ldap.modify(f"uid=ann,{PEOPLE}", f"changetype: modify\nreplace: userPassword\nuserPassword: {password}")
        s.record(f"renew with the password {password}", "POST", "auth/token/renew", token)
    for number, name in enumerate(["bob", "BOB", "Bob", "bob", "bob"]):
        s.log_in(f"wrong password {number}", mount, name, {"password": "wrong"})
    s.log_in("locked out", mount, "bob")
    s.record("unlock", "POST", f"sys/locked-users/{accessor}/unlock/bob")
    s.log_in("unlocked", mount, "bob")


def run(binary: str, home: Path, ldap: Directory) -> Session:
    home.mkdir()
    with dev_server(binary, home) as server, dead_url() as dead:
        session = Session(server)
        settings(session, ldap)
        mappings(session, ldap)
        logins(session, ldap, dead)
        passwords_and_renewals(session, ldap)
    return session


def is_accepted(session: Session, label: str) -> bool:
    return label in session.results and session.results[label][0] < 300


def main() -> None:
    with tempfile.TemporaryDirectory() as temporary, directory(Path(temporary) / "ldap") as ldap:
        vault, *others = [run(binary, Path(temporary) / str(n), ldap) for n, binary in enumerate(sys.argv[1:])]
    if not others:
        for label, result in vault.results.items():
            print(label, json.dumps(result), vault.errors[label][:160])
        return
    [tenure] = others
    lines = (Path(__file__).parent / "differs.txt").read_text().splitlines()
    expected = [line for line in lines if line and not line.startswith("#")]
    # Only a server that accepts a setting reads it back, or logs in with it.
    one_sided = [f"{label}: read" for label in expected if is_accepted(vault, label) != is_accepted(tenure, label)]
    one_sided.append("ldaps, insecure: 'ann'")

    result = compare(tenure.results, vault.results, expected, matches=operator.eq, one_sided=one_sided)
    for label in result.unexplained:
        print(f"{label}\n  Vault:  {vault.errors.get(label, '')[:120]}\n  Tenure: {tenure.errors.get(label, '')[:120]}")
    print(f"{len(result.common)} requests compared, {len(result.differing)} differ")
    sys.exit(not result.passed)


if __name__ == "__main__":
    main()
