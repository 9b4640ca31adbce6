"""The application's view of a secret or credential that a background thread keeps current."""

from __future__ import annotations

import copy
import math
import threading
import time
from collections.abc import Iterator, Sequence
from typing import Generic, TypeVar

from ._errors import ClosedError, ExpiredError, TenureError
from ._lifetime import Lifetime
from ._login import LoginWorker
from ._runtime import BLOCKING, Runtime, Signal, run
from ._worker import Worker

T = TypeVar("T")


class HandleWorker(Worker, Generic[T]):
    """Holds a handle's value. A subclass updates it."""

    def __init__(self, session: LoginWorker, value: T, lifetimes: Sequence[Lifetime] = ()) -> None:
        super().__init__()
        self.session = session
        self.changed = Signal()
        # Guards the attributes below. Reentrant, because a signal handler may close a TLS source.
        self.lock = threading.RLock()
        self.value: T | TenureError = value
        # For a leased value, the lifetimes of the lease and of its token.
        self.lifetimes = lifetimes
        # The failure of the last attempt to update the value.
        self.error: TenureError | None = None

    def publish(self, value: T, lifetimes: Sequence[Lifetime] = ()) -> None:
        with self.lock:
            if value != self.value:
                self.value = value
            self.lifetimes, self.error = lifetimes, None
        self.changed.notify()

    def withdraw(self, error: TenureError) -> None:
        """Records a failed update that makes the value unavailable."""
        with self.lock:
            self.value = self.error = error
        self.changed.notify()

    def expires_at(self) -> float:
        return min((lifetime.expires_at for lifetime in self.lifetimes), default=math.inf)

    def start(self, name: str) -> None:
        self.session.dependents.add(self)
        if self.session.is_stopped:
            self.stop()
        super().start(name)

    def stop(self) -> None:
        super().stop()
        self.session.dependents.discard(self)
        self.changed.notify()


class BaseHandle(Generic[T]):
    """The methods that blocking and asyncio handles share."""

    def __init__(self, worker: HandleWorker[T]) -> None:
        self._worker = worker

    def current(self) -> T:
        """Returns the current value, without blocking or calling the server.

        A secret keeps its last value while the cluster is unreachable.

        Raises:
            ExpiredError: The credential has expired or was revoked, and has not been replaced yet.
            NotFoundError: The secret is deleted.
            PermissionDeniedError: Access to the secret was withdrawn, or the identity is denied.
            ClosedError: The handle is closed. It recovers by itself from all other errors.
        """
        worker = self._worker
        worker.session.transport.check_open()
        with worker.lock:
            if worker.is_stopped:
                raise ClosedError("the handle or its session has been closed")
            if time.monotonic() >= worker.expires_at():
                state = "has not been replaced yet"
                if worker.error is not None:
                    state = f"replacing it failed: {worker.error}"
                raise ExpiredError(f"the credential has expired or was revoked, and {state}")
            if isinstance(worker.value, TenureError):
                # Raising the same object again would extend its traceback each time.
                raise copy.copy(worker.value)
            return worker.value

    @property
    def expires_in(self) -> float | None:
        """The seconds until the credential expires without a renewal, or `None` without a lease."""
        expires_at = self._worker.expires_at()
        return None if expires_at == math.inf else max(expires_at - time.monotonic(), 0)

    @property
    def last_error(self) -> TenureError | None:
        """Why the last attempt to update the value failed, or `None` if it succeeded."""
        return self._worker.error

    async def _wait(self, runtime: Runtime, timeout: float | None) -> T:
        session = self._worker.session

        def attempt() -> T | None:
            try:
                return self.current()
            except ExpiredError:
                # No replacement can come while logins are rejected.
                error = session.error
                if error and not error.is_transient and not session.login.lifetime.is_valid():
                    raise
                return None

        timeout = session.timeout if timeout is None else timeout
        value = await runtime.wait_for(attempt, timeout, self._worker.changed, session.changed)
        return self.current() if value is None else value

    async def _next(self, runtime: Runtime, previous: T | None) -> T | None:
        """Waits for another value than `previous`. Returns `None` once the handle is closed."""
        result: T | TenureError | None = previous
        while (result := await self._next_result(runtime, result)) is not None:
            if not isinstance(result, TenureError) and result is not previous:
                return result
        return None

    async def _next_result(
        self, runtime: Runtime, previous: T | TenureError | None
    ) -> T | TenureError | None:
        """Like `_next`, but also returns the error of `current`, unless `previous` is an error."""

        def attempt() -> T | TenureError | None:
            try:
                value = self.current()
            except ClosedError:
                raise
            except TenureError as error:
                return None if isinstance(previous, TenureError) else error
            return None if value is previous else value

        try:
            return await runtime.wait_for(attempt, math.inf, self._worker.changed)
        except ClosedError:
            return None


class Handle(BaseHandle[T]):
    """A secret or credential that is kept current in the background. A `Session` creates it.

    It is thread-safe, and runs until it, its session or its client is closed.
    """

    def wait(self, timeout: float | None = None) -> T:
        """Like `current`, but waits while an expired or revoked credential is being replaced.

        Raises `ExpiredError` after `timeout` seconds, by default the client's time limit, or at
        once if the session's login is rejected.
        """
        return run(self._wait(BLOCKING, timeout))

    def __iter__(self) -> Iterator[T]:
        """Yields the current value, and then waits for each new one until the handle is closed.

        A slow reader skips to the latest value. Nothing is yielded while `current` would raise, so
        use `results` to learn that a secret was deleted or denied.
        """
        value = None
        while (value := run(self._next(BLOCKING, value))) is not None:
            yield value

    def results(self) -> Iterator[T | TenureError]:
        """Like iterating, but also yields one error whenever the value becomes unavailable.

        Stop using the previous value then. A credential's expiry is reported at the next attempt to
        replace it.
        """
        result: T | TenureError | None = None
        while (result := run(self._next_result(BLOCKING, result))) is not None:
            yield result

    def close(self) -> None:
        """Stops updating the value. A credential then expires at the end of its TTL."""
        self._worker.stop()

    def __enter__(self) -> Handle[T]:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()
