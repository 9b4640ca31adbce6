"""A seal stanza and the external programs that the fixture generator needs: a C compiler, PostgreSQL and GnuPG."""

from __future__ import annotations

import base64
import os
import signal
import struct
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from launcher import check
from nodes import TIMEOUT_SECONDS, wait_for

NOBODY = 65534
STATIC_SEAL = f'seal "static" {{\n  current_key_id = "a"\n  current_key = "{"07" * 32}"\n}}\n'


def run(*command: str | Path, **options: Any) -> bytes:
    """Runs a command that must succeed, and returns its output."""
    result = subprocess.run(command, capture_output=True, check=False, **options)
    check(result.returncode == 0, f"{command[0]}: {result.stderr.decode(errors='replace')}")
    return bytes(result.stdout)


def shifted_clock(directory: Path, shift_ms: int) -> dict[str, str]:
    """Returns the environment in which a process sees a shifted wall clock."""
    library, file = directory / "clockshift.so", directory / "clock"
    source = Path(__file__).parent.parent / "faults" / "clockshift.c"
    run("cc", "-shared", "-fPIC", "-pthread", "-o", library, source, "-ldl")
    file.write_bytes(struct.pack("q", shift_ms))
    return {"LD_PRELOAD": str(library), "CLOCKSHIFT_FILE": str(file)}


@contextmanager
def postgres(server_directory: Path) -> Iterator[str]:
    """Runs PostgreSQL with a role `fixed`, and yields its connection string.

    The string names a socket below the working directory of the Tenure server. A test that opens
    the fixture elsewhere therefore finds no socket, and can never reach somebody's database.
    """
    installed = sorted(Path("/usr/lib/postgresql").glob("*/bin"))
    check(installed, "PostgreSQL is not installed; run `.ci/setup --tests`")
    programs, home = installed[-1], server_directory / "fixture-postgres"
    home.mkdir()
    options: dict[str, Any] = {"cwd": home, "env": {}}
    if os.geteuid() == 0:
        os.chown(home, NOBODY, NOBODY)
        options |= {"user": NOBODY, "group": NOBODY}
    run(programs / "initdb", "-N", "-A", "trust", "-U", "postgres", "-D", "data", **options)
    command = [str(programs / "postgres"), "-D", "data", "-h", "", "-k", str(home)]
    with subprocess.Popen(command, stderr=subprocess.DEVNULL, **options) as server:
        try:
            psql = [
                programs / "psql",
                "-h",
                home,
                "-U",
                "postgres",
                "-c",
                "CREATE ROLE fixed LOGIN; CREATE ROLE green LOGIN",
            ]
            wait_for("PostgreSQL", lambda: run(*map(str, psql), **options))
            yield f"host=/proc/self/cwd/{home.name} dbname=postgres sslmode=disable"
        finally:
            server.send_signal(signal.SIGINT)
            server.wait(TIMEOUT_SECONDS)


class PgpKey:
    """A throwaway OpenPGP key. `close` stops the agent that GnuPG starts for it."""

    def __init__(self, home: Path) -> None:
        home.mkdir(mode=0o700)
        self.home = home
        self._gpg("--passphrase", "", "--quick-generate-key", "fixture", "default", "default", "0")
        self.public = base64.b64encode(self._gpg("--export")).decode()

    def _gpg(self, *arguments: str, stdin: bytes = b"") -> bytes:
        return run("gpg", "--homedir", self.home, "--batch", *arguments, input=stdin)

    def decrypt(self, message_base64: str) -> str:
        return self._gpg("--decrypt", stdin=base64.b64decode(message_base64)).decode()

    def close(self) -> None:
        run("gpgconf", "--homedir", self.home, "--kill", "gpg-agent")
