"""gRPC channels that follow a TLS source.

grpcio cannot change a channel's credentials, so the first call after a change creates a new inner
channel. A later call closes the previous one, once its certificate has expired and its calls have
finished. Closing must never cancel a call: asyncio would raise `CancelledError` in the caller.
"""

from __future__ import annotations

import asyncio
import os
import threading
import time
import weakref
from collections.abc import Callable, Sequence
from concurrent.futures import Future
from typing import Any, Generic, TypeVar

import grpc

from ._errors import ClosedError, ConfigError, TenureError
from ._grpc_credentials import Identity
from ._grpc_peers import check_name

C = TypeVar("C", grpc.Channel, grpc.aio.Channel)
Options = Sequence[tuple[str, Any]]
ClientInterceptor = (
    grpc.UnaryUnaryClientInterceptor
    | grpc.UnaryStreamClientInterceptor
    | grpc.StreamUnaryClientInterceptor
    | grpc.StreamStreamClientInterceptor
)
Subscriber = Callable[[grpc.ChannelConnectivity], None]

# How often a wait for a channel's state looks for a new certificate or state.
_POLL_S = 0.05


def channel_options(server_name: str, options: Options) -> Options:
    """Adds the name that the server's certificate must have to a caller's options."""
    if not isinstance(server_name, str) or not server_name.strip(".") or "/" in server_name:
        raise ConfigError(
            f"invalid server name {server_name!r}: must be a DNS name or an IP address, because "
            "grpcio cannot verify a server's URI; for a SPIFFE ID, set dns_names in the server's "
            "role, and give one of those names"
        )
    check_name("server", server_name)
    name_option = "grpc.ssl_target_name_override"
    if name_option in dict(options):
        raise ConfigError(f"the option {name_option} conflicts with server_name; remove it")
    # gRPC sends the name as SNI, in which RFC 6066 forbids a trailing dot.
    return [*options, (name_option, server_name.removesuffix("."))]


class _MultiCallable:
    """A method of a stub, which looks up the inner channel for each call."""

    def __init__(self, channel: _Renewing[Any], bind: Callable[[Any], Any]) -> None:
        self._channel = channel
        self._bind = bind

    def __call__(self, *args: Any, **kwargs: Any) -> Any:
        return self._channel._call(lambda inner: self._bind(inner)(*args, **kwargs))

    def with_call(self, *args: Any, **kwargs: Any) -> Any:
        return self._channel._call(lambda inner: self._bind(inner).with_call(*args, **kwargs))

    def future(self, *args: Any, **kwargs: Any) -> Any:
        return self._channel._call(lambda inner: self._bind(inner).future(*args, **kwargs))


def _is_done(call: Any) -> bool:
    try:
        return bool(call.done())
    except Exception:
        # An asyncio call raises the exception of its failed interceptor.
        return True


class _Renewing(Generic[C]):
    """The methods that blocking and asyncio channels share."""

    def __init__(
        self, current: Callable[[], Identity], connect: Callable[[grpc.ChannelCredentials], C]
    ) -> None:
        self._current = current
        self._connect: Callable[[grpc.ChannelCredentials], C] = connect
        self._locks: dict[int, threading.RLock] = {}
        # `_lock` guards the attributes below.
        self._identity = current()
        self._channel: C = connect(self._identity.channel_credentials())
        # The replaced channels, with the Unix times at which their certificates expire.
        self._replaced: dict[Any, float] = {}
        # Each call's inner channel. The keys are weak, because gRPC cancels an abandoned call.
        self._calls: weakref.WeakKeyDictionary[Any, C] = weakref.WeakKeyDictionary()
        self._is_closed = False

    @property
    def _lock(self) -> threading.RLock:
        """The lock of this process. In a forked child, the parent's may be held forever."""
        return self._locks.setdefault(os.getpid(), threading.RLock())

    def unary_unary(self, *args: Any, **kwargs: Any) -> Any:
        return _MultiCallable(self, lambda inner: inner.unary_unary(*args, **kwargs))

    def unary_stream(self, *args: Any, **kwargs: Any) -> Any:
        return _MultiCallable(self, lambda inner: inner.unary_stream(*args, **kwargs))

    def stream_unary(self, *args: Any, **kwargs: Any) -> Any:
        return _MultiCallable(self, lambda inner: inner.stream_unary(*args, **kwargs))

    def stream_stream(self, *args: Any, **kwargs: Any) -> Any:
        return _MultiCallable(self, lambda inner: inner.stream_stream(*args, **kwargs))

    def _call(self, start: Callable[[C], Any]) -> Any:
        # Represents the call until `start` returns, which takes the whole of a blocking call.
        starting: Future[None] = Future()
        with self._lock:
            self._calls[starting] = channel = self._inner()
        try:
            result = start(channel)
            if isinstance(result, grpc.Future | grpc.aio.Call):
                with self._lock:
                    self._calls[result] = channel
            return result
        finally:
            starting.cancel()

    def _inner(self) -> C:
        with self._lock:
            if self._is_closed:
                raise ClosedError("the channel has been closed")
            if (identity := self._current()) != self._identity:
                self._replace(identity)
            for channel, expires_at in list(self._replaced.items()):
                if time.time() >= expires_at and self._is_idle(channel):
                    del self._replaced[channel]
                    self._discard(channel)
            return self._channel

    def _is_idle(self, channel: C) -> bool:
        return all(_is_done(call) for call, inner in self._calls.items() if inner is channel)

    def _replace(self, identity: Identity) -> None:
        channel = self._connect(identity.channel_credentials())
        self._replaced[self._channel] = self._identity.certificate.expire_time.timestamp()
        self._identity, self._channel = identity, channel

    def _discard(self, channel: C) -> None:
        raise NotImplementedError

    def _mark_closed(self) -> list[C]:
        """Rejects further calls, and returns the inner channels to close."""
        with self._lock:
            self._is_closed = True
            return [*self._replaced, self._channel]


