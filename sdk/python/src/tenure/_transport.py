"""Node selection, deadlines and retries.

A call that may have been applied is resent only if it is idempotent or has a request ID.
"""

from __future__ import annotations

import os
import random
import threading
import time
import uuid
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Any, TypeVar
from weakref import WeakSet

import grpc
from google.protobuf.descriptor import MethodDescriptor
from google.protobuf.message import Message
from grpc import StatusCode

from ._errors import (
    ClosedError,
    ConfigError,
    DeadlineExceededError,
    TenureError,
    UnavailableError,
    from_rpc_error,
)
from ._node import Node, TlsSettings
from ._secret import Secret

M = TypeVar("M", bound=Message)

# The time that a repeatable call waits for one node before it tries another.
ATTEMPT_TIMEOUT_S = 3.0
_BACKOFF_FIRST_S = 0.025
_BACKOFF_MAX_S = 1.0


class Backoff:
    """Delays that double with each failure. Half of each is random."""

    def __init__(self, first: float = _BACKOFF_FIRST_S) -> None:
        self._delay = first

    def next(self, maximum: float = _BACKOFF_MAX_S) -> float:
        delay = min(self._delay, maximum)
        self._delay = delay * 2
        return random.uniform(delay / 2, delay)


class Transport:
    """The connections to a cluster, which a client shares with its copies and sessions."""

    def __init__(self, addresses: Sequence[str], tls: TlsSettings) -> None:
        self.nodes = [Node.create(address, tls) for address in addresses]
        self._tls = tls
        # The client certificate of the last cert login.
        self._certificate: bytes | None = None
        # Replaced channels, for as long as a stream uses them.
        self._replaced: WeakSet[grpc.Channel] = WeakSet()
        self._channels_lock = threading.Lock()
        self.closed = threading.Event()
        # Called when the transport is closed.
        self.on_close: set[Callable[[], None]] = set()
        self._preferred = 0
        self._pid = os.getpid()

    def close(self) -> None:
        self.closed.set()
        for callback in self.on_close.copy():
            callback()
        with self._channels_lock:
            for channel in [*self._replaced, *(node.channel for node in self.nodes)]:
                channel.close()

    def reload_client_certificate(self) -> None:
        """Makes later calls use new connections, if the client certificate has changed."""
        with self._channels_lock:
            self.check_open()
            certificate = self._tls.read_client_certificate()
            if certificate is not None and certificate == self._certificate:
                return
            self._tls.check_client_key()
            channels = [Node.create(node.address, self._tls).channel for node in self.nodes]
            for node, channel in zip(self.nodes, channels, strict=True):
                self._replaced.add(node.channel)
                node.channel, node.is_responsive = channel, False
            self._certificate = certificate

    def check_open(self) -> None:
        if self.closed.is_set():
            raise ClosedError("the client has been closed")
        if self._pid != os.getpid():
            raise ClosedError("the client belongs to the parent process: create it after the fork")

    def preferred(self) -> Node:
        return self.nodes[self._preferred]

    def fail_over(self, failed: Node) -> None:
        """Moves to the next node, unless another thread already has."""
        failed.is_responsive = False
        index = self._preferred
        if self.nodes[index] is failed:
            self._preferred = (index + 1) % len(self.nodes)

    def metadata(self, token: Secret | None) -> tuple[tuple[str, str], ...]:
        # A partitioned node would wait for an active node in vain, so it must fail fast if the
        # client has another address.
        wait = "false" if len(self.nodes) > 1 else "election"
        metadata = (("x-vault-request", "true"), ("x-tenure-wait-for-ready", wait))
        if token is None:
            return metadata
        return (*metadata, ("authorization", f"Bearer {token.expose()}"))

    def call(
        self, request: Message, response_type: type[M], token: Secret | None, timeout: float
    ) -> M:
        """Makes a unary call, retrying until it succeeds, fails permanently or times out."""
        method = find_method(request)
        if method.server_streaming or method.client_streaming:
            raise ConfigError(f"{method.name} is a streaming method")
        if method.output_type.full_name != response_type.DESCRIPTOR.full_name:
            raise ConfigError(f"{method.name} returns {method.output_type.name}")
        request, is_repeatable = _make_repeatable(request, method)
        message, metadata = request.SerializeToString(), self.metadata(token)
        deadline, backoff = time.monotonic() + timeout, Backoff()
        first, attempts, maybe_applied = self._preferred, 0, False
        while True:
            node = self.nodes[(first + attempts) % len(self.nodes)]
            try:
                # gRPC does not report whether a failed call was ever sent.
                if not (is_repeatable and node.is_responsive):
                    self._connect(node, deadline)
                limit = deadline - time.monotonic()
                limit = min(limit, ATTEMPT_TIMEOUT_S) if is_repeatable else limit
                response = self._send(node, method_path(method), message, metadata, limit)
            except TenureError as error:
                can_resend = is_repeatable or not error.maybe_applied
                # A rejected retry does not undo an earlier attempt.
                error.maybe_applied = maybe_applied = maybe_applied or error.maybe_applied
                if not may_retry(error):
                    raise
                self.fail_over(node)
                attempts += 1
                # Try the next address immediately, and back off only after a full round.
                delay = 0 if attempts % len(self.nodes) else backoff.next()
                if not can_resend or time.monotonic() + delay >= deadline:
                    raise with_time_limit(error, timeout) from None
                self.closed.wait(delay)
            else:
                node.is_responsive = True
                self._preferred = (first + attempts) % len(self.nodes)
                return response_type.FromString(response)

    def _connect(self, node: Node, deadline: float) -> None:
        """Raises an error that is safe to retry unless the node responds to a health check."""
        limit = min(deadline - time.monotonic(), ATTEMPT_TIMEOUT_S)
        try:
            self._send(node, "/grpc.health.v1.Health/Check", b"", self.metadata(None), limit)
        except (UnavailableError, DeadlineExceededError) as error:
            error.maybe_applied = False
            raise
        except TenureError:
            # Any other error is a response.
            self.check_open()

    def _send(
        self,
        node: Node,
        path: str,
        message: bytes,
        metadata: tuple[tuple[str, str], ...],
        timeout: float,
    ) -> bytes:
        self.check_open()
        try:
            method: grpc.UnaryUnaryMultiCallable[bytes, bytes] = node.channel.unary_unary(path)
            return method(message, timeout, metadata)
        except grpc.RpcError as failure:
            raise from_rpc_error(failure, node.address) from None
        except ValueError:
            # Another thread closed the channel.
            self.check_open()
            raise


