"""A client's CA, certificate and key files, which can be replaced while it runs.

Invalid content must never replace valid content: a file may be half written.
"""

from __future__ import annotations

import logging
import math
import os
import ssl
import stat
import threading
import time
from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import Path
from typing import Generic, TypeVar

import grpc

from ._errors import ConfigError
from ._files import StrPath, as_file, load_identity, read_pem

log = logging.getLogger("tenure")

T = TypeVar("T")

# The time until unchanged files that failed to load are read again.
_RELOAD_RETRY_S = 1.0


@dataclass(frozen=True)
class TlsContent:
    """The content of the files at one time. `identity` is a certificate and its key."""

    roots: bytes | None = field(repr=False)
    identity: tuple[bytes, bytes] | None = field(repr=False)

    def credentials(self) -> grpc.ChannelCredentials:
        certificate, key = self.identity or (None, None)
        return grpc.ssl_channel_credentials(self.roots, key, certificate)


@dataclass(frozen=True)
class TlsSettings:
    """The TLS settings of all `https` addresses."""

    ca_cert: StrPath | None
    client_cert: StrPath | None
    client_key: StrPath | None
    server_name: str | None


class TlsFiles:
    """Loads the files of `settings`, and raises `ConfigError` if they are invalid."""

    def __init__(self, settings: TlsSettings) -> None:
        self._roots: _Watched[bytes] | None = None
        self._identity: _Watched[tuple[bytes, bytes]] | None = None
        if settings.client_cert is not None and settings.client_key is not None:
            self._identity = _Watched(_read_identity, settings.client_cert, settings.client_key)
        elif settings.client_cert is not None or settings.client_key is not None:
            raise ConfigError("client_cert and client_key must be set together")
        if settings.ca_cert is not None:
            self._roots = _Watched(_read_roots, settings.ca_cert)
        elif system := ssl.get_default_verify_paths().cafile:
            # Without a file, gRPC would trust its own bundled roots instead of the system's.
            self._roots = _Watched(lambda path: read_pem(path, "CERTIFICATE"), system)

    def current(self) -> TlsContent:
        """Returns the last valid content. Reads only files that have changed."""
        return TlsContent(
            self._roots.current() if self._roots else None,
            self._identity.current() if self._identity else None,
        )

    def reload_identity(self) -> bool:
        """Reads the certificate and key, and returns whether there are any. Raises if invalid."""
        if self._identity:
            self._identity.reload()
        return self._identity is not None


class _Watched(Generic[T]):
    """The last value that `read` returned for some files."""

    def __init__(self, read: Callable[..., T], *paths: StrPath) -> None:
        self._read = read
        # The process may change its working directory.
        self._paths = [Path(os.fsdecode(path)).absolute() for path in paths]
        self._lock = threading.RLock()
        # The version of the files at the last read, and if that failed, when to repeat it.
        self._version = self._stat()
        self._retry_at = math.inf
        self._value = read(*paths)

    def current(self) -> T:
        if self._stat() == self._version and time.monotonic() < self._retry_at:
            return self._value
        with self._lock:
            version = self._stat()
            try:
                self._value, self._retry_at = self._read(*self._paths), math.inf
            except ConfigError as error:
                self._retry_at = time.monotonic() + _RELOAD_RETRY_S
                if version != self._version:
                    log.warning("failed to reload a TLS file; using its old content: %s", error)
            self._version = version
            return self._value

    def reload(self) -> None:
        with self._lock:
            self._value = self._read(*self._paths)

    def _stat(self) -> list[object]:
        return [_file_version(path) for path in self._paths]


def _file_version(path: Path) -> object:
    """Returns a value that changes when the file, or the target of a link, does."""
    try:
        found = path.stat()
    except OSError as error:
        return error.errno
    # Reading a pipe again would block.
    if not stat.S_ISREG(found.st_mode):
        return None
    return found.st_ino, found.st_size, found.st_mtime_ns, found.st_ctime_ns


def _read_identity(certificate_path: StrPath, key_path: StrPath) -> tuple[bytes, bytes]:
    """Returns a certificate and its key. With bad ones, gRPC only fails to connect."""
    key = read_pem(key_path, "PRIVATE KEY")
    certificate = read_pem(certificate_path, "CERTIFICATE")
    try:
        load_identity(ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT), certificate, key)
    except OSError as error:
        raise ConfigError(
            f"{key_path} is unreadable or does not match {certificate_path}: {error}"
        ) from None
    return certificate, key


def _read_roots(path: StrPath) -> bytes:
    roots = read_pem(path, "CERTIFICATE")
    try:
        with as_file(roots) as copy:
            ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT).load_verify_locations(copy)
    except OSError as error:
        raise ConfigError(f"{path} is not a valid CA certificate: {error}") from None
    return roots
