"""Runs a gRPC example against a dev cluster, and then its writer through three failures.

Usage: grpc_failover.py BINARY EXAMPLE WRITER. The last two are shell-quoted commands. The writer
prints a secret's version after each write, and exits if a call fails.
"""

import contextlib
import json
import os
import re
import shlex
import signal
import subprocess
import sys
import tempfile
import time
import urllib.request
from collections.abc import Iterator
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "launcher"))
from launcher import dev_cluster, wait_for  # noqa: E402

EXAMPLES = Path(__file__).resolve().parents[2] / "examples"
WRITES_PER_STEP = 30


@contextlib.contextmanager
def spawn(command: list[str], log: Path) -> Iterator[subprocess.Popen[bytes]]:
    with log.open("w") as output, subprocess.Popen(command, stdout=output) as process:
        try:
            yield process
        finally:
            process.terminate()


def role(url: str) -> str | None:
    """Returns "active" or "standby", or None if the node is not ready."""
    try:
        with urllib.request.urlopen(f"{url}/v1/sys/health?standbyok=true", timeout=5) as response:
            return "standby" if json.load(response)["standby"] else "active"
    except OSError:
        return None


def active_url(nodes: dict[str, int]) -> str:
    """Waits until all nodes are ready, and returns the active one."""
    roles: dict[str | None, str] = {}

    def is_healthy() -> bool:
        roles.clear()
        roles.update((role(url), url) for url in nodes)
        return roles.keys() == {"active", "standby"}

    wait_for("all nodes are ready", is_healthy, interval=0.05)
    return roles["active"]


def operator(action: str, url: str, *arguments: str) -> None:
    subprocess.check_output(["tenure", "operator", action, f"-address={url}", *arguments])


def check_writer(command: list[str], nodes: dict[str, int], unseal_key: str, log: Path) -> None:
    with spawn(command, log) as writer:

        def versions() -> list[int]:
            assert writer.poll() is None, "a call failed"
            return [int(line) for line in log.read_text().split("\n")[:-1]]

        def expect_progress(situation: str) -> None:
            target, start = len(versions()) + WRITES_PER_STEP, time.monotonic()
            wait_for(f"writes succeed {situation}", lambda: len(versions()) >= target, interval=0.05)
            print(f"{WRITES_PER_STEP} writes {situation}: {time.monotonic() - start:.1f} s")

        expect_progress("with all nodes up")
        sealed = active_url(nodes)
        operator("seal", sealed)
        expect_progress("with the leader sealed")
        operator("unseal", sealed, unseal_key)
        frozen = nodes[active_url(nodes)]
        os.kill(frozen, signal.SIGSTOP)
        try:
            expect_progress("with the leader frozen")
        finally:
            os.kill(frozen, signal.SIGCONT)
        os.kill(nodes[active_url(nodes)], signal.SIGKILL)
        expect_progress("with the leader killed")
        written = versions()
        assert written == list(range(1, len(written) + 1)), "a write was lost or applied twice"


def main(binary: str, example: str, writer: str) -> None:
    with tempfile.TemporaryDirectory() as directory:
        home = Path(directory)
        (home / "tenure").symlink_to(binary)
        os.environ.update(HOME=directory, TMPDIR=directory, PATH=f"{home}:{os.environ['PATH']}")
        with dev_cluster(binary, home) as (nodes, unseal_key):
            os.environ["TENURE_ADDR"] = ",".join(nodes)
            exports = subprocess.check_output([EXAMPLES / "setup.sh"], text=True)
            os.environ.update(re.findall(r"(\w+)=(\S+)", exports))
            with spawn(shlex.split(example), home / "example") as process:
                output = (home / "example").read_text
                wait_for("the example prints", lambda: output().count("\n") >= 2 or process.poll() is not None, interval=0.05)
                assert output().startswith("version 1: abc\ndecrypted: hello\n"), output()
            check_writer(shlex.split(writer), nodes, unseal_key, home / "versions")


if __name__ == "__main__":
    main(*sys.argv[1:])
