"""Decides which peers may call a gRPC server, and cancels calls that outlive a certificate.

A connection keeps the certificate of its handshake, so a call must never rely on an earlier check.
"""

from __future__ import annotations

import math
import re
import threading
import time
from collections.abc import Callable, Iterable, Mapping, Sequence

from grpc import StatusCode

from ._cleanup import best_effort
from ._errors import ConfigError, TenureError
from ._grpc_credentials import Identity
from ._x509 import parse_certificate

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


class PeerCheck:
    """The rules of one interceptor, and the calls in progress that it has admitted."""

    def __init__(self, current: Callable[[], Identity], names: Sequence[str]) -> None:
        if not names or not all(isinstance(name, str) and name for name in names):
            raise ConfigError(
                "allow needs the clients' names as non-empty strings, one in each argument, or "
                f"{ANY_NAME!r} to admit every certificate from the mount"
            )
        for name in names:
            if name != ANY_NAME:
                check_name("client", name)
        self._current = current
        self._names = names
        # Guards the attributes below. All times are Unix times.
        self._lock = threading.Lock()
        self._deadlines: dict[CancelCall, float] = {}
        self._timer: threading.Timer | None = None
        self._timer_at = math.inf

    def admit(self, auth_context: Mapping[str, Iterable[bytes]], cancel: CancelCall) -> None:
        """Raises `Rejection`, or calls `cancel` when a certificate expires before `release`."""
        deadline = self._check(next(iter(auth_context.get("x509_pem_cert", ())), b""))
        with self._lock:
            self._deadlines[cancel] = deadline
            self._wake_by(deadline)

    def release(self, cancel: CancelCall) -> None:
        with self._lock:
            self._deadlines.pop(cancel, None)

    def _check(self, pem: bytes) -> float:
        """Returns the time until which a call may run."""
        try:
            peer = parse_certificate(pem)
        except ValueError:
            details = "the client presented no valid certificate"
            raise Rejection(StatusCode.UNAUTHENTICATED, details) from None
        if time.time() >= peer.expires_at:
            raise Rejection(StatusCode.UNAUTHENTICATED, "the client's certificate has expired")
        if not any(name == ANY_NAME or peer.has_name(name) for name in self._names):
            details = "the client's certificate has none of the allowed names"
            raise Rejection(StatusCode.PERMISSION_DENIED, details)

        try:
            own = self._current().certificate
        except TenureError:
            raise Rejection(StatusCode.UNAVAILABLE, "the server has no valid certificate") from None
        return min(peer.expires_at, own.expire_time.timestamp())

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
            now = time.time()
            expired = [cancel for cancel, at in self._deadlines.items() if at <= now]
            for cancel in expired:
                del self._deadlines[cancel]
            self._timer_at = math.inf
            self._wake_by(min(self._deadlines.values(), default=math.inf))

        for cancel in expired:
            with best_effort("cancel a call"):
                details = "the connection's certificate has expired"
                cancel(Rejection(StatusCode.UNAVAILABLE, details))
