"""Keeps gRPC's polling thread alive between the non-blocking calls of a channel.

gRPC starts a thread for a channel's first `future`, runs the callbacks on it, and lets it exit when
no call is left. So the last call's callback waits for the next call. `grpc.aio` would avoid the
thread, but its channels belong to one event loop, and its global state does not survive a fork.

A waiting thread completes no call, so every `future` of the channel must start here.
"""

from __future__ import annotations

import functools
import os
import threading
import time
from collections.abc import Callable
from typing import Any

import grpc

# The waiting thread references the channel, so this also frees a client that was never closed.
IDLE_MAX_S = 60.0
_EXIT_WAIT_S = 1.0

# The polling threads that wait or are about to, and the events that resume them.
_waiting: dict[threading.Thread, threading.Event] = {}
# The threads that are forking. No polling thread may start to wait meanwhile.
_forking: set[int] = set()


class Poller:
    """Starts the non-blocking unary calls of one channel. Any thread may use it."""

    def __init__(self, channel: grpc.Channel) -> None:
        self._channel = channel
        self._is_wrapped = type(channel).__module__ != "grpc._channel"
        # One key for each call in progress.
        self._calls: set[object] = set()
        self._is_closed = False
        self._resume = threading.Event()

        _register_fork_handler()

    def start(
        self, path: str, message: bytes, on_done: Callable[[], None] | None = None, **options: Any
    ) -> Any:
        """Returns the future of a new call. `options` are those of gRPC's `future`.

        The thread waits only after a call with `on_done`. Do not pass one on a channel with
        streams, which need the same thread.
        """
        method: Any = self._channel.unary_unary(path)
        key, caller = object(), threading.get_ident()

        def finish(_: object) -> None:
            self._calls.discard(key)
            if on_done is None:
                return

            # A call that is already done runs its callback at once, in the caller's thread.
            if threading.get_ident() == caller:
                on_done()
            else:
                self._report_and_wait(on_done)

        try:
            self._calls.add(key)

            # A wrapper may wait for the result. Without one, it is cheaper to resume the thread
            # later, when it can neither compete for the interpreter nor exit.
            if self._is_wrapped:
                self._resume.set()

            call = method.future(message, **options)
            call.add_done_callback(finish)
        except BaseException:
            self._calls.discard(key)
            raise
        finally:
            self._resume.set()

        return call

    def close(self) -> None:
        """Lets the thread exit after the last call."""
        self._is_closed = True
        self._resume.set()

    def _report_and_wait(self, on_done: Callable[[], None]) -> None:
        # `on_done` lets the caller continue, and a later call or fork must find the thread.
        thread = threading.current_thread()
        self._resume.clear()
        _waiting[thread] = self._resume

        try:
            on_done()
            if not (self._calls or self._is_closed or _forking):
                self._resume.wait(IDLE_MAX_S)
        finally:
            _waiting.pop(thread, None)


def _stop_waiting_threads() -> None:
    """With `GRPC_ENABLE_FORK_SUPPORT`, such a thread would delay a fork and break the child."""
    _forking.add(threading.get_ident())
    deadline = time.monotonic() + _EXIT_WAIT_S

    for thread, resume in _waiting.copy().items():
        resume.set()
        thread.join(max(deadline - time.monotonic(), 0))


def _finish_fork_in_parent() -> None:
    _forking.discard(threading.get_ident())


def _finish_fork_in_child() -> None:
    _forking.clear()
    _waiting.clear()


@functools.cache
def _register_fork_handler() -> None:
    """gRPC registers its own handler with the first channel, and the last one runs first."""
    if hasattr(os, "register_at_fork"):
        os.register_at_fork(
            before=_stop_waiting_threads,
            after_in_parent=_finish_fork_in_parent,
            after_in_child=_finish_fork_in_child,
        )
