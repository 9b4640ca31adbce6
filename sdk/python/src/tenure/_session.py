"""Stays logged in, and keeps secrets and credentials current, in background threads.

A token or lease is renewed until the server grants less time than before, which means that its max
TTL is near. At least a third of a TTL is left then, and it is replaced at once. A lease is revoked
with its token, so every new token also replaces the credentials of the old one. Nothing is revoked
early: the application has the remaining time to switch.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Iterable
from typing import TYPE_CHECKING

from ._auth import AuthMethod
from ._convert import to_names
from ._credentials import AwsCredential, DatabaseCredential, IdentityToken
from ._errors import ConfigError, TenureError
from ._handle import Handle, HandleWorker, T
from ._kv import KvSecret
from ._login import LoginWorker
from ._pki import Certificate
from ._runtime import Signal
from ._secret import Secret
from ._tls import TlsSource, TrustUpdater
from ._trust import Trust
from ._updaters import CredentialUpdater, SecretUpdater
from ._watch import KvWatch
from ._worker import WATCH_RETRY_S
from ._workload import IdentityUpdater, ListUpdater

if TYPE_CHECKING:
    from ._client import Client


class Session:
    """A login that renews its token, and logs in again before its max TTL or after a revocation.

    It is thread-safe, and runs until it or its client is closed. Failures in the background are
    retried, and logged to the `tenure` logger.

    Attributes:
        client: A client that always sends the session's current token. While the session logs in
            again, its calls wait. A lease that it obtains is revoked when that token expires.
    """

    def __init__(self, client: Client, method: AuthMethod) -> None:
        self._worker = LoginWorker(client, method)
        self.client = client._with(token=None, session=self._worker)

    @property
    def last_error(self) -> TenureError | None:
        """Why the session could not log in again, or `None` if its last login succeeded."""
        return self._worker.error

    def maintain_database_credential(
        self, role: str, *, mount: str = "database"
    ) -> Handle[DatabaseCredential]:
        """Creates a database user, and returns a handle that always holds a valid one.

        The lease is renewed, and the user is replaced before its max TTL, when the session logs in
        again, and after a revocation. Unless it was revoked, the previous user stays valid for
        about a third of the lease's or the token's TTL, whichever is shorter. Reconnect within that
        time. Raises if the first user cannot be created.
        """

        def issue(client: Client) -> DatabaseCredential:
            return client.issue_database_credential(role, mount=mount)

        return _start(CredentialUpdater(self._open_worker(), issue))

    def maintain_aws_credential(
        self,
        role: str,
        *,
        ttl: float | None = None,
        role_arn: str = "",
        sts: bool = False,
        mount: str = "aws",
    ) -> Handle[AwsCredential]:
        """Like `maintain_database_credential`, for `Client.issue_aws_credential`."""

        def issue(client: Client) -> AwsCredential:
            return client.issue_aws_credential(
                role, ttl=ttl, role_arn=role_arn, sts=sts, mount=mount
            )

        return _start(CredentialUpdater(self._open_worker(), issue))

    def maintain_certificate(
        self,
        role: str,
        common_name: str = "",
        *,
        alt_names: Iterable[str] = (),
        ip_sans: Iterable[str] = (),
        uri_sans: Iterable[str] = (),
        ttl: float | None = None,
        mount: str = "pki",
    ) -> Handle[Certificate]:
        """Issues a certificate, and returns a handle that always holds a valid one.

        It is replaced after about two thirds of its lifetime. If the role has `generate_lease`, it
        is also replaced after a new login or the revocation of its lease.
        """
        issue = _certificate_issuer(mount, role, common_name, alt_names, ip_sans, uri_sans, ttl)
        return _start(CredentialUpdater(self._open_worker(), issue))

    def maintain_identity_token(self, role: str) -> Handle[IdentityToken]:
        """Issues an identity token, and returns a handle that always holds a valid one.

        Pass the handle to `identity_token_credentials` to send the token with gRPC calls.
        """

        def issue(client: Client) -> IdentityToken:
            data = client.read(f"identity/oidc/token/{role}").data
            if data["ttl"] < 2:
                raise ConfigError("the role's ttl must be at least 2 seconds")
            return IdentityToken(Secret(data["token"]), data["client_id"], data["ttl"])

        return _start(CredentialUpdater(self._open_worker(), issue))

    def tls_source(
        self,
        role: str,
        common_name: str = "",
        *,
        alt_names: Iterable[str] = (),
        ip_sans: Iterable[str] = (),
        uri_sans: Iterable[str] = (),
        ttl: float | None = None,
        mount: str = "pki",
    ) -> TlsSource:
        """Like `maintain_certificate`, but returns a source of mutual TLS for gRPC and `ssl`."""
        issue = _certificate_issuer(mount, role, common_name, alt_names, ip_sans, uri_sans, ttl)
        worker = self._open_worker()
        trust = TrustUpdater(worker, self.client.with_token(None).pki.at(mount))

        def issue_and_trust(client: Client) -> Certificate:
            certificate = issue(client)
            # If the certificate is from a new CA, the peers' certificates may be too.
            trust.refresh()
            return certificate

        trust.own = CredentialUpdater(worker, issue_and_trust)
        return _start_source(trust.own, trust)

    def workload_identity(self, role: str, mount: str = "spiffe") -> TlsSource:
        """Returns a source of mutual TLS with the SPIFFE ID that the role gives this login.

        The token needs `update` on `<mount>/role/<role>/mintx509` and `read` on
        `<mount>/trust/current`. Raises if the first identity or trust list cannot be obtained.

        The identity is replaced at half of its lifetime, and stays in use during an outage until it
        expires. The server pushes CA rotations and denials. While this service is denied, its
        servers reject all calls, and its channels raise `PermissionDeniedError`. Both recover when
        the denial is lifted. The same applies while the session has lost access to the trust list.
        Servers check their clients' denials with `allow`, but clients rely on the expiry of their
        servers' certificates.
        """
        worker, mount = self._open_worker(), mount.strip("/") or "spiffe"
        if not role:
            raise ConfigError(f"the role is empty: specify a role of the mount {mount}")
        trust = ListUpdater(worker, mount, self._watcher(mount, "current"))
        own = IdentityUpdater(worker, f"{mount}/role/{role}/mintx509", trust)
        return _start_source(own, trust, trust.changed, own.changed)

    def track_secret(self, path: str, *, mount: str = "secret") -> Handle[KvSecret]:
        """Reads a kv secret, and returns a handle that always holds its latest version.

        The server pushes changes. If it cannot, the secret is read about every 10 seconds.
        Raises if the first read fails, for example because the secret does not exist.
        """
        return self._track(mount or "secret", path, lambda client: client.kv.get(path, mount=mount))

    def track_static_credential(
        self, role: str, *, mount: str = "database"
    ) -> Handle[DatabaseCredential]:
        """Like `track_secret`, for the user and password of a static database role.

        A rotation can change both, so take both from one value of the handle.
        """
        return self._track(
            mount or "database",
            role,
            lambda client: client.get_static_credential(role, mount=mount),
        )

    def close(self) -> None:
        """Stops the session and its handles. The token then expires at the end of its TTL."""
        self._worker.stop()

    def logout(self) -> None:
        """Closes the session, and revokes the current token with its leases.

        If the session has just logged in again, the previous token expires by itself.
        """
        self.close()
        self._worker.login.client.revoke_self()

    def __enter__(self) -> Session:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def _track(self, mount: str, path: str, read: Callable[[Client], T]) -> Handle[T]:
        return _start(SecretUpdater(self._open_worker(), read, self._watcher(mount, path)))

    def _watcher(self, mount: str, path: str) -> Callable[[], KvWatch]:
        kv = self.client.with_timeout(WATCH_RETRY_S).kv
        return lambda: kv.watch(path, omit_data=True, mount=mount)

    def _open_worker(self) -> LoginWorker:
        self._worker.check_open()
        return self._worker


def _certificate_issuer(
    mount: str,
    role: str,
    common_name: str,
    alt_names: Iterable[str],
    ip_sans: Iterable[str],
    uri_sans: Iterable[str],
    ttl: float | None,
) -> Callable[[Client], Certificate]:
    # An iterator would be empty for the second certificate.
    names, ips, uris = to_names(alt_names), to_names(ip_sans), to_names(uri_sans)
    return lambda client: client.pki.at(mount).issue(
        role, common_name, alt_names=names, ip_sans=ips, uri_sans=uris, ttl=ttl
    )


def _start_source(
    own: CredentialUpdater[Certificate], trust: HandleWorker[Trust], *recheck_on: Signal
) -> TlsSource:
    lifetime_s = own.latest.expire_time.timestamp() - time.time()
    return TlsSource(_start(own), _start(trust), lifetime_s, recheck_on)


def _start(worker: HandleWorker[T]) -> Handle[T]:
    worker.start("handle")
    return Handle(worker)
