"""Checks what the chart renders, and which values it rejects."""

import shutil
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path

import yaml  # type: ignore[import-untyped]
from chart import CHART, ROOT, VARIANTS, Rejected, Resources, guide_values, helm, render, variant

# The validator has no schemas for these.
CUSTOM_KINDS = {"Certificate", "ServiceMonitor", "PrometheusRule", "Route"}

ROUTE = "global.openshift=true,server.route.enabled=true,server.route.host=a.example.com"
# Arguments of --set, and a pattern for the error.
REJECTED = [
    ("enabled=false", "parent chart"),
    ("server.replicas=3", "replicas"),
    ("server.dev.enabled=true", "server.dev.enabled"),
    ("server.ingress.enabled=true", "server.ingress.enabled"),
    ("server.readinessProbe.path=/v1/sys/health", "path"),
    ("server.enterpriseLicense.secretName=license", "enterpriseLicense"),
    ("server.ha.config=x", "config"),
    ("server.ha.raft.enabled=false", "server.ha.raft.enabled"),
    ("server.authDelegator.enabled=false,server.authDelegator.readNamespaces=true", "readNamespaces"),
    ("csi.enabled=true", "csi.enabled"),
    ("global.psp.enable=true", "global.psp.enable"),
    ("injector.metrics.enabled=true", "injector.metrics.enabled"),
    ("server.ha.enabled=true,server.standalone.enabled=true", "exactly one"),
    ("server.standalone.config=x", "server.standalone.enabled"),
    ("server.ha.raft.config=x", "health_address"),
    ("server.ha.raft.config=x,server.ha.raft.readConfirmation=quorum", "set read_confirmation"),
    ("server.ha.raft.config=x,server.ha.raft.stateCheck=report", "set state_check in"),
    ("server.ha.raft.config=x,server.ha.raft.stateCheckInterval=12h", "set state_check_interval"),
    ("server.ha.raft.stateCheck=false", "stateCheck"),
    ("server.ha.disruptionBudget.maxUnavailable=2", "quorum"),
    ("server.serviceAccount.serviceDiscovery.enabled=false", "server.service.active.enabled"),
    ("server.serviceAccount.create=false", "server.serviceAccount.name"),
    ("server.standalone.enabled=true,server.ha.replicas=5", "server.ha.enabled"),
    ("server.service.nodePort=30000", "server.service.type"),
    ("server.backups.schedules.a.interval=1h,server.backups.schedules.a.storage_type=local", "existingClaim"),
    ("server.backups.schedules.a.aws_secret_access_key=x", "aws_secret_access_key"),
    ("server.enabled=false", "externalVaultAddr"),
    ("tls.source=cert-manager", "issuerRef"),
    ("tls.certManager.issuerRef.name=ca", "tls.source"),
    ("injector.certs.caBundle=Y2E=", "secretName"),
    ("ui.enabled=true,ui.serviceNodePort=30000", "ui.serviceType"),
    ("ui.enabled=true,ui.loadBalancerSourceRanges={192.0.2.0/24}", "ui.serviceType"),
    ("ui.enabled=true,ui.targetPort=80", "targetPort"),
    ("ui.enabled=true,ui.servicetype=NodePort", "servicetype"),
    ("ui.enabled=true,server.extraConfig=ui = false", "ui = false"),
    ("server.route.enabled=true,server.route.host=a.example.com", "global.openshift"),
    ("global.openshift=true,server.route.enabled=true", "server.route.host"),
    (f"{ROUTE},global.tlsDisable=true", "must be edge"),
    (f"{ROUTE},server.route.tls.termination=edge", "must be edge"),
    (f"{ROUTE},server.service.active.enabled=false", "activeService"),
    ("server.seal.gcpckms.key_ring=ring", "server.seal.gcpckms needs crypto_key"),
    ("server.seal.azurekeyvault.key_name=key", "server.seal.azurekeyvault needs vault_name"),
    ("server.seal.azurekeyvault.client_secret=literal", "client_secret"),
    ("server.seal.awskms.kms_key_id=a,server.seal.azurekeyvault.vault_name=b,server.seal.azurekeyvault.key_name=c", "more than one seal"),
    ("server.workloadIdentity.azure.tenantId=tenant", "clientId"),
    ("server.workloadIdentity.aws.roleArn=a,server.serviceAccount.create=false,server.serviceAccount.name=b", "Annotate your own"),
    (r"server.workloadIdentity.aws.roleArn=a,server.serviceAccount.annotations.eks\.amazonaws\.com/role-arn=b", "both set"),
    ("server.image.repository=hashicorp/vault", "image of Tenure"),
    ("server.resources.limits.memory=512Mi", "requests.memory"),
    ("server.resources.limits.cpu=0.25", "requests.cpu"),
    (r"server.extraLabels.app\.kubernetes\.io/name=vault", "fullnameOverride"),
    ("server.ha.apiAddr=https://$(NODE):8200", r"refers to \$\(NODE\)"),
    ("server.ha.clusterAddr=https://$HOSTNAME:8201", r"refers to \$HOSTNAME"),
    ("server.extraEnvironmentVars.VAULT_CACERT=/own/ca.crt", "tls.source=secret"),
    ("server.extraEnvironmentVars.BAO_API_ADDR=https://own", "server.ha.apiAddr"),
    ("server.extraEnvironmentVars.VAULT_RAFT_PATH=/tmp", "dataStorage.mountPath"),
]


