"""The releases from which the suite upgrades. Run it to print their commits."""

from __future__ import annotations

import re
import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path
from typing import Any

sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "launcher"))
from launcher import CheckFailed

PROTO_CRATE = Path(__file__).resolve().parents[2] / "proto/src/lib.rs"
# The lowest cluster version at which this tree serves requests.
MINIMUM_CLUSTER_VERSION = 9


@dataclass(frozen=True)
class Release:
    """A release, and the ways in which its upgrade differs from that of the others."""

    version: str
    commit: str
    cluster_version: int
    # The method, path and body of a request that stores a field which the release does not know.
    # None if no later cluster version has such a field, or if the upgrade cannot be rolling.
    gated_request: tuple[str, str, dict[str, Any]] | None = None

    def supports_rolling_upgrade(self) -> bool:
        """Returns whether nodes of this tree can serve requests beside nodes of the release."""
        return self.cluster_version >= MINIMUM_CLUSTER_VERSION

    def needs_raise(self) -> bool:
        """Returns whether this tree has a higher cluster version than the release."""
        [current] = re.findall(r"CLUSTER_VERSION: u32 = (\d+);", PROTO_CRATE.read_text())
        return self.cluster_version < int(current)

    @staticmethod
    def from_binary(binary: Path) -> Release:
        """Returns the release whose version the binary prints."""
        printed = subprocess.check_output([binary, "version"], env={}, text=True).strip()
        for release in RELEASES:
            if f"v{release.version}" in printed.split():
                return release
        raise CheckFailed(f"{binary} is {printed}, which releases.py does not list")


# Newest first. The last one represents every release below the minimum cluster version.
RELEASES = [
    Release(
        version="0.8.0",
        commit="01862f73",
        cluster_version=9,
        gated_request=("DELETE", "identity/entity-alias/barred/" + "0" * 64, {}),
    ),
    Release(
        version="0.7.0",
        commit="a58089a5",
        cluster_version=9,
        gated_request=("DELETE", "identity/entity-alias/barred/" + "0" * 64, {}),
    ),
    Release(
        version="0.6.0",
        commit="afe92f1f",
        cluster_version=8,
    ),
]

if __name__ == "__main__":
    print(*(release.commit for release in RELEASES))
