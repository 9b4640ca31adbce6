"""The cluster's clients: a pod that writes through the SDK, and pods with an injected agent."""

from __future__ import annotations

import json
import os
import random
import secrets
import threading
from collections.abc import Iterator
from contextlib import ExitStack
from dataclasses import dataclass
from itertools import pairwise
from typing import Any

from launcher import check
from namespace import is_ready, wait_for
from release import Release

WRITERS = ("plain", "with-id")
# The writers read every value back once. Reading all of them after each step would take minutes.
SAMPLE_SIZE = 100
AGENT_FILE = "/vault/secrets/password"


def pod_spec(*arguments: str, **container: Any) -> dict[str, Any]:
    """Returns the spec of a pod that runs kubernetes_load under restricted Pod Security."""
    container |= {
        "name": "main",
        "image": os.environ["TENURE_TEST_LOAD_IMAGE"],
        "args": arguments,
        "securityContext": {"allowPrivilegeEscalation": False, "capabilities": {"drop": ["ALL"]}},
    }
    return {
        "containers": [container],
        "terminationGracePeriodSeconds": 1,
        "enableServiceLinks": False,
        "securityContext": {
            "runAsNonRoot": True,
            "runAsUser": 65532,
            "seccompProfile": {"type": "RuntimeDefault"},
        },
    }


@dataclass
class Event:
    """A line of the load's output."""

    writer: str
    seconds: float
    event: str
    key: str
    detail: str


class Load:
    """Two SDK clients that write and read through the Service, with and without request IDs."""

    def __init__(self, release: Release, cleanup: ExitStack) -> None:
        self.release, self.namespace = release, release.namespace
        self.events: list[Event] = []
        # Acknowledged keys that a restore or a quorum recovery may have rolled back.
        self.rolled_back: set[str] = set()
        self._last_output = ""

        release.cli("secrets", "enable", "-path=load", "kv")
        policy = 'path "load/*" { capabilities = ["create", "update", "read"] }'
        release.cli("policy", "write", "load", "-", stdin=policy)
        token = release.cli("token", "create", "-policy=load", "-field=token")
        self.namespace.apply("Secret", "load", stringData={"TENURE_TOKEN": token})
        self.namespace.apply("ConfigMap", "load", data={"ca.crt": release.trusted_cas()})
        spec = pod_spec(
            "write",
            release.address(),
            env=[{"name": "TENURE_CACERT", "value": "/tls/ca.crt"}],
            envFrom=[{"secretRef": {"name": "load"}}],
            volumeMounts=[{"name": "tls", "mountPath": "/tls"}],
        )
        # A restarted load would write the same keys again.
        spec["restartPolicy"] = "Never"
        spec["volumes"] = [{"name": "tls", "configMap": {"name": "load"}}]
        self.namespace.apply("Pod", "load", spec=spec)
        wait_for("the load to start", lambda: is_ready(self.namespace.get("pod", "load")))
        lines = cleanup.enter_context(self.namespace.stream("logs", "--follow", "load"))
        threading.Thread(target=self._record, args=(lines,), daemon=True).start()
        self.wait_for_progress()

    def _record(self, lines: Iterator[str]) -> None:
        for line in lines:
            self._last_output = line.strip()
            if line.startswith("{"):
                self.events.append(Event(**json.loads(line)))

    def mark(self) -> int:
        """Returns the current position in the events, for use as `since`."""
        return len(self.events)

    def select(self, event: str, since: int = 0, writer: str | None = None) -> list[Event]:
        return [e for e in self.events[since:] if e.event == event and writer in (None, e.writer)]

    def wait_for_event(self, event: str, since: int, count: int = 1) -> None:
        """Waits until each writer has recorded `event` `count` times."""

        def is_done() -> bool:
            done = all(len(self.select(event, since, writer)) >= count for writer in WRITERS)
            check(done, f"the load's last output is {self._last_output}")
            return done

        wait_for(f"the load to record {event!r}", is_done)

    def wait_for_progress(self) -> None:
        self.wait_for_event("acknowledged", self.mark(), count=10)

    def longest_gap(self, since: int) -> float:
        """Returns the longest time that either writer went without an acknowledged write."""
        gaps: list[float] = []
        for writer in WRITERS:
            times = [event.seconds for event in self.select("acknowledged", writer=writer)]
            # Include the last write before `since`, where the first gap starts.
            count = len(self.select("acknowledged", since, writer)) + 1
            gaps += (later - earlier for earlier, later in pairwise(times[-count:]))
        return max(gaps)

    def _wait_for_dns(self, pod: str) -> None:
        """For up to 30 seconds, cluster DNS returns the address of a pod's predecessor."""
        address = self.namespace.get("pod", pod)["status"]["podIP"]
        host = f"{pod}.tenure-internal.{self.namespace.name}.svc"
        command = ("exec", "load", "--", "kubernetes_load", "resolve", host)
        wait_for(f"{host} to resolve", lambda: address in self.namespace.kubectl(*command).split())

    def verify(self, pod: str | None = None) -> None:
        """Checks that every acknowledged key exists, and reads a sample of the values."""
        keys = {event.key for event in self.select("acknowledged")} - self.rolled_back
        lost = {event.key for event in self.select("lost")} - self.rolled_back
        lost |= keys - set(json.loads(self.release.cli("list", "-format=json", "load", pod=pod)))

        if pod:
            self._wait_for_dns(pod)

        sample = "\n".join(random.sample(list(keys), min(len(keys), SAMPLE_SIZE)))
        command = (
            "exec",
            "-i",
            "load",
            "--",
            "kubernetes_load",
            "verify",
            self.release.address(pod),
        )
        lost.update(self.namespace.kubectl(*command, stdin=sample).split())
        check(not lost, f"{len(lost)} acknowledged writes are lost, such as {sorted(lost)[:5]}")

    def forget(self, since: int) -> None:
        """Stops expecting the writes that were acknowledged from position `since` until now."""
        self.rolled_back |= {event.key for event in self.select("acknowledged", since)}

    def reload_cas(self) -> None:
        since = self.mark()
        self.namespace.apply("ConfigMap", "load", data={"ca.crt": self.release.trusted_cas()})
        self.namespace.refresh_volumes()
        self.wait_for_event("ca-changed", since)


