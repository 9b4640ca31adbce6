"""The thread on which all maintained leases of a client and its copies are renewed."""

from __future__ import annotations

import asyncio
import math
import threading
from collections import deque
from collections.abc import Callable, Coroutine
from typing import TYPE_CHECKING, Any

from ._renewal_batches import RenewalBatches
from ._runtime import ASYNCIO, Signal
from ._transport import Transport
from ._worker import Worker

if TYPE_CHECKING:
    from ._lease_renewer import LeaseRenewer

# A burst of renewals must leave room for the application's calls. Proxies commonly allow 100 calls
# on a connection.
_CONCURRENT_RENEWALS_MAX = 16
# A renewal stops counting after this time, so that a slow database cannot hold up other leases.
_SLOT_MAX_S = 0.5

_loops: dict[Transport, RenewalLoop] = {}
# Reentrant, because a signal handler may close the client.
_loops_lock = threading.RLock()


class RenewalLoop(Worker):
    """An event loop with a task for each lease. It stops with the last lease."""

    def __init__(self, transport: Transport) -> None:
        super().__init__()
        self._transport = transport
        self._renewers: set[LeaseRenewer] = set()
        # The leases that have no task yet.
        self._added: deque[LeaseRenewer] = deque()
        self._changed = Signal()
        self._slots = asyncio.Semaphore(_CONCURRENT_RENEWALS_MAX)
        self.batches = RenewalBatches()

    @classmethod
    def add(cls, renewer: LeaseRenewer) -> RenewalLoop:
        candidate = cls(renewer.caller.transport)
        with _loops_lock:
            loop = _loops.setdefault(candidate._transport, candidate)
            loop._renewers.add(renewer)

        loop._added.append(renewer)
        loop._changed.notify()
        if loop is candidate:
            loop.start("leases")
        return loop

    def remove(self, renewer: LeaseRenewer) -> None:
        with _loops_lock:
            self._renewers.discard(renewer)
            if not self._renewers:
                self.stop()

    def uses_batches(self) -> bool:
        """Returns whether there are more leases than slots."""
        return len(self._renewers) > _CONCURRENT_RENEWALS_MAX

    async def run_in_slot(self, renew: Callable[[], Coroutine[Any, Any, None]]) -> None:
        """Runs a renewal once few enough others are in progress."""
        async with self._slots:
            renewal = asyncio.create_task(renew())
            await asyncio.wait([renewal], timeout=_SLOT_MAX_S)
        await renewal

    def step(self) -> float:
        asyncio.run(self._start_tasks())
        return 0

    async def _start_tasks(self) -> None:
        # The event loop has only weak references to its tasks.
        tasks: set[asyncio.Task[None]] = set()
        while not self.is_stopped:
            while self._added:
                task = asyncio.create_task(self._added.popleft().keep_alive(self))
                tasks.add(task)
                task.add_done_callback(tasks.discard)

            await ASYNCIO.wait_for(lambda: self.is_stopped or self._added, math.inf, self._changed)

    def stop(self) -> None:
        with _loops_lock:
            if _loops.get(self._transport) is self:
                del _loops[self._transport]
        super().stop()
        self._changed.notify()
