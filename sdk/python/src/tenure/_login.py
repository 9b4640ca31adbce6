"""A session's threads, which renew its token, watch for revocations, and log in again."""

from __future__ import annotations

import logging
import math
import threading
import time
from collections.abc import MutableMapping
from typing import TYPE_CHECKING
from weakref import WeakValueDictionary

from ._auth import AuthMethod, Token
from ._errors import ClosedError, CompactedError, ConfigError, InvalidTokenError, TenureError
from ._lifetime import Lifetime
from ._stream import ResumingStream
from ._transport import ATTEMPT_TIMEOUT_S
from ._worker import REJECTED_RETRY_MAX_S, WATCH_RETRY_S, Retry, Worker
from .v1 import lease_pb2

if TYPE_CHECKING:
    from ._client import Client

log = logging.getLogger("tenure")


class Login:
    """The token from one login."""

    def __init__(self, client: Client, method: AuthMethod) -> None:
        requested_at = time.monotonic()
        self.info = client.login(method)
        if self.info.num_uses is not None:
            raise ConfigError(
                "a session cannot use a token with a use limit, because its background calls "
                "would spend the uses; set token_num_uses=0"
            )
        # A client that always sends this token.
        self.client = client.with_token(self.info.token)
        self.lifetime = Lifetime(requested_at, self.info.ttl, self.info.renewable)
        # The leases of the handles, by ID.
        self.leases: MutableMapping[str, Lifetime] = WeakValueDictionary()


class LoginWorker(Worker):
    """Keeps a valid token in `login`."""

    def __init__(self, client: Client, method: AuthMethod) -> None:
        super().__init__()
        self._client = client
        self._method = method
        self._retry = Retry()
        self.transport = client._caller.transport
        self.error: TenureError | None = None
        # The workers of the session's handles.
        self.dependents: set[Worker] = set()
        self.login, self._revocations = self._log_in()
        self.transport.on_close.add(self.stop)
        self.is_stopped = self.transport.closed.is_set()
        self.start("session")

    def step(self) -> float:
        login = self.login
        login.lifetime.renew_if_due(
            lambda timeout: login.client.with_timeout(timeout).renew_self().ttl or 0
        )
        if time.monotonic() >= login.lifetime.replace_at and self._retry.is_due():
            self._log_in_again()
        self.wake_dependents()
        lifetime = self.login.lifetime
        return min(lifetime.renew_at, max(lifetime.replace_at, self._retry.at))

    def _log_in_again(self) -> None:
        if isinstance(self._method, Token):
            self._report(
                ConfigError(
                    "the token cannot be extended, and the session has no auth method to replace it"
                )
            )
            self._retry.at = math.inf
            return
        try:
            login, revocations = self._log_in()
        except Exception as failure:
            # An application's own auth method can raise anything.
            error = failure if isinstance(failure, TenureError) else _custom_login_error(failure)
            self._report(error)
            self._retry.failed(error)
            return
        log.info("logged in again, with the accessor %s", login.info.accessor)
        self._revocations.stop()
        # If the session was stopped meanwhile, its thread stops this worker as it exits.
        self._revocations = revocations
        self.login, self.error, self._retry = login, None, Retry()

    def _log_in(self) -> tuple[Login, RevocationWorker]:
        login = Login(self._client, self._method)
        # Start the watch before the token has leases, so that it misses no revocation.
        revocations = RevocationWorker(self, login)
        revocations.start("revocations")
        revocations.has_tried.wait(ATTEMPT_TIMEOUT_S)
        # Another login would yield another unusable token, so this one counts as failed.
        if login.lifetime.is_revoked:
            raise ConfigError(
                "the server rejects the token that it just issued; check that token_bound_cidrs "
                "includes this client's address"
            )
        return login, revocations

    def _report(self, error: TenureError) -> None:
        self.error = error
        if not self.is_stopped:
            log.warning("failed to log in again: %s", error)

    def check_error(self, login: Login, error: TenureError) -> None:
        """Starts the next login if `error`, from a call with `login`, shows that it is invalid."""
        if isinstance(error, InvalidTokenError) and login.lifetime.is_valid():
            login.lifetime.invalidate()
            self.wake()
            self.wake_dependents()

    def wake_dependents(self) -> None:
        for worker in self.dependents.copy():
            worker.wake()

    def stop(self) -> None:
        super().stop()
        self.transport.on_close.discard(self.stop)
        self._revocations.stop()
        for worker in self.dependents.copy():
            worker.stop()


def _custom_login_error(failure: Exception) -> TenureError:
    error = ConfigError(f"the auth method raised {type(failure).__name__}")
    error.__cause__ = failure
    return error


class RevocationWorker(Worker):
    """Reports the revocation of a token and of its leases. Without it, the next renewal does."""

    def __init__(self, session: LoginWorker, login: Login) -> None:
        super().__init__()
        self._session = session
        self._login = login
        self._retry = Retry()
        self._request = lease_pb2.WatchRequest(accessor=login.info.accessor, ends_only=True)
        self._stream = ResumingStream(
            login.client.with_timeout(WATCH_RETRY_S)._caller,
            "/tenure.v1.LeaseService/Watch",
            lease_pb2.WatchResponse,
        )
        # Set once the first attempt to open the stream has succeeded or failed.
        self.has_tried = threading.Event()

    def step(self) -> float:
        try:
            message, _ = self._stream.next(self._request)
        except TenureError as error:
            if isinstance(error, CompactedError):
                self._request.ClearField("start_revision")
            elif not error.is_transient:
                if not isinstance(error, ClosedError):
                    log.debug("stopped watching the token for revocations: %s", error)
                self._session.check_error(self._login, error)
                self.stop()
            self._retry.postpone(REJECTED_RETRY_MAX_S)
            return self._retry.at
        finally:
            self.has_tried.set()
        self._request.start_revision, self._retry = message.revision + 1, Retry()
        for event in message.events:
            if lifetime := self._login.leases.get(event.lease_id):
                lifetime.invalidate()
                self._session.wake_dependents()
        return 0

    def stop(self) -> None:
        super().stop()
        self._stream.close()
