"""Renews the leases of many tokens in one `KeepAlive` message, which costs less than a call each.

Each stream carries one message and then closes. A batch only ever confirms renewals: the cause of a
failure is left to the lease's own call, so one token's problem cannot affect the others.
"""

from __future__ import annotations

import asyncio
import dataclasses
import logging

from ._caller import Caller
from ._errors import TenureError, UnavailableError
from ._secret import Secret
from .v1 import lease_pb2

log = logging.getLogger("tenure")

# The server's limit on the leases and on the tokens of a message.
_LEASES_MAX = 256
_COLLECT_S = 0.2
# Enough to leave a frozen node, and short enough that the leases' own calls can still follow.
_TIMEOUT_S = 5.0


class _Batch:
    """Collects renewals for a moment, and sends them with the first one's token."""

    def __init__(self, caller: Caller) -> None:
        self._caller = dataclasses.replace(caller, timeout=_TIMEOUT_S)
        self.renewals: dict[str, tuple[Secret | None, lease_pb2.LeaseRenewal]] = {}
        self.is_sent = False
        self.results = asyncio.create_task(self._send())

    async def _send(self) -> dict[str, lease_pb2.LeaseRenewed]:
        await asyncio.sleep(_COLLECT_S)
        self.is_sent = True
        if len(self.renewals) == 1:
            return {}

        request = lease_pb2.KeepAliveRequest()
        by_token = {self._caller.token: request.renewals}
        for token, renewal in self.renewals.values():
            if token and token not in by_token:
                by_token[token] = request.tokens.add(
                    token=token.expose(), leases_only=True
                ).renewals
            by_token[token].append(renewal)

        try:
            response = await self._caller.call(request, lease_pb2.KeepAliveResponse)
        except UnavailableError as error:
            log.warning("failed to renew %d leases: %s", len(self.renewals), error)
            raise
        except TenureError:
            return {}

        results = [*response.results, *(r for other in response.tokens for r in other.results)]
        return {result.lease_id: result for result in results if result.HasField("lease_duration")}


class RenewalBatches:
    """The batches of one event loop."""

    def __init__(self) -> None:
        self._collecting: dict[tuple[object, ...], _Batch] = {}

    async def renew(
        self, caller: Caller, renewal: lease_pb2.LeaseRenewal
    ) -> lease_pb2.LeaseRenewed | None:
        """Returns `None` if the lease needs a call of its own. Raises if no node is available."""
        batch = self._collecting.get(caller.scope)
        if batch is None or batch.is_sent or len(batch.renewals) == _LEASES_MAX:
            batch = self._collecting[caller.scope] = _Batch(caller)

        # A message must not name a lease twice.
        if renewal.lease_id in batch.renewals:
            return None
        batch.renewals[renewal.lease_id] = (caller.token, renewal)

        try:
            return (await batch.results).get(renewal.lease_id)
        finally:
            if self._collecting.get(caller.scope) is batch:
                del self._collecting[caller.scope]
