"""One server address and its channels."""

from __future__ import annotations

import enum
import math
import random
import time
from collections.abc import Callable
from typing import Protocol
from urllib.parse import urlsplit
from weakref import WeakSet

import grpc

from ._cleanup import best_effort
from ._errors import ConfigError, TenureError
from ._poller import Poller
from ._tls_files import TlsContent
from ._version import __version__

CONNECT_TIMEOUT_S = 2

_CHANNEL_OPTIONS: dict[str, str | int] = {
    "grpc.primary_user_agent": f"tenure-python/{__version__}",
    "grpc.max_receive_message_length": 16 << 20,
    # Pings find a frozen node or a broken link while a watch is idle.
    "grpc.keepalive_time_ms": 5_000,
    "grpc.keepalive_timeout_ms": 3_000,
    "grpc.http2.ping_timeout_ms": 3_000,
    "grpc.http2.max_pings_without_data": 0,
    # Despite its name, this is the time limit of one attempt to connect.
    "grpc.min_reconnect_backoff_ms": CONNECT_TIMEOUT_S * 1_000,
    # By default, a restarted node would be ignored for up to two minutes.
    "grpc.initial_reconnect_backoff_ms": 100,
    "grpc.max_reconnect_backoff_ms": 1_000,
    "grpc.dns_min_time_between_resolutions_ms": 1_000,
    # A retry policy from DNS could apply a write twice.
    "grpc.service_config_disable_resolution": 1,
    "grpc.enable_http_proxy": 0,
    "grpc.use_local_subchannel_pool": 1,
}


class Traffic(enum.Enum):
    """What a connection carries. Streams stay open, so they could use up the room for calls."""

    CALLS = enum.auto()
    STREAMS = enum.auto()


class Stream(Protocol):
    def is_active(self) -> bool: ...


class Connection:
    """A channel, and the calls that use it."""

    def __init__(self, channel: grpc.Channel) -> None:
        self.channel = channel
        self.poller = Poller(channel)
        # The calls in progress, including streams that are being opened.
        self.users = 0
        self.streams: WeakSet[Stream] = WeakSet()
        # Whether a server responded to the last attempt on this channel, even with an error.
        self.is_responsive = False
        # The monotonic time from which a timeout replaces the channel.
        self.replaceable_at = math.inf

    def add_user(self) -> None:
        self.users += 1

        # The channel connects on first use. A short deadline must not abort every attempt to
        # connect, and clients that fail together should not redial together.
        if self.replaceable_at == math.inf:
            self.replaceable_at = time.monotonic() + CONNECT_TIMEOUT_S * random.uniform(1, 1.5)

    def is_idle(self) -> bool:
        with best_effort("check whether a stream is active"):
            return not self.users and not any(stream.is_active() for stream in self.streams)
        return False

    def close(self) -> None:
        self.poller.close()
        with best_effort("close a connection"):
            self.channel.close()


class Node:
    """A node that connects on first use. `tls` is called only for an `https` address."""

    def __init__(
        self, address: str, server_name: str | None, tls: Callable[[], TlsContent]
    ) -> None:
        self.address = address
        uses_tls, self._target = _parse_address(address)
        self._server_name = server_name
        # Whether a health check has ever reached a server through this address.
        self.routes_probes = False
        # The namespaces that have passed the check at this address.
        self.confirmed_namespaces: set[str] = set()
        self.set_tls(tls() if uses_tls else None)

    def set_tls(self, tls: TlsContent | None) -> None:
        """Replaces both connections. gRPC cannot change the credentials of a channel."""
        self.connections = {traffic: self.create_connection(tls) for traffic in Traffic}
        self.tls = tls

    def create_connection(self, tls: TlsContent | None) -> Connection:
        options = dict(_CHANNEL_OPTIONS)
        if tls is None:
            channel = grpc.insecure_channel(self._target, list(options.items()))
        else:
            if self._server_name:
                options["grpc.ssl_target_name_override"] = self._server_name
            channel = grpc.secure_channel(self._target, tls.credentials(), list(options.items()))
        return Connection(channel)

    def record_failure(self, traffic: Traffic, error: TenureError | None) -> None:
        """Makes the next attempt check the node first, unless the error is a server's response.

        Needless checks do harm: a round-robin proxy can send them to the healthy nodes, and every
        retry to the same sealed one.
        """
        self.connections[Traffic.CALLS].is_responsive = False
        self.connections[traffic].is_responsive = error is not None and error.reason is not None


def _parse_address(address: str) -> tuple[bool, str]:
    """Returns whether an address uses TLS, and its gRPC target."""
    if "@" in address:
        raise ConfigError("invalid address: must not contain credentials")
    try:
        url = urlsplit(address)
        host, port = url.hostname, url.port
    except ValueError as error:
        raise ConfigError(f"invalid address {address!r}: {error}") from None
    if url.scheme not in ("https", "http") or not host:
        raise ConfigError(f"invalid address {address!r}: must be a URL such as https://host:port")
    if url.path.strip("/") or url.query or url.fragment:
        raise ConfigError(f"invalid address {address!r}: must not have a path")
    uses_tls = url.scheme == "https"
    if port is None:
        port = 443 if uses_tls else 80
    return uses_tls, f"dns:///[{host}]:{port}" if ":" in host else f"dns:///{host}:{port}"
