"""Keeps a session from locking out its user, or every client of its AppRole."""

from __future__ import annotations

import contextlib
import copy
import hashlib
from collections.abc import Iterator

from google.protobuf.message import Message

from ._errors import TenureError
from .v1 import auth_pb2, secrets_pb2


class LockoutGuard:
    """Remembers rejected logins. It compares requests, so it also covers custom auth methods."""

    def __init__(self) -> None:
        self._rejections: dict[tuple[str, bytes], TenureError] = {}

    @contextlib.contextmanager
    def sending(self, namespace: str, request: Message) -> Iterator[None]:
        """Raises the earlier error instead of running the block, if the login was rejected."""
        digest = hashlib.sha256(request.SerializeToString(deterministic=True)).digest()
        if rejection := self._rejections.get((namespace, digest)):
            raise copy.copy(rejection)
        try:
            yield
        except TenureError as error:
            if error.reason == "WRONG_CREDENTIALS" and _can_lock_out(request):
                self._rejections[namespace, digest] = copy.copy(error)
            raise


def _can_lock_out(request: Message) -> bool:
    """Returns whether a login uses AppRole, userpass or LDAP."""
    if isinstance(request, auth_pb2.LoginRequest | secrets_pb2.WriteRequest):
        return b'"role_id"' in request.data or b'"password"' in request.data
    return isinstance(request, auth_pb2.LoginAppRoleRequest | auth_pb2.LoginUserpassRequest)
