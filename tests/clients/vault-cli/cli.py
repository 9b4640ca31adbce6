"""Runs a CLI through the proxy, and records the flags that it used and the fields that were ignored."""

import json
import re
import shlex
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from exceptions import IGNORED_FIELDS, find
from launcher import TIMEOUT_SECONDS, check
from nodes import Node
from proxy import Proxy

GROUPS = ["operator", "token", "lease", "auth", "secrets", "transit"]
FLAG_IN_HELP = re.compile(r"^  (-[\w-]+)(?:=|$)", re.MULTILINE)


class Cli:
    def __init__(self, binary: str, home: Path) -> None:
        self.binary, self.home = binary, home
        self.name = Path(binary).name
        self.proxy = Proxy()
        self.failures: list[str] = []
        # Subcommands and flags that were part of a command that sent a request.
        self.exercised: set[tuple[str, str]] = set()
        # Request paths, and the fields that were ignored there.
        self.ignored: set[tuple[str, str]] = set()
        # The flags of the help's "HTTP Options", which are the same in every subcommand.
        self.http_flags: set[str] = set()
        self.flags = dict(entry for group in GROUPS for entry in self._read_help(group))

    def _execute(self, arguments: list[str], token: str = "") -> subprocess.CompletedProcess[str]:
        environment = {"HOME": str(self.home), "VAULT_ADDR": self.proxy.address, "VAULT_MAX_RETRIES": "0"}
        return subprocess.run(
            [self.binary, *arguments],
            cwd=self.home,
            env=environment | {"VAULT_TOKEN": token},
            input="",
            capture_output=True,
            errors="replace",
            timeout=TIMEOUT_SECONDS,
            check=False,
        )

    def _read_help(self, command: str) -> Iterator[tuple[str, set[str]]]:
        """Yields each subcommand of `command` with its flags."""
        result = self._execute([*command.split(), "-help"])
        text = result.stdout + result.stderr
        check(result.returncode == 0, result)

        _, is_group, listing = text.partition("\nSubcommands:\n")
        if is_group:
            for name in re.findall(r"^    (\S+)  ", listing, re.MULTILINE):
                yield from self._read_help(f"{command} {name}")
            return

        for section in re.findall(r"^HTTP Options:\n((?:\n| .*\n)*)", text, re.MULTILINE):
            self.http_flags.update(FLAG_IN_HELP.findall(section))
        yield command, set(FLAG_IN_HELP.findall(text))

    def _parse(self, line: str) -> tuple[str, list[str], set[str]]:
        """Returns the subcommand, which is empty if this CLI lacks it, its arguments and their flags."""
        command = next((command for command in self.flags if f"{line} ".startswith(f"{command} ")), "")
        arguments = shlex.split(line.removeprefix(command))
        return command, arguments, {word.split("=")[0] for word in arguments if word.startswith("-")}

    def has(self, line: str) -> bool:
        """Returns whether this CLI has the subcommand and all flags of a command line."""
        command, _, flags = self._parse(line)
        return bool(command) and flags <= self.flags[command]

    def use(self, node: Node) -> None:
        """Sends the following commands to this node, with its token."""
        self.node = node
        self.proxy.target_port = node.api_port

    def __call__(self, line: str, error: str = "", status: int = 0, token: str = "") -> Any:
        """Runs a command, which must exit with `status` or else print `error` and fail.

        Returns the output, parsed if it is JSON. That format is the default where the subcommand has one.
        """
        command, arguments, flags = self._parse(line)
        if "-format" in self.flags[command] and not flags & {"-format", "-field"}:
            arguments.insert(0, "-format=json")
            flags.add("-format")

        self.proxy.exchanges.clear()
        result = self._execute([*command.split(), *arguments], token or self.node.token)
        self._review(command, flags)

        output = result.stdout + result.stderr
        is_expected = result.returncode != 0 and error in output if error else result.returncode == status
        requests = "".join(f"\n  {exchange.request}" for exchange in self.proxy.exchanges)
        check(is_expected, f"`{line}` exited with {result.returncode}: {output[:800].strip()}{requests}")
        return json.loads(result.stdout) if result.stdout.startswith(("{", "[")) else result.stdout

    def _review(self, command: str, flags: set[str]) -> None:
        for exchange in self.proxy.exchanges:
            self.exercised |= {(command, flag) for flag in {"", *flags}}
            self.ignored |= {(exchange.path, field) for field in exchange.ignored}

            for field in sorted(exchange.ignored):
                if not find(IGNORED_FIELDS, exchange.path, field):
                    self.failures.append(f"`{command}`: {field} is ignored in {exchange.request}")
            for probe in sorted(exchange.unreported_probes):
                self.failures.append(f"`{command}`: no warning names the unknown field {probe} in {exchange.request}")

    def expect(self, what: str, actual: Any, expected: Any) -> None:
        """Records a failure unless `actual` matches `expected`. An object may have further keys."""
        if isinstance(expected, dict) and isinstance(actual, dict):
            for key, value in expected.items():
                self.expect(f"{what}: {key}", actual.get(key), value)
        elif not (actual in expected if isinstance(expected, range) else actual == expected):
            self.failures.append(f"{what}: expected {expected!r}, got {actual!r}")