@dataclass(frozen=True)
class Caller:
    """Makes calls with one source of tokens and one time limit."""

    transport: Transport
    token: Callable[[], Secret | None]
    timeout: float

    def call(self, request: Message, response_type: type[M]) -> M:
        # Request IDs are scoped to a token, so all attempts send the same one.
        return self.transport.call(request, response_type, self.token(), self.timeout)


def may_retry(error: TenureError) -> bool:
    """Returns whether another attempt may help at once. It does not against a rate limit."""
    if error.code == StatusCode.RESOURCE_EXHAUSTED and error.reason in (None, "RATE_LIMITED"):
        return False
    return error.is_transient


def with_time_limit(error: TenureError, timeout: float) -> TenureError:
    """Makes the timeout of a call's last attempt report the limit of the whole call."""
    if isinstance(error, DeadlineExceededError) and error.reason is None:
        error.message = (
            f"timed out after {timeout:g} s: the node may be unreachable, overloaded or without "
            "a quorum"
        )
    return error


def find_method(request: Message) -> MethodDescriptor:
    """Returns the method that takes this request."""
    descriptor = request.DESCRIPTOR
    for service in descriptor.file.services_by_name.values():
        for method in service.methods:
            if method.input_type.full_name == descriptor.full_name:
                found: MethodDescriptor = method
                return found
    raise ConfigError(f"{descriptor.full_name} is not the request of a unary method")


def method_path(method: MethodDescriptor) -> str:
    return f"/{method.containing_service.full_name}/{method.name}"


def _make_repeatable(request: Message, method: MethodDescriptor) -> tuple[Message, bool]:
    """Adds a request ID where one is accepted, and returns whether resending is safe."""
    if getattr(request, "request_id", None) or method.GetOptions().idempotency_level:
        return request, True
    if "request_id" not in request.DESCRIPTOR.fields_by_name:
        return request, False
    is_generic = method.containing_service.name == "SecretsService"
    if is_generic and getattr(request, "path", "").lstrip("/").startswith(("sys/", "auth/")):
        return request, method.name == "Read"
    copy: Any = type(request)()
    copy.CopyFrom(request)
    copy.request_id = uuid.uuid4().hex
    return copy, True
