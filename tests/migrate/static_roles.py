"""Migrates database static roles from a source that uses a real PostgreSQL.

Usage: static_roles.py TENURE_BINARY SOURCE SOURCE_BINARY
"""

import base64
import contextlib
import hashlib
import re
import sys
import tempfile
import threading
import time
from collections.abc import Iterator
from datetime import datetime
from pathlib import Path
from typing import Any

import others
from command import Migrate, Report
from content import READ_ONLY
from launcher import DevServer, dev_server, wait_for
from main import data, same, stage
from postgres import Postgres

STATEMENT = """ALTER ROLE "{{name}}" PASSWORD '{{password}}'"""
PASSWORD_POLICY = 'length = 24\nrule "charset" { charset = "abcdefghijklmnopqrstuvwxyz" }'
HANDOVER = ["connection", "Postpone", "migration again", "Move the clients", "Delete the role", "Enable rotation"]
RERUNS = [(), ("-dry-run", "-overwrite", "-prune"), ("-overwrite", "-prune")]
HOUR = 3600


def credentials(server: DevServer, role: str) -> tuple[str, str]:
    found = data(server, role.replace("static-roles", "static-creds"))
    return found["username"], found["password"]


def findings(report: Report, path: str, words: str) -> list[dict[str, Any]]:
    return [one for one in report.document["findings"] if path in one["paths"] and words in one["problem"]]


def next_rotation(report: Report, role: str) -> float:
    """Returns the number of seconds until the time that the report gives."""
    [finding] = findings(report, role, "next rotates")
    [text] = re.findall(r"\d{4}-\S+Z", finding["problem"])
    return datetime.fromisoformat(text).timestamp() - time.time()


class Client:
    """A service that reads its credentials from `server`, and opens a connection, for every query."""

    def __init__(self, postgres: Postgres, server: DevServer, role: str) -> None:
        self.postgres = postgres
        self.server = server
        self.role = role
        self.logins = 0
        self.failures: list[str] = []
        self.turn = threading.Lock()

    def log_in(self) -> None:
        try:
            with self.turn:
                self.postgres.run(*credentials(self.server, self.role), "SELECT 1").check_returncode()
        except Exception as error:
            self.failures.append(f"{self.server.address}: {error}")

        self.logins += 1

    @contextlib.contextmanager
    def running(self) -> Iterator[None]:
        stopped = threading.Event()

        def run() -> None:
            while not stopped.wait(0.05):
                self.log_in()

        thread = threading.Thread(target=run)
        thread.start()
        try:
            yield
        finally:
            stopped.set()
            thread.join()

    def check(self) -> None:
        """Waits for a login that started after this call. No login so far may have failed."""
        wanted = self.logins + 2
        wait_for("the client's next login", lambda: self.logins >= wanted, interval=0.05)
        same(self.failures, [], "failed logins")


