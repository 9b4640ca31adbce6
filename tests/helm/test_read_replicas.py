"""Checks that read replicas are part of the cluster, but are never taken for voters."""

import unittest

from chart import VARIANTS, Rejected, Resource, Resources, notes, render, variant

TWO = "server.readReplicas.count=2"
# Arguments of --set in addition to TWO, and a pattern for the error.
REJECTED = [
    ("server.readReplicas.count=-1", "count"),
    ("server.dev.enabled=true", "server.dev.enabled"),
    ("server.standalone.enabled=true", "readReplicas needs server.ha.enabled"),
    ("server.ha.raft.config=x", "readReplicas cannot be combined with server.ha.raft.config"),
    ("global.externalVaultAddr=https://example.com", "readReplicas needs server.enabled"),
    (f"fullnameOverride={'a' * 45}", "at most 44 characters"),
    ('server.extraConfig=self_init { founder = "tenure-replica-0" }', "cannot initialize"),
    ("server.readReplicas.auditStorage.size=1Gi", "needs server.auditStorage.enabled"),
    ("server.readReplicas.dataStorage.mountPath=/data", "mountPath"),
    ("server.readReplicas.service.nodePort=30000", "NodePort or LoadBalancer"),
    ("server.readReplicas.service.loadBalancerSourceRanges={192.0.2.0/24}", "type=LoadBalancer"),
    ("server.readReplicas.resources.limits.memory=512Mi", "readReplicas.resources.requests.memory"),
    (r"server.readReplicas.extraLabels.app\.kubernetes\.io/name=tenure", "readReplicas.extraLabels"),
    (r"server.readReplicas.topologySpreadConstraints[0].labelSelector.matchLabels.app\.kubernetes\.io/name=tenure", "selects the pods"),
]
VOTERS, REPLICAS = "tenure", "tenure-replica"


def pod(resources: Resources, name: str) -> Resource:
    return dict(resources[f"StatefulSet/{name}"]["spec"]["template"])


def selected(resources: Resources, selector: Resource) -> set[str]:
    """Returns the StatefulSets whose pods a label selector matches."""

    def matches(labels: Resource) -> bool:
        terms = selector.get("matchExpressions", [])
        in_terms = all((labels.get(term["key"]) in term["values"]) == (term["operator"] == "In") for term in terms)
        return in_terms and selector.get("matchLabels", {}).items() <= labels.items()

    return {name for name in (VOTERS, REPLICAS) if matches({**pod(resources, name)["metadata"]["labels"], "vault-active": "false"})}


