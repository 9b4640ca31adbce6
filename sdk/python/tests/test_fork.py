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

# The call completes after the fork handler has looked for waiting threads.
LATE_CALL_SCRIPT = f"""
import sys, threading, grpc
from tenure import _poller

_poller._stop_waiting_threads()
threads, done = [], threading.Event()

def on_done():
    threads.append(threading.current_thread())
    done.set()

poller = _poller.Poller(grpc.insecure_channel("127.0.0.1:1"))
poller.start("/none/None", b"", on_done, wait_for_ready=True, timeout=0.2)
done.wait()

if threads[0] is not threading.current_thread():
    threads[0].join({TIMEOUT_S // 2})
    sys.exit(threads[0].is_alive())
"""


class ForkTest(ScriptedTest):
    def test_a_child_can_connect_beside_an_idle_asyncio_client(self) -> None:
        server = ScriptedServer(self, GetSecret=[[secret(1)]])
        command = [sys.executable, "-c", ASYNCIO_SCRIPT, server.address]
        env = {**os.environ, "GRPC_ENABLE_FORK_SUPPORT": "1"}

        result = subprocess.run(command, env=env, capture_output=True, text=True, timeout=TIMEOUT_S)

        self.assertEqual(result.returncode, 0, result.stderr)

    def test_a_call_that_completes_during_a_fork_leaves_no_thread(self) -> None:
        command = [sys.executable, "-c", LATE_CALL_SCRIPT]
        result = subprocess.run(command, capture_output=True, text=True, timeout=TIMEOUT_S)

        self.assertEqual(result.returncode, 0, result.stderr)

    def test_a_child_can_connect_right_after_its_parent_closed_a_session(self) -> None:
        command = [sys.executable, "-c", SCRIPT]
        result = subprocess.run(command, capture_output=True, text=True, timeout=TIMEOUT_S)
        self.assertEqual(result.returncode, 0, result.stderr)
