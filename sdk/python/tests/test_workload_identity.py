"""Tests workload identities and their denials between gRPC services, with a real node."""

from __future__ import annotations

import asyncio
import contextlib
import json
import socket
import ssl
import tempfile
import threading
import time
import unittest
from collections.abc import Callable
from pathlib import Path
from typing import Any
from unittest import mock

import grpc
from grpc import StatusCode
from grpc_services import HOLD, Service, method_of, result_of, results_of, serve, serve_async
from support import TIMEOUT_S, error_of, eventually

import tenure
import tenure.aio
from tenure._grpc_credentials import Identity
from tenure._x509 import parse_certificate

SERVER, CLIENT = "stock.svc.internal", "spiffe://example.org/orders"


async def until(attempt: Callable[[], object]) -> None:
    await asyncio.to_thread(eventually, attempt)


def call(channel: grpc.Channel) -> bytes | StatusCode:
    return result_of(method_of(channel, "blocking", "unary_unary"))


def works(channel: grpc.Channel) -> bool:
    return isinstance(call(channel), bytes)


def postpone_for_an_hour(retry: Any, *_: object) -> None:
    retry.at = time.monotonic() + 3_600


def is_dropped(source: tenure.TlsSource) -> bool:
    return error_of(source.certificates.current, tenure.PermissionDeniedError) is not None


def hold(channel: Any, kind: str = "blocking") -> Any:
    """Returns a stream that the server has admitted, and keeps open."""
    stream = channel.unary_stream(f"/{kind}/unary_stream")(HOLD, TIMEOUT_S)
    next(stream)
    return stream


