"""The driver of the Python SDK: `python.py blocking` or `python.py asyncio`. See ../README.md."""

import asyncio
import base64
import inspect
import json
import logging
import sys
import threading
import time
from typing import Any

import tenure
import tenure.aio
from tenure.v1 import lease_pb2

Fields = dict[str, Any]


async def result(value: Any) -> Any:
    """Returns the result of a call of either API."""
    return await value if inspect.isawaitable(value) else value


async def next_batch(watch: Any) -> Any:
    return await anext(watch) if hasattr(watch, "__anext__") else next(watch)


async def close(resource: Any) -> None:
    if resource is not None:
        await result(resource.close())


def pick(request: Fields, *names: str) -> Fields:
    return {name: request[name] for name in names if name in request}


async def follow_leases(client: Any, prefix: str) -> None:
    """Reads a lease watch until it is closed or fails."""
    try:
        watch = await result(client.watch_leases(prefix))
        if isinstance(watch, tenure.LeaseWatch):
            for _ in watch:
                pass
        else:
            async for _ in watch:
                pass
    except tenure.TenureError as error:
        logging.info("a background watch ended: %s", error)


class SlowLogin:
    def __init__(self, method: tenure.AppRole, delay: float) -> None:
        self._method, self._delay, self._next_delay = method, delay, 0.0

    def login(self, client: tenure.Client) -> tenure.TokenInfo:
        time.sleep(self._next_delay)
        self._next_delay = self._delay
        return self._method.login(client)


