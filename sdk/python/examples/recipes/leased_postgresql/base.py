from typing import Any

from credentials import database_user
from django.db.backends.postgresql import base


class DatabaseWrapper(base.DatabaseWrapper):
    def get_connection_params(self) -> dict[str, Any]:
        user = self.leased_user = database_user()
        login = {"user": user.username, "password": user.password.expose()}
        return {**super().get_connection_params(), **login}

    def close_if_unusable_or_obsolete(self) -> None:
        """Django calls this before and after each request."""
        if self.connection is not None and self.leased_user != database_user():
            self.close()
        super().close_if_unusable_or_obsolete()
