"""The results of generic calls. They hold everything that the server sent."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from datetime import datetime
from typing import Any

from ._auth import TokenInfo
from ._convert import from_json, to_datetime, to_seconds
from ._credentials import Lease
from ._secret import Secret
from .v1 import secrets_pb2, wrapping_pb2


@dataclass(frozen=True)
class RawBody:
    """A response that is not JSON. `status` is the HTTP status, 400 or above for an error."""

    content_type: str
    body: bytes = field(repr=False)
    status: int


@dataclass(frozen=True)
class WrapInfo:
    """A response-wrapping token. `ttl` is in seconds."""

    token: Secret
    accessor: str
    ttl: float
    creation_time: datetime | None
    creation_path: str
    wrapped_accessor: str
    warnings: tuple[str, ...]


@dataclass(frozen=True)
class Response:
    """The result of a generic call. `repr` omits its data.

    Attributes:
        auth: The token that the call issued or renewed.
        raw: Set instead of `data` if the body is not JSON, such as a certificate.
        deleted: Whether the kv version is deleted or destroyed. `data` then has only its metadata.
        lease_duration: The lease's TTL in seconds. Without a lease, when to read the path again.
        token_expire_time: When the lease's token expires, if that is before the lease does.
        partial_status: The HTTP status if some items of a batch failed. `data` has each result.
        wrap_info: The wrapping token that the path issued.
        accessor: The accessor of a credential in `data`, such as a secret ID.
    """

    data: Mapping[str, Any] = field(repr=False)
    lease: Lease | None
    auth: TokenInfo | None
    warnings: tuple[str, ...]
    raw: RawBody | None = None
    deleted: bool = False
    lease_duration: float | None = None
    token_expire_time: datetime | None = None
    partial_status: int | None = None
    wrap_info: WrapInfo | None = None
    accessor: str | None = None


@dataclass(frozen=True)
class ListResponse:
    """The sorted names in a directory. `key_info` has their details, if the path provides any."""

    keys: tuple[str, ...]
    key_info: Mapping[str, Mapping[str, Any]] = field(repr=False)
    warnings: tuple[str, ...]


def to_response(
    message: secrets_pb2.ReadResponse
    | secrets_pb2.WriteResponse
    | secrets_pb2.PatchResponse
    | secrets_pb2.DeleteResponse,
) -> Response:
    # Each message has some of the fields, under the same names.
    sent = {descriptor.name: value for descriptor, value in message.ListFields()}
    ttl = to_seconds(sent["lease_duration"]) if "lease_duration" in sent else None
    lease_id, raw, expiry = sent.get("lease_id"), sent.get("raw"), sent.get("token_expire_time")
    return Response(
        data=from_json(sent.get("data", b"")),
        lease=Lease(lease_id, ttl or 0, sent.get("renewable", False)) if lease_id else None,
        auth=TokenInfo.from_auth(sent["auth"]) if "auth" in sent else None,
        warnings=tuple(message.warnings),
        raw=RawBody(raw.content_type, raw.body, raw.http_status) if raw else None,
        deleted=sent.get("deleted", False),
        lease_duration=ttl,
        token_expire_time=to_datetime(expiry) if expiry else None,
        partial_status=sent.get("partial_status"),
        wrap_info=_to_wrap_info(sent["wrap_info"]) if "wrap_info" in sent else None,
        accessor=sent.get("accessor"),
    )


def _to_wrap_info(info: wrapping_pb2.WrapInfo) -> WrapInfo:
    return WrapInfo(
        token=Secret(info.token),
        accessor=info.accessor,
        ttl=to_seconds(info.ttl),
        creation_time=to_datetime(info.creation_time),
        creation_path=info.creation_path,
        wrapped_accessor=info.wrapped_accessor,
        warnings=tuple(info.warnings),
    )
