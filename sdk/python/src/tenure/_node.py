"""One server address and its channel."""

from __future__ import annotations

import ssl
from dataclasses import dataclass, field
from urllib.parse import urlsplit

import grpc

from ._errors import ConfigError
from ._files import StrPath, as_file, load_identity, read_pem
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


@dataclass(frozen=True)
class TlsSettings:
    """The TLS settings of all `https` addresses."""

    ca_cert: StrPath | None
    client_cert: StrPath | None
    client_key: StrPath | None
    server_name: str | None

    def credentials(self) -> grpc.ChannelCredentials:
        if (self.client_cert is None) != (self.client_key is None):
            raise ConfigError("client_cert and client_key must be set together")
        certificate, key = (None, None) if self.client_cert is None else self.read_identity()
        return grpc.ssl_channel_credentials(self._read_roots(), key, certificate)

    def read_identity(self) -> tuple[bytes, bytes]:
        """Returns the client's certificate and key. With bad ones, gRPC only fails to connect."""
        if self.client_cert is None or self.client_key is None:
            raise ConfigError("a cert login needs the client's client_cert and client_key")
        key = read_pem(self.client_key, "PRIVATE KEY")
        certificate = read_pem(self.client_cert, "CERTIFICATE")
        try:
            load_identity(ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT), certificate, key)
        except OSError as error:
            raise ConfigError(
                f"{self.client_key} is unreadable or does not match {self.client_cert}: {error}"
            ) from None
        return certificate, key

    def _read_roots(self) -> bytes | None:
        if self.ca_cert is None:
            # Without a file, gRPC would trust its own bundled roots instead of the system's.
            system = ssl.get_default_verify_paths().cafile
            return read_pem(system, "CERTIFICATE") if system else None
        roots = read_pem(self.ca_cert, "CERTIFICATE")
        try:
            with as_file(roots) as path:
                ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT).load_verify_locations(path)
        except ssl.SSLError as error:
            raise ConfigError(f"{self.ca_cert} is not a valid CA certificate: {error}") from None
        return roots


@dataclass
class Node:
    address: str
    channel: grpc.Channel = field(repr=False)
    # Whether the last attempt at this node succeeded.
    is_responsive: bool = False

    @classmethod
    def create(cls, address: str, tls: TlsSettings) -> Node:
        """Creates a node that connects on first use."""
        uses_tls, target = _parse_address(address)
        options = dict(_CHANNEL_OPTIONS)
        if not uses_tls:
            return cls(address, grpc.insecure_channel(target, list(options.items())))
        if tls.server_name:
            options["grpc.ssl_target_name_override"] = tls.server_name
        return cls(address, grpc.secure_channel(target, tls.credentials(), list(options.items())))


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
