"""Keeps one granted lease alive.

A lease counts as held only until its last confirmed TTL runs out. A lost lease is never held again.
"""

from __future__ import annotations

import asyncio
import dataclasses
import os
import time

from ._caller import Caller
from ._convert import to_duration, to_seconds
from ._errors import InvalidTokenError, PermissionDeniedError, TenureError
from ._lease_loss import LeaseLoss
from ._lifetime import Lifetime, Schedule
from ._renewal_batches import RenewalBatches
from ._renewal_loop import RenewalLoop
from ._runtime import ASYNCIO, Signal, run
from ._shared_watch import SharedWatcher
from ._transport import ATTEMPT_TIMEOUT_S
from .v1 import lease_pb2

_Renewed = lease_pb2.RenewLeaseResponse | lease_pb2.LeaseRenewed

# The lease has no replacement, so renewals leave time for a frozen node and an election. They go on
# almost until the expiry, which a renewal of the token can still postpone.
_SCHEDULE = Schedule(failover_margin_s=20.0, cutoff_s=0.5)

# The reasons for which a valid lease cannot be extended, and the cause of its later loss.
_LOSS_BY_REJECTION = {
    "LEASE_NOT_RENEWABLE": LeaseLoss.EXPIRED,
    "LEASE_MAX_TTL_REACHED": LeaseLoss.MAX_TTL,
}


