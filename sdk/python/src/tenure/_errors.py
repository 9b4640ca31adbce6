"""The SDK's exceptions. Their messages never contain secrets."""

from __future__ import annotations

import functools
import re
from collections.abc import Mapping

import grpc
from google.protobuf.message import DecodeError
from google.rpc import error_details_pb2, status_pb2
from grpc import StatusCode

from ._mfa import MfaRequirement, parse_requirement
from ._proxy import ProxyFailure, diagnose

# The error metadata that holds a login's MFA requirement as JSON.
_MFA_REQUIREMENT = "mfa_requirement"
# Codes that the server uses only before it has changed anything.
_CODES_WITHOUT_EFFECT = {
    StatusCode.INVALID_ARGUMENT,
    StatusCode.NOT_FOUND,
    StatusCode.ALREADY_EXISTS,
    StatusCode.PERMISSION_DENIED,
    StatusCode.FAILED_PRECONDITION,
    StatusCode.ABORTED,
    StatusCode.OUT_OF_RANGE,
    StatusCode.UNIMPLEMENTED,
    StatusCode.UNAUTHENTICATED,
}
_TRANSIENT_CODES = {
    StatusCode.UNAVAILABLE,
    StatusCode.DEADLINE_EXCEEDED,
    StatusCode.RESOURCE_EXHAUSTED,
    StatusCode.ABORTED,
}
# gRPC reports a failed verification only as text, whose wording depends on its version.
_VERIFICATION_FAILURE = re.compile(
    r"CERTIFICATE_VERIFY_FAILED(?:: ?(?P<cause>[a-z][a-z -]+))?"
    r"|(?P<name>is not in peer certificate|(?i:hostname verification)[\w ]* failed)"
)


class TenureError(Exception):
    """The base class of the SDK's exceptions.

    Attributes:
        message: A description for people. Match on `reason` instead.
        code: The gRPC status code, or `None` for an error that the SDK itself found.
        reason: The server's error reason, such as `SEALED`.
        maybe_applied: Whether the call may have taken effect.
        metadata: The metadata of the server's error details.
        address: The address that the call was last sent to.
        request_id: The ID under which the server logged the request.
        retry_after: For a rate limit, the seconds to wait.
    """

    # The code of an error that is created without one, as in an application's tests.
    _default_code: StatusCode | None = None

    def __init__(self, message: str, code: StatusCode | None = None) -> None:
        super().__init__(message)
        self.message = message
        self.code = code = code or self._default_code
        self.reason: str | None = None
        self.maybe_applied = code is not None and code not in _CODES_WITHOUT_EFFECT
        self.metadata: Mapping[str, str] = {}
        self.address: str | None = None
        self.request_id: str | None = None
        self.retry_after: float | None = None

    @property
    def is_transient(self) -> bool:
        """Whether the call may succeed later. Check `maybe_applied` before repeating a write."""
        permanent = ("QUOTA_EXCEEDED", "MESSAGE_TOO_LARGE")
        return self.code in _TRANSIENT_CODES and self.reason not in permanent

    def __str__(self) -> str:
        text = self.message
        if self.reason:
            text += f" ({self.reason})"
        if self.address:
            text += f" [{self.address}]"
        if self.request_id:
            text += f" request id {self.request_id}"
        return text


class ConfigError(TenureError, ValueError):
    """The client's configuration or an argument is invalid."""


class ClosedError(TenureError):
    """The client, session, handle or watch has been closed."""


class ExpiredError(TenureError):
    """A handle's credential has expired or was revoked, and has not been replaced yet."""


class UnavailableError(TenureError):
    """No node could be reached, or none could serve the call."""

    _default_code = StatusCode.UNAVAILABLE


class ProbeRejectedError(UnavailableError):
    """A proxy responded to a health check itself. It may still route other methods."""


class UntrustedServerError(UnavailableError):
    """No node responded, and a server's certificate failed verification. It is not transient."""

    @property
    def is_transient(self) -> bool:
        return False


class Http2RequiredError(UnavailableError):
    """No node responded, and a proxy does not carry HTTP/2 end to end. It is not transient."""

    @property
    def is_transient(self) -> bool:
        return False


class DeadlineExceededError(TenureError):
    """The call's time limit passed."""

    _default_code = StatusCode.DEADLINE_EXCEEDED


class InvalidTokenError(TenureError):
    """The token is missing, unknown, expired or revoked.

    If a session's new login was rejected, the error also has the class and attributes of that
    rejection.
    """


class PermissionDeniedError(TenureError):
    """The token's policies do not allow the call, or a workload identity is denied."""


class MfaRequiredError(PermissionDeniedError):
    """The credentials are valid, but the login needs a second factor. See `ValidateMfa`."""

    requirement: MfaRequirement


class NotFoundError(TenureError):
    """The secret, lease or mount does not exist."""


class InvalidArgumentError(TenureError):
    """The server rejected a field of the request, or the credentials of a login."""


class FailedPreconditionError(TenureError):
    """The request is valid, but the current state does not allow it."""


class CasMismatchError(FailedPreconditionError):
    """The check-and-set version is not the secret's current version."""


class NamespaceUnsupportedError(FailedPreconditionError):
    """No server confirmed that it receives the namespace, so the call was not sent."""


class ResourceExhaustedError(TenureError):
    """A rate limit, quota or size limit was reached, or the server is overloaded."""

    _default_code = StatusCode.RESOURCE_EXHAUSTED