class Scene:
    """Both servers and the database. Each check uses a mount of its own, which it removes afterwards."""

    def __init__(self, stack: contextlib.ExitStack, binary: str, kind: str, source_binary: str) -> None:
        self.home = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="tenure-migrate-")))
        for name in ("source", "target"):
            (self.home / name).mkdir()

        self.kind = kind
        self.source = stack.enter_context(dev_server(source_binary, self.home / "source"))
        self.target = stack.enter_context(dev_server(binary, self.home / "target"))
        self.postgres = Postgres(stack, "postgres", others.PASSWORD)

        self.source.call("POST", "sys/policies/acl/read-only", {"policy": READ_ONLY})
        token = self.source.call("POST", "auth/token/create", {"policies": ["read-only"]})["auth"]["client_token"]
        self.migrate = Migrate(binary, self.home, self.source, token, self.target)

    @contextlib.contextmanager
    def mount(self, name: str, namespace: str = "") -> Iterator[str]:
        self.source.call("POST", f"{namespace}sys/mounts/{name}", {"type": "database"})
        self.write_connection(self.source, f"{namespace}{name}/config/main")
        yield f"{namespace}{name}"

        self.source.request("DELETE", f"{namespace}sys/mounts/{name}")

    def write_connection(self, server: DevServer, path: str, **fields: Any) -> None:
        connection = {
            "plugin_name": "postgresql-database-plugin",
            "connection_url": self.postgres.address,
            "username": "postgres",
            "password": others.PASSWORD,
            "allowed_roles": ["*"],
        }
        server.call("POST", path, connection | fields)

    def create_role(self, mount: str, user: str, **fields: Any) -> str:
        """Creates a user, and a role with its name on the source. Returns the role's path."""
        role = f"{mount}/static-roles/{user}"
        timing = {} if "rotation_schedule" in fields else {"rotation_period": HOUR}

        self.postgres.query(f"CREATE ROLE {user} LOGIN")
        self.source.call("POST", role, {"db_name": "main", "username": user, **timing, **fields})
        self.note_password(self.source, role)
        return role

    def change_role(self, role: str, **fields: Any) -> None:
        """Sends the user too, because Vault and OpenBao require it."""
        self.source.call("POST", role, {"username": data(self.source, role)["username"], **fields})

    def rotate(self, server: DevServer, role: str) -> None:
        server.call("POST", role.replace("static-roles", "rotate-role"), {})
        self.note_password(server, role)

    def note_password(self, server: DevServer, role: str) -> None:
        """Makes every later run fail if it prints the password, or a plain digest of it."""
        password = credentials(server, role)[1]
        digests = [hashlib.new(name, password.encode()).hexdigest() for name in ("md5", "sha1", "sha256")]

        self.migrate.secrets += (password, base64.b64encode(password.encode()).decode(), *digests)

    def run(self, *flags: str, status: int = 0) -> Report:
        """Runs the migration, which must not change any password in the database."""
        query = "SELECT rolname, rolpassword FROM pg_authid ORDER BY 1"
        before = self.postgres.query(query)

        report = self.migrate.run(*flags, status=status)

        assert self.postgres.query(query) == before, "the migration changed a password"
        return report

    def check_copy(self, role: str) -> None:
        assert credentials(self.target, role) == credentials(self.source, role), f"{role} has another password"
        assert self.postgres.accepts(*credentials(self.target, role)), role

    def check_reruns_keep(self, role: str) -> Report:
        """Checks that no flag changes the role in Tenure, or claims to. Returns the last report."""
        before = data(self.target, role), credentials(self.target, role)

        for flags in RERUNS:
            report = self.run(*flags)
            roles = report.document["counts"].get("roles", {})
            same([roles.get("created", 0), roles.get("updated", 0), report.document["pruned"]], [0, 0, 0], str(flags))
            assert (data(self.target, role), credentials(self.target, role)) == before, f"{flags} changed {role}"

        return report

    def check_files_have_no_password(self) -> None:
        for path in [*(self.home / ".tenure-migrate").iterdir(), self.home / "target/server.log"]:
            text = path.read_text()
            assert not any(secret in text for secret in self.migrate.secrets), path


def check_first_copy(scene: Scene, role: str) -> None:
    planned = scene.run("-dry-run")
    same(scene.target.request("GET", role)[0], 404)

    report = scene.run()
    assert report.document["verified"], report.document
    scene.check_copy(role)

    copy = data(scene.target, role)
    same(copy["disable_automated_rotation"], True)
    for name in ("rotation_period", "rotation_statements", "credential_config"):
        same(copy[name], data(scene.source, role)[name], name)

    for each in (planned, report):
        same(each.document["counts"]["roles"]["created"], 1)
        assert HOUR - 600 < next_rotation(each, role) <= HOUR

        [handover] = findings(each, role, "does not rotate it")
        assert re.search(".*".join(HANDOVER), handover["remedy"]), handover


