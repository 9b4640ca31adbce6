"""Tests the ldap auth method against OpenLDAP. Usage: check.py BINARY"""

import os
import re
import socketserver
import subprocess
import sys
import tempfile
import threading
import time
from pathlib import Path

import accounts
import faults
from directory import BASE, GROUPS, ODD_NAME, PASSWORD, SERVICE_PASSWORD, Directory, dead_url, directory, user_dn
from launcher import ROOT_TOKEN, DevServer, check, dev_server, running, wait_for
from mount import Mount, expect

ROOT = Path(__file__).resolve().parents[2]
BINARY = sys.argv[1]
DIRECT: dict[str, object] = {"binddn": "", "bindpass": ""}
ANN = user_dn("ann")


def every_kind_of_bind(server: DevServer, ldap: Directory) -> None:
    for overrides in [{}, DIRECT, {**DIRECT, "discoverdn": True}]:
        mount = Mount(server, ldap.config(**overrides), "Dev", "ops", "unix", "R&D/Lab")
        expect(mount.policies("ANN"), ["dev", "ops", "unix"])
        expect(mount.policies("bob"), ["dev", "rdlab"])
        expect(mount.policies(ODD_NAME), ["ops"])
        expect(mount.auth("zoë")["entity_id"], mount.auth("ZOË")["entity_id"])
        # The directory takes the last name for "ann".
        for name in ["nobody", "a*", "ann)(uid=*", " ann ", "\N{FULLWIDTH LATIN SMALL LETTER A}nn"]:
            expect((name, mount.status(name)), (name, 400))
        expect([mount.status("ann", password) for password in ["wrong", ""]], [400, 400])
        mount.write("config", {"userfilter": "(&({{.UserAttr}}={{.Username}})(employeeType=staff))"})
        expect([mount.status("ann"), mount.status("bob")], [200, 400])
        mount.write("config", {"userfilter": "(&({{.UserAttr}}={{.Username}})(!employeeType=staff))"})
        expect([mount.status("ann"), mount.status("bob")], [400, 200])
    expect(Mount(server, ldap.config(upndomain="example.com"), "Dev").policies("ann"), ["dev"])
    by_cn = Mount(server, ldap.config(userattr="cn"))
    expect([by_cn.status(name) for name in ["ann smith", "ann  smith", "twin"]], [200, 400, 400])
    expect(Mount(server, ldap.config(bindpass="")).status("ann"), 400)


def groups_are_complete_or_the_login_fails(server: DevServer, ldap: Directory) -> None:
    mount = Mount(server, ldap.config(), "team-0", "team-24", "ops", "unix")
    expect(mount.status("many"), 400)
    mount.write("config", {"max_page_size": 7})
    expect(mount.policies("many"), ["team0", "team24"])
    mount.write("config", {"anonymous_group_search": True})
    expect(mount.policies("ann"), ["unix"])
    mount.write("config", {"groupdn": f"ou=none,{BASE}"})
    expect(mount.status("ann"), 400)
    expect(Mount(server, ldap.config(use_token_groups=True)).status("ann"), 400)


def servers_are_verified(server: DevServer, ldap: Directory) -> None:
    for transport in [{"url": ldap.tls_url}, {"starttls": True}]:
        mount, binds = Mount(server, ldap.config(**transport, certificate=ldap.pem("client.pem"))), ldap.binds(ANN)
        expect((mount.status("ann"), ldap.binds(ANN)), (503, binds))
        mount.write("config", {"certificate": ldap.pem("ca.pem")})
        expect(mount.status("ann"), 200)
        mount.write("config", {"tls_min_version": "tls13", "tls_max_version": "tls13", "certificate": ldap.pem("server.pem")})
        expect(mount.status("ann"), 200)
    mount.write("config", {"url": ldap.url.replace("127.0.0.1", "localhost")})
    expect(mount.status("ann"), 503)
    with directory(ldap.home / "strict", "TLSVerifyClient demand") as strict:
        mount = Mount(server, strict.config(url=strict.tls_url, certificate=strict.pem("ca.pem")))
        expect(mount.status("ann"), 503)
        mount.write("config", {"client_tls_cert": strict.pem("client.pem"), "client_tls_key": strict.pem("client.key")})
        expect(mount.status("ann"), 200)
        files, variables = strict.home / "export", environment(server, ldap.home, TENURE_TOKEN=ROOT_TOKEN)
        subprocess.run([BINARY, "export", files], env=variables, capture_output=True, check=True)
        exported = (files / f"{mount.path.replace('/', '-')}.hcl").read_text()
        check("client_tls_cert" in exported and "client_tls_key" in exported, exported)


