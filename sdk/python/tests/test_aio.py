"""Tests what is particular to `tenure.aio`, against scripted servers."""

from __future__ import annotations

import asyncio
import inspect
import threading
from collections.abc import Callable
from typing import Any
from unittest import IsolatedAsyncioTestCase, mock

from grpc import StatusCode
from scripted import (
    INVALID,
    LOST,
    USER,
    WRAPPED,
    ScriptedServer,
    ScriptedTest,
    Step,
    changes,
    login,
    secret,
)
from support import TIMEOUT_S, eventually, polling_threads

import tenure
from tenure import aio
from tenure.v1 import auth_pb2, credential_pb2, kv_pb2


async def until(condition: Callable[[], object]) -> None:
    await asyncio.to_thread(eventually, condition)


class AsyncUserpass:
    def __init__(self) -> None:
        self.threads: list[threading.Thread] = []

    async def login(self, client: aio.Client) -> tenure.TokenInfo:
        self.threads.append(threading.current_thread())
        request = auth_pb2.LoginUserpassRequest(username="ann", password="canary")
        response = await client.call(request, auth_pb2.LoginUserpassResponse)
        return tenure.TokenInfo.from_auth(response.auth)


class HangingLogin:
    def __init__(self) -> None:
        self.task: asyncio.Task[object] | None = None

    async def login(self, client: aio.Client) -> tenure.TokenInfo:
        self.task = asyncio.current_task()
        return await asyncio.Future[tenure.TokenInfo]()


