"""Keeps a failed cleanup from stopping a renewal, a revocation or the cleanups that follow it."""

from __future__ import annotations

import contextlib
import logging
from collections.abc import Iterator
from typing import Any

log = logging.getLogger("tenure")


@contextlib.contextmanager
def best_effort(action: str) -> Iterator[None]:
    """Logs an exception instead of raising it. Instrumentation adds its own code to channels."""
    try:
        yield
    except Exception as error:
        # The message of a foreign exception could contain a call's metadata, and so its token.
        log.warning("failed to %s: %s", action, type(error).__name__)


def cancel(call: Any) -> None:
    with best_effort("cancel a call"):
        call.cancel()
