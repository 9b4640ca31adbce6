"""The threads that keep a handle's credential valid, or its secret current."""

from __future__ import annotations

import logging
import math
import time
from collections.abc import Callable
from typing import TYPE_CHECKING, Generic, TypeVar

from grpc import StatusCode

from ._credentials import AwsCredential, DatabaseCredential, IdentityToken
from ._errors import ConfigError, InvalidTokenError, NamespaceUnsupportedError, TenureError
from ._handle import HandleWorker, T
from ._lifetime import SESSION_SCHEDULE, Lifetime, Schedule
from ._login import Login, LoginWorker, is_lease_revoked
from ._namespace import may_be_in_descendant
from ._pki import Certificate
from ._watch import KvChanges, KvWatch
from ._worker import Retry

if TYPE_CHECKING:
    from ._client import Client

log = logging.getLogger("tenure")

Credential = DatabaseCredential | AwsCredential | Certificate | IdentityToken
C = TypeVar("C", bound=Credential)

# The maximum time between two reads of a secret or lease that cannot be watched.
_POLL_MAX_S = 10.0
# A lookup runs in the thread that renews the lease, and must not delay a renewal for long.
_LOOKUP_TIMEOUT_S = 1.0
_REJECTIONS = (
    StatusCode.NOT_FOUND,
    StatusCode.PERMISSION_DENIED,
    StatusCode.INVALID_ARGUMENT,
    StatusCode.FAILED_PRECONDITION,
)


class _Issued(Generic[C]):
    """A credential, its lease and the token that owns it."""

    def __init__(self, issue: Callable[[Client], C], owner: Login, schedule: Schedule) -> None:
        requested_at = time.monotonic()
        self.credential: C = issue(owner.client)
        credential: Credential = self.credential
        lease = None if isinstance(credential, IdentityToken) else credential.lease
        self.owner = owner
        self.lease_id = lease.id if lease else ""
        if isinstance(credential, Certificate):
            self.name = f"the certificate {credential.serial_number}"
            self.lifetime = Lifetime(time.monotonic(), _time_left(credential), False, schedule)
        elif isinstance(credential, IdentityToken):
            self.name = f"an identity token for {credential.client_id}"
            # The expiry time is rounded down to a whole second.
            self.lifetime = Lifetime(requested_at, credential.ttl - 1, renewable=False)
        else:
            assert lease is not None
            self.name = f"the lease {lease.id}"
            self.lifetime = Lifetime(requested_at, lease.ttl, lease.renewable)
        # A credential without a lease outlives its token.
        self.lifetimes = (self.lifetime, owner.lifetime) if lease else (self.lifetime,)
        if lease:
            with owner.leases_lock:
                owner.leases[lease.id] = self.lifetime

        # The token's watch may not cover a descendant, and reports no events for its deletion.
        self.next_lookup = Retry()
        if not may_be_in_descendant(self.lease_id, owner.info.accessor):
            self.next_lookup.at = math.inf

    def look_up_if_due(self) -> None:
        if not self.next_lookup.is_due():
            return

        # The ID selects the namespace. Naming a deleted one would look like a policy's denial.
        root = self.owner.client.with_namespace("").with_timeout(_LOOKUP_TIMEOUT_S)
        if is_lease_revoked(root, self.lease_id):
            self.lifetime.invalidate()
            self.next_lookup.at = math.inf
        else:
            self.next_lookup.postpone(_POLL_MAX_S)

    def renew(self, timeout: float) -> float:
        return self.owner.client.with_timeout(timeout).renew_lease(self.lease_id).ttl


def _time_left(certificate: Certificate) -> float:
    """Uses the wall clock, as the certificate's verifiers do."""
    left = certificate.expire_time.timestamp() - time.time()
    if left <= 0:
        raise ConfigError(
            f"the new certificate expired at {certificate.expire_time}; check this machine's clock"
        )
    return left