class AioTest(ScriptedTest, IsolatedAsyncioTestCase):
    def setUp(self) -> None:
        self.enter(mock.patch("tenure._lifetime._MIN_AGE_S", 0))
        self.enter(mock.patch("tenure._login._EARLY_LOSS_S", 0))
        self.enter(mock.patch("tenure._worker.REJECTED_RETRY_MAX_S", 0.01))
        # The test's loop is in debug mode, which logs slow steps.
        self.enter(mock.patch("asyncio.base_events.logger.warning"))

    def connect(self, *addresses: str) -> aio.Client:
        client = aio.Client(addresses, timeout=TIMEOUT_S)
        self.addAsyncCleanup(client.close)
        return client

    def test_both_apis_have_the_same_methods_and_parameters(self) -> None:
        def methods(kind: type) -> dict[str, object]:
            # Threads and tasks are cancelled in different ways.
            members = [m for m in inspect.getmembers(kind) if m[0] not in ("guard", "run")]
            public = [item for item in members if not item[0].startswith("_")]
            return {n: callable(m) and list(inspect.signature(m).parameters) for n, m in public}

        for name in set(aio.__all__) - {"AsyncAuthMethod"}:
            self.assertEqual(methods(getattr(aio, name)), methods(getattr(tenure, name)), name)

    async def test_a_write_fails_over_with_its_request_id(self) -> None:
        lost = ScriptedServer(self, PutSecret=[[LOST]])
        other = ScriptedServer(self, PutSecret=[[kv_pb2.PutSecretResponse(version=1)]])
        client = self.connect(self.dead_address(), lost.address, other.address)
        self.assertEqual(await client.kv.put("a", {"k": "v"}), 1)
        self.assertEqual(lost.requests, other.requests)

    async def test_a_wrapped_response_is_an_error(self) -> None:
        server = ScriptedServer(self, Write=[WRAPPED])
        with self.assertRaisesRegex(tenure.TenureError, "is wrapped"):
            await self.connect(server.address).write("auth/approle/role/a/secret-id")

    async def test_a_waiting_call_blocks_no_other_and_can_be_cancelled(self) -> None:
        server = ScriptedServer(self, GetSecret=[[self.hang()], [self.hang()], [secret(1)]])
        client = self.connect(server.address)
        cancelled, closed = (asyncio.create_task(client.kv.get("a")) for _ in range(2))
        await until(lambda: len(server.requests["GetSecret"]) == 2)
        secrets = await asyncio.gather(*(client.kv.get("a") for _ in range(50)))
        self.assertEqual({found.version for found in secrets}, {1})
        cancelled.cancel()
        await until(lambda: [call.is_active() for call in server.calls].count(True) == 1)
        await client.close()
        with self.assertRaises(tenure.ClosedError):
            await closed

    async def test_consecutive_reads_share_a_thread_that_exits_with_the_client(self) -> None:
        server = ScriptedServer(self, GetSecret=[[secret(1)]])
        client = self.connect(server.address)

        with polling_threads() as threads:
            for _ in range(50):
                await client.kv.get("a")

        # A thread is replaced if a call finishes before its callback has been added.
        self.assertIn(len(threads), range(1, 10))

        await client.close()
        await until(lambda: not any(thread.is_alive() for thread in threads))

    async def test_the_thread_of_an_idle_client_exits_and_is_replaced(self) -> None:
        self.enter(mock.patch("tenure._poller.IDLE_MAX_S", 0.01))
        client = self.connect(ScriptedServer(self, GetSecret=[[secret(1)]]).address)

        with polling_threads() as threads:
            await client.kv.get("a")
        await until(lambda: not any(thread.is_alive() for thread in threads))

        self.assertEqual((await client.kv.get("a")).version, 1)

    async def test_several_loops_share_a_client(self) -> None:
        client = self.connect(ScriptedServer(self, GetSecret=[[secret(1)]]).address)

        async def read() -> set[int]:
            return {(await client.kv.get("a")).version for _ in range(20)}

        others = [asyncio.to_thread(asyncio.run, read()) for _ in range(3)]

        self.assertEqual(await asyncio.gather(read(), *others), [{1}] * 4)
        self.assertEqual(await read(), {1})

    async def test_a_cancelled_wait_on_a_watch_loses_nothing(self) -> None:
        release = self.hang()
        server = ScriptedServer(self, Watch=[[release, changes("a", 1, True), self.hang()]])
        async with self.connect(server.address).kv.watch("a") as watch:
            with self.assertRaises(asyncio.TimeoutError):
                await asyncio.wait_for(anext(watch), 0.01)
            release.set()
            self.assertEqual((await anext(watch)).revision, 1)
        self.assertEqual([batch async for batch in watch], [])

    async def test_a_cancelled_login_leaves_no_session(self) -> None:
        release = self.hang()
        server = ScriptedServer(self, LoginUserpass=[[release, login("a")]])
        starting = asyncio.create_task(self.connect(server.address).session(USER))
        await until(lambda: server.requests["LoginUserpass"])
        starting.cancel()
        await asyncio.wait([starting])
        release.set()
        await until(lambda: not [t for t in threading.enumerate() if t.name.startswith("tenure-")])

    async def test_an_async_auth_method_runs_on_the_loop_and_is_guarded(self) -> None:
        wrong = (StatusCode.INVALID_ARGUMENT, "WRONG_CREDENTIALS", "no")
        server = ScriptedServer(self, LoginUserpass=[[login("a")], [wrong]], GetSecret=[[INVALID]])
        method = AsyncUserpass()
        session = await self.connect(server.address).session(method)
        with self.assertRaisesRegex(tenure.InvalidArgumentError, "WRONG_CREDENTIALS"):
            await session.client.kv.get("a")
        await until(lambda: len(method.threads) > 4)
        self.assertEqual(set(method.threads), {threading.current_thread()})
        self.assertEqual(len(server.requests["LoginUserpass"]), 2)

    async def test_an_async_auth_method_is_cancelled_with_its_caller(self) -> None:
        async def interrupt(start: Any, stop: Callable[[asyncio.Task[object]], Any]) -> None:
            method = HangingLogin()
            caller = asyncio.create_task(start(method))
            await until(lambda: method.task)
            stop(caller)
            await until(lambda: method.task and method.task.cancelled() and caller.done())
            if not caller.cancelled():
                self.assertIsInstance(caller.exception(), tenure.ClosedError)

        client = self.connect(self.dead_address())
        await asyncio.gather(
            interrupt(client.login, asyncio.Task.cancel),
            interrupt(client.session, asyncio.Task.cancel),
        )
        await interrupt(client.session, lambda _: client._caller.transport.close())

    async def test_a_later_login_that_hangs_is_reported_and_repeated(self) -> None:
        hanging, release = HangingLogin(), self.hang()
        logins = iter([AsyncUserpass(), hanging])

        class Method:
            async def login(self, client: aio.Client) -> tenure.TokenInfo:
                method: Any = next(logins, AsyncUserpass())
                info: tenure.TokenInfo = await method.login(client.with_timeout(TIMEOUT_S))
                return info

        server = ScriptedServer(
            self,
            LoginUserpass=[[login("a")], [release, login("b")]],
            GetSecret=[[INVALID], [secret(1)]],
        )
        session = await self.connect(server.address).with_timeout(0.25).session(Method())
        read = asyncio.create_task(session.client.with_timeout(TIMEOUT_S).kv.get("a"))
        await until(lambda: "auth method timed out" in str(session.last_error))
        await until(lambda: hanging.task and hanging.task.cancelled())
        release.set()
        self.assertEqual((await read).version, 1)

    async def test_results_report_a_deletion_and_a_recovery(self) -> None:
        server = ScriptedServer(self, LoginUserpass=[[login("a")]], GetSecret=[[secret(1)]])
        session = await self.connect(server.address).session(USER)
        handle = await session.track_secret("a")
        results, blocking = handle.results(), tenure.Handle(handle._worker).results()
        missing = (StatusCode.NOT_FOUND, "SECRET_NOT_FOUND", "no")
        steps: list[tuple[Step, type]] = [
            (secret(1), tenure.KvSecret),
            (missing, tenure.NotFoundError),
            (secret(1), tenure.KvSecret),
        ]
        for step, kind in steps:
            server.scripts["GetSecret"] = [[step]]
            self.assertIsInstance(await asyncio.wait_for(anext(results), TIMEOUT_S), kind)
            self.assertIsInstance(next(blocking), kind)
        await handle.close()
        self.assertEqual([result async for result in results] + list(blocking), [])

    async def test_a_handle_waits_for_a_replacement_and_yields_it(self) -> None:
        def user(name: str) -> credential_pb2.IssueDatabaseCredentialResponse:
            response = credential_pb2.IssueDatabaseCredentialResponse(username=name)
            response.lease.lease_id, response.lease.lease_duration.seconds = name, 3600
            return response

        release = self.hang()
        server = ScriptedServer(
            self,
            LoginUserpass=[[login("a")], [login("b")]],
            IssueDatabaseCredential=[[user("first")], [release, user("second")]],
            GetSecret=[[INVALID], [secret(1)]],
        )
        async with await self.connect(server.address).session(USER) as session:
            users = await session.maintain_database_credential("orders")
            values = aiter(users)
            self.assertEqual((await anext(values)).username, "first")
            await session.client.kv.get("a")
            with self.assertRaises(tenure.ExpiredError):
                await users.wait(0.01)
            asyncio.get_running_loop().call_soon(release.set)
            self.assertEqual((await users.wait()).username, "second")
            self.assertEqual((await anext(values)).username, "second")
        self.assertEqual([value async for value in values], [])
