"""Compares Tenure's results with those of Vault or OpenBao for the same cases."""

import json
import re
from collections.abc import Callable, Container, Iterable, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any


@dataclass
class Comparison:
    # The cases that both servers have, and those of them with different results.
    common: list[str]
    differing: list[str]
    # The number of differing cases for which each pattern is the first match.
    counts: dict[str, int]
    unexplained: list[str]
    passed: bool


def read_reasons(file: Path) -> dict[str, str]:
    """Returns the reason for each pattern of a file whose lines have a pattern, two spaces and a reason."""
    lines = [line.split("  ", 1) for line in file.read_text().splitlines() if line.strip() and line[0] != "#"]
    return {pattern.strip(): reason.strip() for pattern, reason in lines}


def compare(
    tenure: Mapping[str, Any],
    reference: Mapping[str, Any],
    patterns: Iterable[str],
    *,
    matches: Callable[[str, str], object] = re.search,
    one_sided: Container[str] = (),
    allow_unused: bool = False,
) -> Comparison:
    """Compares the results by case, and prints each reason for a failure.

    Fails on a difference that no pattern matches, and on a pattern that matches no difference. A case
    that only one server has fails even if a pattern matches it, unless `one_sided` names it.
    """
    common = [case for case in tenure if case in reference]
    differing = [case for case in common if tenure[case] != reference[case]]
    unexplained = sorted(case for case in tenure.keys() ^ reference.keys() if case not in one_sided)

    counts = dict.fromkeys(patterns, 0)
    for case in differing:
        if pattern := next((pattern for pattern in counts if matches(pattern, case)), None):
            counts[pattern] += 1
        else:
            unexplained.append(case)

    for case in unexplained:
        ours, theirs = (json.dumps(side[case]) if case in side else "no such case" for side in (tenure, reference))
        print(f"{case}\n  tenure:    {ours}\n  reference: {theirs}")

    unused = [pattern for pattern, count in counts.items() if count == 0 and not allow_unused]
    for pattern in unused:
        print(f"no longer differs: {pattern}")

    return Comparison(common, differing, counts, unexplained, passed=not unexplained and not unused)
