"""Runs a third-party program against a development server."""

import json
import subprocess
import sys
import tempfile
import traceback
from collections.abc import Callable
from pathlib import Path

from launcher import TIMEOUT_SECONDS, DevServer, check, dev_server


class Program:
    """A program with its own server and home directory, and none of the user's environment."""

    def __init__(self, binary: str, server: DevServer, home: Path) -> None:
        self.binary = binary
        self.server = server
        self.home = home
        self.environment = {
            "PATH": "/usr/bin:/bin",
            "HOME": str(home),
            "VAULT_ADDR": server.address,
            "CHECKPOINT_DISABLE": "1",
            "SOPS_DISABLE_VERSION_CHECK": "1",
        }

    def write_policy(self, rules: dict[str, list[str]]) -> None:
        """Writes the policy `app` with these capabilities by path."""
        policy = {"path": {path: {"capabilities": capabilities} for path, capabilities in rules.items()}}
        self.server.call("PUT", "sys/policies/acl/app", {"policy": json.dumps(policy)})

    def log_in(self, rules: dict[str, list[str]]) -> None:
        """Gives the program a token with these capabilities by path."""
        self.write_policy(rules)
        response = self.server.call("POST", "auth/token/create", {"policies": ["app"]})
        self.environment["VAULT_TOKEN"] = response["auth"]["client_token"]

    def run(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        return subprocess.run(
            [self.binary, *arguments],
            cwd=self.home,
            env=self.environment,
            input="",
            capture_output=True,
            text=True,
            timeout=TIMEOUT_SECONDS,
            check=False,
        )

    def output(self, *arguments: str) -> str:
        """Returns the output of a command that must succeed."""
        result = self.run(*arguments)
        check(result.returncode == 0, result)
        return result.stdout

    def expect_error(self, message: str, *arguments: str) -> None:
        result = self.run(*arguments)
        check(result.returncode != 0 and message in result.stderr, result)


def run_checks(*checks: Callable[[Program], None]) -> None:
    """Runs each check on a new server, and exits. The script's arguments are SERVER_BINARY and PROGRAM."""
    status = 0
    for function in checks:
        with tempfile.TemporaryDirectory() as home, dev_server(sys.argv[1], Path(home)) as server:
            try:
                function(Program(sys.argv[2], server, Path(home)))
                print(f"ok   {function.__name__}", flush=True)
            except AssertionError:
                status = 1
                print(f"FAIL {function.__name__}\n{traceback.format_exc()}")
                for log in Path(home).glob("*.log"):
                    print(f"-- {log.name}\n{log.read_text()[-3000:]}", flush=True)

    sys.exit(status)
