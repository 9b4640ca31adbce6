"""One Tenure server whose clocks can be advanced, and the resources that it uses."""

import http.client
import json
import os
import struct
import subprocess
import sys
import time
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "launcher"))
from launcher import free_ports, spawn_node, wait_until_up  # noqa: E402

WAIT_SECONDS = 60

# The smallest thresholds, so that snapshots and purges begin within the first days.
FREQUENT_SNAPSHOTS = """
  snapshot_threshold_bytes = 1048576
  trailing_logs            = 100
"""


def wait_for(what, condition):
    deadline = time.monotonic() + WAIT_SECONDS
    while not condition():
        if time.monotonic() > deadline:
            raise TimeoutError(f"timed out waiting for {what}")
        time.sleep(0.003)


class Node:
    def __init__(self, binary, directory, storage):
        self.binary, self.directory = binary, directory
        self.port, self.peer_port = free_ports(2)
        self.storage = 'node_id = "soak"\n' + storage
        self.process = self.key = self.root = None
        self.skipped = self.requests = 0
        self.stopped_cpu_seconds = 0.0
        (directory / "skipped").write_bytes(bytes(8))
        source = Path(__file__).with_name("skip.c")
        subprocess.run(["cc", "-shared", "-fPIC", "-o", directory / "skip.so", source], check=True)

    def start(self):
        environment = {
            "LD_PRELOAD": str(self.directory / "skip.so"),
            "SKIP_FILE": str(self.directory / "skipped"),
            "AWS_EC2_METADATA_DISABLED": "true",
        }
        ports = self.port, self.peer_port
        self.process = spawn_node(self.binary, self.directory, ports, environment, self.storage)
        wait_until_up(self.process, self.directory / "server.log", lambda: self.status("sys/seal-status") == 200)
        if self.key is None:
            keys = self.call("PUT", "sys/init", {"secret_shares": 1, "secret_threshold": 1})
            self.key, self.root = keys["keys"][0], keys["root_token"]
        self.call("PUT", "sys/unseal", {"key": self.key})
        wait_for("an active node", lambda: self.status("sys/health") == 200)

    def stop(self):
        """Stops the server, which flushes its memtables. Returns its peak memory in bytes."""
        self.process.terminate()
        _, status, usage = os.wait4(self.process.pid, 0)
        self.process.returncode = status
        assert status == 0, f"the server exited with status {status}"
        self.stopped_cpu_seconds += usage.ru_utime + usage.ru_stime
        return usage.ru_maxrss << 10

    def kill(self):
        if self.process and self.process.returncode is None:
            self.process.kill()
            self.process.wait()

    def send(self, method, path, body, headers):
        connection = http.client.HTTPConnection("127.0.0.1", self.port, timeout=WAIT_SECONDS)
        try:
            connection.request(method, f"/v1/{path}", body and json.dumps(body), headers)
            response = connection.getresponse()
            return response.status, json.loads(response.read() or "{}")
        finally:
            connection.close()

    def status(self, path):
        try:
            return self.send("GET", path, None, {})[0]
        except OSError:
            return None

    def call(self, method, path, body=None, token=None, headers=()):
        self.requests += 1
        headers = {"X-Vault-Token": token or self.root or "", **dict(headers)}
        status, response = self.send(method, path, body, headers)
        assert status < 300, f"{method} {path}: {status} {response}"
        return response

    def advance(self, seconds):
        """Lets time pass, and waits until the cleanup that it causes has stopped writing."""
        self.skipped += seconds
        with open(self.directory / "skipped", "r+b") as file:
            file.write(struct.pack("q", self.skipped))
        indexes = []

        def is_quiet():
            indexes.append(self.send("GET", "sys/leader", None, {})[1]["raft_applied_index"])
            return indexes[-3:] == [indexes[-1]] * 3

        wait_for("the cleanup", is_quiet)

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
        for parent, _, names in os.walk(self.directory / "data"):
            for name in names:
                try:
                    file = os.stat(Path(parent, name))
                except FileNotFoundError:
                    continue
                sizes[file.st_ino] = file.st_size
        return sum(sizes.values())
