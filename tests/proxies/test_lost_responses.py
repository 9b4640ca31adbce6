"""A write whose node fails behind a proxy is sent once, and its outcome is reported as unknown."""

import json

from fixture import SDKS, ProxyTest
from proxy import from_guide
from relay import MARKER, relay

# Writes to this path accept no request ID.
PATH = "sys/policies/acl/lost"


class LostResponses(ProxyTest):
    @classmethod
    def setUpClass(cls) -> None:
        cls.start_cluster(1, {})

    def setUp(self) -> None:
        self.relay = self.enterContext(relay(self.cluster))
        self.proxies = {
            name: self.enterContext(from_guide(name, self.cluster.home, [self.relay.url] * 3))
            for name in ("HAProxy", "nginx")
        }

    def test_http(self) -> None:
        requests = [
            ("PUT", PATH, json.dumps({"policy": MARKER})),
            ("GET", f"database/creds/{MARKER}", None),
        ]

        for name, url in self.proxies.items():
            for method, path, body in requests:
                with self.subTest(name, method=method):
                    self.relay.lost.clear()

                    status, _ = self.request(self.https(url), method, path, body)

                    self.assertEqual(status, 502)
                    self.assertEqual(len(self.relay.lost), 1)

    def test_sdks(self) -> None:
        for sdk in SDKS:
            driver = self.driver(sdk)
            for name, url in self.proxies.items():
                with self.subTest(name, sdk=sdk):
                    self.relay.lost.clear()
                    self.connect(driver, url)
                    # A proxy treats the failure of a reused connection differently.
                    for _ in range(4):
                        driver.call("kv_put", path="app", data={"key": "abc"})

                    error = driver.error("write", path=PATH, data={"policy": MARKER})

                    self.assertEqual(len(self.relay.lost), 1, error)
                    self.assertTrue(error.maybe_applied, error)

    def test_cli(self) -> None:
        for name, url in self.proxies.items():
            with self.subTest(name):
                self.relay.lost.clear()

                result = self.try_cli(url, "write", PATH, f"policy={MARKER}")

                self.assertEqual(len(self.relay.lost), 1, result.stderr)
                self.assertIn("may have", result.stderr)