class LeaseRenewer:
    """Renews one lease until it is lost. The constructor makes the first renewal."""

    def __init__(self, caller: Caller, lease_id: str, increment: float | None) -> None:
        caller.transport.check_open()
        self.pid = os.getpid()
        self._session = session = caller.session
        # A session's next token will not own the lease.
        token = session.with_login(lambda login: login.info.token) if session else caller.token
        self.caller = dataclasses.replace(caller, token=token, session=None)
        self.lease_id = lease_id
        self._increment = to_duration(increment)

        self.error: TenureError | None = None
        # Notified when the lease is lost.
        self.changed = Signal()
        # Only the first entry counts. Appending is atomic, so any thread may report a loss.
        self._losses: list[LeaseLoss] = []
        # The cause of the loss if the confirmed TTL runs out.
        self._expiry_cause = LeaseLoss.UNCONFIRMED
        self._granted_ttl = 0.0
        self._needs_check = False
        self._on_check = Signal()
        self._loop: RenewalLoop | None = None

        # Subscribe first, so that no revocation after the first renewal is missed.
        self._watcher = SharedWatcher.subscribe(self)
        try:
            requested_at = time.monotonic()
            ttl = run(self._renew(caller.timeout))
        except BaseException:
            self._watcher.unsubscribe(self)
            raise

        self.lifetime = Lifetime(requested_at, ttl, True, _SCHEDULE)
        self.caller = dataclasses.replace(self.caller, runtime=ASYNCIO)

        caller.transport.on_close.add(self._stop_if_closed)
        if session:
            session.changed.add(self._stop_if_closed)
        self._stop_if_closed()
        self._loop = RenewalLoop.add(self)

    def loss(self) -> LeaseLoss | None:
        """Reads the clock, so the result does not depend on the progress of the thread."""
        if not self._losses and not self.lifetime.is_valid():
            self.lose(self._expiry_cause)
        return self._losses[0] if self._losses else None

    def lose(self, cause: LeaseLoss) -> None:
        if not self._losses:
            self._losses.append(cause)
            self.changed.notify()

    def check_soon(self) -> None:
        """Causes an early renewal, which shows whether the lease still exists."""
        self._needs_check = True
        self._on_check.notify()

    async def keep_alive(self, loop: RenewalLoop) -> None:
        """Renews the lease whenever that is due, until it is lost."""
        # The constructor may not have stored it yet.
        self._loop = loop
        try:
            while await self._wait_until_due():
                # The lease may expire while it waits for a batch or a slot.
                expiry = asyncio.get_running_loop().call_at(self.lifetime.expires_at, self.loss)
                if not (loop.uses_batches() and await self._renew_in_batch(loop.batches)):
                    await loop.run_in_slot(self._renew_alone)
                expiry.cancel()
        finally:
            self.stop()

    async def _wait_until_due(self) -> bool:
        """Returns whether the lease is still held."""
        delay = min(self.lifetime.renew_at, self.lifetime.expires_at) - time.monotonic()
        await ASYNCIO.wait_for(
            lambda: self._needs_check or self._losses, delay, self._on_check, self.changed
        )

        self._needs_check, self.lifetime.renew_at = False, 0
        return not self.loss()

    async def _renew_in_batch(self, batches: RenewalBatches) -> bool:
        """Returns false if the lease needs a call of its own."""
        renewal = lease_pb2.LeaseRenewal(lease_id=self.lease_id, increment=self._increment)
        requested_at = time.monotonic()
        try:
            renewed = await batches.renew(self.caller, renewal)
        except TenureError as error:
            await self._record_failure(error)
            return True

        if renewed is not None and not self.loss():
            self.error = None
            self.lifetime.record_renewal(requested_at, self._confirmed_ttl(renewed))
        return renewed is not None

    async def _renew_alone(self) -> None:
        if not self.loss():
            await self.lifetime.await_renewal_if_due(self._renew_before_expiry)

    async def _renew_before_expiry(self, timeout: float) -> float:
        try:
            ttl = await self._renew(min(timeout, self.lifetime.expires_at - time.monotonic()))
        except TenureError as error:
            await self._record_failure(error)
            raise

        self.error = None
        return ttl

    async def _record_failure(self, error: TenureError) -> None:
        self.error = error
        if isinstance(error, InvalidTokenError):
            self.lose(LeaseLoss.TOKEN_INVALID)
        elif error.reason == "LEASE_NOT_FOUND" or await self._is_namespace_deleted(error):
            self.lose(LeaseLoss.REVOKED)
        elif self._expiry_cause is LeaseLoss.TOKEN_INVALID:
            self._expiry_cause = LeaseLoss.UNCONFIRMED

    async def _is_namespace_deleted(self, error: TenureError) -> bool:
        """Naming a deleted namespace looks like a policy's denial, so this sends only the ID."""
        if not (isinstance(error, PermissionDeniedError) and self.caller.namespace):
            return False

        timeout = min(self.lifetime.expires_at - time.monotonic(), ATTEMPT_TIMEOUT_S)
        try:
            await self._look_up("", timeout)
        except TenureError as failure:
            return failure.reason == "LEASE_NOT_FOUND"
        return False

    async def _renew(self, timeout: float) -> float:
        """Returns the seconds for which both the lease and its token are certain to be valid."""
        request = lease_pb2.RenewLeaseRequest(lease_id=self.lease_id, increment=self._increment)
        caller = dataclasses.replace(self.caller, timeout=timeout)
        deadline = time.monotonic() + timeout
        try:
            renewed = await caller.call(request, lease_pb2.RenewLeaseResponse)
        except TenureError as error:
            if cause := _LOSS_BY_REJECTION.get(error.reason or ""):
                # The token may have been renewed since the last lookup.
                lease = await self._look_up(caller.namespace, deadline - time.monotonic())
                return self._limit_to_token(lease, to_seconds(lease.ttl), cause)
            raise

        return self._confirmed_ttl(renewed)

    def _confirmed_ttl(self, renewed: _Renewed) -> float:
        ttl = to_seconds(renewed.lease_duration)
        is_capped = ttl < self._granted_ttl or bool(renewed.warnings)
        self._granted_ttl = ttl
        cause = LeaseLoss.MAX_TTL if is_capped else LeaseLoss.UNCONFIRMED
        return self._limit_to_token(renewed, ttl, cause)

    async def _look_up(self, namespace: str, timeout: float) -> lease_pb2.LeaseInfo:
        request = lease_pb2.LookupLeaseRequest(lease_id=self.lease_id)
        caller = dataclasses.replace(self.caller, namespace=namespace, timeout=timeout)
        return (await caller.call(request, lease_pb2.LookupLeaseResponse)).lease

    def _limit_to_token(
        self, lease: _Renewed | lease_pb2.LeaseInfo, ttl: float, cause: LeaseLoss
    ) -> float:
        """Shortens `ttl` if the token expires first, and records the cause of the expiry."""
        if not lease.HasField("token_expire_time"):
            self._expiry_cause = cause
            return ttl

        self._expiry_cause = LeaseLoss.TOKEN_INVALID
        # Both times are the server's, so their difference does not depend on the local clock.
        shortfall = lease.expire_time.ToDatetime() - lease.token_expire_time.ToDatetime()
        return ttl - shortfall.total_seconds()

    def _stop_if_closed(self) -> None:
        if self.caller.transport.closed.is_set() or (self._session and self._session.is_stopped):
            self.stop()

    def stop(self) -> None:
        self.lose(self.loss() or LeaseLoss.CLOSED)

        self._watcher.unsubscribe(self)
        if self._loop:
            self._loop.remove(self)

        self.caller.transport.on_close.discard(self._stop_if_closed)
        if self._session:
            self._session.changed.discard(self._stop_if_closed)
