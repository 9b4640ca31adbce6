"""Checks that a revocation deletes exactly the lease's objects, and that a failed one stays visible."""

import unittest
from typing import Any

from api_server import collection
from fixture import ALL_KINDS, EXISTING_ACCOUNT, GENERATED_ROLE, LAB, NAMESPACED_KINDS, Mount, RoleKind
from fixture import kubernetes
from foreign import ForeignObject
from launcher import wait_for
from proxy import Call, Response


class ForeignObjects(unittest.TestCase):
    def check_conflict(self, kind: RoleKind, conflicting_kind: str) -> None:
        foreign = []

        def take_the_name(call: Call) -> Response:
            if call.method == "POST" and call.body["kind"] == conflicting_kind:
                foreign.append(ForeignObject(call.path, call.body))
            return call.forward()

        mount = Mount(kind, intercept=take_the_name)
        status, response = mount.try_issue()
        self.assertGreaterEqual(status, 400)
        self.assertIn("409", str(response))

        wait_for("the lease to be removed", lambda: not mount.leases())
        self.assertEqual(mount.objects(), [])
        self.assertEqual([one.exists() for one in foreign], [True])

    def test_an_object_that_took_the_name_first_survives(self) -> None:
        for kind in ALL_KINDS:
            for conflicting_kind in kind.objects:
                with self.subTest(kind.name, conflict=conflicting_kind):
                    self.check_conflict(kind, conflicting_kind)

    def test_a_recreated_object_survives(self) -> None:
        for kind in ALL_KINDS:
            with self.subTest(kind.name):
                mount = Mount(kind)
                lease = mount.issue()
                foreign = []
                for object_kind, metadata in mount.objects():
                    path = collection(object_kind, LAB)
                    manifest = kubernetes().call("GET", f"{path}/{metadata['name']}")
                    kubernetes().call("DELETE", f"{path}/{metadata['name']}")
                    foreign.append(ForeignObject(path, manifest))

                mount.revoke(lease)
                self.assertEqual(mount.leases(), [])
                self.assertEqual([one.exists() for one in foreign], [True] * len(kind.objects))


class FailedRevocations(unittest.TestCase):
    def assert_revocation_fails(self, mount: Mount, lease: Any, cause: str) -> None:
        status, response = mount.try_revoke(lease)
        self.assertGreaterEqual(status, 400)
        self.assertIn(cause, str(response))
        self.assertEqual(len(mount.leases()), 1)

    def test_a_finalizer_keeps_the_lease_until_it_is_removed(self) -> None:
        for kind in EXISTING_ACCOUNT, GENERATED_ROLE:
            for blocked_kind in kind.objects:
                with self.subTest(blocked_kind):
                    mount = Mount(kind)
                    lease = mount.issue()
                    path = f"{collection(blocked_kind, LAB)}/{dict(mount.objects())[blocked_kind]['name']}"
                    kubernetes().call("PATCH", path, {"metadata": {"finalizers": ["example.com/hold"]}})

                    self.assert_revocation_fails(mount, lease, "finalizer")
                    self.assertEqual(mount.object_kinds(), [blocked_kind])

                    kubernetes().call("PATCH", path, {"metadata": {"finalizers": None}})
                    mount.revoke(lease)
                    self.assertEqual((mount.objects(), mount.leases()), ([], []))

    def test_a_rejected_token_keeps_the_lease_until_it_is_replaced(self) -> None:
        mount = Mount(GENERATED_ROLE)
        lease = mount.issue()
        mount.configure(service_account_jwt="no-longer-valid")

        self.assert_revocation_fails(mount, lease, "401")
        self.assertCountEqual(mount.object_kinds(), GENERATED_ROLE.objects)

        mount.configure()
        mount.revoke(lease)
        self.assertEqual((mount.objects(), mount.leases()), ([], []))


class NamespaceDeletion(unittest.TestCase):
    def wait_for_deletion(self, mount: Mount) -> None:
        path = f"sys/namespaces/{mount.tenant}"
        wait_for("the namespace's deletion", lambda: mount.node.send("GET", path).status == 404)
        self.assertEqual(mount.objects(), [])

    def test_deleting_a_tenure_namespace_deletes_its_objects(self) -> None:
        for kind in NAMESPACED_KINDS:
            with self.subTest(kind.name):
                mount = Mount(kind, in_tenant=True)
                mount.issue()

                mount.node.call("DELETE", f"sys/namespaces/{mount.tenant}")
                self.wait_for_deletion(mount)

    def test_a_rejected_token_can_be_replaced_during_the_deletion(self) -> None:
        statuses = []

        def record_status(call: Call) -> Response:
            response = call.forward()
            statuses.append(response[0])
            return response

        mount = Mount(GENERATED_ROLE, in_tenant=True, intercept=record_status)
        mount.issue()
        mount.configure(service_account_jwt="no-longer-valid")

        mount.node.call("DELETE", f"sys/namespaces/{mount.tenant}")
        wait_for("a rejected deletion", lambda: 401 in statuses)
        mount.configure()
        self.wait_for_deletion(mount)
