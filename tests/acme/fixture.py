"""A base class for tests that share a three-node cluster. Each has its own mount and DNS zone."""

import atexit
import contextlib
import functools
import os
import tempfile
import unittest
from pathlib import Path

from cluster import Cluster, wait_until
from mount import DOMAIN, Certificate, Mount
from zone import Zone

NAME = f"app.{DOMAIN}"
OTHER_NAME = f"db.{DOMAIN}"
# All nodes append to this file in the cluster's directory.
AUDIT_LOG = "audit.log"


@functools.cache
def _cluster() -> Cluster:
    stack = contextlib.ExitStack()
    atexit.register(stack.close)
    cluster = Cluster(os.environ["TENURE_TEST_BINARY"], Path(stack.enter_context(tempfile.TemporaryDirectory())))
    stack.callback(cluster.stop)
    cluster.settings["audit"] = {"file": {"file": {"options": {"file_path": str(cluster.home / AUDIT_LOG)}}}}

    cluster.start()
    return cluster


class AcmeTest(unittest.TestCase):
    def setUp(self) -> None:
        self.cluster = _cluster()
        self.cluster.heal()
        self.zone = self.enterContext(Zone().running())
        self.mount = Mount(self.cluster)

    def fail_over(self) -> None:
        """Kills the active node, and waits until the clients' node serves requests again."""
        self.cluster.kill_active()
        self.wait_for_new_leader()

    def wait_for_new_leader(self) -> None:
        address, path = self.mount.directory.replace("directory", "new-nonce").split("/v1/")
        wait_until("the clients' node returns a nonce", lambda: self.cluster.status(address, path) == 204)

    def assert_valid(self, certificate: Certificate, *names: str) -> None:
        self.assertEqual(self.mount.status(certificate), "valid")
        self.assertEqual(certificate.names, set(names))

    def assert_issued_only(self, *certificates: Certificate) -> None:
        """Checks that these are distinct, and that the mount has issued no others."""
        self.assertCountEqual(self.mount.issued(), [certificate.serial for certificate in certificates])
