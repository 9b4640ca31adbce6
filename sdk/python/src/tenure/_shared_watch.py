"""The watch that reports revocations to the maintained leases of many tokens.

The server and proxies limit streams, so only a few tokens can have one of their own. One token's
expiry or revocation must never end the watch for the others.
"""

from __future__ import annotations

import dataclasses
import logging
import math
import threading
import time
from typing import TYPE_CHECKING

from ._caller import Caller
from ._errors import ClosedError, CompactedError, InvalidTokenError, TenureError
from ._lease_loss import LeaseLoss
from ._lease_watch import lease_stream
from ._revocations import is_final
from ._secret import Secret
from ._stream import ResumingStream
from ._worker import REJECTED_RETRY_MAX_S, WATCH_RETRY_S, Retry, Worker
from .v1 import lease_pb2

if TYPE_CHECKING:
    from ._lease_renewer import LeaseRenewer

log = logging.getLogger("tenure")

# A client's first watches have one token each, because `sudo` has no effect on a listed token.
_EXCLUSIVE_MAX = 8
# The server's limit on `WatchRequest.tokens`.
_TOKENS_MAX = 1_000
# The tokens that are added within this time cause one reopening, at which the server looks up all.
_REOPEN_DELAY_S = 0.5
_REOPEN_DELAY_PER_TOKEN_S = 0.001
# A stream's first message does not advance the start revision. After this time without any other
# message, a reopening waits for one, so that the events to replay stay few.
_PROGRESS_MAX_S = 30.0

_LOSS_BY_EVENT = {
    lease_pb2.LEASE_EVENT_KIND_EXPIRED: LeaseLoss.EXPIRED,
    lease_pb2.LEASE_EVENT_KIND_REVOKED: LeaseLoss.REVOKED,
}

_watchers: set[SharedWatcher] = set()
# Guards all watchers' tokens. Reentrant, because a signal handler may close the client.
_lock = threading.RLock()


