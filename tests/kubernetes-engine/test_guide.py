"""Runs the guide's commands with the real kubectl, and uses the permissions that the Helm chart grants."""

import os
import subprocess
import unittest

from api_server import collection
from fixture import GUIDE, LAB, NAMESPACED_KINDS, ROOT, Mount, kubernetes, shared_node
from fixture import token_of, wait_for_status
from launcher import wait_for
from shell import Shell, script_of


class Guide(unittest.TestCase):
    def setUp(self) -> None:
        self.shell = Shell(self.id(), shared_node())

    def test_the_commands_of_the_guide(self) -> None:
        api = kubernetes()
        leftover = {"name": "left-by-a-restore", "labels": {"tenure.dev/expires": "1"}}
        api.call("POST", collection("ServiceAccount", LAB), {"metadata": leftover})

        done = self.shell.run(script_of(GUIDE))
        self.assertEqual(done.returncode, 0, done.stdout + done.stderr)

        get_pods = "kubectl --kubeconfig=job.yaml get pods"
        wait_for("the revoked kubeconfig to be rejected", lambda: "Unauthorized" in self.shell.run(get_pods).stderr, 45)
        self.assertEqual((self.shell.home / "job.yaml").stat().st_mode & 0o077, 0)

        # The cleanup command deletes only the objects of expired leases.
        self.assertEqual(api.find("tenure.dev/expires=1"), [])
        self.assertEqual(api.list_pods((self.shell.home / "kube-token").read_text(), "shop"), 200)

    def test_the_permissions_of_the_chart_are_sufficient(self) -> None:
        api = kubernetes()
        values = f"server.kubernetesSecrets.namespaces={{{LAB}}},server.authDelegator.readNamespaces=true"
        templates = ["serviceaccount", "tokenreview", "kubernetes-secrets"]
        command = [os.environ["TENURE_TEST_HELM"], "template", "tenure", ROOT / "deploy/helm/tenure", "--namespace=prod"]
        command += ["--set", values, *(f"--show-only=templates/server/{name}.yaml" for name in templates)]
        api.kubectl("create", "namespace", "prod")
        api.apply(subprocess.check_output(command, env={"KUBECONFIG": os.devnull}, text=True))
        selector = f'{{"matchLabels": {{"kubernetes.io/metadata.name": "{LAB}"}}}}'

        for kind in NAMESPACED_KINDS:
            with self.subTest(kind.name):
                mount = Mount(kind)
                mount.configure(service_account_jwt=api.create_token("prod", "tenure"))
                mount.write_role(allowed_kubernetes_namespaces=[], allowed_kubernetes_namespace_selector=selector)

                lease = mount.issue()
                wait_for_status(token_of(lease), 200)
                mount.revoke(lease)
                self.assertEqual(mount.objects(), [])
