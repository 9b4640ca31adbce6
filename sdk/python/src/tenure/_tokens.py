"""`TokenService` calls. Times are in seconds."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Literal

from ._auth import TokenInfo
from ._caller import Caller
from ._convert import to_duration, to_names
from ._errors import ConfigError
from ._secret import Secret
from .v1 import token_pb2

_TYPES = {
    None: token_pb2.TOKEN_TYPE_UNSPECIFIED,
    "service": token_pb2.TOKEN_TYPE_SERVICE,
    "batch": token_pb2.TOKEN_TYPE_BATCH,
}


class TokenCalls:
    _caller: Caller

    async def create_token(
        self,
        *,
        policies: Iterable[str] | None = None,
        ttl: float | None = None,
        explicit_max_ttl: float | None = None,
        period: float | None = None,
        renewable: bool = True,
        num_uses: int | None = None,
        metadata: Mapping[str, str] | None = None,
        display_name: str = "",
        role: str = "",
        type: Literal["service", "batch"] | None = None,
        orphan: bool = False,
        no_default_policy: bool = False,
        bound_cidrs: Iterable[str] = (),
        entity_alias: str = "",
    ) -> TokenInfo:
        """Creates a token, by default a child of the client's token with the same policies.

        The arguments are those of `tenure.v1.CreateTokenRequest`. A retry creates no second token.
        """
        if type not in _TYPES:
            raise ConfigError(f"invalid token type {type!r}: must be 'service' or 'batch'")

        request = token_pb2.CreateTokenRequest(
            policies=to_names(policies or ()),
            ttl=to_duration(ttl),
            explicit_max_ttl=to_duration(explicit_max_ttl),
            period=to_duration(period),
            renewable=renewable,
            num_uses=num_uses,
            meta=metadata,
            display_name=display_name,
            role=role,
            type=_TYPES[type],
            orphan=orphan,
            no_default_policy=no_default_policy,
            bound_cidrs=to_names(bound_cidrs),
            entity_alias=entity_alias,
        )
        # The server would take an empty list to mean all of the parent's policies.
        if policies is not None and not request.policies:
            raise ConfigError("policies is empty; omit it to inherit them, or pass ['default']")

        response = await self._caller.call(request, token_pb2.CreateTokenResponse)
        return TokenInfo.from_auth(response.auth)

    async def lookup_token(self, token: str | Secret) -> TokenInfo:
        """Returns a token's details. Raises `NotFoundError` unless the token is valid."""
        request = token_pb2.LookupTokenRequest(token=Secret(token).expose())
        response = await self._caller.call(request, token_pb2.LookupTokenResponse)
        return TokenInfo.from_lookup(response.token)

    async def lookup_self(self) -> TokenInfo:
        """Returns the details of the client's token."""
        request = token_pb2.LookupSelfRequest()
        response = await self._caller.call(request, token_pb2.LookupSelfResponse)
        return TokenInfo.from_lookup(response.token)

    async def lookup_accessor(self, accessor: str) -> TokenInfo:
        """Like `lookup_token`, by accessor. The result's `token` is empty."""
        request = token_pb2.LookupAccessorRequest(accessor=accessor)
        response = await self._caller.call(request, token_pb2.LookupAccessorResponse)
        return TokenInfo.from_lookup(response.token)

    async def renew_token(self, token: str | Secret, increment: float | None = None) -> TokenInfo:
        """Renews a token for `increment` seconds. The server may grant less."""
        request = token_pb2.RenewTokenRequest(
            token=Secret(token).expose(), increment=to_duration(increment)
        )
        response = await self._caller.call(request, token_pb2.RenewTokenResponse)
        return TokenInfo.from_auth(response.auth)

    async def renew_self(self, increment: float | None = None) -> TokenInfo:
        """Renews the client's token for `increment` seconds. The server may grant less."""
        request = token_pb2.RenewSelfRequest(increment=to_duration(increment))
        response = await self._caller.call(request, token_pb2.RenewSelfResponse)
        return TokenInfo.from_auth(response.auth)

    async def renew_accessor(self, accessor: str, increment: float | None = None) -> TokenInfo:
        """Like `renew_token`, by accessor. The result's `token` is empty."""
        request = token_pb2.RenewAccessorRequest(
            accessor=accessor, increment=to_duration(increment)
        )
        response = await self._caller.call(request, token_pb2.RenewAccessorResponse)
        return TokenInfo.from_auth(response.auth)

    async def revoke_token(self, token: str | Secret) -> tuple[str, ...]:
        """Revokes a token, if it exists, with its descendants and leases. Returns any warnings.

        One warning reports an unknown token, unless an earlier attempt may have revoked it.
        """
        request = token_pb2.RevokeTokenRequest(token=Secret(token).expose())
        return tuple((await self._caller.call(request, token_pb2.RevokeTokenResponse)).warnings)

    async def revoke_self(self) -> None:
        """Revokes the client's token, with its descendants and leases.

        Raises `InvalidTokenError` if the token is invalid, unless an earlier attempt may have
        revoked it. A session's client never repeats the call with its next token.
        """
        await self._caller.call(token_pb2.RevokeSelfRequest(), token_pb2.RevokeSelfResponse)

    async def revoke_accessor(self, accessor: str) -> tuple[str, ...]:
        """Like `revoke_token`, by accessor."""
        request = token_pb2.RevokeAccessorRequest(accessor=accessor)
        return tuple((await self._caller.call(request, token_pb2.RevokeAccessorResponse)).warnings)
