"""A cluster under writes whose nodes run an old or a new binary. Each scenario has its own."""

from __future__ import annotations

from pathlib import Path

from launcher import check
from nodes import TIMEOUT_SECONDS, Node, wait_for
from releases import Release
from workload import Workload

RAISE_COMMAND = "tenure operator cluster-version raise"


class Cluster:
    """The nodes, their keys and their workload. `close` stops every node that it has started."""

    def __init__(self, directory: Path, old: Path, new: Path) -> None:
        self.directory, self.old, self.new = directory, old, new
        self.release = Release.from_binary(old)
        self.members: list[Node] = []
        self.all_nodes: list[Node] = []
        self.workload = Workload(self.members)
        self.unseal_key = self.root_token = ""
        self.checks = 0

    def run(self) -> None:
        """Runs the scenario. Raises CheckFailed at the first failure."""
        raise NotImplementedError

    def close(self) -> None:
        for node in self.all_nodes:
            node.stop(kill=True)
        self.workload.stop()

    def create(self, size: int = 3) -> None:
        """Starts `size` nodes of the old release, and the workload."""
        first = self.new_node(self.old)
        self.unseal_key, self.root_token = self.initialize(first)
        self.members.append(first)
        first.call("POST", "sys/mounts/kv1", {"type": "kv"})
        first.call("POST", "sys/mounts/kv2", {"type": "kv-v2"})
        for _ in range(size - 1):
            self.join(self.old)
        self.workload.start()
        self.verify("the old cluster")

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

    def standbys(self) -> list[Node]:
        active = self.active()
        return [node for node in self.members if node is not active]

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
        self.verify_writes(self.members, stage)

    def verify_writes(self, nodes: list[Node], stage: str) -> None:
        """Waits for more writes, and checks on each of these nodes that no acknowledged one is lost."""
        self.workload.wait_for_progress()
        self.checks += self.workload.verify(nodes)
        print(f"{stage}: nothing lost after {self.workload.acknowledged} writes", flush=True)

    def compare_states(self) -> None:
        """Checks that the members have the same state, to which both releases have applied entries."""
        standby = self.standbys()[0]
        compared = standby.cli("operator", "raft", "verify")
        check(compared.returncode == 0, f"the state check did not pass: {compared.stdout}{compared.stderr}")

    def cluster_version(self) -> int:
        status = wait_for("the version", lambda: self.active().call("GET", "sys/cluster-version"))
        return int(status["data"]["cluster_version"])

    def check_old_binary_does_not_start(self, node: Node) -> None:
        node.stop(kill=True)
        exit_code = node.spawn(self.old).wait(TIMEOUT_SECONDS)
        last_line = node.log_tail().splitlines()[-1]
        check(exit_code != 0 and "upgrade this node" in last_line, f"{node.name}: {last_line}")
        node.start(self.new)
        node.unseal(self.unseal_key)
        self.wait_until_healthy()
