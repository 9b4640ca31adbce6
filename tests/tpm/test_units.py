"""Checks the guide's unit files together with the packaged unit, using `systemd-analyze verify`."""

import os
import subprocess
import tempfile
import unittest
from pathlib import Path

import guide
from fixture import BINARY, ROOT
from launcher import TIMEOUT_SECONDS


class Units(unittest.TestCase):
    def setUp(self):
        self.directory = Path(self.enterContext(tempfile.TemporaryDirectory(prefix="tenure-tpm-")))
        (self.directory / "tenure.service.d").mkdir()

        unit = (ROOT / "deploy/systemd/tenure.service").read_text()
        (self.directory / "tenure.service").write_text(unit.replace("/usr/bin/tenure", str(BINARY)))

    def verify(self, drop_in, log_level="info"):
        """Returns the output for the unit with this drop-in. An invalid setting causes only a warning."""
        (self.directory / "tenure.service.d/override.conf").write_text(drop_in)
        done = subprocess.run(
            ["systemd-analyze", "verify", "--man=no", *self.directory.glob("*.service")],
            env={"PATH": os.environ["PATH"], "SYSTEMD_LOG_LEVEL": log_level},
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            timeout=TIMEOUT_SECONDS,
            check=False,
        )

        self.assertEqual(done.returncode, 0, done.stdout)
        return done.stdout

    def test_the_tpm_drop_in_is_valid_and_allows_the_device(self):
        self.assertEqual(self.verify(guide.TPM_DROP_IN), "")

        self.assertIn("DeviceAllow: /dev/tpmrm0", self.verify(guide.TPM_DROP_IN, "debug"))
        self.assertNotIn("DeviceAllow: /dev/tpmrm0", self.verify("", "debug"))

    def test_the_hsm_units_are_valid(self):
        (self.directory / guide.setting(guide.HSM_DROP_IN, "Requires")).write_text(guide.HSM_UNIT)

        self.assertEqual(self.verify(guide.HSM_DROP_IN), "")

    def test_a_misspelled_setting_is_reported(self):
        self.assertIn("LoadCredentialsEncrypted", self.verify(guide.TPM_DROP_IN.replace("Credential", "Credentials")))
