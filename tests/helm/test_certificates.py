"""Upgrades a release against a mock API server, which serves the resources of the last rendering."""

import json
import re
import tempfile
import threading
import unittest
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from subprocess import run

from chart import Rejected, Resources, notes, render, secret_text

SECRETS = ["tenure-tls", "tenure-agent-injector-tls"]
# The resources that the chart looks up: API version and kind, by plural name.
KINDS = {"secrets": ("v1", "Secret"), "configmaps": ("v1", "ConfigMap"), "statefulsets": ("apps/v1", "StatefulSet")}
DISCOVERY = {
    f"/{'apis' if '/' in version else 'api'}/{version}": {
        "kind": "APIResourceList",
        "groupVersion": version,
        "resources": [{"name": plural, "kind": kind, "namespaced": True, "verbs": ["get"]} for plural, (its, kind) in KINDS.items() if its == version],
    }
    for version, _ in KINDS.values()
}


class Certificates(unittest.TestCase):
    def setUp(self) -> None:
        self.installed: Resources = {}
        test = self

        class Handler(BaseHTTPRequestHandler):
            def do_GET(self) -> None:
                path = self.path.split("?")[0]
                *_, plural, name = path.split("/")
                body = test.installed.get(f"{KINDS[plural][1]}/{name}") if plural in KINDS else DISCOVERY.get(path)
                self.send_response(200 if body else 404)
                self.send_header("Content-Type", "application/json")
                self.end_headers()
                self.wfile.write(json.dumps(body or {}).encode())

            def log_message(self, *_: object) -> None:
                pass

        server = HTTPServer(("127.0.0.1", 0), Handler)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        self.addCleanup(server.server_close)
        self.addCleanup(server.shutdown)
        self.directory = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.kubeconfig = self.directory / "kubeconfig"
        self.kubeconfig.touch(0o600)
        config = {
            "clusters": [{"name": "mock", "cluster": {"server": f"http://127.0.0.1:{server.server_port}"}}],
            "contexts": [{"name": "mock", "context": {"cluster": "mock"}}],
            "current-context": "mock",
        }
        self.kubeconfig.write_text(json.dumps(config))
        self.first = self.upgrade()

    def upgrade(self, *values: str) -> Resources:
        arguments = [f"--set={value}" for value in values]
        self.installed = render("--dry-run=server", *arguments, kubeconfig=str(self.kubeconfig))
        return self.installed

    def trusts(self, client: Resources, server: Resources) -> bool:
        """Returns whether the CAs of one release verify the certificates of another."""
        bundle = self.directory / "ca.crt"
        bundle.write_text(client["ConfigMap/tenure-ca"]["data"]["ca.crt"])
        verify = ["openssl", "verify", "-CAfile", str(bundle)]
        leaves = [secret_text(server, name, "tls.crt").encode() for name in SECRETS]
        return all(run(verify, input=leaf, capture_output=True, check=False).returncode == 0 for leaf in leaves)

    def test_an_upgrade_changes_nothing(self) -> None:
        self.assertEqual(self.upgrade(), self.first)

    def test_an_upgrade_cannot_remove_a_majority_of_the_nodes(self) -> None:
        self.upgrade("server.ha.replicas=5")
        self.upgrade("server.ha.replicas=3")
        with self.assertRaisesRegex(Rejected, "from 3 nodes to 1 would lose the quorum"):
            self.upgrade("server.standalone.enabled=true")

    def test_adding_read_replicas_renews_the_certificate_under_the_same_ca(self) -> None:
        def covers(resources: Resources, host: str) -> bool:
            leaf = secret_text(resources, "tenure-tls", "tls.crt")
            done = run(["openssl", "x509", "-noout", "-checkhost", host], input=leaf, capture_output=True, text=True, check=False)
            return "does match" in done.stdout

        added = self.upgrade("server.readReplicas.count=1")
        for host in ["tenure-replica.prod.svc", "tenure-replica-0.tenure-replica-internal.prod.svc"]:
            self.assertEqual((covers(self.first, host), covers(added, host)), (False, True), host)
        self.assertTrue(self.trusts(self.first, added))
        self.assertEqual(self.upgrade("server.readReplicas.count=9")["Secret/tenure-tls"], added["Secret/tenure-tls"])

    def test_read_replicas_scale_freely_and_the_notes_name_the_affected_pods(self) -> None:
        self.upgrade("server.readReplicas.count=2")
        for count, pattern, expected in [(4, r"replica-(\d) -- tenure operator unseal", "23"), (1, r"remove-peer tenure-replica-(\d)", "1"), (0, r"remove-peer tenure-replica-(\d)", "01")]:
            text = notes("--is-upgrade", "--dry-run=server", f"--set=server.readReplicas.count={count}", kubeconfig=str(self.kubeconfig))
            self.assertEqual(re.findall(pattern, text), list(expected))
        # Replicas do not make up for voters.
        with self.assertRaisesRegex(Rejected, "from 3 nodes to 1 would lose the quorum"):
            self.upgrade("server.ha.replicas=1,server.readReplicas.count=4")

    def test_self_initialization_is_not_added_to_a_cluster_that_may_be_lost(self) -> None:
        seal, self_init = "server.seal.awskms.kms_key_id=key", "server.selfInit.enabled=true,server.selfInit.recoveryKeys.waive=true"
        for resource, evidence in [("StatefulSet/tenure", {"status": {"readyReplicas": 1}}), ("ConfigMap/tenure-claim", {"data": {"consumed": "true"}})]:
            self.upgrade(seal)
            with self.assertRaisesRegex(Rejected, "could found a second cluster"):
                self.upgrade(seal, self_init)
            self.installed[resource] |= evidence
            self.upgrade(seal, self_init)
        # An upgrade can still repair a first install that is blocked.
        self.upgrade(seal, self_init)

    def test_a_new_name_or_old_age_renews_the_certificate_under_the_same_ca(self) -> None:
        named = self.upgrade("tls.extraDnsNames={secrets.example.com}")
        named["Secret/tenure-tls"]["metadata"]["annotations"]["tenure.dev/renew-after"] = "1"
        renewed = self.upgrade("tls.extraDnsNames={secrets.example.com}")
        leaves = {secret_text(one, "tenure-tls", "tls.crt") for one in [self.first, named, renewed]}
        self.assertEqual(len(leaves), 3)
        self.assertTrue(self.trusts(self.first, renewed))

    def test_each_step_of_a_rotation_works_with_the_previous_one(self) -> None:
        before = self.first
        for authorities in ["ca-1,ca-2", "ca-2,ca-1", "ca-2"]:
            after = self.upgrade(f"tls.generated.authorities={{{authorities}}}")
            self.assertTrue(self.trusts(before, after) and self.trusts(after, before), authorities)
            before = after
        self.assertFalse(self.trusts(before, self.first))
        self.assertEqual(sorted(before["Secret/tenure-ca-keys"]["data"]), ["ca-2.crt", "ca-2.key"])

    def test_a_rotation_cannot_skip_a_step(self) -> None:
        with self.assertRaisesRegex(Rejected, "no client trusts it"):
            self.upgrade("tls.generated.authorities={ca-2,ca-1}")
        self.upgrade("tls.generated.authorities={ca-1,ca-2}")
        with self.assertRaisesRegex(Rejected, "must include ca-1"):
            self.upgrade("tls.generated.authorities={ca-2}")

    def test_a_provided_certificate_is_never_replaced(self) -> None:
        del self.installed["Secret/tenure-tls"]["metadata"]["annotations"]
        with self.assertRaisesRegex(Rejected, "tls.source=secret"):
            self.upgrade()
