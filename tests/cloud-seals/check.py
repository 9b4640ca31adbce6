"""Validates mock.py with google-cloud-kms and azure-keyvault-keys, and their credential libraries.

The vendors' clients must get tokens from the mock, use its keys, and understand its errors. This shows
that the mock speaks the protocols as they do; it cannot show how the real services behave.
"""

import json
import os
import socket
import ssl
import sys
import tempfile
import threading
import time
import unittest
from pathlib import Path
from typing import Any

import mock


def allow_only_loopback(event: str, arguments: tuple[Any, ...]) -> None:
    """Stops a client that falls back to a default address before it resolves or connects."""
    if event in ("socket.getaddrinfo", "socket.gethostbyname", "socket.connect", "socket.sendto"):
        host = arguments[0] if event.startswith("socket.get") else arguments[1][0]
        if host != "127.0.0.1":
            raise RuntimeError(f"a client tried to reach {host}")


def start_mock(directory: Path) -> tuple[mock.Cloud, str]:
    """Serves one cloud over TLS, and without TLS for the metadata services, whose host it returns."""
    certificate, key = directory / "tls.crt", directory / "tls.key"
    subject = ["-subj", "/CN=mock", "-addext", "subjectAltName=IP:127.0.0.1"]
    mock.openssl("req", "-x509", "-newkey", "rsa:2048", "-nodes", "-keyout", key, "-out", certificate, *subject)
    with socket.create_server(("127.0.0.1", 0)) as probe:
        port = probe.getsockname()[1]
    cloud = mock.Cloud(f"https://127.0.0.1:{port}", directory)
    secure, plain = mock.create_server(port, cloud), mock.create_server(0, cloud)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(certificate, key)
    secure.socket = context.wrap_socket(secure.socket, server_side=True)
    for server in (secure, plain):
        threading.Thread(target=server.serve_forever, daemon=True).start()
    return cloud, f"127.0.0.1:{plain.server_port}"


sys.addaudithook(allow_only_loopback)
TEMPORARY = tempfile.TemporaryDirectory(prefix="tenure-cloud-seals-")
DIRECTORY = Path(TEMPORARY.name)
CLOUD, METADATA_HOST = start_mock(DIRECTORY)
# The clients read some of these variables when they are imported.
os.environ |= {
    "GCE_METADATA_HOST": METADATA_HOST,
    "GCE_METADATA_IP": METADATA_HOST,
    "AZURE_POD_IDENTITY_AUTHORITY_HOST": f"http://{METADATA_HOST}",
    "REQUESTS_CA_BUNDLE": str(DIRECTORY / "tls.crt"),
}

from azure import identity  # noqa: E402
from azure.core.exceptions import ClientAuthenticationError, HttpResponseError  # noqa: E402
from azure.keyvault.keys import ApiVersion, KeyVaultKeyIdentifier  # noqa: E402
from azure.keyvault.keys.crypto import CryptographyClient, KeyWrapAlgorithm  # noqa: E402
from google.api_core import exceptions  # noqa: E402
from google.auth import compute_engine, identity_pool  # noqa: E402
from google.auth.transport import requests as google_requests  # noqa: E402
from google.cloud import kms  # noqa: E402
from google.oauth2 import credentials, service_account  # noqa: E402

KEY = kms.KeyManagementServiceClient.crypto_key_path("project-1", "global", "ring", "unseal")
# 32 zero bytes and their CRC32C, from RFC 3720.
SECRET, SECRET_CRC32C = bytes(32), 0x8A9136AA
OAEP = KeyWrapAlgorithm.rsa_oaep_256


def credentials_file(name: str) -> mock.Json:
    return json.loads((DIRECTORY / f"{name}.json").read_text())


class CloudTest(unittest.TestCase):
    def setUp(self) -> None:
        CLOUD.settings = {"primary": 1, "destroyed": [], "token_seconds": 3600}
        CLOUD.counts.clear()


