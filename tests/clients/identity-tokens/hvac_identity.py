"""Runs hvac's own identity tests, unchanged. Fails unless Tenure passes each one that Vault passes.

Usage: hvac_identity.py TENURE_BINARY VAULT_BINARY HVAC_SOURCE
"""

import importlib
import sys
import unittest
from pathlib import Path
from unittest import mock

from hvac_suite import ServerManager


def passing(binary: str) -> set[str]:
    """Returns the names of the tests that pass. A skipped test does not."""
    ServerManager.binary = binary
    module = importlib.import_module("tests.integration_tests.api.secrets_engines.test_identity")
    tests = list(unittest.defaultTestLoader.loadTestsFromTestCase(module.TestIdentity))
    result = unittest.TestSuite(tests).run(unittest.TestResult())
    others = {str(test): why for test, why in [*result.failures, *result.errors, *result.skipped]}
    passed = set(map(str, tests)).difference(others) if result.testsRun else set()
    print(f"hvac on {Path(binary).name}: {len(passed)} of {len(tests)} passed, {len(result.skipped)} skipped")
    for name, why in others.items():
        print(f"  {name.split()[0]}: {why.strip().splitlines()[-1][:250]}")
    return passed


def main(tenure: str, vault: str, source: str) -> None:
    sys.path.insert(0, source)
    sys.modules["tests.utils.server_manager"] = mock.Mock(ServerManager=ServerManager)
    importlib.import_module("tests.utils").get_vault_version_string.cache = "2.0.1"
    on_vault, on_tenure = passing(vault), passing(tenure)
    sys.exit(not on_vault or not on_vault <= on_tenure)


if __name__ == "__main__":
    main(*sys.argv[1:])