def failover_never_repeats_a_bind(server: DevServer, ldap: Directory) -> None:
    for overrides in [{}, DIRECT]:
        with dead_url() as closed, dead_url(accepts=True) as hung:
            urls = f"{closed},{hung},{ldap.url},{ldap.url}"
            mount, binds = Mount(server, ldap.config(**overrides, url=urls, connection_timeout=2)), ldap.binds(ANN)
            expect((mount.status("ann", "wrong"), ldap.binds(ANN)), (400, binds + 1))
            mount.write("config", {"url": f"{hung},{ldap.url}", "connection_timeout": 30})
            started = time.monotonic()
            expect(mount.status("ann"), 200)
            check(time.monotonic() - started < 25, "the hung server was tried first again")
            mount.write("config", {"url": closed})
            expect(mount.status("ann"), 503)


def the_cli_does_not_repeat_an_interrupted_bind(server: DevServer, ldap: Directory) -> None:
    requests: list[bytes] = []

    class Disconnect(socketserver.BaseRequestHandler):
        def handle(self) -> None:
            requests.append(self.request.recv(4096))

    with socketserver.TCPServer(("127.0.0.1", 0), Disconnect) as broken:
        threading.Thread(target=broken.serve_forever, daemon=True).start()
        Mount(server, ldap.config(**DIRECT, url=f"ldap://127.0.0.1:{broken.server_address[1]}"), path="broken")
        login = [BINARY, "login", "-method=ldap", "-path=broken", "username=ann", "password=mistyped"]
        done = subprocess.run(login, env=environment(server, ldap.home), capture_output=True, text=True)
        broken.shutdown()
    expect([b"mistyped" in request for request in requests], [True])
    check("did not respond to the password check" in done.stderr, done.stderr)


def lockout_protects_the_directory_account(server: DevServer, ldap: Directory) -> None:
    mount, binds = Mount(server, ldap.config()), ldap.binds(ANN)
    expect([mount.status(name, "wrong") for name in ["ann", "Ann"] * 3], [400] * 5 + [403])
    expect((mount.status("ann"), ldap.binds(ANN)), (403, binds + 5))
    wait_for("the lockout", lambda: "'ann'" in str(server.call("GET", "sys/locked-users")), interval=0.02)
    server.call("POST", f"sys/locked-users/{mount.accessor}/unlock/ANN")
    expect(mount.status("ann"), 200)


def renewal_follows_the_directory(server: DevServer, ldap: Directory) -> None:
    mount, loner = Mount(server, ldap.config(), "ops"), user_dn("loner")
    mount.add_external_group("dev", "external")

    def change(operation: str, group: str) -> None:
        ldap.modify(f"cn={group},{GROUPS}", f"changetype: modify\n{operation}: member\nmember: {loner}")

    for group in ["Dev", "ops"]:
        change("add", group)
    auth, binds = mount.auth("loner"), ldap.binds(loner)
    expect(auth["identity_policies"], ["external"])
    change("delete", "Dev")
    expect(mount.renew(auth), 200)
    expect(server.call("GET", f"identity/entity/id/{auth['entity_id']}")["data"]["group_ids"], [])
    change("delete", "ops")
    expect((mount.renew(auth), ldap.binds(loner)), (400, binds))
    auth = mount.auth("loner")
    ldap.modify(loner, "changetype: delete")
    expect(mount.renew(auth), 400)


def environment(server: DevServer, home: Path, **variables: str) -> dict[str, str]:
    path = f"{Path(BINARY).parent}:{os.environ['PATH']}"
    return {"PATH": path, "HOME": str(home), "TENURE_ADDR": server.address, **variables}


def the_guide_works(server: DevServer, ldap: Directory) -> None:
    page = (ROOT / "docs/auth/ldap.md").read_text()
    script = subprocess.check_output([ROOT / "tests/docs/guides", "--script"], input=page, text=True)
    check("ldaps://ldap.example.com" in script, "the guide has another URL")
    (ldap.home / "bindpass.txt").write_text(SERVICE_PASSWORD)
    variables = environment(server, ldap.home, TENURE_TOKEN=ROOT_TOKEN, PASSWORD=PASSWORD)
    script = script.replace("ldaps://ldap.example.com", ldap.tls_url)
    done = subprocess.run(["bash", "-c", script], cwd=ldap.home, env=variables, capture_output=True, text=True)
    check(done.returncode == 0, done.stdout + done.stderr)


