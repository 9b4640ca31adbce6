"""Runs etcd and a Kubernetes API server with RBAC on loopback, without nodes or controllers."""

import contextlib
import http.client
import json
import os
import secrets
import ssl
import subprocess
from pathlib import Path
from typing import Any

from launcher import TIMEOUT_SECONDS, check, free_ports, spawn, wait_until_up

TOKEN_SECONDS_MAX = 7200
RBAC = "/apis/rbac.authorization.k8s.io/v1"
# The kinds of object that the engine creates, with their API prefixes.
KINDS = {
    "Secret": "/api/v1",
    "ServiceAccount": "/api/v1",
    "Role": RBAC,
    "RoleBinding": RBAC,
    "ClusterRole": RBAC,
    "ClusterRoleBinding": RBAC,
}


def collection(kind: str, namespace: str | None = None) -> str:
    """Returns the API path of the objects of a kind."""
    scope = f"/namespaces/{namespace}" if namespace and not kind.startswith("Cluster") else ""
    return f"{KINDS[kind]}{scope}/{kind.lower()}s"


def create_certificates(directory: Path) -> None:
    """Writes ca.crt, and server.crt for 127.0.0.1, each with its key."""
    request = ["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes"]
    options = {
        "ca": ["-addext", "keyUsage=critical,keyCertSign"],
        "server": ["-CA", "ca.crt", "-CAkey", "ca.key", "-addext", "subjectAltName=IP:127.0.0.1"]
        + ["-addext", "basicConstraints=critical,CA:FALSE"],
    }
    for name, extra in options.items():
        files = ["-subj", f"/CN={name}", "-keyout", f"{name}.key", "-out", f"{name}.crt"]
        subprocess.run(request + files + extra, cwd=directory, check=True, capture_output=True)


class ApiServer:
    """Sends requests as a cluster administrator, unless a method takes another token."""

    def __init__(self, directory: Path, cleanup: contextlib.ExitStack) -> None:
        self.directory = directory
        self.port, etcd_port, peer_port = free_ports(3)
        self.url = f"https://127.0.0.1:{self.port}"
        self.admin_token = secrets.token_hex()
        self.kubeconfig = directory / "kubeconfig"

        create_certificates(directory)
        self.ca_certificate = (directory / "ca.crt").read_text()
        self.tls = ssl.create_default_context(cadata=self.ca_certificate)
        (directory / "users.csv").write_text(f"{self.admin_token},admin,admin,system:masters\n")
        self._write_kubeconfig()

        etcd_url, peer_url = f"http://127.0.0.1:{etcd_port}", f"http://127.0.0.1:{peer_port}"
        etcd = [
            os.environ["TENURE_TEST_ETCD"],
            "--unsafe-no-fsync",
            f"--listen-client-urls={etcd_url}",
            f"--advertise-client-urls={etcd_url}",
            f"--listen-peer-urls={peer_url}",
            f"--initial-advertise-peer-urls={peer_url}",
            f"--initial-cluster=default={peer_url}",
        ]
        api_server = [
            os.environ["TENURE_TEST_API_SERVER"],
            f"--etcd-servers={etcd_url}",
            "--bind-address=127.0.0.1",
            f"--secure-port={self.port}",
            # The reconciler rejects a loopback address.
            "--advertise-address=127.0.0.1",
            "--endpoint-reconciler-type=none",
            "--tls-cert-file=server.crt",
            "--tls-private-key-file=server.key",
            "--authorization-mode=RBAC",
            "--token-auth-file=users.csv",
            "--service-account-issuer=https://kubernetes.test",
            "--service-account-key-file=server.crt",
            "--service-account-signing-key-file=server.key",
            f"--service-account-max-token-expiration={TOKEN_SECONDS_MAX}s",
        ]

        log = directory / "kubernetes.log"
        for command in etcd, api_server:
            process = cleanup.enter_context(spawn(command, log, {}, cwd=directory))
            cleanup.callback(process.kill)
        wait_until_up(process, log, self._is_ready)

    def _write_kubeconfig(self) -> None:
        cluster = {"server": self.url, "certificate-authority": str(self.directory / "ca.crt")}
        config = {
            "apiVersion": "v1",
            "kind": "Config",
            "clusters": [{"name": "test", "cluster": cluster}],
            "users": [{"name": "admin", "user": {"token": self.admin_token}}],
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "admin"}}],
            "current-context": "test",
        }
        self.kubeconfig.write_text(json.dumps(config))

    def _is_ready(self) -> bool:
        with contextlib.suppress(OSError):
            return all(self.request("GET", path)[0] == 200 for path in ("/readyz", "/api/v1/namespaces/default"))
        return False

    def request(self, method: str, path: str, body: Any = None, token: str | None = None) -> tuple[int, Any]:
        """Returns the status and the JSON body, or None if the body is not JSON."""
        headers = {
            "Authorization": f"Bearer {token or self.admin_token}",
            "Content-Type": "application/merge-patch+json" if method == "PATCH" else "application/json",
        }
        connection = http.client.HTTPSConnection("127.0.0.1", self.port, timeout=TIMEOUT_SECONDS, context=self.tls)
        with contextlib.closing(connection):
            connection.request(method, path, None if body is None else json.dumps(body), headers)
            response = connection.getresponse()
            text = response.read()
            return response.status, json.loads(text) if text.startswith(b"{") else None

    def call(self, method: str, path: str, body: Any = None) -> Any:
        """Returns the body of a request that must succeed."""
        status, response = self.request(method, path, body)
        check(status < 300, f"{method} {path}: {status} {response}")
        return response

    def kubectl(self, *arguments: str, stdin: str = "") -> str:
        """Returns the output of a command that must succeed."""
        environment = {"HOME": str(self.directory), "KUBECONFIG": str(self.kubeconfig)}
        command = [os.environ["TENURE_TEST_KUBECTL"], *arguments]
        done = subprocess.run(command, input=stdin, env=environment, capture_output=True, text=True, check=False)
        check(done.returncode == 0, f"kubectl {arguments}: {done.stderr}")
        return done.stdout

    def apply(self, manifests: str) -> None:
        self.kubectl("apply", "--validate=false", "--filename=-", stdin=manifests)

    def create_token(self, namespace: str, account: str) -> str:
        path = f"{collection('ServiceAccount', namespace)}/{account}/token"
        return self.call("POST", path, {"spec": {"expirationSeconds": 3600}})["status"]["token"]

    def list_pods(self, token: str, namespace: str) -> int:
        """Returns the status of listing pods with a token."""
        return self.request("GET", f"/api/v1/namespaces/{namespace}/pods", token=token)[0]

    def find(self, selector: str) -> list[tuple[str, Any]]:
        """Returns the kind and metadata of each object that matches a label selector."""
        return [
            (kind, item["metadata"])
            for kind in KINDS
            for item in self.call("GET", f"{collection(kind)}?labelSelector={selector}")["items"]
        ]
