"""Recognizes the failures of a proxy. gRPC reports them only as text, which varies by version."""

from __future__ import annotations

import re
from typing import NamedTuple

import grpc
from grpc import StatusCode

_ADVICE = (
    "gRPC needs HTTP/2 both to the proxy and from the proxy to Tenure; "
    "see docs/operations/load-balancers.md"
)
_NO_HTTP2 = re.compile(
    r"an http1\.x server|Expected SETTINGS frame|failed to connect.*Failed parsing HTTP/2"
    r"|NO_APPLICATION_PROTOCOL|(missing selected|invalid) ALPN"
)
_HTTP_STATUS = re.compile(r"Received http2 header with status: (\d{3})")
# The statuses with which proxies reject gRPC itself.
_PROTOCOL_STATUSES = {400, 405, 411, 415, 426, 464, 501, 505}


class ProxyFailure(NamedTuple):
    code: StatusCode
    message: str
    # Whether a proxy without HTTP/2 causes this failure.
    suggests_http1: bool = False


def diagnose(call: grpc.Call) -> ProxyFailure | None:
    """Returns how a proxy made a call fail, if one did. The call must have no error reason."""
    code, details = call.code(), call.details() or call.code().name

    if found := _HTTP_STATUS.search(details):
        message = f"a proxy responded with HTTP status {found[1]} instead of a gRPC status"
        if int(found[1]) in _PROTOCOL_STATUSES:
            return _http1_failure(code, message)
        return ProxyFailure(code, message)

    if code == StatusCode.UNAVAILABLE and _NO_HTTP2.search(details):
        message = "the address does not accept HTTP/2, so it is probably an HTTP/1.1 proxy"
        return _http1_failure(code, message)

    lacks_status = code == StatusCode.UNKNOWN and details.startswith("Stream removed")
    if lacks_status and call.initial_metadata():
        return _http1_failure(StatusCode.UNAVAILABLE, "a proxy dropped the response's trailers")

    # A proxy resets a stream whose node has failed.
    is_reset = code == StatusCode.INTERNAL and "RST_STREAM" in details
    if lacks_status or is_reset or code == StatusCode.CANCELLED:
        return ProxyFailure(StatusCode.UNAVAILABLE, details)
    return None


def _http1_failure(code: StatusCode, symptom: str) -> ProxyFailure:
    return ProxyFailure(code, f"{symptom}: {_ADVICE}", suggests_http1=True)