def the_cli_and_the_agent_log_in(server: DevServer, ldap: Directory) -> None:
    Mount(server, ldap.config(), path="staff")
    variables = environment(server, ldap.home, LOGNAME="ann", VAULT_LDAP_PASSWORD=PASSWORD)
    login = [BINARY, "login", "-method=ldap", "-path=staff", "-token-only"]
    tokens = [subprocess.check_output(login, env=variables, text=True)]
    password, sink, config = (ldap.home / name for name in ["password", "sink", "agent.hcl"])
    password.write_text(PASSWORD + "\n")
    config.write_text(f"""
        auto_auth {{
          method "ldap" {{
            mount_path = "auth/staff"
            config = {{ username = "ann", password_file_path = "{password}" }}
          }}
          sink "file" {{ config = {{ path = "{sink}" }} }}
        }}""")
    with running([BINARY, "agent", f"-config={config}"], ldap.home / "agent.log", variables, sink.exists):
        wait_for("the password file's removal", lambda: not password.exists(), interval=0.02)
        tokens.append(sink.read_text())
        for token in tokens:
            found = server.call("POST", "auth/token/lookup", {"token": token.strip()})
            expect(found["data"]["display_name"], "staff-ann")


def apply_and_export_round_trip(server: DevServer, ldap: Directory) -> None:
    mount = Mount(server, ldap.config(case_sensitive_names=True), "Dev", "R&D/Lab", path="applied")
    mount.write("users/Bob", {"groups": "b,A", "policies": "own"})
    files, copy = ldap.home / "export", ldap.home / "copy"
    copy.mkdir()

    def tenure(target: DevServer, *arguments: str) -> None:
        variables = environment(target, ldap.home, TENURE_TOKEN=ROOT_TOKEN)
        done = subprocess.run([BINARY, *arguments, files], env=variables, capture_output=True, text=True)
        check(done.returncode == 0, done.stdout + done.stderr)

    tenure(server, "export")
    for file in files.iterdir():
        for reference in re.findall(r'\{ file = "(.*)" \}', file.read_text()):
            (ldap.home / "secrets" / reference).parent.mkdir(parents=True, exist_ok=True)
            (ldap.home / "secrets" / reference).write_text(SERVICE_PASSWORD)
    with dev_server(BINARY, copy) as target:
        tenure(target, "apply", f"-allow-file={ldap.home / 'secrets'}")
        tenure(target, "plan", "-prune")
        mount.server = target
        expect(mount.policies("Bob"), ["dev", "own", "rdlab"])


def apply_keeps_the_case_of_aliases(server: DevServer, ldap: Directory) -> None:
    variables, files = environment(server, ldap.home, TENURE_TOKEN=ROOT_TOKEN), ldap.home / "cases.hcl"

    def tenure(*arguments: str | Path) -> str:
        return subprocess.run([BINARY, *arguments], env=variables, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True).stdout

    tenure("auth", "enable", "-path=exact", "-case-insensitive-aliases=false", "ldap")
    server.call("POST", "sys/auth/http", {"type": "ldap", "config": {"case_insensitive_aliases": False}})
    expected = {"exact": False, "http": False, "new": True}
    files.write_text("".join(f'auth "{path}" {{\n type = "ldap"\n description = "changed"\n}}\n' for path in expected))
    for _ in range(2):
        output = tenure("apply", files)
        for path, ignores_case in expected.items():
            tuned = server.call("GET", f"sys/auth/{path}/tune")["data"]
            check((tuned["description"], "case_insensitive_aliases" in tuned) == ("changed", ignores_case), output)
    tenure("export", ldap.home / "cases")
    check(re.search("case_insensitive_aliases += false", (ldap.home / "cases/auth-exact.hcl").read_text()), "not exported")

    server.call("POST", "auth/new/config", ldap.config())
    files.write_text('resource "auth/new/config" { url = "ldap://other.test" }')
    output = tenure("plan", files)
    check("its password is sent to the new address" in output, output)


def main() -> None:
    tests = [
        apply_and_export_round_trip,
        *faults.TESTS,
        *accounts.TESTS,
        every_kind_of_bind,
        groups_are_complete_or_the_login_fails,
        servers_are_verified,
        failover_never_repeats_a_bind,
        the_cli_does_not_repeat_an_interrupted_bind,
        lockout_protects_the_directory_account,
        renewal_follows_the_directory,
        the_guide_works,
        the_cli_and_the_agent_log_in,
        apply_keeps_the_case_of_aliases,
    ]
    with tempfile.TemporaryDirectory() as temporary:
        home = Path(temporary)
        with directory(home / "ldap") as ldap, dev_server(BINARY, home, TENURE_LOG_LEVEL="debug") as server:
            for test in tests:
                test(server, ldap)
        log = (home / "server.log").read_text()
        check("set max_page_size" in log, "the log does not explain the size limit")
        check(PASSWORD not in log and SERVICE_PASSWORD not in log, "a password was logged")
    print(f"ldap: {len(tests)} tests passed against OpenLDAP")


if __name__ == "__main__":
    main()
