"""The Python SDK for Tenure.

A `Client` makes calls, and fails over between nodes. A `Session` stays logged in, and its handles
always hold the current secret or a valid credential. `tenure.v1` has the protobuf messages.
"""

from ._auth import AppRole, AuthMethod, Cert, GitHub, Jwt, Kubernetes, Token, TokenInfo, Userpass
from ._client import Client, Response
from ._credentials import AwsCredential, DatabaseCredential, Lease
from ._errors import (
    CasMismatchError,
    ClosedError,
    CompactedError,
    ConfigError,
    DeadlineExceededError,
    ExpiredError,
    FailedPreconditionError,
    InvalidArgumentError,
    InvalidTokenError,
    NotFoundError,
    PermissionDeniedError,
    ResourceExhaustedError,
    TenureError,
    UnavailableError,
)
from ._handle import Handle
from ._kv import Kv, KvMetadata, KvSecret, KvVersion
from ._secret import Secret
from ._session import Session
from ._transit import DataKey, Transit
from ._version import __version__
from ._watch import KvChanges, KvEvent, KvOperation, KvWatch

__all__ = [
    "AppRole",
    "AuthMethod",
    "AwsCredential",
    "CasMismatchError",
    "Cert",
    "Client",
    "ClosedError",
    "CompactedError",
    "ConfigError",
    "DataKey",
    "DatabaseCredential",
    "DeadlineExceededError",
    "ExpiredError",
    "FailedPreconditionError",
    "GitHub",
    "Handle",
    "InvalidArgumentError",
    "InvalidTokenError",
    "Jwt",
    "Kubernetes",
    "Kv",
    "KvChanges",
    "KvEvent",
    "KvMetadata",
    "KvOperation",
    "KvSecret",
    "KvVersion",
    "KvWatch",
    "Lease",
    "NotFoundError",
    "PermissionDeniedError",
    "ResourceExhaustedError",
    "Response",
    "Secret",
    "Session",
    "TenureError",
    "Token",
    "TokenInfo",
    "Transit",
    "UnavailableError",
    "Userpass",
    "__version__",
]
