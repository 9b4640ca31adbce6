"""Starts the real binary with each rendered container's arguments, environment and files."""

import base64
import json
import os
import re
import socket
import ssl
import subprocess
import tempfile
import time
import unittest
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from http.client import HTTPConnection
from pathlib import Path

from chart import NAMESPACE, ROOT, VARIANTS, Resource, Resources, guide_values, render, secret_text, variant

TENURE = os.environ["TENURE_TEST_BINARY"]
FIELDS = {"metadata.namespace": NAMESPACE, "status.podIP": "127.0.0.1", "status.hostIP": "127.0.0.1"}
SECRET_VALUE = "ab" * 32
# The server warns about plaintext listeners, and about running outside Kubernetes.
EXPECTED_WARNINGS = re.compile("prometheus_address|tls_disable|KUBERNETES_SERVICE")


class Pod:
    """A pod's first container, with local ports and directories."""

    def __init__(self, resources: Resources, workload: Resource, directory: Path) -> None:
        spec = workload["spec"]["template"]["spec"]
        self.container = spec["containers"][0]
        self.directory = directory
        with ExitStack() as stack:
            ports = [port["containerPort"] for port in self.container.get("ports", [])]
            self.ports = {port: stack.enter_context(socket.create_server(("127.0.0.1", 0))).getsockname()[1] for port in ports}
        volumes = {volume["name"]: volume for volume in spec["volumes"]}
        for mount in self.container["volumeMounts"]:
            path = Path(self.localize(mount["mountPath"]))
            path.mkdir(parents=True)
            for name, text in self.files(resources, volumes.get(mount["name"], {})).items():
                (path / name).write_text(text)
        self.environment: dict[str, str] = {}
        fields = {**FIELDS, "metadata.name": f"{workload['metadata']['name']}-0"}
        for variable in self.container["env"]:
            source = variable.get("valueFrom", {})
            value = fields[source["fieldRef"]["fieldPath"]] if "fieldRef" in source else variable.get("value", SECRET_VALUE)
            value = re.sub(r"\$\((\w+)\)", lambda found: self.environment[found[1]], value)
            self.environment[variable["name"]] = self.localize(value)

    def files(self, resources: Resources, volume: Resource) -> dict[str, str]:
        """Returns a volume's files. Generated certificates stand in for those from other sources."""
        if volume.get("name") in ("config", "apply", "pgp-keys"):
            data = resources[f"ConfigMap/{volume['configMap']['name']}"]["data"]
            return {name: self.localize(text) for name, text in data.items()}
        if volume.get("name", "").startswith("apply-secret"):
            return {"password": SECRET_VALUE}
        if volume.get("name") == "login":
            return {"token": SECRET_VALUE}
        if volume.get("name") not in ("tls", "ca"):
            return {}
        secret = "tenure-tls" if self.container["name"] == "tenure" else "tenure-agent-injector-tls"
        files = {key: secret_text(variant("default"), secret, key) for key in ["tls.crt", "tls.key", "ca.crt"]}
        return {**files, "cert.pem": files["tls.crt"], "key.pem": files["tls.key"]}

    def localize(self, text: str) -> str:
        text = re.sub(r"tenure(-replica)?-\d\.tenure(-replica)?-internal[\w.]*|\[::\]|^(?=:\d)", "127.0.0.1", text)
        text = re.sub(r"(?<=127.0.0.1:)\d+", lambda found: str(self.ports.get(int(found[0]), found[0])), text)
        mounts = [re.escape(mount["mountPath"]) for mount in self.container["volumeMounts"]]
        return re.sub("|".join(["/etc/tenure/", *mounts]), lambda found: f"{self.directory}{found[0]}", text)

    @contextmanager
    def running(self) -> Iterator[Path]:
        """Runs the container until it listens, and yields its log."""
        log = self.directory / "log"
        command = [TENURE, *map(self.localize, self.container["args"])]
        with log.open("w") as output, subprocess.Popen(command, env=self.environment, stdout=output, stderr=output) as process:
            try:
                deadline = time.monotonic() + 120
                while True:
                    with socket.socket() as probe:
                        if probe.connect_ex(("127.0.0.1", next(iter(self.ports.values())))) == 0:
                            break
                    if process.poll() is not None or time.monotonic() > deadline:
                        raise AssertionError(f"tenure did not start:\n{log.read_text()}")
                    time.sleep(0.05)
                yield log
            finally:
                process.kill()

    def request(self, host: str | None, path: str, body: str | None = None) -> Resource:
        """Sends a request to the first port, over TLS if there is a host name to verify."""
        connection = HTTPConnection("127.0.0.1", next(iter(self.ports.values())), timeout=120)
        connection.connect()
        if host:
            context = ssl.create_default_context(cadata=secret_text(variant("default"), "tenure-tls", "ca.crt"))
            connection.sock = context.wrap_socket(connection.sock, server_hostname=host)
        try:
            connection.request("POST" if body else "GET", path, body, {"Content-Type": "application/json"})
            return dict(json.load(connection.getresponse()))
        finally:
            connection.close()


