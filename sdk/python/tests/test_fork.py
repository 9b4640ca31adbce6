"""Tests a real fork, in an interpreter of its own."""

import os
import subprocess
import sys

from scripted import ScriptedServer, ScriptedTest, secret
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

# After the read, the parent's polling thread waits for another call.
ASYNCIO_SCRIPT = f"""
import asyncio, os, signal, sys, tenure.aio

tenure._poller._EXIT_WAIT_S = {TIMEOUT_S}

def read(client):
    assert asyncio.run(client.kv.get("a")).version == 1

client = tenure.aio.Client(sys.argv[1], timeout={TIMEOUT_S})
for _ in range(3):
    read(client)

if os.fork():
    status = os.waitstatus_to_exitcode(os.wait()[1])
    read(client)
    sys.exit(status)

signal.alarm({TIMEOUT_S // 2})
read(tenure.aio.Client(sys.argv[1], timeout={TIMEOUT_S}))
os._exit(0)
"""


class ForkTest(ScriptedTest):
    def test_a_child_can_connect_beside_an_idle_asyncio_client(self) -> None:
        server = ScriptedServer(self, GetSecret=[[secret(1)]])
        command = [sys.executable, "-c", ASYNCIO_SCRIPT, server.address]
        env = {**os.environ, "GRPC_ENABLE_FORK_SUPPORT": "1"}

        result = subprocess.run(command, env=env, capture_output=True, text=True, timeout=TIMEOUT_S)

        self.assertEqual(result.returncode, 0, result.stderr)

    def test_a_child_can_connect_right_after_its_parent_closed_a_session(self) -> None:
        command = [sys.executable, "-c", SCRIPT]
        result = subprocess.run(command, capture_output=True, text=True, timeout=TIMEOUT_S)
        self.assertEqual(result.returncode, 0, result.stderr)
