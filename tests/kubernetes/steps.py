"""The operations under test. After each one, main.py checks the cluster and its clients."""

from __future__ import annotations

import os
import re
import signal
from collections.abc import Callable
from contextlib import ExitStack, suppress
from dataclasses import dataclass
from pathlib import Path

import unattended
from clients import Application, Load
from launcher import check
from namespace import run, wait_for
from release import CHART, Profile, Release, image

PLANNED_TARGET_SECONDS = 1
LEADER_KILL_TARGET_SECONDS = 2


@dataclass
class Snapshot:
    """A snapshot file, a token that it contains, and the load's position when it was saved."""

    file: Path
    token: str
    position: int


class Scenario:
    """A running release and its clients."""

    def __init__(self, release: Release, cleanup: ExitStack) -> None:
        self.release, self.namespace = release, release.namespace
        self.load = Load(release, cleanup)
        self.application = Application(release)

    def check_clients(self) -> None:
        self.load.wait_for_progress()
        self.application.check_file_follows_secret()

    def one_node(self) -> None:
        """Install the one-node Shamir profile."""
        check(self.release.pods() == ["tenure-0"], "the profile does not have exactly one node")

    def sealed_pod(self) -> None:
        """Seal and unseal each pod in turn, so that every client has to move."""
        for pod in self.release.pods():
            self.release.cli("operator", "seal", pod=pod)
            self._check_clients_avoid(pod)
            self.release.unseal(pod)
            self.release.wait_until_healthy()

    def upgrade(self) -> None:
        """Upgrade from the last release, and raise the cluster version."""
        self.release.values["server"]["image"] = image("TENURE_TEST_IMAGE")
        self.release.apply_values()
        self.release.profile = Profile.AUTO_UNSEAL
        self.release.wait_until_healthy()
        self.release.cli("operator", "cluster-version", "raise")

    def rolling_restart(self) -> None:
        """Restart the StatefulSet."""
        before = self.release.pod_uids()
        self.namespace.kubectl("rollout", "restart", "statefulset/tenure")
        self.release.wait_until_healthy()
        check(before.isdisjoint(self.release.pod_uids()), "a pod was not restarted")

    def services(self) -> None:
        """Check the active and standby Services, before and after a step-down."""
        active = wait_for("the Services to select the right pods", self._selected_active_pod)
        self.release.cli("operator", "step-down")
        wait_for("the Services to follow", lambda: self._selected_active_pod() != active)

    def job(self) -> None:
        """Run a Job with an injected agent to completion."""
        self.application.check_job_finishes()

    def exec_login(self) -> None:
        """Log in inside a server's pod, and use the stored token."""
        cli = ("exec", "--stdin", "tenure-0", "--", "tenure")
        self.namespace.kubectl(*cli, "login", "-no-print", "-", stdin=self.release.token)

        peers = self.namespace.kubectl(*cli, "operator", "raft", "list-peers")
        check("tenure-2" in peers, f"unexpected members: {peers}")

    def tenure_run(self) -> None:
        """Run a pod whose program gets a secret from `tenure run`."""
        self.application.check_run_passes_secret()

    def read_replicas(self) -> None:
        """Add a read replica, read from it before and after a restart, and remove it."""
        pod = "tenure-replica-0"
        self.release.values["server"]["readReplicas"] = {"count": 1}
        self.release.apply_values()
        self._check_replica(pod)

        self.namespace.kubectl("delete", "pod", pod)
        self._check_replica(pod)

        del self.release.values["server"]["readReplicas"]
        self.release.apply_values()
        self.namespace.kubectl("delete", "pvc", f"data-{pod}")
        self.release.cli("operator", "raft", "remove-peer", pod)

    def _check_replica(self, pod: str) -> None:
        wait_for("the replica", lambda: self.namespace.ready_endpoints("tenure-replica") == {pod})
        check(pod not in self.namespace.ready_endpoints("tenure"), "the voters' Service selects it")

        non_voters = [member["node_id"] for member in self.release.members() if not member["voter"]]
        check(non_voters == [pod], f"non-voters: {non_voters}")

        value = self.application.change_secret()
        read = self.release.cli("read", "-field=value", "app/password", pod=pod)
        check(read.strip() == value, "the replica returned an old value")

    def leader_kill(self) -> None:
        """Send SIGKILL to the active node."""
        pod = self.namespace.get("pod", self.release.active())
        container = pod["status"]["containerStatuses"][0]
        os.kill(server_pid(container["containerID"].partition("://")[2]), signal.SIGKILL)

        def has_restarted() -> bool:
            status = self.namespace.get("pod", pod["metadata"]["name"])["status"]
            return bool(status["containerStatuses"][0]["restartCount"] > container["restartCount"])

        wait_for("the container to restart", has_restarted)

    def partition(self) -> None:
        """Cut each pod off from its peers in turn, while clients can still reach it."""
        for pod in self.release.pods():
            address = self.namespace.get("pod", pod)["status"]["podIP"]
            with ExitStack() as heal:
                for side in ("-s", "-d"):
                    rule = f"FORWARD {side} {address} -p tcp -m multiport --ports 8201 -j DROP"
                    run("iptables", "-I", *rule.split())
                    heal.callback(run, "iptables", "-D", *rule.split())
                self._check_clients_avoid(pod)
            self.release.wait_until_healthy()

    def scale(self) -> None:
        """Scale from three nodes to five, and back."""
        self._set_replicas(5)
        self.load.verify(pod="tenure-4")
        for pod in ("tenure-4", "tenure-3"):
            if self.release.active() == pod:
                self.release.cli("operator", "step-down")
            self.release.cli("operator", "raft", "remove-peer", pod)
        self._set_replicas(3)
        self.namespace.kubectl("delete", "pvc", "data-tenure-3", "data-tenure-4")

    def lost_volume(self) -> None:
        """Delete the active node with its volume."""
        pod = self.release.active()
        claim = f"data-{pod}"
        before = self.namespace.get("pvc", claim)["metadata"]["uid"]
        self.namespace.kubectl("delete", "pvc", claim, "--wait=false")
        self.namespace.kubectl("delete", "pod", pod)
        self.release.wait_until_healthy()
        check(self.namespace.get("pvc", claim)["metadata"]["uid"] != before, "the volume remains")
        self.load.verify(pod=pod)

    def ca_rotation(self) -> None:
        """Trust a new CA, sign with it, and retire the old one."""
        old_ca = self.release.trusted_cas()
        self._set_authorities("ca-1", "ca-2")
        self._update_clients_cas()
        self._set_authorities("ca-2", "ca-1")
        wait_for(
            "every node to serve the new certificate",
            lambda: all(map(self.release.serves_current_certificate, self.release.pods())),
        )
        self.check_clients()
        self._set_authorities("ca-2")
        check(old_ca not in self.release.trusted_cas(), "the old CA is still trusted")
        self._update_clients_cas()

    def lost_quorum(self) -> None:
        """Recover from the loss of two volumes, with the commands in docs/operations/quorum-recovery.md."""
        received = self.load.mark()
        self.load.verify(pod="tenure-0")
        page = (CHART.parents[2] / "docs/operations/quorum-recovery.md").read_text()
        section = page.split("## Recover on Kubernetes\n")[1].split("\n## ")[0]
        script = "".join(re.findall(r"^```bash\n(.*?)^```", section, re.M | re.S))
        for pattern, replacement in (
            (r"registry\.example\.com/\S+", os.environ["TENURE_TEST_IMAGE"]),
            (r"kubectl exec .* operator unseal.*", ""),
            (r"\bkubectl ", f"kubectl --namespace={self.namespace.name} "),
            (r"recover\.yaml", str(self.release.directory / "recover.yaml")),
        ):
            script, count = re.subn(pattern, replacement, script)
            check(count, f"the recipe no longer contains {pattern}")
        run("bash", "-euo", "pipefail", "-c", script)
        self.load.forget(received)

    def backup_restore(self) -> None:
        """Save a snapshot, delete the release and its volumes, and restore into a new cluster."""
        saved = self.save_snapshot()
        self.release.uninstall()
        self.namespace.kubectl("delete", "pvc", *(f"data-tenure-{n}" for n in range(3)))
        check(not self.release.pod_uids(), "a pod outlived its volume")
        self.release.install()
        check("load/" not in self.release.cli("secrets", "list"), "the new cluster is not empty")
        self.restore_snapshot(saved)

    def save_snapshot(self) -> Snapshot:
        saved = Snapshot(self.release.directory / "backup.snap", self.release.token, self.load.mark())
        self.release.cli("operator", "raft", "snapshot", "save", str(saved.file))
        return saved

    def restore_snapshot(self, saved: Snapshot) -> None:
        self.load.forget(saved.position)
        self.release.cli("operator", "raft", "snapshot", "restore", "-force", str(saved.file))
        self.release.token = saved.token
        self.release.wait_until_healthy()
        self.release.cli("operator", "expiration", "resume")

    def _check_clients_avoid(self, pod: str) -> None:
        others = set(self.release.pods()) - {pod}
        wait_for(
            f"the Service to drop only {pod}",
            lambda: self.namespace.ready_endpoints("tenure") == others,
        )
        self.check_clients()

    def _selected_active_pod(self) -> str:
        """Returns the active pod, after checking that both Services select the right pods."""
        active = self.release.active()
        standbys = set(self.release.pods()) - {active}
        for service, expected in (("tenure-active", {active}), ("tenure-standby", standbys)):
            selected = self.namespace.ready_endpoints(service)
            check(selected == expected, f"{service} selects {selected}, not {expected}")
        return active

    def _set_replicas(self, replicas: int) -> None:
        self.release.values["server"]["ha"] = {"replicas": replicas}
        self.release.apply_values()
        self.release.wait_until_healthy()

    def _set_authorities(self, *names: str) -> None:
        self.release.values["tls"] = {"generated": {"authorities": names}}
        self.release.apply_values()
        self.namespace.refresh_volumes()

    def _update_clients_cas(self) -> None:
        self.load.reload_cas()
        self.application.restart()


