"""Node selection, deadlines and retries.

A call that may have been applied is resent only if `Call` declares that harmless.
"""

from __future__ import annotations

import contextlib
import functools
import math
import os
import random
import threading
import time
from collections import deque
from collections.abc import Iterator, Sequence
from typing import TypeVar

import grpc
from google.protobuf.message import DecodeError, Message
from grpc import StatusCode

from ._call import HEALTH_CHECK, Call
from ._cleanup import cancel
from ._errors import (
    ClosedError,
    ConfigError,
    DeadlineExceededError,
    Http2RequiredError,
    NamespaceUnsupportedError,
    ProbeRejectedError,
    TenureError,
    UnavailableError,
    UntrustedServerError,
    from_rpc_error,
)
from ._node import Connection, Node, Traffic
from ._runtime import Metadata, Reply, Runtime, Signal
from ._secret import Secret
from ._tls_files import TlsContent, TlsFiles, TlsSettings
from .v1.namespace_pb2 import CheckNamespaceSupportResponse

M = TypeVar("M", bound=Message)

# The time that a repeatable call waits for one node before it tries another.
ATTEMPT_TIMEOUT_S = 3.0
_BACKOFF_FIRST_S = 0.025
_BACKOFF_MAX_S = 1.0
_NAMESPACE_CHECK = "/tenure.v1.NamespaceService/CheckNamespaceSupport"
# The largest number of namespaces that a cluster can have.
_CONFIRMED_NAMESPACES_MAX = 4096
# Errors after which only another address can help.
_MISCONFIGURATIONS = (UntrustedServerError, Http2RequiredError, NamespaceUnsupportedError)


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
        self._tls = tls
        self.nodes = [
            Node(address, tls.server_name, lambda: self._files.current()) for address in addresses
        ]
        # Replaced and exclusive connections, for as long as a call or a stream uses them.
        self._replaced: set[Connection] = set()
        # Set once instrumentation has returned a stream that cannot be cancelled.
        self.needs_exclusive_streams = False
        # Reentrant, because a signal handler may close the client.
        self._channels_lock = threading.RLock()
        self.closed = threading.Event()
        self.on_close = Signal()
        self._preferred = 0
        self._pid = os.getpid()

    @functools.cached_property
    def _files(self) -> TlsFiles:
        """The TLS files, which are ignored if all addresses are `http`."""
        return TlsFiles(self._tls)

    def close(self) -> None:
        self.closed.set()
        self.on_close.notify()
        # The connections belong to the parent process, and a lock may be held forever.
        if self._pid != os.getpid():
            return

        with self._channels_lock:
            current = [connection for n in self.nodes for connection in n.connections.values()]
            for connection in [*self._replaced, *current]:
                connection.close()

    def reload_client_certificate(self) -> None:
        """Makes later calls use new connections, if the client certificate has changed."""
        self.check_open()
        if not self._files.reload_identity():
            raise ConfigError("a cert login needs the client's client_cert and client_key")
        for node in self.nodes:
            self.update_channel(node, is_login=True)

    def update_channel(self, node: Node, is_login: bool = False) -> None:
        """Replaces a node's channels if the TLS files have changed.

        A working connection keeps its client certificate, which the renewal of a cert login needs.
        """

        def is_outdated(tls: TlsContent) -> bool:
            keeps_identity = node.connections[Traffic.CALLS].is_responsive and not is_login
            has_other_roots = node.tls is not None and tls.roots != node.tls.roots
            return has_other_roots or (tls != node.tls and not keeps_identity)

        # In a forked child, a lock may be held forever.
        self.check_open()
        if node.tls is None or not is_outdated(self._files.current()):
            return
        with self._channels_lock:
            self.check_open()
            if is_outdated(tls := self._files.current()):
                self._replaced.update(node.connections.values())
                node.set_tls(tls)

    def redial(self, node: Node, connection: Connection) -> None:
        """Replaces a connection, unless it is new. Its other calls and streams continue.

        Pings do not find a connection whose calls hang at a proxy or at one node.
        """
        with self._channels_lock:
            if self.closed.is_set() or time.monotonic() < connection.replaceable_at:
                return

            for traffic in Traffic:
                if node.connections[traffic] is connection:
                    self._replaced.add(connection)
                    node.connections[traffic] = node.create_connection(node.tls)

    @contextlib.contextmanager
    def use(self, node: Node, traffic: Traffic, is_exclusive: bool = False) -> Iterator[Connection]:
        """Yields a node's connection for one attempt, which includes the checks before a call.

        An exclusive connection is new, and no other attempt uses it. Afterwards, closes the
        replaced and exclusive connections that are idle.
        """
        self.update_channel(node)
        with self._channels_lock:
            connection = node.connections[traffic]
            if is_exclusive:
                self.check_open()
                connection = node.create_connection(node.tls)
                self._replaced.add(connection)
            connection.add_user()

        try:
            yield connection
        finally:
            with self._channels_lock:
                connection.users -= 1
                idle = {replaced for replaced in self._replaced if replaced.is_idle()}
                self._replaced -= idle

            for replaced in idle:
                replaced.close()

    def check_open(self) -> None:
        if self.closed.is_set():
            raise ClosedError("the client has been closed")
        if self._pid != os.getpid():
            raise ClosedError("the client belongs to the parent process: create it after the fork")

    def preferred(self) -> Node:
        return self.nodes[self._preferred]

    def fail_over(self, failed: Node, traffic: Traffic, error: TenureError | None) -> None:
        """Moves to the next node, unless another thread already has."""
        failed.record_failure(traffic, error)
        index = self._preferred
        if self.nodes[index] is failed:
            self._preferred = (index + 1) % len(self.nodes)

    @contextlib.contextmanager
    def reconnecting(self, traffic: Traffic) -> Iterator[None]:
        """Lets failed nodes reconnect during a backoff.

        gRPC does network I/O only while a call waits, and calls to a failed node fail at once. So
        without a call that waits for the connection, nearly every attempt to connect times out.
        """
        with contextlib.ExitStack() as checks:
            for connection in (node.connections[traffic] for node in self.nodes):
                if not connection.is_responsive:
                    # Another thread may have closed the channel.
                    with contextlib.suppress(ValueError):
                        check = connection.poller.start(HEALTH_CHECK, b"", wait_for_ready=True)
                        checks.callback(cancel, check)
            yield

    def metadata(self, token: Secret | None, namespace: str) -> Metadata:
        # A partitioned node would wait for an active node in vain, so it must fail fast if the
        # client has another address.
        wait = "false" if len(self.nodes) > 1 else "election"
        metadata: Metadata = (("x-vault-request", "true"), ("x-tenure-wait-for-ready", wait))
        if namespace:
            metadata = (*metadata, ("x-vault-namespace", namespace))
        if token is None:
            return metadata
        return (*metadata, ("authorization", f"Bearer {token.expose()}"))

    async def call(self, runtime: Runtime, call: Call, token: Secret | None) -> bytes:
        """Makes a unary call, retrying until it succeeds, fails permanently or times out."""
        backoff = Backoff()
        first, count = (0, 1) if call.is_for_one_node else (self._preferred, len(self.nodes))
        misconfiguration = MisconfigurationCheck(count)
        attempts = 0
        attempt_timeout = ATTEMPT_TIMEOUT_S if call.is_repeatable else math.inf
        while True:
            node = self.nodes[(first + attempts) % count]
            metadata = self.metadata(token, call.namespace)
            if call.maybe_applied:
                metadata = (*metadata, ("x-tenure-retry", "true"))

            try:
                with self.use(node, Traffic.CALLS) as connection:
                    await self._check_before(runtime, node, connection, call, attempts < count)

                    limit = min(call.deadline - time.monotonic(), attempt_timeout)
                    reply = await self._send(
                        runtime, node, connection, call.path, call.message, metadata, limit
                    )
            except TenureError as error:
                if call.remove_rejected_request_id(error):
                    return await self.call(runtime, call, token)
                if call.is_confirmed_by(error):
                    return b""

                # A rejected retry does not undo an earlier attempt.
                error.maybe_applied = call.maybe_applied = call.maybe_applied or error.maybe_applied
                if not may_retry(error) or (call.is_seal and error.reason == "SEALED"):
                    raise

                if call.is_for_one_node:
                    node.record_failure(Traffic.CALLS, error)
                else:
                    self.fail_over(node, Traffic.CALLS, error)
                attempts += 1
                if isinstance(error, DeadlineExceededError):
                    # The call may be slow on every node.
                    attempt_timeout *= 1.5
                # Try the next address immediately, and back off only after a full round.
                delay = 0 if attempts % count else backoff.next()
                is_last = not call.can_resend() or time.monotonic() + delay >= call.deadline
                misconfiguration.record(error, is_last)
                if is_last:
                    raise with_time_limit(error, call.timeout) from None
                if delay:
                    with self.reconnecting(Traffic.CALLS):
                        await runtime.wait_for(self.closed.is_set, delay, self.on_close)
            else:
                connection.is_responsive = True
                if not call.is_for_one_node:
                    self._preferred = (first + attempts) % count
                return call.result(reply, node.address)

    async def _check_before(
        self, runtime: Runtime, node: Node, connection: Connection, call: Call, is_first_round: bool
    ) -> None:
        """Checks the connection and the call's namespace, where necessary."""
        # gRPC does not report whether a failed call was ever sent.
        if call.is_revocation or not (call.is_repeatable and connection.is_responsive):
            # A call that cannot be resent first looks for an address that passes.
            is_strict = not (call.is_repeatable or connection.is_responsive) and is_first_round
            await self.probe(runtime, node, connection, call.deadline, is_strict)

        await self.check_namespace_support(runtime, node, connection, call.namespace, call.deadline)

    async def probe(
        self,
        runtime: Runtime,
        node: Node,
        connection: Connection,
        deadline: float,
        is_strict: bool = False,
    ) -> None:
        """Raises an error that is safe to retry unless the node responds to a health check.

        Without `is_strict`, a proxy's rejection passes if that proxy has never routed a check.
        """
        limit = min(deadline - time.monotonic(), ATTEMPT_TIMEOUT_S)
        # An agent responds to such a check itself, so its cache works while the cluster is down.
        metadata = (*self.metadata(None, ""), ("x-tenure-probe", "true"))
        try:
            await self._send(runtime, node, connection, HEALTH_CHECK, b"", metadata, limit)
        except (UnavailableError, DeadlineExceededError) as error:
            if isinstance(error, ProbeRejectedError) and not (is_strict or node.routes_probes):
                return

            error.maybe_applied = False
            raise
        except TenureError:
            # Any other error is a response.
            self.check_open()

        node.routes_probes = True

    async def check_namespace_support(
        self, runtime: Runtime, node: Node, connection: Connection, namespace: str, deadline: float
    ) -> None:
        """Raises unless the node receives the namespace. If a proxy drops it, the root is used.

        Each namespace needs its own check, because a proxy that sets a fixed namespace passes the
        check of that one.
        """
        if not namespace or namespace in node.confirmed_namespaces:
            return

        limit = min(deadline - time.monotonic(), ATTEMPT_TIMEOUT_S)
        metadata = self.metadata(None, namespace)
        try:
            message, _ = await self._send(
                runtime, node, connection, _NAMESPACE_CHECK, b"", metadata, limit
            )
            received = CheckNamespaceSupportResponse.FromString(message).namespace_path
        except DecodeError:
            raise _unsupported(node, namespace, "the server's response is malformed") from None
        except TenureError as error:
            self.check_open()
            error.maybe_applied = False
            if error.is_transient or isinstance(error, _MISCONFIGURATIONS):
                raise
            raise _unsupported(node, namespace, error.message) from None

        if received != namespace:
            hint = "check whether a proxy changes x-vault-namespace"
            raise _unsupported(node, namespace, f"the server received {received!r} instead; {hint}")

        # A namespace that does not exist passes the check too.
        if len(node.confirmed_namespaces) >= _CONFIRMED_NAMESPACES_MAX:
            node.confirmed_namespaces.clear()
        node.confirmed_namespaces.add(namespace)

    async def _send(
        self,
        runtime: Runtime,
        node: Node,
        connection: Connection,
        path: str,
        message: bytes,
        metadata: Metadata,
        timeout: float,
    ) -> Reply:
        self.check_open()
        try:
            return await runtime.send(connection, path, message, metadata, timeout)
        except grpc.RpcError as failure:
            if failure.code() == StatusCode.DEADLINE_EXCEEDED:
                self.redial(node, connection)
            raise from_rpc_error(failure, node.address, path == HEALTH_CHECK) from None
        except ValueError:
            # Another thread closed the channel.
            self.check_open()
            raise


