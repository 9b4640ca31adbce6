"""A worker that runs jobs only while it holds a lease."""

import os
import sys
import threading

import tenure

with tenure.Client.from_env() as client:  # TENURE_ADDR and TENURE_CACERT
    session = client.session(tenure.AppRole(os.environ["ROLE_ID"], os.environ["SECRET_ID"]))
    lease = session.client.grant_lease("workers/eu", ttl=15)
    held = session.client.maintain_lease(lease)
    print("holding", lease.id, flush=True)

    stop = threading.Event()
    try:
        while True:
            with held.guard(stop.set):
                stop.wait(1)  # Do one job here, and return early if stop is set.
    except tenure.LeaseLostError as error:
        sys.exit(str(error))
