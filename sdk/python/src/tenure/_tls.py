"""TLS sources, which follow a maintained certificate and the CAs of its mount."""

from __future__ import annotations

import functools
import ssl
import threading
import time
from collections.abc import Iterable, Sequence

import grpc

from ._convert import to_names
from ._errors import NotFoundError, TenureError
from ._files import load_identity
from ._grpc_channel import Channel, ClientInterceptor, Options, channel_options
from ._grpc_credentials import Identity, server_credentials, server_options
from ._grpc_interceptors import Interceptor
from ._grpc_peers import PeerCheck
from ._handle import Handle, HandleWorker
from ._limited_log import LimitedLog
from ._login import LoginWorker
from ._pki import Certificate, Pki
from ._runtime import Signal
from ._trust import Trust
from ._updaters import CredentialUpdater

# Limits the time until a new issuer is trusted, and a deleted one is dropped.
TRUST_REFRESH_S = 10.0


class TrustUpdater(HandleWorker[Trust]):
    """Polls the CA certificates of a mount. They stay unchanged during an outage.

    Peers reject a certificate whose issuer was deleted, so it also starts the replacement of one.
    """

    def __init__(self, session: LoginWorker, pki: Pki) -> None:
        super().__init__(session, Trust(pki.ca_certificates()))
        self._pki = pki
        self._refresh_at = time.monotonic() + TRUST_REFRESH_S
        # Keeps an older result from replacing a newer one.
        self._refreshing = threading.Lock()
        # The updater of the source's own certificate. It is set before this worker starts.
        self.own: CredentialUpdater[Certificate]

    def step(self) -> float:
        if time.monotonic() >= self._refresh_at:
            # A certificate from after the refresh could have an issuer that the refresh missed.
            certificate = self.own.latest
            self.refresh()
            if self.error is None and self._lacks_issuer_of(certificate):
                self.own.replace_early(certificate)
        return self._refresh_at

    def _lacks_issuer_of(self, certificate: Certificate) -> bool:
        if isinstance(self.value, TenureError) or not certificate.ca_chain:
            return False
        return certificate.ca_chain[0].strip() not in (root.strip() for root in self.value.roots)

    def refresh(self) -> None:
        with self._refreshing:
            try:
                self.publish(Trust(self._pki.ca_certificates()))
            except NotFoundError:
                self.publish(Trust(()))
            except TenureError as error:
                self.error = error
                self.warn("failed to refresh the trusted CA certificates", error)
            self._refresh_at = time.monotonic() + TRUST_REFRESH_S


class TlsContexts:
    """Creates TLS settings that present a maintained certificate, and trust its mount's issuers.

    Any CA that those have signed is trusted too, even a deleted intermediate. Revocation lists are
    not checked, and only `allow` checks a spiffe mount's denials. No method blocks or calls the
    server.
    """

    def __init__(
        self,
        certificates: Handle[Certificate],
        trust: Handle[Trust],
        lifetime_s: float,
        recheck_on: Sequence[Signal] = (),
    ) -> None:
        self._certificates = certificates
        self._trust = trust
        self._context = functools.lru_cache(maxsize=8)(_create_context)
        self._lifetime_s = lifetime_s
        # The changes after which a server checks its open calls again.
        self._recheck_on = recheck_on

    def server_context(
        self, *, verify_clients: bool = True, alpn_protocols: Iterable[str] = ()
    ) -> ssl.SSLContext:
        """Returns a context that uses the current certificate and CAs for each handshake.

        With `verify_clients`, it requires TLS 1.3 and any certificate from the mount. Check the
        names in `getpeercert()` to admit only some clients. Do not change the context.
        """
        protocols, log = to_names(alpn_protocols), LimitedLog()

        def select(connection: ssl.SSLSocket | ssl.SSLObject, *_: object) -> int | None:
            try:
                connection.context = self._current(True, verify_clients, protocols)
            except TenureError as error:
                log.warning("rejected a TLS handshake", error)
                return ssl.ALERT_DESCRIPTION_INTERNAL_ERROR
            return None

        context = _empty_context(True, verify_clients)
        # OpenSSL also calls this if the client sends no server name.
        context.sni_callback = select
        return context

    def client_context(self, *, alpn_protocols: Iterable[str] = ()) -> ssl.SSLContext:
        """Returns a context with the current certificate and CAs. Call it for each connection."""
        return self._current(False, True, to_names(alpn_protocols))

    def grpc_server_credentials(self) -> grpc.ServerCredentials:
        """Returns credentials that use the current certificate and CAs for each handshake.

        They require any certificate from the mount. Give the server `allow` and
        `grpc_server_options` too, or an open connection outlives its certificates.
        """
        return server_credentials(self._identity)

    def grpc_server_options(self) -> list[tuple[str, int]]:
        """Returns options with which a gRPC server closes its connections gracefully in time.

        A connection takes new calls for about a twelfth of the certificate's lifetime. Its calls
        then have almost a quarter of the lifetime to finish.
        """
        return server_options(self._lifetime_s)

    def _identity(self) -> Identity:
        return Identity(self._certificates.current(), self._trust.current().roots)

    def _peer_check(self, names: Sequence[str]) -> PeerCheck:
        check = PeerCheck(self._certificates.current, self._trust.current, names)
        for signal in self._recheck_on:
            signal.add(check.recheck)
        return check

    def _current(self, is_server: bool, verify: bool, alpn: tuple[str, ...]) -> ssl.SSLContext:
        return self._context(*self._identity(), is_server, verify, alpn)

    def _close(self) -> None:
        self._certificates.close()
        self._trust.close()


