"""Restores a lost cluster into a new one, and runs the guide's cleanup while agents are running."""

import contextlib
import re
import shutil
import unittest

from fixture import BINARY, CLUSTER_WIDE, EXISTING_ACCOUNT, GENERATED_ROLE, GUIDE, LAB, Mount
from fixture import kubernetes, start_node, token_of, wait_for_status
from launcher import check, spawn, wait_for
from shell import Shell, script_of

AGENT_CONFIG = r"""
auto_auth {
  method "token_file" {
    config = { token_file_path = "tenure-token" }
  }
}
template {
  destination = "kube-token"
  contents    = "{{ with secret \"PATH\" \"kubernetes_namespace=lab\" }}{{ .Data.service_account_token }}{{ end }}"
}
"""


def cleanup_steps() -> list[str]:
    """Returns a script for each step of the guide's cleanup, in the guide's order."""
    section = GUIDE.split("\n## After a restore\n")[1]
    blocks = re.findall(r"^```bash\n(.*?)^```", section, re.MULTILINE | re.DOTALL)
    return [script_of(f"```sh\n{block}```\n") for block in blocks]


class Agent:
    """Keeps a token of a mount in a file. Its own Tenure token is created before it starts."""

    def __init__(self, mount: Mount) -> None:
        self.mount = mount
        self.directory = mount.node.directory / f"agent-of-{mount.name}"
        self.file = self.directory / "kube-token"
        path = f"{mount.name}/creds/job"

        policy = {"policy": f'path "{path}" {{ capabilities = ["update"] }}'}
        mount.node.call("PUT", f"sys/policies/acl/{mount.name}", policy, headers=mount.headers)
        login = mount.node.call("POST", "auth/token/create", {"policies": [mount.name]}, headers=mount.headers)

        self.directory.mkdir()
        (self.directory / "tenure-token").write_text(login["auth"]["client_token"])
        (self.directory / "agent.hcl").write_text(AGENT_CONFIG.replace("PATH", path))

    def start(self, cleanup: contextlib.ExitStack) -> None:
        """Returns when the agent has a working token."""
        environment = {"TENURE_ADDR": self.mount.node.address, "TENURE_NAMESPACE": self.mount.tenant or ""}
        command = [BINARY, "agent", "-config=agent.hcl"]
        process = cleanup.enter_context(spawn(command, self.directory / "agent.log", environment, cwd=self.directory))
        cleanup.callback(process.kill)

        wait_for("the agent's first token", self.file.exists)
        wait_for_status(self.token(), 200)

    def token(self) -> str:
        return self.file.read_text()

    def has_live_token(self) -> bool:
        """Returns whether the token works and has objects. Kubernetes briefly accepts one whose objects are gone."""
        is_accepted = kubernetes().list_pods(self.token(), LAB) == 200
        return is_accepted and sorted(self.mount.object_kinds()) == sorted(self.mount.kind.objects)


class Restore(unittest.TestCase):
    def setUp(self) -> None:
        self.cleanup = contextlib.ExitStack()
        self.addCleanup(self.cleanup.close)

        self.node = start_node(f"node-of-{self.id()}")
        self.cleanup.callback(self.node.stop, kill=True)
        self.shell = Shell(self.id(), self.node)

    def run_script(self, script: str) -> str:
        done = self.shell.run(script)
        check(done.returncode == 0, done.stdout + done.stderr)
        return done.stdout

    def save_snapshot(self) -> None:
        self.run_script("tenure operator raft snapshot save tenure.snap")

    def restore_into_a_new_cluster(self) -> None:
        """Replaces the node with a new cluster at the same address. Expiration is held afterwards."""
        node = self.node
        credentials = node.unseal_key, node.token
        node.stop(kill=True)
        shutil.rmtree(node.data)

        node.unseal_key = ""
        node.start(node.binary)
        node.activate()
        self.run_script("tenure operator raft snapshot restore -force tenure.snap")

        wait_for("the node to seal itself", lambda: node.call("GET", "sys/seal-status")["sealed"])
        node.unseal_key, node.token = credentials
        node.activate()

    def test_the_cleanup_invalidates_lost_tokens_and_leaves_agents_with_working_ones(self) -> None:
        mounts = [Mount(kind, node=self.node) for kind in (EXISTING_ACCOUNT, GENERATED_ROLE, CLUSTER_WIDE)]
        with_restored_lease = [
            Agent(Mount(EXISTING_ACCOUNT, node=self.node)),
            Agent(Mount(GENERATED_ROLE, node=self.node, in_tenant=True)),
        ]
        with_lost_lease = Agent(Mount(GENERATED_ROLE, node=self.node))
        agents = [*with_restored_lease, with_lost_lease]

        for agent in with_restored_lease:
            agent.start(self.cleanup)
        self.save_snapshot()

        with_lost_lease.start(self.cleanup)
        old_tokens = [token_of(mount.issue()) for mount in mounts] + [agent.token() for agent in agents]
        self.restore_into_a_new_cluster()

        self.assertEqual([mount.leases() for mount in mounts], [[], [], []])
        for token in old_tokens:
            wait_for_status(token, 200)

        # An operator is slower than the agents, which replace a revoked lease before the next step.
        for step in cleanup_steps():
            self.run_script(step)
            wait_for("the agents to hold leases", lambda: all(agent.mount.leases() for agent in agents))
        self.run_script("tenure operator expiration resume")

        self.assertEqual([mount.objects() for mount in mounts], [[], [], []])
        for token in old_tokens:
            wait_for_status(token, 401)
        for agent in agents:
            wait_for(f"a working token in {agent.directory.name}", agent.has_live_token, 60)

    def test_the_id_in_the_snapshot_selects_only_the_objects_of_the_lost_cluster(self) -> None:
        mount = Mount(GENERATED_ROLE, node=self.node)
        of_another_cluster = Mount(GENERATED_ROLE)
        of_another_cluster.issue()

        self.save_snapshot()
        mount.issue()
        self.restore_into_a_new_cluster()

        inspection = self.run_script("tenure operator raft snapshot inspect tenure.snap")
        [lost_id] = re.findall(r"^cluster_id +(\S+)$", inspection, re.MULTILINE)
        self.assertNotEqual(lost_id, self.node.call("GET", "sys/seal-status")["cluster_id"])

        for step in cleanup_steps():
            self.run_script(step.replace("tenure.dev/credential", f"tenure.dev/cluster={lost_id}"))

        self.assertEqual(mount.objects(), [])
        self.assertCountEqual(of_another_cluster.object_kinds(), GENERATED_ROLE.objects)
