"""The background threads of sessions and handles."""

from __future__ import annotations

import atexit
import os
import threading
import time

from ._errors import ConfigError, TenureError
from ._limited_log import LimitedLog
from ._transport import Backoff

RETRY_FIRST_S = 0.25
# The maximum delay while the cluster is unavailable, and while the server rejects the call.
RETRY_MAX_S = 5.0
REJECTED_RETRY_MAX_S = 30.0
# The time for which a background watch retries by itself, before its worker's backoff applies.
WATCH_RETRY_S = 0.1
_EXIT_WAIT_S = 1.0

_running: dict[Worker, threading.Thread] = {}


class Worker:
    """A daemon thread that calls `step` until it is stopped.

    `step` returns the monotonic time of its next call. `wake` causes an earlier one.
    """

    def __init__(self) -> None:
        self.is_stopped = False
        self.pid = os.getpid()
        self._wake = threading.Event()
        self._log = LimitedLog()

    def step(self) -> float:
        raise NotImplementedError

    def start(self, name: str) -> None:
        thread = threading.Thread(target=self._run, name=f"tenure-{name}", daemon=True)
        _running[self] = thread
        thread.start()

    def warn(self, event: str, error: TenureError) -> None:
        """Logs a failure, unless it is a recent one's repetition, or the worker is stopped."""
        if not self.is_stopped:
            self._log.warning(event, error)

    def wake(self) -> None:
        self._wake.set()

    def stop(self) -> None:
        self.is_stopped = True
        self.wake()

    def _run(self) -> None:
        try:
            while not self.is_stopped:
                delay = self.step() - time.monotonic()
                self._wake.wait(min(max(delay, 0), threading.TIMEOUT_MAX))
                self._wake.clear()
        finally:
            # After an unexpected exception, a handle must not keep serving its last value.
            self.stop()
            del _running[self]


def check_not_forked() -> None:
    """Raises in a process that was forked while a session ran, where gRPC can hang or crash."""
    if any(worker.pid != os.getpid() for worker in _running.copy()):
        raise ConfigError(
            "this process was forked while a session was running, which gRPC does not support: "
            "create sessions only after the fork"
        )


@atexit.register
def _stop_workers() -> None:
    """Gets the threads out of gRPC's native code before the interpreter shuts down."""
    for worker, thread in _running.copy().items():
        # A forked child has none of its parent's threads.
        if thread.is_alive():
            worker.stop()
    _join_stopped_workers()


def _join_stopped_workers() -> None:
    """Waits briefly for the threads that `close` stopped, which a forked child must not inherit."""
    deadline, own = time.monotonic() + _EXIT_WAIT_S, threading.current_thread()
    # A thread can stop further workers as it exits.
    while (left := deadline - time.monotonic()) > 0:
        stopped = (thread for worker, thread in _running.copy().items() if worker.is_stopped)
        thread = next((t for t in stopped if t.is_alive() and t is not own), None)
        if thread is None:
            return
        thread.join(left)


if hasattr(os, "register_at_fork"):
    os.register_at_fork(before=_join_stopped_workers)


class Retry:
    """The time of the next attempt of a background call."""

    def __init__(self) -> None:
        self.at = 0.0
        self._backoff = Backoff(RETRY_FIRST_S)

    def failed(self, error: TenureError, expires_at: float = 0) -> None:
        """Backs off, but fits several attempts in before the value to be replaced expires."""
        maximum = RETRY_MAX_S if error.is_transient else REJECTED_RETRY_MAX_S
        if (remaining := expires_at - time.monotonic()) > 0:
            maximum = min(maximum, max(remaining / 4, RETRY_FIRST_S))
        self.postpone(maximum)

    def postpone(self, maximum: float) -> None:
        self.at = time.monotonic() + self._backoff.next(maximum)

    def is_due(self) -> bool:
        return time.monotonic() >= self.at
