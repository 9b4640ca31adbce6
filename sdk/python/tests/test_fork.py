"""Tests a real fork, in an interpreter of its own."""

import subprocess
import sys
import unittest

from support import TIMEOUT_S

# The worker is still busy when the fork begins, as a session's is right after `close`.
SCRIPT = f"""
import os, sys, threading, tenure
from tenure import _worker

_worker._EXIT_WAIT_S = {TIMEOUT_S}
sys.setswitchinterval({TIMEOUT_S})
is_busy, is_forking = threading.Event(), threading.Event()

class Busy(_worker.Worker):
    def step(self):
        is_busy.set()
        is_forking.wait()
        return 0

worker = Busy()
worker.start("busy")
is_busy.wait()
worker.stop()
os.register_at_fork(before=is_forking.set)
if os.fork():
    sys.exit(os.waitstatus_to_exitcode(os.wait()[1]))
tenure.Client("http://127.0.0.1:1").close()
"""


class ForkTest(unittest.TestCase):
    def test_a_child_can_connect_right_after_its_parent_closed_a_session(self) -> None:
        command = [sys.executable, "-c", SCRIPT]
        result = subprocess.run(command, capture_output=True, text=True, timeout=TIMEOUT_S)
        self.assertEqual(result.returncode, 0, result.stderr)
