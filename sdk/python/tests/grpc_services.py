"""gRPC servers with mutual TLS, which have a method for each call type and kind of handler."""

from __future__ import annotations

import asyncio
import contextlib
import threading
from collections.abc import AsyncIterator, Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import grpc
from grpc import StatusCode
from support import TIMEOUT_S

import tenure
import tenure.aio

CALL_TYPES = ("unary_unary", "unary_stream", "stream_unary", "stream_stream")
# After this request, a method with streaming responses waits instead of returning.
HOLD = b"hold"
# After this request, a blocking method streams responses without a pause.
FLOOD = b"flood"


def method_of(channel: Any, service: str, call_type: str) -> Callable[[], Any]:
    """Binds a method once, as a stub does."""
    method = getattr(channel, call_type)(f"/{service}/{call_type}", _registered_method=True)
    is_unary = call_type.startswith("unary")
    return lambda: method(b"a" if is_unary else iter([b"a"]), timeout=TIMEOUT_S)


def result_of(method: Callable[[], Any]) -> bytes | StatusCode:
    """Returns the response of a blocking channel's method, or the code of its failure."""
    try:
        response = method()
        return response if isinstance(response, bytes) else b"".join(response)
    except grpc.RpcError as error:
        return error.code()


async def results_of(channel: grpc.Channel, service: str) -> set[bytes | StatusCode]:
    methods = [method_of(channel, service, call_type) for call_type in CALL_TYPES]
    return await asyncio.to_thread(lambda: set(map(result_of, methods)))


class Service:
    """Each method responds with the client's address, which identifies the connection."""

    def __init__(self) -> None:
        self.target = ""
        self.calls = 0
        self.interrupted = 0
        self.floods = 0
        # For each stream of requests, whether its iterator finished without an exception.
        self.uploads: list[bool] = []
        self.stopping = threading.Event()

    @contextlib.contextmanager
    def _upload(self) -> Iterator[None]:
        is_complete = False
        try:
            yield
            is_complete = True
        finally:
            self.uploads.append(is_complete)

    def blocking_handlers(self) -> grpc.GenericRpcHandler:
        def respond(request: Any, context: Any) -> bytes:
            self.calls += 1
            if not isinstance(request, bytes):
                with self._upload():
                    list(request)
            return str(context.peer()).encode()

        def stream(request: Any, context: Any) -> Iterator[bytes]:
            yield respond(request, context)
            if request == HOLD:
                self.stopping.wait()
            if request == FLOOD:
                self.floods += 1
                try:
                    while True:
                        yield bytes(1 << 20)
                finally:
                    self.floods -= 1

        return _handlers("blocking", respond, stream)

    def async_handlers(self) -> list[grpc.GenericRpcHandler]:
        async def respond(request: Any, context: Any) -> bytes:
            self.calls += 1
            if not isinstance(request, bytes):
                with self._upload():
                    async for _ in request:
                        pass
            return str(context.peer()).encode()

        async def stream(request: Any, context: Any) -> AsyncIterator[bytes]:
            yield await respond(request, context)
            if request == HOLD:
                try:
                    await asyncio.Event().wait()
                finally:
                    self.interrupted += 1

        async def write(request: Any, context: Any) -> None:
            async for response in stream(request, context):
                await context.write(response)

        return [_handlers("generator", respond, stream), _handlers("writer", respond, write)]


def _handlers(service: str, respond: Any, stream: Any) -> grpc.GenericRpcHandler:
    methods = {
        name: getattr(grpc, f"{name}_rpc_method_handler")(stream if "_stream" in name else respond)
        for name in CALL_TYPES
    }
    return grpc.method_handlers_generic_handler(service, methods)


@contextlib.contextmanager
def serve(source: tenure.TlsSource, *names: str, port: int = 0) -> Iterator[Service]:
    """Serves the service `blocking`. Without names, the server has no interceptor."""
    service = Service()
    server = grpc.server(
        ThreadPoolExecutor(8),
        [service.blocking_handlers()],
        interceptors=[source.allow(*names)] if names else [],
        options=source.grpc_server_options(),
    )
    port = server.add_secure_port(f"127.0.0.1:{port}", source.grpc_server_credentials())
    service.target = f"127.0.0.1:{port}"
    server.start()
    try:
        yield service
    finally:
        service.stopping.set()
        server.stop(None).wait()


@contextlib.asynccontextmanager
async def serve_async(source: tenure.aio.TlsSource, *names: str) -> AsyncIterator[Service]:
    """Serves the services `blocking`, `generator` and `writer`."""
    service = Service()
    server = grpc.aio.server(
        ThreadPoolExecutor(8),
        [service.blocking_handlers(), *service.async_handlers()],
        interceptors=[source.allow(*names)],
        options=source.grpc_server_options(),
    )
    port = server.add_secure_port("127.0.0.1:0", source.grpc_server_credentials())
    service.target = f"127.0.0.1:{port}"
    await server.start()
    try:
        yield service
    finally:
        service.stopping.set()
        await server.stop(None)
