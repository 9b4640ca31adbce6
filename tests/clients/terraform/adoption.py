"""Applies adoption-config/, whose static roles take over PostgreSQL users that already have a password.

The provider sends `password_wo` to every server, but `skip_import_rotation` only to Vault Enterprise.
"""

import contextlib
import subprocess
import sys
import tempfile
from pathlib import Path

from check import Tofu, apply, pending_changes, report, update
from launcher import DevServer, dev_server
from postgres import Postgres

ADMIN_PASSWORD = "admin-password"
CURRENT_PASSWORD = "current-password"
ADOPTED_USERS = ["password_only", "both"]
# The manual warns that this user's password is rotated.
ROTATED_USER = "skip_only"


def prepare(server: DevServer, postgres: Postgres) -> None:
    for user in *ADOPTED_USERS, ROTATED_USER:
        postgres.query(f"CREATE ROLE \"{user}\" LOGIN PASSWORD '{CURRENT_PASSWORD}'")

    connection = {
        "plugin_name": "postgresql-database-plugin",
        "connection_url": postgres.address,
        "username": "postgres",
        "password": ADMIN_PASSWORD,
        "allowed_roles": "*",
    }
    server.call("POST", "sys/mounts/database", {"type": "database"})
    server.call("POST", "database/config/shop", connection)


def wrong_passwords(server: DevServer, postgres: Postgres, unchanged_users: list[str]) -> list[str]:
    """Checks that each served password works, and that only these users still have their first one."""
    problems = []
    for user in *ADOPTED_USERS, ROTATED_USER:
        served = server.call("GET", f"database/static-creds/{user}")["data"]["password"]
        is_unchanged = served == CURRENT_PASSWORD

        if not postgres.accepts(user, served):
            problems.append(f"{user}: the served password does not work")
        if is_unchanged != (user in unchanged_users):
            problems.append(f"{user}: the password was {'not ' if is_unchanged else ''}rotated")

    return problems


def check(tofu: Tofu, server: DevServer, postgres: Postgres) -> list[bool]:
    results = []
    for name, step in ("apply", apply), ("update in place", update):
        problems = step(tofu) + wrong_passwords(server, postgres, ADOPTED_USERS)
        results.append(report(f"adoption: {name}, then an empty plan", problems))

    for user in ADOPTED_USERS:
        server.call("POST", f"database/rotate-role/{user}")
    results.append(report("adoption: rotate, then an empty plan", pending_changes(tofu)))

    # The configuration still holds the first password.
    tofu.environment["TF_VAR_updated"] = "false"
    problems = apply(tofu) + wrong_passwords(server, postgres, [])
    return [*results, report("adoption: an update keeps the rotated password", problems)]


def main() -> None:
    binary, tools = sys.argv[1], Path(sys.argv[2])
    if "tenure" not in subprocess.check_output([binary, "version"], text=True).lower():
        print("adoption: skipped, because it needs Tenure")
        return

    with contextlib.ExitStack() as stack:
        home = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        postgres = Postgres(stack, "postgres", ADMIN_PASSWORD)
        server = stack.enter_context(dev_server(binary, home))
        prepare(server, postgres)

        tofu = Tofu(tools, home / "adoption-config", server, {"current_password": CURRENT_PASSWORD})
        results = check(tofu, server, postgres)

    sys.exit(0 if all(results) else 1)


if __name__ == "__main__":
    main()
