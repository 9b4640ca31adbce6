"""Tests how `from_env` treats a namespace."""

from __future__ import annotations

import os
import unittest
from unittest import mock

import tenure
import tenure.aio

VARIABLES = ("TENURE_NAMESPACE", "BAO_NAMESPACE", "VAULT_NAMESPACE")


class NamespaceTest(unittest.TestCase):
    def assert_accepted(self, **variables: str) -> None:
        with mock.patch.dict(os.environ, variables, TENURE_ADDR="http://127.0.0.1:1", clear=True):
            tenure.Client.from_env().close()

    def assert_rejected(self, name: str, /, **variables: str) -> None:
        message = f"^{name} .*only the root namespace; unset {name} or set TENURE_NAMESPACE=root$"

        with mock.patch.dict(os.environ, variables, TENURE_ADDR="http://127.0.0.1:1", clear=True):
            self.assertRaisesRegex(tenure.ConfigError, message, tenure.Client.from_env)
            self.assertRaisesRegex(tenure.ConfigError, message, tenure.aio.Client.from_env)

    def test_the_root_is_accepted(self) -> None:
        for name in VARIABLES:
            for value in ("", " ", "/", "root", "root/", "// root /", "\troot\r\n"):
                with self.subTest(name=name, value=value):
                    self.assert_accepted(**{name: value})

    def test_other_namespaces_are_rejected(self) -> None:
        for name in VARIABLES:
            for value in ("team", "Root", "root/team", "/\troot", "\u00a0root"):
                with self.subTest(name=name, value=value):
                    self.assert_rejected(name, **{name: value})

    def test_the_first_variable_that_is_not_empty_applies(self) -> None:
        self.assert_accepted(TENURE_NAMESPACE="root", BAO_NAMESPACE="a", VAULT_NAMESPACE="b")
        self.assert_accepted(BAO_NAMESPACE="/", VAULT_NAMESPACE="b")
        self.assert_rejected("TENURE_NAMESPACE", TENURE_NAMESPACE="a", VAULT_NAMESPACE="root")
        self.assert_rejected("VAULT_NAMESPACE", TENURE_NAMESPACE="", VAULT_NAMESPACE="b")

    def test_the_constructor_ignores_the_environment(self) -> None:
        with mock.patch.dict(os.environ, TENURE_NAMESPACE="team"):
            tenure.Client("http://127.0.0.1:1").close()
