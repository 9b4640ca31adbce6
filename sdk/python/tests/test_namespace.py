"""Tests namespaces against scripted servers, and against the node of `test_server`."""

from __future__ import annotations

import asyncio
import os
from collections.abc import Callable
from unittest import mock

from grpc import StatusCode
from scripted import INVALID, LOGIN, LOST, USER, ScriptedServer, ScriptedTest, Step, changes, secret
from support import TIMEOUT_S, create_pki, error_of, eventually

import tenure
import tenure.aio
from tenure.v1 import namespace_pb2, seal_pb2, secrets_pb2

CHECK = "CheckNamespaceSupport"
SHOP: list[Step] = [namespace_pb2.CheckNamespaceSupportResponse(namespace_path="shop/")]
DROPPED: list[Step] = [namespace_pb2.CheckNamespaceSupportResponse()]


class SupportCheckTest(ScriptedTest):
    def server(self, *checks: list[Step]) -> ScriptedServer:
        return ScriptedServer(
            self,
            CheckNamespaceSupport=list(checks),
            GetSecret=[[secret(1)]],
            Write=[[secrets_pb2.WriteResponse()]],
            LoginUserpass=[[LOGIN]],
            Watch=[[changes("a", 1, True), LOST]],
            Unseal=[[seal_pb2.UnsealResponse(status=seal_pb2.SealStatus())]],
        )

    def shop(self, *servers: ScriptedServer) -> tenure.Client:
        return self.client(*(server.address for server in servers)).with_namespace("shop")

    def assert_nothing_is_sent(self, check: list[Step]) -> None:
        server = self.server(check)
        client = self.shop(server)
        calls: dict[str, Callable[[], object]] = {
            "GetSecret": lambda: client.kv.get("a"),
            "Write": lambda: asyncio.run(tenure.aio.Client._sharing(client).write("sys/mounts/a")),
            "LoginUserpass": lambda: client.session(USER),
            "Watch": lambda: next(client.kv.watch("a")),
        }

        for method, call in calls.items():
            with self.assertRaises(tenure.NamespaceUnsupportedError) as raised:
                call()
            self.assertFalse(raised.exception.maybe_applied)
            self.assertEqual(server.requests[method], [])

    def test_nothing_is_sent_if_the_check_is_rejected(self) -> None:
        self.assert_nothing_is_sent([(StatusCode.UNIMPLEMENTED, "UNKNOWN_METHOD", "no")])
        self.assert_nothing_is_sent([(StatusCode.NOT_FOUND, "NO_NAMESPACE", "no")])
        self.assert_nothing_is_sent([(StatusCode.FAILED_PRECONDITION, "VERSION", "no")])
        self.assert_nothing_is_sent([INVALID])

    def test_nothing_is_sent_if_a_proxy_drops_the_namespace(self) -> None:
        self.assert_nothing_is_sent(DROPPED)

    def test_each_address_is_checked_once_and_without_a_token(self) -> None:
        proxied = self.server(DROPPED)
        server = self.server([LOST], SHOP)
        client = self.shop(proxied, server).with_token("token")

        client.kv.get("a")
        client.kv.get("a")
        client.write("kv/a")
        next(client.kv.watch("a"))
        client.with_namespace("root").kv.get("a")

        self.assertEqual(server.tokens[CHECK], ["", ""])
        self.assertEqual(server.namespaces["GetSecret"], ["shop/", "shop/", ""])
        self.assertEqual(proxied.requests["GetSecret"], [])

    def test_a_failed_check_does_not_make_a_login_unsafe_to_send(self) -> None:
        server = self.server([LOST], SHOP)

        self.shop(server).login(USER)

        self.assertEqual(server.namespaces["LoginUserpass"], ["shop/"])

    def test_a_failed_check_is_not_remembered(self) -> None:
        client = self.shop(self.server(DROPPED, SHOP))

        self.assertRaises(tenure.NamespaceUnsupportedError, client.kv.get, "a")
        client.kv.get("a")

    def test_a_check_does_not_cover_another_namespace(self) -> None:
        server = self.server(SHOP)
        client = self.shop(server)
        client.kv.get("a")

        bank = client.with_namespace("bank")
        self.assertRaises(tenure.NamespaceUnsupportedError, bank.kv.get, "a")

        self.assertEqual(server.namespaces["GetSecret"], ["shop/"])

    def test_calls_on_the_node_ignore_the_namespace(self) -> None:
        server = self.server(DROPPED)

        self.shop(server).call(seal_pb2.UnsealRequest(), seal_pb2.UnsealResponse)

        self.assertEqual(server.namespaces["Unseal"], [""])

    def test_a_write_is_retried_after_a_namespace_changed(self) -> None:
        server = self.server(DROPPED)
        server.scripts["Write"].insert(0, [(StatusCode.ABORTED, "NAMESPACE_CHANGED", "no")])

        self.client(server.address).write("shop/kv/a")

        self.assertEqual(len(server.requests["Write"]), 2)


