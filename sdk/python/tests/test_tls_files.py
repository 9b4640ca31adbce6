"""Tests that a running client follows its TLS files, against scripted servers."""

from __future__ import annotations

import os
import subprocess
import tempfile
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any
from unittest import mock

import grpc
from scripted import ScriptedServer, ScriptedTest, Step, changes, secret
from support import TIMEOUT_S, eventually

import tenure


class TlsFilesTest(ScriptedTest):
    def setUp(self) -> None:
        self.directory = Path(self.enter(tempfile.TemporaryDirectory()))
        self.ca, self.pair = self.directory / "ca", self.directory / "pair"
        self.old, self.old_key = self.create("old")
        self.new, self.new_key = self.create("new")
        self.release = self.hang()

    def create(self, name: str) -> tuple[bytes, bytes]:
        """Returns a self-signed certificate and its key."""
        command = (
            "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes "
            f"-subj /CN={name} -addext subjectAltName=IP:127.0.0.1 -keyout key -out crt"
        )
        subprocess.run(command.split(), cwd=self.directory, check=True, capture_output=True)
        return (self.directory / "crt").read_bytes(), (self.directory / "key").read_bytes()

    def connect(self, client_cas: bytes | None = None, **files: Any) -> tenure.Client:
        """Returns a client of a server that has the new certificate."""
        tls = grpc.ssl_server_credentials([(self.new_key, self.new)], client_cas, bool(client_cas))
        watch: list[Step] = [changes("a", 1, True), self.release, changes("a", 2), self.hang()]
        self.server = ScriptedServer(self, 0, tls, GetSecret=[[secret(1)]], Watch=[watch])
        return self.enter(tenure.Client(self.server.address, timeout=TIMEOUT_S, **files))

    def test_a_ca_can_be_added_and_removed(self) -> None:
        self.ca.write_bytes(self.old)
        kv = self.connect(ca_cert=self.ca).kv
        self.assertRaises(tenure.UntrustedServerError, kv.get, "a")
        self.ca.write_bytes(self.old + self.new)
        watch = self.enter(kv.watch("a"))
        self.assertEqual(next(watch).revision, 1)
        self.assertEqual(kv.get("a").version, 1)
        self.ca.write_bytes(self.old)
        self.assertRaises(tenure.UntrustedServerError, kv.get, "a")
        self.release.set()
        self.assertEqual(next(watch).revision, 2, "an open stream keeps its connection")

    def test_the_system_file_and_a_relative_link_are_followed(self) -> None:
        (self.directory / "new").write_bytes(self.new)
        self.ca.write_bytes(self.old)
        link = self.directory / "link"
        link.symlink_to("ca")
        with mock.patch.dict(os.environ, SSL_CERT_FILE=str(link)):
            clients = [self.connect()]
        previous = Path.cwd()
        try:
            os.chdir(self.directory)
            clients.append(self.connect(ca_cert="link"))
        finally:
            os.chdir(previous)
        link.unlink()
        link.symlink_to("new")
        self.assertEqual([client.kv.get("a").version for client in clients], [1, 1])

    def test_an_invalid_file_is_reported_once_and_does_not_block_the_others(self) -> None:
        self.enter(mock.patch("tenure._tls_files._RELOAD_RETRY_S", 0))
        self.ca.write_bytes(self.old)
        self.pair.write_bytes(self.old + self.old_key)
        kv = self.connect(ca_cert=self.ca, client_cert=self.pair, client_key=self.pair).kv
        with self.assertLogs("tenure", "WARNING") as logs:
            self.pair.unlink()
            self.ca.write_bytes(self.new)
            kv.get("a")
            self.ca.write_bytes(self.new[:100])
            kv.get("a")
            kv.get("a")
        self.assertEqual(len(logs.output), 2, logs.output)
        self.assertEqual(len({call.peer() for call in self.server.calls}), 1)

    def test_content_instead_of_a_path_is_rejected(self) -> None:
        for content in (self.new, self.new.decode()):
            with self.assertRaisesRegex(tenure.ConfigError, "not its content"):
                self.connect(ca_cert=content)

    def test_a_rejected_client_certificate_is_replaced_during_a_call(self) -> None:
        self.ca.write_bytes(self.new)
        self.pair.write_bytes(self.old + self.old_key)
        files = {"ca_cert": self.ca, "client_cert": self.pair, "client_key": self.pair}
        client = self.connect(self.new, **files)
        transport = client._caller.transport
        failures = self.enter(mock.patch.object(transport, "fail_over", wraps=transport.fail_over))
        with ThreadPoolExecutor(1) as pool:
            read = pool.submit(client.kv.get, "a")
            eventually(lambda: failures.called)
            self.pair.write_bytes(self.new + self.new_key)
            self.assertEqual(read.result().version, 1)