class Application:
    """A pod whose injected agent logs in with Kubernetes auth and writes a secret to a file."""

    def __init__(self, release: Release) -> None:
        self.release, self.namespace = release, release.namespace
        # An unattended installation has the settings and the secret from its files.
        if not release.profile.is_unattended:
            self._configure()
            self.change_secret()
        self.restart()

    def _configure(self) -> None:
        release = self.release
        release.cli("secrets", "enable", "-path=app", "kv")
        release.cli("policy", "write", "app", "-", stdin='path "app/*" { capabilities = ["read"] }')
        release.cli("auth", "enable", "kubernetes")
        host = "kubernetes_host=https://kubernetes.default.svc"
        release.cli("write", "auth/kubernetes/config", host)
        release.cli(
            "write",
            "auth/kubernetes/role/app",
            "bound_service_account_names=default",
            f"bound_service_account_namespaces={self.namespace.name}",
            "token_policies=app",
        )

    @staticmethod
    def metadata() -> dict[str, Any]:
        annotations = {
            "agent-inject": "true",
            "role": "app",
            "agent-inject-secret-password": "app/password",
            "template-static-secret-render-interval": "2s",
            "auth-max-backoff": "5s",
        }
        return {"annotations": {f"vault.hashicorp.com/{k}": v for k, v in annotations.items()}}

    def restart(self) -> None:
        """Replaces the pod, as soon as the injector gives agents the current CAs."""
        self.namespace.kubectl("delete", "pod", "app", "--ignore-not-found")
        metadata = {"name": "app", **self.metadata()}
        pod = {"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": pod_spec("idle")}
        create = ("create", "--filename=-", "--output=json")
        cas = json.dumps(self.release.trusted_cas())
        wait_for(
            "the injector to add an agent with the current CAs",
            lambda: cas
            in self.namespace.kubectl(*create, "--dry-run=server", stdin=json.dumps(pod)),
        )
        self.namespace.kubectl(*create, stdin=json.dumps(pod))
        wait_for("the application to start", lambda: is_ready(self.namespace.get("pod", "app")))

    def change_secret(self) -> str:
        value = secrets.token_hex(8)
        wait_for(
            "a new secret", lambda: self.release.cli("write", "app/password", f"value={value}")
        )
        return value

    def check_file_follows_secret(self) -> None:
        self.wait_for_file(self.change_secret())

    def wait_for_file(self, value: str) -> None:
        command = ("exec", "app", "--container=main", "--", "kubernetes_load", "print", AGENT_FILE)
        wait_for("the agent to update its file", lambda: value in self.namespace.kubectl(*command))

    def check_job_finishes(self) -> None:
        value = self.change_secret()
        spec = pod_spec("print", AGENT_FILE) | {"restartPolicy": "Never"}
        template = {"metadata": self.metadata(), "spec": spec}
        self.namespace.apply("Job", "job", "batch/v1", spec={"template": template})
        wait_for("the Job", lambda: self.namespace.get("job", "job")["status"].get("succeeded"))
        output = self.namespace.kubectl("logs", "job/job", "--container=main")
        check(value in output, f"the Job did not find the secret: {output}")
        self.namespace.kubectl("delete", "job", "job")

    def check_run_passes_secret(self) -> None:
        # The image's only program is the CLI, which can print the variable TENURE_TOKEN.
        value = self.change_secret()
        spec = pod_spec(
            *("run", "-method=kubernetes", "-login", "role=app"),
            *("-env", "TENURE_TOKEN=app/password#value", "--", "tenure", "print", "token"),
            env=[
                {"name": "TENURE_ADDR", "value": self.release.address()},
                {"name": "TENURE_CACERT", "value": "/tls/ca.crt"},
            ],
            volumeMounts=[{"name": "tls", "mountPath": "/tls"}],
        )
        spec["containers"][0]["image"] = os.environ["TENURE_TEST_IMAGE"]
        spec["restartPolicy"] = "Never"
        spec["volumes"] = [{"name": "tls", "configMap": {"name": "tenure-ca"}}]
        self.namespace.apply("Pod", "run", spec=spec)

        def final_phase() -> str | None:
            phase = self.namespace.get("pod", "run")["status"]["phase"]
            return phase if phase in ("Succeeded", "Failed") else None

        phase = wait_for("the pod to exit", final_phase)
        output = self.namespace.kubectl("logs", "run")
        check(phase == "Succeeded" and value in output, f"{phase}, with the output: {output}")
        self.namespace.kubectl("delete", "pod", "run")
