"""Tests the seal methods, and the other calls that act on one node, against scripted servers."""

from __future__ import annotations

from grpc import StatusCode
from scripted import INVALID, LOGIN, SEALED, USER, ScriptedServer, ScriptedTest, Step, secret

import tenure
from tenure.v1 import audit_pb2, cluster_pb2, seal_pb2, secrets_pb2

STATUS = seal_pb2.GetSealStatusResponse(status=seal_pb2.SealStatus(sealed=True))
NOT_READY = (StatusCode.UNAVAILABLE, "NO_ACTIVE_NODE", "no")
NODE_METHODS = {
    seal_pb2: ("Init", "Unseal", "Seal"),
    cluster_pb2: ("Join", "GetMetrics"),
    audit_pb2: ("ListAuditDevices", "EnableAuditDevice", "DisableAuditDevice"),
}


class SealTest(ScriptedTest):
    def test_a_call_on_one_node_never_fails_over(self) -> None:
        for module, names in NODE_METHODS.items():
            scripts: dict[str, list[list[Step]]] = {
                name: [[NOT_READY], [INVALID]] for name in names
            }
            first = ScriptedServer(self, **scripts)
            client = self.client(first.address, ScriptedServer(self).address)

            for name in names:
                request = getattr(module, f"{name}Request")()
                with self.subTest(name), self.assertRaises(tenure.InvalidTokenError):
                    client.call(request, getattr(module, f"{name}Response"))

    def test_a_generic_call_on_one_node_never_fails_over(self) -> None:
        for path in ("sys/seal", "/sys/unseal/", "sys/audit/file", "sys/init"):
            first = ScriptedServer(self, Write=[[NOT_READY], [INVALID]])
            client = self.client(first.address, ScriptedServer(self).address)

            with self.subTest(path):
                self.assertRaises(tenure.InvalidTokenError, client.write, path, {})

    def test_calls_that_change_nothing_fail_over(self) -> None:
        server = ScriptedServer(
            self,
            Read=[[secrets_pb2.ReadResponse()]],
            Write=[[secrets_pb2.WriteResponse()]],
            GetSealStatus=[[STATUS]],
            HashAuditInput=[[audit_pb2.HashAuditInputResponse()]],
        )

        def client() -> tenure.Client:
            return self.client(self.dead_address(), server.address)

        for path in ("sys/health", "sys/seal-status", "/sys/init/"):
            client().read(path)
        client().write("sys/audit-hash/file", {"input": "a"})
        client().call(seal_pb2.GetSealStatusRequest(), seal_pb2.GetSealStatusResponse)
        client().call(audit_pb2.HashAuditInputRequest(), audit_pb2.HashAuditInputResponse)

    def test_seal_is_not_repeated_on_a_sealed_node(self) -> None:
        server = ScriptedServer(self, Seal=[[SEALED], [INVALID]], Write=[[SEALED], [INVALID]])
        client = self.client(server.address)

        self.assertRaises(tenure.UnavailableError, client.seal)
        self.assertRaises(tenure.UnavailableError, client.write, "sys/seal", {})

    def test_a_call_on_one_node_ignores_and_keeps_the_preferred_node(self) -> None:
        first = ScriptedServer(self, GetSecret=[[SEALED]], GetSealStatus=[[STATUS]])
        client = self.client(first.address, ScriptedServer(self, GetSecret=[[secret(1)]]).address)
        client.kv.get("a")

        self.assertTrue(client.seal_status().sealed)

        client.kv.get("a")
        self.assertEqual(len(first.requests["GetSecret"]), 1)

    def test_the_seal_status_does_not_wait_for_a_login(self) -> None:
        server = ScriptedServer(
            self,
            LoginUserpass=[[LOGIN], [INVALID]],
            GetSecret=[[INVALID]],
            GetSealStatus=[[STATUS]],
        )
        client = self.client(server.address).session(USER).client
        self.assertRaises(tenure.InvalidTokenError, client.kv.get, "a")

        self.assertTrue(client.seal_status().sealed)

    def test_shares_are_redacted_and_accepted_in_each_encoding(self) -> None:
        server = ScriptedServer(
            self,
            Init=[[seal_pb2.InitResponse(shares=[b"canary"], root_token="canary")]],
            Unseal=[[seal_pb2.UnsealResponse(status=STATUS.status)]],
        )
        client = self.client(server.address)

        keys = client.init(1, 1)
        self.assertNotRegex(repr(keys), f"canary|{b'canary'.hex()}")

        for share in (keys.shares[0], "Y2FuYXJ5\n", b"canary"):
            client.unseal(share)
            sent = seal_pb2.UnsealRequest.FromString(server.requests["Unseal"][-1])
            self.assertEqual(sent.share, b"canary")
        self.assertRaises(tenure.ConfigError, client.unseal, "not a share")