class CredentialUpdater(HandleWorker[C]):
    """Renews a credential, and replaces it before its lease or its token expires."""

    # The schedule of a certificate.
    _schedule = SESSION_SCHEDULE

    def __init__(self, session: LoginWorker, issue: Callable[[Client], C]) -> None:
        self._issue: Callable[[Client], C] = issue
        self._issued: _Issued[C] = session.with_login(self._issue_with)
        self._retry = Retry()
        # The token of the last attempt to get a credential.
        self._attempted_with = self._issued.owner
        self._unwanted: C | None = None
        super().__init__(session, self._issued.credential, self._issued.lifetimes)

    @property
    def latest(self) -> C:
        """The last credential that was issued, even if it has expired."""
        return self._issued.credential

    def replace_early(self, credential: C) -> None:
        """Starts the replacement of `credential`, which stays available until that succeeds."""
        self._unwanted = credential
        self.wake()

    def step(self) -> float:
        self._issued.lifetime.renew_if_due(self._issued.renew)
        self._issued.look_up_if_due()
        # A late renewal, of the lease or of its token, makes an expired credential valid again.
        self.changed.notify()
        login = self.session.login
        if login is not self._attempted_with:
            self._attempted_with, self._retry = login, Retry()
        if time.monotonic() >= self._replace_at(login):
            self._replace(login)

        issued = self._issued
        return min(issued.lifetime.renew_at, issued.next_lookup.at, self._replace_at(login))

    def _issue_with(self, login: Login) -> _Issued[C]:
        return _Issued(self._issue, login, self._schedule)

    def _replace_at(self, login: Login) -> float:
        issued = self._issued
        due = 0 if issued.credential is self._unwanted else issued.lifetime.replace_at
        if issued.lease_id:
            due = min(due, issued.owner.lifetime.expires_at) if issued.owner is login else 0
        return max(due, self._retry.at)

    def _may_issue_with(self, login: Login) -> bool:
        return login.lifetime.is_valid()

    def _replace(self, login: Login) -> None:
        if not self._may_issue_with(login):
            self._fail(self.session.error or InvalidTokenError("the session is logging in again"))
            return
        try:
            issued = self._issue_with(login)
        except TenureError as error:
            self.session.check_error(login, error)
            self._fail(error)
            return
        log.info("replaced %s with %s", self._issued.name, issued.name)
        self._issued, self._retry = issued, Retry()
        self.publish(issued.credential, issued.lifetimes)

    def _fail(self, error: TenureError) -> None:
        self.error = error
        self._retry.failed(error, self.expires_at())
        self.warn("failed to replace a credential", error)


class WatchUpdater(HandleWorker[T]):
    """Reads a value after each change that a watch reports, or polls it without a watch."""

    def __init__(self, session: LoginWorker, value: T, watch: Callable[[], KvWatch]) -> None:
        super().__init__(session, value)
        self._new_watch = watch
        self._watch = watch()
        self._login = session.login
        self._watch_retry = Retry()
        # Set while the value must be read.
        self._read_retry: Retry | None = None

    def step(self) -> float:
        if self._login is not self.session.login:
            self._login, self._watch_retry = self.session.login, Retry()
            self._read_retry = self._read_retry and Retry()
        if self._read_retry is not None:
            if self._read_retry.is_due():
                self._refresh(self._read_retry)
            return self._read_retry.at if self._read_retry else 0
        if not self._watch_retry.is_due():
            return self._watch_retry.at
        try:
            changes = next(self._watch)
        except StopIteration:
            self.stop()
            return math.inf
        except TenureError as error:
            log.debug("failed to watch a secret; polling it: %s", error)
            self._on_watch(error)
            self._watch, self._read_retry = self._new_watch(), Retry()
            self._watch_retry.postpone(_POLL_MAX_S)
            return 0
        self._on_watch(changes)
        if changes.is_state or changes.events or self.error is not None:
            self._read_retry = Retry()
        # Only a watch that stays open resets the backoff.
        if not changes.is_state:
            self._watch_retry = Retry()
        return 0

    def _on_watch(self, result: KvChanges | TenureError) -> None:
        """Receives each result of the watch, before the read that it causes."""

    def _refresh(self, retry: Retry) -> None:
        """Reads the value, and either clears `_read_retry` or postpones `retry`."""
        raise NotImplementedError

    def _rejected_login(self, error: TenureError | None) -> TenureError | None:
        """If `error` rejects the token, returns why the session cannot replace it, if it cannot."""
        cause = self.session.error
        if not isinstance(error, InvalidTokenError) or cause is None or cause.is_transient:
            return None
        return cause if _is_rejection(cause) or isinstance(cause, InvalidTokenError) else None

    def stop(self) -> None:
        super().stop()
        self._watch.close()


class SecretUpdater(WatchUpdater[T]):
    """Follows a secret, and withdraws it if the server rejects the read."""

    def __init__(
        self, session: LoginWorker, read: Callable[[Client], T], watch: Callable[[], KvWatch]
    ) -> None:
        super().__init__(session, session.with_login(lambda login: read(login.client)), watch)
        self._read = read

    def _refresh(self, retry: Retry) -> None:
        """Reads the secret. The value stays during an outage, and while the session logs in."""
        try:
            self.publish(self._read(self._login.client))
            self._read_retry = None
        except TenureError as error:
            self.session.check_error(self._login, error)
            if _is_rejection(error):
                self.withdraw(error)
                self._read_retry = None
                return
            if cause := self._rejected_login(error):
                self.withdraw(cause)
            else:
                self.error = error
            retry.failed(error)
            self.warn("failed to read a secret", error)


def _is_rejection(error: TenureError) -> bool:
    """Returns whether the request itself is unacceptable, as opposed to a fault of the cluster."""
    if isinstance(error, NamespaceUnsupportedError):
        return False
    return isinstance(error, ConfigError) or error.code in _REJECTIONS
