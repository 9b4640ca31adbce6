import os
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Annotated, Any

from fastapi import Depends, FastAPI, Request
from fastapi.responses import PlainTextResponse
from leased_engine import use_leased_users
from sqlalchemy import text
from sqlalchemy.ext.asyncio import AsyncConnection, create_async_engine

import tenure
import tenure.aio


@asynccontextmanager
async def lifespan(app: FastAPI) -> AsyncIterator[dict[str, Any]]:
    method = tenure.AppRole(os.environ["ROLE_ID"], os.environ["SECRET_ID"])
    async with tenure.aio.Client.from_env() as client:
        session = await client.session(method)
        users = await session.maintain_database_credential("orders")
        engine = create_async_engine("postgresql+asyncpg://")  # PGHOST and PGDATABASE
        use_leased_users(engine.sync_engine, users.current)
        yield {"users": users, "engine": engine}
        await engine.dispose()
        await session.logout()


async def database(request: Request) -> AsyncIterator[AsyncConnection]:
    await request.state.users.wait()  # Waits only if the user has been revoked.
    async with request.state.engine.connect() as connection:
        yield connection


app = FastAPI(lifespan=lifespan)


@app.get("/", response_class=PlainTextResponse)
async def count_orders(connection: Annotated[AsyncConnection, Depends(database)]) -> str:
    rows = await connection.execute(text("SELECT current_user, count(*) FROM orders"))
    user, count = rows.one()
    return f"{user} sees {count} orders\n"
