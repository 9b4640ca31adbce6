"""Runs hvac's own LDAP integration tests on Vault and on Tenure.

Usage: hvac_suite.py HVAC_SOURCE VAULT TENURE. The tests are unchanged; only the server that they
start is replaced by a development server."""

import contextlib
import importlib
import sys
import tempfile
import types
import unittest
from pathlib import Path

import hvac
from launcher import ROOT_TOKEN, dev_server

# It sets tls_max_version to TLS 1.1, and has a groupfilter that is not a valid filter.
EXPECTED_FAILURES = {"test_configure_6_update_config_with_non_defaults"}


class ServerManager:
    """Replaces hvac's class of this name."""

    binary = ""
    root_token = ROOT_TOKEN

    def __init__(self, **_: object) -> None:
        self.stack = contextlib.ExitStack()

    def start(self) -> None:
        home = Path(self.stack.enter_context(tempfile.TemporaryDirectory()))
        server = self.stack.enter_context(dev_server(self.binary, home))
        self.client = hvac.Client(url=server.address, token=ROOT_TOKEN)

    def initialize(self) -> None:
        """A development server is initialized and unsealed."""

    unseal = initialize

    def stop(self) -> None:
        self.stack.close()


def run(binary: str) -> set[str]:
    """Returns the names of the tests that pass."""
    ServerManager.binary = binary
    case = importlib.import_module("tests.integration_tests.api.auth_methods.test_ldap").TestLdap
    names, result = unittest.defaultTestLoader.getTestCaseNames(case), unittest.TestResult()
    unittest.TestSuite(map(case, names)).run(result)
    others = {test.id().rpartition(".")[2]: why for test, why in result.failures + result.errors + result.skipped}
    passed = set(names).difference(others) if result.testsRun else set()
    print(f"hvac on {Path(binary).name}: {len(passed)} of {len(names)} passed, {len(result.skipped)} skipped")
    for name, why in others.items():
        print(f"  {name}: {why.strip().splitlines()[-1][:200]}")
    return passed


def main() -> None:
    source, vault, tenure = sys.argv[1:]
    sys.path.insert(0, source)
    manager = types.ModuleType("tests.utils.server_manager")
    vars(manager)["ServerManager"] = ServerManager
    sys.modules[manager.__name__] = manager
    importlib.import_module("tests.utils").get_vault_version_string.cache = "2.0.1"
    on_vault, on_tenure = run(vault), run(tenure)
    sys.exit(not on_vault or on_vault - on_tenure != EXPECTED_FAILURES)


if __name__ == "__main__":
    main()
