"""The releases from which a rolling upgrade is supported. Run it to print their commits."""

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


@dataclass(frozen=True)
class Release:
    """A release, and the ways in which its upgrade differs from that of the others."""

    version: str
    commit: str
    cluster_version: int
    # The method, path and body of a request that stores a field which the release does not know.
    # None while no later cluster version has such a field.
    gated_request: tuple[str, str, dict[str, Any]] | None
    # A request that must precede it, and that the release can store.
    gated_setup: tuple[str, str, dict[str, Any]] | None = None
    grants_read_leases: bool = True
    has_python_sdk: bool = True
    saves_newer_snapshots: bool = True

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
        raise CheckFailed(f"{binary} is {printed}, which is not a known release")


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
        gated_request=("POST", "sys/storage/raft/verify", {}),
    ),
    Release(
        version="0.5.0",
        commit="251fe6f3",
        cluster_version=7,
        gated_request=("POST", "sys/namespaces/gated", {}),
    ),
    Release(
        version="0.4.0",
        commit="cc2f196d",
        cluster_version=6,
        gated_request=(
            "POST",
            "auth/gated/role/web",
            {"bound_service_account_names": "web", "bound_service_account_namespace_selector": "matchLabels: {a: b}"},
        ),
        gated_setup=("POST", "sys/auth/gated", {"type": "kubernetes"}),
    ),
    Release(
        version="0.3.0",
        commit="58861560",
        cluster_version=5,
        gated_request=("POST", "auth/gated/config", {"userfilter": "(!employeeType=contractor)"}),
        gated_setup=("POST", "sys/auth/gated", {"type": "ldap"}),
    ),
    Release(
        version="0.2.0",
        commit="b3874eb5",
        cluster_version=4,
        gated_request=(
            "POST",
            "sys/policies/acl/gated",
            {"policy": "# Grants nothing.", "allow_slashes_in_identity_templates": True},
        ),
        saves_newer_snapshots=False,
    ),
    Release(
        version="0.1.0",
        commit="e46b3b3",
        cluster_version=1,
        gated_request=("POST", "sys/mounts/gated", {"type": "kv", "seal_wrap": True}),
        grants_read_leases=False,
        has_python_sdk=False,
        saves_newer_snapshots=False,
    ),
]

if __name__ == "__main__":
    print(*(release.commit for release in RELEASES))
