"""The threads that keep a workload identity valid, and its mount's bundle and denials current.

A source that has lost access to the list would miss denials, so it drops its identity too.
"""

from __future__ import annotations

import contextlib
import math
import threading
from collections.abc import Callable, Iterator, Sequence
from datetime import datetime, timezone
from typing import TYPE_CHECKING

from ._errors import NotFoundError, PermissionDeniedError, TenureError, UnavailableError
from ._lifetime import SESSION_SCHEDULE, Lifetime
from ._login import Login, LoginWorker
from ._pki import Certificate
from ._secret import Secret
from ._trust import EMPTY_LIST, Trust, identity_denied, read_list
from ._updaters import CredentialUpdater, WatchUpdater
from ._watch import KvChanges, KvWatch
from ._worker import RETRY_MAX_S, Retry
from ._x509 import parse_certificate

if TYPE_CHECKING:
    from ._client import Client


@contextlib.contextmanager
def _parsing(path: str) -> Iterator[None]:
    """Converts the exceptions that a malformed response causes."""
    try:
        yield
    except TenureError:
        raise
    except (ArithmeticError, AttributeError, LookupError, TypeError, ValueError) as error:
        message = f"invalid response from {path} ({type(error).__name__}): is it a spiffe mount?"
        raise TenureError(message) from None


class ListUpdater(WatchUpdater[Trust]):
    """Follows the trust list. No failure withdraws the last complete one."""

    def __init__(self, session: LoginWorker, mount: str, watch: Callable[[], KvWatch]) -> None:
        super().__init__(session, EMPTY_LIST, watch)
        self._path = f"{mount}/trust/current"
        self.latest = EMPTY_LIST
        # Keeps an older result from replacing a newer one.
        self._reading = threading.Lock()
        self._needs_full_read = True

    def read(self, client: Client) -> None:
        """Reads the changes, or the whole list after a failed read or a restart of the watch."""
        with self._reading, _parsing(self._path):
            known = EMPTY_LIST if self._needs_full_read else self.latest
            self._needs_full_read = True
            self.latest = read_list(lambda n: client.read(self._path, {"since": n}).data, known)
            self._needs_full_read = False
            self.publish(self.latest)

    def lost_access(self) -> TenureError | None:
        """Returns why the list can no longer be read, unless the cause is an outage."""
        error = self.error
        # A proxy's error has no reason.
        if isinstance(error, (PermissionDeniedError, NotFoundError)) and error.reason:
            return error
        return self._rejected_login(error)

    def _on_watch(self, result: KvChanges | TenureError) -> None:
        if isinstance(result, TenureError):
            self.warn("failed to watch the trust list", result)
        elif result.is_state:
            with self._reading:
                self._needs_full_read = True

    def _refresh(self, retry: Retry) -> None:
        try:
            self.read(self._login.client)
            self._read_retry = None
        except TenureError as error:
            self.session.check_error(self._login, error)
            self.error = error
            if self.lost_access():
                retry.failed(error)
            else:
                retry.postpone(RETRY_MAX_S)
            self.warn("failed to read the trust list", error)
            self.changed.notify()


class IdentityUpdater(CredentialUpdater[Certificate]):
    """Mints an identity at half of its lifetime, and withdraws one that the list rejects."""

    _schedule = SESSION_SCHEDULE._replace(margin_share=0.5)

    def __init__(self, session: LoginWorker, path: str, trust: ListUpdater) -> None:
        self._path = path
        self._trust = trust
        # Keeps a decision about one certificate from withdrawing the next.
        self._deciding = threading.RLock()
        super().__init__(session, self._mint)
        # The list with which a dropped identity was last minted again.
        self._attempted_list = trust.latest
        trust.changed.add(self._check_own)

    def _mint(self, client: Client) -> Certificate:
        with _parsing(self._path):
            data = client.write(self._path).data
            sequence = int(data["sequence"])
            parsed = parse_certificate(data["certificate"].encode())
            certificate = Certificate(
                certificate=data["certificate"],
                ca_chain=(),
                serial_number=parsed.serial_number,
                expire_time=datetime.fromtimestamp(parsed.expires_at, timezone.utc),
                lease=None,
                warnings=(),
                private_key=Secret(data["private_key"]),
            )

        # The identity may be from a new CA, or follow the lifting of a denial.
        if self._trust.latest is EMPTY_LIST or self._trust.latest.sequence < sequence:
            self._trust.read(client)
        if self._trust.latest.sequence < sequence:
            raise UnavailableError("the trust list is older than the new identity")
        if problem := self._trust.latest.problem_of(parsed):
            raise problem
        return certificate

    def step(self) -> float:
        if cause := self._trust.lost_access():
            message = f"the trust list can no longer be read: {cause.message}"
            self._drop(identity_denied(message, cause.reason))
        if not self._is_dropped():
            return super().step()

        # The next successful read wakes this worker.
        if self._trust.error:
            return math.inf
        if self._attempted_list is not (current := self._trust.latest):
            self._attempted_list = current
            name = parse_certificate(self.latest.certificate.encode()).uri
            if not current.denies_new_identities(name):
                self._retry = Retry()
        return super().step()

    def publish(self, value: Certificate, lifetimes: Sequence[Lifetime] = ()) -> None:
        with self._deciding:
            super().publish(value, lifetimes)
            self._check_own()

    def _check_own(self) -> None:
        with self._deciding:
            if isinstance(own := self.value, Certificate):
                parsed = parse_certificate(own.certificate.encode())
                if problem := self._trust.latest.problem_of(parsed):
                    self._drop(problem)
        self.wake()

    def _drop(self, error: TenureError) -> None:
        with self._deciding:
            if self._is_dropped():
                return
            self.warn("dropped the workload identity", error)
            error.message = f"this service has no workload identity: {error.message}"
            error.args, error.maybe_applied = (error.message,), False
            # Without this, the handle would report an expiry instead of the cause.
            self.lifetimes = ()
            self.withdraw(error)
        self.wake()

    def _is_dropped(self) -> bool:
        return isinstance(self.value, TenureError)

    def _replace_at(self, login: Login) -> float:
        return self._retry.at if self._is_dropped() else super()._replace_at(login)

    def _may_issue_with(self, login: Login) -> bool:
        # A rejected token works again once its entity is enabled, and the session keeps sending it.
        return login.lifetime.is_valid() or not self.session.can_log_in

    def _fail(self, error: TenureError) -> None:
        if error.reason in ("ENTITY_DISABLED", "IDENTITY_DENIED"):
            self._drop(identity_denied(error.message, error.reason))
        super()._fail(error)
