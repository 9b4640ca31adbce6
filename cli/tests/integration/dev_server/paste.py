"""Pastes and types values on a terminal, and checks what the server stores."""

import os
import pty
import signal
import subprocess
import termios

LIMIT = int(os.environ["LIMIT"])
LONG = "0123456789" * 2000
EOF = "\x04"
PUT = "kv put secret/pasted v=-"
LOGIN = "login -no-store -method=userpass username=ann"


def tenure(command: str) -> str:
    return subprocess.check_output(["tenure", *command.split()], text=True)


def stored() -> str:
    return tenure("kv get -field=v secret/pasted")


def enter(command: str, keys: str | None, *, early: bool = False, code: int = 0, error: str = "") -> None:
    """Enters `keys` before the command starts, or at its prompt. `None` interrupts it instead."""
    terminal, device = pty.openpty()
    settings = termios.tcgetattr(device)
    if early and keys:
        os.write(terminal, keys.encode())

    signal.alarm(LIMIT)
    process = subprocess.Popen(["tenure", *command.split()], stdin=device, stderr=subprocess.PIPE, text=True)
    assert process.stderr
    os.read(process.stderr.fileno(), 1)

    if keys is None:
        process.send_signal(signal.SIGINT)
    elif not early:
        os.write(terminal, keys.encode())

    message = process.communicate()[1]
    assert process.returncode == code, (command, message)
    assert error in message, message
    assert termios.tcgetattr(device) == settings


enter(PUT, f"{LONG}\nb\n{EOF}")
assert stored() == f"{LONG}\nb"

enter("kv put secret/pasted v=@/dev/stdin", LONG + EOF * 2)
assert stored() == LONG

enter(PUT, f"gone\x15a word \x17bé\x7f\n\x7fc\x16\x15\n{EOF}")
assert stored() == "a b\nc\x15"

enter(PUT, f"early\n\n{EOF}", early=True)
enter(PUT, f"{LONG[:5000]}\n{EOF}", early=True, code=1, error="before the command was ready")
enter(PUT, None, code=130)
assert stored() == "early\n"

enter("policy write pasted -", f'# {LONG}\npath "a" {{ capabilities = ["read"] }}\n{EOF}')
assert LONG in tenure("policy read pasted")

tenure("auth enable userpass")
tenure("write auth/userpass/users/ann password=right")
enter("login -no-store", " " * 5000 + os.environ["TENURE_TOKEN"] + "\n")
enter(LOGIN, "righx\x7ft\r\n")
enter(LOGIN, "right\nmore\n", code=1, error="several lines")
enter(LOGIN, LONG * 4 + "\n", code=1, error="exceeds 64 KiB")
