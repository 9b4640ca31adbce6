"""Runs the web servers that obtain their own certificates: Caddy and Traefik."""

import contextlib
import json
import os
import socket
import ssl
import uuid
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from clients import EMAIL
from cluster import TIMEOUT_S
from launcher import CheckFailed, Command, running, wait_for
from mount import Binding, Certificate, Mount
from zone import HOST

# tests/acme/run sets both in its `latest` mode.
LATEST_CADDY = os.environ.get("TENURE_TEST_CADDY", "")
TRAEFIK = os.environ.get("TENURE_TEST_TRAEFIK", "")


class WebServer:
    """One installation, whose storage outlives its process."""

    def __init__(self, mount: Mount, binding: Binding, *names: str) -> None:
        self.mount, self.binding, self.names = mount, binding, names
        self.home = mount.home / uuid.uuid4().hex
        self.home.mkdir()
        self.log = self.home / "log"

    def served(self, name: str, instead_of: Certificate | None = None, timeout: float = TIMEOUT_S) -> Certificate:
        """Waits until a TLS client that trusts only the mount's CA accepts the server. Returns the certificate."""
        context = ssl.create_default_context(cafile=self.mount.ca_file)

        def connect() -> Certificate | None:
            with (
                socket.create_connection((HOST, 443), TIMEOUT_S) as connection,
                context.wrap_socket(connection, server_hostname=name) as tls,
            ):
                certificate = Certificate(ssl.DER_cert_to_PEM_cert(tls.getpeercert(binary_form=True) or b""))
            return None if certificate == instead_of else certificate

        return wait_for(f"a new certificate for {name}", connect, timeout, retry_on=(OSError,))

    @contextlib.contextmanager
    def _running(self, command: Command, **variables: str) -> Iterator[None]:
        try:
            with running(command, self.log, {"HOME": str(self.home), "PATH": os.environ["PATH"], **variables}, _is_up):
                yield
        except CheckFailed as error:
            error.add_note(self.log.read_text()[-6000:])
            raise


def _is_up() -> bool:
    with socket.socket() as probe:
        return probe.connect_ex((HOST, 443)) == 0


class Caddy(WebServer):
    def running(self, renew_now: bool = False) -> contextlib.AbstractContextManager[None]:
        """Runs Caddy. With `renew_now`, it renews its stored certificates once."""
        issuer = {
            "module": "acme",
            "ca": self.mount.directory,
            "trusted_roots_pem_files": [str(self.mount.cluster.ca_file)],
            "external_account": {"key_id": self.binding.id, "mac_key": self.binding.key},
        }
        # Caddy signs names under `internal` itself, unless a policy lists them.
        policy = {"subjects": self.names, "issuers": [issuer], "renewal_window_ratio": int(renew_now)}
        automation: dict[str, Any] = {"policies": [policy]}
        if not renew_now:
            automation["renew_interval"] = "1s"

        site = {"listen": [":443"], "routes": [{"match": [{"host": self.names}]}]}
        apps = {
            "http": {"servers": {"site": site}},
            "tls": {"automation": automation},
            # By default, Caddy would add a CA of its own to the machine's trust store.
            "pki": {"certificate_authorities": {"local": {"install_trust": False}}},
        }
        config = self.home / "caddy.json"
        config.write_text(json.dumps({"admin": {"disabled": True}, "apps": apps}))
        return self._running([LATEST_CADDY or "caddy", "run", "--config", config])

    def files(self, name: str) -> tuple[Path, Path]:
        """Returns the stored certificate and its key."""
        [certificate] = self.home.rglob(f"{name}.crt")
        return certificate, certificate.with_suffix(".key")


class Traefik(WebServer):
    def running(self) -> contextlib.AbstractContextManager[None]:
        routers = self.home / "routers.yaml"
        router = {"rule": f"Host(`{self.names[0]}`)", "service": "noop@internal", "tls": {"certResolver": "tenure"}}
        routers.write_text(json.dumps({"http": {"routers": {"site": router}}}))

        resolver = {
            "caServer": self.mount.directory,
            "caCertificates": self.mount.cluster.ca_file,
            "certificatesDuration": 24,
            "eab.kid": self.binding.id,
            "eab.hmacEncoded": self.binding.key,
            "email": EMAIL,
            "httpChallenge.entryPoint": "web",
            "storage": self.home / "acme.json",
        }
        command = [TRAEFIK, "--global.checkNewVersion=false", "--log.level=INFO"]
        command += ["--entryPoints.web.address=:80", "--entryPoints.websecure.address=:443"]
        command += [f"--providers.file.filename={routers}"]
        command += [f"--certificatesResolvers.tenure.acme.{name}={value}" for name, value in resolver.items()]
        return self._running(command)
