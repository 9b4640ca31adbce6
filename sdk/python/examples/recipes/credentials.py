"""One session for each process, which starts on first use."""

import functools
import os
import threading

import tenure

_lock = threading.Lock()


def database_user() -> tenure.DatabaseCredential:
    """Returns the current user, and waits if it is being replaced."""
    with _lock:
        users = _start()
    if users is None:
        raise RuntimeError("Tenure rejected ROLE_ID or SECRET_ID")
    return users.wait()


@functools.cache
def _start() -> tenure.Handle[tenure.DatabaseCredential] | None:
    client = tenure.Client.from_env()
    try:
        session = client.session(tenure.AppRole(os.environ["ROLE_ID"], os.environ["SECRET_ID"]))
        return session.maintain_database_credential("orders")
    except tenure.TenureError as error:
        client.close()
        if error.reason == "WRONG_CREDENTIALS":
            return None  # Trying again for each request would lock out the role.
        raise
