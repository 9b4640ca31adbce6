"""Issues and revokes tokens of each kind of role."""

import base64
import json
import unittest
from dataclasses import replace

from api_server import TOKEN_SECONDS_MAX
from fixture import CLUSTER_WIDE, EXISTING_ACCOUNT, GENERATED_ROLE, LAB, NAMESPACED_KINDS, Mount, RoleKind
from fixture import kubernetes, token_of, wait_for_status
from launcher import wait_for

EXISTING_CLUSTER_ROLE = {"kubernetes_role_name": "cluster-reader", "kubernetes_role_type": "ClusterRole"}


def lifetime(token: str) -> int:
    claims = json.loads(base64.urlsafe_b64decode(token.split(".")[1] + "=="))
    return claims["exp"] - claims["iat"]


class Tokens(unittest.TestCase):
    def issue_and_revoke(self, mount: Mount, status_elsewhere: int = 403) -> str:
        """Checks a lease's objects and permissions, revokes it, and returns its token."""
        lease = mount.issue()
        self.assertEqual((lease["lease_duration"], lease["renewable"]), (3600, False))
        self.assertEqual(lease["data"]["service_account_namespace"], LAB)
        self.assertCountEqual(mount.object_kinds(), mount.kind.objects)
        wait_for_status(token_of(lease), 200)
        self.assertEqual(kubernetes().list_pods(token_of(lease), "default"), status_elsewhere)

        mount.revoke(lease)
        self.assertEqual((mount.objects(), mount.leases()), ([], []))
        return token_of(lease)

    def test_each_kind_of_role_in_the_root_and_in_a_tenure_namespace(self) -> None:
        other_token = kubernetes().create_token(LAB, "deployer")
        revoked = []
        for kind in NAMESPACED_KINDS:
            for in_tenant in False, True:
                with self.subTest(kind.name, in_tenant=in_tenant):
                    revoked.append(self.issue_and_revoke(Mount(kind, in_tenant=in_tenant)))

        for token in revoked:
            wait_for_status(token, 401)
        # This is the token's first use, so Kubernetes has no cached result for it.
        self.assertEqual(kubernetes().list_pods(other_token, LAB), 200)

    def test_revoking_one_token_of_an_account_leaves_its_other_lease(self) -> None:
        mount = Mount(EXISTING_ACCOUNT)
        revoked, other = mount.issue(), mount.issue()
        self.assertEqual(revoked["data"]["service_account_name"], "deployer")

        mount.revoke(revoked)
        wait_for_status(token_of(revoked), 401)
        self.assertEqual(kubernetes().list_pods(token_of(other), LAB), 200)

    def test_a_cluster_role_is_bound_in_one_namespace_by_default(self) -> None:
        existing = RoleKind("existing", EXISTING_CLUSTER_ROLE, ["ServiceAccount", "RoleBinding"])
        generated = replace(CLUSTER_WIDE, objects=["ServiceAccount", "ClusterRole", "RoleBinding"], request={})
        for kind in existing, generated:
            with self.subTest(kind.name):
                self.issue_and_revoke(Mount(kind))

    def test_cluster_role_binding_grants_all_namespaces(self) -> None:
        fields = EXISTING_CLUSTER_ROLE | {"allowed_kubernetes_namespaces": "*"}
        existing = replace(CLUSTER_WIDE, name="existing", fields=fields, objects=["ServiceAccount", "ClusterRoleBinding"])
        for kind in existing, CLUSTER_WIDE:
            with self.subTest(kind.name):
                self.issue_and_revoke(Mount(kind), status_elsewhere=200)

    def test_cluster_role_binding_needs_a_role_that_allows_all_namespaces(self) -> None:
        mount = Mount(CLUSTER_WIDE)
        mount.write_role(allowed_kubernetes_namespaces=LAB)

        status, response = mount.try_issue()
        self.assertEqual(status, 400)
        self.assertIn("cluster_role_binding", str(response))
        self.assertEqual(mount.objects(), [])

    def test_a_selector_follows_the_labels_of_a_namespace(self) -> None:
        mount = Mount(replace(GENERATED_ROLE, account=CLUSTER_WIDE.account))
        mount.write_role(allowed_kubernetes_namespaces=[], allowed_kubernetes_namespace_selector="matchLabels: {team: a}")

        kubernetes().kubectl("label", "namespace", LAB, "team=a")
        self.issue_and_revoke(mount)

        kubernetes().kubectl("label", "namespace", LAB, "team=b", "--overwrite")
        for namespace in LAB, "missing":
            status, response = mount.try_issue(kubernetes_namespace=namespace)
            self.assertEqual(status, 400)
            self.assertIn("does not match its selector", str(response))

    def test_a_short_lease_expires_before_its_token(self) -> None:
        mounts = [Mount(kind) for kind in NAMESPACED_KINDS]
        leases = [mount.issue(ttl="3s") for mount in mounts]

        for mount, lease in zip(mounts, leases):
            self.assertEqual((lease["lease_duration"], lifetime(token_of(lease))), (3, 600))
            wait_for("the lease to expire", lambda: not mount.leases())
            self.assertEqual(mount.objects(), [])
            wait_for_status(token_of(lease), 401)

    def test_a_token_that_kubernetes_shortens_has_a_shorter_lease(self) -> None:
        for unrevocable in False, True:
            with self.subTest(unrevocable=unrevocable):
                mount = Mount(EXISTING_ACCOUNT)
                mount.write_role(unrevocable=unrevocable)

                lease = mount.issue(ttl="24h")
                stored = mount.node.call("PUT", "sys/leases/lookup", {"lease_id": lease["lease_id"]})
                self.assertEqual(lifetime(token_of(lease)), TOKEN_SECONDS_MAX)
                for seconds in lease["lease_duration"], stored["data"]["ttl"]:
                    self.assertIn(seconds, range(TOKEN_SECONDS_MAX - 60, TOKEN_SECONDS_MAX + 1))
                self.assertIn(str(TOKEN_SECONDS_MAX), str(lease["warnings"]))

    def test_an_unrevocable_token_has_no_secret_and_outlives_its_lease(self) -> None:
        mount = Mount(EXISTING_ACCOUNT)
        mount.write_role(unrevocable=True)
        self.assertEqual(mount.try_issue(ttl="5m")[0], 400)

        lease = mount.issue()
        self.assertIn("unrevocable", str(lease["warnings"]))
        self.assertEqual(mount.objects(), [])

        mount.revoke(lease)
        self.assertEqual(kubernetes().list_pods(token_of(lease), LAB), 200)

    def test_a_wrapped_response_holds_the_token(self) -> None:
        for kind in NAMESPACED_KINDS:
            with self.subTest(kind.name):
                mount = Mount(kind)
                wrapped = mount.node.call("POST", f"{mount.name}/creds/job", {}, headers={"X-Vault-Wrap-TTL": "5m"})
                self.assertNotIn("service_account_token", str(wrapped))

                lease = mount.node.call("POST", "sys/wrapping/unwrap", {"token": wrapped["wrap_info"]["token"]})
                wait_for_status(token_of(lease), 200)
                mount.revoke(lease)
                self.assertEqual(mount.objects(), [])

    def test_objects_are_labelled_with_the_cluster_id(self) -> None:
        mount = Mount(GENERATED_ROLE)
        mount.issue()

        cluster_id = mount.node.call("GET", "sys/seal-status")["cluster_id"]
        labels = [metadata["labels"]["tenure.dev/cluster"] for _, metadata in mount.objects()]
        self.assertEqual(labels, [cluster_id] * 3)

    def test_the_root_uses_the_address_in_the_environment(self) -> None:
        mount = Mount(GENERATED_ROLE)
        mount.configure(kubernetes_host="")

        self.assertEqual(mount.request("GET", "config")[1]["data"]["kubernetes_host"], "")
        self.issue_and_revoke(mount)

    def test_the_check_of_the_environment_has_no_content_as_in_vault(self) -> None:
        self.assertEqual(Mount(GENERATED_ROLE).request("GET", "check"), (204, None))

    def test_a_tenure_namespace_cannot_use_the_environment(self) -> None:
        mount = Mount(GENERATED_ROLE, in_tenant=True)

        for status, response in mount.request("POST", "config", {"kubernetes_host": ""}), mount.request("GET", "check"):
            self.assertEqual(status, 400)
            self.assertIn("only the root namespace", str(response))
