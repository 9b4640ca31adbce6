"""The client: its configuration, and the calls that belong to no engine of their own."""

from __future__ import annotations

import copy
import dataclasses
import math
import os
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from google.protobuf.message import Message

from ._auth import AuthMethod, TokenInfo
from ._convert import from_json, to_duration, to_json, to_seconds
from ._credentials import AwsCredential, DatabaseCredential, Lease
from ._errors import ConfigError
from ._kv import Kv
from ._node import StrPath, TlsSettings
from ._secret import Secret
from ._session import Session
from ._transit import Transit
from ._transport import Caller, M, Transport
from ._worker import check_not_forked
from .v1 import credential_pb2, lease_pb2, secrets_pb2, token_pb2

DEFAULT_TIMEOUT_S = 10.0


@dataclass(frozen=True)
class Response:
    """The result of a generic read or write. `repr` omits its data."""

    data: Mapping[str, Any] = field(repr=False)
    lease: Lease | None
    auth: TokenInfo | None
    warnings: tuple[str, ...]


class Client:
    """A thread-safe client for one cluster. It connects on its first call.

    Calls go to the node that last responded, and move to the next address if that node fails.
    Server certificates are always verified.

    Args:
        addresses: URLs such as `https://host:8200`, as a sequence or separated by commas.
        token: The token to send with every call.
        ca_cert: A PEM file with the CA certificates to trust instead of the system's.
        client_cert: A PEM file with the client certificate, for mutual TLS.
        client_key: A PEM file with the client certificate's key.
        tls_server_name: The name to verify in server certificates, instead of the address's host.
        timeout: The time limit of a call in seconds, including retries.
    """

    def __init__(
        self,
        addresses: str | Sequence[str],
        *,
        token: str | Secret | None = None,
        ca_cert: StrPath | None = None,
        client_cert: StrPath | None = None,
        client_key: StrPath | None = None,
        tls_server_name: str | None = None,
        timeout: float = DEFAULT_TIMEOUT_S,
    ) -> None:
        check_not_forked()
        listed = addresses.split(",") if isinstance(addresses, str) else addresses
        urls = [url.strip().rstrip("/") for url in listed if url.strip()]
        if not urls:
            raise ConfigError("no server address is configured")
        secret, timeout = _check_token(token), _check_timeout(timeout)
        tls = TlsSettings(ca_cert, client_cert, client_key, tls_server_name)
        transport = Transport(urls, tls)
        self._caller = Caller(transport, lambda: secret, timeout)

    @classmethod
    def from_env(cls) -> Client:
        """Creates a client from the environment variables that the CLI also reads.

        These are `TENURE_ADDR`, `TENURE_TOKEN`, `TENURE_CACERT`, `TENURE_CLIENT_CERT`,
        `TENURE_CLIENT_KEY` and `TENURE_TLS_SERVER_NAME`, or the same names with `VAULT_`.
        """

        def variable(name: str) -> str | None:
            return os.environ.get(f"TENURE_{name}") or os.environ.get(f"VAULT_{name}") or None

        addresses = variable("ADDR")
        if addresses is None:
            raise ConfigError("TENURE_ADDR is not set")
        return cls(
            addresses,
            token=variable("TOKEN"),
            ca_cert=variable("CACERT"),
            client_cert=variable("CLIENT_CERT"),
            client_key=variable("CLIENT_KEY"),
            tls_server_name=variable("TLS_SERVER_NAME"),
        )

    def with_token(self, token: str | Secret | None) -> Client:
        """Returns a copy that shares the connections, and sends another token or none."""
        secret = _check_token(token)
        return self._with(token=lambda: secret)

    def with_timeout(self, timeout: float) -> Client:
        """Returns a copy that shares the connections, and has another time limit."""
        return self._with(timeout=_check_timeout(timeout))

    def _with(self, **changes: Any) -> Client:
        client = copy.copy(self)
        client._caller = dataclasses.replace(self._caller, **changes)
        return client

    def close(self) -> None:
        """Closes the connections, and with them all copies, sessions, handles and watches."""
        self._caller.transport.close()

    def __enter__(self) -> Client:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def __repr__(self) -> str:
        return f"Client({[node.address for node in self._caller.transport.nodes]})"

    @property
    def kv(self) -> Kv:
        """The kv engine."""
        return Kv(self._caller)

    @property
    def transit(self) -> Transit:
        """The transit engine at its default mount."""
        return Transit(self._caller)

    def call(self, request: Message, response_type: type[M]) -> M:
        """Calls the unary method that takes `request`, a message from `tenure.v1`.

        A request that accepts a request ID gets a random one unless it has its own. Unlike the
        SDK's own types, messages print their secrets.
        """
        return self._caller.call(request, response_type)

    def login(self, method: AuthMethod) -> TokenInfo:
        """Logs in once. Pass the token to `with_token`, or use `session` to stay logged in."""
        return method.login(self.with_token(None))

    def session(self, method: AuthMethod) -> Session:
        """Logs in, and returns a session that stays logged in. Raises if the first login fails."""
        return Session(self, method)

    def lookup_self(self) -> TokenInfo:
        """Returns the details of the client's token."""
        response = self.call(token_pb2.LookupSelfRequest(), token_pb2.LookupSelfResponse)
        return TokenInfo.from_lookup(response.token)

    def renew_self(self, increment: float | None = None) -> TokenInfo:
        """Renews the client's token for `increment` seconds. The server may grant less."""
        request = token_pb2.RenewSelfRequest(increment=to_duration(increment))
        return TokenInfo.from_auth(self.call(request, token_pb2.RenewSelfResponse).auth)

    def revoke_self(self) -> None:
        """Revokes the client's token, with its descendants and leases."""
        self.call(token_pb2.RevokeSelfRequest(), token_pb2.RevokeSelfResponse)

    def renew_lease(self, lease_id: str, increment: float | None = None) -> Lease:
        """Renews a lease for `increment` seconds. The server may grant less."""
        request = lease_pb2.RenewLeaseRequest(lease_id=lease_id, increment=to_duration(increment))
        response = self.call(request, lease_pb2.RenewLeaseResponse)
        return Lease(response.lease_id, to_seconds(response.lease_duration), response.renewable)

    def revoke_lease(self, lease_id: str) -> None:
        """Revokes a lease, and waits until its credential is revoked too."""
        self.call(lease_pb2.RevokeLeaseRequest(lease_id=lease_id), lease_pb2.RevokeLeaseResponse)

    def issue_database_credential(
        self, role: str, *, mount: str = "database"
    ) -> DatabaseCredential:
        """Creates a database user with a lease."""
        request = credential_pb2.IssueDatabaseCredentialRequest(mount=mount, role=role)
        user = self.call(request, credential_pb2.IssueDatabaseCredentialResponse)
        lease = Lease.from_message(user.lease)
        return DatabaseCredential(user.username, Secret(user.password), lease)

    def get_static_credential(self, role: str, *, mount: str = "database") -> DatabaseCredential:
        """Returns the current password of a static database role."""
        request = credential_pb2.GetStaticCredentialRequest(mount=mount, role=role)
        user = self.call(request, credential_pb2.GetStaticCredentialResponse).credential
        return DatabaseCredential(user.username, Secret(user.password), None)

    def issue_aws_credential(
        self,
        role: str,
        *,
        ttl: float | None = None,
        role_arn: str = "",
        sts: bool = False,
        mount: str = "aws",
    ) -> AwsCredential:
        """Creates AWS credentials with a lease. `sts` uses the path `<mount>/sts/<role>`."""
        request = credential_pb2.IssueAwsCredentialRequest(
            mount=mount, role=role, ttl=to_duration(ttl), role_arn=role_arn, sts=sts
        )
        keys = self.call(request, credential_pb2.IssueAwsCredentialResponse)
        return AwsCredential(
            access_key=keys.access_key,
            secret_key=Secret(keys.secret_key),
            session_token=Secret(keys.session_token) if keys.session_token else None,
            lease=Lease.from_message(keys.lease),
        )

    def read(self, path: str, parameters: Mapping[str, Any] | None = None) -> Response:
        """Reads any path of the HTTP API, without its `/v1/`."""
        request = secrets_pb2.ReadRequest(path=path, data=to_json(parameters or {}).encode())
        response = self.call(request, secrets_pb2.ReadResponse)
        return Response(from_json(response.data), _lease(response), None, tuple(response.warnings))

    def write(self, path: str, data: Mapping[str, Any] | None = None) -> Response:
        """Writes any path of the HTTP API, without its `/v1/`."""
        request = secrets_pb2.WriteRequest(path=path, data=to_json(data or {}).encode())
        response = self.call(request, secrets_pb2.WriteResponse)
        auth = TokenInfo.from_auth(response.auth) if response.HasField("auth") else None
        return Response(from_json(response.data), _lease(response), auth, tuple(response.warnings))

    def delete(self, path: str) -> None:
        """Deletes any path of the HTTP API, without its `/v1/`."""
        self.call(secrets_pb2.DeleteRequest(path=path), secrets_pb2.DeleteResponse)


def _lease(response: secrets_pb2.ReadResponse | secrets_pb2.WriteResponse) -> Lease | None:
    if not response.lease_id:
        return None
    return Lease(response.lease_id, to_seconds(response.lease_duration), response.renewable)


def _check_token(token: str | Secret | None) -> Secret | None:
    if token is None:
        return None
    secret = Secret(token)
    if not secret.expose() or not all("!" <= character <= "~" for character in secret.expose()):
        raise ConfigError("the token is empty or contains invalid characters")
    return secret


def _check_timeout(timeout: float) -> float:
    if not 0 < timeout < math.inf:
        raise ConfigError("timeout must be a positive number of seconds")
    return timeout
