"""Tests workload identities and their denials between gRPC services, with a real node."""

from __future__ import annotations

import asyncio
import contextlib
import json
import socket
import ssl
import threading
import time
import unittest
from collections.abc import Callable
from typing import Any
from unittest import mock

import grpc
from grpc import StatusCode
from grpc_services import HOLD, Service, method_of, result_of, results_of, serve, serve_async
from support import TIMEOUT_S, error_of, eventually

import tenure
import tenure.aio
from tenure._grpc_credentials import Identity
from tenure._placeholder import PLACEHOLDER
from tenure._tls import _create_context
from tenure._x509 import parse_certificate

SERVER, CLIENT = "stock.svc.internal", "spiffe://example.org/orders"


async def until(attempt: Callable[[], object]) -> None:
    await asyncio.to_thread(eventually, attempt)


def call(channel: grpc.Channel) -> bytes | StatusCode:
    return result_of(method_of(channel, "blocking", "unary_unary"))


def works(channel: grpc.Channel) -> bool:
    return isinstance(call(channel), bytes)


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
        policy = f"""
            path "{mount}/role/service/*" {{ capabilities = ["update"] }}
            path "{mount}/trust/current" {{ capabilities = ["read"] }}"""
        root.write(f"sys/policies/acl/{mount}", {"policy": policy})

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
        await until(lambda: error_of(orders.certificates.current, tenure.PermissionDeniedError))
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
        service = self.server(stock)
        channel = self.channel(orders, service)
        stream = hold(channel)

        self.root.write(f"{self.mount}/denied/stock")
        self.assertEqual(stream.code(), StatusCode.CANCELLED)
        self.assertEqual(await results_of(channel, "blocking"), {StatusCode.UNAVAILABLE})
        context = orders.client_context(alpn_protocols=["h2"])
        address = "127.0.0.1", int(service.target.rpartition(":")[2])
        with (
            socket.create_connection(address, TIMEOUT_S) as plain,
            self.assertRaises(ssl.SSLCertVerificationError),
        ):
            context.wrap_socket(plain, server_hostname=SERVER)

        # The placeholder's key is public, so the server must not accept it from a client.
        lenient = _create_context(PLACEHOLDER, (), False, True, ("h2",))
        lenient.check_hostname, lenient.verify_mode = False, ssl.CERT_NONE
        with (
            socket.create_connection(address, TIMEOUT_S) as plain,
            contextlib.suppress(ssl.SSLError, ConnectionError),
            lenient.wrap_socket(plain) as secured,
        ):
            self.assertEqual(secured.recv(1), b"", "an accepted client gets HTTP/2 settings")

        fresh = self.channel(orders, service)
        self.assertEqual(call(fresh), StatusCode.UNAVAILABLE)
        self.assertEqual(service.calls, 1)
        self.root.delete(f"{self.mount}/denied/stock")
        await until(lambda: works(channel) and works(fresh))

        stream = hold(channel)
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
