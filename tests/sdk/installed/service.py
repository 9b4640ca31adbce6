"""A service that queries PostgreSQL without retries, and prints the user of each query.

Any failure ends it. It keeps one connection for each credential, as a pool would, and regularly
opens another to prove that the credential can still log in.
"""

import itertools
import logging
import os
import time

from pg8000.native import Connection

import tenure


def connect(user: tenure.DatabaseCredential) -> Connection:
    return Connection(
        user.username,
        password=user.password.expose(),
        host=os.environ["PGHOST"],
        port=int(os.environ["PGPORT"]),
        database="postgres",
    )


def query(connection: Connection) -> None:
    print(connection.run("SELECT current_user::text, count(*) FROM orders")[0][0], flush=True)


def main() -> None:
    logging.basicConfig(level=logging.INFO, format="%(asctime)s %(message)s")
    client = tenure.Client.from_env()
    session = client.session(tenure.AppRole(os.environ["ROLE_ID"], os.environ["SECRET_ID"]))
    handle = session.maintain_database_credential("orders")
    user = handle.current()
    connection = connect(user)
    for count in itertools.count():
        # The connection is used once more after a replacement, as a request in flight would.
        query(connection)
        current = handle.current()
        if current != user:
            connection.close()
            user, connection = current, connect(current)
        elif count % 10 == 0:
            with connect(current) as another:
                query(another)
        time.sleep(0.05)


if __name__ == "__main__":
    main()
