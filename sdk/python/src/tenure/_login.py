"""A session's threads, which renew its token, watch for revocations, and log in again."""

from __future__ import annotations

import copy
import logging
import math
import threading
import time
from collections.abc import Awaitable, Callable, MutableMapping, Sequence
from typing import TYPE_CHECKING
from weakref import WeakValueDictionary

from grpc import StatusCode

from ._auth import AuthMethod, Token
from ._errors import (
    ClosedError,
    ConfigError,
    DeadlineExceededError,
    InvalidTokenError,
    MfaRequiredError,
    NotFoundError,
    TenureError,
    as_invalid_token,
)
from ._lifetime import Lifetime
from ._lockout import LockoutGuard
from ._revocations import RevocationWatcher, is_final
from ._runtime import BLOCKING, Runtime, Signal, T, run
from ._transport import ATTEMPT_TIMEOUT_S, Backoff
from ._worker import RETRY_FIRST_S, RETRY_MAX_S, Retry, Worker
from .v1 import lease_pb2

if TYPE_CHECKING:
    from ._client import Client

log = logging.getLogger("tenure")

# A token that becomes invalid this soon after its login does not reset the session's backoff.
_EARLY_LOSS_S = 1.0


class _NoNewTokenError(ConfigError):
    """The auth method returned the current token. Calls wait, because it was not rejected."""

    @property
    def is_transient(self) -> bool:
        return True


class Login:
    """The token from one login."""

    def __init__(self, client: Client, method: AuthMethod) -> None:
        requested_at = time.monotonic()
        self.info = client.login(method)
        self.received_at = time.monotonic()
        self.was_lost_early = False
        if self.info.num_uses is not None:
            raise ConfigError(
                "a session cannot use a token with a use limit, because its background calls "
                "would spend the uses; set token_num_uses=0"
            )
        for warning in self.info.warnings:
            log.warning("the server returned a warning for the login: %s", warning)
        # A client that always sends this token.
        self.client = client.with_token(self.info.token)._with(guard=None)
        self.lifetime = Lifetime(requested_at, self.info.ttl, self.info.renewable)
        # The leases of the handles, by ID.
        self.leases: MutableMapping[str, Lifetime] = WeakValueDictionary()
        # Held to add to `leases` or to iterate over it.
        self.leases_lock = threading.Lock()


