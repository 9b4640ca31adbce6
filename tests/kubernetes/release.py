"""A release of the Helm chart, and the operator's commands against it."""

from __future__ import annotations

import base64
import json
import os
import secrets
import ssl
from contextlib import ExitStack
from enum import Enum
from pathlib import Path
from typing import Any
from urllib.request import HTTPSHandler, ProxyHandler, build_opener

from launcher import check
from namespace import TIMEOUT_SECONDS, Namespace, is_ready, run, wait_for

CHART = Path(__file__).resolve().parents[2] / "deploy/helm/tenure"
SERVER_PODS = "--selector=app.kubernetes.io/name=tenure"
STATIC_SEAL = """
seal "static" {
  current_key_id = "key-1"
  current_key    = "file:///vault/userconfig/seal/key"
}
"""


class Profile(Enum):
    """The kind of installation that a step needs."""

    ONE_NODE = "one node, Shamir"
    SHAMIR = "three nodes, Shamir"
    AUTO_UNSEAL = "three nodes, auto-unseal"
    LAST_RELEASE = "three nodes of the last release, auto-unseal"
    UNATTENDED = "three nodes, self-initialization"
    UNATTENDED_ONE_NODE = "one node, self-initialization"

    @property
    def is_shamir(self) -> bool:
        return self in (Profile.ONE_NODE, Profile.SHAMIR)

    @property
    def is_unattended(self) -> bool:
        return self in (Profile.UNATTENDED, Profile.UNATTENDED_ONE_NODE)

    @property
    def is_one_node(self) -> bool:
        return self in (Profile.ONE_NODE, Profile.UNATTENDED_ONE_NODE)


def image(variable: str) -> dict[str, str]:
    """Returns the chart values for the image that an environment variable names."""
    repository, tag = os.environ[variable].rsplit(":", 1)
    return {"repository": repository, "tag": tag}


