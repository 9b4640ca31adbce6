"""Types `tenure run` commands into an interactive shell, and checks its job control."""

import os
import pty
import select
import signal
import subprocess
from pathlib import Path

PROGRAM = """
import os, signal, sys
signal.signal(signal.SIGINT, lambda *_: os.write(1, b"interrupted\\n"))
signal.signal(signal.SIGCONT, lambda *_: os.write(1, b"continued\\n"))
print(os.environ["A"], "foreground", os.tcgetpgrp(0) == os.getpgrp(), flush=True)
while (line := sys.stdin.readline().strip()) != "quit":
    print("read", line, flush=True)
sys.exit(5)
"""
RUN = "tenure run -restart -splay=0 -env A=secret/app#k -- python3 program.py"
RUN_ONCE = "tenure run -env A=secret/app#k --"
CALLER = """
import signal, subprocess, sys
signal.signal(signal.SIGINT, signal.SIG_DFL)
subprocess.run(sys.argv[1:])
"""
DRAINING = """
trap 'until test -e finish; do sleep 0.1; done; exit' INT
echo $PPID >wrapper; echo $A
while test -e wrapper; do sleep 0.1; done
"""


def expect(keys: str, text: str) -> str:
    """Types `keys`, and returns the output up to `text`."""
    os.write(terminal, keys.encode())
    output = b""
    while not output.endswith(text.encode()):
        assert select.select([terminal], [], [], 60)[0], f"no {text!r} in {output!r}"
        output += os.read(terminal, 1)
    return output.decode()


Path("program.py").write_text(PROGRAM)
shell, terminal = pty.fork()
if shell == 0:
    os.execvpe("bash", ["bash", "--norc", "--noediting", "-i"], {**os.environ, "PS1": "prompt>"})
try:
    expect("", "prompt>")
    expect(RUN + "\n", "one foreground True")
    expect("a\n", "read a")
    # Ctrl-C reaches the program once, and does not end it.
    expect("\x03", "interrupted")
    assert "interrupted" not in expect("b\n", "read b")
    # Ctrl-Z suspends the whole job.
    assert "Stopped" in expect("\x1a", "prompt>")
    expect("fg\n", "continued")
    expect("c\n", "read c")
    subprocess.run(["tenure", "kv", "put", "secret/app", "k=two"], check=True)
    expect("", "two foreground True")
    expect("quit\n", "prompt>")
    expect("echo code $?\n", "code 5")
    # In a pipeline, the program gets the terminal when it reads. The script then gets it back.
    expect(f"sh -c '{RUN} | cat; read line; echo script $line'\n", "two foreground False")
    expect("d\n", "read d")
    expect("quit\ne\n", "script e")
    # Ctrl-C that kills the program also stops the calling script, even in a pipeline.
    sleeper = f"{RUN_ONCE} sh -c 'echo $A; exec sleep 600'"
    for command in (sleeper, sleeper + " | cat"):
        Path("script").write_text(f"{command}\necho survived\n")
        expect("bash script\n", "two")
        assert "survived" not in expect("\x03", "prompt>")
        expect("echo code $?\n", "code 130")
    # So does Ctrl-C that the program handles. The shell keeps the terminal when the program exits later.
    Path("caller.py").write_text(CALLER)
    Path("draining").write_text(DRAINING)
    expect(f"python3 caller.py {RUN_ONCE} sh draining\n", "two")
    expect("\x03", "prompt>")
    wrapper = os.pidfd_open(int(Path("wrapper").read_text()))
    Path("finish").touch()
    assert select.select([wrapper], [], [], 60)[0]
    assert os.tcgetpgrp(terminal) == shell
    # A signal that the program sends to itself is not the caller's.
    Path("script").write_text(f"{RUN_ONCE} sh -c 'kill -INT $$'\necho script $?\n")
    expect("sh script\n", "script 130")
finally:
    os.kill(shell, signal.SIGHUP)
