"""Tests jobs that a maintained lease cancels, against scripted servers."""

from __future__ import annotations

import asyncio
import threading
from unittest import mock

from scripted import ScriptedServer, ScriptedTest
from support import TIMEOUT_S
from test_leases import HOUR_S, REVOKED, renewed

import tenure
from tenure import aio


class LeaseJobTest(ScriptedTest):
    def setUp(self) -> None:
        self.revoke = self.hang()
        server = ScriptedServer(
            self, RenewLease=[[renewed(HOUR_S)]], WatchLeases=[[self.revoke, REVOKED, self.hang()]]
        )

        self.held = self.client(server.address).maintain_lease("a")
        self.async_held = aio.MaintainedLease(self.held._renewer)

    def test_a_loss_cancels_only_the_running_block(self) -> None:
        finished, stop = mock.Mock(), threading.Event()
        with self.held.guard(finished):
            pass

        with self.assertRaisesRegex(tenure.LeaseLostError, "revoked"), self.held.guard(stop.set):
            self.revoke.set()
            stop.wait(TIMEOUT_S)

        self.assertTrue(stop.is_set())
        finished.assert_not_called()

    def test_the_loss_explains_the_exception_of_a_cancelled_block(self) -> None:
        with self.assertRaises(OSError), self.held.guard(mock.Mock()):
            raise OSError

        with self.assertRaises(tenure.LeaseLostError) as raised, self.held.guard(mock.Mock()):
            self.held.close()
            raise OSError
        self.assertIsInstance(raised.exception.__context__, OSError)

    def test_no_job_starts_after_the_loss(self) -> None:
        job = mock.Mock()
        self.held.close()

        with self.assertRaises(tenure.LeaseLostError), self.held.guard(job):
            job()
        with self.assertRaises(tenure.LeaseLostError):
            asyncio.run(self.async_held.run(job))

        job.assert_not_called()

    def test_a_loss_cancels_a_task_and_waits_for_its_cleanup(self) -> None:
        cleaned_up = mock.Mock()

        async def job() -> None:
            try:
                self.revoke.set()
                await asyncio.sleep(TIMEOUT_S)
            except asyncio.CancelledError:
                await asyncio.sleep(0)
                cleaned_up()
                raise

        self.assertEqual(asyncio.run(self.async_held.run(asyncio.sleep, 0, "result")), "result")
        self.assertRaises(tenure.LeaseLostError, asyncio.run, self.async_held.run(job))
        cleaned_up.assert_called_once()

    def test_a_job_is_cancelled_with_its_caller(self) -> None:
        async def check() -> None:
            started = asyncio.Future[asyncio.Task[None] | None]()

            async def job() -> None:
                started.set_result(asyncio.current_task())
                await asyncio.sleep(TIMEOUT_S)

            caller = asyncio.create_task(self.async_held.run(job))
            task = await started

            caller.cancel()
            await asyncio.wait([caller])
            self.assertTrue(caller.cancelled() and task and task.cancelled())

        asyncio.run(check())