def strategy(resources: Resources) -> str:
    return str(resources["StatefulSet/tenure"]["spec"]["updateStrategy"]["type"])


class Rendering(unittest.TestCase):
    def test_the_server_can_be_allowed_to_read_namespaces(self) -> None:
        resources = render("--set", "server.authDelegator.readNamespaces=true")
        role, binding = (resources[name] for name in sorted(resources.keys() - render().keys()))

        self.assertEqual(role["rules"], [{"apiGroups": [""], "resources": ["namespaces"], "verbs": ["get"]}])
        self.assertEqual(binding["roleRef"]["name"], role["metadata"]["name"])
        self.assertEqual([subject["name"] for subject in binding["subjects"]], ["tenure"])

    def test_a_parent_chart_can_switch_the_chart_on_and_off(self) -> None:
        dependency = {"name": "tenure", "version": "*", "condition": "tenure.enabled"}
        parent = {"apiVersion": "v2", "name": "platform", "version": "1.0.0", "dependencies": [dependency]}

        with tempfile.TemporaryDirectory() as directory:
            shutil.copytree(CHART, Path(directory, "charts/tenure"))
            Path(directory, "Chart.yaml").write_text(yaml.safe_dump(parent))
            template = ("template", "platform", directory, "--kube-version=1.30.0", "--set")

            self.assertIn("kind: StatefulSet", helm(*template, "tenure.enabled=true"))
            self.assertNotIn("kind:", helm(*template, "tenure.enabled=false"))

    def test_the_home_directory_is_in_memory_unless_the_user_mounts_one(self) -> None:
        def home_volumes(*arguments):
            pod = render(*arguments)["StatefulSet/tenure"]["spec"]["template"]["spec"]
            names = [mount["name"] for mount in pod["containers"][0]["volumeMounts"] if mount["mountPath"].startswith("/home")]
            return [volume["emptyDir"].get("medium") for volume in pod["volumes"] if volume["name"] in names]

        self.assertEqual(home_volumes(), ["Memory"])

        volume = '--set-json=server.volumes=[{"name": "home", "emptyDir": {}}]'
        for path in ("/home", "/home/nonroot/"):
            mount = f"--set=server.volumeMounts[0].name=home,server.volumeMounts[0].mountPath={path}"
            self.assertEqual(home_volumes(volume, mount), [None])

    def test_variants_pass_lint_and_the_kubernetes_schemas(self) -> None:
        with tempfile.TemporaryDirectory() as directory:
            files = []
            for name, values in VARIANTS.items():
                helm("lint", "--strict", "--kube-version", "1.30.0", "--values", str(values), str(CHART))
                files.append(Path(directory, f"{name}.yaml"))
                built_in = (one for one in variant(name).values() if one["kind"] not in CUSTOM_KINDS)
                files[-1].write_text(yaml.safe_dump_all(built_in))
            validate = Path(sys.executable).with_name("kubernetes-validate")
            for release in ["1.30", "1.37"]:
                subprocess.run([validate, "--strict", "--quiet", "-k", release, *files], check=True)

    def test_plain_manifests_are_up_to_date(self) -> None:
        with tempfile.TemporaryDirectory() as directory:
            subprocess.run([ROOT / "deploy/helm/generate-manifests", directory], check=True)
            for path in Path(directory).rglob("*.yaml"):
                committed = ROOT / "deploy/kubernetes" / path.relative_to(directory)
                self.assertEqual(committed.read_text(), path.read_text(), "run deploy/helm/generate-manifests")

    def test_immutable_fields_never_change(self) -> None:
        """Kubernetes would refuse to upgrade an existing installation."""
        claim = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "10Gi"}}}
        expected = {
            "serviceName": "tenure-internal",
            "selector": {"matchLabels": {"app.kubernetes.io/name": "tenure"}},
            "podManagementPolicy": "Parallel",
            "volumeClaimTemplates": [
                {"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "data"}, "spec": claim}
            ],
        }
        spec = variant("default")["StatefulSet/tenure"]["spec"]
        self.assertEqual({key: spec[key] for key in expected}, expected)
        selector = variant("default")["Deployment/tenure-agent-injector"]["spec"]["selector"]
        self.assertEqual(selector, {"matchLabels": {"app.kubernetes.io/name": "tenure-agent-injector"}})

    def test_unsupported_values_are_rejected_by_name(self) -> None:
        for values, error in REJECTED:
            with self.subTest(values), self.assertRaisesRegex(Rejected, error):
                render("--set", values)

    def test_only_auto_unseal_rolls_the_pods(self) -> None:
        self.assertEqual(strategy(variant("default")), "OnDelete")
        self.assertEqual(strategy(variant("auto-unseal")), "RollingUpdate")
        # Its seal stanza is a comment.
        self.assertEqual(strategy(variant("vault-helm")), "OnDelete")
        migrating = 'server.extraConfig=seal "transit" {\n disabled = "true"\n}\nseal "static" {}'
        self.assertEqual(strategy(render("--set-literal", migrating)), "OnDelete")

    def test_a_new_configuration_changes_the_pods_but_scaling_does_not(self) -> None:
        def template(resources: Resources) -> object:
            return resources["StatefulSet/tenure"]["spec"]["template"]

        before = template(variant("default"))
        self.assertEqual(template(render("--set", "server.ha.replicas=5")), before)
        self.assertNotEqual(template(render("--set", "server.logLevel=debug")), before)

    def test_reads_can_be_confirmed_by_a_lease(self) -> None:
        resources = render("--set", "server.ha.raft.readConfirmation=lease")
        self.assertRegex(str(resources), r'storage "raft" \{[^}]*read_confirmation = "lease"')
        self.assertNotIn("read_confirmation", str(variant("default")))

    def test_state_checks_are_configured_on_voters_and_read_replicas(self) -> None:
        values = "server.ha.raft.stateCheck=off,server.ha.raft.stateCheckInterval=12h"
        resources = render("--set", values, "--set", "server.readReplicas.count=1")

        configs = [text for text in map(str, resources.values()) if 'storage "raft"' in text]
        self.assertEqual(len(configs), 2)
        for config in configs:
            self.assertRegex(config, r'storage "raft" \{[^}]*state_check = "off"')
            self.assertRegex(config, r'storage "raft" \{[^}]*state_check_interval = "12h"')

        self.assertNotIn("state_check", str(variant("default")))

    def test_the_injector_gets_an_external_ca_and_disabled_native_sidecars(self) -> None:
        values = "tls.secretName=external-ca,injector.agentDefaults.nativeSidecar=false"
        resources = render("--values", str(VARIANTS["external"]), "--set", values)
        spec = resources["Deployment/tenure-agent-injector"]["spec"]["template"]["spec"]
        self.assertIn({"name": "AGENT_INJECT_NATIVE_SIDECAR", "value": "false"}, spec["containers"][0]["env"])
        self.assertIn("external-ca", [volume["secret"]["secretName"] for volume in spec["volumes"]])

    def test_the_service_monitor_selects_every_pod_once(self) -> None:
        resources = variant("auto-unseal")
        monitor = resources["ServiceMonitor/tenure"]["spec"]
        labels = monitor["selector"]["matchLabels"].items()
        services = [one for one in resources.values() if one["kind"] == "Service"]
        [selected] = [one["spec"] for one in services if labels <= one["metadata"]["labels"].items()]
        self.assertTrue(selected["publishNotReadyAddresses"])
        self.assertEqual(selected["ports"][0]["name"], monitor["endpoints"][0]["port"])

    def test_the_alerts_are_included(self) -> None:
        alerts = yaml.safe_load((ROOT / "deploy/monitoring/alerts.yaml").read_text())
        *own, custom = variant("auto-unseal")["PrometheusRule/tenure"]["spec"]["groups"]
        up = 'up{namespace="prod", job="tenure"}'
        down = alerts["groups"][0]["rules"][0]
        down["expr"] = down["expr"].replace('up{job="tenure"}', f"{up} or absent({up})")
        self.assertIn("absent", down["expr"])
        self.assertEqual(own, alerts["groups"])
        self.assertEqual(custom["rules"][0]["alert"], "Custom")

    def test_cert_manager_issues_the_secrets_that_pods_mount(self) -> None:
        resources = variant("cert-manager")
        self.assertEqual([key for key in resources if key.startswith("Secret/")], [])
        for kind, name in [("StatefulSet", "tenure"), ("Deployment", "tenure-agent-injector")]:
            volumes = resources[f"{kind}/{name}"]["spec"]["template"]["spec"]["volumes"]
            [secret] = [one["secret"]["secretName"] for one in volumes if "secret" in one]
            certificate = resources[f"Certificate/{name}"]["spec"]
            self.assertEqual(certificate["secretName"], secret)
            self.assertIn(f"{name}.prod.svc", certificate["dnsNames"])
        webhook = resources["MutatingWebhookConfiguration/tenure-agent-injector-prod"]
        annotations = webhook["metadata"]["annotations"]
        self.assertEqual(annotations, {"cert-manager.io/inject-ca-from": "prod/tenure-agent-injector"})
        self.assertNotIn("caBundle", webhook["webhooks"][0]["clientConfig"])

    def test_values_in_the_guides_are_accepted(self) -> None:
        examples = guide_values()
        self.assertTrue(examples)
        for example in examples:
            with self.subTest(example), tempfile.NamedTemporaryFile("w") as values:
                yaml.safe_dump(example, values)
                values.flush()
                render("--values", values.name)
