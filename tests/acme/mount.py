"""A pki mount in a namespace, whose ACME clients connect to a standby."""

import subprocess
import uuid
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from cluster import Cluster
from launcher import check

DOMAIN = "corp.internal"


def openssl(*arguments: str | Path, stdin: str = "") -> str:
    """Returns both output streams, whatever the exit status."""
    result = subprocess.run(["openssl", *arguments], input=stdin, capture_output=True, text=True)
    return result.stdout + result.stderr


@dataclass(frozen=True)
class Certificate:
    pem: str

    @property
    def serial(self) -> str:
        """The serial number in Tenure's format."""
        digits = openssl("x509", "-noout", "-serial", stdin=self.pem).removeprefix("serial=")
        return bytes.fromhex(digits).hex(":")

    @property
    def names(self) -> set[str]:
        _, names = openssl("x509", "-noout", "-ext", "subjectAltName", stdin=self.pem).splitlines()
        return {name.strip().removeprefix("DNS:") for name in names.split(",")}


@dataclass(frozen=True)
class Binding:
    id: str
    key: str


class Mount:
    """Has the default `eab_policy`. Its certificates name no OCSP responder and no CRL, so a client
    can learn of a revocation only through renewal information."""

    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        namespace = f"team-{uuid.uuid4().hex[:8]}"
        self._path = f"{namespace}/pki"
        self.home = cluster.home / namespace
        self.home.mkdir()
        self.ca_file = self.home / "ca.pem"

        cluster.call("POST", f"sys/namespaces/{namespace}")
        cluster.call("POST", f"{namespace}/sys/mounts/pki", type="pki")
        root = self.call("POST", "root/generate/internal", common_name="Corp", key_type="ec", ttl="720h")
        self.ca_file.write_text(root["certificate"])
        self.call(
            "POST",
            "roles/web",
            allowed_domains=DOMAIN,
            allow_subdomains=True,
            key_type="any",
            ttl="24h",
        )

        base_url = f"{cluster.active_last()[0]}/v1/{self._path}"
        self.configure(enabled=True, default_directory_policy="role:web", base_url=base_url)
        self.directory = f"{base_url}/acme/directory"

    def call(self, method: str, path: str, /, **fields: Any) -> Any:
        return self.cluster.call(method, f"{self._path}/{path}", **fields)

    def configure(self, **fields: Any) -> None:
        self.call("POST", "config/acme", **fields)

    def new_binding(self) -> Binding:
        binding = self.call("POST", "acme/new-eab")
        return Binding(binding["id"], binding["key"])

    def accounts(self) -> list[str]:
        return list(self.call("LIST", "acme/mgmt/account/keyid")["keys"])

    def issued(self) -> set[str]:
        """Returns the serial numbers of the certificates that were issued through ACME."""
        details = self.call("LIST", "certs/detailed")["key_info"]
        return {serial for serial, certificate in details.items() if "acme_account" in certificate}

    def status(self, certificate: Certificate) -> str:
        """Returns `valid` or `revoked`, as OpenSSL verifies a server's certificate against the CRL."""
        crl = self.home / "crl.pem"
        crl.write_bytes(self.cluster.call_raw("GET", f"{self._path}/crl/pem"))
        options: list[str | Path] = ["-CAfile", self.ca_file, "-crl_check", "-CRLfile", crl]
        output = openssl("verify", "-x509_strict", "-purpose", "sslserver", *options, stdin=certificate.pem)

        if output == "stdin: OK\n":
            return "valid"
        check("certificate revoked" in output, output)
        return "revoked"