class ReadReplicas(unittest.TestCase):
    def test_there_are_none_by_default(self) -> None:
        self.assertNotIn(REPLICAS, str(variant("default")))

    def test_adding_replicas_does_not_change_the_voters(self) -> None:
        for name in ["default", "auto-unseal", "unattended"]:
            before, after = variant(name), render("--values", str(VARIANTS[name]), "--set", TWO)
            changed = {key.split("/")[0] for key in before if before[key] != after[key]}
            generated = {"Secret", "ConfigMap"} if "ConfigMap/tenure-ca" in before else {"Certificate"}
            self.assertEqual(changed, {"NetworkPolicy", "Role", "MutatingWebhookConfiguration", *generated})
            self.assertEqual(after["ConfigMap/tenure-config"], before["ConfigMap/tenure-config"])

    def test_scaling_restarts_no_replica(self) -> None:
        scaled = render("--set", "server.readReplicas.count=9,server.ha.replicas=5")
        self.assertEqual(pod(scaled, REPLICAS), pod(render("--set", TWO), REPLICAS))
        self.assertEqual(scaled["StatefulSet/tenure-replica"]["spec"]["replicas"], 9)
        self.assertIn("tenure-replica-8", scaled["Role/tenure-discovery"]["rules"][0]["resourceNames"])

    def test_each_selector_matches_only_its_own_group(self) -> None:
        for resources in [variant("read-replicas"), render("--set", TWO)]:
            for key, resource in resources.items():
                if resource["kind"] not in ("Service", "StatefulSet", "PodDisruptionBudget") or key.endswith(("injector", "active")):
                    continue
                selector = resource["spec"]["selector"]
                selector = {"matchLabels": selector} if resource["kind"] == "Service" else selector
                self.assertEqual(selected(resources, selector), {REPLICAS if REPLICAS in key else VOTERS}, key)
            spec = pod(resources, VOTERS)["spec"]
            terms = spec["affinity"]["podAntiAffinity"]["requiredDuringSchedulingIgnoredDuringExecution"]
            for rule in terms + spec["topologySpreadConstraints"]:
                self.assertEqual(selected(resources, rule["labelSelector"]), {VOTERS})

    def test_the_network_policy_and_the_webhook_treat_both_groups_alike(self) -> None:
        resources = variant("read-replicas")
        policy = resources["NetworkPolicy/tenure"]["spec"]
        [peers] = [rule["from"][0] for rule in policy["ingress"] if rule["ports"] == [{"port": "peers"}]]
        for rule in [policy, peers, policy["egress"][0]["to"][0]]:
            self.assertEqual(selected(resources, rule["podSelector"]), {VOTERS, REPLICAS})
        [webhook] = resources["MutatingWebhookConfiguration/tenure-agent-injector-prod"]["webhooks"]
        self.assertEqual(selected(resources, webhook["objectSelector"]), set())

    def test_both_groups_are_scraped_once_as_one_job(self) -> None:
        resources = variant("read-replicas")
        monitor = resources["ServiceMonitor/tenure"]["spec"]
        labels = monitor["selector"]["matchLabels"].items()
        services = [one for one in resources.values() if one["kind"] == "Service" and labels <= one["metadata"]["labels"].items()]
        scraped = [name for one in services for name in selected(resources, {"matchLabels": one["spec"]["selector"]})]
        self.assertCountEqual(scraped, [VOTERS, REPLICAS])
        self.assertEqual({one["metadata"]["labels"][monitor["jobLabel"]] for one in services}, {"tenure"})

    def test_replicas_join_the_voters_and_never_found_a_cluster(self) -> None:
        resources = variant("read-replicas")

        def settings(name: str) -> list[str]:
            [volume] = [one for one in pod(resources, name)["spec"]["volumes"] if one["name"] == "config"]
            lines = resources[f"ConfigMap/{volume['configMap']['name']}"]["data"]["tenure.hcl"].splitlines()
            return [line.strip() for line in lines if not line.strip().startswith("#")]

        self.assertCountEqual(settings(REPLICAS), [*settings(VOTERS), "retry_join_as_non_voter = true"])
        self.assertIn('founder = "tenure-0"', settings(REPLICAS))
        self.assertNotIn(REPLICAS, str(settings(REPLICAS)))

    def test_replicas_advertise_their_own_dns_names(self) -> None:
        resources = variant("read-replicas")
        self.assertEqual(resources["StatefulSet/tenure-replica"]["spec"]["serviceName"], "tenure-replica-internal")
        self.assertTrue(resources["Service/tenure-replica-internal"]["spec"]["publishNotReadyAddresses"])
        variables = {one["name"]: one.get("value") for one in pod(resources, REPLICAS)["spec"]["containers"][0]["env"]}
        self.assertEqual(variables["TENURE_CLUSTER_ADDR"], "https://$(HOSTNAME).tenure-replica-internal:8201")
        self.assertEqual(variables["TENURE_API_ADDR"], "https://$(POD_NAME).tenure-replica-internal.$(POD_NAMESPACE).svc:8200")

    def test_replicas_inherit_the_values_that_they_do_not_override(self) -> None:
        resources = variant("read-replicas")
        own, voters = pod(resources, REPLICAS), pod(resources, VOTERS)["spec"]
        spec = own["spec"]
        self.assertLessEqual({"team": "security", "tier": "reads", "component": "replica"}.items(), own["metadata"]["labels"].items())
        self.assertEqual(spec["nodeSelector"], {"topology.kubernetes.io/region": "us-east-1"})
        self.assertNotIn("tolerations", spec)
        self.assertEqual(spec["priorityClassName"], "secrets")
        self.assertEqual(spec["affinity"]["nodeAffinity"], voters["affinity"]["nodeAffinity"])
        self.assertEqual(list(spec["affinity"]["podAntiAffinity"]), ["preferredDuringSchedulingIgnoredDuringExecution"])
        self.assertEqual(spec["containers"][0]["resources"], {"requests": {"cpu": "500m", "memory": "2Gi"}, "limits": {"memory": "2Gi"}})
        self.assertEqual(spec["volumes"][1:], [one for one in voters["volumes"][1:] if one["name"] != "backups"])
        stateful_set = resources["StatefulSet/tenure-replica"]["spec"]
        claims = [(one["spec"].get("storageClassName"), one["spec"]["resources"]["requests"]["storage"]) for one in stateful_set["volumeClaimTemplates"]]
        self.assertEqual(claims, [("east", "20Gi"), (None, "1Gi")])
        self.assertEqual(stateful_set["persistentVolumeClaimRetentionPolicy"], {"whenDeleted": "Retain", "whenScaled": "Delete"})
        without_overrides = render("--values", str(VARIANTS["read-replicas"]), "--set", "server.readReplicas.count=0")
        self.assertEqual(resources["StatefulSet/tenure"], without_overrides["StatefulSet/tenure"])
        self.assertNotIn("affinity", pod(render("--set", TWO, "--set-json", "server.readReplicas.affinity={}"), REPLICAS)["spec"])

    def test_cert_manager_covers_the_replicas(self) -> None:
        names = render("--values", str(VARIANTS["cert-manager"]), "--set", TWO)["Certificate/tenure"]["spec"]["dnsNames"]
        self.assertLessEqual({"tenure-replica.prod.svc", "*.tenure-replica-internal.prod.svc"}, set(names))

    def test_the_notes_warn_about_settings_that_the_chart_cannot_adapt(self) -> None:
        self.assertNotIn("WARNING", notes("--values", str(VARIANTS["read-replicas"])))
        self.assertIn("covers tenure-replica.prod.svc", notes("--set", f"{TWO},tls.source=secret"))
        by_release = r"server.topologySpreadConstraints[0].labelSelector.matchLabels.app\.kubernetes\.io/instance=tenure"
        self.assertIn("also selects the read replicas", notes("--set", f"{TWO},{by_release}"))

    def test_combinations_that_cannot_work_are_rejected(self) -> None:
        for values, error in REJECTED:
            with self.subTest(values), self.assertRaisesRegex(Rejected, error):
                render("--set", f"{TWO},{values}")