class Google(CloudTest):
    def client(self, credential: Any = None) -> kms.KeyManagementServiceClient:
        credential = credential or compute_engine.Credentials(universe_domain="googleapis.com")
        options = {"api_endpoint": CLOUD.url}
        return kms.KeyManagementServiceClient(credentials=credential, transport="rest", client_options=options)

    def encrypt(self, client: kms.KeyManagementServiceClient, checksum: int = SECRET_CRC32C) -> Any:
        return client.encrypt({"name": KEY, "plaintext": SECRET, "plaintext_crc32c": checksum}, retry=None)

    def test_every_kind_of_credentials(self) -> None:
        scopes, user = sorted(mock.GOOGLE_SCOPES), credentials_file("user")
        del user["type"]
        account = service_account.Credentials.from_service_account_info(credentials_file("service-account"))
        kinds = {
            "gcp-metadata": None,
            "federated": identity_pool.Credentials.from_info(credentials_file("federated"), scopes=scopes),
            "impersonated": identity_pool.Credentials.from_info(credentials_file("impersonated"), scopes=scopes),
            "user": credentials.Credentials(None, **user),
        }
        # The KMS client would sign its own tokens with a service account's key, so fetch one first.
        account = account.with_scopes(scopes)
        account.refresh(google_requests.Request())
        kinds["service-account"] = credentials.Credentials(account.token)
        for kind, credential in kinds.items():
            with self.subTest(kind):
                self.encrypt(self.client(credential))
                self.assertEqual(CLOUD.counts[kind], 1)

    def test_checksums(self) -> None:
        client = self.client()
        encrypted = self.encrypt(client)
        self.assertTrue(encrypted.verified_plaintext_crc32c)
        request = {"name": KEY, "ciphertext": encrypted.ciphertext}
        decrypted = client.decrypt(request | {"ciphertext_crc32c": encrypted.ciphertext_crc32c})
        self.assertEqual((decrypted.plaintext, decrypted.plaintext_crc32c), (SECRET, SECRET_CRC32C))
        self.assertRaises(exceptions.BadRequest, self.encrypt, client, 1)

    def test_rotation_and_destruction(self) -> None:
        client = self.client()
        old = self.encrypt(client)
        CLOUD.settings["primary"] = 2
        names = [encrypted.name for encrypted in (old, self.encrypt(client))]
        versions = [client.parse_crypto_key_version_path(name)["crypto_key_version"] for name in names]
        self.assertEqual(versions, ["1", "2"])
        self.assertEqual(client.decrypt(name=KEY, ciphertext=old.ciphertext).plaintext, SECRET)
        CLOUD.settings["destroyed"] = ["gcp/unseal/1"]
        with self.assertRaisesRegex(exceptions.BadRequest, "destroyed"):
            client.decrypt(name=KEY, ciphertext=old.ciphertext)

    def test_faults(self) -> None:
        client = self.client()
        self.encrypt(client)
        CLOUD.tokens.clear()
        self.encrypt(client)
        self.assertEqual(CLOUD.counts["tokens"], 2)
        CLOUD.settings["throttle"] = 1
        self.assertRaises(exceptions.TooManyRequests, self.encrypt, client)
        CLOUD.settings["status"] = 503
        self.assertRaises(exceptions.ServiceUnavailable, self.encrypt, client)


class Azure(CloudTest):
    def client(self, key_id: str = "", credential: Any = None, **options: Any) -> CryptographyClient:
        return CryptographyClient(
            key_id or f"{CLOUD.url}/keys/unseal",
            credential or identity.ManagedIdentityCredential(),
            api_version=ApiVersion.V7_4,
            verify_challenge_resource=False,
            **options,
        )

    def secret_credential(self, secret: str) -> identity.ClientSecretCredential:
        options = {"authority": CLOUD.url, "disable_instance_discovery": True}
        return identity.ClientSecretCredential(mock.TENANT, mock.CLIENT, secret, **options)

    def test_every_kind_of_credentials(self) -> None:
        kinds = {
            "azure-metadata": identity.ManagedIdentityCredential(),
            "user-assigned": identity.ManagedIdentityCredential(client_id=mock.CLIENT),
            "client-secret": self.secret_credential(mock.CLIENT_SECRET),
            "workload-identity": identity.WorkloadIdentityCredential(
                tenant_id=mock.TENANT,
                client_id=mock.CLIENT,
                token_file_path=str(DIRECTORY / "subject-token"),
                authority=CLOUD.url,
            ),
        }
        for kind, credential in kinds.items():
            with self.subTest(kind):
                self.client(credential=credential).wrap_key(OAEP, SECRET)
                self.assertEqual(CLOUD.counts[kind], 1)
        with self.assertRaises(ClientAuthenticationError):
            self.secret_credential("wrong").get_token(f"{mock.VAULT_RESOURCE}/.default")

    def test_unwrapping_needs_the_version(self) -> None:
        key_ids: list[str] = []

        def record(response: Any) -> None:
            if response.http_response.status_code == 200:
                key_ids.append(json.loads(response.http_response.text())["kid"])

        wrapped = self.client().wrap_key(OAEP, SECRET, raw_response_hook=record).encrypted_key
        self.assertEqual(KeyVaultKeyIdentifier(key_ids[0]).version, f"{1:032x}")
        CLOUD.settings["primary"] = 2
        self.assertEqual(self.client(key_ids[0]).unwrap_key(OAEP, wrapped).key, SECRET)
        self.assertRaises(HttpResponseError, self.client().unwrap_key, OAEP, wrapped)
        CLOUD.settings["destroyed"] = ["azure/unseal/1"]
        self.assertRaisesRegex(HttpResponseError, "destroyed", self.client(key_ids[0]).unwrap_key, OAEP, wrapped)

    def test_faults(self) -> None:
        CLOUD.settings["throttle"], CLOUD.throttled_until = 1, 0.0
        started = time.monotonic()
        self.client().wrap_key(OAEP, SECRET)
        self.assertGreaterEqual(time.monotonic() - started, 1)
        self.assertEqual((CLOUD.counts["throttled"], CLOUD.counts["early"]), (1, 0))
        CLOUD.settings["status"] = 503
        with self.assertRaisesRegex(HttpResponseError, "injected failure"):
            self.client(retry_total=0).wrap_key(OAEP, SECRET)


if __name__ == "__main__":
    with TEMPORARY:
        unittest.main(buffer=True, verbosity=2)
