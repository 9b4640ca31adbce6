"""Makes a stream cancellable although instrumentation has wrapped it in a plain iterator."""

from __future__ import annotations

from collections.abc import Iterator

from ._node import Connection


def is_cancellable(call: object) -> bool:
    return hasattr(call, "cancel") and hasattr(call, "is_active")


class ExclusiveStream:
    """The only stream of a connection. Closing that connection cancels it."""

    def __init__(self, messages: Iterator[bytes], connection: Connection) -> None:
        self._messages = messages
        self._connection = connection
        self._is_active = True

    def __next__(self) -> bytes:
        try:
            return next(self._messages)
        except BaseException:
            self.cancel()
            raise

    def is_active(self) -> bool:
        return self._is_active

    def cancel(self) -> None:
        self._is_active = False
        self._connection.close()
