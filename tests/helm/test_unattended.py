"""Checks the resources for self-initialization, cloud seals, OpenShift and the console."""

import json
import unittest

import yaml  # type: ignore[import-untyped]
from chart import CHART, VARIANTS, Rejected, Resource, Resources, helm, render, variant

UNATTENDED = ("--values", str(VARIANTS["unattended"]))
SEAL = "server.seal.awskms.kms_key_id=key"
SELF_INIT = f"{SEAL},server.selfInit.enabled=true"
WAIVED = f"{SELF_INIT},server.selfInit.recoveryKeys.waive=true"
KEYS = "server.selfInit.recoveryKeys.pgpKeys"
TWO_KEYS = f"{SELF_INIT},{KEYS}.a={'A' * 64},{KEYS}.b={'B' * 64}"
FILE = r"server.apply.files.a\.hcl=# empty"

# Arguments of --set, and a pattern for the error.
REJECTED = [
    ("server.selfInit.enabled=true,server.selfInit.recoveryKeys.waive=true", "needs auto-unseal"),
    ("server.selfInit.recoveryKeys.waive=true", "needs server.selfInit.enabled"),
    (f"{WAIVED},server.apply.job.enabled=false", "nobody could log in"),
    (SELF_INIT, "pgpKeys, or recoveryKeys.waive"),
    (f"{TWO_KEYS},server.selfInit.recoveryKeys.waive=true", "cannot be combined"),
    (TWO_KEYS, "threshold must be from 2 to 2"),
    (f"{TWO_KEYS},server.selfInit.recoveryKeys.threshold=1", "threshold must be from 2 to 2"),
    (f"{TWO_KEYS},server.selfInit.recoveryKeys.threshold=3", "threshold must be from 2 to 2"),
    (f"{SELF_INIT},{KEYS}.a=keybase:a,server.selfInit.recoveryKeys.threshold=1", "must be a PGP public key"),
    (f"{WAIVED},server.claim.enabled=false", "server.claim.enabled"),
    (f"{WAIVED},server.authDelegator.enabled=false", "server.authDelegator.enabled"),
    (f"{WAIVED},server.service.publishNotReadyAddresses=true", "publishNotReadyAddresses"),
    (f"{WAIVED},server.serviceAccount.name=tenure-apply", "account of server.apply.job"),
    (f"{WAIVED},global.externalVaultAddr=https://other", "server.selfInit needs server.enabled"),
    (f"{WAIVED},server.apply.job.prune=true", "whole configuration"),
    (r"server.apply.files.a\.txt=x", "must end in .hcl or .json"),
    (r"server.apply.files.a\.hcl.b=x", "must be a string"),
    (r"server.apply.files.helm-chart\.hcl=x", "reserved"),
    (f"{FILE},server.apply.job.enabled=false", "need server.selfInit.enabled or"),
    (f"{FILE},server.apply.job.delete={{old}}", "needs server.apply.job.prune"),
    (f"{FILE},server.apply.job.waitSeconds=1200", "activeDeadlineSeconds"),
    (f"{FILE},server.apply.secrets={{../tls}}", "secrets"),
]


def pod(resources: Resources, workload: str = "StatefulSet/tenure") -> Resource:
    return dict(resources[workload]["spec"]["template"])


def config(resources: Resources) -> str:
    return str(resources["ConfigMap/tenure-config"]["data"]["tenure.hcl"])