class WorkloadIdentityTest(unittest.IsolatedAsyncioTestCase):
    async def asyncSetUp(self) -> None:
        asyncio.get_running_loop().set_debug(False)
        self.stack = contextlib.AsyncExitStack()
        self.addAsyncCleanup(self.stack.aclose)
        self.stack.enter_context(mock.patch("tenure._worker.REJECTED_RETRY_MAX_S", 0.25))
        self.root = root = self.stack.enter_context(
            tenure.Client.from_env().with_timeout(TIMEOUT_S)
        )
        self.mount = mount = self._testMethodName

        root.write(f"sys/auth/{mount}", {"type": "approle"})
        accessor = root.read("sys/auth").data[f"{mount}/"]["accessor"]
        name = f"{{{{identity.entity.aliases.{accessor}.metadata.role_name}}}}"
        root.write(f"sys/mounts/{mount}", {"type": "spiffe"})
        root.write(f"{mount}/config", {"trust_domain": "example.org", "bundle_refresh_hint": "1s"})
        template = json.dumps({"sub": f"spiffe://example.org/{name}"})
        self.role = {"template": template, "dns_names": [f"{name}.svc.internal"]}
        root.write(f"{mount}/role/service", self.role)
        self.policy = f"""
            path "{mount}/role/service/*" {{ capabilities = ["update"] }}
            path "{mount}/trust/current" {{ capabilities = ["read"] }}"""
        root.write(f"sys/policies/acl/{mount}", {"policy": self.policy})

    def login(self, name: str) -> tenure.AppRole:
        path = f"auth/{self.mount}/role/{name}"
        self.root.write(path, {"token_policies": self.mount})
        role_id = self.root.read(f"{path}/role-id").data["role_id"]
        secret_id = self.root.write(f"{path}/secret-id").data["secret_id"]
        return tenure.AppRole(role_id, secret_id, mount=self.mount)

    def source(self, name: str) -> tenure.TlsSource:
        return self.root.session(self.login(name)).workload_identity("service", self.mount)

    def server(self, source: tenure.TlsSource) -> Service:
        return self.stack.enter_context(serve(source, CLIENT, "cart.svc.internal"))

    async def services(self) -> list[tuple[Service, str]]:
        """Starts a blocking and an asyncio server, and returns each kind of handler."""
        client = await self.stack.enter_async_context(tenure.aio.Client.from_env())
        session = await client.with_timeout(TIMEOUT_S).session(self.login("stock"))
        source = await session.workload_identity("service", mount=self.mount)
        other = await self.stack.enter_async_context(serve_async(source, "*"))
        kinds = ("blocking", "generator", "writer")
        return [(self.server(self.source("stock")), "blocking"), *((other, k) for k in kinds)]

    def channel(self, source: tenure.TlsSource, service: Service) -> grpc.Channel:
        options = [("grpc.initial_reconnect_backoff_ms", 100)]
        channel = source.grpc_channel(service.target, SERVER, options=options)
        return self.stack.enter_context(channel)

    def static_channel(self, identity: Identity, service: Service) -> Any:
        """Returns a channel that ignores its own denial."""
        options = [("grpc.ssl_target_name_override", SERVER)]
        channel = grpc.secure_channel(service.target, identity.channel_credentials(), options)
        return self.stack.enter_context(channel)

    async def test_a_denial_reaches_open_connections(self) -> None:
        services, orders, cart = await self.services(), self.source("orders"), self.source("cart")
        stolen, done = orders._identity(), threading.Event()
        self.addCleanup(done.set)
        streams, channels, others = [], [], []
        for service, kind in services:
            channels.append(channel := self.static_channel(stolen, service))
            calls = service.calls
            streams.append(await asyncio.to_thread(hold, channel, kind))
            for start in (
                channel.stream_unary(f"/{kind}/stream_unary").future,
                channel.stream_stream(f"/{kind}/stream_stream"),
            ):
                streams.append(start(iter(done.wait, True), TIMEOUT_S))
            while service.calls < calls + 3:
                await asyncio.sleep(0.01)
            others.append(await asyncio.to_thread(hold, self.channel(cart, service), kind))
        own = self.channel(orders, services[0][0])
        self.assertTrue(works(own))

        self.root.write(f"{self.mount}/denied/orders")
        codes = [await asyncio.to_thread(stream.code) for stream in streams]
        self.assertEqual(codes, 3 * [StatusCode.CANCELLED] + 9 * [StatusCode.PERMISSION_DENIED])
        self.assertEqual(streams[-1].details(), f"the identity {CLIENT} is denied")
        await until(lambda: is_dropped(orders))
        self.assertRaisesRegex(tenure.PermissionDeniedError, f"{CLIENT} is denied", call, own)
        self.assertRaises(tenure.PermissionDeniedError, orders.client_context)
        denied = error_of(lambda: self.source("orders"), tenure.PermissionDeniedError)
        self.assertEqual(denied and denied.reason, "IDENTITY_DENIED")

        # The earlier certificate stays denied.
        self.root.delete(f"{self.mount}/denied/orders")
        await until(lambda: works(own))
        for channel, (service, kind) in zip(channels, services, strict=True):
            calls = service.calls
            self.assertEqual(await results_of(channel, kind), {StatusCode.PERMISSION_DENIED})
            self.assertEqual(service.calls, calls)
        self.assertEqual([stream.is_active() for stream in others], 4 * [True])

    async def test_a_denied_server_stops_serving_and_recovers(self) -> None:
        stock, orders = self.source("stock"), self.source("orders")
        service = self.stack.enter_context(serve(stock, "*"))
        channel = self.channel(orders, service)
        stream = hold(channel)
        stolen = stock._identity()

        self.root.write(f"{self.mount}/denied/stock")
        self.assertEqual(stream.code(), StatusCode.CANCELLED)
        self.assertEqual(await results_of(channel, "blocking"), {StatusCode.UNAVAILABLE})

        context = orders.client_context(alpn_protocols=["h2"])
        address = "127.0.0.1", int(service.target.rpartition(":")[2])
        with (
            socket.create_connection(address, TIMEOUT_S) as plain,
            contextlib.suppress(ssl.SSLError, ConnectionError),
            context.wrap_socket(plain, server_hostname=SERVER) as secured,
        ):
            self.assertEqual(secured.recv(1), b"", "an accepted client gets HTTP/2 settings")
        # The server's own certificate passes the handshake.
        self.assertFalse(works(self.static_channel(stolen, service)))

        fresh = self.channel(orders, service)
        self.assertEqual(call(fresh), StatusCode.UNAVAILABLE)
        self.assertEqual(service.calls, 1)
        self.root.delete(f"{self.mount}/denied/stock")
        await until(lambda: works(channel) and works(fresh))

        stream = hold(channel)
        # A signal handler may close the source while its thread is in `current`.
        with stock._trust._worker.lock:
            stock.close()
        self.assertEqual(stream.code(), StatusCode.CANCELLED)

    async def test_a_disabled_entity_is_cut_off_and_recovers(self) -> None:
        service, session = (
            self.server(self.source("stock")),
            self.root.session(self.login("orders")),
        )
        orders = session.workload_identity("service", self.mount)
        entity = f"identity/entity/id/{session.client.lookup_self().entity_id}"
        own, stolen = (
            self.channel(orders, service),
            self.static_channel(orders._identity(), service),
        )
        stream = hold(stolen)

        self.root.write(entity, {"disabled": True})
        self.assertEqual(stream.code(), StatusCode.CANCELLED)
        await until(lambda: error_of(lambda: call(own), tenure.PermissionDeniedError))
        self.root.write(entity, {"disabled": False})
        await until(lambda: works(own))
        self.assertEqual(call(stolen), StatusCode.PERMISSION_DENIED)

    async def test_a_disabled_entity_drops_its_identity_with_any_login(self) -> None:
        root, mount = self.root, self.mount
        template = json.dumps({"sub": "spiffe://example.org/{{identity.entity.id}}"})
        root.write(f"{mount}/role/service", {"template": template, "dns_names": []})
        root.write(f"sys/auth/{mount}-users", {"type": "userpass"})
        root.write(f"auth/{mount}-users/users/a", {"password": "b", "token_policies": mount})
        user = tenure.Userpass("a", "b", f"{mount}-users")
        info = root.login(user)
        file = Path(self.stack.enter_context(tempfile.TemporaryDirectory()), "token")
        file.write_text(info.token.expose())
        methods: list[Any] = [user, tenure.Token(info.token), tenure.TokenFile(file)]
        sources = [root.session(method).workload_identity("service", mount) for method in methods]

        root.write(f"identity/entity/id/{info.entity_id}", {"disabled": True})
        await until(lambda: all(map(is_dropped, sources)))
        root.write(f"identity/entity/id/{info.entity_id}", {"disabled": False})
        await until(lambda: all(source.certificates.current() for source in sources[1:]))
        # A session never sends a rejected password again.
        self.assertTrue(is_dropped(sources[0]))

    async def test_only_lost_access_drops_an_identity(self) -> None:
        method = mock.Mock(spec=["login"], wraps=self.login("orders"))
        session = self.root.session(method)
        orders = session.workload_identity("service", self.mount)
        first, token = orders.certificates.current(), session._worker.login

        def fail_logins(error: tenure.TenureError) -> None:
            method.login.side_effect = error
            attempts = method.login.call_count
            session._worker.wake()
            eventually(lambda: method.login.call_count >= attempts + 3)

        refusal = tenure.InvalidArgumentError("refused", StatusCode.INVALID_ARGUMENT)
        token.lifetime._is_final = True
        fail_logins(refusal)
        self.assertIs(orders.certificates.current(), first)

        self.stack.enter_context(mock.patch("tenure._worker.RETRY_MAX_S", 0.25))
        fail_logins(outage := tenure.UnavailableError("the auth method's service is down"))
        token.client.revoke_self()
        await until(lambda: isinstance(orders._trust.last_error, tenure.InvalidTokenError))
        fail_logins(outage)
        self.assertIs(orders.certificates.current(), first)

        method.login.side_effect = refusal
        await until(lambda: is_dropped(orders))
        method.login.side_effect = None
        await until(orders.certificates.current)

    async def test_an_identity_is_dropped_while_the_list_is_denied(self) -> None:
        orders, path = self.source("orders"), f"sys/policies/acl/{self.mount}"
        self.root.write(path, {"policy": self.policy.replace('"read"', '"deny"')})
        await until(lambda: is_dropped(orders))

        # The token may still mint.
        worker: Any = orders.certificates._worker
        last = worker.latest
        for _ in range(3):
            error = orders._trust.last_error
            await until(lambda: orders._trust.last_error is not error)  # noqa: B023
        self.assertIs(worker.latest, last)
        self.root.write(path, {"policy": self.policy})
        await until(orders.certificates.current)

    async def test_an_identity_is_dropped_while_the_mount_is_elsewhere(self) -> None:
        orders, moved = self.source("orders"), f"{self.mount}-moved"
        self.root.write("sys/remount", {"from": self.mount, "to": moved})
        await until(lambda: is_dropped(orders))

        self.root.write("sys/remount", {"from": moved, "to": self.mount})
        await until(orders.certificates.current)

    async def test_a_denied_name_is_not_minted_at_each_change(self) -> None:
        self.stack.enter_context(mock.patch("tenure._worker.Retry.failed", postpone_for_an_hour))
        orders = self.source("orders")
        self.root.write(f"{self.mount}/denied/orders")
        worker: Any = orders.certificates._worker
        await until(lambda: worker._retry.at)

        with mock.patch.object(worker, "_issue", wraps=worker._issue) as mint:
            for name in "abc":
                known = worker._attempted_list
                self.root.write(f"{self.mount}/denied/{name}")
                await until(lambda: worker._attempted_list is not known)  # noqa: B023
            self.root.delete(f"{self.mount}/denied/orders")
            await until(orders.certificates.current)
        self.assertEqual(mint.call_count, 1)

    async def test_services_replace_a_compromised_ca(self) -> None:
        service, orders = self.server(self.source("stock")), self.source("orders")
        own, stolen = (
            self.channel(orders, service),
            self.static_channel(orders._identity(), service),
        )
        stream, before = hold(stolen), call(own)

        self.root.write(f"{self.mount}/rotate", {"compromised": True})
        self.assertEqual(stream.code(), StatusCode.CANCELLED)
        self.assertEqual(await results_of(stolen, "blocking"), {StatusCode.UNAUTHENTICATED})
        await until(lambda: works(own))
        self.assertNotEqual(call(own), before)

    async def test_no_call_fails_in_renewals_and_a_rotation(self) -> None:
        self.root.write(f"{self.mount}/role/service", {**self.role, "x509_ttl": "6s"})
        stock, orders = self.source("stock"), self.source("orders")
        channel = self.channel(orders, self.server(stock))

        def issuers() -> set[bytes]:
            pems = (source.certificates.current().certificate for source in (stock, orders))
            return {parse_certificate(pem.encode()).authority_key_id for pem in pems}

        def is_rotated() -> bool:
            is_done = first.isdisjoint(issuers())
            try:
                self.assertIsInstance(call(channel), bytes)
            except tenure.TenureError as error:
                self.fail(error)
            return is_done

        first = issuers()
        self.root.write(f"{self.mount}/rotate")
        await until(is_rotated)

    async def test_an_identity_is_renewed_at_half_of_its_lifetime(self) -> None:
        worker: Any = self.source("orders").certificates._worker
        lifetime = worker.lifetimes[0]
        share = (lifetime.renew_at - time.monotonic()) / (lifetime.expires_at - time.monotonic())
        self.assertTrue(0.4 < share <= 0.5, share)

    async def test_a_disallowed_client_is_logged_once(self) -> None:
        service = self.server(self.source("stock"))
        channel = self.channel(self.source("other"), service)
        with self.assertLogs("tenure", "WARNING") as logs:
            self.assertEqual(await results_of(channel, "blocking"), {StatusCode.PERMISSION_DENIED})
        (message,) = (line for line in logs.output if "rejected a call" in line)
        self.assertIn("spiffe://example.org/other", message)
        self.assertTrue(works(self.channel(self.source("cart"), service)))

    async def test_setup_mistakes_are_reported(self) -> None:
        session = self.root.session(self.login("orders"))
        with self.assertRaisesRegex(tenure.ConfigError, "dns_names"):
            session.workload_identity("service", self.mount).grpc_channel("a:1", CLIENT)
        self.assertRaisesRegex(tenure.ConfigError, "role", session.workload_identity, "")

        policy = f'path "{self.mount}/role/service/*" {{ capabilities = ["update"] }}'
        self.root.write(f"sys/policies/acl/{self.mount}", {"policy": policy})
        with self.assertRaises(tenure.PermissionDeniedError):
            session.workload_identity("service", self.mount)
