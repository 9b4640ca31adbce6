"""A string that does not print."""

from __future__ import annotations


class Secret:
    """A token, password or key. `str` and `repr` redact it, and `expose` reads it."""

    __slots__ = ("_value",)

    def __init__(self, value: str | Secret) -> None:
        self._value: str = value.expose() if isinstance(value, Secret) else value

    def expose(self) -> str:
        """Returns the secret."""
        return self._value

    def __repr__(self) -> str:
        return "Secret([redacted])"

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Secret) and self._value == other._value

    def __hash__(self) -> int:
        return hash(self._value)
