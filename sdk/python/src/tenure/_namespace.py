"""Validates namespace paths as the server does, and reads them from the environment."""

from __future__ import annotations

import os
import re

from ._errors import ConfigError

_DEPTH_MAX = 8
_NAME = re.compile(r"[\w-]([\w.-]{0,62}[\w-])?", re.ASCII)
_RESERVED = ("root", "sys", "auth", "audit", "cubbyhole", "identity", "api-lock")
# The end of the lease IDs and accessors of every namespace but the root.
_SUFFIX = re.compile(r"\.[0-9a-f]{32}$")


def parse_namespace(text: str | None, variable: str | None = None) -> str:
    """Returns a path such as `shop/eu/`, or an empty string for the root."""
    if text is None or text.strip(" \t\r\n").strip("/ ") in ("", "root"):
        return ""

    path = text.removeprefix("/").removesuffix("/")
    if problem := _find_problem(path.split("/")):
        source = f" in {variable}" if variable else ""
        raise ConfigError(f"invalid namespace {text!r}{source}: {problem}")
    return f"{path}/"


def namespace_from_env() -> str:
    """Returns the namespace in the first variable that is not empty."""
    for variable in ("TENURE_NAMESPACE", "BAO_NAMESPACE", "VAULT_NAMESPACE"):
        if value := os.environ.get(variable):
            return parse_namespace(value, variable)
    return ""


def may_be_in_descendant(lease_id: str, accessor: str) -> bool:
    """Returns whether a lease may be outside the namespace of its token's accessor."""
    suffix = _SUFFIX.search(lease_id)
    return suffix is not None and not accessor.endswith(suffix[0])


def _find_problem(names: list[str]) -> str | None:
    if len(names) > _DEPTH_MAX:
        return f"namespaces can be nested at most {_DEPTH_MAX} levels deep"

    for name in names:
        if not _NAME.fullmatch(name):
            return "a name must be 1 to 64 letters, digits, hyphens, underscores and inner dots"
        if name.lower() in _RESERVED:
            return f"the name {name!r} is reserved"
    return None
