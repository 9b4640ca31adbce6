"""Attaches identity tokens to calls to other gRPC services."""

from __future__ import annotations

import grpc

from ._credentials import IdentityToken
from ._errors import TenureError
from ._handle import BaseHandle


def identity_token_credentials(tokens: BaseHandle[IdentityToken]) -> grpc.CallCredentials:
    """Returns credentials that send the handle's token as `authorization: Bearer`.

    They work with `grpc` and `grpc.aio`, and require a secure channel. Pass them to
    `grpc.composite_channel_credentials`, or to one call. Without a valid token, a call fails with
    `UNAVAILABLE` and is not sent.
    """
    return grpc.metadata_call_credentials(_BearerPlugin(tokens), "tenure-identity-token")


class _BearerPlugin(grpc.AuthMetadataPlugin):
    def __init__(self, tokens: BaseHandle[IdentityToken]) -> None:
        self._tokens = tokens

    def __call__(
        self, context: grpc.AuthMetadataContext, callback: grpc.AuthMetadataPluginCallback
    ) -> None:
        try:
            token = self._tokens.current().token
        except TenureError as error:
            callback((), error)
        else:
            callback((("authorization", f"Bearer {token.expose()}"),), None)
