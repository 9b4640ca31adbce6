"""The servers that all tests share, and a mount of the engine for each case."""

import atexit
import contextlib
import itertools
import json
import os
import re
import tempfile
from dataclasses import dataclass, field
from functools import cache
from pathlib import Path
from typing import Any

from api_server import ApiServer
from launcher import TIMEOUT_SECONDS, check, wait_for
from nodes import Node
from proxy import Interceptor, start_proxy

BINARY = os.environ["TENURE_TEST_BINARY"]
ROOT = Path(__file__).resolve().parents[2]
GUIDE = (ROOT / "docs/secrets/kubernetes.md").read_text()
# The Kubernetes namespace of the tests. The guide has its own.
LAB = "lab"

CLEANUP = contextlib.ExitStack()
atexit.register(CLEANUP.close)
WORK = Path(CLEANUP.enter_context(tempfile.TemporaryDirectory(prefix="tenure-kubernetes-")))


@dataclass
class RoleKind:
    """A role of the engine whose tokens can list pods."""

    name: str
    fields: dict[str, Any]
    # The kinds of object that a lease creates, in order.
    objects: list[str]
    # The fields of a request for a token.
    request: dict[str, Any] = field(default_factory=dict)
    # Tenure's account in Kubernetes.
    account: str = "tenure"


RULES = json.dumps({"rules": [{"apiGroups": [""], "resources": ["pods"], "verbs": ["list"]}]})
EXISTING_ACCOUNT = RoleKind("existing account", {"service_account_name": "deployer"}, ["Secret"])
EXISTING_ROLE = RoleKind("existing role", {"kubernetes_role_name": "reader"}, ["ServiceAccount", "RoleBinding"])
GENERATED_ROLE = RoleKind("generated role", {"generated_role_rules": RULES}, ["ServiceAccount", "Role", "RoleBinding"])
CLUSTER_WIDE = RoleKind(
    "generated cluster-wide role",
    {"generated_role_rules": RULES, "kubernetes_role_type": "ClusterRole", "allowed_kubernetes_namespaces": "*"},
    ["ServiceAccount", "ClusterRole", "ClusterRoleBinding"],
    request={"cluster_role_binding": True},
    account="tenure-cluster-wide",
)
NAMESPACED_KINDS = [EXISTING_ACCOUNT, EXISTING_ROLE, GENERATED_ROLE]
ALL_KINDS = [*NAMESPACED_KINDS, CLUSTER_WIDE]


def start_node(name: str, **environment: str) -> Node:
    """Starts an active node, which a test can kill and restart."""
    node = Node(WORK, name, TIMEOUT_SECONDS, request_timeout=TIMEOUT_SECONDS)
    node.environment = environment
    CLEANUP.callback(node.stop, kill=True)

    node.start(Path(BINARY))
    node.activate()
    return node


@cache
def kubernetes() -> ApiServer:
    """Returns the API server. In LAB, the account `tenure` has only the permissions of the guide's setup."""
    api = ApiServer(WORK, CLEANUP)
    [setup] = re.findall(r"^kubectl apply -f - <<'YAML'\n(.*?)^YAML$", GUIDE, re.MULTILINE | re.DOTALL)
    api.apply(setup.replace("shop", LAB))
    api.apply(Path(__file__).with_name("accounts.yaml").read_text())
    return api


@cache
def shared_node() -> Node:
    """Returns a node whose environment names the API server, as in a pod."""
    port = str(kubernetes().port)
    return start_node("shared", KUBERNETES_SERVICE_HOST="127.0.0.1", KUBERNETES_SERVICE_PORT=port)


def token_of(lease: Any) -> str:
    return lease["data"]["service_account_token"]


def wait_for_status(token: str, status: int, namespace: str = LAB) -> None:
    """Waits until listing pods returns a status. Kubernetes caches both permissions and authentications."""
    wait_for(f"status {status} from Kubernetes", lambda: kubernetes().list_pods(token, namespace) == status, 45)


class Mount:
    """A new mount with one role, named `job`. The objects of its leases have the label `mount`."""

    numbers = itertools.count()

    def __init__(
        self, kind: RoleKind, *, node: Node | None = None, in_tenant: bool = False, intercept: Interceptor | None = None
    ) -> None:
        """`in_tenant` creates a Tenure namespace for the mount. `intercept` puts a proxy before Kubernetes."""
        api = kubernetes()
        self.kind = kind
        self.node = node or shared_node()
        self.name = f"kubernetes-{next(self.numbers)}"
        self.tenant = f"tenant-of-{self.name}" if in_tenant else None
        self.headers = {"X-Vault-Namespace": self.tenant} if in_tenant else {}
        self.config = {
            "kubernetes_host": start_proxy(api, intercept, CLEANUP) if intercept else api.url,
            "kubernetes_ca_cert": api.ca_certificate,
            "service_account_jwt": api.create_token("default", kind.account),
        }

        if in_tenant:
            self.node.call("POST", f"sys/namespaces/{self.tenant}", {})
        self.node.call("POST", f"sys/mounts/{self.name}", {"type": "kubernetes"}, headers=self.headers)
        self.configure()
        self.write_role(**kind.fields)

    def _send(self, method: str, path: str, body: Any = None) -> tuple[int, Any]:
        response = self.node.send(method, path, body, headers=self.headers)
        return response.status, response.json

    def request(self, method: str, path: str, body: Any = None) -> tuple[int, Any]:
        return self._send(method, f"{self.name}/{path}", body)

    def configure(self, **changes: Any) -> None:
        self.node.call("POST", f"{self.name}/config", self.config | changes, headers=self.headers)

    def write_role(self, **fields: Any) -> None:
        defaults = {"allowed_kubernetes_namespaces": LAB, "token_default_ttl": "1h", "extra_labels": {"mount": self.name}}
        self.node.call("POST", f"{self.name}/roles/job", defaults | self.kind.fields | fields, headers=self.headers)

    def try_issue(self, **fields: Any) -> tuple[int, Any]:
        return self.request("POST", "creds/job", {"kubernetes_namespace": LAB} | self.kind.request | fields)

    def issue(self, **fields: Any) -> Any:
        status, lease = self.try_issue(**fields)
        check(status == 200, f"failed to issue a token: {status} {lease}")
        return lease

    def try_revoke(self, lease: Any) -> tuple[int, Any]:
        return self._send("PUT", "sys/leases/revoke", {"lease_id": lease["lease_id"]})

    def revoke(self, lease: Any) -> None:
        status, response = self.try_revoke(lease)
        check(status < 300, f"failed to revoke the lease: {status} {response}")

    def leases(self) -> list[str]:
        status, response = self._send("LIST", f"sys/leases/lookup/{self.name}/creds/job")
        check(status in (200, 404), f"failed to list the leases: {status} {response}")
        return response["data"]["keys"] if status == 200 else []

    def objects(self) -> list[tuple[str, Any]]:
        """Returns the kind and metadata of the mount's objects in Kubernetes."""
        return kubernetes().find(f"mount={self.name}")

    def object_kinds(self) -> list[str]:
        return [kind for kind, _ in self.objects()]
