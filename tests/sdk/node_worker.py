"""Runs the Node worker through a leader kill, and then revokes its lease.
Usage: node_worker.py BINARY DIRECTORY, where tests/clients/node/build has built the example."""

import contextlib
import os
import re
import subprocess
import sys
import tempfile
from pathlib import Path

from cluster import TIMEOUT_S, Cluster, expect_for, wait_until
from launcher import Process, spawn
from lease_scenarios import TTL_S
from scenario import expect
from sdks import ROOT


def set_up(cluster: Cluster) -> dict[str, str]:
    """Runs the example's setup script, and returns the worker's environment."""
    (cluster.home / "tenure").symlink_to(cluster.binary)
    environment = {
        "PATH": f"{cluster.home}:{os.environ['PATH']}",
        "TENURE_ADDR": ",".join(cluster.active_first()),
        "TENURE_CACERT": str(cluster.ca_file),
        "TENURE_TLS_SERVER_NAME": "tenure.example.com",
    }

    as_root = environment | {"TENURE_TOKEN": cluster.root_token}
    exports = subprocess.check_output([ROOT / "examples/setup.sh"], env=as_root, text=True)
    return environment | dict(re.findall(r"(\w+)=(\S+)", exports))


def check(cluster: Cluster, worker: Process, log: Path) -> None:
    def printed(pattern: str) -> list[str]:
        return re.findall(pattern, log.read_text())

    [lease] = wait_until("the worker holds a lease", lambda: printed(r"holding (\S+)\n"))

    def last_renewal() -> str | None:
        renewal: str | None = cluster.call("PUT", "sys/leases/lookup", lease_id=lease)["last_renewal"]
        return renewal

    # The next renewal is due after a third of the TTL.
    wait_until("the lease is renewed at once", last_renewal, TTL_S / 4)

    cluster.kill_active()
    expect_for(TTL_S + 1, lambda: expect(worker.poll(), None))

    jobs = len(printed("started")) + 1
    wait_until("another job starts", lambda: len(printed("started")) == jobs)
    cluster.call("PUT", "sys/leases/revoke", lease_id=lease)

    expect(worker.wait(TIMEOUT_S), 1)
    expect((len(printed("started")), len(printed("finished"))), (jobs, jobs - 1))
    # A renewal in progress can report the revocation before the watch does.
    assert printed("lost the lease: (it was revoked|.*LEASE_NOT_FOUND)"), "the cause is missing"


def main(binary: str, directory: str) -> None:
    with tempfile.TemporaryDirectory() as home, contextlib.ExitStack() as stack:
        cluster = Cluster(os.path.abspath(binary), Path(home))
        stack.callback(cluster.stop)
        cluster.start()

        log = cluster.home / "worker.out"
        worker = spawn(["node", "build/worker.js"], log, set_up(cluster), Path(directory))
        stack.callback(worker.kill)
        stack.callback(lambda: print(log.read_text(), end=""))

        check(cluster, worker, log)


if __name__ == "__main__":
    main(*sys.argv[1:])
