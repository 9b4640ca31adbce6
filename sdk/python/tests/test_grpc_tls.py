"""Tests mutual TLS between gRPC services, with certificates from a real node."""

from __future__ import annotations

import asyncio
import contextlib
import os
import socket
import ssl
import threading
import time
import unittest
from concurrent.futures import ThreadPoolExecutor
from typing import Any
from unittest import mock

import grpc
from grpc import StatusCode
from grpc_services import (
    CALL_TYPES,
    FLOOD,
    HOLD,
    Service,
    method_of,
    result_of,
    results_of,
    serve,
    serve_async,
)
from support import TIMEOUT_S, create_ca, create_pki, eventually

import tenure
import tenure.aio
from tenure._trust import Trust
from tenure._x509 import parse_certificate

SERVER, CLIENT = "stock.svc.internal", "orders.svc.internal"
SHORT_TTL_S = 4


async def read_all(call: Any) -> list[bytes]:
    return [response async for response in call]


class GrpcTlsTest(unittest.IsolatedAsyncioTestCase):
    async def asyncSetUp(self) -> None:
        asyncio.get_running_loop().set_debug(False)
        self.stack = contextlib.AsyncExitStack()
        self.addAsyncCleanup(self.stack.aclose)
        self.root = self.stack.enter_context(tenure.Client.from_env().with_timeout(TIMEOUT_S))
        self.mount = self._testMethodName
        create_pki(self.root, self.mount)
        self.root.patch(f"{self.mount}/roles/orders", {"allowed_uri_sans": "*"})

        token = tenure.Token(os.environ["TENURE_TOKEN"])
        self.session = self.root.session(token)
        client = await self.stack.enter_async_context(tenure.aio.Client.from_env())
        self.async_session = await client.with_timeout(TIMEOUT_S).session(token)

    def source(self, name: str, **request: Any) -> tenure.TlsSource:
        return self.session.tls_source("orders", name, **{"mount": self.mount, **request})

    async def async_source(self, name: str, **request: Any) -> tenure.aio.TlsSource:
        return await self.async_session.tls_source("orders", name, mount=self.mount, **request)

    async def services(self, *names: str, **request: Any) -> list[tuple[Service, str]]:
        """Starts a blocking and an asyncio server, and returns each kind of handler."""
        blocking = self.stack.enter_context(serve(self.source(SERVER, **request), *names))
        source = await self.async_source(SERVER, **request)
        other = await self.stack.enter_async_context(serve_async(source, *names))
        kinds = ("blocking", "generator", "writer")
        return [(blocking, "blocking"), *((other, kind) for kind in kinds)]

    def channel(self, source: tenure.TlsSource, service: Service, name: str = SERVER) -> Any:
        return self.stack.enter_context(source.grpc_channel(service.target, name))

    def static_channel(self, certificate: tenure.Certificate, service: Service) -> Any:
        """Returns a channel that never renews its certificate."""
        roots = "\n".join(self.root.pki.at(self.mount).ca_certificates())
        pems = (roots, certificate.private_key.expose(), certificate.full_chain)
        credentials = grpc.ssl_channel_credentials(*(pem.encode() for pem in pems))
        options = [("grpc.ssl_target_name_override", SERVER)]
        return self.stack.enter_context(grpc.secure_channel(service.target, credentials, options))

    async def test_one_channel_lasts_three_lifetimes(self) -> None:
        asyncio.get_running_loop().set_default_executor(ThreadPoolExecutor(16))
        end = time.monotonic() + 3 * SHORT_TTL_S

        async def call(service: Service, ttl: int | None, is_async: bool) -> None:
            channel: Any
            if is_async:
                source = await self.async_source(CLIENT, ttl=ttl)
                channel = source.grpc_channel(service.target, SERVER)
                await self.stack.enter_async_context(channel)
                await channel.channel_ready()
            else:
                channel = self.channel(self.source(CLIENT, ttl=ttl), service)
            methods = [method_of(channel, "blocking", call_type) for call_type in CALL_TYPES]

            connections: set[bytes | StatusCode] = set()
            while time.monotonic() < end:
                for method in methods:
                    if not is_async:
                        connections.add(await asyncio.to_thread(result_of, method))
                    elif hasattr(started := method(), "__aiter__"):
                        connections.update([response async for response in started])
                    else:
                        connections.add(await started)
                await asyncio.sleep(0.05)
            self.assertEqual([c for c in connections if isinstance(c, StatusCode)], [])
            self.assertGreater(len(connections), 3, "each certificate needs a new connection")
            self.assertLess(len(channel._replaced), 4, "expired channels are closed")

        # Either side's certificate can be the one that expires.
        calls, streams = [], []
        for server_ttl, client_ttl in ((SHORT_TTL_S, None), (None, SHORT_TTL_S)):
            (blocking, _), (other, _), *_ = await self.services(CLIENT, ttl=server_ttl)
            calls += [call(blocking, client_ttl, True), call(other, client_ttl, False)]
            channel = self.channel(self.source(CLIENT, ttl=client_ttl), blocking)
            streams.append(channel.unary_stream("/blocking/unary_stream")(HOLD))
            await asyncio.to_thread(next, streams[-1])
        # These checks also wait for expiries, so they share the time.
        await asyncio.gather(
            *calls,
            self.check_that_only_the_server_cancels_calls(),
            self.check_that_waits_follow_renewals(),
            self.check_that_ports_share_credentials(),
            self.check_that_the_age_limit_interrupts_handlers(),
        )
        self.assertEqual([stream.is_active() for stream in streams], [False, False])

    async def expiry_of(self, source: Any) -> None:
        """Waits until the source's current certificate has expired."""
        expires_at = source.certificates.current().expire_time.timestamp()
        while time.time() <= expires_at:
            await asyncio.sleep(0.05)

    async def check_that_only_the_server_cancels_calls(self) -> None:
        source: Any = await self.async_source(CLIENT, ttl=SHORT_TTL_S)
        guarded, _ = (await self.services(CLIENT))[2]
        plain = self.stack.enter_context(serve(self.source(SERVER)))
        channels = [source.grpc_channel(service.target, SERVER) for service in (guarded, plain)]
        for channel in channels:
            await self.stack.enter_async_context(channel)
        cancelled = channels[0].unary_stream("/generator/unary_stream")(HOLD, timeout=TIMEOUT_S)
        surviving = channels[1].unary_stream("/blocking/unary_stream")(HOLD, timeout=TIMEOUT_S)
        reading = asyncio.create_task(read_all(cancelled))
        blocking_source = self.source(CLIENT, ttl=SHORT_TTL_S)
        blocking = self.channel(blocking_source, plain)
        first = [channels[1]._channel, blocking._channel]
        upload = blocking.stream_unary("/blocking/stream_unary")
        uploading = asyncio.create_task(asyncio.to_thread(upload, iter(plain.stopping.wait, True)))
        self.stack.callback(plain.stopping.set)

        expiry = asyncio.gather(self.expiry_of(source), self.expiry_of(blocking_source))
        while not expiry.done():
            channels[0].get_state()
            await asyncio.sleep(0.01)
        with self.assertRaises(grpc.aio.AioRpcError) as raised:
            await reading
        self.assertEqual(raised.exception.code(), StatusCode.UNAVAILABLE)

        async def use_channels() -> None:
            await method_of(channels[1], "blocking", "unary_unary")()
            await asyncio.to_thread(method_of(blocking, "blocking", "unary_unary"))

        await use_channels()
        plain.stopping.set()
        self.assertEqual(len(await read_all(surviving)), 1)
        self.assertEqual(await surviving.code(), StatusCode.OK)
        self.assertIsInstance(await uploading, bytes)
        await use_channels()
        self.assertNotIn(first[0], channels[1]._replaced)
        self.assertNotIn(first[1], blocking._replaced)

    async def check_that_waits_follow_renewals(self) -> None:
        # The port rejects connections until the server shares it.
        reserved = self.stack.enter_context(socket.socket())
        reserved.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEPORT, 1)
        reserved.bind(("127.0.0.1", 0))
        port = reserved.getsockname()[1]
        target, options = f"127.0.0.1:{port}", [("grpc.max_reconnect_backoff_ms", 200)]
        sources: list[Any] = [self.source(CLIENT, ttl=SHORT_TTL_S)]
        sources.append(await self.async_source(CLIENT, ttl=SHORT_TTL_S))
        blocking, other = (s.grpc_channel(target, SERVER, options=options) for s in sources)
        future = grpc.channel_ready_future(self.stack.enter_context(blocking))
        ready = asyncio.create_task((await self.stack.enter_async_context(other)).channel_ready())

        await asyncio.gather(*map(self.expiry_of, sources))
        self.stack.enter_context(serve(self.source(SERVER), CLIENT, port=port))
        await asyncio.wait_for(ready, TIMEOUT_S)
        await asyncio.to_thread(future.result, TIMEOUT_S)

    async def check_that_ports_share_credentials(self) -> None:
        source, client = self.source(SERVER, ttl=SHORT_TTL_S), self.source(CLIENT)
        server = grpc.server(ThreadPoolExecutor(1), [Service().blocking_handlers()])
        credentials = source.grpc_server_credentials()
        ports = [server.add_secure_port("127.0.0.1:0", credentials) for _ in range(2)]
        server.start()
        self.stack.callback(server.stop, None)

        await self.expiry_of(source)
        for port in ports:
            with client.grpc_channel(f"127.0.0.1:{port}", SERVER) as channel:
                await asyncio.to_thread(method_of(channel, "blocking", "unary_unary"))

    async def check_that_the_age_limit_interrupts_handlers(self) -> None:
        services, client = await self.services(CLIENT, ttl=SHORT_TTL_S), self.source(CLIENT)
        calls = []
        for service, kind in services:
            channel = self.channel(client, service)
            upload = channel.stream_unary(f"/{kind}/stream_unary")
            calls.append(upload.future(iter(service.stopping.wait, True), TIMEOUT_S))
        calls.append(channel.unary_stream("/blocking/unary_stream")(FLOOD, TIMEOUT_S))
        await asyncio.to_thread(next, calls[-1])
        await self.assert_interrupted(services, uploads_each=1)

    async def assert_interrupted(self, services: Any, uploads_each: int) -> None:
        """Checks that each kind of handler saw its uploads fail, and that no flood is blocked."""
        (blocking, _), (other, _), *_ = services
        total = uploads_each * len(services)
        await asyncio.to_thread(eventually, lambda: len(blocking.uploads + other.uploads) == total)
        self.assertEqual(blocking.uploads + other.uploads, total * [False])
        await asyncio.to_thread(eventually, lambda: other.floods == 0)

    async def test_calls_are_cancelled_when_the_clients_certificate_expires(self) -> None:
        services = await self.services(CLIENT)
        certificate = self.root.pki.at(self.mount).issue("orders", CLIENT, ttl=SHORT_TTL_S)
        done = threading.Event()
        self.addCleanup(done.set)

        streams, channels = [], []
        for service, kind in services:
            channels.append(channel := self.static_channel(certificate, service))
            streams.append(channel.unary_stream(f"/{kind}/unary_stream")(HOLD, TIMEOUT_S))
            await asyncio.to_thread(next, streams[-1])
            # These wait for a request that never comes.
            for start in (
                channel.stream_unary(f"/{kind}/stream_unary").future,
                channel.stream_stream(f"/{kind}/stream_stream"),
            ):
                streams.append(start(iter(done.wait, True), TIMEOUT_S))

        # The client stops reading, so the handler is blocked when the certificate expires.
        flood = channel.unary_stream("/blocking/unary_stream")(FLOOD, TIMEOUT_S)
        await asyncio.to_thread(next, flood)

        codes = [await asyncio.to_thread(stream.code) for stream in streams]
        self.assertGreaterEqual(time.time(), certificate.expire_time.timestamp())
        self.assertEqual(codes, 3 * [StatusCode.CANCELLED] + 9 * [StatusCode.UNAVAILABLE])
        await asyncio.to_thread(eventually, lambda: services[1][0].interrupted == 2)
        await self.assert_interrupted(services, uploads_each=2)
        for channel, (service, kind) in zip(channels, services, strict=True):
            calls = service.calls
            self.assertEqual(await results_of(channel, kind), {StatusCode.UNAUTHENTICATED})
            self.assertEqual(service.calls, calls)

    async def test_only_the_allowed_names_may_call(self) -> None:
        uri = "spiffe://example.com/cart"
        services = await self.services(CLIENT.upper(), uri, "::1")
        other = "other.svc.internal"
        outsider = self.source(other, alt_names=f"a.{CLIENT}", uri_sans=f"{uri}/a", ip_sans="::2")
        for service, kind in services:
            results = await results_of(self.channel(outsider, service), kind)
            self.assertEqual((results, service.calls), ({StatusCode.PERMISSION_DENIED}, 0))

        for source in (
            self.source(CLIENT),
            self.source("*.svc.internal"),
            self.source(other, uri_sans=uri),
            self.source(other, ip_sans="::1"),
        ):
            for service, kind in services:
                (result,) = await results_of(self.channel(source, service), kind)
                self.assertIsInstance(result, bytes)

        everyone = self.stack.enter_context(serve(self.source(SERVER), "*"))
        channel = self.channel(outsider, everyone)
        self.assertIsInstance((await results_of(channel, "blocking")).pop(), bytes)
        self.assertEqual(await results_of(channel, "unknown"), {StatusCode.UNIMPLEMENTED})
        wrong_name = self.channel(outsider, everyone, CLIENT)
        self.assertEqual(await results_of(wrong_name, "blocking"), {StatusCode.UNAVAILABLE})

    async def test_both_sides_follow_the_cas_of_an_intermediate_mount(self) -> None:
        self.stack.enter_context(mock.patch("tenure._tls.TRUST_REFRESH_S", 0.1))
        parent, self.mount = self.mount, f"{self.mount}-intermediate"
        create_pki(self.root, self.mount)
        fields = {"common_name": "intermediate", "key_type": "ec"}
        csr = self.root.write(f"{self.mount}/intermediate/generate/internal", fields).data["csr"]
        signed = self.root.write(f"{parent}/root/sign-intermediate", {"csr": csr, "ttl": "2h"})
        imported = {"certificate": signed.data["certificate"]}
        issuers = self.root.write(f"{self.mount}/intermediate/set-signed", imported).data
        issuer = issuers["imported_issuers"][0]
        self.root.write(f"{self.mount}/config/issuers", {"default": issuer})

        server, client = self.source(SERVER), self.source(CLIENT)
        service = self.stack.enter_context(serve(server, CLIENT))
        channel, first = self.channel(client, service), client.certificates.current()
        grpc.channel_ready_future(channel).result(TIMEOUT_S)
        call = method_of(channel, "blocking", "unary_unary")
        before = call()

        def connect(certificate: tenure.Certificate) -> bytes | StatusCode:
            channel = self.static_channel(certificate, service)
            return result_of(method_of(channel, "blocking", "unary_unary"))

        foreign = self.root.pki.at(parent).issue("orders", CLIENT)
        self.assertEqual(connect(foreign), StatusCode.UNAVAILABLE)
        create_ca(self.root, self.mount, "second")
        self.root.delete(f"{self.mount}/issuer/{issuer}")
        eventually(lambda: server.certificates.current().ca_chain != first.ca_chain)
        eventually(lambda: client.certificates.current().ca_chain != first.ca_chain)
        self.assertNotEqual(call(), before)
        self.assertEqual(connect(first), StatusCode.UNAVAILABLE)

    async def test_a_source_without_cas_or_a_certificate_fails_closed(self) -> None:
        certificate = self.root.pki.at(self.mount).issue("orders", CLIENT)
        server, client = self.source(SERVER), self.source(CLIENT)
        service = self.stack.enter_context(serve(server, CLIENT))
        channel = self.channel(client, service)
        method_of(channel, "blocking", "unary_unary")()

        unavailable = {StatusCode.UNAVAILABLE}
        with mock.patch.object(server._trust, "current", return_value=Trust(())):
            fresh = self.static_channel(certificate, service)
            self.assertEqual(await results_of(fresh, "blocking"), unavailable)
        server.close()
        self.assertEqual(await results_of(channel, "blocking"), unavailable)
        client.close()
        self.assertRaises(tenure.ClosedError, method_of(channel, "blocking", "unary_unary"))
        self.assertEqual(service.calls, 1)

    async def test_channels_apply_their_interceptors(self) -> None:
        seen = []

        class Record(grpc.UnaryUnaryClientInterceptor):
            def intercept_unary_unary(self, continuation: Any, details: Any, request: Any) -> Any:
                seen.append("blocking")
                return continuation(details, request)

        class AsyncRecord(grpc.aio.UnaryUnaryClientInterceptor):
            async def intercept_unary_unary(self, proceed: Any, details: Any, request: Any) -> Any:
                seen.append("asyncio")
                return await proceed(details, request)

        target = self.stack.enter_context(serve(self.source(SERVER), CLIENT)).target
        with self.source(CLIENT).grpc_channel(target, SERVER, interceptors=[Record()]) as channel:
            method_of(channel, "blocking", "unary_unary")()
        source = await self.async_source(CLIENT)
        async with source.grpc_channel(target, SERVER, interceptors=[AsyncRecord()]) as other:
            await method_of(other, "blocking", "unary_unary")()
        self.assertEqual(seen, ["blocking", "asyncio"])

    async def test_a_forked_child_does_not_wait_for_its_parents_lock(self) -> None:
        channel: Any = self.source(CLIENT).grpc_channel("127.0.0.1:1", SERVER)
        self.stack.enter_context(channel)
        call = method_of(channel, "blocking", "unary_unary")
        with ThreadPoolExecutor(1) as child, channel._lock, mock.patch("os.getpid", lambda: -1):
            self.assertIsInstance(child.submit(call).exception(TIMEOUT_S), tenure.ClosedError)

    async def test_a_blocking_stream_has_a_context_on_an_asyncio_server(self) -> None:
        finished = threading.Event()

        def echo(requests: Any, context: Any) -> Any:
            context.add_callback(finished.set)
            context.send_initial_metadata([("a", "b")])
            yield from requests
            context.abort(StatusCode.NOT_FOUND, "no more")

        source: Any = await self.async_source(SERVER)
        methods: Any = {"echo": grpc.stream_stream_rpc_method_handler(echo)}
        handlers = [grpc.method_handlers_generic_handler("s", methods)]
        server = grpc.aio.server(handlers=handlers, interceptors=[source.allow(SERVER)])
        port = server.add_secure_port("127.0.0.1:0", source.grpc_server_credentials())
        await server.start()
        self.stack.push_async_callback(server.stop, None)
        async with source.grpc_channel(f"127.0.0.1:{port}", SERVER) as channel:
            call = channel.stream_stream("/s/echo")(iter([b"1", b"2"]), timeout=TIMEOUT_S)
            self.assertEqual([await call.read(), await call.read()], [b"1", b"2"])
            self.assertEqual((await call.initial_metadata())["a"], "b")
            self.assertEqual(await call.code(), StatusCode.NOT_FOUND)
        await asyncio.to_thread(eventually, finished.is_set)

    async def test_malformed_names_are_rejected(self) -> None:
        source = self.source(SERVER)
        source.allow("::1", "2001:db8::1", "urn:test:1", "spiffe://test:80/a", "https://test:80")
        source.grpc_channel("a:1", "::1").close()
        for name in ("a b", "a\n", "a,b", f"{CLIENT}:8443", "[::1]:8443"):
            self.assertRaisesRegex(tenure.ConfigError, "client name", source.allow, name)
        for name in ("*", "a b", f"{SERVER}:8443"):
            with self.assertRaisesRegex(tenure.ConfigError, "server name"):
                source.grpc_channel("a:1", name)

    async def test_a_server_name_is_sent_without_its_trailing_dot(self) -> None:
        context, names = self.source(SERVER).server_context(), []
        context.sni_callback = lambda _, name, __: names.append(name)
        listener = self.stack.enter_context(socket.create_server(("127.0.0.1", 0)))
        listener.settimeout(TIMEOUT_S)
        target = f"127.0.0.1:{listener.getsockname()[1]}"
        channel: Any = self.source(CLIENT).grpc_channel(target, f"{SERVER}.")
        with channel:
            call = channel.unary_unary("/a/b").future(b"")
            with listener.accept()[0] as plain, contextlib.suppress(OSError):
                context.wrap_socket(plain, server_side=True).close()
            call.cancel()
        self.assertEqual(names, [SERVER])

    async def test_an_empty_role_is_reported(self) -> None:
        with self.assertRaisesRegex(tenure.ConfigError, "role"):
            self.session.tls_source("", SERVER, mount=self.mount)
        self.assertRaisesRegex(tenure.ConfigError, "role", self.root.pki.sign, "", "csr")

    async def test_a_mount_without_a_ca_is_reported(self) -> None:
        self.root.delete(f"{self.mount}/root")
        self.assertRaisesRegex(tenure.NotFoundError, "has no CA", self.source, SERVER)

    async def test_a_failing_server_presents_its_last_certificate(self) -> None:
        source = self.source(SERVER, ttl=SHORT_TTL_S)
        service = self.stack.enter_context(serve(source, "*"))
        create_ca(self.root, self.mount, "second")
        self.root.delete(f"{self.mount}/issuer/first")
        client = self.source(CLIENT)
        context = client.client_context(alpn_protocols=["h2"])
        host, _, port = service.target.rpartition(":")

        def verify_error() -> str:
            try:
                with socket.create_connection((host, int(port)), TIMEOUT_S) as plain:
                    context.wrap_socket(plain, server_hostname=SERVER).close()
            except ssl.SSLCertVerificationError as error:
                return error.verify_message
            return ""

        eventually(lambda: not verify_error())
        self.root.delete(f"{self.mount}/roles/orders")
        eventually(verify_error)
        self.assertIn("expired", verify_error())

    async def test_invalid_input_is_rejected(self) -> None:
        source = self.source(SERVER)
        invalid: list[Any] = [(), ("",), (CLIENT, None), ([CLIENT],)]
        for names in invalid:
            self.assertRaisesRegex(tenure.ConfigError, "names", source.allow, *names)
        for name in ("*.svc.internal", "spiffe://example.com/*"):
            self.assertRaisesRegex(tenure.ConfigError, "patterns", source.allow, "*", name)
        for name in ("", ".", "spiffe://example.com/stock"):
            self.assertRaisesRegex(tenure.ConfigError, "DNS", source.grpc_channel, "a:1", name)
        with self.assertRaisesRegex(tenure.ConfigError, "conflicts"):
            source.grpc_channel("a:1", SERVER, options=[("grpc.ssl_target_name_override", "a")])

        certificate = source.certificates.current()
        parsed = parse_certificate(certificate.certificate.encode())
        self.assertEqual(parsed.expires_at, certificate.expire_time.timestamp())
        der = ssl.PEM_cert_to_DER_cert(certificate.certificate)
        for index in range(len(der)):
            truncated = ssl.DER_cert_to_PEM_cert(der[:index]).encode()
            self.assertRaises(ValueError, parse_certificate, truncated)
            for byte in (b"\x00", b"\xff"):
                damaged = ssl.DER_cert_to_PEM_cert(der[:index] + byte + der[index + 1 :])
                with contextlib.suppress(ValueError):
                    parse_certificate(damaged.encode())
