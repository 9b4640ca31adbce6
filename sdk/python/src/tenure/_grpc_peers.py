"""Decides which peers may call a gRPC server, and cancels the calls of those that no longer may.

A connection keeps the certificate of its handshake, so a call must never rely on an earlier check.
"""

from __future__ import annotations

import math
import re
import threading
import time
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import NamedTuple

from grpc import StatusCode

from ._cleanup import best_effort
from ._errors import ConfigError, PermissionDeniedError, TenureError
from ._limited_log import LimitedLog
from ._pki import Certificate
from ._trust import Trust
from ._x509 import PeerCertificate, parse_certificate

ANY_NAME = "*"
# The timer's thread exits this long after the last call, and notices a step of the clock.
_TIMER_MAX_S = 1.0
# Matches white space, a comma, or a host with a port.
_MALFORMED_NAME = re.compile(r"[\s,]|^([^:/]*|\[.*\]):\d{1,5}$")


def check_name(side: str, name: str) -> None:
    """Raises `ConfigError` if a client's or server's name is a pattern, or is malformed."""
    if ANY_NAME in name:
        raise ConfigError(
            f"invalid {side} name {name!r}: patterns are not supported; give the full name"
        )
    if _MALFORMED_NAME.search(name):
        raise ConfigError(
            f"invalid {side} name {name!r}: give one name, without white space, a comma or a port"
        )


class Rejection(Exception):
    """The status with which a call fails."""

    def __init__(self, code: StatusCode, details: str) -> None:
        super().__init__(details)
        self.code = code
        self.details = details


# Cancels a call. It runs in another thread, and must not block.
CancelCall = Callable[[Rejection], object]


class _OpenCall(NamedTuple):
    peer: PeerCertificate
    # The Unix time until which it may run.
    deadline: float


class PeerCheck:
    """The rules of one interceptor, and the calls in progress that it has admitted."""

    def __init__(
        self, own: Callable[[], Certificate], trust: Callable[[], Trust], names: Sequence[str]
    ) -> None:
        if not names or not all(isinstance(name, str) and name for name in names):
            raise ConfigError(
                "allow needs the clients' names as non-empty strings, one in each argument, or "
                f"{ANY_NAME!r} to admit every certificate from the mount"
            )
        for name in names:
            if name != ANY_NAME:
                check_name("client", name)
        self._own = own
        self._trust = trust
        self._log = LimitedLog()
        self._names = names
        # Guards the attributes below. All times are Unix times. It is reentrant, because a signal
        # handler may close the source.
        self._lock = threading.RLock()
        self._calls: dict[CancelCall, _OpenCall] = {}
        self._timer: threading.Timer | None = None
        self._timer_at = math.inf

    def admit(self, auth_context: Mapping[str, Iterable[bytes]], cancel: CancelCall) -> None:
        """Raises `Rejection`, or calls `cancel` if the call must end before `release`."""
        try:
            peer = parse_certificate(next(iter(auth_context.get("x509_pem_cert", ())), b""))
        except ValueError:
            details = "the client presented no valid certificate"
            raise Rejection(StatusCode.UNAUTHENTICATED, details) from None

        try:
            self._check_certificate(peer)
            # With the lock, a call either sees a new denial, or is seen by `recheck`.
            with self._lock:
                deadline = min(peer.expires_at, self._check_trust(peer))
                self._calls[cancel] = _OpenCall(peer, deadline)
                self._wake_by(deadline)
        except Rejection as rejection:
            self._log.warning(f"rejected a call from {peer.describe()}", rejection.details)
            raise

    def release(self, cancel: CancelCall) -> None:
        with self._lock:
            self._calls.pop(cancel, None)

    def recheck(self) -> None:
        """Cancels the open calls that a change of the trust list or the own identity forbids."""
        by_peer: dict[PeerCertificate, list[CancelCall]] = {}
        with self._lock:
            for cancel, call in self._calls.items():
                by_peer.setdefault(call.peer, []).append(cancel)

        for peer, calls in by_peer.items():
            try:
                self._check_trust(peer)
            except Rejection as rejection:
                self._cancel(calls, rejection)
                self._log.warning(f"cancelled the calls from {peer.describe()}", rejection.details)

    def _check_certificate(self, peer: PeerCertificate) -> None:
        if time.time() >= peer.expires_at:
            raise Rejection(StatusCode.UNAUTHENTICATED, "the client's certificate has expired")
        if not any(name == ANY_NAME or peer.has_name(name) for name in self._names):
            details = "the client's certificate has none of the allowed names"
            raise Rejection(StatusCode.PERMISSION_DENIED, details)

    def _check_trust(self, peer: PeerCertificate) -> float:
        """Returns the expiry time of the server's own certificate."""
        try:
            if (problem := self._trust().problem_of(peer)) is None:
                return self._own().expire_time.timestamp()
        except TenureError:
            raise Rejection(StatusCode.UNAVAILABLE, "the server has no valid certificate") from None
        is_denied = isinstance(problem, PermissionDeniedError)
        code = StatusCode.PERMISSION_DENIED if is_denied else StatusCode.UNAUTHENTICATED
        raise Rejection(code, problem.message)

    def _wake_by(self, deadline: float) -> None:
        if deadline >= self._timer_at:
            return
        if self._timer is not None:
            self._timer.cancel()
        self._timer_at = min(deadline, time.time() + _TIMER_MAX_S)
        self._timer = threading.Timer(self._timer_at - time.time(), self._cancel_expired_calls)
        self._timer.name, self._timer.daemon = "tenure-call-expiry", True
        self._timer.start()

    def _cancel_expired_calls(self) -> None:
        with self._lock:
            now, self._timer_at = time.time(), math.inf
            expired = [cancel for cancel, call in self._calls.items() if call.deadline <= now]
            later = (call.deadline for call in self._calls.values() if call.deadline > now)
            self._wake_by(min(later, default=math.inf))

        details = "the connection's certificate has expired"
        self._cancel(expired, Rejection(StatusCode.UNAVAILABLE, details))

    def _cancel(self, calls: Iterable[CancelCall], rejection: Rejection) -> None:
        for cancel in calls:
            with self._lock:
                is_open = self._calls.pop(cancel, None) is not None
            if is_open:
                with best_effort("cancel a call"):
                    cancel(rejection)
