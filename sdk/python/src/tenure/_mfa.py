"""The requirement of a login that needs a second factor."""

from __future__ import annotations

import json
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

from ._secret import Secret


@dataclass(frozen=True)
class MfaMethod:
    """An MFA method that a login enforcement accepts. Unless `is_enrolled`, no code is valid."""

    id: str
    name: str
    type: str
    uses_passcode: bool
    is_enrolled: bool


@dataclass(frozen=True)
class MfaRequirement:
    """The one-time codes that a login still needs. See `ValidateMfa`.

    Attributes:
        request_id: The ID of the pending login. It is valid for five minutes, and yields one token.
        constraints: The accepted methods, by login enforcement. Each enforcement needs a code of
            one of them.
    """

    request_id: Secret
    constraints: Mapping[str, tuple[MfaMethod, ...]]


def parse_requirement(text: str) -> MfaRequirement | None:
    """Parses the server's JSON. Returns `None` if it is malformed."""
    try:
        requirement = json.loads(text)
        constraints = {
            name: tuple(map(_parse_method, constraint["any"]))
            for name, constraint in requirement["mfa_constraints"].items()
        }
        return MfaRequirement(Secret(requirement["mfa_request_id"]), constraints)
    except (ValueError, KeyError, TypeError, AttributeError):
        return None


def _parse_method(method: Mapping[str, Any]) -> MfaMethod:
    return MfaMethod(
        id=method["id"],
        name=method.get("name", ""),
        type=method["type"],
        uses_passcode=method.get("uses_passcode", False),
        is_enrolled=not method.get("not_enrolled", False),
    )
