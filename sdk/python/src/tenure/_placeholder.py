"""The certificate that a gRPC server presents while it has no identity.

grpcio cannot fail a handshake, and keeps the previous key unless it gets another valid pair. No
peer accepts this certificate: it expired in 2000, has no alternative names, and is not signed. Its
key is no secret.
"""

from __future__ import annotations

import ssl
from datetime import datetime, timezone

from ._pki import Certificate
from ._secret import Secret

_CERTIFICATE = """\
-----BEGIN CERTIFICATE-----
MIHNMIGzAgEBMAoGCCqGSM49BAMCMA8xDTALBgNVBAMMBG5vbmUwHhcNMDAwMTAx
MDAwMDAwWhcNMDAwMTAxMDAwMDAwWjAWMRQwEgYDVQQDDAtubyBpZGVudGl0eTBZ
MBMGByqGSM49AgEGCCqGSM49AwEHA0IABGsX0fLhLEJH+Lzm5WOkQPJ3A32BLesz
oPShOUXYmMKWT+NC4v4af5uO5+tKfA+eFivOM1drMV7Oy7ZAaDe/UfUwCgYIKoZI
zj0EAwIDCQAwBgIBAQIBAQ==
-----END CERTIFICATE-----
"""
# The P-256 key whose scalar is 1, as an ECPrivateKey of RFC 5915.
_KEY = bytes.fromhex(f"30310201010420{1:064x}a00a06082a8648ce3d030107")

PLACEHOLDER = Certificate(
    certificate=_CERTIFICATE,
    ca_chain=(),
    serial_number="01",
    expire_time=datetime(2000, 1, 1, tzinfo=timezone.utc),
    lease=None,
    warnings=(),
    private_key=Secret(ssl.DER_cert_to_PEM_cert(_KEY).replace("CERTIFICATE", "EC PRIVATE KEY")),
)
