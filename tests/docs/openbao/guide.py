"""Runs the page's own commands, with examples/to-openbao.py, between two servers."""

import contextlib
import http.client
import re
import subprocess
import sys
from pathlib import Path

from launcher import ROOT_TOKEN, TIMEOUT_SECONDS, DevServer, check

ROOT = Path(__file__).resolve().parents[3]
PAGE = (ROOT / "docs/migrating-to-openbao.md").read_text()
BLOCKS: list[str] = re.findall(r"^```\w+\n(.*?)^```$", PAGE, re.MULTILINE | re.DOTALL)
SECRET = "never-print-this"


def block(text: str) -> str:
    """Returns the first code block that contains the text."""
    return next(body for body in BLOCKS if text in body)


def same(actual: object, expected: object) -> None:
    check(actual == expected, f"expected {expected!r}, got {actual!r}")


def send(server: DevServer, method: str, path: str, body: str | None, token: str = ROOT_TOKEN) -> tuple[int, str]:
    """Returns the status and the text of a response. Neither body is parsed, so numbers keep their digits."""
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", server.port, TIMEOUT_SECONDS)) as connection:
        connection.request(method, f"/v1/{path}", body, {"X-Vault-Token": token})
        response = connection.getresponse()
        return response.status, response.read().decode()


class Guide:
    """A reader's shell, which does not exit on errors."""

    def __init__(self, binary: str, bao_binary: str, home: Path, tenure: DevServer, bao: DevServer) -> None:
        self.home = home
        self.tenure = tenure
        self.bao = bao

        (home / "tenure").symlink_to(binary)
        (home / "bao").symlink_to(bao_binary)
        (home / "python3").symlink_to(sys.executable)
        (home / "to-openbao.py").write_text((ROOT / "examples/to-openbao.py").read_text())

    def run(self, commands: str, status: int = 0, token: str = ROOT_TOKEN, **variables: str) -> str:
        """Enters the tokens and runs the commands, which must neither print a secret nor create a file."""
        files = set(self.home.iterdir())
        environment = dict.fromkeys(["PATH", "HOME", "TMPDIR"], str(self.home))
        environment |= {"TENURE_ADDR": self.tenure.address, "BAO_ADDR": self.bao.address, **variables}

        result = subprocess.run(
            ["/bin/bash", "-c", block("read -rsp") + commands],
            input=f"{token}\n{ROOT_TOKEN}\n",
            cwd=self.home,
            env=environment,
            capture_output=True,
            text=True,
            timeout=TIMEOUT_SECONDS,
            check=False,
        )
        output = result.stdout + result.stderr

        check(result.returncode == status, f"{commands}exit status {result.returncode}: {output}")
        check(SECRET not in output, output)
        same(set(self.home.iterdir()), files)
        return output

    def prints_shown_output(self, commands: str) -> None:
        same(self.run(commands), BLOCKS[BLOCKS.index(commands) + 1])

    def fails(self, commands: str, reason: str, token: str = ROOT_TOKEN, **variables: str) -> None:
        output = self.run(commands, 1, token, **variables)
        check(reason in output, output)
        check("Verified" not in output, output)

    def mount(self, path: str, kind: str) -> str:
        """Creates a mount in Tenure, and returns the page's command to copy it."""
        self.tenure.call("POST", f"sys/mounts/{path}", {"type": kind})
        return block("mount apps").replace("apps", path)
