from collections.abc import Callable
from typing import Any

from sqlalchemy import Engine, event, exc

import tenure


def use_leased_users(engine: Engine, current: Callable[[], tenure.DatabaseCredential]) -> None:
    """Makes the engine connect as the current user, and drop the connections of earlier ones."""

    def connect(dialect: Any, record: Any, args: Any, options: Any) -> Any:
        user = record.info["user"] = current()
        login = {"user": user.username, "password": user.password.expose()}
        return dialect.connect(*args, **{**options, **login})

    def check_out(connection: Any, record: Any, proxy: Any) -> None:
        if record.info["user"] != current():
            raise exc.DisconnectionError("the database user was replaced")  # The pool reconnects.

    event.listen(engine, "do_connect", connect)
    event.listen(engine, "checkout", check_out)
