"""The renewal schedule of one token or lease.

It never relies on the server's clock. A TTL counts from before the request was sent, so the expiry
on the server is never earlier than the local one.
"""

from __future__ import annotations

import logging
import math
import random
import time
from collections.abc import Awaitable, Callable
from typing import NamedTuple

from ._errors import InvalidTokenError, TenureError
from ._runtime import run
from ._transport import Backoff

log = logging.getLogger("tenure")

# Tokens and leases that are invalid from the start must not cause a busy loop.
_MIN_AGE_S = 1.0


class Schedule(NamedTuple):
    # The time before expiry that a renewal leaves for a failover, if the TTL is long enough.
    failover_margin_s: float
    # A token or lease that is capped by its max TTL is not renewed with this little time left.
    cutoff_s: float
    # The least share of the TTL that a renewal leaves.
    margin_share: float = 1 / 3


SESSION_SCHEDULE = Schedule(failover_margin_s=5.0, cutoff_s=2.0)


def renewal_margin(ttl: float, schedule: Schedule = SESSION_SCHEDULE) -> float:
    """Returns the time left at a renewal: a share of the TTL, or up to 2/3 of a short one."""
    return max(min(schedule.failover_margin_s, ttl * 2 / 3), ttl * schedule.margin_share)


class Lifetime:
    """One thread renews, and any thread may invalidate. Times use the monotonic clock."""

    def __init__(
        self,
        requested_at: float,
        ttl: float | None,
        renewable: bool,
        schedule: Schedule = SESSION_SCHEDULE,
    ) -> None:
        self._schedule = schedule
        self._requested_at = requested_at
        self._renewable = renewable
        self.is_revoked = False
        self._is_final = False
        self._ttl = self._expires_at = self.renew_at = math.inf
        self._backoff = Backoff(0.1)
        if ttl is not None:
            self._extend(requested_at, ttl)

    @property
    def expires_at(self) -> float:
        """The expiry time without a further renewal."""
        return self._requested_at if self.is_revoked else self._expires_at

    @property
    def replace_at(self) -> float:
        """When the replacement is due, as far as is known."""
        return max(self._requested_at + _MIN_AGE_S, 0 if self._is_final else self.expires_at)

    def is_valid(self) -> bool:
        return time.monotonic() < self.expires_at

    def invalidate(self) -> None:
        self.is_revoked = True

    def renew_if_due(self, renew: Callable[[float], float]) -> None:
        """Calls `renew`, which takes a time limit and returns the new TTL."""

        async def call(timeout: float) -> float:
            return renew(timeout)

        run(self.await_renewal_if_due(call))

    async def await_renewal_if_due(self, renew: Callable[[float], Awaitable[float]]) -> None:
        """Like `renew_if_due`, for a coroutine function."""
        now = time.monotonic()
        if now < self.renew_at:
            return
        if not self._renewable or not self.is_valid():
            self._is_final, self.renew_at = True, math.inf
            return
        remaining = self._expires_at - now
        try:
            ttl = await renew(min(max(remaining / 3, 1), 10))
        except TenureError as error:
            if isinstance(error, InvalidTokenError) or error.reason == "LEASE_NOT_FOUND":
                self.invalidate()
                return
            log.warning("failed to renew a token or lease: %s", error)
            # The server may keep rejecting renewals, for example because a policy denies them.
            self._is_final |= not error.is_transient
            self.renew_at = time.monotonic() + self._backoff.next(min(max(remaining / 8, 0.25), 30))
        else:
            self.record_renewal(now, ttl)

    def record_renewal(self, sent_at: float, ttl: float) -> None:
        # A shorter TTL than before means that the max TTL capped it.
        self._is_final |= ttl < self._ttl
        self._extend(sent_at, ttl)

    def _extend(self, sent_at: float, ttl: float) -> None:
        self._ttl, self._expires_at, self._backoff = ttl, sent_at + ttl, Backoff(0.1)
        delay = ttl - renewal_margin(ttl, self._schedule)
        is_last = ttl <= 0 or (self._is_final and ttl <= self._schedule.cutoff_s)
        self.renew_at = math.inf if is_last else sent_at + delay * random.uniform(0.9, 1)
