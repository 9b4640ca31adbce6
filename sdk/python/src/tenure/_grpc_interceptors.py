"""Server interceptors that apply a `PeerCheck`. A rejected call must never reach its handler."""

from __future__ import annotations

import asyncio
import contextlib
import contextvars
import functools
import inspect
import threading
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from concurrent import futures
from typing import Any

import grpc

from ._grpc_peers import PeerCheck, Rejection

Behavior = Callable[..., Any]

_CANCELLED = "the call was cancelled"

# The attribute and the constructor of a handler, by whether its requests and responses stream.
_CALL_TYPES: dict[tuple[bool, bool], tuple[str, Callable[..., Any]]] = {
    (False, False): ("unary_unary", grpc.unary_unary_rpc_method_handler),
    (False, True): ("unary_stream", grpc.unary_stream_rpc_method_handler),
    (True, False): ("stream_unary", grpc.stream_unary_rpc_method_handler),
    (True, True): ("stream_stream", grpc.stream_stream_rpc_method_handler),
}


def _wrap(handler: Any, guard: Callable[[Behavior, Any], Behavior]) -> Any:
    """Returns a handler of the same call type, or `None` for an unknown method."""
    if handler is None:
        return None
    name, create = _CALL_TYPES[bool(handler.request_streaming), bool(handler.response_streaming)]
    behavior = guard(getattr(handler, name), handler)
    return create(behavior, handler.request_deserializer, handler.response_serializer)


def _complete(requests: Iterator[Any], is_cancelled: Callable[[], bool]) -> Iterator[Any]:
    """Yields the requests, and raises `RpcError` if they were cut off.

    grpcio reports the end of a cancelled call's requests just before the cancellation. One more
    read lets it report that too.
    """
    yield from requests
    next(requests, None)
    if is_cancelled():
        raise grpc.RpcError(_CANCELLED)


async def _complete_async(requests: AsyncIterator[Any], context: Any) -> AsyncIterator[Any]:
    """Like `_complete`. A cancellation interrupts the last read."""
    async for request in requests:
        yield request
    await context.read()


class _BlockingCall:
    """Runs a blocking streaming handler of an asyncio server in a thread, and is its context.

    grpcio's own adapter blocks a pool thread forever if a call is cancelled between two responses,
    and hides a cancellation from the request iterator.
    """

    def __init__(self, context: Any) -> None:
        self._context = context
        self._loop = asyncio.get_running_loop()
        self._finished: futures.Future[None] = futures.Future()

    def __getattr__(self, name: str) -> Any:
        method = getattr(self._context, name)
        if name in ("abort", "abort_with_status", "send_initial_metadata"):
            return lambda *args, **kwargs: self._wait(method(*args, **kwargs))
        return method

    def add_callback(self, callback: Callable[[], object]) -> None:
        self._context.add_done_callback(lambda _: callback())

    async def run(self, behavior: Behavior, handler: Any, request: Any) -> Any:
        def respond() -> Any:
            result = behavior(self._read(request) if handler.request_streaming else request, self)
            if not handler.response_streaming:
                return result
            try:
                for response in result:
                    self._wait(self._context.write(response))
            finally:
                if inspect.isgenerator(result):
                    result.close()
            return None

        thread = futures.ThreadPoolExecutor(1, "tenure-stream")
        try:
            return await self._loop.run_in_executor(thread, contextvars.copy_context().run, respond)
        finally:
            self._finished.set_result(None)
            thread.shutdown(wait=False)

    def _read(self, requests: AsyncIterator[Any]) -> Iterator[Any]:
        eof = object()

        async def read() -> Any:
            return await anext(requests, eof)

        return _complete(iter(lambda: self._wait(read()), eof), self._finished.done)

    def _wait(self, coroutine: Any) -> Any:
        step = asyncio.run_coroutine_threadsafe(coroutine, self._loop)
        # A write never completes while the client does not read.
        futures.wait([step, self._finished], return_when=futures.FIRST_COMPLETED)
        if step.cancel():
            raise grpc.RpcError(_CANCELLED)
        return step.result()