def check_source_cleanup(scene: Scene, mount: str, role: str) -> None:
    """Removes everything that the role needs from the source, one object at a time."""
    connection = f"{mount}/config/main"
    scene.source.call("POST", connection, {"allowed_roles": ["other"]})
    scene.check_reruns_keep(role)
    same(data(scene.target, connection)["allowed_roles"], ["other", "app"])

    for path in (connection, "sys/policies/password/letters"):
        scene.source.call("DELETE", path)
        [finding] = findings(scene.check_reruns_keep(role), path, "deleted on the source")
        assert finding["remedy"].startswith("Keep it"), finding

    scene.source.call("DELETE", f"sys/mounts/{mount}")
    [finding] = findings(scene.run("-overwrite", "-prune"), f"{mount}/", "no longer exists")
    assert finding["remedy"].startswith("Keep it"), finding

    same(scene.target.request("GET", "sys/policies/password/letters")[0], 200)


def check_handover(scene: Scene, mount: str) -> None:
    source, target = scene.source, scene.target
    source.call("POST", "sys/policies/password/letters", {"policy": PASSWORD_POLICY})
    settings = {"rotation_statements": [STATEMENT], "credential_config": {"password_policy": "letters"}}
    role = scene.create_role(mount, "app", **settings)
    client = Client(scene.postgres, source, role)

    with client.running():
        check_first_copy(scene, role)
        scene.check_reruns_keep(role)
        client.check()

        # A rotation of one user would fail a login that has already read the old password.
        with client.turn:
            scene.rotate(source, role)
        target.call("POST", f"{mount}/config/main", {"username": "postgres", "password": others.PASSWORD})
        scene.change_role(role, rotation_period=720 * HOUR)

        same(scene.run("-dry-run").total("updated"), 1)
        same(data(target, role)["rotation_period"], HOUR)

        report = scene.run()
        same(report.total("updated"), 1)
        assert next_rotation(report, role) > 719 * HOUR
        same(data(target, role)["rotation_period"], 720 * HOUR)
        scene.check_copy(role)

        client.server = target
        client.check()

        source.call("DELETE", role)
        [finding] = [one for one in scene.check_reruns_keep(role).document["findings"] if role in one["paths"]]
        assert finding["remedy"].startswith("Finish the handover"), finding
        client.check()

        # The period has elapsed since the adoption, so enabling rotation starts one.
        adopted = credentials(target, role)
        with client.turn:
            target.call("POST", role, {"disable_automated_rotation": False, "rotation_period": 5})
            wait_for("Tenure's first rotation", lambda: credentials(target, role) != adopted, interval=0.05)
            target.call("POST", role, {"rotation_period": HOUR})
            wait_for("the end of the rotation", lambda: "rotation_pending" not in data(target, role), interval=0.05)
        scene.note_password(target, role)
        assert not scene.postgres.accepts(*adopted)

        same(findings(scene.check_reruns_keep(role), role, ""), [])
        check_source_cleanup(scene, mount, role)
        client.check()


def check_early_rotation(scene: Scene, mount: str) -> None:
    """The operator adds a second user and enables rotation while the source still has the role."""
    literal = "ALTER ROLE early PASSWORD '{{password}}'"
    role = scene.create_role(mount, "early", rotation_statements=[literal])
    scene.run()
    scene.write_connection(scene.target, f"{mount}/config/main")

    scene.postgres.query("CREATE ROLE early_b LOGIN")
    scene.target.call("POST", role, {"alternate_username": "early_b", "rotation_statements": [STATEMENT]})
    same(findings(scene.check_reruns_keep(role), role, "Both servers rotate"), [])

    scene.change_role(role, rotation_period=2 * HOUR)
    scene.run()
    same(data(scene.target, role)["rotation_period"], 2 * HOUR)

    scene.target.call("POST", role, {"disable_automated_rotation": False})
    scene.change_role(role, rotation_period=3 * HOUR)
    scene.rotate(scene.source, role)
    assert findings(scene.run(), role, "Both servers rotate")
    scene.check_copy(role)
    same(data(scene.target, role)["rotation_period"], 2 * HOUR)
    assert "disable_automated_rotation" not in data(scene.target, role)

    for _ in range(2):
        scene.rotate(scene.target, role)
        report = scene.check_reruns_keep(role)
        assert findings(report, role, "Both servers rotate")
        assert findings(report, role, "no longer follows")
        same(findings(report, role, "The copy works"), [])

    rotated = credentials(scene.target, role)
    scene.run("-overwrite", f"-state={scene.home}/.tenure-migrate/other")
    assert credentials(scene.target, role) == rotated
    assert scene.postgres.accepts(*rotated)

    scene.source.call("POST", f"{mount}/config/main", {"allowed_roles": ["other"]})
    scene.run("-overwrite")
    assert credentials(scene.target, role) == rotated

    scene.write_connection(scene.source, f"{mount}/config/main")
    scene.rotate(scene.source, role)
    same(scene.run("-overwrite", status=2).paths("failed", "after Tenure did"), {role})