class Processes(unittest.TestCase):
    def pods(self, workload: str, command: str) -> Iterator[tuple[str, Pod]]:
        """Yields the pod of each variant that has this workload."""
        usage = subprocess.run([TENURE, command, "-help"], capture_output=True, text=True, check=True).stdout
        # The help omits the variables of service registration and the claim.
        known = usage + "TENURE_ADDR TENURE_CACERT TENURE_K8S_POD_NAME TENURE_K8S_NAMESPACE TENURE_K8S_CLAIM"
        for name in VARIANTS:
            if workload in variant(name):
                directory = Path(self.enterContext(tempfile.TemporaryDirectory()))
                pod = Pod(variant(name), variant(name)[workload], directory)
                ours = {key for key in pod.environment if key.startswith(("TENURE_", "AGENT_INJECT_"))}
                self.assertEqual(ours - set(re.findall(r"\w+", known)), set())
                yield name, pod

    def test_the_server_accepts_each_configuration(self) -> None:
        hosts = ["tenure.prod.svc", "tenure-active.prod.svc", "tenure-2.tenure-internal.prod.svc", "127.0.0.1"]
        for name, pod in self.pods("StatefulSet/tenure", "server"):
            with self.subTest(name), pod.running() as log:
                for host in hosts:
                    status = pod.request(host if "TENURE_CACERT" in pod.environment else None, "/v1/sys/seal-status")
                    self.assertEqual(status["recovery_seal"], name in ("auto-unseal", "unattended", "gcp", "azure", "read-replicas"))
                warnings = [line for line in log.read_text().splitlines() if "tenure.hcl:" in line]
                self.assertEqual([line for line in warnings if not EXPECTED_WARNINGS.search(line)], [])

    def test_a_read_replica_accepts_its_configuration(self) -> None:
        [(_, pod)] = self.pods("StatefulSet/tenure-replica", "server")
        with pod.running() as log:
            self.assertFalse(pod.request("127.0.0.1", "/v1/sys/seal-status")["initialized"])
            warnings = [line for line in log.read_text().splitlines() if "tenure.hcl:" in line]
            self.assertEqual([line for line in warnings if not EXPECTED_WARNINGS.search(line)], [])

    def test_the_job_accepts_its_arguments_and_files(self) -> None:
        """Without a cluster, the Job gets as far as connecting."""
        resources = render("--values", str(VARIANTS["unattended"]), "--set", "server.apply.job.waitSeconds=1")
        pod = Pod(resources, resources["Job/tenure-apply"], Path(self.enterContext(tempfile.TemporaryDirectory())))
        arguments = [pod.localize(argument) for argument in pod.container["args"]]
        subprocess.run([TENURE, "plan", "-validate", arguments[-1]], env={}, check=True, capture_output=True)
        environment = {**pod.environment, "TENURE_ADDR": "https://127.0.0.1:9"}
        done = subprocess.run([TENURE, *arguments], env=environment, capture_output=True, text=True, check=False)
        self.assertEqual(done.returncode, 1)
        self.assertIn("127.0.0.1:9", done.stderr)

    def test_the_files_in_the_guides_are_valid(self) -> None:
        files = [file for values in guide_values() for file in values.get("server", {}).get("apply", {}).get("files", {}).items()]
        self.assertTrue(files)
        directory = Path(self.enterContext(tempfile.TemporaryDirectory()))
        for name, content in files:
            (directory / name).write_text(content if isinstance(content, str) else json.dumps(content))
        done = subprocess.run([TENURE, "plan", "-validate", directory], env={}, capture_output=True, text=True, check=False)
        self.assertEqual(done.returncode, 0, done.stderr)

    def test_the_injector_adds_a_native_sidecar(self) -> None:
        review = (ROOT / "agent/src/inject/tests/review.json").read_text()
        for name, pod in self.pods("Deployment/tenure-agent-injector", "agent-inject"):
            with self.subTest(name), pod.running():
                response = pod.request("tenure-agent-injector.prod.svc", "/mutate", review)["response"]
                patch = json.loads(base64.b64decode(response["patch"]))
                added = [step["value"] for step in patch if re.fullmatch(r"/spec/initContainers/\d+", step["path"])]
                self.assertEqual([one.get("restartPolicy") for one in added], [None, "Always"])
                has_ca = any(variable["name"] == "VAULT_CACERT_BYTES" for variable in added[1]["env"])
                self.assertEqual(has_ca, name not in ("external", "vault-helm"))
