"""The Go and Python SDKs behind proxies that do not carry HTTP/2 end to end."""

import time

from cluster import TIMEOUT_S
from driver import CallError, Driver
from fixture import SDKS, ProxyTest
from proxy import with_defaults


class Sdks(ProxyTest):
    proxies: dict[str, str]

    @classmethod
    def setUpClass(cls) -> None:
        cls.start_cluster(1, {})
        cls.cluster.call("PUT", "secret/data/app", data={"key": "abc"})
        cls.proxies = cls.enterClassContext(with_defaults(cls.cluster))

    def test_errors_name_the_proxy_and_http2(self) -> None:
        for sdk in (*SDKS, "python-aio"):
            driver = self.driver(sdk)
            for name, url in self.proxies.items():
                with self.subTest(name, sdk=sdk):
                    start = time.monotonic()
                    self.check_operations(self.connect(driver, url))

                    self.assertLess(time.monotonic() - start, TIMEOUT_S / 2)
                    self.assertEqual(self.version("app"), 1)

    def check_operations(self, driver: Driver) -> None:
        self.check_error(driver.error("kv_put", path="app", data={"key": "new"}))
        self.check_error(driver.error("kv_get", path="app"))
        self.check_error(driver.error("login", role_id="role", secret_id="secret"))
        self.check_error(driver.error("write", path="auth/token/renew-self", data={}))

        driver.call("watch", path="app")
        self.check_error(driver.error("next"))

    def check_error(self, error: CallError) -> None:
        self.assertIn("proxy", error.message)
        self.assertIn("HTTP/2", error.message)
        self.assertFalse(error.is_transient, error)
        self.assertIs(error.maybe_applied, False, error)

    def test_another_address_is_used(self) -> None:
        for sdk in SDKS:
            with self.subTest(sdk):
                urls = [*self.proxies.values(), *self.cluster.addresses]
                driver = self.connect(self.driver(sdk), *urls)

                result = driver.call("kv_put", path=sdk, data={"key": "abc"})

                self.assertEqual(result["version"], 1)
