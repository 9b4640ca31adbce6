"""Migrates one source to Tenure: dry run, interruption, resume, catch-up and conflicts.

Usage: main.py TENURE_BINARY SOURCE SOURCE_BINARY SECRETS
"""

import contextlib
import sys
import tempfile
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import application
import content
import others
from command import Migrate, Report
from launcher import DevServer, dev_server
from postgres import Postgres


@contextlib.contextmanager
def stage(name: str) -> Iterator[None]:
    started = time.monotonic()
    yield
    print(f"ok   {name} ({time.monotonic() - started:.1f} s)", flush=True)


def same(found: Any, expected: Any, subject: str = "") -> None:
    assert found == expected, f"{subject}: expected {expected!r}, found {found!r}"


def data(server: DevServer, path: str) -> Any:
    return server.call("GET", path)["data"]


def history(server: DevServer, path: str) -> dict[str, Any]:
    """Returns what a client can observe of a versioned secret, apart from timestamps."""
    metadata = data(server, f"secret/metadata/{path}")
    names = ("current_version", "max_versions", "cas_required", "delete_version_after", "custom_metadata")
    observed = {name: metadata[name] for name in names}
    for version, info in metadata["versions"].items():
        status, response = server.request("GET", f"secret/data/{path}?version={version}")
        if status == 200:
            observed[version] = response["data"]["data"], bool(info["deletion_time"])
    return observed


def compare_secrets(source: DevServer, target: DevServer, paths: list[str]) -> None:
    with ThreadPoolExecutor(4) as pool:
        list(pool.map(lambda path: same(history(target, path), history(source, path), path), paths))


def compare_roles(source: DevServer, target: DevServer, paths: list[str]) -> None:
    for path in paths:
        wanted, found = data(source, path), data(target, path)
        shared = (wanted.keys() & found.keys()) - {"policies", "period", "status", "accessor", "uuid", "running_plugin_version"}
        assert shared, path
        for name in shared:
            same(found[name] or None, wanted[name] or None, f"{path}: {name}")


def run_application(server: DevServer, stored: dict[str, str]) -> dict[str, Any]:
    secret_id = server.call("POST", "auth/approle/role/shop/secret-id", {})["data"]["secret_id"]
    return application.run(server.address, secret_id, stored)


def check_findings(report: Report, kind: str) -> None:
    not_copied = {
        "auth/token/", "auth/approle/role/shop", "auth/people/users/alice", "database/config/main", "secret/gaps",
        "totp/keys/alice", "transit/keys/sealed-in", "transit/keys/disabled",
    }
    if kind != "tenure":
        not_copied.add("rabbitmq/")
        same(report.paths("differs", "next rotates"), {"database/static-roles/fixed"})
    same(not_copied - report.paths("not_copied"), set(), "unreported")
    assert report.paths("not_copied", "private key"), "the CA is not reported"
    same(report.paths("differs", "associated_data"), {"transit/keys/convergent"})
    same(report.paths("differs", "sys/policy"), set() if kind == "tenure" else {"sys/policies/acl/old-paths"})
    same(report.paths("differs", "deletion time"), {"secret/timed"})


def check_catch_up(migrate: Migrate, source: DevServer, target: DevServer, kind: str) -> None:
    content.put(source, "pruned", 2, first=14)
    content.put(source, "new")
    source.call("POST", "secret/undelete/gaps", {"versions": [3]})
    source.call("POST", "secret/delete/many", {"versions": [2]})
    source.call("POST", "secret/destroy/many", {"versions": [3]})
    source.call("POST", "secret/metadata/no-versions", {"custom_metadata": {"a": "b"}})
    source.call("POST", "legacy/kv/app", {"value": content.MARKER})
    source.call("POST", "sys/mounts/legacy/kv/tune", {"default_lease_ttl": "system", "max_lease_ttl": "5h"})
    source.call("POST", "auth/approle/role/shop", {"token_ttl": "30m", "secret_id_bound_cidrs": []})
    source.call("POST", "identity/group/name/web", {"member_entity_ids": []})
    source.call("POST", "transit/keys/aes256-gcm96/rotate", {})
    checks = content.use_key(source, "aes256-gcm96", kind)
    doomed = {"secret/doomed": "secret/metadata/doomed", "auth/approle/role/doomed": "auth/approle/role/doomed"}
    for path in doomed.values():
        source.call("DELETE", path)

    report = migrate.run()
    same((report.total("created"), report.total("updated")), (1, 9), str(report.document["counts"]))
    compare_secrets(source, target, [*content.SPECIAL, "new"])
    compare_roles(source, target, ["legacy/kv/app", "auth/approle/role/shop", "sys/mounts/legacy/kv"])
    assert not data(target, "identity/group/name/web")["member_entity_ids"]
    for path, body, expected in checks:
        same(target.call("POST", path, body)["data"], expected, path)
    same(report.paths("differs", "deleted on the source"), set(doomed))
    same([target.request("GET", path)[0] for path in doomed.values()], [200, 200])
    same(migrate.run("-prune", "-exclude=secret/bulk").document["pruned"], 2)
    same([target.request("GET", path)[0] for path in doomed.values()], [404, 404])


