"""Auth methods, and the tokens that they issue."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from datetime import datetime
from typing import TYPE_CHECKING, Protocol

from ._convert import to_datetime, to_seconds
from ._errors import ConfigError
from ._files import StrPath, read_credential
from ._secret import Secret
from .v1 import auth_pb2, token_pb2

if TYPE_CHECKING:
    from ._client import Client


@dataclass(frozen=True)
class TokenInfo:
    """A token and its details.

    Attributes:
        ttl: The remaining seconds, or `None` if the token never expires.
        ancestor_expire_time: Set by a lookup if an ancestor expires before the token does. The
            token is revoked at that time, unless the ancestor is renewed.
        confined: Set by a lookup if the policies of the token's entity restrict it, but grant it
            nothing.
    """

    token: Secret
    accessor: str
    policies: tuple[str, ...]
    metadata: Mapping[str, str]
    ttl: float | None
    renewable: bool
    num_uses: int | None
    type: str = "service"
    orphan: bool = False
    entity_id: str = ""
    identity_policies: tuple[str, ...] = ()
    warnings: tuple[str, ...] = ()
    ancestor_expire_time: datetime | None = None
    confined: bool = False

    @classmethod
    def from_auth(cls, auth: token_pb2.Auth) -> TokenInfo:
        """Converts the `auth` of a login, creation or renewal."""
        return cls(
            token=Secret(auth.client_token),
            accessor=auth.accessor,
            policies=tuple(auth.policies),
            metadata=dict(auth.meta),
            ttl=to_seconds(auth.lease_duration) if auth.HasField("lease_duration") else None,
            renewable=auth.renewable,
            num_uses=auth.num_uses if auth.HasField("num_uses") else None,
            type=_token_type(auth.type),
            orphan=auth.orphan,
            entity_id=auth.entity_id,
            identity_policies=tuple(auth.identity_policies),
            warnings=tuple(auth.warnings),
        )

    @classmethod
    def from_lookup(cls, info: token_pb2.TokenInfo) -> TokenInfo:
        """Converts the result of a lookup."""
        return cls(
            token=Secret(info.id),
            accessor=info.accessor,
            policies=tuple(info.policies),
            metadata=dict(info.meta),
            ttl=to_seconds(info.ttl) if info.HasField("ttl") else None,
            renewable=info.renewable,
            num_uses=info.num_uses if info.HasField("num_uses") else None,
            type=_token_type(info.type),
            orphan=info.orphan,
            entity_id=info.entity_id,
            identity_policies=tuple(info.identity_policies),
            ancestor_expire_time=to_datetime(info.ancestor_expire_time),
            confined=info.confined,
        )


class AuthMethod(Protocol):
    """A way to log in. Implement it for other methods, and for credentials that change."""

    def login(self, client: Client) -> TokenInfo:
        """Logs in with `client`, which has no token."""


@dataclass(frozen=True)
class AppRole:
    """Logs in with an AppRole. Every login spends one use of the secret ID.

    `secret_id_file` is read at every login, so another process can replace a spent secret ID.
    """

    role_id: str = field(repr=False)
    secret_id: str | Secret = field(default="", repr=False)
    mount: str = "approle"
    secret_id_file: StrPath | None = None

    def login(self, client: Client) -> TokenInfo:
        secret_id = Secret(self.secret_id).expose()
        if self.secret_id_file is not None:
            if secret_id:
                raise ConfigError("only one of secret_id and secret_id_file may be set")
            secret_id = read_credential("the secret ID", self.secret_id_file)
        request = auth_pb2.LoginAppRoleRequest(
            mount=self.mount, role_id=self.role_id, secret_id=secret_id
        )
        return TokenInfo.from_auth(client.call(request, auth_pb2.LoginAppRoleResponse).auth)


@dataclass(frozen=True)
class Userpass:
    """Logs in with a username and password."""

    username: str
    password: str | Secret = field(repr=False)
    mount: str = "userpass"

    def login(self, client: Client) -> TokenInfo:
        request = auth_pb2.LoginUserpassRequest(
            mount=self.mount, username=self.username, password=Secret(self.password).expose()
        )
        return TokenInfo.from_auth(client.call(request, auth_pb2.LoginUserpassResponse).auth)


@dataclass(frozen=True)
class Ldap:
    """Logs in with a username and password in an LDAP directory.

    A session never resends a rejected password, because that would lock the directory account.
    """

    username: str
    password: str | Secret = field(repr=False)
    mount: str = "ldap"

    def login(self, client: Client) -> TokenInfo:
        # Both auth methods have the same login endpoint.
        return Userpass(self.username, self.password, self.mount or "ldap").login(client)


@dataclass(frozen=True)
class Kubernetes:
    """Logs in with a service account token, whose file is read at every login."""

    role: str
    token_file: StrPath = "/var/run/secrets/kubernetes.io/serviceaccount/token"
    mount: str = "kubernetes"

    def login(self, client: Client) -> TokenInfo:
        jwt = read_credential("the service account token", self.token_file)
        request = auth_pb2.LoginKubernetesRequest(mount=self.mount, role=self.role, jwt=jwt)
        return TokenInfo.from_auth(client.call(request, auth_pb2.LoginKubernetesResponse).auth)


@dataclass(frozen=True)
class Jwt:
    """Logs in with a JSON Web Token: `token`, or the one that `token_file` has at each login.

    An empty `role` selects the auth method's default role.
    """

    role: str = ""
    token: str | Secret | None = field(default=None, repr=False)
    token_file: StrPath | None = None
    mount: str = "jwt"

    def login(self, client: Client) -> TokenInfo:
        if self.token is not None and self.token_file is None:
            jwt = Secret(self.token).expose().strip()
        elif self.token_file is not None and self.token is None:
            jwt = read_credential("the JWT", self.token_file)
        else:
            raise ConfigError("exactly one of token and token_file must be set")
        request = auth_pb2.LoginJwtRequest(mount=self.mount, role=self.role, jwt=jwt)
        return TokenInfo.from_auth(client.call(request, auth_pb2.LoginJwtResponse).auth)


@dataclass(frozen=True)
class Cert:
    """Logs in with the client's `client_cert` and `client_key`, which are read at every login.

    If they have changed, the client and its copies reconnect with the new certificate. An empty
    `role` selects the first role that accepts it.
    """

    role: str = ""
    mount: str = "cert"

    def login(self, client: Client) -> TokenInfo:
        client._caller.transport.reload_client_certificate()
        request = auth_pb2.LoginCertRequest(mount=self.mount, name=self.role)
        return TokenInfo.from_auth(client.call(request, auth_pb2.LoginCertResponse).auth)


@dataclass(frozen=True)
class GitHub:
    """Logs in with a GitHub personal access token."""

    token: str | Secret = field(repr=False)
    mount: str = "github"

    def login(self, client: Client) -> TokenInfo:
        request = auth_pb2.LoginGithubRequest(mount=self.mount, token=Secret(self.token).expose())
        return TokenInfo.from_auth(client.call(request, auth_pb2.LoginGithubResponse).auth)


@dataclass(frozen=True)
class ValidateMfa:
    """Completes a login that raised `MfaRequiredError`. Pass it to `Client.login`.

    The keys of `codes` are IDs or names of MFA methods. After the reason `MFA_DENIED`, the same
    `request_id` can be used with other codes.
    """

    request_id: str | Secret = field(repr=False)
    codes: Mapping[str, str | Secret] = field(repr=False)

    def login(self, client: Client) -> TokenInfo:
        request = auth_pb2.ValidateMfaRequest(
            mfa_request_id=Secret(self.request_id).expose(),
            codes={method: Secret(code).expose() for method, code in self.codes.items()},
        )
        return TokenInfo.from_auth(client.call(request, auth_pb2.ValidateMfaResponse).auth)


@dataclass(frozen=True)
class Token:
    """Uses an existing token. A session renews it, but cannot replace it."""

    token: str | Secret = field(repr=False)

    def login(self, client: Client) -> TokenInfo:
        return client.with_token(self.token).lookup_self()


@dataclass(frozen=True)
class TokenFile:
    """Uses the token that a file has at each login, such as an agent's sink."""

    path: StrPath

    def login(self, client: Client) -> TokenInfo:
        return Token(read_credential("the token", self.path)).login(client)


def _token_type(number: int) -> str:
    return "batch" if number == token_pb2.TOKEN_TYPE_BATCH else "service"
