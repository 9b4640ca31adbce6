"""Generates the `tenure.v1` protobuf modules from the repository's proto files at build time."""

from __future__ import annotations

import shutil
import subprocess
import sys
from pathlib import Path
from typing import Any

from hatchling.builders.hooks.plugin.interface import BuildHookInterface


def generate(project: Path) -> None:
    """Replaces `src/tenure/v1` with the messages, stubs and type hints of the public API."""
    protos = project.parents[1] / "proto"
    files = sorted(protos.glob("tenure/v1/*.proto"))
    if not files:
        raise FileNotFoundError(
            f"no proto files in {protos}: build from a whole checkout, or from an sdist"
        )
    source = project / "src"
    shutil.rmtree(source / "tenure/v1", ignore_errors=True)
    outputs = [f"--{kind}_out={source}" for kind in ("python", "pyi", "grpc_python")]
    protoc = [sys.executable, "-m", "grpc_tools.protoc", f"-I{protos}"]
    subprocess.run([*protoc, *outputs, *files], check=True)
    (source / "tenure/v1/__init__.py").touch()


class GenerateStubs(BuildHookInterface[Any]):
    def initialize(self, version: str, build_data: dict[str, Any]) -> None:
        project = Path(self.root).resolve()
        # An sdist already contains the generated modules.
        if not (project / "PKG-INFO").exists():
            generate(project)


if __name__ == "__main__":
    generate(Path(__file__).resolve().parent)
