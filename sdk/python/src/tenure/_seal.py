"""`SealService` calls. They act on one node, so they go only to the client's first address."""

from __future__ import annotations

import base64
import contextlib
from collections.abc import Mapping
from dataclasses import dataclass

from ._caller import Caller
from ._errors import ConfigError
from ._secret import Secret
from .v1 import seal_pb2


@dataclass(frozen=True)
class SealStatus:
    """A node's seal status. See `tenure.v1.SealStatus`.

    Attributes:
        progress: The number of shares submitted so far, out of `threshold`.
        active: Whether this node is the active node.
        problems: The descriptions of the node's current problems, by kind.
    """

    type: str
    initialized: bool
    sealed: bool
    shares: int
    threshold: int
    progress: int
    version: str
    cluster_name: str
    cluster_id: str
    recovery_seal: bool
    migration: bool
    active: bool
    leader_address: str
    problems: Mapping[str, str]


@dataclass(frozen=True)
class InitKeys:
    """The keys of a new cluster, which the server returns only once. Shares are in hexadecimal."""

    shares: tuple[Secret, ...]
    root_token: Secret
    recovery_shares: tuple[Secret, ...]


class SealCalls:
    _caller: Caller

    async def seal_status(self) -> SealStatus:
        """Returns the seal status of the node at the first address. It needs no token."""
        request = seal_pb2.GetSealStatusRequest()
        reply = await self._caller.call(request, seal_pb2.GetSealStatusResponse, on_first_node=True)
        return _to_status(reply.status)

    async def init(self, shares: int, threshold: int, *, recovery: bool = False) -> InitKeys:
        """Initializes a new cluster on the node at the first address. Save the returned keys.

        With auto-unseal, pass `recovery=True` to create recovery shares instead of unseal shares.
        """
        if recovery:
            request = seal_pb2.InitRequest(recovery_shares=shares, recovery_threshold=threshold)
        else:
            request = seal_pb2.InitRequest(secret_shares=shares, secret_threshold=threshold)

        keys = await self._caller.call(request, seal_pb2.InitResponse)
        return InitKeys(
            shares=tuple(Secret(share.hex()) for share in keys.shares),
            root_token=Secret(keys.root_token),
            recovery_shares=tuple(Secret(share.hex()) for share in keys.recovery_shares),
        )

    async def unseal(self, share: str | Secret | bytes, *, migrate: bool = False) -> SealStatus:
        """Submits one key share to the node at the first address.

        A string is in hexadecimal or base64. `migrate` authorizes a pending seal migration.
        """
        request = seal_pb2.UnsealRequest(share=_decode_share(share), migrate=migrate)
        return _to_status((await self._caller.call(request, seal_pb2.UnsealResponse)).status)

    async def reset_unseal(self) -> SealStatus:
        """Discards the shares that this host has submitted to the node at the first address."""
        request = seal_pb2.UnsealRequest(reset=True)
        return _to_status((await self._caller.call(request, seal_pb2.UnsealResponse)).status)

    async def seal(self) -> None:
        """Seals the node at the first address. Raises `UnavailableError` if it is sealed."""
        await self._caller.call(seal_pb2.SealRequest(), seal_pb2.SealResponse)


def _decode_share(share: str | Secret | bytes) -> bytes:
    if isinstance(share, bytes):
        return share

    text = Secret(share).expose().strip()
    with contextlib.suppress(ValueError):
        return bytes.fromhex(text)
    with contextlib.suppress(ValueError):
        return base64.b64decode(text, validate=True)
    raise ConfigError("the key share is neither hexadecimal nor base64")


def _to_status(status: seal_pb2.SealStatus) -> SealStatus:
    return SealStatus(
        type=status.type,
        initialized=status.initialized,
        sealed=status.sealed,
        shares=status.shares,
        threshold=status.threshold,
        progress=status.progress,
        version=status.version,
        cluster_name=status.cluster_name,
        cluster_id=status.cluster_id,
        recovery_seal=status.recovery_seal,
        migration=status.migration,
        active=status.ha.active,
        leader_address=status.ha.leader_address,
        problems={problem.kind: problem.text for problem in status.problems},
    )
