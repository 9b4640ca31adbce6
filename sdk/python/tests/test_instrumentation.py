"""Tests sessions and watches on channels that instrumentation has wrapped."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any
from unittest import mock

import grpc
from google.protobuf.empty_pb2 import Empty
from scripted import INVALID, USER, ScriptedServer, ScriptedTest, changes, login, secret
from support import TIMEOUT_S, eventually

import tenure
from tenure import aio
from tenure.v1 import kv_pb2, lease_pb2

Start = Callable[[], Any]


def as_generator(start: Start) -> Iterator[bytes]:
    """Wraps a stream as OpenTelemetry does. The call starts at the first read."""
    yield from start()


def with_failing_cancel(start: Start) -> Any:
    call = start()
    cancel = call.cancel

    def cancel_and_fail() -> None:
        cancel()
        raise RuntimeError("canary")

    call.cancel = cancel_and_fail
    return call


class WrappedChannel:
    def __init__(self, channel: grpc.Channel, **wrappers: Callable[[Start], Any]) -> None:
        self._channel = channel
        self._wrappers = wrappers

    def __getattr__(self, kind: str) -> Any:
        create = getattr(self._channel, kind)
        if (wrap := self._wrappers.get(kind)) is None:
            return create

        def create_method(path: str) -> Callable[..., Any]:
            return lambda *args, **kwargs: wrap(lambda: create(path)(*args, **kwargs))

        return create_method


class WrappedServerStreamsTest(ScriptedTest):
    """Only server streams are generators. Subclasses repeat the tests with other wrappers."""

    def wrap(self, channel: grpc.Channel) -> Any:
        return WrappedChannel(channel, unary_stream=as_generator)

    def setUp(self) -> None:
        create = grpc.insecure_channel
        self.enter(mock.patch("grpc.insecure_channel", lambda *args: self.wrap(create(*args))))
        self.server = ScriptedServer(
            self,
            LoginUserpass=[[login("first")], [login("second")]],
            GetSecret=[[INVALID], [secret(1)]],
            RevokeSelf=[[Empty()]],
            Watch=[[changes("a", 7, True), self.hang()]],
            WatchLeases=[[lease_pb2.WatchResponse(revision=7), self.hang()]],
        )

    def assert_logged_out(self) -> None:
        self.assertEqual(self.server.tokens["RevokeSelf"], ["second"])
        eventually(lambda: not any(call.is_active() for call in self.server.calls))

    def test_a_session_logs_in_again_and_out(self) -> None:
        session = self.client(self.server.address).session(USER)

        self.assertEqual(session.client.kv.get("a").version, 1)
        session.track_secret("a")
        eventually(lambda: self.server.requests["Watch"])
        session.logout()

        self.assert_logged_out()

    def test_an_asyncio_session_logs_in_again_and_out(self) -> None:
        async def use() -> None:
            async with aio.Client(self.server.address, timeout=TIMEOUT_S) as client:
                session = await client.session(USER)

                self.assertEqual((await session.client.kv.get("a")).version, 1)
                async with await session.client.watch_leases() as watch:
                    self.assertEqual((await anext(watch)).revision, 7)
                await session.logout()

                await asyncio.to_thread(self.assert_logged_out)

        asyncio.run(use())

    def test_closing_ends_only_that_watch(self) -> None:
        client = self.client(self.server.address)
        watch, other = client.kv.watch("a"), client.kv.watch("a")
        next(watch)
        next(other)

        with ThreadPoolExecutor() as threads:
            waiting = threads.submit(list, watch)
            watch.close()
            self.assertEqual(waiting.result(TIMEOUT_S), [])

        eventually(lambda: [call.is_active() for call in self.server.calls] == [False, True])
        client.close()
        eventually(lambda: not self.server.calls[1].is_active())

    def test_a_silent_watch_is_reopened(self) -> None:
        self.server.scripts["Watch"].append([changes("b", 9)])
        watch = self.client(self.server.address).kv.watch("")
        next(watch)

        self.enter(mock.patch("tenure._stream.SILENCE_MAX_S", 0.2))

        self.assertEqual(next(watch).revision, 9)


class WaitingInterceptorTest(ScriptedTest):
    """An interceptor that inspects a result makes `future` wait for the polling thread."""

    def test_an_asyncio_call_is_not_blocked_by_the_previous_one(self) -> None:
        class WaitForWrites(grpc.UnaryUnaryClientInterceptor):
            def intercept_unary_unary(self, start: Any, details: Any, request: Any) -> Any:
                call = start(details, request)
                if details.method.endswith("PutSecret"):
                    call.result(TIMEOUT_S)
                return call

        def create_intercepted(*args: Any) -> grpc.Channel:
            return grpc.intercept_channel(create(*args), WaitForWrites())

        create = grpc.insecure_channel
        self.enter(mock.patch("grpc.insecure_channel", create_intercepted))
        written = kv_pb2.PutSecretResponse(version=2)
        server = ScriptedServer(self, GetSecret=[[secret(1)]], PutSecret=[[written]])

        async def use() -> None:
            async with aio.Client(server.address, timeout=TIMEOUT_S) as client:
                for _ in range(10):
                    await client.kv.get("a")
                    self.assertEqual(await client.kv.put("a", {"k": "v"}), 2)

        asyncio.run(use())


class AllStreamsWrappedTest(WrappedServerStreamsTest):
    def wrap(self, channel: grpc.Channel) -> Any:
        return WrappedChannel(channel, unary_stream=as_generator, stream_stream=as_generator)


class FailingCleanupTest(WrappedServerStreamsTest):
    def wrap(self, channel: grpc.Channel) -> Any:
        def close_and_fail() -> None:
            channel.close()
            raise RuntimeError("canary")

        wrapped: Any = WrappedChannel(
            channel, unary_stream=with_failing_cancel, stream_stream=with_failing_cancel
        )
        wrapped.close = close_and_fail
        return wrapped

    def test_the_log_omits_the_message_of_the_failure(self) -> None:
        with self.assertLogs("tenure", logging.WARNING) as logs:
            tenure.Client(self.server.address).close()

        self.assertIn("failed to close a connection: RuntimeError", logs.output[0])
        self.assertNotIn("canary", str(logs.output))
