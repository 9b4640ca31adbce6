"""Migrates a Kubernetes secrets engine, and checks when the copy may use the token of Tenure's pod.

No token is issued, so nothing connects to kubernetes_host.

Usage: kubernetes_engine.py TENURE_BINARY SOURCE SOURCE_BINARY
"""

import contextlib
import sys
import tempfile
from pathlib import Path
from typing import Any

import content
from command import Migrate, Report
from launcher import DevServer, dev_server
from main import compare_roles, data, same

CONFIG = "kubernetes/config"
RULES = 'rules:\n  - apiGroups: [""]\n    resources: [pods]\n    verbs: [get, list]\n'
CLUSTER_ROLE = {"kubernetes_role_name": "view", "kubernetes_role_type": "ClusterRole"}
ROLES: dict[str, dict[str, Any]] = {
    "kubernetes/roles/account": {
        "service_account_name": "deployer",
        "allowed_kubernetes_namespaces": ["shop", "billing"],
        "token_default_audiences": ["web"],
        "token_default_ttl": "15m",
        "token_max_ttl": "1h",
    },
    "kubernetes/roles/existing": {
        "kubernetes_role_name": "deploy",
        "allowed_kubernetes_namespaces": ["shop"],
        "name_template": "ci-{{random 20 | lowercase}}",
    },
    "kubernetes/roles/generated": {
        "generated_role_rules": RULES,
        "allowed_kubernetes_namespace_selector": '{"matchLabels": {"team": "shop"}}',
        "extra_labels": {"team": "shop"},
        "extra_annotations": {"example.com/owner": "Shop, Inc."},
    },
    "kubernetes/roles/limited": {**CLUSTER_ROLE, "allowed_kubernetes_namespaces": ["shop"]},
    "kubernetes/roles/unlimited": {**CLUSTER_ROLE, "allowed_kubernetes_namespaces": ["*"]},
}


def generate_ca(server: DevServer) -> str:
    server.call("POST", "sys/mounts/pki", {"type": "pki"})
    root = server.call("POST", "pki/root/generate/internal", {"common_name": "Root", "key_type": "ec"})
    server.call("DELETE", "sys/mounts/pki")
    return str(root["data"]["certificate"])


def write_source(source: DevServer) -> None:
    source.call("POST", "sys/policies/acl/read-only", {"policy": content.READ_ONLY})
    source.call("POST", "sys/mounts/kubernetes", {"type": "kubernetes"})
    config = {
        "kubernetes_host": content.UNUSED_URL,
        "kubernetes_ca_cert": generate_ca(source),
        "service_account_jwt": content.MARKER,
        "disable_local_ca_jwt": False,
    }
    for path, body in {CONFIG: config, **ROLES}.items():
        source.call("POST", path, body)


def change_config(source: DevServer, **fields: str) -> None:
    """Sends all fields, because Vault and OpenBao replace the configuration."""
    kept = {name: data(source, CONFIG)[name] for name in ("kubernetes_host", "kubernetes_ca_cert")}
    source.call("POST", CONFIG, {**kept, "service_account_jwt": content.MARKER, **fields})


def check_findings(report: Report, kind: str) -> None:
    same(report.paths("not_copied", "service_account_jwt"), {CONFIG})

    # A Tenure source already behaves like the copy.
    for words, role in (("to a Secret", "account"), ("cluster_role_binding", "limited")):
        same(report.paths("differs", words), set() if kind == "tenure" else {f"kubernetes/roles/{role}"}, words)


def check_config(source: DevServer, target: DevServer, *, disables_pod_token: bool, has_token: bool) -> None:
    own = {"disable_local_ca_jwt": disables_pod_token, "service_account_jwt_set": has_token}
    same(data(target, CONFIG), data(source, CONFIG) | own, CONFIG)


def check_reruns_change_nothing(migrate: Migrate, target: DevServer) -> None:
    before = [data(target, path) for path in (CONFIG, *ROLES)]

    for flags in ((), ("-overwrite",)):
        report = migrate.run(*flags)
        same((report.total("created"), report.total("updated")), (0, 0), str(flags))
        same(report.paths("differs", "stays that way"), set())
        same([data(target, path) for path in (CONFIG, *ROLES)], before, str(flags))


def check_conflict(migrate: Migrate, source: DevServer, target: DevServer) -> None:
    """Changes the source's CA after the operator has edited the copy. Overwriting keeps those edits."""
    before = data(target, CONFIG)
    change_config(source, kubernetes_ca_cert=generate_ca(source))
    same(migrate.run(status=2).paths("failed", "Conflict"), {CONFIG})
    same(data(target, CONFIG), before)

    same(migrate.run("-overwrite").total("updated"), 1)
    check_config(source, target, disables_pod_token=False, has_token=True)


def check_new_host(migrate: Migrate, source: DevServer, target: DevServer) -> None:
    before = data(target, CONFIG)
    change_config(source, kubernetes_host=f"{content.UNUSED_URL}/other")
    source.call("POST", "kubernetes/roles/account", {"allowed_kubernetes_namespaces": ["shop"]})
    same(migrate.run("-dry-run").total("updated"), 2)
    same(data(target, CONFIG), before)

    same(migrate.run().total("updated"), 2)
    compare_roles(source, target, list(ROLES))
    check_config(source, target, disables_pod_token=True, has_token=False)


def main(binary: str, kind: str, source_binary: str) -> None:
    with contextlib.ExitStack() as stack:
        home = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="tenure-migrate-")))
        for name in ("source", "target"):
            (home / name).mkdir()
        source = stack.enter_context(dev_server(source_binary, home / "source"))
        target = stack.enter_context(dev_server(binary, home / "target"))

        write_source(source)
        token = source.call("POST", "auth/token/create", {"policies": ["read-only"]})["auth"]["client_token"]
        migrate = Migrate(binary, home, source, token, target)

        planned = migrate.run("-dry-run")
        check_findings(planned, kind)
        assert "kubernetes/" not in data(target, "sys/mounts")

        report = migrate.run()
        check_findings(report, kind)
        same([each.document["counts"]["roles"]["created"] for each in (planned, report)], [len(ROLES)] * 2)
        compare_roles(source, target, list(ROLES))
        check_config(source, target, disables_pod_token=True, has_token=False)
        check_reruns_change_nothing(migrate, target)

        target.call("POST", CONFIG, {"disable_local_ca_jwt": False, "service_account_jwt": content.MARKER})
        check_reruns_change_nothing(migrate, target)

        check_conflict(migrate, source, target)
        check_new_host(migrate, source, target)
        check_reruns_change_nothing(migrate, target)

    print(f"ok   {kind}: Kubernetes configuration and roles")


if __name__ == "__main__":
    main(*sys.argv[1:])
