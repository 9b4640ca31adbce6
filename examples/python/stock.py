"""A gRPC health server or client that uses mutual TLS with a workload identity."""

import argparse
import asyncio
import contextlib
import logging
import os
import sys
from collections.abc import AsyncIterator, Iterator

import grpc

import tenure
import tenure.aio

# The messages of grpc.health.v1 are written as bytes, so that no generated code is needed.
SERVICE = "grpc.health.v1.Health"
CHECK, WATCH = f"/{SERVICE}/Check", f"/{SERVICE}/Watch"
REQUEST, SERVING = b"", b"\x08\x01"

log = logging.getLogger("stock")


async def serve(identity: tenure.aio.TlsSource, address: str, client_name: str) -> None:
    allowed = identity.allow(client_name)
    server = grpc.aio.server(interceptors=[allowed], options=identity.grpc_server_options())
    port = server.add_secure_port(address, identity.grpc_server_credentials())
    server.add_generic_rpc_handlers([health_service()])  # register your service here
    await server.start()
    log.info("listening on %s:%d", address.rpartition(":")[0], port)
    try:
        await asyncio.Event().wait()
    finally:
        await server.stop(None)


async def call(channel: grpc.aio.Channel, interval: float) -> None:
    check: grpc.aio.UnaryUnaryMultiCallable[bytes, bytes] = channel.unary_unary(CHECK)
    while True:
        with reporting("check failed"):
            log.info("check: %s", status_of(await check(REQUEST, timeout=10)))
        await asyncio.sleep(interval)


async def watch(channel: grpc.aio.Channel, interval: float) -> None:
    """Keeps a stream open. A denial ends it, and so does its connection's age limit."""
    start: grpc.aio.UnaryStreamMultiCallable[bytes, bytes] = channel.unary_stream(WATCH)
    while True:
        with reporting("watch ended"):
            async for response in start(REQUEST):
                log.info("watch: %s", status_of(response))
        await asyncio.sleep(interval)


def health_service() -> grpc.GenericRpcHandler:
    async def check(request: bytes, context: object) -> bytes:
        return SERVING

    async def watch(request: bytes, context: object) -> AsyncIterator[bytes]:
        yield SERVING
        await asyncio.Event().wait()

    methods: dict[str, grpc.RpcMethodHandler[bytes, bytes]] = {
        "Check": grpc.unary_unary_rpc_method_handler(check),
        "Watch": grpc.unary_stream_rpc_method_handler(watch),
    }
    return grpc.method_handlers_generic_handler(SERVICE, methods)


def status_of(response: object) -> str:
    return "SERVING" if response == SERVING else "NOT_SERVING"


@contextlib.contextmanager
def reporting(event: str) -> Iterator[None]:
    try:
        yield
    except grpc.aio.AioRpcError as error:
        log.info("%s: %s: %s", event, error.code().name, error.details())
    except tenure.TenureError as error:
        # This service has no identity, so the call was not sent.
        log.info("%s: %s", event, error)


async def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--interval", type=float, default=1, help="seconds between calls")
    parser.add_argument("mode", choices=["serve", "call"])
    parser.add_argument("address", help="HOST:PORT")
    parser.add_argument("name", help="the client's SPIFFE ID, or the server's DNS name")
    args = parser.parse_args()
    logging.basicConfig(level=logging.INFO, format="%(asctime)s %(message)s")
    logging.getLogger("tenure").setLevel(logging.WARNING)
    login = tenure.AppRole(os.environ["ROLE_ID"], os.environ["SECRET_ID"])

    async with tenure.aio.Client.from_env() as client:  # TENURE_ADDR and TENURE_CACERT
        session = await client.session(login)
        identity = await session.workload_identity("service")
        if args.mode == "serve":
            await serve(identity, args.address, args.name)
        else:
            async with identity.grpc_channel(args.address, args.name) as channel:
                await asyncio.gather(call(channel, args.interval), watch(channel, args.interval))


if __name__ == "__main__":
    try:
        asyncio.run(main())
    except KeyboardInterrupt:
        sys.exit(130)
    except tenure.TenureError as error:
        sys.exit(str(error))
