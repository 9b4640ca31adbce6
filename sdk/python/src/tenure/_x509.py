"""Reads the names and the expiry time of a certificate, which `ssl` cannot do without a socket.

It verifies nothing, so it must only get certificates that a TLS handshake has verified.
"""

from __future__ import annotations

import contextlib
import functools
import ipaddress
import ssl
from dataclasses import dataclass
from datetime import datetime, timezone

# The DER tags of RFC 5280, sections 4.1 and 4.2.1.6.
_VERSION, _EXTENSIONS, _UTC_TIME = 0xA0, 0xA3, 0x17
_DNS_NAME, _URI, _IP_ADDRESS = 0x82, 0x86, 0x87
_SUBJECT_ALT_NAME_OID = b"\x55\x1d\x11"


@dataclass(frozen=True)
class PeerCertificate:
    """`expires_at` is a Unix time. `alt_names` holds the tag and the value of each name."""

    expires_at: float
    alt_names: frozenset[tuple[int, bytes]]

    def has_name(self, name: str) -> bool:
        """Returns whether it is valid for a DNS name, IP address or URI, by the Go SDK's rules."""
        return not self.alt_names.isdisjoint(_alt_names_for(name))


@functools.lru_cache(maxsize=1024)
def _alt_names_for(name: str) -> tuple[tuple[int, bytes], ...]:
    with contextlib.suppress(ValueError):
        return ((_IP_ADDRESS, ipaddress.ip_address(name).packed),)
    if ":" in name or "/" in name:
        return ((_URI, name.encode()),)
    host = name.encode().lower().removesuffix(b".")
    return (_DNS_NAME, host), (_DNS_NAME, b"*." + host.partition(b".")[2])


@functools.lru_cache(maxsize=1024)
def parse_certificate(pem: bytes) -> PeerCertificate:
    """Parses one PEM certificate. Raises `ValueError` if it is malformed."""
    try:
        certificate = _content(ssl.PEM_cert_to_DER_cert(pem.decode()))
        fields = [field for field in _elements(_content(certificate)) if field[0] != _VERSION]
        # The serial number, the algorithm and the issuer precede the validity.
        _, not_after = _elements(fields[3][1])
        return PeerCertificate(_unix_time(*not_after), _alt_names(dict(fields).get(_EXTENSIONS)))
    except IndexError:
        raise ValueError("the certificate is incomplete") from None


def _alt_names(extensions: bytes | None) -> frozenset[tuple[int, bytes]]:
    for _, extension in _elements(_content(extensions)) if extensions else ():
        (_, oid), *_, (_, value) = _elements(extension)
        if oid == _SUBJECT_ALT_NAME_OID:
            names = _elements(_content(value))
            return frozenset((tag, n.lower() if tag == _DNS_NAME else n) for tag, n in names)
    return frozenset()


def _unix_time(tag: int, text: bytes) -> float:
    if tag == _UTC_TIME:
        text = (b"19" if text >= b"50" else b"20") + text
    parsed = datetime.strptime(text.decode(), "%Y%m%d%H%M%SZ")
    return parsed.replace(tzinfo=timezone.utc).timestamp()


def _content(der: bytes) -> bytes:
    """Returns the content of the first element."""
    return _elements(der)[0][1]


def _elements(der: bytes) -> list[tuple[int, bytes]]:
    """Splits consecutive DER elements into their tags and contents."""
    elements, offset = [], 0
    while offset < len(der):
        tag, length, start = der[offset], der[offset + 1], offset + 2
        if length & 0x80:
            start += length & 0x7F
            length = int.from_bytes(der[offset + 2 : start], "big")
        offset = start + length
        if offset > len(der):
            raise ValueError("the certificate is incomplete")
        elements.append((tag, der[start:offset]))
    return elements
