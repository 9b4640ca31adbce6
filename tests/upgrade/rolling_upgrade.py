"""Upgrades a cluster node by node under writes, rolls it back, and raises its version.

The old release's clients must keep working afterwards.

Usage: rolling_upgrade.py OLD_BINARY NEW_BINARY
"""

from __future__ import annotations

import os
import shutil
import signal
import sys
import tempfile
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "launcher"))
from launcher import CheckFailed, check
from nodes import TIMEOUT_SECONDS, Node, wait_for
from old_clients import OldClients
from releases import Release
from workload import Workload

RAISE_COMMAND = "tenure operator cluster-version raise"


class RollingUpgrade:
    """The scenario. Its steps run in the order of `run`."""

    def __init__(self, directory: Path, old: Path, new: Path) -> None:
        self.directory, self.old, self.new = directory, old, new
        self.release = Release.from_binary(old)
        self.members: list[Node] = []
        self.all_nodes: list[Node] = []
        self.workload = Workload(self.members)
        self.unseal_key = self.root_token = ""
        self.checks = 0

    def run(self) -> None:
        print(f"upgrading from {self.release.version} ({self.release.commit})", flush=True)
        self.create_old_cluster()
        self.join_new_node_under_old_leader()
        self.upgrade_all_nodes()
        self.roll_back()
        self.upgrade_all_nodes()
        clients = OldClients(self.directory / "clients", self.old, self.release)
        root_batch_token = self.issue_batch_token("")
        old_snapshot = clients.save_snapshot(self.members[0])

        if self.release.needs_raise():
            self.raise_version()
        else:
            print(f"SKIPPED: the raise checks, because {self.release.version} has the current cluster version")
        self.compare_states()

        active = self.active()
        clients.check(next(node for node in self.members if node is not active))
        self.verify("the old release's clients work")

        if self.release.needs_raise():
            self.check_old_binary_is_rejected()
            self.check_snapshots(old_snapshot, root_batch_token)
        else:
            self.check_snapshots_of_one_version(old_snapshot)
        print(f"ok: {self.workload.acknowledged} acknowledged writes, {self.checks} checks")

    def create_old_cluster(self) -> None:
        first = self.new_node(self.old)
        self.unseal_key, self.root_token = self.initialize(first)
        self.members.append(first)
        first.call("POST", "sys/mounts/kv1", {"type": "kv"})
        first.call("POST", "sys/mounts/kv2", {"type": "kv-v2"})
        for _ in range(2):
            self.join(self.old)
        self.workload.start()
        self.verify("three old nodes")

    def join_new_node_under_old_leader(self) -> None:
        node = self.join(self.new)
        self.verify("a new node joined the old cluster")
        check(self.active().binary == self.old, "the leader should run the old binary")
        is_pending = RAISE_COMMAND in node.cli("status").stdout
        check(is_pending == self.release.needs_raise(), f"status shows a pending raise: {is_pending}")
        if self.release.gated_setup:
            self.active().call(*self.release.gated_setup)
            # This read makes the new node catch up with the write.
            node.call("GET", self.release.gated_setup[1])
        self.check_gate(node)
        self.check_no_false_success(node)
        self.check_raise_fails(node, "older release")
        self.make_active(node)
        self.verify("a new leader with old standbys")
        self.check_unmatched_revocations()
        if not self.release.grants_read_leases:
            self.check_no_lease_reads(node)
        self.check_gate(node)
        supported = f"supports only version {self.release.cluster_version}"
        self.check_raise_fails(node, f"{self.members[0].name} {supported}")
        # The mount table is one record, which the new binary now writes for the old nodes.
        node.call("POST", "sys/mounts/kv1/tune", {"description": "tuned by the new binary"})
        self.join(self.old)
        self.verify("an old node joined under the new leader")

    def check_no_false_success(self, standby: Node) -> None:
        """A new standby rejects the requests that an old leader would wrongly accept."""
        standby.call("POST", "kv2/data/replaced", {"data": {}})
        options = {"cas": 1, "cas_created_time": "2020-01-01T00:00:00Z"}
        for path, body in [
            ("kv2/data/replaced", {"data": {}, "options": options}),
            ("sys/locked-users/none/unlock/ann", {}),
        ]:
            response = standby.request("POST", path, body)
            check(response.status == 400, f"{path}: {response}")

    def check_unmatched_revocations(self) -> None:
        """A new leader's warnings must not change the status that an old standby returns."""
        for node in self.members:
            for path, body in [("auth/token/revoke", {"token": "none"}), ("sys/leases/revoke-prefix/none", {})]:
                response = node.request("POST", path, body)
                check(response.status == 204, f"{node.name}: {path}: {response}")

    def check_no_lease_reads(self, leader: Node) -> None:
        """Old voters promise no lease, so a new leader that is cut off must not serve any read."""
        voters = [node.process for node in self.members if node is not leader and node.process]
        for process in voters:
            process.send_signal(signal.SIGSTOP)
        try:
            for process in voters:
                os.waitid(os.P_PID, process.pid, os.WSTOPPED)
            response = leader.request("GET", "auth/token/lookup-self")
        finally:
            for process in voters:
                process.send_signal(signal.SIGCONT)
        check(not response.ok, "a leader without a quorum served a read")
        self.wait_until_healthy()
        self.make_active(leader)

    def upgrade_all_nodes(self) -> None:
        self.replace_binaries(self.new)
        self.verify("all nodes upgraded")
        self.check_gate(self.active())

    def roll_back(self) -> None:
        self.replace_binaries(self.old)
        self.verify("all nodes rolled back")

    def raise_version(self) -> None:
        active = self.active()
        standby, sealed, *_ = [node for node in self.members if node is not active]
        sealed.stop()
        self.check_raise_fails(standby, f"{sealed.name} is unreachable")
        sealed.start(self.new)
        raised = standby.cli("operator", "cluster-version", "raise")
        check(raised.returncode == 0 and not raised.stderr, f"raise failed: {raised.stderr}")
        self.check_old_binary_does_not_start(sealed)
        for node in self.members:
            check(RAISE_COMMAND not in node.cli("status").stdout, f"{node.name}: still pending")
        if self.release.gated_request:
            standby.call(*self.release.gated_request)
        self.verify("cluster version raised")

    def compare_states(self) -> None:
        """Both releases have applied entries to these states."""
        active = self.active()
        standby = next(node for node in self.members if node is not active)
        compared = standby.cli("operator", "raft", "verify")
        check(compared.returncode == 0, f"the state check did not pass: {compared.stdout}{compared.stderr}")

    def check_old_binary_is_rejected(self) -> None:
        self.check_old_binary_does_not_start(self.active())
        joining = self.new_node(self.old, join=self.members)
        wait_for(
            "the old node to be rejected",
            lambda: b"upgrade the node" in self.try_to_join(joining),
        )
        joining.stop()
        self.check_old_binary_does_not_start(self.join(self.new))
        self.verify("the old binary neither starts nor joins")

    def check_snapshots(self, old_snapshot: bytes, root_batch_token: str) -> None:
        self.workload.stop()
        active = self.active()
        new_snapshot = active.snapshot()
        force = "sys/storage/raft/snapshot-force"
        other = self.new_node(self.old)
        other_key, _ = self.initialize(other)
        response = other.request("POST", force, new_snapshot)
        check(b"use a newer" in response.body, f"old binary, new snapshot: {response}")
        other.stop()
        other.start(self.new)
        other.unseal(other_key)
        wait_for("an active node", other.is_active)
        response = other.request("POST", force, new_snapshot)
        check(RAISE_COMMAND.encode() in response.body, f"old cluster, new snapshot: {response}")

        # The way back after a raise: a snapshot from before it, in a cluster of the old release.
        other.stop()
        other.start(self.old)
        other.unseal(other_key)
        wait_for("an active node", other.is_active)
        other.call("POST", force, old_snapshot)
        other.unseal(self.unseal_key)
        wait_for(
            "the restored data", lambda: other.call("GET", "sys/mounts/kv1", None, self.root_token)
        )
        self.check_batch_tokens(other, root_batch_token)

        raised = self.cluster_version()
        active.call("POST", "sys/storage/raft/snapshot", old_snapshot)
        is_kept = self.cluster_version() == raised > self.release.cluster_version
        check(is_kept, "the restore lowered the version")
        print("snapshots carry the version, and a restore keeps it")

    def check_snapshots_of_one_version(self, old_snapshot: bytes) -> None:
        """Each release restores a snapshot that the cluster saved under the new one."""
        self.workload.stop()
        active = self.active()
        other = self.new_node(self.old)
        self.initialize(other)

        other.call("POST", "sys/storage/raft/snapshot-force", active.snapshot())
        other.unseal(self.unseal_key)
        wait_for("the restored data", lambda: other.call("GET", "sys/mounts/kv1", None, self.root_token))

        active.call("POST", "sys/storage/raft/snapshot", old_snapshot)
        print("both releases restore the snapshots")

    def issue_batch_token(self, namespace: str) -> str:
        """Returns an orphan with the policy `reader`. The namespace is empty or ends in a slash."""
        active = self.active()
        policy = {"policy": 'path "*" { capabilities = ["read"] }'}
        active.call("POST", f"{namespace}sys/policies/acl/reader", policy)

        request = {"type": "batch", "policies": ["reader"]}
        token = active.call("POST", f"{namespace}auth/token/create-orphan", request)["auth"]["client_token"]
        active.call("GET", f"{namespace}sys/mounts", token=token)

        return str(token)

    def check_batch_tokens(self, restored: Node, root_batch_token: str) -> None:
        """The old release can decrypt a tenant's token, but must not give it the root's policies."""
        restored.call("GET", "sys/mounts", token=root_batch_token)

        self.active().call("POST", "sys/namespaces/shop")
        response = restored.request("GET", "sys/mounts", token=self.issue_batch_token("shop/"))
        check(response.status == 403, f"a tenant's batch token in the old release's root: {response}")

        # The rollback guide's remedy for the tokens that the old release accepts.
        later_token = self.issue_batch_token("")
        restored.call("POST", "sys/leases/revoke-prefix/auth/token", token=self.root_token)
        response = restored.request("GET", "sys/mounts", token=later_token)
        check(response.status == 403, f"a revoked batch token from after the snapshot: {response}")

    def new_node(self, binary: Path, join: list[Node] | None = None) -> Node:
        node = Node(self.directory, f"node-{len(self.all_nodes) + 1}")
        self.all_nodes.append(node)
        node.token, node.join = self.root_token, list(join or [])
        node.start(binary)
        return node

    @staticmethod
    def initialize(node: Node) -> tuple[str, str]:
        node.initialize()
        node.unseal(node.unseal_key)
        wait_for("an active node", node.is_active)
        return node.unseal_key, node.token

    def join(self, binary: Path) -> Node:
        node = self.new_node(binary, join=self.members)
        node.unseal(self.unseal_key)
        self.members.append(node)
        self.wait_until_healthy()
        return node

    def try_to_join(self, node: Node) -> bytes:
        response = node.request("PUT", "sys/unseal", {"key": self.unseal_key})
        return response.body + node.request("GET", "sys/seal-status").body

    def active(self) -> Node:
        return wait_for("an active node", lambda: next(filter(Node.is_active, self.members), None))

    def make_active(self, node: Node) -> None:
        """Seals every other node, which leaves only `node` to take over."""
        active = self.active()
        others = sorted((n for n in self.members if n is not node), key=lambda n: n is active)
        for other in others:
            other.call("POST", "sys/seal")
        wait_for(f"{node.name} to become active", node.is_active)
        for other in others:
            other.unseal(self.unseal_key)

    def replace_binaries(self, binary: Path) -> None:
        """Restarts the standbys and then the active node, which is killed."""
        active = self.active()
        for node in sorted(self.members, key=lambda node: node is active):
            if node.binary != binary:
                node.stop(kill=node is active)
                node.start(binary)
                node.unseal(self.unseal_key)
                self.wait_until_healthy()
                self.workload.wait_for_progress()

    def wait_until_healthy(self) -> None:
        def is_healthy() -> bool:
            state = self.active().call("GET", "sys/storage/raft/autopilot/state")["data"]
            return bool(state["healthy"]) and len(state["voters"]) == len(self.members)

        wait_for("every member to be an unsealed voter", is_healthy)

    def verify(self, stage: str) -> None:
        self.wait_until_healthy()
        self.workload.wait_for_progress()
        self.checks += self.workload.verify(self.members)
        print(f"{stage}: nothing lost after {self.workload.acknowledged} writes", flush=True)

    def cluster_version(self) -> int:
        status = wait_for("the version", lambda: self.active().call("GET", "sys/cluster-version"))
        return int(status["data"]["cluster_version"])

    def check_namespace_is_not_ignored(self) -> None:
        """Checks that no node, old or new, serves a namespaced command from the root."""
        for node in self.members:
            result = node.cli("policy", "list", "-namespace=staging", binary=self.new)
            check(result.returncode != 0, f"{node.name} ignored the namespace: {result.stdout}")
            check("namespace" in result.stderr, f"{node.name}: unexpected error: {result.stderr}")

    def check_gate(self, node: Node) -> None:
        self.check_namespace_is_not_ignored()
        if not self.release.needs_raise():
            return
        if not self.release.gated_request:
            print(f"SKIPPED: releases.py names no request that {self.release.version} cannot store")
            return
        response = node.request(*self.release.gated_request)
        check(RAISE_COMMAND.encode() in response.body, f"{node.name}: gated request: {response}")

    def check_raise_fails(self, node: Node, reason: str) -> None:
        if not self.release.needs_raise():
            return
        result = node.cli("operator", "cluster-version", "raise")
        check(
            result.returncode == 2 and reason in result.stderr,
            f"{node.name}: raise should fail with {reason!r}: {result.stdout}{result.stderr}",
        )

    def check_old_binary_does_not_start(self, node: Node) -> None:
        node.stop(kill=True)
        exit_code = node.spawn(self.old).wait(TIMEOUT_SECONDS)
        last_line = node.log_tail().splitlines()[-1]
        check(exit_code != 0 and "upgrade this node" in last_line, f"{node.name}: {last_line}")
        node.start(self.new)
        node.unseal(self.unseal_key)
        self.wait_until_healthy()


def main() -> int:
    if len(sys.argv) != 3:
        print(__doc__, file=sys.stderr)
        return 2
    old, new = (Path(argument).resolve() for argument in sys.argv[1:])
    directory = Path(tempfile.mkdtemp(prefix="tenure-upgrade-"))
    scenario = RollingUpgrade(directory, old, new)
    try:
        scenario.run()
    except CheckFailed as error:
        print(f"FAILED: {error}\nData and logs are in {directory}", file=sys.stderr)
        return 1
    finally:
        for node in scenario.all_nodes:
            node.stop(kill=True)
        scenario.workload.stop()
    shutil.rmtree(directory)
    return 0


if __name__ == "__main__":
    sys.exit(main())
