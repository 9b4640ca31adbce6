"""The two ways to wait: by blocking a thread, or on an asyncio event loop.

Calls, retries and waits are written once, as coroutines that wait only through a `Runtime`. With
`BLOCKING` they never suspend, so `run` completes them without an event loop.
"""

from __future__ import annotations

import asyncio
import contextlib
import functools
import inspect
import math
import threading
import time
from collections.abc import Callable, Coroutine, Iterator, Sequence
from concurrent.futures import Future
from typing import Any, Concatenate, ParamSpec, Protocol, TypeVar

import grpc

from ._cleanup import cancel
from ._node import Connection

P = ParamSpec("P")
T = TypeVar("T")

Metadata = tuple[tuple[str, str], ...]
# A response's message, and the finished call.
Reply = tuple[bytes, grpc.Call]


class Signal(set[Callable[[], None]]):
    """The callbacks to run after a change. Any thread may use it."""

    def notify(self) -> None:
        for callback in self.copy():
            callback()


class Runtime(Protocol):
    async def send(
        self, connection: Connection, path: str, message: bytes, metadata: Metadata, timeout: float
    ) -> Reply:
        """Makes one attempt of a unary call."""

    async def wait_for(
        self, attempt: Callable[[], T | None], timeout: float, *signals: Signal
    ) -> T | None:
        """Calls `attempt` now and after each signal, until its result is true or time runs out."""


class _Blocking:
    async def send(
        self, connection: Connection, path: str, message: bytes, metadata: Metadata, timeout: float
    ) -> Reply:
        method: grpc.UnaryUnaryMultiCallable[bytes, bytes] = connection.channel.unary_unary(path)
        return method.with_call(message, timeout, metadata)

    async def wait_for(
        self, attempt: Callable[[], T | None], timeout: float, *signals: Signal
    ) -> T | None:
        deadline, woken = time.monotonic() + timeout, threading.Event()
        with subscribed(woken.set, signals):
            while not (result := attempt()) and (left := deadline - time.monotonic()) > 0:
                woken.wait(min(left, threading.TIMEOUT_MAX))
                woken.clear()
        return result


class _Asyncio:
    """Uses the channels of the blocking API, which unlike those of `grpc.aio` belong to no loop."""

    async def send(
        self, connection: Connection, path: str, message: bytes, metadata: Metadata, timeout: float
    ) -> Reply:
        is_done = asyncio.Event()
        call = connection.poller.start(
            path, message, _setter(is_done), timeout=timeout, metadata=metadata
        )

        try:
            await is_done.wait()
        except asyncio.CancelledError:
            cancel(call)
            raise
        return call.result(), call

    async def wait_for(
        self, attempt: Callable[[], T | None], timeout: float, *signals: Signal
    ) -> T | None:
        deadline, woken = time.monotonic() + timeout, asyncio.Event()
        with subscribed(_setter(woken), signals), contextlib.ExitStack() as timers:
            while not (result := attempt()) and (left := deadline - time.monotonic()) > 0:
                if left < math.inf:
                    timers.callback(asyncio.get_running_loop().call_later(left, woken.set).cancel)
                await woken.wait()
                woken.clear()
                timers.close()
        return result


BLOCKING: Runtime = _Blocking()
ASYNCIO: Runtime = _Asyncio()


@contextlib.contextmanager
def subscribed(callback: Callable[[], None], signals: Sequence[Signal]) -> Iterator[None]:
    """Runs `callback` after each signal during the block."""
    for signal in signals:
        signal.add(callback)
    try:
        yield
    finally:
        for signal in signals:
            signal.discard(callback)


def _setter(event: asyncio.Event) -> Callable[..., None]:
    """Returns a function with which any thread can set an event of the running loop."""
    loop = asyncio.get_running_loop()

    def set_event(*_: object) -> None:
        # The loop may have been closed.
        with contextlib.suppress(RuntimeError):
            loop.call_soon_threadsafe(event.set)

    return set_event


async def completion(future: Future[Any]) -> None:
    """Waits until a future is done. Cancelling the wait leaves the future running."""
    is_done = asyncio.Event()
    future.add_done_callback(_setter(is_done))
    await is_done.wait()


def start_thread(function: Callable[[], T]) -> Future[T]:
    """Runs a function in a new thread. Long waits would exhaust the loop's default executor."""
    future = Future[T]()

    def work() -> None:
        try:
            future.set_result(function())
        except BaseException as error:
            future.set_exception(error)

    threading.Thread(target=work, name="tenure-aio", daemon=True).start()
    return future


async def in_thread(function: Callable[[], T], discard: Callable[[T], None] | None = None) -> T:
    """Returns the result of a blocking function. After a cancellation, `discard` gets it."""
    future = start_thread(function)
    try:
        await completion(future)
    except asyncio.CancelledError:
        if discard is not None:
            future.add_done_callback(lambda _: future.exception() or discard(future.result()))
        raise
    return future.result()


def run(coroutine: Coroutine[Any, Any, T]) -> T:
    """Returns the result of a coroutine that waits only through `BLOCKING`."""
    try:
        coroutine.send(None)
    except StopIteration as stop:
        result: T = stop.value
        return result
    coroutine.close()
    raise RuntimeError("a blocking call tried to use an event loop")


def blocking(
    method: Callable[Concatenate[Any, P], Coroutine[Any, Any, T]],
) -> Callable[Concatenate[Any, P], T]:
    """Returns a blocking method that runs an async method of the object's `_calls`."""

    @functools.wraps(method)
    def call(self: Any, /, *args: P.args, **kwargs: P.kwargs) -> T:
        return run(method(self._calls, *args, **kwargs))

    # `Mock(spec=...)` would follow `__wrapped__`, and take the method for a coroutine.
    vars(call)["__signature__"] = inspect.signature(method)
    del call.__wrapped__
    return call
