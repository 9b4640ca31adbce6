"""Serves mutual TLS with a certificate from pki, and queries PostgreSQL as a leased user."""

import asyncio
import os
from typing import Any

import asyncpg
from aiohttp import web

import tenure
import tenure.aio


async def serve(session: tenure.aio.Session) -> None:
    users = await session.maintain_database_credential("orders")
    identity = await session.tls_source("orders", "orders.svc.internal")

    async def connect(*_: Any, **options: Any) -> Any:  # PGHOST and PGDATABASE
        while True:
            user = await users.wait()
            login = {"user": user.username, "password": user.password.expose()}
            connection = await asyncpg.connect(**login, **options)
            if user is await users.wait():
                return connection
            await connection.close()  # The user was replaced meanwhile.

    async with asyncpg.create_pool(connect=connect, min_size=1) as pool:

        async def count_orders(_: web.BaseRequest) -> web.Response:
            user, count = await pool.fetchrow("SELECT current_user, count(*) FROM orders")
            return web.Response(text=f"{user} sees {count} orders\n")

        host, _, port = os.environ["LISTEN_ADDR"].rpartition(":")
        async with await asyncio.get_running_loop().create_server(
            web.Server(count_orders), host, int(port), ssl=identity.server_context()
        ):
            async for _user in users:
                await pool.expire_connections()


async def main() -> None:
    method = tenure.AppRole(os.environ["ROLE_ID"], os.environ["SECRET_ID"])
    async with tenure.aio.Client.from_env() as client:  # TENURE_ADDR and TENURE_CACERT
        await serve(await client.session(method))


if __name__ == "__main__":
    asyncio.run(main())
