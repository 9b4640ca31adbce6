"""The SDKs under test. Each entry builds its program if necessary, and returns its command."""

from collections.abc import Callable
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]

# Takes the path of the `tenure` binary.
Build = Callable[[Path], list[str]]

# The drivers of tests/sdk/run.
DRIVERS: dict[str, Build] = {}
