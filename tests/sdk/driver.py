"""The runner's side of the driver protocol, which README.md describes."""

import contextlib
import json
import select
import subprocess
from pathlib import Path
from typing import Any

from cluster import TIMEOUT_S


class CallError(AssertionError):
    """An error that the SDK returned."""

    def __init__(self, operation: str, error: dict[str, Any]) -> None:
        super().__init__(f"{operation} failed: {error}")
        self.message: str = error["message"]
        self.reason: str | None = error.get("reason") or None
        self.is_transient: bool = error["transient"]
        self.maybe_applied: bool | None = error.get("maybe_applied")


class Driver:
    """One driver process. Only one thread may use it at a time."""

    def __init__(self, command: list[str], log: Path) -> None:
        self.command, self.log = command, log
        with log.open("a") as errors:
            self._process = subprocess.Popen(
                command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=errors, text=True
            )

    def call(self, operation: str, **arguments: Any) -> Any:
        """Returns the result of an operation, or raises `CallError`."""
        requests, responses = self._process.stdin, self._process.stdout
        assert requests and responses
        print(json.dumps({"op": operation, **arguments}), file=requests, flush=True)
        assert select.select([responses], [], [], 1.5 * TIMEOUT_S)[0], f"{operation} hangs"
        line = responses.readline()
        assert line, f"the driver exited during {operation}"
        response = json.loads(line)
        if "error" in response:
            raise CallError(operation, response["error"])
        return response["ok"]

    def attempt(self, operation: str, **arguments: Any) -> Any:
        """Returns the result of an operation, or an empty one if it fails."""
        try:
            return self.call(operation, **arguments)
        except CallError:
            return {}

    def error(self, operation: str, **arguments: Any) -> CallError:
        """Returns the error of an operation that must fail."""
        try:
            result = self.call(operation, **arguments)
        except CallError as error:
            return error
        raise AssertionError(f"{operation} {arguments} must fail, but returned {result}")

    def close(self) -> None:
        """Checks that the driver shuts down cleanly."""
        self._process.communicate(timeout=TIMEOUT_S)
        assert self._process.returncode == 0, f"the driver exited with {self._process.returncode}"

    def kill(self) -> None:
        # Leaving the block closes the pipes, and waits for the process.
        with contextlib.suppress(BrokenPipeError), self._process:
            self._process.kill()
