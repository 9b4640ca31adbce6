"""Helpers that the tests share."""

import contextlib
import logging
import threading
import time
from collections.abc import Callable, Iterator
from typing import TypeVar
from unittest import mock

import tenure

T = TypeVar("T")

# The limit of every call and wait, which a busy machine must not exceed.
TIMEOUT_S = 60

# The tests cause failures on purpose.
logging.getLogger("tenure").setLevel(logging.ERROR)

# The SDK must not take a stall for a failed node: it would skip a step of a scripted server, or
# fail a login that is in flight.
mock.patch("tenure._transport.ATTEMPT_TIMEOUT_S", TIMEOUT_S).start()
mock.patch("tenure._login.ATTEMPT_TIMEOUT_S", TIMEOUT_S).start()
mock.patch("tenure._stream.ATTEMPT_TIMEOUT_S", TIMEOUT_S).start()
mock.patch("tenure._renewal_batches._TIMEOUT_S", TIMEOUT_S).start()
mock.patch("tenure._stream.SILENCE_MAX_S", 10 * TIMEOUT_S).start()
# A polling thread that misses a call or a close must fail the test.
mock.patch("tenure._poller.IDLE_MAX_S", 10 * TIMEOUT_S).start()
mock.patch.dict(
    "tenure._node._CHANNEL_OPTIONS",
    {
        "grpc.keepalive_timeout_ms": TIMEOUT_S * 1_000,
        "grpc.http2.ping_timeout_ms": TIMEOUT_S * 1_000,
        "grpc.min_reconnect_backoff_ms": TIMEOUT_S * 1_000,
    },
).start()


def eventually(attempt: Callable[[], T | None]) -> T:
    """Calls `attempt` until it returns a true value without raising a `TenureError`."""
    deadline = time.monotonic() + TIMEOUT_S
    last_error = None
    while time.monotonic() < deadline:
        try:
            if result := attempt():
                return result
        except tenure.TenureError as error:
            last_error = error
        time.sleep(0.02)
    raise AssertionError(f"timed out; the last error was: {last_error}")


@contextlib.contextmanager
def polling_threads() -> Iterator[list[threading.Thread]]:
    """Collects the threads that the current thread starts. gRPC starts one to poll a channel."""
    threads: list[threading.Thread] = []
    start, owner = threading.Thread.start, threading.current_thread()

    def record(thread: threading.Thread) -> None:
        if threading.current_thread() is owner:
            threads.append(thread)
        start(thread)

    with mock.patch("threading.Thread.start", record):
        yield threads


def error_of(attempt: Callable[[], object], kind: type[T]) -> T | None:
    """Returns the exception that `attempt` raises, if it is of this kind."""
    try:
        attempt()
    except tenure.TenureError as error:
        return error if isinstance(error, kind) else None
    return None


def create_pki(root: tenure.Client, mount: str) -> None:
    """Mounts pki, with the root CA `first` and the role `orders`."""
    root.write(f"sys/mounts/{mount}", {"type": "pki"})
    create_ca(root, mount, "first")
    role = {"allowed_domains": "svc.internal", "allow_subdomains": True, "key_type": "ec"}
    root.write(f"{mount}/roles/orders", {**role, "ttl": "1h"})


def create_ca(root: tenure.Client, mount: str, name: str) -> None:
    """Creates a root CA, and makes it the default issuer."""
    ca = {"common_name": name, "issuer_name": name, "key_type": "ec", "ttl": "24h"}
    root.write(f"{mount}/root/rotate/internal", ca)
    root.write(f"{mount}/config/issuers", {"default": name})
