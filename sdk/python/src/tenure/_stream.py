"""A server stream that is reopened on any node after a failure."""

from __future__ import annotations

import threading
import time
from typing import Any, Generic

import grpc
from google.protobuf.message import Message
from grpc import StatusCode

from ._errors import ClosedError, InvalidTokenError, TenureError, UnavailableError, from_rpc_error
from ._secret import Secret
from ._transport import Backoff, Caller, M, may_retry


class ResumingStream(Generic[M]):
    """One thread reads the stream, and any thread may close it."""

    def __init__(self, caller: Caller, path: str, response_type: type[M]) -> None:
        self._caller = caller
        self._path = path
        self._response_type = response_type
        self._call: Any = None
        self._node = caller.transport.preferred()
        # The channel of the open stream, which the node may have replaced since.
        self._channel = self._node.channel
        self._token: Secret | None = None
        self._closed = threading.Event()

    def next(self, request: Message) -> tuple[M, bool]:
        """Returns the next message, and whether it is the first since the stream was opened.

        If the stream is not open or breaks, it is opened with `request`, within the time limit.
        """
        deadline, backoff = time.monotonic() + self._caller.timeout, Backoff()
        while True:
            is_first = self._call is None
            try:
                return self._response_type.FromString(self._receive(request)), is_first
            except TenureError as error:
                self._call = None
                self._check_open()
                if not is_first:
                    # Waiting on a working stream does not count against the time to resume it.
                    deadline = time.monotonic() + self._caller.timeout
                # A session may have logged in again since the stream was opened.
                if isinstance(error, InvalidTokenError) and self._caller.token() != self._token:
                    continue
                if not may_retry(error):
                    raise
                self._caller.transport.fail_over(self._node)
                delay = backoff.next()
                if time.monotonic() + delay >= deadline:
                    raise
                self._closed.wait(delay)

    def close(self) -> None:
        self._closed.set()
        if (call := self._call) is not None:
            call.cancel()

    def _check_open(self) -> None:
        self._caller.transport.check_open()
        if self._closed.is_set():
            raise ClosedError("the watch has been closed")

    def _receive(self, request: Message) -> bytes:
        self._check_open()
        try:
            if self._call is None:
                self._open(request)
            message: bytes | None = next(self._call, None)
        except grpc.RpcError as failure:
            raise from_rpc_error(failure, self._node.address) from None
        except ValueError:
            # Another thread closed the channel.
            self._check_open()
            raise
        if message is None:
            # The server always closes with a status, so a clean close means that the node is gone.
            raise UnavailableError("the server closed the stream", StatusCode.UNAVAILABLE)
        return message

    def _open(self, request: Message) -> None:
        transport = self._caller.transport
        self._node, self._token = transport.preferred(), self._caller.token()
        channel = self._channel = self._node.channel
        method: grpc.UnaryStreamMultiCallable[bytes, bytes] = channel.unary_stream(self._path)
        self._call = method(request.SerializeToString(), metadata=transport.metadata(self._token))
        # `close` may have run before the call was stored.
        if self._closed.is_set():
            self._call.cancel()
