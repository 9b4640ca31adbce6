"""The application's view of a lease that a background thread keeps alive."""

from __future__ import annotations

import asyncio
import contextlib
import math
import os
import threading
import time
from collections.abc import Awaitable, Callable, Iterator

from ._errors import TenureError
from ._lease_loss import LeaseLoss, LeaseLostError
from ._lease_renewer import LeaseRenewer
from ._runtime import ASYNCIO, BLOCKING, P, Runtime, T, run, subscribed


class BaseMaintainedLease:
    """The methods that the blocking and the asyncio class share."""

    def __init__(self, renewer: LeaseRenewer) -> None:
        self._renewer = renewer

    @property
    def id(self) -> str:
        """The lease ID."""
        return self._renewer.lease_id

    @property
    def lost(self) -> LeaseLoss | None:
        """Why the lease was lost, or `None` while it is held. It does not call the server."""
        # A forked child has no thread that would notice a revocation.
        return self._renewer.loss() if self._renewer.pid == os.getpid() else LeaseLoss.CLOSED

    @property
    def expires_in(self) -> float:
        """The seconds until the lease is lost without a further renewal."""
        return 0 if self.lost else max(self._renewer.lifetime.expires_at - time.monotonic(), 0)

    @property
    def last_error(self) -> TenureError | None:
        """Why the last renewal failed, or `None` if it succeeded."""
        return self._renewer.error

    async def _wait_lost(self, runtime: Runtime, timeout: float | None) -> LeaseLoss | None:
        limit = math.inf if timeout is None else timeout
        return await runtime.wait_for(lambda: self.lost, limit, self._renewer.changed)

    def _check_held(self) -> None:
        if loss := self.lost:
            raise LeaseLostError(f"lost the lease {self.id}: {loss.value}")


class MaintainedLease(BaseMaintainedLease):
    """A lease that is renewed in the background until it is lost. It is thread-safe."""

    def wait_lost(self, timeout: float | None = None) -> LeaseLoss | None:
        """Waits until the lease is lost, and returns why. Returns `None` after `timeout`."""
        return run(self._wait_lost(BLOCKING, timeout))

    @contextlib.contextmanager
    def guard(self, cancel: Callable[[], object]) -> Iterator[None]:
        """Runs a `with` block only if the lease is held, and calls `cancel` if it is then lost.

        `cancel` must make the block stop, as `Event.set` or `Popen.terminate` can. It runs at most
        once, in a thread of its own. The block's exit waits for it, so it never hits a later job.

        Raises:
            LeaseLostError: The lease was lost before the block, or by its end. An exception from
                the block is then the error's `__context__`.
        """
        lock, is_running = threading.Lock(), False

        def cancel_if_running() -> None:
            with lock:
                if is_running:
                    cancel()

        def on_loss() -> None:
            # The thread that reports the loss renews other leases, so it must not wait.
            # No thread can start while the interpreter shuts down.
            with contextlib.suppress(RuntimeError):
                threading.Thread(target=cancel_if_running, name="tenure-loss", daemon=True).start()

        with subscribed(on_loss, [self._renewer.changed]):
            with lock:
                self._check_held()
                is_running = True

            try:
                yield
            except Exception:
                self._check_held()
                raise
            finally:
                with lock:
                    is_running = False

        self._check_held()

    def close(self) -> None:
        """Stops renewing the lease, without revoking it."""
        self._renewer.stop()

    def __enter__(self) -> MaintainedLease:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


class AsyncMaintainedLease(BaseMaintainedLease):
    """A lease that is renewed in a background thread. See `tenure.MaintainedLease`."""

    async def wait_lost(self, timeout: float | None = None) -> LeaseLoss | None:
        """Waits until the lease is lost, and returns why. Returns `None` after `timeout`."""
        return await self._wait_lost(ASYNCIO, timeout)

    async def run(self, job: Callable[P, Awaitable[T]], /, *args: P.args, **kwargs: P.kwargs) -> T:
        """Awaits `job(*args, **kwargs)` only if the lease is held, and cancels it at the loss.

        The job runs in a task of its own, which is also cancelled with the caller's. This method
        waits for the job's cleanup.

        Raises:
            LeaseLostError: The lease was lost before the job started, or by its end. An exception
                from the job is then the error's `__context__`.
        """

        async def start() -> T:
            self._check_held()
            return await job(*args, **kwargs)

        async def cancel_at_loss() -> None:
            await self.wait_lost()
            work.cancel()

        self._check_held()
        work = asyncio.create_task(start())
        canceller = asyncio.create_task(cancel_at_loss())
        try:
            await asyncio.wait([work])
        except asyncio.CancelledError:
            work.cancel()
            await asyncio.wait([work])
            raise
        finally:
            canceller.cancel()

        try:
            return work.result()
        finally:
            self._check_held()

    async def close(self) -> None:
        """Stops renewing the lease, without revoking it."""
        self._renewer.stop()

    async def __aenter__(self) -> AsyncMaintainedLease:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()
