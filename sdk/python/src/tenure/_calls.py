"""The calls that belong to no engine of their own, for the blocking and the asyncio client."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from google.protobuf.message import Message

from ._call import find_method
from ._caller import Caller
from ._convert import from_json, to_duration, to_json
from ._credentials import AwsCredential, DatabaseCredential, Lease
from ._errors import ConfigError
from ._leases import LeaseCalls
from ._responses import ListResponse, Response, to_response
from ._seal import SealCalls
from ._secret import Secret
from ._tokens import TokenCalls
from ._transport import M
from .v1 import credential_pb2, secrets_pb2

_PAGE_SIZE = 500


class Calls(TokenCalls, LeaseCalls, SealCalls):
    def __init__(self, caller: Caller) -> None:
        self._caller = caller

    async def call(self, request: Message, response_type: type[M]) -> M:
        """Calls the unary method that takes `request`, a message from `tenure.v1`.

        A request that accepts a request ID gets a random one unless it has its own. Unlike the
        SDK's own types, messages print their secrets. A call that acts on one node goes only to
        the first address.
        """
        method = find_method(request)
        if method.server_streaming or method.client_streaming:
            raise ConfigError(f"{method.name} is a streaming method")

        return await self._caller.call(request, response_type)

    async def issue_database_credential(
        self, role: str, *, mount: str = "database"
    ) -> DatabaseCredential:
        """Creates a database user with a lease."""
        request = credential_pb2.IssueDatabaseCredentialRequest(mount=mount, role=role)
        user = await self._caller.call(request, credential_pb2.IssueDatabaseCredentialResponse)
        lease = Lease.from_message(user.lease)
        return DatabaseCredential(user.username, Secret(user.password), lease)

    async def get_static_credential(
        self, role: str, *, mount: str = "database"
    ) -> DatabaseCredential:
        """Returns the current user and password of a static database role."""
        request = credential_pb2.GetStaticCredentialRequest(mount=mount, role=role)
        user = (
            await self._caller.call(request, credential_pb2.GetStaticCredentialResponse)
        ).credential
        return DatabaseCredential(user.username, Secret(user.password), None)

    async def issue_aws_credential(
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
        keys = await self._caller.call(request, credential_pb2.IssueAwsCredentialResponse)
        return AwsCredential(
            access_key=keys.access_key,
            secret_key=Secret(keys.secret_key),
            session_token=Secret(keys.session_token) if keys.session_token else None,
            lease=Lease.from_message(keys.lease),
        )

    async def read(self, path: str, parameters: Mapping[str, Any] | None = None) -> Response:
        """Reads any path of the HTTP API, without its `/v1/`."""
        request = secrets_pb2.ReadRequest(path=path, data=to_json(parameters or {}).encode())
        return to_response(await self._caller.call(request, secrets_pb2.ReadResponse))

    async def write(self, path: str, data: Mapping[str, Any] | None = None) -> Response:
        """Writes any path of the HTTP API, without its `/v1/`."""
        request = secrets_pb2.WriteRequest(path=path, data=to_json(data or {}).encode())
        return to_response(await self._caller.call(request, secrets_pb2.WriteResponse))

    async def patch(self, path: str, data: Mapping[str, Any]) -> Response:
        """Applies a JSON merge patch to any path of the HTTP API. `None` removes a field."""
        request = secrets_pb2.PatchRequest(path=path, data=to_json(data).encode())
        return to_response(await self._caller.call(request, secrets_pb2.PatchResponse))

    async def delete(self, path: str) -> Response:
        """Deletes any path of the HTTP API, without its `/v1/`."""
        request = secrets_pb2.DeleteRequest(path=path)
        return to_response(await self._caller.call(request, secrets_pb2.DeleteResponse))

    async def list(self, path: str) -> ListResponse:
        """Lists all pages of any directory of the HTTP API. Raises `NotFoundError` if it is empty.

        Subdirectories end in `/`. The time limit applies to each page.
        """
        request = secrets_pb2.ListRequest(path=path, page_size=_PAGE_SIZE)
        keys, key_info, warnings = set[str](), dict[str, Any](), dict[str, None]()
        while True:
            page = await self._caller.call(request, secrets_pb2.ListResponse)
            keys.update(page.keys)
            key_info.update((key, from_json(info)) for key, info in page.key_info.items())
            warnings.update(dict.fromkeys(page.warnings))
            if not page.next_page_token:
                return ListResponse(tuple(sorted(keys)), key_info, tuple(warnings))
            request.page_token = page.next_page_token
