"""The SDKs under test. Each entry builds its program if necessary, and returns its command."""

import subprocess
from collections.abc import Callable
from pathlib import Path
from typing import NamedTuple

ROOT = Path(__file__).resolve().parents[2]

# Takes the path of the `tenure` binary.
Build = Callable[[Path], list[str]]


class Service(NamedTuple):
    """An example, and the guide that prints it. Paths are relative to the repository."""

    guide: str
    source: str
    build: Build


def go(package: str) -> Build:
    def build(binary: Path) -> list[str]:
        program = binary.with_name(package.replace("/", "-"))
        subprocess.check_call([ROOT / ".ci/go", "build", "-race", "-o", program, f"./{package}"])
        return [str(program)]

    return build


# The drivers of tests/sdk/run.
DRIVERS: dict[str, Build] = {
    "go": go("tests/sdk/drivers/go"),
}

# The services of tests/sdk/services.
SERVICES: dict[str, Service] = {
    "go": Service("docs/clients/go-sdk.md", "examples/go/main.go", go("examples/go")),
}
