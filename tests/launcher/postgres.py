"""Runs a PostgreSQL server on loopback."""

import contextlib
import os
import signal
import subprocess
import tempfile
from pathlib import Path
from typing import Any

from launcher import check, free_ports, wait_for

NOBODY = 65534


class Postgres:
    """A server that runs until `stack` closes. `timeout` limits its start, its stop and each statement."""

    def __init__(
        self, stack: contextlib.ExitStack, admin: str, password: str, auth: str = "scram-sha-256", timeout: float = 30
    ) -> None:
        self.port = free_ports(1)[0]
        # The `connection_url` for the database secrets engine.
        self.address = "postgresql://{{username}}:{{password}}@" + f"127.0.0.1:{self.port}/postgres?sslmode=disable"
        self.environment = {
            "PGHOST": "127.0.0.1",
            "PGPORT": str(self.port),
            "PGDATABASE": "postgres",
            "PGSSLMODE": "disable",
        }
        self._bin, self._admin, self._timeout = _find_programs(), (admin, password), timeout

        home = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="tenure-postgres-")))
        (home / "password").write_text(password)
        options: dict[str, Any] = {"cwd": home}
        # PostgreSQL does not run as root.
        if os.geteuid() == 0:
            os.chown(home, NOBODY, NOBODY)
            options |= {"user": NOBODY, "group": NOBODY, "extra_groups": []}

        init = ["-N", "--no-locale", "-EUTF8", f"-A{auth}", f"-U{admin}", "--pwfile=password", "data"]
        subprocess.run([self._bin / "initdb", *init], check=True, capture_output=True, **options)

        settings = ["-D", "data", "-F", "-h", "127.0.0.1", "-p", str(self.port), "-k", ""]
        with (home / "log").open("w") as log:
            process = subprocess.Popen([self._bin / "postgres", *settings], stderr=log, **options)
        stack.callback(process.wait, timeout)
        # SIGINT does not wait for clients to disconnect.
        stack.callback(process.send_signal, signal.SIGINT)

        wait_for("PostgreSQL", lambda: process.poll() is not None or self.accepts(admin, password), timeout)
        check(process.poll() is None, f"PostgreSQL exited:\n{(home / 'log').read_text()}")

    def run(self, username: str, password: str, sql: str) -> subprocess.CompletedProcess[str]:
        environment = self.environment | {"PGUSER": username, "PGPASSWORD": password}
        command: list[str | Path] = [self._bin / "psql", "-XqAtc", sql]
        return subprocess.run(command, env=environment, capture_output=True, text=True, timeout=self._timeout)

    def query(self, sql: str) -> str:
        """Returns the output of a statement that must succeed, which runs as the administrator."""
        result = self.run(*self._admin, sql)
        check(result.returncode == 0, result)
        return result.stdout

    def accepts(self, username: str, password: str) -> bool:
        result = self.run(username, password, "SELECT current_user")
        return result.returncode == 0 and result.stdout.strip() == username

    def users(self) -> set[str]:
        return set(self.query("SELECT rolname FROM pg_roles").split())


def _find_programs() -> Path:
    if directory := os.environ.get("TENURE_TEST_POSTGRES_BIN"):
        return Path(directory)
    if programs := sorted(Path("/usr/lib/postgresql").glob("*/bin/postgres")):
        return programs[-1].parent
    return Path(subprocess.check_output(["pg_config", "--bindir"], text=True).strip())
