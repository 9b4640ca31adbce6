"""Checks the permissions that the chart grants to the Kubernetes secrets engine."""

import json
import re
import unittest

import yaml  # type: ignore[import-untyped]
from chart import CHART, NAMESPACE, ROOT, Rejected, Resource, helm

TEMPLATE = "templates/server/kubernetes-secrets.yaml"


def grants(namespaces: list[str], *arguments: str, release_namespace: str = NAMESPACE) -> list[Resource]:
    """Returns the template's resources as a list, because those of different namespaces share a name."""
    value = f"server.kubernetesSecrets.namespaces={json.dumps(namespaces)}"
    output = helm("template", "tenure", str(CHART), "--namespace", release_namespace, "--set-json", value, *arguments)
    return [yaml.safe_load(document) for document in output.split("\n---\n") if TEMPLATE in document]


def rules_in_the_guide() -> list[Resource]:
    page = (ROOT / "docs/secrets/kubernetes.md").read_text()
    [manifests] = re.findall(r"^kubectl apply -f - <<'YAML'\n(.*?)^YAML$", page, re.M | re.S)
    [role] = [one for one in yaml.safe_load_all(manifests) if one["kind"] == "Role"]
    return list(role["rules"])


class KubernetesSecrets(unittest.TestCase):
    def test_each_namespace_gets_the_rules_of_the_guide(self) -> None:
        resources = grants(["shop", "123"], "--set", "server.serviceAccount.name=server")
        by_key = {(one["kind"], one["metadata"]["namespace"]): one for one in resources}
        self.assertEqual(len(resources), 4)

        for namespace in "shop", "123":
            role, binding = by_key["Role", namespace], by_key["RoleBinding", namespace]
            self.assertEqual(role["rules"], rules_in_the_guide())
            self.assertEqual(binding["roleRef"]["name"], role["metadata"]["name"])
            self.assertEqual(binding["subjects"], [{"kind": "ServiceAccount", "name": "server", "namespace": NAMESPACE}])

    def test_nothing_is_granted_without_namespaces_or_without_a_server(self) -> None:
        self.assertNotIn(TEMPLATE, helm("template", "tenure", str(CHART)))
        self.assertEqual(grants(["shop"], "--values", str(ROOT / "tests/helm/values/external.yaml")), [])

    def test_releases_in_different_namespaces_do_not_collide(self) -> None:
        resources = grants(["shop"], release_namespace="blue") + grants(["shop"], release_namespace="green")
        self.assertEqual(len({(one["kind"], one["metadata"]["name"]) for one in resources}), 4)

    def test_invalid_and_repeated_namespaces_are_rejected(self) -> None:
        for namespaces in ["*"], [""], ["Shop"], ["a.b"], ["shop-"], ["a" * 64], ["shop", "shop"]:
            with self.subTest(namespaces), self.assertRaisesRegex(Rejected, "kubernetesSecrets.namespaces"):
                grants(namespaces)
