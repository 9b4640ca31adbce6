"""Runs the upgrade scenarios that apply to the release of OLD_BINARY, each on a new cluster.

Usage: main.py OLD_BINARY NEW_BINARY
"""

from __future__ import annotations

import shutil
import sys
import tempfile
from contextlib import closing
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "launcher"))
import below_minimum
import imported_keys
from launcher import CheckFailed
from releases import Release
from rolling_upgrade import RollingUpgrade


def main() -> int:
    if len(sys.argv) != 3:
        print(__doc__, file=sys.stderr)
        return 2

    old, new = (Path(argument).resolve() for argument in sys.argv[1:])
    release = Release.from_binary(old)
    scenarios = [RollingUpgrade] if release.supports_rolling_upgrade() else below_minimum.SCENARIOS

    for scenario in scenarios:
        print(f"{scenario.__name__} from {release.version} ({release.commit})", flush=True)
        directory = Path(tempfile.mkdtemp(prefix="tenure-upgrade-"))
        try:
            with closing(scenario(directory, old, new)) as cluster:
                cluster.run()
        except CheckFailed as error:
            print(f"FAILED: {error}\nData and logs are in {directory}", file=sys.stderr)
            return 1

        print(f"ok: {cluster.workload.acknowledged} acknowledged writes, {cluster.checks} checks", flush=True)
        shutil.rmtree(directory)

    if release.cluster_version == 9:
        with tempfile.TemporaryDirectory(prefix="tenure-upgrade-") as home:
            imported_keys.run(Path(home), old, new)
        print("ok: imported transit keys", flush=True)

    return 0


if __name__ == "__main__":
    sys.exit(main())