class Unattended(unittest.TestCase):
    def test_invalid_combinations_are_rejected(self) -> None:
        for values, error in REJECTED:
            with self.subTest(values), self.assertRaisesRegex(Rejected, error):
                render("--set", values)

    def test_a_custom_configuration_must_list_every_pod(self) -> None:
        generated = config(variant("default"))
        render("--set", WAIVED, "--set-literal", f"server.ha.raft.config={generated}")
        with self.assertRaisesRegex(Rejected, "retry_join stanza for every pod"):
            render("--set", f"{WAIVED},server.ha.replicas=5", "--set-literal", f"server.ha.raft.config={generated}")

    def test_the_claim_is_retained_and_rendered_without_data(self) -> None:
        resources = variant("unattended")
        claim = resources["ConfigMap/tenure-claim"]
        self.assertEqual(sorted(claim), ["apiVersion", "kind", "metadata"])
        annotations = claim["metadata"]["annotations"]
        self.assertEqual(annotations["helm.sh/resource-policy"], "keep")
        self.assertLessEqual({"Prune=false", "Delete=false"}, set(annotations["argocd.argoproj.io/sync-options"].split(",")))
        rule = {"apiGroups": [""], "resources": ["configmaps"], "verbs": ["get", "patch"], "resourceNames": ["tenure-claim"]}
        self.assertEqual(resources["Role/tenure-claim"]["rules"], [rule])

    def test_clusters_with_auto_unseal_record_the_claim(self) -> None:
        no_rbac = "server.standalone.enabled=true,server.authDelegator.enabled=false"
        for values, records in [
            ("server.logLevel=info", False),
            ("server.claim.enabled=true", True),
            (SEAL, True),
            ("server.extraEnvironmentVars.VAULT_SEAL_TYPE=awskms", True),
            (f"{SEAL},server.claim.enabled=false", False),
            (f"{SEAL},{no_rbac}", False),
        ]:
            with self.subTest(values):
                resources = render("--set", values)
                variables = pod(resources)["spec"]["containers"][0]["env"]
                self.assertEqual({"name": "TENURE_K8S_CLAIM", "value": "tenure-claim"} in variables, records)
                self.assertEqual("ConfigMap/tenure-claim" in resources, records)
                # The last release would reject this stanza.
                self.assertNotIn("self_init", config(resources))

    def test_files_are_not_rendered_as_templates(self) -> None:
        files = variant("unattended")["ConfigMap/tenure-apply"]["data"]
        given = yaml.safe_load(VARIANTS["unattended"].read_text())["server"]["apply"]["files"]
        self.assertEqual(files["main.hcl"], given["main.hcl"])
        self.assertEqual(json.loads(files["mounts.json"]), given["mounts.json"])

    def test_changed_files_and_scaling_restart_no_pod(self) -> None:
        changed = render(*UNATTENDED, "--set", f"{FILE},server.ha.replicas=5")
        self.assertEqual(pod(changed), pod(variant("unattended")))

    def test_the_job_can_reach_the_servers_but_is_not_one_of_them(self) -> None:
        resources = variant("unattended")
        job = pod(resources, "Job/tenure-apply")
        labels = job["metadata"]["labels"].items()
        sources = [source for rule in resources["NetworkPolicy/tenure"]["spec"]["ingress"] for source in rule["from"]]
        self.assertTrue(any(one["podSelector"]["matchLabels"].items() <= labels for one in sources if "podSelector" in one))
        self.assertFalse(resources["Service/tenure"]["spec"]["selector"].items() <= labels)
        [certificate] = [one["secret"] for one in job["spec"]["volumes"] if one["name"] == "ca"]
        self.assertEqual([item["key"] for item in certificate["items"]], ["ca.crt"])

    def test_the_job_follows_an_install_only_if_it_can_log_in(self) -> None:
        for values, hooks in [(WAIVED, "post-install,post-upgrade,post-rollback"), (FILE, "post-upgrade,post-rollback")]:
            self.assertEqual(render("--set", values)["Job/tenure-apply"]["metadata"]["annotations"]["helm.sh/hook"], hooks)

    def test_rendering_is_stable_without_generated_certificates(self) -> None:
        supplied = "tls.source=secret,tls.certManager.issuerRef=null,injector.certs.secretName=own,injector.certs.caBundle=Y2E="
        for options in [(), ("--set", supplied)]:
            command = ("template", "tenure", str(CHART), "--kube-version", "1.30.0", *UNATTENDED, *options)
            with self.subTest(options):
                self.assertEqual(len({helm(*command) for _ in range(3)} | {helm(*command, "--is-upgrade")}), 1)


