"""A base class for tests that reach a cluster through a proxy with each kind of client."""

import functools
import http.client
import os
import ssl
import subprocess
import tempfile
import unittest
import uuid
from pathlib import Path
from typing import Any

from cluster import TIMEOUT_S, Cluster
from driver import Driver
from launcher import spawn
from sdks import DRIVERS

BINARY = os.environ["TENURE_TEST_BINARY"]
SDKS = ("go", "python")


@functools.cache
def _driver_command(sdk: str) -> list[str]:
    return DRIVERS[sdk]()


class ProxyTest(unittest.TestCase):
    cluster: Cluster

    @classmethod
    def start_cluster(cls, size: int, listener: dict[str, str], ui: bool = False) -> None:
        """Starts the cluster that the tests of the class share, with kv at `secret`."""
        home = Path(cls.enterClassContext(tempfile.TemporaryDirectory()))
        cls.cluster = Cluster(BINARY, home, size)
        cls.cluster.settings, cls.cluster.listener_settings = {"ui": ui}, listener
        cls.addClassCleanup(cls.cluster.stop)

        cls.cluster.start()
        cls.cluster.call("POST", "sys/mounts/secret", type="kv", options={"version": "2"})

    def new_path(self) -> Path:
        return self.cluster.home / uuid.uuid4().hex

    def version(self, name: str) -> int:
        """Returns the current version of a secret, without a proxy."""
        return int(self.cluster.call("GET", f"secret/metadata/{name}")["current_version"])

    def driver(self, sdk: str) -> Driver:
        driver = Driver(_driver_command(sdk), self.new_path())
        self.addCleanup(driver.kill)
        return driver

    def connect(self, driver: Driver, *urls: str, token: str = "") -> Driver:
        token, ca_file = token or self.cluster.root_token, str(self.cluster.ca_file)
        driver.call("connect", addresses=urls, ca_file=ca_file, timeout=TIMEOUT_S, token=token)
        return driver

    def https(self, url: str) -> http.client.HTTPSConnection:
        """Returns an HTTP/1.1 client that never retries."""
        connection = http.client.HTTPSConnection(
            url.removeprefix("https://"),
            timeout=TIMEOUT_S,
            context=ssl.create_default_context(cafile=self.cluster.ca_file),
        )
        self.addCleanup(connection.close)
        return connection

    def request(
        self, connection: http.client.HTTPConnection, method: str, path: str, body: Any = None
    ) -> tuple[int, bytes]:
        """Returns the status and the body. The status is 0 if the connection failed."""
        try:
            headers = {"X-Vault-Token": self.cluster.root_token}
            connection.request(method, f"/v1/{path}", body, headers)
            response = connection.getresponse()
            return response.status, response.read()
        except (OSError, http.client.HTTPException):
            connection.close()
            return 0, b""

    def try_cli(self, url: str, *arguments: str) -> subprocess.CompletedProcess[str]:
        return subprocess.run(
            [BINARY, *arguments],
            env=self._environment(url),
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            timeout=2 * TIMEOUT_S,
        )

    def cli(self, url: str, *arguments: str) -> str:
        """Returns the output of a command that must succeed."""
        result = self.try_cli(url, *arguments)
        self.assertEqual(result.returncode, 0, result.stderr)
        return result.stdout.strip()

    def spawn_cli(self, url: str, *arguments: str) -> Path:
        """Runs a command until the end of the test, and returns the file with its output."""
        log = self.new_path()
        process = self.enterContext(spawn([BINARY, *arguments], log, self._environment(url)))
        self.addCleanup(process.kill)
        return log

    def _environment(self, url: str) -> dict[str, str]:
        return {
            "HOME": str(self.cluster.home),
            "PATH": os.environ["PATH"],
            "TENURE_ADDR": url,
            "TENURE_CACERT": str(self.cluster.ca_file),
            "TENURE_TOKEN": self.cluster.root_token,
            "TENURE_CLIENT_TIMEOUT": f"{TIMEOUT_S:g}s",
        }
