"""Runs `tenure migrate`, and can kill it in the middle of its writes."""

import contextlib
import json
import os
import select
import socket
import socketserver
import subprocess
import threading
from pathlib import Path
from typing import Any

from application import ROLE_ID
from content import MARKER
from launcher import ROOT_TOKEN, DevServer

TIMEOUT_SECONDS = 3600


class Report:
    """The JSON report of one run."""

    def __init__(self, document: dict[str, Any]) -> None:
        self.document = document

    def total(self, outcome: str) -> int:
        return sum(counts[outcome] for counts in self.document["counts"].values())

    def paths(self, level: str, words: str = "") -> set[str]:
        """Returns the paths of the findings at a level whose problem contains these words."""
        findings = [f for f in self.document["findings"] if f["level"] == level and words in f["problem"]]
        assert all(finding["remedy"] for finding in findings)
        return {path for finding in findings for path in finding["paths"]}


class Migrate:
    """The command, with the environment that the guide describes."""

    def __init__(self, binary: str, home: Path, source: DevServer, token: str, target: DevServer) -> None:
        self.command = [binary, "migrate", "-format=json"]
        self.secrets: tuple[str, ...] = (MARKER, ROLE_ID, token)
        self.environment = {
            "PATH": os.environ["PATH"],
            "HOME": str(home),
            "VAULT_ADDR": source.address,
            "VAULT_TOKEN": token,
            "TENURE_ADDR": target.address,
            "TENURE_TOKEN": ROOT_TOKEN,
        }

    def output(self, *flags: str, status: int) -> subprocess.CompletedProcess[str]:
        done = subprocess.run(
            [*self.command, *flags], env=self.environment, capture_output=True, text=True, timeout=TIMEOUT_SECONDS
        )
        printed = done.stdout + done.stderr
        assert done.returncode == status, f"{flags}: exit status {done.returncode}\n{done.stderr[-500:]}{done.stdout[-3000:]}"
        assert not any(secret in printed for secret in self.secrets), "a secret was printed"
        return done

    def run(self, *flags: str, status: int = 0) -> Report:
        return Report(json.loads(self.output(*flags, status=status).stdout))

    def kill_after(self, writes: int, prefix: str = "secret/data/") -> None:
        """Runs through a proxy that stalls after this many writes under a prefix, and then kills it."""
        port = int(self.environment["TENURE_ADDR"].rsplit(":", 1)[1])
        stalled, passed = threading.Event(), []

        class Proxy(socketserver.BaseRequestHandler):
            def handle(self) -> None:
                with contextlib.suppress(OSError), socket.create_connection(("127.0.0.1", port)) as server:
                    while True:
                        sender = select.select([self.request, server], [], [])[0][0]
                        if not (data := sender.recv(1 << 16)):
                            return
                        if data.startswith(f"POST /v1/{prefix}".encode()):
                            passed.append(True)
                        if len(passed) > writes:
                            stalled.set()
                        else:
                            (server if sender is self.request else self.request).sendall(data)

        class Server(socketserver.ThreadingTCPServer):
            request_queue_size = 128

        with Server(("127.0.0.1", 0), Proxy) as proxy:
            threading.Thread(target=proxy.serve_forever, args=(0.05,), daemon=True).start()
            command = [*self.command, f"-address=http://127.0.0.1:{proxy.server_address[1]}"]
            with subprocess.Popen(command, env=self.environment, stderr=subprocess.DEVNULL) as process:
                while process.poll() is None and not stalled.wait(0.05):
                    pass
                process.kill()
            proxy.shutdown()
        assert stalled.is_set(), "the migration ended before the interruption"