def check_restore(scene: Scene, mount: str) -> None:
    """The state file does not match Tenure, as after a restore."""
    role = scene.create_role(mount, "restored")
    scene.run()

    # Only a run with another state file sees the next password, and then the source rotates again.
    scene.rotate(scene.source, role)
    scene.run("-overwrite", f"-state={scene.home}/.tenure-migrate/restored")
    scene.rotate(scene.source, role)
    scene.run()
    scene.check_copy(role)

    for server in (scene.source, scene.target):
        server.call("DELETE", role)
    assert findings(scene.run(), role, "neither server has it")


def check_edits(scene: Scene, mount: str) -> None:
    role = scene.create_role(mount, "edited")
    scene.run()

    scene.target.call("POST", role, {"rotation_schedule": "0 3 * * *"})
    assert findings(scene.run(), role, "stays that way")

    scene.change_role(role, rotation_period=2 * HOUR)
    scene.rotate(scene.source, role)
    same(scene.run(status=2).paths("failed", "period or schedule"), {role})
    scene.check_copy(role)

    # A corrected password may be the only one that works, until the source rotates again.
    scene.target.call("POST", role, {"password": "corrected"})
    same(scene.run("-overwrite", status=2).paths("failed", "serves another password"), {role})
    same(credentials(scene.target, role)[1], "corrected")

    scene.rotate(scene.source, role)
    scene.run(f"-overwrite-path={role}")
    scene.check_copy(role)
    assert "rotation_schedule" not in data(scene.target, role)

    scene.target.call("DELETE", role)
    scene.rotate(scene.source, role)
    assert findings(scene.run(), role, "stays that way")
    same(scene.target.request("GET", role)[0], 404)

    adoption = {"skip_import_rotation": True, "password": "only-copy", "db_name": "main", "rotation_period": HOUR}
    scene.target.call("POST", role, {**adoption, "username": "stranger"})
    scene.target.call("POST", f"{role}-renamed", {**adoption, "username": "edited"})
    report = scene.run("-overwrite", status=2)
    same(report.paths("failed", "another connection or user"), {role})
    same(credentials(scene.target, role), ("stranger", "only-copy"))
    assert findings(report, role, "named edited-renamed")


def check_obstacles(scene: Scene, mount: str) -> None:
    role = scene.create_role(mount, "blocked")
    connection = f"{mount}/config/main"

    def check_not_copied(words: str, *flags: str, level: str = "not_copied", status: int = 0) -> None:
        for dry_run in (["-dry-run"], []):
            same(scene.run(*dry_run, *flags, status=status).paths(level, words), {role}, words)
        same(scene.target.request("GET", role)[0], 404)

    same(findings(scene.run(f"-exclude={mount}/config", f"-exclude={role}"), role, ""), [])
    check_not_copied("does not have its connection", f"-exclude={connection}")

    # OpenBao ignores this field but returns it, and so stands in for Vault Enterprise.
    if scene.kind == "openbao":
        scene.source.call("POST", connection, {"self_managed": True, "verify_connection": False})
        check_not_copied("self-managed", status=2)
        scene.source.call("DELETE", connection)
        scene.write_connection(scene.source, connection)

    check_not_copied("password is excluded", f"-exclude={mount}/static-creds")

    denial = f'path "{mount}/static-creds/*" {{ capabilities = ["deny"] }}'
    scene.source.call("POST", "sys/policies/acl/read-only", {"policy": READ_ONLY + denial})
    check_not_copied("Failed to read its password", level="failed", status=2)
    scene.source.call("POST", "sys/policies/acl/read-only", {"policy": READ_ONLY})

    scene.source.call("POST", "secret/data/app", {"data": {"a": "b"}})
    scene.run("-only=secret")
    same(scene.target.request("GET", role)[0], 404)

    scene.run(f"-exclude={connection}")
    scene.check_copy(role)