class Channel(_Renewing[grpc.Channel], grpc.Channel):
    def __init__(self, current: Callable[[], Identity], target: str, options: Options) -> None:
        super().__init__(current, lambda secured: grpc.secure_channel(target, secured, options))
        # Each subscriber, with its `try_to_connect`.
        self._subscribers: dict[Subscriber, bool] = {}
        self._is_polling = False

    def subscribe(self, callback: Subscriber, try_to_connect: bool = False) -> None:
        with self._lock:
            self.unsubscribe(callback)
            self._inner().subscribe(callback, try_to_connect)
            self._subscribers[callback] = bool(try_to_connect)
            if not self._is_polling:
                threading.Thread(target=self._poll, name="tenure-channel-poll", daemon=True).start()
                self._is_polling = True

    def unsubscribe(self, callback: Subscriber) -> None:
        with self._lock:
            if self._subscribers.pop(callback, None) is not None:
                self._channel.unsubscribe(callback)

    def _poll(self) -> None:
        """Follows the source while there are subscribers, which may wait without making a call."""
        is_polling = True
        while is_polling:
            time.sleep(_POLL_S)
            with self._lock:
                try:
                    self._inner()
                except TenureError as error:
                    is_polling = not isinstance(error, ClosedError)
                self._is_polling = is_polling = is_polling and bool(self._subscribers)

    def _replace(self, identity: Identity) -> None:
        previous = self._channel
        super()._replace(identity)
        for callback, try_to_connect in list(self._subscribers.items()):
            previous.unsubscribe(callback)
            self._channel.subscribe(callback, try_to_connect)

    def _discard(self, channel: grpc.Channel) -> None:
        # Closing waits for the callbacks of the channel's calls, which may start calls themselves.
        threading.Thread(target=channel.close, name="tenure-channel-close", daemon=True).start()

    def close(self) -> None:
        for channel in self._mark_closed():
            channel.close()

    def __enter__(self) -> Channel:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


class AsyncChannel(_Renewing[grpc.aio.Channel], grpc.aio.Channel):
    def __init__(
        self,
        current: Callable[[], Identity],
        target: str,
        options: Options,
        interceptors: Sequence[grpc.aio.ClientInterceptor],
    ) -> None:
        def connect(credentials: grpc.ChannelCredentials) -> grpc.aio.Channel:
            return grpc.aio.secure_channel(target, credentials, options, interceptors=interceptors)

        super().__init__(current, connect)
        # The event loop holds only weak references to tasks.
        self._closing: set[asyncio.Future[None]] = set()

    def get_state(self, try_to_connect: bool = False) -> grpc.ChannelConnectivity:
        return self._inner().get_state(try_to_connect)

    async def wait_for_state_change(self, last_observed_state: grpc.ChannelConnectivity) -> None:
        # An inner channel's own wait would miss its replacement.
        while self.get_state() == last_observed_state:
            await asyncio.sleep(_POLL_S)

    async def channel_ready(self) -> None:
        while self.get_state(try_to_connect=True) != grpc.ChannelConnectivity.READY:
            await asyncio.sleep(_POLL_S)

    def _discard(self, channel: grpc.aio.Channel) -> None:
        closing = asyncio.ensure_future(channel.close(None))
        self._closing.add(closing)
        closing.add_done_callback(self._closing.discard)

    async def close(self, grace: float | None = None) -> None:
        await asyncio.gather(*(c.close(grace) for c in self._mark_closed()), *self._closing)

    async def __aenter__(self) -> AsyncChannel:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()
