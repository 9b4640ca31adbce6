"""Tests that no certificate of a PEM file is skipped."""

import tempfile
import unittest
from pathlib import Path

import tenure
from tenure._files import read_pem

VALID = "-----BEGIN CERTIFICATE-----\nMAEB\n-----END CERTIFICATE-----"


def read(text: str) -> str:
    with tempfile.TemporaryDirectory() as directory:
        path = Path(directory, "ca.pem")
        path.write_bytes(text.encode())
        return read_pem(path, "CERTIFICATE").decode()


class PemTest(unittest.TestCase):
    def test_every_certificate_of_a_joined_file_is_read(self) -> None:
        commented = "\n# " + VALID.replace("\n", "\n# ") + "\n"
        for separator in ("", "\r\n\ufeff", "\n  ", commented):
            self.assertEqual(read(VALID + separator + VALID), f"{VALID}\n{VALID}\n")

    def test_an_incomplete_certificate_is_reported(self) -> None:
        for marker in ("-----BEGIN", "-----END"):
            with self.assertRaisesRegex(tenure.ConfigError, "ca.pem has an incomplete"):
                read(VALID.replace(marker, marker[1:]) + "\n" + VALID)
