"""Runs the scenarios with each CLI, and then checks that they covered every flag in its help.

Usage: check.py SERVER_BINARY VAULT_BINARY BAO_BINARY [SCENARIO...]
"""

import sys
import tempfile
import traceback
from contextlib import closing
from pathlib import Path

from cli import Cli
from exceptions import IGNORED_FIELDS, UNEXERCISED_FLAGS, Row, find
from fixture_tools import PgpKey
from scenarios import SCENARIOS, Servers


def report(title: str, failures: list[str]) -> bool:
    print(f"{'FAIL' if failures else 'ok  '} {title}", *failures, sep="\n     ", flush=True)
    return not failures


def run_scenario(name: str, cli: Cli, binary: Path, pgp: PgpKey) -> bool:
    cli.failures = []
    with closing(Servers(binary, cli, cli.home / name, pgp)) as servers:
        try:
            SCENARIOS[name](cli, servers)
        except (AssertionError, LookupError, TypeError, ValueError):
            cli.failures.append(traceback.format_exc())

    return report(f"{cli.name}: {name}", cli.failures)


def unexercised(cli: Cli) -> set[tuple[str, str]]:
    """Returns the subcommands and flags that sent no request. One use of an HTTP option covers all subcommands."""
    covered_everywhere = cli.http_flags & {flag for _, flag in cli.exercised}
    offered = {(command, flag) for command, flags in cli.flags.items() for flag in {"", *flags} - covered_everywhere}
    return offered - cli.exercised


def stale(rows: list[Row], found: set[tuple[str, str]]) -> list[str]:
    """Returns a failure for each name in the rows that covers nothing in `found`."""
    listed = {(pattern, name) for pattern, names, _ in rows for name in names.split()}
    unused = listed - {find(rows, *entry) for entry in found}
    return [f"remove {name} of `{pattern}` from exceptions.py" for pattern, name in sorted(unused)]


def check_coverage(clis: list[Cli]) -> bool:
    results = []
    for cli in clis:
        missing = sorted(entry for entry in unexercised(cli) if not find(UNEXERCISED_FLAGS, *entry))
        own_flags = sum(len(flags - cli.http_flags) for flags in cli.flags.values())
        title = f"{cli.name}: {len(cli.flags)} subcommands, {own_flags} flags and {len(cli.http_flags)} HTTP options"
        results.append(report(title, [f"`{' '.join(entry)}` is neither exercised nor listed" for entry in missing]))

    failures = stale(UNEXERCISED_FLAGS, {entry for cli in clis for entry in unexercised(cli)})
    failures += stale(IGNORED_FIELDS, {entry for cli in clis for entry in cli.ignored})
    return report("every exception applies", failures) and all(results)


def main() -> int:
    binary, vault, bao, *selected = sys.argv[1:]
    with tempfile.TemporaryDirectory() as directory, closing(PgpKey(Path(directory, "gnupg"))) as pgp:
        clis, results = [], []
        for program in (vault, bao):
            home = Path(tempfile.mkdtemp(dir=directory))
            (home / "key.pgp").write_text(pgp.public)
            clis.append(Cli(program, home))
            results += [run_scenario(name, clis[-1], Path(binary), pgp) for name in selected or SCENARIOS]

    if not selected:
        results.append(check_coverage(clis))
    return 0 if all(results) else 1


if __name__ == "__main__":
    sys.exit(main())
