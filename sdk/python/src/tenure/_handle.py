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
from ._worker import Worker

T = TypeVar("T")


class HandleWorker(Worker, Generic[T]):
    """Holds a handle's value. A subclass updates it."""

    def __init__(self, session: LoginWorker, value: T, lifetimes: Sequence[Lifetime] = ()) -> None:
        super().__init__()
        self.session = session
        # Guards the attributes below, and signals their changes.
        self.changed = threading.Condition()
        self.value: T | TenureError = value
        # For a leased value, the lifetimes of the lease and of its token.
        self.lifetimes = lifetimes
        # The failure of the last attempt to update the value.
        self.error: TenureError | None = None

    def publish(self, value: T, lifetimes: Sequence[Lifetime] = ()) -> None:
        with self.changed:
            if value != self.value:
                self.value = value
            self.lifetimes, self.error = lifetimes, None
            self.changed.notify_all()

    def withdraw(self, error: TenureError) -> None:
        """Records a failed update that makes the value unavailable."""
        with self.changed:
            self.value = self.error = error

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
        with self.changed:
            self.changed.notify_all()


class Handle(Generic[T]):
    """A secret or credential that is kept current in the background. A `Session` creates it.

    It is thread-safe, and runs until it, its session or its client is closed.
    """

    def __init__(self, worker: HandleWorker[T]) -> None:
        self._worker = worker

    def current(self) -> T:
        """Returns the current value, without blocking or calling the server.

        A secret keeps its last value while the cluster is unreachable.

        Raises:
            ExpiredError: The credential has expired or was revoked, and has not been replaced yet.
            NotFoundError: The secret is deleted.
            PermissionDeniedError: Access to the secret was withdrawn.
            ClosedError: The handle is closed. It recovers by itself from all other errors.
        """
        worker = self._worker
        worker.session.transport.check_open()
        with worker.changed:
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

    def __iter__(self) -> Iterator[T]:
        """Yields the current value, and then waits for each new one until the handle is closed.

        A slow reader skips to the latest value. Nothing is yielded while `current` would raise.
        """
        previous = None
        while True:
            with self._worker.changed:
                try:
                    value = self.current()
                except ClosedError:
                    return
                except TenureError:
                    value = None
                if value is None or value is previous:
                    self._worker.changed.wait()
                    continue
            previous = value
            yield value

    @property
    def expires_in(self) -> float | None:
        """The seconds until the credential expires without a renewal, or `None` without a lease."""
        expires_at = self._worker.expires_at()
        return None if expires_at == math.inf else max(expires_at - time.monotonic(), 0)

    @property
    def last_error(self) -> TenureError | None:
        """Why the last attempt to update the value failed, or `None` if it succeeded."""
        return self._worker.error

    def close(self) -> None:
        """Stops updating the value. A credential then expires at the end of its TTL."""
        self._worker.stop()

    def __enter__(self) -> Handle[T]:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()
