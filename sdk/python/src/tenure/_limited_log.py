"""Warnings for failures that repeat at each retry, handshake or call."""

from __future__ import annotations

import logging
import time

from ._errors import TenureError

log = logging.getLogger("tenure")

_PERIOD_S = 60.0
_WARNINGS_MAX = 20


class LimitedLog:
    """Logs each distinct warning once a minute, and at most 20 in that time. It takes no lock."""

    def __init__(self) -> None:
        self._logged: set[tuple[str, str]] = set()
        self._reset_at = 0.0

    def warning(self, event: str, cause: TenureError | str) -> None:
        if (now := time.monotonic()) >= self._reset_at:
            self._logged, self._reset_at = set(), now + _PERIOD_S
        # An error's full text has a request ID, which differs each time.
        key = event, cause if isinstance(cause, str) else cause.message
        if key not in self._logged and len(self._logged) < _WARNINGS_MAX:
            self._logged.add(key)
            log.warning("%s: %s", event, cause)
