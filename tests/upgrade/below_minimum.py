"""Upgrades clusters whose version is below the minimum, at which the new release serves no request."""

from __future__ import annotations

from pathlib import Path

import launcher
from cluster import RAISE_COMMAND, Cluster
from fixture_tools import STATIC_SEAL, run
from launcher import check
from nodes import TIMEOUT_SECONDS, Node, wait_for
from releases import MINIMUM_CLUSTER_VERSION, RELEASES

# The newest release that raises a cluster to the minimum version.
INTERMEDIATE = next(release for release in RELEASES if release.cluster_version == MINIMUM_CLUSTER_VERSION)
UPGRADE_STEP = f"raise the cluster version to {MINIMUM_CLUSTER_VERSION} with release {INTERMEDIATE.version}"


def is_ready(node: Node) -> bool:
    """Returns whether the node would pass a readiness probe."""
    return node.request("GET", "sys/health?standbyok=true&perfstandbyok=true").status == 200


def check_serves_nothing(node: Node) -> None:
    check(not is_ready(node), f"{node.name} is ready below the minimum cluster version")

    for method, path, body in [("GET", "sys/mounts", None), ("POST", "kv1/rejected", {"value": "1"})]:
        response = node.request(method, path, body)
        check(response.status in (0, 503), f"{node.name}: {method} {path}: {response}")


class OldCluster(Cluster):
    """The steps that the scenarios share."""

    def stop_all(self) -> None:
        """Kills the active node during writes, and stops the standbys cleanly."""
        standbys = self.standbys()
        self.active().stop(kill=True)
        for node in standbys:
            node.stop()

    def start_upgraded(self, nodes: list[Node]) -> None:
        for node in nodes:
            node.start(self.new)
        for node in nodes:
            node.unseal(self.unseal_key)

    def verify_on(self, nodes: list[Node], stage: str) -> None:
        """Waits until these members are ready, and verifies the writes on them."""
        wait_for("the nodes to be ready", lambda: all(map(is_ready, nodes)))
        self.verify_writes(nodes, stage)

    def check_version(self, expected: int) -> None:
        found = self.cluster_version()
        check(found == expected, f"the cluster version is {found}, expected {expected}")


class StalledRollout(OldCluster):
    """A rollout stops at its first node, whether that is a standby or the active node."""

    def run(self) -> None:
        self.create()
        self.replace_and_roll_back(self.standbys()[0])
        self.replace_and_roll_back(self.active())

    def replace_and_roll_back(self, node: Node) -> None:
        others = [member for member in self.members if member is not node]
        node.stop()

        # A service manager starts the node again after each exit.
        for _ in range(2):
            self.check_exits(node, others)
        self.verify_on(others, f"{node.name} exited with the upgrade step")

        node.start(self.old)
        node.unseal(self.unseal_key)
        self.verify(f"{node.name} runs the old release again")
        self.check_version(self.release.cluster_version)

    def check_exits(self, node: Node, others: list[Node]) -> None:
        log_start = node.log.stat().st_size
        process = node.spawn(self.new)

        def has_exited() -> bool:
            node.request("PUT", "sys/unseal", {"key": self.unseal_key})
            check_serves_nothing(node)
            return process.poll() is not None

        # This wait does not retry a failed check.
        launcher.wait_for(f"{node.name} to exit", has_exited, TIMEOUT_SECONDS, interval=0.01)

        last_line = node.log.read_bytes()[log_start:].decode().strip().rpartition("\n")[2]
        check(process.returncode == 1, f"{node.name} exited with status {process.returncode}: {last_line}")
        check(UPGRADE_STEP in last_line, f"{node.name} did not log the upgrade step: {last_line}")
        check(any(other.name in last_line for other in others), f"{node.name} named no old member: {last_line}")


class RejectedJoin(OldCluster):
    """A new node cannot join. The cluster has one voter, so a second one would cost it the quorum."""

    def run(self) -> None:
        self.create(size=1)

        joining = self.new_node(self.new, join=self.members)
        wait_for("the join to fail", lambda: UPGRADE_STEP.encode() in self.try_to_join(joining))
        check_serves_nothing(joining)
        self.verify_on(self.members, "the join failed")

        joining.stop(kill=True)
        self.verify_on(self.members, "the new node has stopped")

        self.active().call("POST", "sys/storage/raft/remove-peer", {"server_id": joining.name})
        self.verify("the new node was removed")
        self.check_version(self.release.cluster_version)


