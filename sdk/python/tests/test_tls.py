"""Tests TLS settings, the pki engine and TLS sources against a real node."""

from __future__ import annotations

import os
import socket
import ssl
import subprocess
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from unittest import mock

from scripted import SEALED, ScriptedServer, ScriptedTest, secret
from support import TIMEOUT_S, create_ca, create_pki, eventually

import tenure

NAME = "orders.svc.internal"


def handshake(server: ssl.SSLContext, client: ssl.SSLContext) -> str:
    """Returns the issuer of the server's certificate, or "" if either side rejects the other."""

    def serve(plain: socket.socket) -> None:
        with server.wrap_socket(plain, server_side=True) as connection:
            connection.sendall(b"x")

    one, other = socket.socketpair()
    with ThreadPoolExecutor(1) as pool, other:
        pool.submit(serve, one)
        try:
            with client.wrap_socket(other, server_hostname=NAME) as connection:
                issuer = str((connection.getpeercert() or {})["issuer"])
                return issuer if connection.recv(1) else ""
        except OSError:
            return ""


class TlsTest(ScriptedTest):
    def setUp(self) -> None:
        self.root = self.enter(tenure.Client.from_env().with_timeout(TIMEOUT_S))
        self.directory = Path(self.enter(tempfile.TemporaryDirectory()))
        self.address, self.ca = os.environ["TENURE_ADDR"], Path(os.environ["TENURE_CACERT"])

    def file(self, name: str, content: bytes) -> Path:
        (self.directory / name).write_bytes(content)
        return self.directory / name

    def session(self) -> tenure.Session:
        return self.root.session(tenure.Token(os.environ["TENURE_TOKEN"]))

    def test_a_wrong_ca_or_name_is_reported_without_retries(self) -> None:
        create_pki(self.root, "other-ca")
        other = self.file("other", self.root.pki.at("other-ca").ca_certificates()[0].encode())
        # The test would not finish if the calls were retried until this limit.
        addresses, limit = [self.address, self.dead_address()], 100 * TIMEOUT_S
        for client in (
            tenure.Client(addresses, timeout=limit),
            tenure.Client(addresses, ca_cert=other, timeout=limit),
            tenure.Client(addresses, ca_cert=self.ca, tls_server_name="other", timeout=limit),
        ):
            with client, self.assertRaisesRegex(tenure.UntrustedServerError, "CA cert") as raised:
                self.assertRaises(tenure.UntrustedServerError, next, client.kv.watch("a"))
                client.kv.put("a", {"k": "v"})
            self.assertFalse(raised.exception.is_transient or raised.exception.maybe_applied)

    def test_one_untrusted_node_does_not_stop_a_failover(self) -> None:
        server = ScriptedServer(self, GetSecret=[[SEALED], [SEALED], [secret(1)]])
        self.assertEqual(self.client(self.address, server.address).kv.get("a").version, 1)

    def test_files_from_windows_work_and_damaged_ones_are_rejected(self) -> None:
        create_pki(self.root, "windows")
        issued = self.root.pki.at("windows").issue("orders", NAME)
        texts = {
            "ca_cert": f"{issued.ca_chain[0]}\n\ufeff{self.ca.read_text()}",
            "client_cert": issued.certificate,
            "client_key": issued.private_key.expose(),
        }

        def connect(encoding: str, **changes: str) -> tenure.Client:
            ca, certificate, key = (
                self.file(name, text.replace("\n", "\r\n").encode(encoding))
                for name, text in (texts | changes).items()
            )
            return tenure.Client(self.address, ca_cert=ca, client_cert=certificate, client_key=key)

        for encoding in ("utf-8-sig", "utf-16"):
            with connect(encoding) as client:
                status = client.with_timeout(TIMEOUT_S).read("sys/seal-status")
                self.assertFalse(status.data["sealed"])
        for name, text in texts.items():
            with self.assertRaisesRegex(tenure.ConfigError, name):
                connect("utf-8", **{name: text.replace("-----\nM", "-----\n!")})

    def test_pki(self) -> None:
        create_pki(self.root, "typed")
        pki = self.root.pki.at("typed")
        issued = pki.issue("orders", NAME, alt_names="b.svc.internal", ip_sans=["::1"], ttl=600)
        self.assertNotIn("BEGIN", repr(issued))
        self.assertEqual(issued.ca_chain, tuple(ca.strip() for ca in pki.ca_certificates()))
        key = self.file("key", issued.private_key.expose().encode())
        show = ["openssl", "x509", "-noout", "-ext", "subjectAltName"]
        names = subprocess.check_output(show, input=issued.certificate, text=True)
        self.assertRegex(names, "DNS:b.svc.internal.*IP Address")
        request = ["openssl", "req", "-new", "-key", str(key), "-subj", f"/CN={NAME}"]
        signed = pki.sign("orders", subprocess.check_output(request, text=True))
        self.assertGreater(signed.expire_time, issued.expire_time)
        pki.revoke(signed.serial_number)
        stored = self.root.read(f"typed/cert/{signed.serial_number}")
        self.assertTrue(stored.data["revocation_time"])
        self.assertRaises(tenure.InvalidArgumentError, pki.issue, "orders", "example.com")
        raw = self.root.read("typed/ca/pem").raw
        self.assertEqual(raw and raw.body.decode().strip(), issued.ca_chain[0])

    def test_a_tls_source_follows_the_cas_of_its_mount(self) -> None:
        self.enter(mock.patch("tenure._tls.TRUST_REFRESH_S", 0.1))
        for mount in ("mesh", "foreign"):
            create_pki(self.root, mount)
        # Revoking the lease forces a renewal.
        self.root.patch("mesh/roles/orders", {"generate_lease": True})
        session = self.session()
        source, peer = (session.tls_source("orders", NAME, mount="mesh") for _ in range(2))
        server = source.server_context()
        self.assertIn("first", handshake(server, peer.client_context()))

        foreign = session.tls_source("orders", NAME, mount="foreign")
        self.assertFalse(handshake(foreign.server_context(), peer.client_context()))
        roots = self.root.pki.at("mesh").ca_certificates()[0]
        anonymous, outsider = ssl.create_default_context(cadata=roots), foreign.client_context()
        outsider.load_verify_locations(cadata=roots)
        self.assertFalse(handshake(server, anonymous) or handshake(server, outsider))
        self.assertTrue(handshake(source.server_context(verify_clients=False), anonymous))

        create_ca(self.root, "mesh", "second")
        lease = source.certificates.current().lease
        assert lease is not None
        self.root.revoke_lease(lease.id)
        eventually(lambda: "second" in handshake(server, peer.client_context()))
        outdated = peer.client_context()
        self.root.delete("mesh/issuer/first")
        eventually(lambda: not handshake(server, outdated))
        self.assertTrue(handshake(server, source.client_context()))
        client = source.client_context()
        source.close()
        self.assertFalse(handshake(server, client))

    def test_a_certificate_is_replaced_when_its_issuer_is_deleted(self) -> None:
        self.enter(mock.patch("tenure._tls.TRUST_REFRESH_S", 0.1))
        create_pki(self.root, "leaked")
        source = self.session().tls_source("orders", NAME, mount="leaked")
        server = source.server_context()
        create_ca(self.root, "leaked", "second")
        eventually(lambda: len(source._trust.current().roots) == 2)
        self.assertIn("first", handshake(server, source.client_context()))

        self.root.delete("leaked/issuer/first")
        eventually(lambda: "second" in handshake(server, source.client_context()))
        self.assertEqual(len(self.root.list("leaked/certs").keys), 4, "two CAs and two leaves")

    def test_a_certificate_is_replaced_when_its_time_runs_out(self) -> None:
        create_pki(self.root, "renewed")
        session = self.session()
        with mock.patch("tenure._updaters._time_left", side_effect=[1, 3600]):
            handle = session.maintain_certificate("orders", NAME, mount="renewed")
            eventually(lambda: (handle.expires_in or 0) > 1)
        self.assertEqual(len(self.root.list("renewed/certs").keys), 3, "the CA and two leaves")
        clock = mock.Mock(monotonic=time.monotonic, time=lambda: time.time() + 7200)
        with mock.patch("tenure._updaters.time", clock), self.assertRaises(tenure.ConfigError):
            session.maintain_certificate("orders", NAME, mount="renewed")
