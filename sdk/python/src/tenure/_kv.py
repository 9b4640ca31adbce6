"""`KvService` calls. Paths are relative to the mount, without `data/`."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from datetime import datetime
from typing import Any

from ._caller import Caller
from ._convert import from_json, to_datetime, to_json
from ._errors import ConfigError
from ._runtime import blocking
from ._watch import AsyncKvWatch, KvWatch
from .v1 import kv_pb2, kv_watch_pb2


@dataclass(frozen=True)
class KvSecret:
    """One version of a secret. `repr` omits its data. `version` is 0 in kv version 1."""

    data: Mapping[str, Any] = field(repr=False)
    version: int
    create_time: datetime | None
    custom_metadata: Mapping[str, str]


@dataclass(frozen=True)
class KvVersion:
    """The state of one version of a secret."""

    version: int
    create_time: datetime | None
    delete_time: datetime | None
    destroyed: bool


@dataclass(frozen=True)
class KvMetadata:
    """A secret's retained versions, oldest first, and its settings."""

    current_version: int
    versions: tuple[KvVersion, ...]
    custom_metadata: Mapping[str, str]
    max_versions: int
    cas_required: bool


class AsyncKv:
    """The kv engine, of either version. Each write takes effect once, even if it is retried."""

    def __init__(self, caller: Caller) -> None:
        self._caller = caller

    async def get(self, path: str, *, version: int = 0, mount: str = "secret") -> KvSecret:
        """Returns a version of a secret, by default the latest."""
        request = kv_pb2.GetSecretRequest(mount=mount, path=path, version=version)
        secret = (await self._caller.call(request, kv_pb2.GetSecretResponse)).secret
        return KvSecret(
            data=from_json(secret.json),
            version=secret.version,
            create_time=to_datetime(secret.create_time),
            custom_metadata=dict(secret.custom_metadata),
        )

    async def put(
        self, path: str, data: Mapping[str, Any], *, cas: int | None = None, mount: str = "secret"
    ) -> int:
        """Creates or replaces a secret, and returns its new version.

        With `cas`, raises `CasMismatchError` unless that is the current version.
        """
        request = kv_pb2.PutSecretRequest(mount=mount, path=path, json=to_json(data), cas=cas)
        return (await self._caller.call(request, kv_pb2.PutSecretResponse)).version

    async def patch(
        self, path: str, data: Mapping[str, Any], *, cas: int | None = None, mount: str = "secret"
    ) -> int:
        """Changes some fields of a secret, and returns its new version. `None` removes a field."""
        request = kv_pb2.PatchSecretRequest(mount=mount, path=path, json=to_json(data), cas=cas)
        return (await self._caller.call(request, kv_pb2.PatchSecretResponse)).version

    async def list(
        self, path: str = "", *, recursive: bool = False, mount: str = "secret"
    ) -> list[str]:
        """Returns the sorted names in a directory. Subdirectories end in `/`."""
        request = kv_pb2.ListSecretsRequest(
            mount=mount, path=path, recursive=recursive, page_size=500
        )
        names = set[str]()
        while True:
            page = await self._caller.call(request, kv_pb2.ListSecretsResponse)
            names.update(page.keys)
            if not page.next_page_token:
                return sorted(names)
            request.page_token = page.next_page_token

    async def metadata(self, path: str, *, mount: str = "secret") -> KvMetadata:
        """Returns a secret's versions and settings, without its data."""
        request = kv_pb2.GetSecretMetadataRequest(mount=mount, path=path)
        found = await self._caller.call(request, kv_pb2.GetSecretMetadataResponse)
        versions = (
            KvVersion(
                version=info.version,
                create_time=to_datetime(info.create_time),
                delete_time=to_datetime(info.delete_time),
                destroyed=info.destroyed,
            )
            for info in found.versions
        )
        return KvMetadata(
            current_version=found.current_version,
            versions=tuple(versions),
            custom_metadata=dict(found.custom_metadata),
            max_versions=found.max_versions,
            cas_required=found.cas_required,
        )

    async def delete(
        self, path: str, versions: Iterable[int] | None = None, *, mount: str = "secret"
    ) -> None:
        """Deletes versions of a secret, by default the latest. `undelete` restores them."""
        request = kv_pb2.DeleteSecretRequest(mount=mount, path=path, versions=versions)
        # The server would take an empty list to mean the latest version.
        if versions is not None and not request.versions:
            raise ConfigError("versions is empty; omit it to delete the latest version")
        await self._caller.call(request, kv_pb2.DeleteSecretResponse)

    async def undelete(self, path: str, versions: Iterable[int], *, mount: str = "secret") -> None:
        """Restores deleted versions."""
        request = kv_pb2.UndeleteSecretRequest(mount=mount, path=path, versions=versions)
        await self._caller.call(request, kv_pb2.UndeleteSecretResponse)

    async def destroy(
        self,
        path: str,
        versions: Iterable[int] = (),
        *,
        all_versions: bool = False,
        mount: str = "secret",
    ) -> None:
        """Permanently removes versions, or with `all_versions`, the secret and its metadata."""
        request = kv_pb2.DestroySecretRequest(
            mount=mount, path=path, versions=versions, all_versions=all_versions
        )
        await self._caller.call(request, kv_pb2.DestroySecretResponse)

    def watch(
        self,
        path: str,
        *,
        prefix: bool = False,
        start_revision: int | None = None,
        omit_data: bool = False,
        mount: str = "secret",
    ) -> AsyncKvWatch:
        """Returns a watch for `async for`. The arguments are those of `tenure.Kv.watch`."""
        watch = Kv(self._caller).watch(
            path, prefix=prefix, start_revision=start_revision, omit_data=omit_data, mount=mount
        )
        return AsyncKvWatch(watch)


class Kv:
    __doc__ = AsyncKv.__doc__

    def __init__(self, caller: Caller) -> None:
        self._caller = caller
        self._calls = AsyncKv(caller)

    get = blocking(AsyncKv.get)
    put = blocking(AsyncKv.put)
    patch = blocking(AsyncKv.patch)
    list = blocking(AsyncKv.list)
    metadata = blocking(AsyncKv.metadata)
    delete = blocking(AsyncKv.delete)
    undelete = blocking(AsyncKv.undelete)
    destroy = blocking(AsyncKv.destroy)

    def watch(
        self,
        path: str,
        *,
        prefix: bool = False,
        start_revision: int | None = None,
        omit_data: bool = False,
        mount: str = "secret",
    ) -> KvWatch:
        """Returns a watch of a secret, or with `prefix`, of a directory.

        Without `start_revision`, the watch starts with the current state. With a database mount,
        it reports the rotations of static roles.
        """
        request = kv_watch_pb2.KvServiceWatchRequest(
            mount=mount,
            path=path,
            prefix=prefix,
            start_revision=start_revision,
            omit_data=omit_data,
        )
        return KvWatch(self._caller, request)
