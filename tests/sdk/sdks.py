"""The SDKs under test. Each entry builds its program if necessary, and returns its command."""

import os
import subprocess
from collections.abc import Callable
from pathlib import Path
from typing import NamedTuple

ROOT = Path(__file__).resolve().parents[2]
DEBUG_DIR = ROOT / os.environ.get("CARGO_TARGET_DIR", "target") / "debug"

Build = Callable[[], list[str]]


class Service(NamedTuple):
    """An example, and the guide that prints it. Paths are relative to the repository."""

    guide: str
    source: str
    build: Build


def go(package: str) -> Build:
    def build() -> list[str]:
        program = DEBUG_DIR / package.replace("/", "-")
        subprocess.check_call([ROOT / ".ci/go", "build", "-race", "-o", program, f"./{package}"])
        return [str(program)]

    return build


def python(tools: str, *arguments: str) -> Build:
    """`tools` is the script in .ci that installs the interpreter's packages."""

    def build() -> list[str]:
        def interpreter(script: str) -> str:
            return subprocess.check_output([ROOT / ".ci" / script, "python"], text=True).strip()

        project = ROOT / "sdk/python"
        subprocess.check_call([interpreter("python-sdk"), "-B", project / "hatch_build.py"])
        return ["env", f"PYTHONPATH={project / 'src'}", interpreter(tools), "-B", *arguments]

    return build


def rust() -> list[str]:
    """The workspace's build includes the driver. Building it alone would select other features."""
    program = DEBUG_DIR / "sdk_driver"
    if not program.exists():
        raise SystemExit(f"{program} is missing; run `.ci/cargo build --workspace --all-targets`")
    return [str(program)]


PYTHON_DRIVER = str(ROOT / "tests/sdk/drivers/python.py")
PYTHON_SERVICE = "sdk/python/examples/aio_service.py"

# The drivers of tests/sdk/run.
DRIVERS: dict[str, Build] = {
    "go": go("tests/sdk/drivers/go"),
    "python": python("python-sdk", PYTHON_DRIVER, "blocking"),
    "python-aio": python("python-sdk", PYTHON_DRIVER, "asyncio"),
    "rust": rust,
}

# The files that tests/sdk/fixtures runs, and the guide that prints them.
FIXTURES_GUIDE = "docs/reference/sdks.md"
FIXTURES = [
    "examples/testing/conftest.py",
    "examples/testing/test_password.py",
    "examples/go/devserver/devserver.go",
]

# The services of tests/sdk/services.
SERVICES: dict[str, Service] = {
    "go": Service("docs/reference/sdks.md", "examples/go/main.go", go("examples/go")),
    "python-aio": Service(
        "docs/reference/sdks.md",
        PYTHON_SERVICE,
        python("python-examples", str(ROOT / PYTHON_SERVICE)),
    ),
}
