"""Reads the fields of a certificate, which `ssl` cannot do without a socket.

It verifies nothing, so it must only get certificates that a TLS handshake has verified.
"""

from __future__ import annotations

import contextlib
import functools
import ipaddress
import ssl
from dataclasses import dataclass
from datetime import datetime, timezone

# The DER tags of RFC 5280, sections 4.1 and 4.2.1.
_VERSION, _EXTENSIONS, _UTC_TIME = 0xA0, 0xA3, 0x17
_DNS_NAME, _URI, _IP_ADDRESS = 0x82, 0x86, 0x87
_KEY_IDENTIFIER = 0x80
# An empty sequence, which stands for an absent element.
_EMPTY = b"\x30\x00"
_SUBJECT_ALT_NAME_OID = b"\x55\x1d\x11"
_SUBJECT_KEY_ID_OID, _AUTHORITY_KEY_ID_OID = b"\x55\x1d\x0e", b"\x55\x1d\x23"
# A workload identity's subject has its entity ID and its sequence in these attributes.
_SERIAL_NUMBER_OID, _DN_QUALIFIER_OID = b"\x55\x04\x05", b"\x55\x04\x2e"


@dataclass(frozen=True)
class PeerCertificate:
    """`expires_at` is a Unix time. `alt_names` holds the tag and the value of each name.

    An absent field is empty or `None`. `uri` is set if there is exactly one.
    """

    expires_at: float
    alt_names: frozenset[tuple[int, bytes]]
    serial_number: str
    subject_key_id: bytes
    authority_key_id: bytes
    uri: str
    entity_id: str
    sequence: int | None

    def describe(self) -> str:
        """Returns its URI or DNS names for a log, with control characters escaped."""
        names = sorted(name for tag, name in self.alt_names if tag in (_DNS_NAME, _URI))
        return repr(self.uri or b",".join(names).decode(errors="replace") or self.serial_number)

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
        (_, serial), _algorithm, _issuer, (_, validity), (_, subject), *_ = fields
        _, not_after = _elements(validity)
        attributes = _by_oid(b"".join(content for _, content in _elements(subject)))
        extensions = _by_oid(_content(dict(fields).get(_EXTENSIONS, _EMPTY)))

        def extension(oid: bytes) -> bytes:
            return _content(extensions.get(oid, _EMPTY))

        names = _elements(extension(_SUBJECT_ALT_NAME_OID))
        uris = [name for tag, name in names if tag == _URI]
        authority = dict(_elements(extension(_AUTHORITY_KEY_ID_OID)))
        sequence = attributes.get(_DN_QUALIFIER_OID, b"")
        return PeerCertificate(
            expires_at=_unix_time(*not_after),
            alt_names=frozenset((tag, n.lower() if tag == _DNS_NAME else n) for tag, n in names),
            serial_number=serial.hex(":"),
            subject_key_id=extension(_SUBJECT_KEY_ID_OID),
            authority_key_id=authority.get(_KEY_IDENTIFIER, b""),
            uri=uris[0].decode(errors="replace") if len(uris) == 1 else "",
            entity_id=attributes.get(_SERIAL_NUMBER_OID, b"").decode(errors="replace"),
            sequence=int(sequence) if sequence.isdigit() and len(sequence) <= 20 else None,
        )
    except IndexError:
        raise ValueError("the certificate is incomplete") from None


def _by_oid(der: bytes) -> dict[bytes, bytes]:
    """Returns the values of consecutive extensions or name attributes."""
    entries = (_elements(content) for _, content in _elements(der))
    return {entry[0][1]: entry[-1][1] for entry in entries}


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
