from typing import Any

from credentials import database_user
from leased_engine import use_leased_users
from sqlalchemy import create_engine, text

engine = create_engine("postgresql+psycopg://")  # PGHOST and PGDATABASE
use_leased_users(engine, database_user)


def app(environ: Any, start_response: Any) -> list[bytes]:
    with engine.connect() as connection:
        user, count = connection.execute(text("SELECT current_user, count(*) FROM orders")).one()
    start_response("200 OK", [("Content-Type", "text/plain")])
    return [f"{user} sees {count} orders\n".encode()]
