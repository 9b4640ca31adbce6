"""Servers that play scripted responses, and a base class for tests that use them."""

from __future__ import annotations

import socket
import threading
import unittest
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager
from typing import Any, TypeVar

import grpc
from google.protobuf.empty_pb2 import Empty
from google.protobuf.message import Message
from google.rpc import error_details_pb2, status_pb2
from grpc import StatusCode
from support import TIMEOUT_S

import tenure
from tenure.v1 import auth_pb2, kv_pb2, kv_watch_pb2, token_pb2

T = TypeVar("T")

# A status code, a reason, and whether the call was applied.
Failure = tuple[StatusCode, str, str]
# A failure, and one more key of its metadata.
FlaggedFailure = tuple[StatusCode, str, str, str]
# A dictionary is sent as the response's metadata.
Step = Message | Failure | FlaggedFailure | threading.Event | dict[str, bytes]

LOST: Failure = (StatusCode.UNAVAILABLE, "ACTIVE_NODE_LOST", "maybe")
SEALED: Failure = (StatusCode.UNAVAILABLE, "SEALED", "no")
INVALID: Failure = (StatusCode.UNAUTHENTICATED, "INVALID_TOKEN", "no")
UNKNOWN_METHOD: Failure = (StatusCode.UNIMPLEMENTED, "UNKNOWN_METHOD", "no")
WRAPPED: list[Step] = [{"tenure-wrap-info-bin": b"canary"}, Empty()]
LOGIN = auth_pb2.LoginUserpassResponse(auth=token_pb2.Auth(client_token="token"))
USER = tenure.Userpass("ann", "canary")


class ScriptedServer:
    """Plays the next script of a method for each call. The last script repeats."""

    def __init__(
        self,
        test: unittest.TestCase,
        port: int = 0,
        tls: grpc.ServerCredentials | None = None,
        /,
        **scripts: list[list[Step]],
    ) -> None:
        self.scripts = scripts
        self.requests: dict[str, list[bytes]] = {name: [] for name in scripts}
        self.tokens: dict[str, list[str]] = {name: [] for name in scripts}
        self.namespaces: dict[str, list[str]] = {name: [] for name in scripts}
        self.retries: dict[str, list[bool]] = {name: [] for name in scripts}
        self.peers: dict[str, set[str]] = {name: set() for name in scripts}
        self.calls: list[grpc.ServicerContext] = []
        handlers: list[Any] = [self]
        self.server = server = grpc.server(ThreadPoolExecutor(64), handlers)
        listen = f"127.0.0.1:{port}"
        port = server.add_secure_port(listen, tls) if tls else server.add_insecure_port(listen)
        self.address = f"{'https' if tls else 'http'}://127.0.0.1:{port}"
        server.start()
        test.addCleanup(server.stop, 0)

    def service(self, details: grpc.HandlerCallDetails) -> Any:
        name = details.method.rpartition("/")[2]
        if details.method.endswith("LeaseService/Watch"):
            name = "WatchLeases"

        def play(request: bytes, context: grpc.ServicerContext) -> Iterator[bytes]:
            scripts = self.scripts[name]
            script = scripts.pop(0) if len(scripts) > 1 else scripts[0]
            metadata = dict(context.invocation_metadata())
            self.namespaces[name].append(str(metadata.get("x-vault-namespace", "")))
            authorization = metadata.get("authorization", "")
            self.tokens[name].append(str(authorization).removeprefix("Bearer "))
            self.retries[name].append(metadata.get("x-tenure-retry") == "true")
            self.peers[name].add(context.peer())
            self.calls.append(context)
            self.requests[name].append(request)
            for step in script:
                if isinstance(step, Message):
                    yield step.SerializeToString()
                elif isinstance(step, threading.Event):
                    step.wait()
                elif isinstance(step, dict):
                    context.send_initial_metadata(tuple(step.items()))
                else:
                    fail(context, *step)

        if name not in self.scripts:
            return grpc.unary_unary_rpc_method_handler(lambda _, call: fail(call, *UNKNOWN_METHOD))
        return grpc.unary_stream_rpc_method_handler(play)


def fail(context: Any, code: StatusCode, reason: str, applied: str, *flags: str) -> None:
    status = status_pb2.Status()
    metadata = {"applied": applied, **dict.fromkeys(flags, "true")}
    info = error_details_pb2.ErrorInfo(reason=reason, domain="tenure", metadata=metadata)
    status.details.add().Pack(info)
    context.set_trailing_metadata([("grpc-status-details-bin", status.SerializeToString())])
    context.abort(code, "scripted")


def changes(path: str, revision: int, state_complete: bool = False) -> Message:
    return kv_watch_pb2.KvServiceWatchResponse(
        events=[kv_watch_pb2.KvEvent(path=path)], revision=revision, state_complete=state_complete
    )


def secret(version: int) -> Message:
    return kv_pb2.GetSecretResponse(secret=kv_pb2.KvSecret(json="{}", version=version))


def login(token: str) -> Message:
    return auth_pb2.LoginUserpassResponse(auth=token_pb2.Auth(client_token=token))


class ScriptedTest(unittest.TestCase):
    def enter(self, manager: AbstractContextManager[T, Any]) -> T:
        """Replaces `enterContext`, which needs Python 3.11."""
        value = manager.__enter__()
        self.addCleanup(manager.__exit__, None, None, None)
        return value

    def client(self, *addresses: str) -> tenure.Client:
        client = tenure.Client(addresses, timeout=TIMEOUT_S)
        self.addCleanup(client.close)
        return client

    def dead_address(self) -> str:
        """Returns an address that refuses connections, and that no other process can take."""
        reserved = socket.socket()
        self.addCleanup(reserved.close)
        reserved.bind(("127.0.0.1", 0))
        return f"http://127.0.0.1:{reserved.getsockname()[1]}"

    def hang(self) -> threading.Event:
        event = threading.Event()
        self.addCleanup(event.set)
        return event