class Interceptor(grpc.ServerInterceptor):
    def __init__(self, check: PeerCheck) -> None:
        self._check = check

    def intercept_service(
        self, continuation: Callable[[Any], Any], handler_call_details: grpc.HandlerCallDetails
    ) -> Any:
        return _wrap(continuation(handler_call_details), self._guard)

    def _guard(self, behavior: Behavior, handler: Any) -> Behavior:
        # gRPC's health service marks its `Watch` with an attribute, and gets a third argument.
        @functools.wraps(behavior)
        def guarded(request: Any, context: Any, *more: Any) -> Any:
            is_cancelled = False

            def cancel(_: Rejection) -> None:
                nonlocal is_cancelled
                is_cancelled = True
                # Only the handler's thread can send a status.
                context.cancel()

            try:
                self._check.admit(context.auth_context(), cancel)
            except Rejection as rejection:
                context.abort(rejection.code, rejection.details)
            if not context.add_callback(lambda: self._check.release(cancel)):
                self._check.release(cancel)
            if handler.request_streaming:
                request = _complete(request, lambda: is_cancelled)
            return behavior(request, context, *more)

        return guarded


class AsyncInterceptor(grpc.aio.ServerInterceptor):
    def __init__(self, check: PeerCheck) -> None:
        self._check = check

    async def intercept_service(
        self,
        continuation: Callable[[Any], Awaitable[Any]],
        handler_call_details: grpc.HandlerCallDetails,
    ) -> Any:
        return _wrap(await continuation(handler_call_details), self._guard)

    def _guard(self, behavior: Behavior, handler: Any) -> Behavior:
        """Returns a function of the kind that gRPC needs to run it correctly."""

        def checked(request: Any, context: Any) -> Any:
            return _complete_async(request, context) if handler.request_streaming else request

        async def coroutine(request: Any, context: Any) -> Any:
            async with self._admitted(context):
                return await behavior(checked(request, context), context)

        async def async_generator(request: Any, context: Any) -> AsyncIterator[Any]:
            responses = behavior(checked(request, context), context)
            async with self._admitted(context), contextlib.aclosing(responses):
                async for response in responses:
                    yield response

        async def blocking_stream(request: Any, context: Any) -> Any:
            async with self._admitted(context):
                call = _BlockingCall(context)
                return await call.run(behavior, handler, checked(request, context))

        def function(request: Any, context: Any) -> Any:
            with self._admitted_in_thread(context):
                return behavior(request, context)

        if inspect.iscoroutinefunction(behavior):
            return coroutine
        if inspect.isasyncgenfunction(behavior):
            return async_generator
        is_stream = handler.request_streaming or handler.response_streaming
        return blocking_stream if is_stream else function

    @contextlib.asynccontextmanager
    async def _admitted(self, context: Any) -> AsyncIterator[None]:
        task = asyncio.current_task()
        assert task is not None

        async def abort(rejection: Rejection) -> None:
            # The handler is interrupted once `abort` has started to send the status.
            task.cancel()
            with contextlib.suppress(grpc.aio.BaseError):
                await context.abort(rejection.code, rejection.details)

        def cancel(rejection: Rejection) -> None:
            asyncio.run_coroutine_threadsafe(abort(rejection), task.get_loop())

        try:
            self._check.admit(context.auth_context(), cancel)
        except Rejection as rejection:
            await context.abort(rejection.code, rejection.details)
            raise
        try:
            yield
        finally:
            self._check.release(cancel)

    @contextlib.contextmanager
    def _admitted_in_thread(self, context: Any) -> Iterator[None]:
        def abort(rejection: Rejection) -> None:
            with contextlib.suppress(grpc.aio.BaseError):
                context.abort(rejection.code, rejection.details)

        def cancel(rejection: Rejection) -> None:
            threading.Thread(target=abort, args=[rejection], daemon=True).start()

        try:
            self._check.admit(context.auth_context(), cancel)
        except Rejection as rejection:
            # In a thread, `abort` does not raise in every version of grpcio.
            context.abort(rejection.code, rejection.details)
            raise
        try:
            yield
        finally:
            self._check.release(cancel)