def create_namespace(parent: tenure.Client, name: str) -> tenure.Client:
    """Returns a client for a new child, which has kv and the administrator `USER`."""
    request = namespace_pb2.WriteNamespaceRequest(name=name)
    created = parent.call(request, namespace_pb2.WriteNamespaceResponse)
    child = parent.with_namespace(created.namespace.path)

    child.write("sys/mounts/secret", {"type": "kv-v2"})
    child.kv.put("owner", {"name": name})
    policy = 'path "*" { capabilities = ["create", "read", "update"] }'
    child.write("sys/policies/acl/admin", {"policy": policy})
    child.write("sys/auth/userpass", {"type": "userpass"})
    child.write("auth/userpass/users/ann", {"password": "canary", "token_policies": "admin"})
    return child


class ParentLogin:
    def login(self, client: tenure.Client) -> tenure.TokenInfo:
        return client.with_namespace("parent").login(USER)


class NamespaceServerTest(ScriptedTest):
    def setUp(self) -> None:
        self.root = self.enter(tenure.Client.from_env().with_timeout(TIMEOUT_S))

    def test_calls_stay_in_their_namespace(self) -> None:
        eu = create_namespace(create_namespace(self.root, "calls"), "eu")
        unknown = self.root.with_namespace("unknown")

        self.assertEqual(eu.kv.get("owner").data, {"name": "eu"})
        self.assertRaises(tenure.NotFoundError, self.root.kv.get, "owner")
        self.assertRaises(tenure.PermissionDeniedError, unknown.kv.get, "owner")

    def test_a_system_path_can_start_with_a_namespace(self) -> None:
        child = create_namespace(self.root, "prefix")

        self.root.write("prefix/sys/mounts/other", {"type": "kv"})

        self.assertEqual(child.read("sys/mounts/other").data["type"], "kv")

    def test_a_session_stays_in_its_namespace_until_that_is_deleted(self) -> None:
        team = create_namespace(self.root, "team")
        create_pki(team, "pki")
        team.patch("pki/roles/orders", {"generate_lease": True})
        session = team.session(USER)
        handle = session.track_secret("owner")

        team.write("sys/leases/revoke-prefix/auth/userpass")
        team.kv.put("owner", {"name": "next"})
        eventually(lambda: handle.current().version == 2)

        accessor = session.client.lookup_self().accessor
        outside = session.client.with_namespace("root").kv
        self.assertRaises(tenure.InvalidTokenError, outside.get, "owner")
        self.assertRaises(tenure.InvalidTokenError, next, outside.watch("owner"))
        self.assertEqual(session.client.lookup_self().accessor, accessor)

        certificates = session.tls_source("orders", "a.svc.internal").certificates
        self.root.delete("sys/namespaces/team")
        eventually(lambda: error_of(handle.current, tenure.TenureError))
        eventually(lambda: error_of(certificates.current, tenure.ExpiredError))

    def test_a_session_can_log_in_to_a_parent(self) -> None:
        child = create_namespace(create_namespace(self.root, "parent"), "child")

        session = child.session(ParentLogin())

        self.assertEqual(session.client.renew_self(3600).ttl, 3600)
        self.assertEqual(session.track_secret("owner").current().data, {"name": "child"})

        create_pki(child, "pki")
        child.patch("pki/roles/orders", {"generate_lease": True})
        certificates = session.tls_source("orders", "a.svc.internal").certificates

        self.root.delete("parent/sys/namespaces/child")
        eventually(lambda: error_of(certificates.current, tenure.ExpiredError))

    def test_a_revoked_lease_of_a_mount_in_a_child_is_replaced(self) -> None:
        outer = create_namespace(self.root, "outer")
        inner = create_namespace(outer, "inner")
        create_pki(inner, "pki")
        inner.patch("pki/roles/orders", {"generate_lease": True})
        source = outer.session(USER).tls_source("orders", "a.svc.internal", mount="inner/pki")
        first = source.certificates.current().serial_number

        inner.write("sys/leases/revoke-prefix/pki")

        eventually(lambda: source.certificates.current().serial_number != first)

    def test_asyncio_uses_the_variable(self) -> None:
        create_namespace(self.root, "aio")

        with mock.patch.dict(os.environ, TENURE_NAMESPACE="aio"):
            state = asyncio.run(watch_owner())

        self.assertEqual(state.events[0].data, {"name": "aio"})


async def watch_owner() -> tenure.KvChanges:
    async with tenure.aio.Client.from_env().with_timeout(TIMEOUT_S) as client:
        session = await client.session(USER)
        return await anext(session.client.kv.watch("owner"))
