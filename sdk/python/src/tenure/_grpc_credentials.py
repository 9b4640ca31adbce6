"""Converts a TLS source's certificate and CAs into gRPC credentials.

gRPC must never get an empty list of CAs. A client would trust public CAs instead, and a server
would keep its previous ones.
"""

from __future__ import annotations

import functools
from collections.abc import Callable
from typing import NamedTuple

import grpc

from ._errors import TenureError
from ._lifetime import renewal_margin
from ._limited_log import LimitedLog
from ._pki import Certificate

# gRPC's options are 32-bit integers, and the largest one means no limit.
_OPTION_MAX_MS = 2**31 - 2


class Identity(NamedTuple):
    """A certificate and the trusted CAs, at one time."""

    certificate: Certificate
    roots: tuple[str, ...]

    def channel_credentials(self) -> grpc.ChannelCredentials:
        return grpc.ssl_channel_credentials(self._roots_pem(), *self._key_and_chain())

    def server_configuration(self) -> grpc.ServerCertificateConfiguration:
        return grpc.ssl_server_certificate_configuration([self._key_and_chain()], self._roots_pem())

    def _key_and_chain(self) -> tuple[bytes, bytes]:
        return self.certificate.private_key.expose().encode(), self.certificate.full_chain.encode()

    def _roots_pem(self) -> bytes:
        # The source's own certificate is not a CA, so it verifies no other certificate.
        return "\n".join(self.roots or (self.certificate.certificate,)).encode()


def server_credentials(current: Callable[[], Identity]) -> grpc.ServerCredentials:
    """Returns credentials that call `current` before each handshake."""
    latest, log = current(), LimitedLog()
    configuration = functools.lru_cache(maxsize=1)(Identity.server_configuration)

    def fetch() -> grpc.ServerCertificateConfiguration:
        nonlocal latest
        # Each port has its own configuration, and gRPC does not identify the port. So this can
        # never return `None` for no change.
        try:
            latest = current()
            return configuration(latest)
        except TenureError as error:
            # After an exception, gRPC would complete the handshake with the previous CAs.
            log.warning("rejected a TLS handshake", error)
            # gRPC needs a key, so the last one stays. Only a client with that same key and
            # certificate passes verification, and `allow` rejects its calls.
            return configuration(Identity(latest.certificate, ()))

    return grpc.dynamic_ssl_server_credentials(configuration(latest), fetch, True)


def server_options(lifetime_s: float) -> list[tuple[str, int]]:
    """Returns the options that close each connection before the server's certificate expires.

    grpcio has only one age limit for all connections, so it must suit a handshake just before a
    renewal. The age, which gRPC varies by 10%, and the grace period fit into the time that is then
    left. The age is also under a tenth of a long lifetime, which is what an agent's renewal leaves.
    """
    margin_ms = renewal_margin(lifetime_s) * 1_000
    shares = {"grpc.max_connection_age_ms": 0.25, "grpc.max_connection_age_grace_ms": 0.7}
    return [
        (option, min(max(int(margin_ms * share), 1), _OPTION_MAX_MS))
        for option, share in shares.items()
    ]
