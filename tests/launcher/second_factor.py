"""Plays a person who logs in with a second factor: an authenticator app and a terminal."""

import os
import pty
import select
import subprocess
import termios
import time
from urllib.parse import parse_qs, urlparse

from launcher import TIMEOUT_SECONDS, check


def code(url: str, steps_ahead: int = 0) -> str:
    """Returns oathtool's code for an enrollment URL with the default algorithm and digits."""
    query = parse_qs(urlparse(url).query)
    period = int(query["period"][0])
    now = int(time.time()) + period * steps_ahead

    flags = [f"--time-step-size={period}s", f"--now=@{now}"]
    return subprocess.check_output(["oathtool", "--totp", "-b", *flags, *query["secret"]], text=True).strip()


def on_terminal(command: str, *dialogue: tuple[str, str]) -> tuple[int, str]:
    """Runs a command, and types a line at each hidden prompt. Returns the exit code and the screen."""
    terminal, device = pty.openpty()
    process = subprocess.Popen(command.split(), stdin=device, stdout=device, stderr=device)
    os.close(device)

    try:
        screen = ""
        for prompt, line in dialogue:
            screen += _read(terminal, prompt)
            check(screen.endswith(prompt), f"no prompt {prompt!r} in:\n{screen}")
            _wait_until_hidden(terminal)
            os.write(terminal, f"{line}\n".encode())

        screen += _read(terminal, None)
        return process.wait(TIMEOUT_SECONDS), screen
    finally:
        process.kill()
        process.wait()
        os.close(terminal)


def _read(terminal: int, prompt: str | None) -> str:
    """Returns the output up to the prompt, or else until the command exits."""
    output = b""
    while prompt is None or not output.endswith(prompt.encode()):
        check(select.select([terminal], [], [], TIMEOUT_SECONDS)[0], f"timed out after {output!r}")
        try:
            output += os.read(terminal, 1)
        except OSError:
            break

    return output.decode()


def _wait_until_hidden(terminal: int) -> None:
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while termios.tcgetattr(terminal)[3] & termios.ECHO:
        check(time.monotonic() < deadline, "the prompt echoes its input")
        time.sleep(0.01)
