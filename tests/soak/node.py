"""One Tenure server whose clocks can be advanced, and the resources that it uses."""

import os
import struct
import subprocess
import sys
from pathlib import Path
from typing import Any

sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "launcher"))
from launcher import TIMEOUT_SECONDS, wait_for
from nodes import Node

WAIT_SECONDS = 60

# The smallest thresholds, so that snapshots and purges begin within the first days.
FREQUENT_SNAPSHOTS = """
  snapshot_threshold_bytes = 1048576
  trailing_logs            = 100
"""


class SoakNode(Node):
    def __init__(self, parent: Path, storage: str) -> None:
        super().__init__(parent, "soak", TIMEOUT_SECONDS, request_timeout=WAIT_SECONDS)
        self.storage_config = storage
        self.environment = {
            "LD_PRELOAD": str(self.directory / "skip.so"),
            "SKIP_FILE": str(self.directory / "skipped"),
            "AWS_EC2_METADATA_DISABLED": "true",
        }
        self.skipped = self.requests = 0
        self.stopped_cpu_seconds = 0.0

        (self.directory / "skipped").write_bytes(bytes(8))
        source = Path(__file__).with_name("skip.c")
        subprocess.run(["cc", "-shared", "-fPIC", "-o", self.directory / "skip.so", source], check=True)

    def start(self, binary: Path) -> None:
        super().start(binary)
        self.activate(WAIT_SECONDS)

    def stop_and_measure(self):
        """Stops the server, which flushes its memtables. Returns its peak memory in bytes."""
        self.process.terminate()
        _, status, usage = os.wait4(self.process.pid, 0)
        self.process.returncode = status
        assert status == 0, f"the server exited with status {status}"
        self.stopped_cpu_seconds += usage.ru_utime + usage.ru_stime
        return usage.ru_maxrss << 10

    def call(self, *arguments: Any, **options: Any) -> Any:
        self.requests += 1
        return super().call(*arguments, **options)

    def advance(self, seconds):
        """Lets time pass, and waits until the cleanup that it causes has stopped writing."""
        self.skipped += seconds
        with open(self.directory / "skipped", "r+b") as file:
            file.write(struct.pack("q", self.skipped))
        indexes = []

        def is_quiet():
            indexes.append(self.send("GET", "sys/leader", token="").json["raft_applied_index"])
            return indexes[-3:] == [indexes[-1]] * 3

        wait_for("the cleanup", is_quiet, WAIT_SECONDS, interval=0.003)

    def take_peak_memory(self):
        """Returns the peak memory in bytes since the last call."""
        proc = Path(f"/proc/{self.process.pid}")
        peak = (proc / "status").read_text().split("VmHWM:")[1].split()[0]
        (proc / "clear_refs").write_text("5")
        return int(peak) << 10

    def cpu_seconds(self):
        if self.process.returncode is not None:
            return self.stopped_cpu_seconds
        ticks = Path(f"/proc/{self.process.pid}/stat").read_text().split()[13:15]
        return self.stopped_cpu_seconds + sum(map(int, ticks)) / os.sysconf("SC_CLK_TCK")

    def disk_bytes(self):
        """Returns the size of the data directory. Snapshots share files with the state."""
        sizes = {}
        for parent, _, names in os.walk(self.data):
            for name in names:
                try:
                    file = os.stat(Path(parent, name))
                except FileNotFoundError:
                    continue
                sizes[file.st_ino] = file.st_size
        return sum(sizes.values())
