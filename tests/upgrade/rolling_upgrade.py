"""Upgrades a cluster node by node under writes, rolls it back, and raises its version.

The old release's clients must keep working afterwards.
"""

from __future__ import annotations

from cluster import RAISE_COMMAND, Cluster
from launcher import check
from nodes import Node, wait_for
from old_clients import OldClients


class RollingUpgrade(Cluster):
    """The scenario. Its steps run in the order of `run`."""

    def run(self) -> None:
        self.create()
        self.join_new_node_under_old_leader()
        self.upgrade_all_nodes()
        self.roll_back()
        self.upgrade_all_nodes()
        clients = OldClients(self.directory / "clients", self.old, self.release)
        old_snapshot = clients.save_snapshot(self.members[0])

        if self.release.needs_raise():
            self.raise_version()
        else:
            print(f"SKIPPED: the raise checks, because {self.release.version} has the current cluster version")
        self.compare_states()

        clients.check(self.standbys()[0])
        self.verify("the old release's clients work")

        if self.release.needs_raise():
            self.check_old_binary_is_rejected()
            self.check_snapshots(old_snapshot)
        else:
            self.check_snapshots_of_one_version(old_snapshot)

    def join_new_node_under_old_leader(self) -> None:
        node = self.join(self.new)
        self.verify("a new node joined the old cluster")
        check(self.active().binary == self.old, "the leader should run the old binary")
        is_pending = RAISE_COMMAND in node.cli("status").stdout
        check(is_pending == self.release.needs_raise(), f"status shows a pending raise: {is_pending}")
        self.check_gate(node)
        self.check_no_false_success(node)
        self.check_raise_fails(node, "older release")
        self.make_active(node)
        self.verify("a new leader with old standbys")
        self.check_unmatched_revocations()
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

    def upgrade_all_nodes(self) -> None:
        self.replace_binaries(self.new)
        self.verify("all nodes upgraded")
        self.check_gate(self.active())

    def roll_back(self) -> None:
        self.replace_binaries(self.old)
        self.verify("all nodes rolled back")

    def raise_version(self) -> None:
        standby, sealed, *_ = self.standbys()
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

    def check_snapshots(self, old_snapshot: bytes) -> None:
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
