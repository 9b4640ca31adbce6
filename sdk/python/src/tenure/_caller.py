"""Chooses the token of each call, and waits for a session's next login."""

from __future__ import annotations

from contextlib import nullcontext
from dataclasses import dataclass
from typing import TYPE_CHECKING

from google.protobuf.message import Message

from ._call import Call
from ._errors import TenureError
from ._lockout import LockoutGuard
from ._runtime import Runtime
from ._secret import Secret
from ._transport import M, Transport

if TYPE_CHECKING:
    from ._login import LoginWorker


@dataclass(frozen=True)
class Caller:
    """Makes calls with one namespace and time limit, and with a fixed token or a session's."""

    transport: Transport
    runtime: Runtime
    timeout: float
    token: Secret | None = None
    session: LoginWorker | None = None
    # Set for the calls of a session's auth method.
    guard: LockoutGuard | None = None
    # A path such as `shop/eu/`, or empty for the root.
    namespace: str = ""

    @property
    def scope(self) -> tuple[object, ...]:
        """Equal for callers whose tokens one request can list. An agent's token is not known."""
        return self.transport, self.namespace, self.token is None

    async def call(
        self, request: Message, response_type: type[M], *, on_first_node: bool = False
    ) -> M:
        call = Call(request, response_type, self.timeout, self.namespace)
        call.is_for_one_node |= on_first_node

        with self.guard.sending(self.namespace, request) if self.guard else nullcontext():
            return response_type.FromString(await self._send(call))

    async def _send(self, call: Call) -> bytes:
        if self.session is None or call.works_while_sealed:
            return await self.transport.call(self.runtime, call, self.token)

        try:
            return await self.session.call_with_login(
                self.runtime,
                lambda login: self.transport.call(self.runtime, call, login.info.token),
                self.timeout,
                self.namespace,
                is_idempotent=call.is_idempotent,
                needs_same_token=call.needs_same_token,
            )
        except TenureError as error:
            # A failed login does not undo an attempt with the previous token.
            error.maybe_applied |= call.maybe_applied
            raise