class SharedWatcher(Worker):
    """Watches the leases of several tokens in one namespace. It stops with the last lease.

    The stream is authenticated with the newest token, which is likely to outlive the others.
    """

    def __init__(self, caller: Caller, capacity: int) -> None:
        super().__init__()
        self._capacity = capacity
        self._caller = dataclasses.replace(caller, timeout=WATCH_RETRY_S)
        # The leases by token, oldest token first.
        self._renewers: dict[Secret | None, set[LeaseRenewer]] = {}
        # The tokens with which the server refused to serve the stream.
        self._rejected: set[Secret | None] = set()
        # The tokens that may have missed events. Their leases are checked once they are watched.
        self._unchecked: set[Secret | None] = set()
        self._rejections = 0
        self._retry = Retry()

        self._stream: ResumingStream[lease_pb2.WatchResponse] | None = None
        self._request = lease_pb2.WatchRequest(ends_only=True)
        self._stream_token: Secret | None = None
        self._stream_tokens: list[Secret | None] = []
        self._progressed_at = time.monotonic()
        # Closes the stream. It exists once the stream may be interrupted, and starts on demand.
        self._reopener: threading.Timer | None = None

    @classmethod
    def subscribe(cls, renewer: LeaseRenewer) -> SharedWatcher:
        caller, token = renewer.caller, renewer.caller.token
        with _lock:
            running = [w for w in _watchers.copy() if w._caller.transport is caller.transport]
            capacity = 1 if len(running) < _EXCLUSIVE_MAX else _TOKENS_MAX

            peers = [w for w in running if w._caller.scope == caller.scope]
            suitable = [w for w in peers if token in w._renewers]
            suitable += [w for w in peers if len(w._renewers) < min(w._capacity, capacity)]
            watcher = suitable[0] if suitable else cls(caller, capacity)
            _watchers.add(watcher)

            if token not in watcher._renewers:
                watcher._unchecked.add(token)
            watcher._renewers.setdefault(token, set()).add(renewer)
            watcher._rejected.discard(token)
            watcher._reopen_if_incomplete()

        if suitable:
            watcher.wake()
        else:
            watcher.start("revocations")
        return watcher

    def unsubscribe(self, renewer: LeaseRenewer) -> None:
        token = renewer.caller.token
        with _lock:
            renewers = self._renewers.get(token, set())
            renewers.discard(renewer)
            if not renewers:
                self._renewers.pop(token, None)
                self._rejected.discard(token)
                self._unchecked.discard(token)

            if not self._renewers:
                self.stop()

    def step(self) -> float:
        if not self._retry.is_due():
            return self._retry.at

        stream = self._stream or self._create_stream()
        if stream is None:
            return math.inf

        try:
            message, is_first = stream.next(self._request)
        except TenureError as error:
            self._handle_error(error)
        else:
            self._report_losses(message)
            self._record_progress(message, is_first)
        return 0

    def _create_stream(self) -> ResumingStream[lease_pb2.WatchResponse] | None:
        """Returns `None` if no token can open one. Renewals then find the revocations."""
        with _lock:
            tokens = list(self._renewers)
            usable = [token for token in tokens if token not in self._rejected]
            if self.is_stopped or not usable:
                return None

            # A single token is not listed, so that its `sudo` covers the leases of other tokens.
            listed = [token.expose() for token in tokens if token] if len(tokens) > 1 else []
            self._request.tokens[:] = listed
            self._stream_token, self._stream_tokens = usable[-1], tokens
            self._stream = lease_stream(dataclasses.replace(self._caller, token=usable[-1]))
            return self._stream

    def _report_losses(self, message: lease_pb2.WatchResponse) -> None:
        # An agent may replace the token of each call but not a listed one, so confirm each loss.
        for notice in message.tokens:
            if notice.reason == "INVALID_TOKEN" and notice.position < len(self._stream_tokens):
                self._check_soon({self._stream_tokens[notice.position]})

        losses = {event.lease_id: _LOSS_BY_EVENT.get(event.kind) for event in message.events}
        for renewer in self._leases_of(set(self._stream_tokens)):
            if loss := losses.get(renewer.lease_id):
                renewer.lose(loss)

    def _record_progress(self, message: lease_pb2.WatchResponse, is_first: bool) -> None:
        follows_gap = not self._request.HasField("start_revision")
        self._request.start_revision = message.revision + 1
        self._rejections, self._retry = 0, Retry()
        if follows_gap or not is_first:
            self._progressed_at = time.monotonic()

        with _lock:
            watched = set(self._stream_tokens)
            to_check = watched if follows_gap else watched & self._unchecked
            self._unchecked -= watched

            is_recent = time.monotonic() - self._progressed_at < _PROGRESS_MAX_S
            if self._stream and self._reopener is None and is_recent:
                delay = _REOPEN_DELAY_S + len(watched) * _REOPEN_DELAY_PER_TOKEN_S
                self._reopener = threading.Timer(delay, self._stream.close)
                self._reopener.name, self._reopener.daemon = "tenure-reopen", True
            self._reopen_if_incomplete()

        self._check_soon(to_check)

    def _reopen_if_incomplete(self) -> None:
        if self._unchecked and self._reopener and self._reopener.ident is None:
            self._reopener.start()

    def _handle_error(self, error: TenureError) -> None:
        self._close_stream()

        if self._caller.transport.closed.is_set():
            self.stop()
        elif isinstance(error, CompactedError):
            self._request.ClearField("start_revision")
            self._retry.postpone(REJECTED_RETRY_MAX_S)
        elif is_final(error):
            self._handle_rejection(error)
        elif not isinstance(error, ClosedError):
            self._retry.failed(error)

    def _handle_rejection(self, error: TenureError) -> None:
        log.debug("failed to watch for revocations with a token: %s", error)
        with _lock:
            self._rejected |= {self._stream_token} & self._renewers.keys()

        # A watch also rejects a valid token outside its namespace, so confirm each loss.
        if isinstance(error, InvalidTokenError):
            self._check_soon({self._stream_token})

        # The tokens' common ancestor may be gone. Trying each token would take too long.
        self._rejections += 1
        if self._rejections == 2:
            self._check_soon(set(self._stream_tokens))
        if self._rejections >= 2:
            self._retry.postpone(_REOPEN_DELAY_S)

    def _check_soon(self, tokens: set[Secret | None]) -> None:
        for renewer in self._leases_of(tokens):
            renewer.check_soon()

    def _leases_of(self, tokens: set[Secret | None]) -> list[LeaseRenewer]:
        with _lock:
            return [renewer for token in tokens for renewer in list(self._renewers.get(token, ()))]

    def _close_stream(self) -> None:
        with _lock:
            if self._reopener:
                self._reopener.cancel()
            if self._stream:
                self._stream.close()
            self._stream = self._reopener = None

    def stop(self) -> None:
        with _lock:
            _watchers.discard(self)
            super().stop()
            self._close_stream()
