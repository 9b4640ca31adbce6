"""Calls of the pki engine."""

from __future__ import annotations

import math
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from datetime import datetime, timezone
from typing import Any

from ._caller import Caller
from ._calls import Calls
from ._convert import to_names
from ._credentials import Lease
from ._errors import ConfigError, NotFoundError, TenureError
from ._responses import Response
from ._runtime import blocking
from ._secret import Secret


@dataclass(frozen=True)
class SignedCertificate:
    """A certificate and its CA chain, in PEM. `lease` is set if the role has `generate_lease`."""

    certificate: str = field(repr=False)
    ca_chain: tuple[str, ...] = field(repr=False)
    serial_number: str
    expire_time: datetime
    lease: Lease | None
    warnings: tuple[str, ...]

    @property
    def full_chain(self) -> str:
        """The certificate followed by its CA chain, as a TLS server presents them."""
        return "".join(f"{pem.strip()}\n" for pem in (self.certificate, *self.ca_chain))


@dataclass(frozen=True)
class Certificate(SignedCertificate):
    """A certificate with its private key."""

    private_key: Secret


class AsyncPki:
    """The pki engine at one mount. The role decides which names a certificate needs and may have.

    `ttl` is in seconds, and defaults to the role's. For other fields, use `Client.write`.
    """

    def __init__(self, caller: Caller, mount: str = "pki") -> None:
        self._caller = caller
        self._generic = Calls(caller)
        self._mount = mount.strip("/") or "pki"

    def at(self, mount: str) -> AsyncPki:
        """Returns the engine at another mount."""
        return AsyncPki(self._caller, mount)

    async def issue(
        self,
        role: str,
        common_name: str = "",
        *,
        alt_names: Iterable[str] = (),
        ip_sans: Iterable[str] = (),
        uri_sans: Iterable[str] = (),
        ttl: float | None = None,
    ) -> Certificate:
        """Issues a certificate with a new private key."""
        fields = _request(common_name, alt_names, ip_sans, uri_sans, ttl)
        response = await self._generic.write(self._role_path("issue", role), fields)
        key = Secret(self._field(response, "private_key"))
        return Certificate(**vars(self._signed(response)), private_key=key)

    async def sign(
        self,
        role: str,
        csr: str,
        common_name: str = "",
        *,
        alt_names: Iterable[str] = (),
        ip_sans: Iterable[str] = (),
        uri_sans: Iterable[str] = (),
        ttl: float | None = None,
    ) -> SignedCertificate:
        """Issues a certificate for a PEM certificate signing request."""
        fields = {"csr": csr, **_request(common_name, alt_names, ip_sans, uri_sans, ttl)}
        return self._signed(await self._generic.write(self._role_path("sign", role), fields))

    async def revoke(self, serial_number: str) -> None:
        """Revokes a certificate."""
        await self._generic.write(f"{self._mount}/revoke", {"serial_number": serial_number})

    async def ca_certificates(self) -> tuple[str, ...]:
        """Returns the PEM certificates of the issuers whose key the mount has. Needs no token.

        An imported root is left out, because it also vouches for its other intermediates.
        """
        try:
            issuers = await self._generic.list(f"{self._mount}/issuers")
        except NotFoundError as error:
            error.message = f"{self._mount} has no CA, or is not a pki mount: {error.message}"
            raise
        found = []
        for issuer in issuers.keys:
            if not issuers.key_info.get(issuer, {}).get("key_id"):
                continue
            try:
                response = await self._generic.read(f"{self._mount}/issuer/{issuer}/json")
            except NotFoundError:
                # It was deleted after the list.
                continue
            found.append(self._field(response, "certificate"))
        return tuple(found)

    def _role_path(self, operation: str, role: str) -> str:
        if not role:
            raise ConfigError(f"the role is empty: specify a role of the mount {self._mount}")
        return f"{self._mount}/{operation}/{role}"

    def _signed(self, response: Response) -> SignedCertificate:
        return SignedCertificate(
            certificate=self._field(response, "certificate"),
            ca_chain=tuple(response.data.get("ca_chain") or ()),
            serial_number=self._field(response, "serial_number"),
            expire_time=datetime.fromtimestamp(self._field(response, "expiration"), timezone.utc),
            lease=response.lease,
            warnings=response.warnings,
        )

    def _field(self, response: Response, name: str) -> Any:
        if name not in response.data:
            raise TenureError(f"the response has no {name}: is {self._mount} a pki mount?")
        return response.data[name]


class Pki:
    __doc__ = AsyncPki.__doc__

    def __init__(self, caller: Caller, mount: str = "pki") -> None:
        self._caller = caller
        self._calls = AsyncPki(caller, mount)

    def at(self, mount: str) -> Pki:
        """Returns the engine at another mount."""
        return Pki(self._caller, mount)

    issue = blocking(AsyncPki.issue)
    sign = blocking(AsyncPki.sign)
    revoke = blocking(AsyncPki.revoke)
    ca_certificates = blocking(AsyncPki.ca_certificates)


def _request(
    common_name: str,
    alt_names: Iterable[str],
    ip_sans: Iterable[str],
    uri_sans: Iterable[str],
    ttl: float | None,
) -> Mapping[str, object]:
    if ttl is not None and not 0 < ttl < math.inf:
        raise ConfigError("ttl must be a positive number of seconds")
    fields = {
        "common_name": common_name,
        "alt_names": to_names(alt_names),
        "ip_sans": to_names(ip_sans),
        "uri_sans": to_names(uri_sans),
        "ttl": ttl and math.ceil(ttl),
    }
    return {name: value for name, value in fields.items() if value}
