"""Runs the steps and prints their results. Start it through tests/kubernetes/run."""

from __future__ import annotations

import argparse
import shutil
import signal
import sys
import tempfile
import time
from collections import Counter
from contextlib import ExitStack
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "launcher"))
from launcher import CheckFailed, check
from release import Release
from steps import STEPS, Scenario, Step

ROW = "{:<16} {:>6} {:>7} {:>7} {:>12} {:>7}"


def run_step(step: Step, scenario: Scenario, since: int) -> int:
    """Runs a step, checks the load's events from position `since`, and returns the next position."""
    load, start = scenario.load, time.monotonic()
    step.action(scenario)
    scenario.release.wait_until_healthy()
    scenario.check_clients()
    end = load.mark()
    failures = [event.detail for event in load.select("failed", since)]
    row = ROW.format(
        step.name,
        f"{time.monotonic() - start:.0f} s",
        len(load.select("acknowledged", since)),
        len(failures),
        f"{load.longest_gap(since):.2f} s",
        f"{step.target_seconds} s" if step.target_seconds else "-",
    )
    print(row)
    for detail, count in Counter(failures).most_common(3):
        print(f"    {count} x {detail}")
    load.verify()
    check(not (step.planned and failures), "a planned operation failed SDK requests")
    return end


def run_steps(steps: list[Step]) -> bool:
    """Installs a release for the first step, and removes and runs the steps that can share it.

    Returns false after a failed step, which leaves the release unusable for the others.
    """
    directory = Path(tempfile.mkdtemp(prefix="tenure-kubernetes-"))
    with ExitStack() as cleanup:
        step = steps.pop(0)
        release = Release(step.profile, directory, cleanup)
        print(f"installing {step.profile.value} in the namespace {release.namespace.name}")
        try:
            release.install()
            scenario = Scenario(release, cleanup)
            since = run_step(step, scenario, 0)
            while steps and steps[0].profile is release.profile:
                step = steps.pop(0)
                since = run_step(step, scenario, since)
        except CheckFailed as error:
            print(f"FAILED: {step.name}: {error}\nLogs are in {directory}")
            release.namespace.save_logs(directory)
            return False
    shutil.rmtree(directory)
    return True


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--list", action="store_true")
    parser.add_argument("--local", action="store_true", help="runs inside `cluster.sh exec`")
    parser.add_argument("names", nargs="*")
    arguments = parser.parse_args()
    if arguments.list:
        for step in STEPS:
            print(f"{step.name:<16} {(step.action.__doc__ or '').rstrip('.')}")
        return 0

    # Delete the namespace on SIGTERM, as on Ctrl-C.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    steps = []
    for step in STEPS:
        if arguments.names and step.name not in arguments.names:
            continue
        if step.local_only and not arguments.local:
            print(f"SKIPPED: {step.name} needs the local cluster")
        else:
            steps.append(step)
    if not steps:
        return 2
    print(ROW.format("step", "time", "writes", "failed", "longest gap", "target"))
    passed = True
    while steps:
        passed &= run_steps(steps)
    print("ok: no acknowledged write was lost" if passed else "FAILED")
    return 0 if passed else 1


if __name__ == "__main__":
    sys.exit(main())