class Release:
    """The release `tenure`, in a namespace of its own. `cleanup` deletes both."""

    def __init__(self, profile: Profile, directory: Path, cleanup: ExitStack) -> None:
        self.profile, self.directory = profile, directory
        self.token = self.unseal_key = ""
        # The Secrets that unattended.hcl refers to.
        self.passwords = {name: secrets.token_hex(16) for name in ("admin", "app")}
        self.namespace = Namespace()
        cleanup.callback(self.namespace.delete)
        # The namespace does not own the chart's cluster-wide resources.
        cleanup.callback(self.uninstall)

        only_this_namespace = {"matchLabels": {"kubernetes.io/metadata.name": self.namespace.name}}
        self.values: dict[str, Any] = {
            "server": {"image": image("TENURE_TEST_IMAGE")},
            "injector": {
                "image": image("TENURE_TEST_IMAGE"),
                "replicas": 1,
                "webhook": {"namespaceSelector": only_this_namespace},
            },
        }
        if not profile.is_shamir:
            key = base64.b64encode(secrets.token_bytes(32)).decode()
            self.namespace.apply("Secret", "seal", data={"key": key})
            self.values["server"] |= {
                "extraConfig": STATIC_SEAL,
                "extraVolumes": [{"type": "secret", "name": "seal"}],
                # Five pods must fit on three machines.
                "affinity": {},
                "resources": {"requests": {"cpu": "100m"}},
            }
        if profile is Profile.LAST_RELEASE:
            self.values["server"]["image"] = image("TENURE_TEST_OLD_IMAGE")
        if profile.is_unattended:
            for name, password in self.passwords.items():
                self.namespace.apply("Secret", name, stringData={"password": password})
            configuration = Path(__file__).with_name("unattended.hcl").read_text()
            pgp_keys = {"holder": Path(__file__).with_name("holder.asc").read_text()}
            recovery = {"pgpKeys": pgp_keys, "threshold": 1}
            self.values["server"] |= {
                "selfInit": {
                    "enabled": True,
                    "recoveryKeys": {"waive": True} if profile.is_one_node else recovery,
                },
                "apply": {
                    "files": {"main.hcl": configuration.replace("NAMESPACE", self.namespace.name)},
                    "secrets": list(self.passwords),
                    # The first attempt must succeed.
                    "job": {"backoffLimit": 0, "waitSeconds": 240},
                },
            }

    def install(self) -> None:
        """Installs the chart, and logs in to a ready cluster."""
        if self.profile.is_unattended:
            # Without --wait, the Job starts before the cluster exists. Cover both orders.
            self.apply_values(*([] if self.profile.is_one_node else ["--wait"]))
            self.log_in()
        else:
            self.apply_values()
            self.initialize()
        self.namespace.kubectl("rollout", "status", "deployment/tenure-agent-injector")

    def log_in(self) -> None:
        """Logs in as the user that unattended.hcl declares."""
        login = ("login", "-token-only", "-method=userpass", "username=admin", "password=-")
        self.token = self.cli(*login, stdin=self.passwords["admin"]).strip()

    def initialize(self) -> None:
        """Initializes and unseals the cluster, as an operator does."""
        self.wait_until_listening("tenure-0")
        shamir = self.profile.is_shamir
        kind = "key" if shamir else "recovery"
        init = ("operator", "init", f"-{kind}-shares=1", f"-{kind}-threshold=1", "-format=json")
        keys = json.loads(self.cli(*init, pod="tenure-0"))
        self.token = keys["root_token"]
        if shamir:
            self.unseal_key = keys["unseal_keys_b64"][0]
            for pod in self.pods():
                self.wait_until_listening(pod)
                self.unseal(pod)
        self.wait_until_healthy()

    def apply_values(self, *options: str) -> None:
        self._helm_with_values("upgrade", "--install", *options)

    def render(self, template: str) -> str:
        return self._helm_with_values("template", f"--show-only=templates/{template}")

    def _helm_with_values(self, *command: str) -> str:
        files = [CHART / "values-one-node.yaml"] if self.profile.is_one_node else []
        options = [f"--values={file}" for file in (*files, "-")]
        values = json.dumps(self.values)
        return self.namespace.helm(*command, "tenure", str(CHART), *options, stdin=values)

    def uninstall(self) -> None:
        self.namespace.helm("uninstall", "tenure", "--ignore-not-found")

    def cli(self, *arguments: str, pod: str | None = None, stdin: str = "") -> str:
        """Runs the CLI on this machine against `pod`, or against a ready pod."""
        pod = pod or wait_for(
            "a ready pod", lambda: min(self.namespace.ready_endpoints("tenure"), default=None)
        )
        ca_file = self.directory / "ca.crt"
        ca_file.write_text(self.trusted_cas())
        with self.namespace.forward(pod, 8200) as port:
            env = {
                "HOME": str(self.directory),
                "TENURE_ADDR": f"https://127.0.0.1:{port}",
                "TENURE_CACERT": str(ca_file),
                "TENURE_TOKEN": self.token,
            }
            return run(os.environ["TENURE_TEST_BINARY"], *arguments, stdin=stdin, env=env)

    def seal_status(self, pod: str) -> Any:
        context = ssl.create_default_context(cadata=self.trusted_cas())
        opener = build_opener(ProxyHandler({}), HTTPSHandler(context=context))
        with self.namespace.forward(pod, 8200) as port:
            url = f"https://127.0.0.1:{port}/v1/sys/seal-status"
            with opener.open(url, timeout=TIMEOUT_SECONDS) as response:
                return json.load(response)

    def unseal(self, pod: str) -> None:
        self.cli("operator", "unseal", "-", pod=pod, stdin=self.unseal_key)

    def address(self, pod: str | None = None) -> str:
        host = f"{pod}.tenure-internal" if pod else "tenure"
        return f"https://{host}.{self.namespace.name}.svc:8200"

    def trusted_cas(self) -> str:
        return str(self.namespace.get("configmap", "tenure-ca")["data"]["ca.crt"])

    def pods(self) -> list[str]:
        replicas = self.namespace.get("statefulset", "tenure")["spec"]["replicas"]
        return [f"tenure-{number}" for number in range(replicas)]

    def pod_uids(self) -> set[str]:
        return {pod["metadata"]["uid"] for pod in self.namespace.get("pods", SERVER_PODS)["items"]}

    def members(self) -> list[Any]:
        peers = json.loads(self.cli("operator", "raft", "list-peers", "-format=json"))
        return list(peers["data"]["config"]["servers"])

    def active(self) -> str:
        def find() -> str | None:
            return next((member["node_id"] for member in self.members() if member["active"]), None)

        return wait_for("an active node", find)

    def wait_until_listening(self, pod: str) -> None:
        def has_started() -> bool:
            containers = self.namespace.get("pod", pod)["status"].get("containerStatuses", [])
            return any(container.get("started") for container in containers)

        wait_for(f"{pod} to start", has_started)

    def wait_until_healthy(self) -> None:
        """Waits until the pods are ready and up to date, and are exactly the cluster's voters."""
        expected = self.pods()

        def is_healthy() -> bool:
            statefulset = self.namespace.get("statefulset", "tenure")
            status = statefulset["status"]
            if status.get("observedGeneration") != statefulset["metadata"]["generation"]:
                return False
            ready = {
                pod["metadata"]["name"]: is_ready(pod)
                and pod["metadata"]["labels"]["controller-revision-hash"]
                == status["updateRevision"]
                for pod in self.namespace.get("pods", SERVER_PODS)["items"]
            }
            check(ready == dict.fromkeys(expected, True), f"ready and up to date: {ready}")
            voters = sorted((member["node_id"], member["voter"]) for member in self.members())
            check(voters == [(pod, True) for pod in expected], f"voters: {voters}")
            return True

        wait_for("a healthy cluster", is_healthy)

    def serves_current_certificate(self, pod: str) -> bool:
        current = base64.b64decode(self.namespace.get("secret", "tenure-tls")["data"]["tls.crt"])
        with self.namespace.forward(pod, 8200) as port:
            served = ssl.get_server_certificate(("127.0.0.1", port))
        return ssl.PEM_cert_to_DER_cert(served) == ssl.PEM_cert_to_DER_cert(current.decode())
