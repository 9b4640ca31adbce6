"""Checks that values written for vault-helm either take effect or are rejected."""

import json
import unittest
from typing import Any

from chart import Rejected, Resources, render, variant

CONFIG = """
listener "tcp" {
  address         = "[::]:8200"
  cluster_address = "[::]:8201"
  health_address  = "[::]:8202"
  tls_cert_file   = "/etc/tenure/tls/tls.crt"
  tls_key_file    = "/etc/tenure/tls/tls.key"
}
storage "raft" {
  path    = "/var/lib/tenure/data"
  node_id = "HOSTNAME"
}
telemetry { prometheus_address = "[::]:9200" }
service_registration "kubernetes" {}
"""


def render_values(**values: Any) -> Resources:
    return render(*(f"--set-json={key}={json.dumps(value)}" for key, value in values.items()))


def with_config(config: str, **server: Any) -> dict[str, Any]:
    return {"ha": {"raft": {"config": config}}, **server}


class VaultHelm(unittest.TestCase):
    def test_a_configuration_must_fit_the_pod(self) -> None:
        monitored = {"serviceMonitor": {"enabled": True}}
        render_values(server=with_config(CONFIG), serverTelemetry=monitored)
        for old, new, error in [
            ("prometheus_address", "prometheus_retention_time", "prometheus_address"),
            ("[::]:9200", ":9200", "prometheus_address"),
            ("[::]:9200", "127.0.0.1:9200", "prometheus_address"),
            ("[::]:8200", "127.0.0.1:8200", "for the Services"),
            ("[::]:8201", "[::]:8301", "cluster_address"),
            ("[::]:8202", "localhost:8202", "health_address"),
            ("[::]:8201", "POD_IP:8201", "contains POD_IP"),
            ("/etc/tenure/tls/tls.crt", "/vault/userconfig/own/tls.crt", "tls_cert_file"),
            ("/etc/tenure/tls/tls.key", "/vault/userconfig/own/tls.key", "tls_key_file"),
        ]:
            with self.subTest(new), self.assertRaisesRegex(Rejected, error):
                render_values(server=with_config(CONFIG.replace(old, new)), serverTelemetry=monitored)

    def test_the_certificate_can_come_from_another_mount_of_its_secret(self) -> None:
        config = CONFIG.replace("/etc/tenure/tls", "/vault/userconfig/own")
        mounts: list[dict[str, Any]] = [
            {"extraVolumes": [{"type": "secret", "name": "own"}]},
            {
                "volumes": [{"name": "mine", "secret": {"secretName": "own"}}],
                "volumeMounts": [{"name": "mine", "mountPath": "/vault/userconfig/own/"}],
            },
        ]
        for mount in mounts:
            render_values(server=with_config(config, **mount), tls={"source": "secret", "secretName": "own"})
            with self.assertRaisesRegex(Rejected, "tls_cert_file"):
                render_values(server=with_config(config, **mount), tls={"source": "secret"})

    def test_a_transit_seal_can_use_the_client_variables(self) -> None:
        variables = {"VAULT_SEAL_TYPE": "transit", "VAULT_ADDR": "https://unsealer", "VAULT_CACERT": "/ca.crt"}
        pod = render_values(server={"extraEnvironmentVars": variables})["StatefulSet/tenure"]["spec"]["template"]
        self.assertIn({"name": "VAULT_CACERT", "value": "/ca.crt"}, pod["spec"]["containers"][0]["env"])

    def test_the_default_anti_affinity_of_vault_helm_selects_the_pods(self) -> None:
        for workload in ["StatefulSet/tenure", "Deployment/tenure-agent-injector"]:
            pod = variant("vault-helm")[workload]["spec"]["template"]
            [term] = pod["spec"]["affinity"]["podAntiAffinity"]["requiredDuringSchedulingIgnoredDuringExecution"]
            self.assertLessEqual(term["labelSelector"]["matchLabels"].items(), pod["metadata"]["labels"].items())

    def test_a_selector_that_misses_the_pods_is_rejected(self) -> None:
        def expression(key: str, operator: str, *values: str) -> dict[str, Any]:
            return {"matchExpressions": [{"key": key, "operator": operator, "values": values}]}

        for selector, is_accepted in [
            ({"matchLabels": {"app.kubernetes.io/name": "vault"}}, False),
            (expression("component", "In", "server", "webhook"), True),
            (expression("app.kubernetes.io/instance", "NotIn", "tenure"), False),
            # Rules about other applications, and labels that Kubernetes adds.
            ({"matchLabels": {"app": "ci-runner"}}, True),
            (expression("statefulset.kubernetes.io/pod-name", "Exists"), True),
            (None, False),
        ]:
            term = {"topologyKey": "kubernetes.io/hostname", "labelSelector": selector}
            preferred = {"preferredDuringSchedulingIgnoredDuringExecution": [{"weight": 1, "podAffinityTerm": term}]}
            cases: list[tuple[str, str, Any]] = [
                ("server", "affinity", {"podAntiAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": [term]}}),
                ("injector", "affinity", {"podAntiAffinity": preferred}),
                ("server", "topologySpreadConstraints", [term]),
            ]
            for part, key, value in cases:
                with self.subTest(f"{part}.{key}: {selector}"):
                    if is_accepted:
                        render_values(**{part: {key: value}})
                        continue
                    with self.assertRaisesRegex(Rejected, f"{part}.{key}"):
                        render_values(**{part: {key: value}})

    def test_a_term_may_miss_the_pods_if_another_rule_spreads_them(self) -> None:
        def rule(labels: dict[str, str]) -> dict[str, Any]:
            return {"topologyKey": "kubernetes.io/hostname", "labelSelector": {"matchLabels": labels}}

        vault = rule({"app.kubernetes.io/name": "vault"})
        pod = rule({"statefulset.kubernetes.io/pod-name": "tenure-1"})
        spread = {**rule({"component": "server"}), "maxSkew": 1, "whenUnsatisfiable": "DoNotSchedule"}
        for terms, constraints in [([vault], [spread]), ([vault, pod], [])]:
            affinity = {"podAntiAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": terms}}
            render_values(server={"affinity": affinity, "topologySpreadConstraints": constraints})

    def test_one_component_may_avoid_the_other(self) -> None:
        for part, other in [("injector", "tenure"), ("server", "tenure-agent-injector")]:
            selector = {"matchLabels": {"app.kubernetes.io/name": other}}
            terms = [{"topologyKey": "kubernetes.io/hostname", "labelSelector": selector}]
            affinity = {"podAntiAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": terms}}
            self.assertIn("StatefulSet/tenure", render_values(**{part: {"affinity": affinity}}))

    def test_the_default_memory_limit_rises_to_the_request(self) -> None:
        for name, limit in [("vault-helm", "2Gi"), ("one-node", "1Gi")]:
            [container, *_] = variant(name)["StatefulSet/tenure"]["spec"]["template"]["spec"]["containers"]
            self.assertEqual(container["resources"]["limits"], {"memory": limit})
