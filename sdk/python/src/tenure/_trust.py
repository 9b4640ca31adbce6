"""The CAs that a TLS source trusts, and for a spiffe mount, the identities that it denies."""

from __future__ import annotations

import math
import time
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import Any, NamedTuple

from ._errors import PermissionDeniedError, TenureError, UnavailableError
from ._x509 import PeerCertificate, parse_certificate


@dataclass(frozen=True)
class Trust:
    """The CA certificates of a mount, in PEM."""

    roots: tuple[str, ...]

    def problem_of(self, certificate: PeerCertificate) -> TenureError | None:
        """Returns why a certificate that passed a handshake is no longer trusted, if it is not."""
        return None


class Denial(NamedTuple):
    """Denies the identities with a sequence below `before`, until the Unix time `expires`."""

    before: float
    expires: float


@dataclass(frozen=True)
class TrustList(Trust):
    """A spiffe mount's bundle and denials, complete up to `sequence`."""

    sequence: int = 0
    key_ids: frozenset[bytes] = frozenset()
    # By SPIFFE ID or entity ID.
    denials: Mapping[str, Denial] = field(default_factory=dict, repr=False)

    def problem_of(self, certificate: PeerCertificate) -> TenureError | None:
        name, entity_id, sequence = certificate.uri, certificate.entity_id, certificate.sequence
        if not name or not entity_id or sequence is None:
            return identity_denied("the certificate has no SPIFFE ID, entity ID or sequence")
        for denial in (self.denials.get(name), self.denials.get(entity_id)):
            if denial and sequence < denial.before and time.time() <= denial.expires:
                return identity_denied(f"the identity {name} is denied")
        if certificate.authority_key_id not in self.key_ids:
            return UnavailableError(f"the issuer of {name} is no longer in the trust bundle")
        return None

    def denies_new_identities(self, name: str) -> bool:
        return name in self.denials and self.denials[name].before == math.inf


EMPTY_LIST = TrustList(())


def identity_denied(message: str, reason: str | None = "IDENTITY_DENIED") -> PermissionDeniedError:
    error = PermissionDeniedError(message)
    error.reason = reason
    return error


def read_list(read_since: Callable[[int], Mapping[str, Any]], known: TrustList) -> TrustList:
    """Returns `known` with all later pages applied. Raises a built-in error if one is malformed."""
    sequence, denials, has_more = known.sequence, dict(known.denials), True
    while has_more:
        page = read_since(sequence)
        previous, sequence, has_more = sequence, int(page["sequence"]), page["has_more"]
        if sequence < previous or (has_more and sequence == previous):
            raise ValueError("the sequence did not advance")
        for entry in page["denials"]:
            limits = (entry.get("before"), entry.get("expires"))
            denials[entry["id"]] = Denial(*(math.inf if n is None else int(n) for n in limits))

    now, roots = time.time(), tuple(page["x509_authorities"])
    key_ids = frozenset(parse_certificate(root.encode()).subject_key_id for root in roots)
    denials = {name: denial for name, denial in denials.items() if now <= denial.expires}
    return TrustList(roots, sequence, key_ids - {b""}, denials)
