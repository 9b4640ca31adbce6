"""A unary call, and what its method allows: resending it, and sending it to another node."""

from __future__ import annotations

import re
import time
import uuid
from typing import Any

from google.protobuf.descriptor import MethodDescriptor
from google.protobuf.message import Message
from grpc import StatusCode

from ._errors import ConfigError, TenureError
from ._runtime import Reply

HEALTH_CHECK = "/grpc.health.v1.Health/Check"
_SEAL = "/tenure.v1.SealService/Seal"
_SETUP_METHODS = (
    "/tenure.v1.SealService/Init",
    "/tenure.v1.SealService/Unseal",
    "/tenure.v1.ClusterService/Join",
)
# The methods that need no namespace or token, and must work on a sealed node.
_SEALED_METHODS = (*_SETUP_METHODS, HEALTH_CHECK, "/tenure.v1.SealService/GetSealStatus")
# The methods that act on the node that receives them. They go only to the first address.
_NODE_METHODS = (
    *_SETUP_METHODS,
    _SEAL,
    "/tenure.v1.ClusterService/GetMetrics",
    "/tenure.v1.AuditService/ListAuditDevices",
    "/tenure.v1.AuditService/EnableAuditDevice",
    "/tenure.v1.AuditService/DisableAuditDevice",
)
# The paths of those methods in generic calls.
_NODE_PATHS = re.compile(r"sys/(init|seal|unseal|metrics|storage/raft/join|audit(/.*)?)")
_REVOKE_SELF = "/tenure.v1.TokenService/RevokeSelf"
_REVOKE_LEASE = "/tenure.v1.LeaseService/RevokeLease"
# Generic calls accept no request ID under these paths.
_SYSTEM = ("sys/", "auth/")
# The methods whose response always has content.
_NEVER_EMPTY = re.compile(
    r"(Login|Lookup|Renew)\w*|CreateToken|GetSecret(Metadata)?|Encrypt|Sign|Batch\w+"
    r"|(Issue\w+|GetStatic)Credential|RewrapCiphertext|Generate(Hmac|DataKey)|ValidateMfa"
    r"|GrantLease|GetSealStatus|Init|Unseal"
)


class Call:
    """An encoded unary call, with a request ID where one is accepted.

    Attributes:
        is_idempotent: Whether resending is harmless with any token.
        is_repeatable: Whether resending is harmless with the same token, even if the first attempt
            is still running. Each attempt then gets only a short time.
        is_revocation: Whether the result depends on whether an earlier attempt was applied.
        needs_same_token: Whether a session must not send the call again with its next token.
        maybe_applied: Whether an attempt so far, with any token, had an unknown outcome.
        is_seal: Whether the call seals a node. A retry after `SEALED` could undo an unseal, or
            behind a load balancer, seal a second node.
    """

    def __init__(
        self, request: Message, response_type: type[Message], timeout: float, namespace: str
    ) -> None:
        method = find_method(request)
        if method.output_type.full_name != response_type.DESCRIPTOR.full_name:
            raise ConfigError(f"{method.name} returns {method.output_type.name}")
        service = method.containing_service
        is_generic = service.name == "SecretsService"
        generic_path = getattr(request, "path", "").lstrip("/") if is_generic else ""
        is_system = generic_path.startswith(_SYSTEM)
        self.is_idempotent = (
            bool(method.GetOptions().idempotency_level)
            or (is_system and method.name == "Read")
            or method.name == "KeepAlive"
        )
        self._without_request_id: Message | None = None
        if getattr(request, "request_id", None) == "" and not (self.is_idempotent or is_system):
            self._without_request_id = request
            request = _with_request_id(request)
        self.path, self.message = f"/{service.full_name}/{method.name}", request.SerializeToString()
        has_request_id = bool(getattr(request, "request_id", None))
        self.is_repeatable = self.is_idempotent or has_request_id or self.path == _REVOKE_SELF
        self.maybe_applied = False

        endpoint = generic_path.rstrip("/")
        self.is_revocation = method.name.startswith("Revoke")
        # The path can start with a namespace.
        revokes_self = f"/{endpoint}".endswith("/auth/token/revoke-self")
        self.needs_same_token = self.path == _REVOKE_SELF or revokes_self

        reads_init = (method.name, endpoint) == ("Read", "sys/init")
        has_node_path = bool(_NODE_PATHS.fullmatch(endpoint)) and not reads_init
        self.is_for_one_node = self.path in _NODE_METHODS or has_node_path
        self.is_seal = self.path == _SEAL or endpoint == "sys/seal"
        self.works_while_sealed = self.path in _SEALED_METHODS
        self.namespace = "" if self.works_while_sealed else namespace
        self.timeout, self.deadline = timeout, time.monotonic() + timeout

    def can_resend(self) -> bool:
        """Returns whether another attempt with the same token is harmless."""
        # RevokeLease is not repeatable: it waits for an external system, which may be slow.
        return self.is_repeatable or self.path == _REVOKE_LEASE or not self.maybe_applied

    def is_confirmed_by(self, error: TenureError) -> bool:
        """Returns whether a retry's error shows that the revocation has taken effect."""
        if not self.maybe_applied:
            return False
        if self.path == _REVOKE_SELF:
            # Outside its namespace or CIDR blocks, a token is rejected but stays valid.
            return error.reason == "INVALID_TOKEN" and "may_be_valid" not in error.metadata

        # With `among_own`, another token may still hold the lease.
        is_gone = error.reason == "LEASE_NOT_FOUND" and "among_own" not in error.metadata
        return self.path == _REVOKE_LEASE and is_gone

    def remove_rejected_request_id(self, error: TenureError) -> bool:
        """Removes the generated request ID if the path accepts none. Returns whether it did.

        Only the server can tell that `shop/sys/auth` is a system path, and not a path in a mount.
        """
        if self._without_request_id is None or error.code != StatusCode.INVALID_ARGUMENT:
            return False
        if not error.message.startswith("request_id: not supported"):
            return False

        self.message = self._without_request_id.SerializeToString()
        self._without_request_id = None
        self.is_repeatable = False
        return True

    def result(self, reply: Reply, address: str) -> bytes:
        """Returns the message of a successful response. Raises if it lacks the call's result."""
        message, finished = reply
        # A rewrap has both a result and the metadata of a wrapped response.
        if message:
            return message
        if "tenure-wrap-info-bin" in dict(finished.initial_metadata() or ()):
            problem = "is wrapped; check whether a proxy adds x-vault-wrap-ttl"
        elif _NEVER_EMPTY.fullmatch(self.path.rpartition("/")[2]):
            problem = "is empty; check the proxies between this client and the server"
        else:
            return message
        error = TenureError(f"the response of {self.path} {problem}", StatusCode.INTERNAL)
        error.address = address
        raise error


def find_method(request: Message) -> MethodDescriptor:
    """Returns the method that takes this request."""
    descriptor = request.DESCRIPTOR
    for service in descriptor.file.services_by_name.values():
        for method in service.methods:
            if method.input_type.full_name == descriptor.full_name:
                found: MethodDescriptor = method
                return found
    raise ConfigError(f"{descriptor.full_name} is not the request of a unary method")


def _with_request_id(request: Message) -> Message:
    copy: Any = type(request)()
    copy.CopyFrom(request)
    copy.request_id = uuid.uuid4().hex
    result: Message = copy
    return result