class MisconfigurationCheck:
    """Ends the retries once no address has responded, and one of them is misconfigured."""

    def __init__(self, addresses: int) -> None:
        self._round: deque[TenureError] = deque(maxlen=addresses)

    def record(self, error: TenureError, is_last: bool) -> None:
        """Raises that address's error if this attempt ends such a round, or the whole call."""
        self._round.append(error)
        is_complete = is_last or len(self._round) == self._round.maxlen
        if is_complete and not any(failure.reason for failure in self._round):
            for failure in self._round:
                if isinstance(failure, _MISCONFIGURATIONS):
                    failure.maybe_applied = error.maybe_applied
                    raise failure from None


def may_retry(error: TenureError) -> bool:
    """Returns whether another attempt may help at once. It does not against a rate limit."""
    if error.code == StatusCode.RESOURCE_EXHAUSTED and error.reason in (None, "RATE_LIMITED"):
        return False
    return error.is_transient or isinstance(error, _MISCONFIGURATIONS)


def with_time_limit(error: TenureError, timeout: float) -> TenureError:
    """Makes the timeout of a call's last attempt report the limit of the whole call."""
    if isinstance(error, DeadlineExceededError) and error.reason is None:
        error.message = (
            f"timed out after {timeout:g} s: the node may be unreachable, overloaded or without "
            "a quorum"
        )
    return error


def _unsupported(node: Node, namespace: str, problem: str) -> NamespaceUnsupportedError:
    message = f"cannot use the namespace {namespace!r}: {problem}"
    error = NamespaceUnsupportedError(message, StatusCode.FAILED_PRECONDITION)
    error.address = node.address
    return error
