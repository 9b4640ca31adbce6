"""The SDK for asyncio. It has the methods of the blocking classes, as coroutines.

Auth methods, results and exceptions are those of `tenure`. Calls run on the event loop, and can be
cancelled. Sessions renew in the same background threads as blocking ones, so a busy loop cannot
make a token or lease expire. No object is bound to one event loop.
"""

from __future__ import annotations

import asyncio
import functools
import inspect
import math
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine, Sequence
from typing import Any, Concatenate, Generic, Protocol, cast

import grpc
from grpc import StatusCode

from . import _client, _handle, _session, _tls
from ._auth import AuthMethod, TokenInfo
from ._calls import Calls
from ._credentials import Lease
from ._errors import ConfigError, DeadlineExceededError, TenureError
from ._grpc_channel import AsyncChannel, Options, channel_options
from ._grpc_interceptors import AsyncInterceptor
from ._kv import AsyncKv as Kv
from ._lease_watch import AsyncLeaseWatch as LeaseWatch
from ._maintained_lease import AsyncMaintainedLease as MaintainedLease
from ._pki import AsyncPki as Pki
from ._pki import Certificate
from ._runtime import ASYNCIO, BLOCKING, P, Signal, T, in_thread, run
from ._transit import AsyncTransit as Transit
from ._watch import AsyncKvWatch as KvWatch

__all__ = [
    "AsyncAuthMethod",
    "Client",
    "Handle",
    "Kv",
    "KvWatch",
    "LeaseWatch",
    "MaintainedLease",
    "Pki",
    "Session",
    "TlsSource",
    "Transit",
]


class AsyncAuthMethod(Protocol):
    """A custom way to log in. It runs on the event loop that created the session."""

    async def login(self, client: Client) -> TokenInfo:
        """Logs in with `client`, which has no token."""


class Client(_client.BaseClient, Calls):
    """A client for one cluster, with the arguments of `tenure.Client`."""

    _runtime = ASYNCIO

    @property
    def kv(self) -> Kv:
        """The kv engine."""
        return Kv(self._caller)

    @property
    def transit(self) -> Transit:
        """The transit engine at its default mount."""
        return Transit(self._caller)

    @property
    def pki(self) -> Pki:
        """The pki engine at its default mount."""
        return Pki(self._caller)

    async def login(self, method: AuthMethod | AsyncAuthMethod) -> TokenInfo:
        """Logs in once. Pass the token to `with_token`, or use `session` to stay logged in."""
        if inspect.iscoroutinefunction(method.login):
            return await cast(AsyncAuthMethod, method).login(self.with_token(None))
        client = _client.Client._sharing(self)
        return await in_thread(lambda: client.login(cast(AuthMethod, method)))

    async def session(self, method: AuthMethod | AsyncAuthMethod) -> Session:
        """Logs in, and returns a session that stays logged in. Raises if the first login fails."""
        client, adapted = _client.Client._sharing(self), _to_blocking(method)
        try:
            return Session(await in_thread(lambda: client.session(adapted), _session.Session.close))
        except asyncio.CancelledError:
            if isinstance(adapted, _LoopLogin):
                adapted.cancel()
            raise

    async def maintain_lease(
        self, lease: str | Lease, increment: float | None = None
    ) -> MaintainedLease:
        """Keeps a lease alive until it is lost. See `tenure.Client.maintain_lease`."""
        start = functools.partial(_client.Client._sharing(self).maintain_lease, lease, increment)
        return MaintainedLease((await in_thread(start, lambda held: held.close()))._renewer)

    async def watch_leases(
        self,
        prefix: str = "",
        *,
        accessor: str = "",
        start_revision: int | None = None,
        payloads: bool = False,
        ends_only: bool = False,
    ) -> LeaseWatch:
        """Starts a watch for `async for`. See `tenure.Client.watch_leases`."""
        start = functools.partial(
            _client.Client._sharing(self).watch_leases,
            prefix=prefix,
            accessor=accessor,
            start_revision=start_revision,
            payloads=payloads,
            ends_only=ends_only,
        )
        return LeaseWatch(await in_thread(start, lambda watch: watch.close()))

    async def close(self) -> None:
        """Closes the connections, and with them all copies, sessions, handles and watches."""
        await in_thread(self._caller.transport.close)

    async def __aenter__(self) -> Client:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()


class Handle(_handle.BaseHandle[T], Generic[T]):
    """A secret or credential that is kept current in the background. See `tenure.Handle`."""

    async def wait(self, timeout: float | None = None) -> T:
        """Like `current`, but waits while a credential is being replaced. See `tenure.Handle`."""
        return await self._wait(ASYNCIO, timeout)

    async def __aiter__(self) -> AsyncIterator[T]:
        """Yields the current value, and then waits for each new one until the handle is closed."""
        value = None
        while (value := await self._next(ASYNCIO, value)) is not None:
            yield value

    async def results(self) -> AsyncIterator[T | TenureError]:
        """Also yields one error whenever the value becomes unavailable. See `tenure.Handle`."""
        result: T | TenureError | None = None
        while (result := await self._next_result(ASYNCIO, result)) is not None:
            yield result

    async def close(self) -> None:
        """Stops updating the value. A credential then expires at the end of its TTL."""
        self._worker.stop()

    async def __aenter__(self) -> Handle[T]:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()