class CompactedError(TenureError):
    """The changes that a watch requested have been deleted. Start one without a revision."""


def as_invalid_token(cause: TenureError) -> TenureError:
    """Returns a copy of a login's error that is also an `InvalidTokenError`, for an unsent call."""
    error = _create_invalid_token(type(cause), cause.args)
    vars(error).update(vars(cause), maybe_applied=False)
    return error


def _create_invalid_token(kind: type, args: tuple[object, ...]) -> TenureError:
    combined = _with_invalid_token(kind)
    # An application's own subclass may have another constructor.
    return combined.__new__(combined, *args)


@functools.cache
def _with_invalid_token(kind: type[TenureError]) -> type[TenureError]:
    if issubclass(kind, InvalidTokenError):
        return kind
    if kind is TenureError:
        return InvalidTokenError

    # `pickle` cannot find the class by its name.
    def reduce(error: TenureError) -> tuple[object, ...]:
        return _create_invalid_token, (kind, error.args), vars(error)

    return type(kind.__name__, (kind, InvalidTokenError), {"__reduce__": reduce})


_BY_REASON: dict[str, type[TenureError]] = {
    "CAS_MISMATCH": CasMismatchError,
    "COMPACTED": CompactedError,
}
_BY_CODE: dict[StatusCode, type[TenureError]] = {
    StatusCode.UNAVAILABLE: UnavailableError,
    StatusCode.DEADLINE_EXCEEDED: DeadlineExceededError,
    StatusCode.UNAUTHENTICATED: InvalidTokenError,
    StatusCode.PERMISSION_DENIED: PermissionDeniedError,
    StatusCode.NOT_FOUND: NotFoundError,
    StatusCode.INVALID_ARGUMENT: InvalidArgumentError,
    StatusCode.FAILED_PRECONDITION: FailedPreconditionError,
    StatusCode.RESOURCE_EXHAUSTED: ResourceExhaustedError,
}


def from_rpc_error(failure: grpc.RpcError, address: str, is_probe: bool = False) -> TenureError:
    """Converts a status from the server or from the transport. A probe is a health check."""
    assert isinstance(failure, grpc.Call)
    trailers: dict[str, str | bytes] = dict(failure.trailing_metadata() or ())
    info, retry = _parse_details(trailers.get("grpc-status-details-bin"))
    if not info.reason and (proxy_failure := diagnose(failure)):
        return _from_proxy(proxy_failure, address, is_probe)

    code = failure.code()
    is_unreachable = code == StatusCode.UNAVAILABLE and not info.reason
    if is_unreachable and (found := _VERIFICATION_FAILURE.search(failure.details() or "")):
        return _untrusted(found, address)
    error = _create_error(failure.details() or code.name, code, info)
    error.address = address
    error.reason = info.reason or None
    # A requirement has a secret request ID, and applications log the metadata.
    error.metadata = {key: value for key, value in info.metadata.items() if key != _MFA_REQUIREMENT}
    if "applied" in info.metadata:
        error.maybe_applied = info.metadata["applied"] != "no"
    if isinstance(request_id := trailers.get("x-request-id"), str):
        error.request_id = request_id
    if retry.HasField("retry_delay"):
        error.retry_after = retry.retry_delay.ToTimedelta().total_seconds()
    return error


def _create_error(message: str, code: StatusCode, info: error_details_pb2.ErrorInfo) -> TenureError:
    """Creates an error of the most specific class."""
    if requirement := parse_requirement(info.metadata.get(_MFA_REQUIREMENT, "")):
        error = MfaRequiredError(message, code)
        error.requirement = requirement
        return error

    kind = _BY_REASON.get(info.reason) or _BY_CODE.get(code, TenureError)
    return kind(message, code)


def _from_proxy(failure: ProxyFailure, address: str, is_probe: bool) -> TenureError:
    # A single broken response is no proof. The health check that precedes the next attempt is.
    if is_probe and failure.suggests_http1:
        error: TenureError = Http2RequiredError(failure.message, StatusCode.UNAVAILABLE)
    elif is_probe and failure.may_be_unrouted:
        error = ProbeRejectedError(failure.message)
    else:
        error = _BY_CODE.get(failure.code, TenureError)(failure.message, failure.code)

    error.address = address
    return error


def _untrusted(found: re.Match[str], address: str) -> UntrustedServerError:
    cause = "it is for another name" if found["name"] else found["cause"] or "it is not trusted"
    error = UntrustedServerError(
        f"failed to verify the server's certificate: {cause.strip()}; check the CA certificate "
        "(ca_cert or TENURE_CACERT) and the server name (tls_server_name)",
        StatusCode.UNAVAILABLE,
    )
    error.address, error.maybe_applied = address, False
    return error


def _parse_details(
    encoded: str | bytes | None,
) -> tuple[error_details_pb2.ErrorInfo, error_details_pb2.RetryInfo]:
    """Returns Tenure's error details. They are empty if absent, malformed or another service's."""
    info, retry = error_details_pb2.ErrorInfo(), error_details_pb2.RetryInfo()
    try:
        for detail in status_pb2.Status.FromString(_as_bytes(encoded)).details:
            detail.Unpack(info)
            detail.Unpack(retry)
    except DecodeError:
        info.Clear()
    if info.domain != "tenure":
        info.Clear()
    return info, retry


def _as_bytes(value: str | bytes | None) -> bytes:
    return value if isinstance(value, bytes) else b""
