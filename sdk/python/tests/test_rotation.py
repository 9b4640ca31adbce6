"""Tests logins by certificate and by JWT against a real node, with files that are rotated."""

from __future__ import annotations

import base64
import json
import os
import shutil
import subprocess
import tempfile
import time
import unittest
from pathlib import Path

from support import TIMEOUT_S, eventually

import tenure


def encode(data: bytes) -> str:
    return base64.urlsafe_b64encode(data).decode().rstrip("=")


class RotationTest(unittest.TestCase):
    def setUp(self) -> None:
        self.root = tenure.Client.from_env().with_timeout(TIMEOUT_S)
        self.addCleanup(self.root.close)
        self.directory = Path(tempfile.mkdtemp())
        self.addCleanup(shutil.rmtree, self.directory)

    def openssl(self, arguments: str) -> bytes:
        command = ["openssl", *arguments.split()]
        return subprocess.run(command, cwd=self.directory, check=True, capture_output=True).stdout

    def install(self, name: str, *suffixes: str) -> None:
        for suffix in suffixes:
            shutil.copy(self.directory / f"{name}.{suffix}", self.directory / f"current.{suffix}")

    def check_rotation(self, session: tenure.Session, *suffixes: str) -> None:
        client = session.client
        self.install("search", *suffixes)
        self.assertEqual(client.renew_self().metadata["common_name"], "orders")
        client.revoke_self()
        eventually(lambda: client.lookup_self().metadata["common_name"] == "search")
        client.renew_self()

    def test_cert(self) -> None:
        self.root.write("sys/auth/cert", {"type": "cert"})
        for name in ("orders", "search"):
            self.openssl(
                "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes "
                f"-subj /CN={name} -keyout {name}.key -out {name}.crt"
            )
            certificate = (self.directory / f"{name}.crt").read_text()
            self.root.write(f"auth/cert/certs/{name}", {"certificate": certificate})
        self.install("orders", "crt", "key")
        with tenure.Client(
            os.environ["TENURE_ADDR"],
            ca_cert=os.environ["TENURE_CACERT"],
            client_cert=self.directory / "current.crt",
            client_key=self.directory / "current.key",
            timeout=TIMEOUT_S,
        ) as client:
            session = client.session(tenure.Cert())
            # Midway through a rotation, the connections keep their certificate.
            self.install("search", "crt")
            with self.assertRaisesRegex(tenure.ConfigError, "does not match"):
                client.login(tenure.Cert())
            self.check_rotation(session, "crt", "key")
        with self.assertRaisesRegex(tenure.ConfigError, "client_cert"):
            self.root.login(tenure.Cert())

    def test_jwt(self) -> None:
        self.openssl("genpkey -algorithm ed25519 -out issuer.key")
        public_key = self.openssl("pkey -in issuer.key -pubout").decode()
        self.root.write("sys/auth/jwt", {"type": "jwt"})
        config = {"jwt_validation_pubkeys": [public_key], "jwt_supported_algs": "EdDSA"}
        self.root.write("auth/jwt/config", config)
        role = {"role_type": "jwt", "user_claim": "sub", "bound_audiences": "tenure"}
        self.root.write("auth/jwt/role/app", {**role, "claim_mappings": {"sub": "common_name"}})
        for name in ("orders", "search"):
            now = int(time.time())
            claims = {"sub": name, "aud": "tenure", "iat": now, "exp": now + 3600}
            parts = (json.dumps(part).encode() for part in ({"alg": "EdDSA"}, claims))
            signed = ".".join(map(encode, parts))
            (self.directory / "signed").write_text(signed)
            signature = self.openssl("pkeyutl -sign -rawin -inkey issuer.key -in signed")
            (self.directory / f"{name}.jwt").write_text(f"{signed}.{encode(signature)}\n")
        self.install("orders", "jwt")
        file = self.directory / "current.jwt"
        self.root.login(tenure.Jwt("app", token=file.read_text()))
        self.check_rotation(self.root.session(tenure.Jwt("app", token_file=file)), "jwt")