class TlsSource(TlsContexts):
    """Mutual TLS for gRPC and `ssl`. It runs until it, its session or its client is closed."""

    @property
    def certificates(self) -> Handle[Certificate]:
        """The handle of the certificate."""
        return self._certificates

    def allow(self, *names: str) -> grpc.ServerInterceptor:
        """Returns a server interceptor that checks the client's name and expiry at each call.

        A name is a DNS name, an IP address or a URI such as a SPIFFE ID, and not a pattern. `"*"`
        admits every certificate from the mount. A call is cancelled when its client's certificate
        expires. List this interceptor first.

        With a workload identity, it also rejects a client that is denied or whose issuer has left
        the bundle, and cancels that client's open calls. It cancels all calls when the server's own
        identity is dropped, or the source is closed.
        """
        return Interceptor(self._peer_check(names))

    def grpc_channel(
        self,
        target: str,
        server_name: str,
        *,
        options: Options = (),
        interceptors: Sequence[ClientInterceptor] = (),
    ) -> grpc.Channel:
        """Returns a channel that uses the current certificate and CAs for each call.

        The server's certificate must have `server_name` as a DNS name or IP address. `target` and
        `options` are those of `grpc.secure_channel`. Without a valid certificate, a call raises
        the error of `Handle.current`, and is not sent. The channel verifies the server only in the
        handshake, and relies on the server to cancel calls when a certificate expires. It does not
        check denials, so it trusts a denied server until that server's certificate expires.
        """
        channel = Channel(self._identity, target, channel_options(server_name, options))
        return grpc.intercept_channel(channel, *interceptors)

    def close(self) -> None:
        """Stops renewing the certificate. Later gRPC calls and a server's handshakes fail."""
        self._close()

    def __enter__(self) -> TlsSource:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


def _empty_context(is_server: bool, verify: bool) -> ssl.SSLContext:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER if is_server else ssl.PROTOCOL_TLS_CLIENT)
    # An intermediate CA is trusted without its root.
    context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
    if is_server and verify:
        context.verify_mode = ssl.CERT_REQUIRED
        # A resumed session skips verification, and only TLS 1.3 lets `ssl` turn resumption off.
        context.minimum_version, context.num_tickets = ssl.TLSVersion.TLSv1_3, 0
    return context


def _create_context(
    certificate: Certificate,
    roots: tuple[str, ...],
    is_server: bool,
    verify: bool,
    alpn: tuple[str, ...],
) -> ssl.SSLContext:
    context = _empty_context(is_server, verify)
    key = certificate.private_key.expose()
    try:
        load_identity(context, certificate.full_chain.encode(), f"{key}\n".encode())
        for root in roots:
            context.load_verify_locations(cadata=root)
    except OSError as error:
        raise TenureError(
            f"failed to load the certificate {certificate.serial_number} or its CAs: {error}"
        ) from None
    if alpn:
        context.set_alpn_protocols(alpn)
    return context
