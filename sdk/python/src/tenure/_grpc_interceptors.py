"""Server interceptors that apply a `PeerCheck`. A rejected call must never reach its handler."""

from __future__ import annotations

import asyncio
import contextlib
import functools
import inspect
import threading
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from typing import Any

import grpc

from ._grpc_peers import PeerCheck, Rejection

Behavior = Callable[..., Any]

# The attribute and the constructor of a handler, by whether its requests and responses stream.
_CALL_TYPES: dict[tuple[bool, bool], tuple[str, Callable[..., Any]]] = {
    (False, False): ("unary_unary", grpc.unary_unary_rpc_method_handler),
    (False, True): ("unary_stream", grpc.unary_stream_rpc_method_handler),
    (True, False): ("stream_unary", grpc.stream_unary_rpc_method_handler),
    (True, True): ("stream_stream", grpc.stream_stream_rpc_method_handler),
}


def _wrap(handler: Any, guard: Callable[[Behavior], Behavior]) -> Any:
    """Returns a handler of the same call type, or `None` for an unknown method."""
    if handler is None:
        return None
    name, create = _CALL_TYPES[bool(handler.request_streaming), bool(handler.response_streaming)]
    behavior = guard(getattr(handler, name))
    return create(behavior, handler.request_deserializer, handler.response_serializer)


class Interceptor(grpc.ServerInterceptor):
    def __init__(self, check: PeerCheck) -> None:
        self._check = check

    def intercept_service(
        self, continuation: Callable[[Any], Any], handler_call_details: grpc.HandlerCallDetails
    ) -> Any:
        return _wrap(continuation(handler_call_details), self._guard)

    def _guard(self, behavior: Behavior) -> Behavior:
        # gRPC's health service marks its `Watch` with an attribute, and gets a third argument.
        @functools.wraps(behavior)
        def guarded(request: Any, context: Any, *more: Any) -> Any:
            def end(_: Rejection) -> None:
                # Only the handler's thread can send a status.
                context.cancel()

            try:
                self._check.admit(context.auth_context(), end)
            except Rejection as rejection:
                context.abort(rejection.code, rejection.details)
            if not context.add_callback(lambda: self._check.release(end)):
                self._check.release(end)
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
        handler = await continuation(handler_call_details)
        return _wrap(handler, lambda behavior: self._guard(behavior, handler.response_streaming))

    def _guard(self, behavior: Behavior, streams_responses: bool) -> Behavior:
        """Returns the same kind of function, from which gRPC decides how to run it."""

        async def coroutine(request: Any, context: Any) -> Any:
            async with self._admitted(context):
                return await behavior(request, context)

        async def async_generator(request: Any, context: Any) -> AsyncIterator[Any]:
            responses = behavior(request, context)
            async with self._admitted(context), contextlib.aclosing(responses):
                async for response in responses:
                    yield response

        def function(request: Any, context: Any) -> Any:
            with self._admitted_in_thread(context):
                return behavior(request, context)

        def generator(request: Any, context: Any) -> Iterator[Any]:
            with self._admitted_in_thread(context):
                yield from behavior(request, context)

        if inspect.iscoroutinefunction(behavior):
            return coroutine
        if inspect.isasyncgenfunction(behavior):
            return async_generator
        return generator if streams_responses else function

    @contextlib.asynccontextmanager
    async def _admitted(self, context: Any) -> AsyncIterator[None]:
        task = asyncio.current_task()
        assert task is not None

        async def abort(rejection: Rejection) -> None:
            # The handler is interrupted once `abort` has started to send the status.
            task.cancel()
            with contextlib.suppress(grpc.aio.BaseError):
                await context.abort(rejection.code, rejection.details)

        def end(rejection: Rejection) -> None:
            asyncio.run_coroutine_threadsafe(abort(rejection), task.get_loop())

        try:
            self._check.admit(context.auth_context(), end)
        except Rejection as rejection:
            await context.abort(rejection.code, rejection.details)
            raise
        try:
            yield
        finally:
            self._check.release(end)

    @contextlib.contextmanager
    def _admitted_in_thread(self, context: Any) -> Iterator[None]:
        def abort(rejection: Rejection) -> None:
            with contextlib.suppress(grpc.aio.BaseError):
                context.abort(rejection.code, rejection.details)

        def end(rejection: Rejection) -> None:
            threading.Thread(target=abort, args=[rejection], daemon=True).start()

        try:
            self._check.admit(context.auth_context(), end)
        except Rejection as rejection:
            # In a thread, `abort` does not raise in every version of grpcio.
            context.abort(rejection.code, rejection.details)
            raise
        try:
            yield
        finally:
            self._check.release(end)