def check_conflicts(migrate: Migrate, source: DevServer, target: DevServer) -> None:
    ours = {"value": "written in Tenure"}
    for path in ("edited", "contested", "foreign"):
        target.call("POST", f"legacy/kv/{path}", ours)
    target.call("DELETE", "auth/people/users/alice")
    target.call("POST", "secret/data/public", {"data": ours})
    for path in ("contested", "foreign"):
        source.call("POST", f"legacy/kv/{path}", {"value": content.MARKER})
    content.put(source, "public", first=2)
    for server in (source, target):
        server.call("POST", "transit/keys/hmac/rotate", {})
    own_key = data(target, "transit/export/hmac-key/hmac")

    report = migrate.run("-exclude=secret/bulk", status=2)
    same(report.paths("failed"), {"legacy/kv/contested", "legacy/kv/foreign", "secret/public", "transit/keys/hmac"})
    same(report.paths("differs", "stays that way"), {"legacy/kv/edited", "auth/people/users/alice"})
    same([data(target, f"legacy/kv/{path}") for path in ("edited", "contested", "foreign")], [ours] * 3)
    same(data(target, "secret/data/public")["data"], ours)
    same(target.request("GET", "auth/people/users/alice")[0], 404)

    report = migrate.run("-overwrite", "-exclude=secret/bulk", status=2)
    same(report.paths("failed"), {"transit/keys/hmac"})
    same(data(target, "transit/export/hmac-key/hmac"), own_key)
    compare_roles(source, target, [f"legacy/kv/{path}" for path in ("edited", "contested", "foreign")])
    compare_secrets(source, target, ["public"])


def check_failures(migrate: Migrate, source: DevServer, target: DevServer, home: Path) -> None:
    skipped = ("-exclude=secret/bulk", "-exclude=transit/keys/hmac")
    # Policies keep the new IDs of groups that a run skips.
    same(migrate.run(*skipped, "-exclude=identity").total("updated"), 0)
    # Without its state, a migration finds that the copies are equal.
    report = migrate.run(*skipped, f"-state={home}/other-state")
    same((report.total("created"), report.total("updated")), (0, 0), str(report.document["counts"]))
    # What the token cannot read is a failure, and is not mistaken for a deletion.
    denied = content.READ_ONLY + 'path "legacy/kv/*" { capabilities = ["deny"] }'
    source.call("POST", "sys/policies/acl/read-only", {"policy": denied})
    assert "legacy/kv/app" in migrate.run(*skipped, "-prune", status=2).paths("failed", "403")
    assert data(target, "legacy/kv/app")
    # The source can never be the target.
    assert "Error: the " in migrate.output(f"-address={source.address}", status=1).stderr


def main(binary: str, kind: str, source_binary: str, count: int) -> None:
    with contextlib.ExitStack() as stack:
        home = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="tenure-migrate-")))
        for name in ("source", "target"):
            (home / name).mkdir()
        source = stack.enter_context(dev_server(source_binary, home / "source"))
        target = stack.enter_context(dev_server(binary, home / "target"))
        postgres = None if kind == "tenure" else Postgres(stack, "postgres", others.PASSWORD)
        stored: dict[str, str] = {}
        with stage(f"{kind}: write {count} secrets and the other data"):
            content.write_identity(source)
            checks = content.write_keys(source, kind)
            roles = content.write_roles(source, kind)
            content.write_database(source, postgres)
            content.write_secrets(source, count)
            before = run_application(source, stored)
            assert before["other team is denied"] and before["receipt"] and before["card"] == application.CARD
        # The source would reject any write with this token.
        token = source.call("POST", "auth/token/create", {"policies": ["read-only"]})["auth"]["client_token"]
        migrate = Migrate(binary, home, source, token, target)

        with stage("dry run"):
            tables = [data(target, table) for table in ("sys/mounts", "sys/auth", "sys/policies/acl/default")]
            planned = migrate.run("-dry-run")
            check_findings(planned, kind)
            same([data(target, table) for table in ("sys/mounts", "sys/auth", "sys/policies/acl/default")], tables)
            same(target.request("GET", "secret/metadata?list=true")[0], 404)
            assert not (home / ".tenure-migrate").exists()
        with stage("first run, killed halfway"):
            migrate.kill_after(writes=count)
        with stage("second run"):
            report = migrate.run()
            secrets = report.document["counts"]["secrets"]
            assert secrets["created"] > 0 and secrets["unchanged"] > 0, secrets
            same(sum(secrets.values()), planned.document["counts"]["secrets"]["created"])
            check_findings(report, kind)
        with stage("comparison of both servers"):
            compare_secrets(source, target, content.SPECIAL + content.numbered(count))
            compare_roles(source, target, [*roles, f"legacy/kv/{content.ODD_NAME}", "sys/auth/people/tune"])
            same(data(target, "identity/group/name/admins")["alias"]["name"], "Admins")
            for path, body, expected in checks:
                same(target.call("POST", path, body)["data"], expected, f"{path} {body}")
            same(data(target, "transit/keys/backed-up")["min_available_version"], 0)
            assert not postgres or postgres.accepts("app", data(target, "database/static-creds/fixed")["password"])
            state = next((home / ".tenure-migrate").iterdir()).read_text()
            assert not any(secret in state for secret in migrate.secrets)
        with stage("the application, with a new address and secret ID"):
            same(run_application(target, stored), before)
        with stage("a run with nothing to do"):
            report = migrate.run()
            same((report.total("created"), report.total("updated")), (0, 0), str(report.document["counts"]))
            same(report.paths("differs", "stays that way"), set())
            check_findings(report, kind)
        with stage("catch-up and pruning"):
            check_catch_up(migrate, source, target, kind)
        with stage("changed roles"):
            changed = content.change_roles(source, roles)
            same(migrate.run("-exclude=secret/bulk").total("updated"), len(changed))
            compare_roles(source, target, [path for path in changed if path in roles])
            same(data(target, "database/config/main")["allowed_roles"], ["app", "fixed"])
            assert data(target, "identity/entity/name/shop")["disabled"]
        with stage("conflicts and failures"):
            check_conflicts(migrate, source, target)
            check_failures(migrate, source, target, home)


if __name__ == "__main__":
    main(sys.argv[1], sys.argv[2], sys.argv[3], int(sys.argv[4]))
