"""A server stream that is reopened on any node after a failure or a long silence."""

from __future__ import annotations

import threading
import time
from typing import TYPE_CHECKING, Any, Generic

import grpc
from google.protobuf.message import Message
from grpc import StatusCode

from ._caller import Caller
from ._cleanup import cancel
from ._errors import ClosedError, InvalidTokenError, TenureError, UnavailableError, from_rpc_error
from ._exclusive_stream import ExclusiveStream, is_cancellable
from ._node import Connection, Traffic
from ._runtime import BLOCKING, Signal, run
from ._transport import ATTEMPT_TIMEOUT_S, Backoff, M, MisconfigurationCheck, may_retry

if TYPE_CHECKING:
    from ._login import Login, LoginWorker

# The server reports progress every 5 seconds. Pings cannot replace this limit, because a proxy
# responds to them itself.
SILENCE_MAX_S = 20.0


class ResumingStream(Generic[M]):
    """One thread reads the stream, and any thread may close it."""

    def __init__(self, caller: Caller, path: str, response_type: type[M]) -> None:
        self._caller = caller
        self._path = path
        self._response_type = response_type
        self._call: Any = None
        self._node = caller.transport.preferred()
        # For a session's client, the login of the open stream.
        self._login: Login | None = None
        self._closed = threading.Event()
        self._on_close = Signal()

    def next(self, request: Message) -> tuple[M, bool]:
        """Returns the next message, and whether it is the first since the stream was opened.

        If the stream is not open or breaks, it is opened with `request`, within the time limit.
        """
        caller, session = self._caller, self._caller.session
        deadline, backoff = time.monotonic() + caller.timeout, Backoff()
        misconfiguration = MisconfigurationCheck(len(caller.transport.nodes))
        may_log_in = session is not None and session.can_log_in
        silences = 0
        while True:
            is_first = self._call is None
            if is_first and session is not None:
                self._login = self._wait_for_login(session, deadline)
            try:
                message = self._receive(request, deadline)
            except TenureError as error:
                self._call = None
                self.check_open()
                if not is_first:
                    # Waiting on a working stream does not count against the time to resume it.
                    deadline = time.monotonic() + caller.timeout
                if session and self._login and isinstance(error, InvalidTokenError):
                    if session.covers(caller.namespace):
                        session.check_error(self._login, error)
                    if may_log_in:
                        may_log_in = False
                        continue
                if not may_retry(error):
                    raise
                caller.transport.fail_over(self._node, Traffic.STREAMS, error)
                delay = backoff.next()
                is_last = time.monotonic() + delay >= deadline
                misconfiguration.record(error, is_last)
                if is_last:
                    raise
                with caller.transport.reconnecting(Traffic.STREAMS):
                    self._closed.wait(delay)
                continue

            if message is not None:
                return self._response_type.FromString(message), is_first

            silences += 1
            self._abandon_silent_stream(request, silences)
            deadline = time.monotonic() + max(caller.timeout, ATTEMPT_TIMEOUT_S)

    def _abandon_silent_stream(self, request: Message, silences: int) -> None:
        """Moves to the next node, whose health check shows whether the cluster has failed.

        Silence alone is no error, because a server may report no progress. But every server
        responds at once to a watch without a start revision.
        """
        transport = self._caller.transport
        self._call = None
        transport.fail_over(self._node, Traffic.STREAMS, None)

        if silences > len(transport.nodes) and not request.HasField("start_revision"):
            error = UnavailableError("the watch got no response; check whether a proxy buffers it")
            error.address = self._node.address
            raise error

    def _wait_for_login(self, session: LoginWorker, deadline: float) -> Login:
        def attempt() -> Login | None:
            self.check_open()
            return session.usable_login()

        remaining = deadline - time.monotonic()
        if login := run(BLOCKING.wait_for(attempt, remaining, session.changed, self._on_close)):
            return login
        raise session.login_timeout(self._caller.timeout)

    def close(self) -> None:
        self._closed.set()
        self._on_close.notify()
        if (call := self._call) is not None:
            cancel(call)

    def check_open(self) -> None:
        self._caller.transport.check_open()
        if self._closed.is_set():
            raise ClosedError("the watch has been closed")

    def _receive(self, request: Message, deadline: float) -> bytes | None:
        """Returns the next message, or `None` if the stream was cancelled for its silence."""
        self.check_open()
        timed_out = threading.Event()
        try:
            while self._call is None:
                self._open(request, deadline)
            message = _read_with_timeout(self._call, timed_out)
        except grpc.RpcError as failure:
            if timed_out.is_set():
                return None
            raise from_rpc_error(failure, self._node.address) from None
        except ValueError:
            # Another thread closed the channel.
            self.check_open()
            if timed_out.is_set():
                return None
            raise
        if message is None:
            # The server always closes with a status, so a clean close means that the node is gone.
            raise UnavailableError("the server closed the stream", StatusCode.UNAVAILABLE)
        return message

    def _open(self, request: Message, deadline: float) -> None:
        """Sets `_call`, unless the stream must be opened again on an exclusive connection."""
        transport = self._caller.transport
        token = self._login.info.token if self._login else self._caller.token
        namespace = self._caller.namespace
        node = self._node = transport.preferred()
        is_exclusive = transport.needs_exclusive_streams

        with transport.use(node, Traffic.STREAMS, is_exclusive) as connection:
            self._check_connection(connection, deadline)

            metadata = transport.metadata(token, namespace)
            # On the wire, this is a server stream. OpenTelemetry wraps those in generators, but its
            # recent releases leave a bidirectional stream cancellable.
            method: Any = connection.channel.stream_stream(self._path)
            call = method(iter([request.SerializeToString()]), metadata=metadata)
            if is_exclusive:
                call = ExclusiveStream(call, connection)
            elif not is_cancellable(call):
                # A generator has not started the call yet, and gRPC cancels an unreferenced one.
                transport.needs_exclusive_streams = True
                return

            connection.streams.add(call)
            self._call = call

        # `close` may have run before the call was stored.
        if self._closed.is_set():
            cancel(call)

    def _check_connection(self, connection: Connection, deadline: float) -> None:
        """Raises where a stream would hang: on a full or stalled connection, or without HTTP/2."""
        caller, node = self._caller, self._node
        transport, namespace = caller.transport, caller.namespace
        # The time limit of a background watch is too short to connect.
        deadline += max(ATTEMPT_TIMEOUT_S - caller.timeout, 0)

        try:
            run(transport.probe(BLOCKING, node, connection, deadline))
        except UnavailableError:
            # A failed channel reconnects only while a call waits, which is too rare on this one.
            transport.redial(node, connection)
            raise

        run(transport.check_namespace_support(BLOCKING, node, connection, namespace, deadline))


def _read_with_timeout(call: Any, timed_out: threading.Event) -> bytes | None:
    """Cancels the call if its next message is overdue. gRPC has no time limit for one message."""

    def time_out() -> None:
        timed_out.set()
        cancel(call)

    timer = threading.Timer(SILENCE_MAX_S, time_out)
    timer.name = "tenure-silence"
    timer.daemon = True
    timer.start()
    try:
        return next(call, None)
    finally:
        timer.cancel()