class LoginWorker(Worker):
    """Keeps a valid token in `login`."""

    def __init__(self, client: Client, method: AuthMethod) -> None:
        super().__init__()
        self._client = client._with(guard=LockoutGuard())
        self._method = method
        self._retry = Retry()
        self._early_losses = Backoff(RETRY_FIRST_S)
        self.transport = client._caller.transport
        self.timeout = client._caller.timeout
        self.can_log_in = not isinstance(method, Token)
        self.error: TenureError | None = None
        # Notified when `login` or `error` changes, and when the worker stops.
        self.changed = Signal()
        # The workers of the session's handles.
        self.dependents: set[Worker] = set()
        self.login, self._revocations = self._log_in(None)
        self.transport.on_close.add(self.stop)
        self.is_stopped = self.transport.closed.is_set()
        self.start("session")

    def step(self) -> float:
        login = self.login
        login.lifetime.renew_if_due(
            lambda timeout: login.client.with_timeout(timeout).renew_self().ttl or 0
        )
        # A late renewal makes an expired token valid again.
        self.changed.notify()
        if time.monotonic() >= login.lifetime.replace_at and self._retry.is_due():
            self._log_in_again()
        self.wake_dependents()
        lifetime = self.login.lifetime
        return min(lifetime.renew_at, max(lifetime.replace_at, self._retry.at))

    def _log_in_again(self) -> None:
        if not self.can_log_in:
            self._report(
                ConfigError(
                    "the token cannot be extended, and the session has no auth method to replace it"
                )
            )
            self._retry.at = math.inf
            return
        try:
            login, revocations = self._log_in(self.login)
        except Exception as failure:
            # An application's own auth method can raise anything.
            error = failure if isinstance(failure, TenureError) else _custom_login_error(failure)
            self._report(error)
            self._retry.failed(error, self.login.lifetime.expires_at)
            return
        log.info("logged in again, with the accessor %s", login.info.accessor)
        self._revocations.stop()
        # If the session was stopped meanwhile, its thread stops this worker as it exits.
        self._revocations = revocations
        if not self.login.was_lost_early:
            self._early_losses = Backoff(RETRY_FIRST_S)
        self.login, self.error, self._retry = login, None, Retry()
        self.changed.notify()

    def _log_in(self, previous: Login | None) -> tuple[Login, RevocationWorker]:
        login = Login(self._client, self._method)
        if previous and previous.info.token == login.info.token and previous.lifetime.is_valid():
            raise _NoNewTokenError("the token cannot be extended, and the auth method has no other")
        # Start the watch before the token has leases, so that it misses no revocation.
        revocations = RevocationWorker(self, login)
        revocations.start("revocations")
        revocations.has_tried.wait(ATTEMPT_TIMEOUT_S)
        # Another login would yield another unusable token, so this one counts as failed.
        if login.lifetime.is_revoked:
            raise ConfigError(
                "the server rejects the token that it just issued; check that token_bound_cidrs "
                "includes this client's address, and that the client uses the token's namespace"
            )
        return login, revocations

    def _report(self, error: TenureError) -> None:
        self.error = error
        self.changed.notify()
        self.warn("failed to log in again", error)

    async def call_with_login(
        self,
        runtime: Runtime,
        send: Callable[[Login], Awaitable[T]],
        timeout: float,
        namespace: str,
        is_idempotent: bool = False,
        needs_same_token: bool = False,
    ) -> T:
        """Calls `send` with a valid token, and once more with the next if the server rejects it."""
        deadline = time.monotonic() + timeout
        may_resend = self.can_log_in and not needs_same_token
        while True:
            remaining = deadline - time.monotonic()
            login = await runtime.wait_for(self.usable_login, remaining, self.changed)
            if login is None:
                raise self.login_timeout(timeout)
            try:
                return await send(login)
            except InvalidTokenError as error:
                if not self.covers(namespace):
                    raise

                self.check_error(login, error)
                # A request ID is scoped to its token, so it cannot protect a write with another.
                if not may_resend or (error.maybe_applied and not is_idempotent):
                    raise
                may_resend = False

    def with_login(self, request: Callable[[Login], T]) -> T:
        """Makes the first request of a handle, which waits for a login like any other call."""

        async def send(login: Login) -> T:
            return request(login)

        return run(self.call_with_login(BLOCKING, send, self.timeout, self._client.namespace))

    def usable_login(self) -> Login | None:
        """Returns the login for a call, or `None` if the call must wait for the next one."""
        self.check_open()
        error, login = self.error, self.login
        # Without an auth method there is nothing to wait for, so the server reports the error.
        if login.lifetime.is_valid() or not self.can_log_in:
            return login
        if isinstance(error, MfaRequiredError):
            raise copy.copy(error)
        if error is not None and not error.is_transient:
            raise as_invalid_token(error) from error.__cause__
        return None

    def login_timeout(self, timeout: float) -> DeadlineExceededError:
        """Returns the error of a call that waited for a login in vain."""
        cause = f": {self.error}" if self.error else ""
        message = f"timed out after {timeout:g} s while the session was logging in again{cause}"
        error = DeadlineExceededError(message, StatusCode.DEADLINE_EXCEEDED)
        error.maybe_applied = False
        return error

    def check_open(self) -> None:
        self.transport.check_open()
        if self.is_stopped:
            raise ClosedError("the session has been closed")

    def covers(self, namespace: str) -> bool:
        """Returns whether a valid token is accepted there. Elsewhere it can appear invalid."""
        return namespace.startswith(self._client.namespace)

    def check_error(self, login: Login, error: TenureError) -> None:
        """Starts the next login if `error`, from a call with `login`, shows that it is invalid."""
        if isinstance(error, InvalidTokenError) and login.lifetime.is_valid():
            # During the first login, `self.login` is not set yet.
            if login is getattr(self, "login", None):
                now = time.monotonic()
                login.was_lost_early = now - login.received_at < _EARLY_LOSS_S
                # Calls are waiting now, so skip the backoff of failed logins.
                delay = self._early_losses.next(RETRY_MAX_S) if login.was_lost_early else 0
                self._retry.at = now + delay

            login.lifetime.invalidate()
            self.wake()
            self.wake_dependents()

    def wake_dependents(self) -> None:
        for worker in self.dependents.copy():
            worker.wake()

    def stop(self) -> None:
        super().stop()
        self.changed.notify()
        self.transport.on_close.discard(self.stop)
        self._revocations.stop()
        for worker in self.dependents.copy():
            worker.stop()


def _custom_login_error(failure: Exception) -> TenureError:
    error = ConfigError(f"the auth method raised {type(failure).__name__}")
    error.__cause__ = failure
    return error


def is_lease_revoked(client: Client, lease_id: str) -> bool | None:
    """Returns whether a lookup proves a revocation, or `None` if the cluster is unavailable."""
    request = lease_pb2.LookupLeaseRequest(lease_id=lease_id)
    try:
        lease = client.call(request, lease_pb2.LookupLeaseResponse).lease
    except TenureError as error:
        return isinstance(error, NotFoundError | InvalidTokenError) if is_final(error) else None

    # A revoked lease has no time left until its credential has been deleted.
    return lease.HasField("ttl") and not lease.ttl.ToNanoseconds()


class RevocationWorker(RevocationWatcher):
    """Reports the revocation of a session's token and of its leases."""

    def __init__(self, session: LoginWorker, login: Login) -> None:
        super().__init__(login.client._caller, login.info.accessor)
        self._session = session
        self._login = login
        # The leases that may have been revoked, or lost in a restore, while there was no watch.
        self._unchecked: list[tuple[str, Lifetime]] = []

    def on_rejection(self, error: TenureError) -> None:
        self._session.check_error(self._login, error)

    def on_events(self, events: Sequence[lease_pb2.LeaseEvent], follows_gap: bool) -> None:
        if follows_gap:
            with self._login.leases_lock:
                self._unchecked = list(self._login.leases.items())

        for event in events:
            if lifetime := self._login.leases.get(event.lease_id):
                lifetime.invalidate()
                self._session.wake_dependents()
        self._check_leases()

    def _check_leases(self) -> None:
        """Looks up the unchecked leases. After a failure, the watch's next message resumes this."""
        while self._unchecked and not self.is_stopped:
            lease_id, lifetime = self._unchecked[-1]
            is_revoked = is_lease_revoked(self._login.client, lease_id)
            if is_revoked is None:
                return

            self._unchecked.pop()
            if is_revoked:
                lifetime.invalidate()
                self._session.wake_dependents()