class TlsSource(_tls.TlsContexts):
    """Mutual TLS for gRPC and `ssl`. It runs until it, its session or its client is closed."""

    @property
    def certificates(self) -> Handle[Certificate]:
        """The handle of the certificate."""
        return Handle(self._certificates._worker)

    def allow(self, *names: str) -> grpc.aio.ServerInterceptor:
        """Returns an interceptor for `grpc.aio.server`. See `tenure.TlsSource.allow`."""
        return AsyncInterceptor(self._peer_check(names))

    def grpc_channel(
        self,
        target: str,
        server_name: str,
        *,
        options: Options = (),
        interceptors: Sequence[grpc.aio.ClientInterceptor] = (),
    ) -> grpc.aio.Channel:
        """Returns a channel for the current event loop. See `tenure.TlsSource.grpc_channel`."""
        options = channel_options(server_name, options)
        return AsyncChannel(self._identity, target, options, interceptors)

    async def close(self) -> None:
        """Stops renewing the certificate. Later gRPC calls and a server's handshakes fail."""
        self._close()

    async def __aenter__(self) -> TlsSource:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()


def _handle_method(
    method: Callable[Concatenate[_session.Session, P], _handle.Handle[T]],
) -> Callable[Concatenate[Session, P], Coroutine[Any, Any, Handle[T]]]:
    @functools.wraps(method)
    async def start(self: Session, /, *args: P.args, **kwargs: P.kwargs) -> Handle[T]:
        create = functools.partial(method, self._session, *args, **kwargs)
        return Handle((await in_thread(create, _handle.Handle.close))._worker)

    return start


def _tls_method(
    method: Callable[Concatenate[_session.Session, P], _tls.TlsSource],
) -> Callable[Concatenate[Session, P], Coroutine[Any, Any, TlsSource]]:
    @functools.wraps(method)
    async def start(self: Session, /, *args: P.args, **kwargs: P.kwargs) -> TlsSource:
        create = functools.partial(method, self._session, *args, **kwargs)
        source = await in_thread(create, _tls.TlsSource.close)
        return TlsSource(
            source._certificates, source._trust, source._lifetime_s, source._recheck_on
        )

    return start


class Session:
    """A login that stays valid until it or its client is closed. See `tenure.Session`.

    Attributes:
        client: A client that always sends the session's current token.
    """

    def __init__(self, session: _session.Session) -> None:
        self._session = session
        self.client = Client._sharing(session.client)

    @property
    def last_error(self) -> TenureError | None:
        """Why the session could not log in again, or `None` if its last login succeeded."""
        return self._session.last_error

    maintain_database_credential = _handle_method(_session.Session.maintain_database_credential)
    maintain_aws_credential = _handle_method(_session.Session.maintain_aws_credential)
    maintain_certificate = _handle_method(_session.Session.maintain_certificate)
    maintain_identity_token = _handle_method(_session.Session.maintain_identity_token)
    track_secret = _handle_method(_session.Session.track_secret)
    track_static_credential = _handle_method(_session.Session.track_static_credential)
    tls_source = _tls_method(_session.Session.tls_source)
    workload_identity = _tls_method(_session.Session.workload_identity)

    async def close(self) -> None:
        """Stops the session and its handles. The token then expires at the end of its TTL."""
        self._session.close()

    async def logout(self) -> None:
        """Closes the session, and revokes the current token with its leases."""
        await in_thread(self._session.logout)

    async def __aenter__(self) -> Session:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()


class _LoopLogin:
    """Runs an async auth method on its event loop, for a session's thread."""

    def __init__(self, login: Callable[[Client], Awaitable[TokenInfo]]) -> None:
        self._login = login
        self._loop = asyncio.get_running_loop()
        self._is_cancelled = False
        self._is_first = True
        self._changed = Signal()

    def cancel(self) -> None:
        self._is_cancelled = True
        self._changed.notify()

    def login(self, client: _client.Client) -> TokenInfo:
        async def log_in() -> TokenInfo:
            return await self._login(Client._sharing(client))

        if self._loop.is_closed():
            raise ConfigError("the event loop of the async auth method has been closed")
        transport = client._caller.transport
        future = asyncio.run_coroutine_threadsafe(log_in(), self._loop)
        future.add_done_callback(lambda _: self._changed.notify())

        def is_over() -> bool:
            return future.done() or self._is_cancelled or transport.closed.is_set()

        # Only the first login has a caller that can cancel it. The limit of the others lets a
        # call fail with its own error first.
        limit = math.inf if self._is_first else 2 * client._caller.timeout
        self._is_first = False
        is_in_time = run(BLOCKING.wait_for(is_over, limit, self._changed, transport.on_close))
        if future.cancel():
            transport.check_open()
            if not is_in_time:
                message = f"the async auth method timed out after {limit:g} s"
                raise DeadlineExceededError(message, StatusCode.DEADLINE_EXCEEDED)
            raise ConfigError("the async auth method was cancelled")
        return future.result()


def _to_blocking(method: Any) -> AuthMethod:
    return _LoopLogin(method.login) if inspect.iscoroutinefunction(method.login) else method
