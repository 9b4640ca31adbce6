"""The Python SDK for Tenure.

A `Client` makes calls, and fails over between nodes. A `Session` stays logged in, and its handles
always hold the current secret or a valid credential. `tenure.aio` has the same classes for asyncio,
and `tenure.v1` the protobuf messages.
"""

from ._auth import (
    AppRole,
    AuthMethod,
    Cert,
    GitHub,
    Jwt,
    Kubernetes,
    Ldap,
    Token,
    TokenFile,
    TokenInfo,
    Userpass,
    ValidateMfa,
)
from ._client import Client
from ._credentials import AwsCredential, DatabaseCredential, IdentityToken, Lease
from ._errors import (
    CasMismatchError,
    ClosedError,
    CompactedError,
    ConfigError,
    DeadlineExceededError,
    ExpiredError,
    FailedPreconditionError,
    Http2RequiredError,
    InvalidArgumentError,
    InvalidTokenError,
    MfaRequiredError,
    NamespaceUnsupportedError,
    NotFoundError,
    PermissionDeniedError,
    ResourceExhaustedError,
    TenureError,
    UnavailableError,
    UntrustedServerError,
)
from ._handle import Handle
from ._identity_token import identity_token_credentials
from ._kv import Kv, KvMetadata, KvSecret, KvVersion
from ._lease_loss import LeaseLoss, LeaseLostError
from ._lease_watch import LeaseChanges, LeaseEvent, LeaseEventKind, LeaseWatch
from ._leases import LeaseInfo, LeaseList
from ._maintained_lease import MaintainedLease
from ._mfa import MfaMethod, MfaRequirement
from ._pki import Certificate, Pki, SignedCertificate
from ._responses import ListResponse, RawBody, Response, WrapInfo
from ._seal import InitKeys, SealStatus
from ._secret import Secret
from ._session import Session
from ._tls import TlsSource
from ._transit import DataKey, Transit
from ._version import __version__
from ._watch import KvChanges, KvEvent, KvOperation, KvWatch

__all__ = [
    "AppRole",
    "AuthMethod",
    "AwsCredential",
    "CasMismatchError",
    "Cert",
    "Certificate",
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
    "Http2RequiredError",
    "IdentityToken",
    "InitKeys",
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
    "Ldap",
    "Lease",
    "LeaseChanges",
    "LeaseEvent",
    "LeaseEventKind",
    "LeaseInfo",
    "LeaseList",
    "LeaseLoss",
    "LeaseLostError",
    "LeaseWatch",
    "ListResponse",
    "MaintainedLease",
    "MfaMethod",
    "MfaRequiredError",
    "MfaRequirement",
    "NamespaceUnsupportedError",
    "NotFoundError",
    "PermissionDeniedError",
    "Pki",
    "RawBody",
    "ResourceExhaustedError",
    "Response",
    "SealStatus",
    "Secret",
    "Session",
    "SignedCertificate",
    "TenureError",
    "TlsSource",
    "Token",
    "TokenFile",
    "TokenInfo",
    "Transit",
    "UnavailableError",
    "UntrustedServerError",
    "Userpass",
    "ValidateMfa",
    "WrapInfo",
    "__version__",
    "identity_token_credentials",
]