class Platforms(unittest.TestCase):
    def test_openshift_assigns_every_id(self) -> None:
        resources = variant("unattended")
        for workload in ["StatefulSet/tenure", "Deployment/tenure-agent-injector", "Job/tenure-apply"]:
            with self.subTest(workload):
                self.assertNotRegex(json.dumps(resources[workload]), "runAsUser|runAsGroup|fsGroup")
                self.assertTrue(pod(resources, workload)["spec"]["securityContext"]["runAsNonRoot"])
        variables = pod(resources, "Deployment/tenure-agent-injector")["spec"]["containers"][0]["env"]
        self.assertIn({"name": "AGENT_INJECT_SET_SECURITY_CONTEXT", "value": "false"}, variables)

    def test_the_route_reaches_a_port_with_a_certificate_for_its_host(self) -> None:
        resources = variant("unattended")
        route = resources["Route/tenure"]["spec"]
        self.assertEqual((route["to"]["name"], route["tls"]), ("tenure-active", {"termination": "passthrough"}))
        self.assertEqual(resources["Service/tenure-active"]["spec"]["ports"][0]["name"], route["port"]["targetPort"])
        self.assertIn(route["host"], resources["Certificate/tenure"]["spec"]["dnsNames"])

    def test_a_reencrypting_route_trusts_the_generated_ca(self) -> None:
        route = "server.route.enabled=true,server.route.host=a.example.com,server.route.tls.termination=reencrypt"
        resources = render("--set", f"global.openshift=true,{route}")
        trusted = resources["Route/tenure"]["spec"]["tls"]["destinationCACertificate"]
        self.assertEqual(trusted.strip(), resources["ConfigMap/tenure-ca"]["data"]["ca.crt"].strip())

    def test_the_console_has_a_service_and_is_enabled_once(self) -> None:
        resources = variant("unattended")
        service = resources["Service/tenure-ui"]["spec"]
        self.assertEqual(service["selector"]["vault-active"], "true")
        self.assertEqual(service["ports"], [{"name": "https", "port": 443, "targetPort": "grpc"}])
        self.assertEqual(service["loadBalancerSourceRanges"], ["192.0.2.0/24"])
        self.assertIn("tenure-ui.prod.svc", resources["Certificate/tenure"]["spec"]["dnsNames"])
        for enabled in [resources, render("--set", "ui.enabled=true,server.extraConfig=ui = true")]:
            self.assertEqual(config(enabled).splitlines().count("ui = true"), 1)
        self.assertNotIn("publishNotReadyAddresses", service)
        self.assertTrue(render("--set", "ui.enabled=true")["Service/tenure-ui"]["spec"]["publishNotReadyAddresses"])
        exposed = render("--set", "ui.enabled=true,ui.serviceType=LoadBalancer")
        self.assertNotIn("publishNotReadyAddresses", exposed["Service/tenure-ui"]["spec"])
        self.assertNotIn("Service/tenure-ui", variant("vault-helm"))

    def test_workload_identity_marks_the_account_and_the_pods(self) -> None:
        for values, annotation, label in [
            ("aws.roleArn=id", "eks.amazonaws.com/role-arn", None),
            ("gcp.serviceAccount=id", "iam.gke.io/gcp-service-account", None),
            ("azure.clientId=id", "azure.workload.identity/client-id", "true"),
        ]:
            with self.subTest(values):
                resources = render("--set", f"server.workloadIdentity.{values},server.serviceAccount.annotations.own=kept")
                self.assertEqual(resources["ServiceAccount/tenure"]["metadata"]["annotations"], {annotation: "id", "own": "kept"})
                self.assertEqual(pod(resources)["metadata"]["labels"].get("azure.workload.identity/use"), label)