class FullRestart(OldCluster):
    """Every node stops, and starts with the new release. Only the operator raises past the minimum."""

    def run(self) -> None:
        self.create()
        self.stop_all()

        self.start_upgraded(self.members)
        self.verify("all nodes restarted with the new release")
        self.check_version(MINIMUM_CLUSTER_VERSION)
        self.compare_states()

        self.check_old_binary_does_not_start(self.standbys()[0])
        self.check_old_binary_does_not_start(self.active())
        self.verify("the old binary does not start")
        self.check_version(MINIMUM_CLUSTER_VERSION)

        if INTERMEDIATE.needs_raise():
            check(RAISE_COMMAND in self.active().cli("status").stdout, "status shows no pending raise")
            self.active().call("POST", "sys/cluster-version/raise")
            self.verify("cluster version raised")


class AbsentMember(OldCluster):
    """A member misses the restart, and returns with the old binary."""

    def run(self) -> None:
        self.create()
        absent = self.standbys()[0]
        present = [node for node in self.members if node is not absent]
        self.stop_all()

        self.start_upgraded(present)
        self.verify_on(present, "two nodes restarted with the new release")
        self.check_version(MINIMUM_CLUSTER_VERSION)

        exit_code = absent.spawn(self.old).wait(TIMEOUT_SECONDS)
        check(exit_code != 0 and "upgrade this node" in absent.log_tail(), f"{absent.name}: {absent.log_tail()}")
        self.verify_on(present, "the old member stopped")

        self.start_upgraded([absent])
        self.verify("the old member was upgraded")
        self.compare_states()


class WaitingStandby(OldCluster):
    """Every node runs the intermediate release, unraised. A new standby waits for the raise."""

    def run(self) -> None:
        intermediate = Path(run(Path(__file__).with_name("build-release"), INTERMEDIATE.commit).decode().strip())
        self.create()
        self.replace_binaries(intermediate)

        waiting = self.standbys()[0]
        others = [node for node in self.members if node is not waiting]
        waiting.stop()
        self.start_upgraded([waiting])

        self.verify_on(others, "a new standby waits")
        wait_for("the health problem", lambda: b"cluster_version_too_low" in waiting.request("GET", "sys/health").body)
        check_serves_nothing(waiting)
        check("cannot be undone" in waiting.cli("status").stdout, "the status does not announce the raise")
        check(not waiting.call("GET", "sys/seal-status")["sealed"], f"{waiting.name} has sealed itself")
        self.check_version(self.release.cluster_version)

        sealed = waiting.cli("operator", "seal")
        check(sealed.returncode == 0 and waiting.call("GET", "sys/seal-status")["sealed"], f"sealing failed: {sealed.stderr}")
        waiting.stop()
        self.start_upgraded([waiting])

        raised = self.active().cli("operator", "cluster-version", "raise")
        check(raised.returncode == 0, f"the raise failed: {raised.stderr}")
        self.verify_on(self.members, f"{INTERMEDIATE.version} raised the cluster version")
        self.check_version(MINIMUM_CLUSTER_VERSION)
        self.compare_states()


class SealMigration(OldCluster):
    """The restart into the new release is also a migration to auto-unseal."""

    def run(self) -> None:
        self.create()
        self.stop_all()

        for node in self.members:
            node.extra_config = STATIC_SEAL
            node.start(self.new)

        def approve() -> bool:
            share = {"key": self.unseal_key, "migrate": True}
            for node in self.members:
                if node.call("GET", "sys/seal-status")["sealed"]:
                    node.request("PUT", "sys/unseal", share)

            statuses = [node.call("GET", "sys/seal-status") for node in self.members]
            return all(status["type"] == "static" and not status["sealed"] for status in statuses)

        wait_for("the migration", approve)
        self.verify_on(self.members, "all nodes migrated")
        self.check_version(MINIMUM_CLUSTER_VERSION)


class QuorumRecovery(OldCluster):
    """The new release recovers the only surviving data directory, and then starts on it."""

    def run(self) -> None:
        self.create()
        # The active node stops last, so it has every acknowledged write.
        survivor = self.active()
        for node in [*self.standbys(), survivor]:
            node.stop(kill=True)

        recovered = survivor.cli("operator", "raft", "recover", "-yes", str(survivor.data), binary=self.new)
        check(recovered.returncode == 0, f"the recovery failed: {recovered.stderr}")

        self.start_upgraded([survivor])
        self.verify_on([survivor], "the survivor was recovered")
        self.check_version(MINIMUM_CLUSTER_VERSION)


SCENARIOS = [StalledRollout, RejectedJoin, FullRestart, AbsentMember, WaitingStandby, SealMigration, QuorumRecovery]
