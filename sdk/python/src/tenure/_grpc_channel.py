"""gRPC channels that follow a TLS source.

grpcio cannot change a channel's credentials, so the first call after a change creates a new inner
channel. The previous one finishes its calls, and is closed once its certificate has expired.
"""

from __future__ import annotations

import asyncio
import threading
import time
from collections.abc import Callable, Sequence
from typing import Any, Generic, TypeVar

import grpc

from ._errors import ClosedError, ConfigError
from ._grpc_credentials import Identity

C = TypeVar("C", grpc.Channel, grpc.aio.Channel)
Options = Sequence[tuple[str, Any]]
ClientInterceptor = (
    grpc.UnaryUnaryClientInterceptor
    | grpc.UnaryStreamClientInterceptor
    | grpc.StreamUnaryClientInterceptor
    | grpc.StreamStreamClientInterceptor
)
Subscriber = Callable[[grpc.ChannelConnectivity], None]


def channel_options(server_name: str, options: Options) -> Options:
    """Adds the name that the server's certificate must have to a caller's options."""
    if not isinstance(server_name, str) or not server_name or "/" in server_name:
        raise ConfigError(
            f"invalid server name {server_name!r}: must be a DNS name or an IP address, because "
            "grpcio cannot verify a server's URI"
        )
    name_option = "grpc.ssl_target_name_override"
    if name_option in dict(options):
        raise ConfigError(f"the option {name_option} conflicts with server_name; remove it")
    return [*options, (name_option, server_name)]


class _MultiCallable:
    """A method of a stub, which looks up the inner channel for each call."""

    def __init__(self, resolve: Callable[[], Any]) -> None:
        self._resolve = resolve

    def __call__(self, *args: Any, **kwargs: Any) -> Any:
        return self._resolve()(*args, **kwargs)

    def with_call(self, *args: Any, **kwargs: Any) -> Any:
        return self._resolve().with_call(*args, **kwargs)

    def future(self, *args: Any, **kwargs: Any) -> Any:
        return self._resolve().future(*args, **kwargs)


class _Renewing(Generic[C]):
    """The methods that blocking and asyncio channels share."""

    def __init__(
        self, current: Callable[[], Identity], connect: Callable[[grpc.ChannelCredentials], C]
    ) -> None:
        self._current = current
        self._connect: Callable[[grpc.ChannelCredentials], C] = connect
        # Guards the attributes below.
        self._lock = threading.RLock()
        self._identity = current()
        self._channel: C = connect(self._identity.channel_credentials())
        # The replaced channels, with the Unix times at which their certificates expire.
        self._replaced: dict[Any, float] = {}
        self._is_closed = False

    def unary_unary(self, *args: Any, **kwargs: Any) -> Any:
        return _MultiCallable(lambda: self._inner().unary_unary(*args, **kwargs))

    def unary_stream(self, *args: Any, **kwargs: Any) -> Any:
        return _MultiCallable(lambda: self._inner().unary_stream(*args, **kwargs))

    def stream_unary(self, *args: Any, **kwargs: Any) -> Any:
        return _MultiCallable(lambda: self._inner().stream_unary(*args, **kwargs))

    def stream_stream(self, *args: Any, **kwargs: Any) -> Any:
        return _MultiCallable(lambda: self._inner().stream_stream(*args, **kwargs))

    def _inner(self) -> C:
        with self._lock:
            if self._is_closed:
                raise ClosedError("the channel has been closed")
            if (identity := self._current()) != self._identity:
                self._replace(identity)
            for channel, expires_at in list(self._replaced.items()):
                if time.time() >= expires_at:
                    del self._replaced[channel]
                    self._discard(channel)
            return self._channel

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
        self._subscribers: list[Subscriber] = []

    def subscribe(self, callback: Subscriber, try_to_connect: bool = False) -> None:
        with self._lock:
            self._inner().subscribe(callback, try_to_connect)
            self._subscribers.append(callback)

    def unsubscribe(self, callback: Subscriber) -> None:
        with self._lock:
            if callback in self._subscribers:
                self._subscribers.remove(callback)
                self._channel.unsubscribe(callback)

    def _replace(self, identity: Identity) -> None:
        previous = self._channel
        super()._replace(identity)
        for callback in self._subscribers:
            previous.unsubscribe(callback)
            self._channel.subscribe(callback)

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
        await self._inner().wait_for_state_change(last_observed_state)

    async def channel_ready(self) -> None:
        while (state := self.get_state(try_to_connect=True)) != grpc.ChannelConnectivity.READY:
            await self.wait_for_state_change(state)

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
