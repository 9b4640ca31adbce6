"""The driver of the Python SDK: `python.py blocking` or `python.py asyncio`. See ../README.md."""

import asyncio
import base64
import inspect
import json
import logging
import sys
import time
from typing import Any

import tenure
import tenure.aio

Fields = dict[str, Any]


async def result(value: Any) -> Any:
    """Returns the result of a call of either API."""
    return await value if inspect.isawaitable(value) else value


def pick(request: Fields, *names: str) -> Fields:
    return {name: request[name] for name in names if name in request}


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

    async def close(self) -> None:
        if self._client is not None:
            await result(self._client.close())

    async def connect(self, request: Fields) -> None:
        await self.close()
        self._client = self._client_type(
            request["addresses"], ca_cert=request["ca_file"], **pick(request, "token", "timeout")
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

    async def watch(self, request: Fields) -> None:
        self._watch = self._client.kv.watch(request["path"])

    async def next(self, _: Fields) -> Fields:
        watch = self._watch
        changes = await anext(watch) if isinstance(watch, tenure.aio.KvWatch) else next(watch)
        events = [{"operation": e.operation.name, "version": e.version} for e in changes.events]
        return {"events": events}

    async def read(self, request: Fields) -> Fields:
        return encode(await result(self._client.read(request["path"])))

    async def write(self, request: Fields) -> Fields:
        return encode(await result(self._client.write(request["path"], request["data"])))

    async def list(self, request: Fields) -> Fields:
        return dict(vars(await result(self._client.list(request["path"]))))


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