def server_pid(container_id: str) -> int:
    """Returns the PID of the only process in a container of the local cluster."""
    pids = []
    for cgroups in Path("/proc").glob("[0-9]*/cgroup"):
        with suppress(OSError):
            if container_id in cgroups.read_text():
                pids.append(int(cgroups.parent.name))
    check(len(pids) == 1, f"expected one process in container {container_id}, found {pids}")
    return pids[0]


@dataclass
class Step:
    """An operation, and the rules for its result."""

    action: Callable[[Scenario], None]
    profile: Profile = Profile.AUTO_UNSEAL
    # A planned operation must not fail any SDK request.
    planned: bool = True
    # The longest gap to expect of a release build.
    target_seconds: int | None = PLANNED_TARGET_SECONDS
    # The step needs access to the nodes' processes or network.
    local_only: bool = False

    @property
    def name(self) -> str:
        return self.action.__name__.replace("_", "-")


STEPS = [
    Step(Scenario.one_node, Profile.ONE_NODE),
    Step(Scenario.sealed_pod, Profile.SHAMIR, planned=False, target_seconds=None),
    Step(Scenario.upgrade, Profile.LAST_RELEASE),
    Step(Scenario.rolling_restart),
    Step(Scenario.services),
    Step(Scenario.job),
    Step(Scenario.exec_login),
    Step(Scenario.tenure_run),
    Step(Scenario.read_replicas),
    Step(
        Scenario.leader_kill,
        planned=False,
        target_seconds=LEADER_KILL_TARGET_SECONDS,
        local_only=True,
    ),
    Step(Scenario.partition, planned=False, target_seconds=None, local_only=True),
    Step(Scenario.scale),
    Step(Scenario.lost_volume),
    Step(Scenario.ca_rotation),
    Step(Scenario.lost_quorum, planned=False, target_seconds=None),
    Step(Scenario.backup_restore, planned=False, target_seconds=None),
    Step(unattended.existing_cluster),
    Step(unattended.unattended, Profile.UNATTENDED),
    Step(unattended.changed_value, Profile.UNATTENDED),
    Step(unattended.kept_claim, Profile.UNATTENDED, planned=False, target_seconds=None),
    Step(unattended.founder_volume, Profile.UNATTENDED, planned=False, target_seconds=None),
    Step(unattended.all_volumes, Profile.UNATTENDED, planned=False, target_seconds=None),
    Step(unattended.only_volume, Profile.UNATTENDED_ONE_NODE, planned=False, target_seconds=None),
    Step(unattended.start_over, Profile.UNATTENDED_ONE_NODE, planned=False, target_seconds=None),
]
