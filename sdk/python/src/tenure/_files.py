"""Reads tokens, certificates and keys from files, however an editor saved them."""

from __future__ import annotations

import codecs
import contextlib
import os
import re
import ssl
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path

from ._errors import ConfigError

StrPath = str | os.PathLike[str]


def read_text(description: str, path: StrPath) -> str:
    """Returns a file's content without byte order marks and surrounding whitespace."""
    try:
        content = Path(path).read_bytes()
    except OSError as error:
        raise ConfigError(f"failed to read {description} {path}: {error.strerror}") from None
    is_utf16 = content.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE))
    text = content.decode("utf-16" if is_utf16 else "utf-8", errors="replace")
    # Concatenated files have a mark at the start of each part.
    return text.replace("\ufeff", "").strip()


def read_credential(description: str, path: StrPath) -> str:
    """Like `read_text`, but rejects an empty file, which would count as a failed login."""
    if text := read_text(description, path):
        return text
    raise ConfigError(f"failed to read {description} {path}: the file is empty")


def read_pem(path: StrPath, label: str) -> bytes:
    """Returns a PEM file that has a block with this label, in the form that gRPC accepts."""
    # The value is not quoted here, because it may be a private key.
    if "-----BEGIN" in str(path):
        raise ConfigError("a certificate or key must be the path of a file, not its content")
    text = read_text(f"the {label.lower()}", path)
    text = re.sub(r"(?m)^[ \t]*#.*", "", text)
    markers = re.findall(rf"-----(BEGIN|END) [A-Z0-9 ]*{label}-----", text)
    if not markers:
        raise ConfigError(f"{path} contains no PEM {label.lower()}")
    if markers != ["BEGIN", "END"] * (len(markers) // 2):
        raise ConfigError(f"{path} has an incomplete PEM {label.lower()}")

    # TLS libraries skip or reject a block whose marker shares its line, as in joined files.
    lines = re.sub(r"-----(BEGIN|END) [A-Z0-9 ]+-----", r"\n\g<0>\n", text).splitlines()
    return "".join(f"{line.strip()}\n" for line in lines if line.strip()).encode()


def load_identity(context: ssl.SSLContext, certificate: bytes, key: bytes) -> None:
    """Loads a PEM certificate chain and its key. Raises `OSError` if they do not match."""
    with as_file(certificate + key) as path:
        context.load_cert_chain(path, password="")


@contextlib.contextmanager
def as_file(content: bytes) -> Iterator[str]:
    """Yields a path for `ssl`, which reads keys only from files. On Linux, it is not on disk."""
    if sys.platform == "linux" and hasattr(os, "memfd_create") and os.path.isdir("/proc/self/fd"):
        with open(os.memfd_create("tenure"), "wb") as file:
            file.write(content)
            file.flush()
            yield f"/proc/self/fd/{file.fileno()}"
    else:
        # Only its owner can enter the directory.
        with tempfile.TemporaryDirectory() as directory:
            path = Path(directory, "content.pem")
            path.write_bytes(content)
            yield str(path)
