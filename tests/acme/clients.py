"""Runs the ACME clients that are commands: certbot and lego."""

import abc
import os
import subprocess
import uuid
from pathlib import Path

from cluster import TIMEOUT_S
from mount import DOMAIN, Binding, Certificate, Mount
from zone import API_URL, HOST

EMAIL = f"ops@{DOMAIN}"


class ClientFailed(AssertionError):
    """The client exited with an error. The message is its output."""


class Client(abc.ABC):
    """One installation with one account. A certificate is identified by its first name."""

    def __init__(self, mount: Mount, binding: Binding | None) -> None:
        self.mount, self.binding = mount, binding
        self.home = mount.home / uuid.uuid4().hex
        self.home.mkdir()

    @abc.abstractmethod
    def issue(self, *names: str, dns: bool = False) -> Certificate:
        """Registers if necessary, and obtains a certificate through http-01 or dns-01."""

    @abc.abstractmethod
    def renew(self, name: str) -> Certificate:
        """Renews a certificate from http-01 although it is not due."""

    @abc.abstractmethod
    def revoke(self, name: str) -> None:
        """Revokes a certificate with the account's key."""

    def _run(self, command: list[str | Path], **variables: str) -> str:
        result = subprocess.run(
            command,
            env={"PATH": os.environ["PATH"], "HOME": str(self.home), **variables},
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            timeout=2 * TIMEOUT_S,
        )
        if result.returncode != 0:
            raise ClientFailed(result.stdout)
        return result.stdout


class Certbot(Client):
    def issue(self, *names: str, dns: bool = False) -> Certificate:
        if dns:
            record = r'{\"fqdn\": \"_acme-challenge.$CERTBOT_DOMAIN\", \"value\": \"$CERTBOT_VALIDATION\"}'
            hook = f'curl -fsS -d "{record}" {API_URL}/present'
            options = ["--manual", "--preferred-challenges=dns", f"--manual-auth-hook={hook}"]
        else:
            options = ["--standalone", f"--http-01-address={HOST}"]
        if self.binding:
            options += [f"--eab-kid={self.binding.id}", f"--eab-hmac-key={self.binding.key}"]

        self.run("certonly", "--agree-tos", f"--email={EMAIL}", f"--domains={','.join(names)}", *options)
        return self.certificate(names[0])

    def renew(self, name: str) -> Certificate:
        self.renew_due("--force-renewal", f"--cert-name={name}")
        return self.certificate(name)

    def renew_due(self, *options: str) -> None:
        """Runs the command that certbot's timer runs."""
        self.run("renew", "--no-random-sleep-on-renew", *options)

    def revoke(self, name: str) -> None:
        self.run("revoke", f"--cert-name={name}", "--reason=superseded", "--no-delete-after-revoke")

    def revoke_with_key(self, certificate: Path, key: Path) -> None:
        """Revokes a certificate with its own key, which needs no account."""
        options = [f"--cert-path={certificate}", f"--key-path={key}", "--reason=keycompromise"]
        self.run("revoke", *options, "--no-delete-after-revoke")

    def certificate(self, name: str) -> Certificate:
        return Certificate((self.home / "live" / name.removeprefix("*.") / "cert.pem").read_text())

    def run(self, *arguments: str) -> str:
        options = [f"--{kind}-dir={self.home}" for kind in ("config", "work", "logs")]
        options += ["--non-interactive", "--no-eff-email", f"--server={self.mount.directory}"]
        command: list[str | Path] = [os.environ["TENURE_TEST_CERTBOT"], *arguments, *options]
        return self._run(command, REQUESTS_CA_BUNDLE=str(self.mount.cluster.ca_file))


class Lego(Client):
    HTTP = ("--http", f"--http.port={HOST}:80")

    def issue(self, *names: str, dns: bool = False) -> Certificate:
        options = ("--dns=httpreq", "--dns.disable-cp") if dns else self.HTTP
        self.run("--accept-tos", *(f"--domains={name}" for name in names), *options, "run")
        return self.certificate(names[0])

    def renew(self, name: str) -> Certificate:
        self.run(f"--domains={name}", *self.HTTP, "renew", "--days=365", "--no-random-sleep")
        return self.certificate(name)

    def revoke(self, name: str) -> None:
        self.run(f"--domains={name}", "revoke", "--keep")

    def certificate(self, name: str) -> Certificate:
        return Certificate((self.home / "certificates" / f"{name.replace('*', '_')}.crt").read_text())

    def run(self, *arguments: str) -> str:
        options = [f"--path={self.home}", f"--server={self.mount.directory}", f"--email={EMAIL}"]
        # If the directory requires bindings, lego wants these options even after it has registered.
        if self.binding:
            options += ["--eab", f"--kid={self.binding.id}", f"--hmac={self.binding.key}"]

        return self._run(
            ["lego", *options, *arguments],
            LEGO_CA_CERTIFICATES=str(self.mount.cluster.ca_file),
            HTTPREQ_ENDPOINT=API_URL,
            HTTPREQ_POLLING_INTERVAL="0",
        )