class Driver:
    def __init__(self, client_type: type[tenure.Client | tenure.aio.Client]) -> None:
        self._client_type = client_type
        self._client: Any = None
        self._lease: Any = None
        self._lease_watch: Any = None
        self._many_leases: list[Any] = []
        self._watch_tasks: list[asyncio.Task[None]] = []

    async def close(self) -> None:
        await close(self._client)

    async def connect(self, request: Fields) -> None:
        await self.close()
        settings = pick(request, "token", "timeout", "namespace")
        self._client = self._client_type(
            request["addresses"], ca_cert=request.get("ca_file"), **settings
        )

    async def login(self, request: Fields) -> None:
        role = tenure.AppRole(**pick(request, "role_id", "secret_id", "secret_id_file", "mount"))
        method = SlowLogin(role, request["login_delay"]) if "login_delay" in request else role
        self._session = await result(self._client.session(method))
        self._client = self._session.client

    async def session_error(self, _: Fields) -> None:
        if self._session.last_error:
            raise self._session.last_error

    async def kv_get(self, request: Fields) -> Fields:
        client = self._client
        if "timeout" in request:
            client = client.with_timeout(request["timeout"])
        return {"data": (await result(client.kv.get(**pick(request, "path", "mount")))).data}

    async def kv_put(self, request: Fields) -> Fields:
        return {"version": await result(self._client.kv.put(request["path"], request["data"]))}

    async def issue(self, request: Fields) -> None:
        await result(self._client.issue_database_credential(request["role"]))

    async def maintain(self, request: Fields) -> None:
        arguments = pick(request, "role", "mount")
        self._users = await result(self._session.maintain_database_credential(**arguments))

    async def user(self, _: Fields) -> Fields:
        user = self._users.current()
        return {"username": user.username, "password": user.password.expose()}

    async def track(self, request: Fields) -> None:
        self._secrets = await result(self._session.track_secret(request["path"]))

    async def secret(self, _: Fields) -> Fields:
        return {"data": self._secrets.current().data}

    async def secret_error(self, _: Fields) -> None:
        if error := self._secrets.last_error:
            raise error

    async def watch(self, request: Fields) -> None:
        self._watch = self._client.kv.watch(request["path"])

    async def next(self, _: Fields) -> Fields:
        changes = await next_batch(self._watch)
        events = [{"operation": e.operation.name, "version": e.version} for e in changes.events]
        return {"events": events}

    async def read(self, request: Fields) -> Fields:
        return encode(await result(self._client.read(request["path"])))

    async def write(self, request: Fields) -> Fields:
        return encode(await result(self._client.write(request["path"], request["data"])))

    async def list(self, request: Fields) -> Fields:
        return dict(vars(await result(self._client.list(request["path"]))))

    async def token_create(self, request: Fields) -> Fields:
        info = await result(self._client.create_token(**pick(request, "policies", "ttl")))
        return {"token": info.token.expose(), **pick(vars(info), "accessor", "ttl")}

    async def token_lookup(self, request: Fields) -> Fields:
        info = await result(self._client.lookup_token(request["token"]))
        expiry = info.ancestor_expire_time
        return {
            **pick(vars(info), "accessor", "policies", "ttl"),
            "ancestor_expire_time": expiry and int(expiry.timestamp()),
        }

    async def token_renew(self, request: Fields) -> Fields:
        info = await result(self._client.renew_token(**pick(request, "token", "increment")))
        return {"ttl": info.ttl}

    async def token_revoke(self, request: Fields) -> Fields:
        return {"warnings": await result(self._client.revoke_token(request["token"]))}

    async def token_revoke_accessor(self, request: Fields) -> Fields:
        return {"warnings": await result(self._client.revoke_accessor(request["accessor"]))}

    async def token_revoke_self(self, _: Fields) -> None:
        await result(self._client.revoke_self())

    async def lease_grant(self, request: Fields) -> Fields:
        lease = await result(self._client.grant_lease(**pick(request, "path", "ttl")))
        return pick(vars(lease), "id", "ttl")

    async def lease_lookup(self, request: Fields) -> Fields:
        return pick(vars(await result(self._client.lookup_lease(request["id"]))), "id", "ttl")

    async def lease_payload(self, request: Fields) -> Fields:
        read = lease_pb2.ReadLeasePayloadRequest(lease_id=request["id"])
        response = await result(self._client.call(read, lease_pb2.ReadLeasePayloadResponse))
        return {"payload": response.lease.payload.decode()}

    async def lease_renew(self, request: Fields) -> Fields:
        lease = await result(self._client.renew_lease(request["id"], request.get("increment")))
        return {"ttl": lease.ttl}

    async def lease_revoke(self, request: Fields) -> None:
        await result(self._client.revoke_lease(request["id"]))

    async def lease_list(self, request: Fields) -> Fields:
        listed = await result(self._client.list_leases(request["prefix"]))
        return {"ids": [lease.id for lease in listed.leases]}

    async def lease_maintain(self, request: Fields) -> None:
        await close(self._lease)
        self._lease = await result(self._client.maintain_lease(request["id"]))

    async def lease_lost(self, _: Fields) -> Fields:
        return {"lost": self._lease.lost is not None}

    async def lease_maintain_many(self, request: Fields) -> None:
        for lease in request["leases"]:
            client = self._client.with_token(lease["token"])
            self._many_leases.append(await result(client.maintain_lease(lease["id"])))

    async def lease_lost_ids(self, _: Fields) -> Fields:
        return {"ids": [lease.id for lease in self._many_leases if lease.lost]}

    async def lease_work(self, request: Fields) -> Fields:
        try:
            if isinstance(self._lease, tenure.MaintainedLease):
                stop = threading.Event()
                with self._lease.guard(stop.set):
                    stop.wait(request["seconds"])
            else:
                await self._lease.run(asyncio.sleep, request["seconds"])
        except tenure.LeaseLostError:
            return {"cancelled": True}

        return {"cancelled": False}

    async def lease_watch_many(self, request: Fields) -> None:
        for _ in range(request["count"]):
            follow = follow_leases(self._client, request["prefix"])
            if isinstance(self._client, tenure.Client):
                threading.Thread(target=asyncio.run, args=[follow], daemon=True).start()
            else:
                self._watch_tasks.append(asyncio.create_task(follow))

    async def lease_watch(self, request: Fields) -> None:
        await close(self._lease_watch)
        self._lease_watch = await result(self._client.watch_leases(request["prefix"]))

    async def lease_next(self, _: Fields) -> Fields:
        changes = await next_batch(self._lease_watch)
        return {"events": [{"id": e.lease_id, "kind": e.kind.name} for e in changes.events]}

    async def seal_status(self, _: Fields) -> Fields:
        return pick(vars(await result(self._client.seal_status())), "initialized", "sealed")

    async def init(self, request: Fields) -> Fields:
        keys = await result(self._client.init(request["shares"], request["threshold"]))
        shares = [share.expose() for share in keys.shares]
        return {"shares": shares, "root_token": keys.root_token.expose()}

    async def unseal(self, request: Fields) -> Fields:
        return {"sealed": (await result(self._client.unseal(request["share"]))).sealed}

    async def seal(self, _: Fields) -> None:
        await result(self._client.seal())


def encode(response: tenure.Response) -> Fields:
    lease, auth, raw = response.lease, response.auth, response.raw
    return {
        **pick(vars(response), "data", "warnings", "deleted", "accessor", "partial_status"),
        "lease": lease and vars(lease),
        "token": auth and auth.token.expose(),
        "raw": raw and {**vars(raw), "body": base64.b64encode(raw.body).decode()},
    }


async def main() -> None:
    logging.basicConfig(level=logging.INFO, format="%(asctime)s %(message)s")
    driver = Driver(tenure.aio.Client if sys.argv[1] == "asyncio" else tenure.Client)
    while line := await asyncio.to_thread(sys.stdin.readline):
        request = json.loads(line)
        try:
            response = {"ok": await getattr(driver, request["op"])(request) or {}}
        except tenure.TenureError as error:
            fields = pick(vars(error), "message", "reason", "maybe_applied")
            response = {"error": {**fields, "transient": error.is_transient}}
        print(json.dumps(response), flush=True)
    await driver.close()


if __name__ == "__main__":
    asyncio.run(main())
