"""The unary calls of `LeaseService`. Times are in seconds."""

from __future__ import annotations

from dataclasses import dataclass, field
from datetime import datetime

from ._caller import Caller
from ._convert import to_datetime, to_duration, to_seconds
from ._credentials import Lease
from .v1 import lease_pb2

_PAGE_SIZE = 500


@dataclass(frozen=True)
class LeaseInfo:
    """The details of a lease. `repr` omits its payload.

    Attributes:
        ttl: The remaining seconds, or `None` if the lease never expires. It is 0 for an expired or
            revoked lease whose credential has not been deleted yet.
        payload: Set by a lookup of the caller's own lease.
        token_expire_time: Set by a lookup if the lease's token expires before the lease does.
    """

    id: str
    ttl: float | None
    renewable: bool
    issue_time: datetime | None
    expire_time: datetime | None
    last_renewal_time: datetime | None
    owner_accessor: str
    owner_display_name: str
    payload: bytes | None = field(default=None, repr=False)
    token_expire_time: datetime | None = None


@dataclass(frozen=True)
class LeaseList:
    """Leases, sorted by ID. A watch from `revision + 1` misses no later change."""

    leases: tuple[LeaseInfo, ...]
    revision: int
    warnings: tuple[str, ...]


class LeaseCalls:
    _caller: Caller

    async def grant_lease(
        self, path: str, *, ttl: float | None = None, payload: bytes = b"", renewable: bool = True
    ) -> Lease:
        """Grants a lease under `path` to the client's token. A retry grants no second lease."""
        request = lease_pb2.GrantLeaseRequest(
            path=path, ttl=to_duration(ttl), payload=payload, renewable=renewable
        )
        return _to_lease(await self._caller.call(request, lease_pb2.GrantLeaseResponse))

    async def lookup_lease(self, lease_id: str) -> LeaseInfo:
        """Returns a lease's details. Raises `NotFoundError` if the caller has no such lease."""
        request = lease_pb2.LookupLeaseRequest(lease_id=lease_id)
        return _to_info((await self._caller.call(request, lease_pb2.LookupLeaseResponse)).lease)

    async def renew_lease(self, lease_id: str, increment: float | None = None) -> Lease:
        """Renews a lease for `increment` seconds. The server may grant less."""
        request = lease_pb2.RenewLeaseRequest(lease_id=lease_id, increment=to_duration(increment))
        return _to_lease(await self._caller.call(request, lease_pb2.RenewLeaseResponse))

    async def revoke_lease(self, lease_id: str) -> None:
        """Revokes a lease, and waits until its credential is revoked too.

        If an attempt may have been applied and the retry finds no lease, the call succeeds. But a
        caller without `sudo` cannot tell that from another token's lease, and gets `NotFoundError`
        with `maybe_applied`.
        """
        request = lease_pb2.RevokeLeaseRequest(lease_id=lease_id)
        await self._caller.call(request, lease_pb2.RevokeLeaseResponse)

    async def list_leases(self, prefix: str = "") -> LeaseList:
        """Lists the caller's leases under a prefix, or with `sudo`, the leases of all tokens.

        The result has all pages. The time limit applies to each page.
        """
        request = lease_pb2.ListLeasesRequest(prefix=prefix, page_size=_PAGE_SIZE)
        pages = [await self._caller.call(request, lease_pb2.ListLeasesResponse)]
        while pages[-1].next_page_token:
            request.page_token = pages[-1].next_page_token
            pages.append(await self._caller.call(request, lease_pb2.ListLeasesResponse))

        by_id = {lease.lease_id: lease for page in pages for lease in page.leases}
        leases = tuple(_to_info(by_id[lease_id]) for lease_id in sorted(by_id))
        return LeaseList(leases, pages[0].revision, tuple(pages[0].warnings))


def _to_lease(lease: lease_pb2.GrantLeaseResponse | lease_pb2.RenewLeaseResponse) -> Lease:
    ttl = to_seconds(lease.lease_duration)
    return Lease(lease.lease_id, ttl, lease.renewable, tuple(lease.warnings))


def _to_info(lease: lease_pb2.LeaseInfo | lease_pb2.LeaseSummary) -> LeaseInfo:
    details = lease if isinstance(lease, lease_pb2.LeaseInfo) else lease_pb2.LeaseInfo()
    return LeaseInfo(
        id=lease.lease_id,
        ttl=to_seconds(lease.ttl) if lease.HasField("ttl") else None,
        renewable=lease.renewable,
        issue_time=to_datetime(lease.issue_time),
        expire_time=to_datetime(lease.expire_time),
        last_renewal_time=to_datetime(lease.last_renewal_time),
        owner_accessor=lease.owner_accessor,
        owner_display_name=lease.owner_display_name,
        payload=details.payload if details.HasField("payload") else None,
        token_expire_time=to_datetime(details.token_expire_time),
    )
