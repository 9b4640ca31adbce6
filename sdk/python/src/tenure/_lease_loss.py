"""How the loss of a maintained lease is reported."""

import enum

from ._errors import TenureError


class LeaseLoss(enum.Enum):
    """Why a maintained lease is no longer held."""

    REVOKED = "the lease was revoked, or no longer exists"
    EXPIRED = "the lease expired, for example because it is not renewable"
    MAX_TTL = "the lease reached its max TTL"
    TOKEN_INVALID = "the token expired or was revoked"
    UNCONFIRMED = "no renewal was confirmed before the lease's expiry"
    CLOSED = "the maintained lease, its session or its client was closed"


class LeaseLostError(TenureError):
    """A job was cancelled or not started, because its lease was lost. See the lease's `lost`."""