def check_schedule(scene: Scene, mount: str) -> None:
    # It is half a year away, so that it cannot start during the test.
    schedule = f"0 3 1 {(time.gmtime().tm_mon + 5) % 12 + 1} *"
    role = scene.create_role(mount, "scheduled", rotation_schedule=schedule, rotation_window=2 * HOUR)

    def check_timing() -> None:
        for name in ("rotation_period", "rotation_schedule", "rotation_window"):
            same(data(scene.target, role).get(name), data(scene.source, role).get(name), name)

    remaining = next_rotation(scene.run(), role)
    assert abs(remaining - data(scene.source, role.replace("static-roles", "static-creds"))["ttl"]) < 60
    check_timing()

    for timing in ({"rotation_period": 720 * HOUR}, {"rotation_schedule": schedule, "rotation_window": HOUR}):
        scene.change_role(role, **timing)
        scene.run()
        check_timing()

    # The window disappears between two runs.
    scene.change_role(role, rotation_period=720 * HOUR)
    scene.change_role(role, rotation_schedule=schedule)
    scene.run()
    check_timing()


def check_two_users(scene: Scene, mount: str) -> None:
    scene.postgres.query("CREATE ROLE pair_b LOGIN")
    role = scene.create_role(mount, "pair", alternate_username="pair_b", disable_automated_rotation=True)
    if credentials(scene.source, role)[0] == "pair":
        scene.rotate(scene.source, role)

    assert findings(scene.run(), role, "plans no rotation")
    scene.check_copy(role)
    same(data(scene.target, role)["alternate_username"], "pair")
    scene.check_reruns_keep(role)

    for _ in range(2):
        scene.rotate(scene.source, role)
    scene.run()
    scene.check_copy(role)

    scene.rotate(scene.source, role)
    same(scene.run("-overwrite", status=2).paths("failed", "other user"), {role})
    assert scene.postgres.accepts(*credentials(scene.target, role))

    scene.target.call("DELETE", role)
    scene.run(f"-overwrite-path={role}")
    scene.check_copy(role)


def check_namespace(scene: Scene) -> None:
    scene.source.call("POST", "sys/namespaces/shop", {})

    with scene.mount("database", "shop/") as mount:
        role = scene.create_role(mount, "tenant")
        assert next_rotation(scene.run("-dry-run"), role) > 0

        scene.run()
        scene.check_copy(role)

        scene.rotate(scene.source, role)
        scene.run()
        scene.check_copy(role)

    scene.source.call("DELETE", "sys/namespaces/shop")
    wait_for("the namespace's deletion", lambda: scene.source.request("GET", "sys/namespaces/shop")[0] == 404, interval=0.05)

    [finding] = findings(scene.run("-prune"), "shop/", "deleted on the source")
    assert finding["remedy"].startswith("Keep it"), finding
    assert scene.postgres.accepts(*credentials(scene.target, role))


def main(binary: str, kind: str, source_binary: str) -> None:
    checks = [check_obstacles, check_handover, check_early_rotation, check_restore, check_edits]
    # OpenBao has no schedules.
    if kind != "openbao":
        checks.append(check_schedule)
    if kind == "tenure":
        checks.append(check_two_users)

    with contextlib.ExitStack() as stack:
        scene = Scene(stack, binary, kind, source_binary)

        for check in checks:
            name = check.__name__.removeprefix("check_")
            with stage(f"{kind}: static roles, {name.replace('_', ' ')}"), scene.mount(name) as mount:
                check(scene, mount)

        if kind != "vault":
            with stage(f"{kind}: static roles, namespace"):
                check_namespace(scene)

        scene.check_files_have_no_password()


if __name__ == "__main__":
    main(*sys.argv[1:])
