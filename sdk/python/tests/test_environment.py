"""Tests how `from_env` treats a namespace."""

from __future__ import annotations

import os
import unittest
from unittest import mock

import tenure

VARIABLES = ("TENURE_NAMESPACE", "BAO_NAMESPACE", "VAULT_NAMESPACE")


def selected(namespace: str | None = None, **variables: str) -> str:
    with (
        mock.patch.dict(os.environ, variables, TENURE_ADDR="http://127.0.0.1:1", clear=True),
        tenure.Client.from_env(namespace=namespace) as client,
    ):
        return client.namespace


class NamespaceTest(unittest.TestCase):
    def test_the_root_has_several_spellings(self) -> None:
        for value in ("", " ", "/", "root", "root/", "// root /", "\troot\r\n"):
            with self.subTest(value=value):
                self.assertEqual(selected(VAULT_NAMESPACE=value), "")

    def test_paths_are_normalized(self) -> None:
        for path in ("a", "Shop/e.u-_1", "a" * 64, "a/b/c/d/e/f/g/h"):
            with self.subTest(path=path):
                self.assertEqual(selected(path), f"{path}/")
                self.assertEqual(selected(f"/{path}/"), f"{path}/")

    def test_the_error_for_an_invalid_path_names_its_variable(self) -> None:
        malformed = ("a//b", "a/..", "a.", "a b", "a\n", "é", "/\troot", "a" * 65, "a/" * 9)
        for name in VARIABLES:
            for value in (*malformed, "Root", "root/team", "a/sys"):
                with self.subTest(value=value), self.assertRaisesRegex(tenure.ConfigError, name):
                    selected(**{name: value})

    def test_the_first_variable_that_is_not_empty_applies(self) -> None:
        self.assertEqual(selected(TENURE_NAMESPACE="root", BAO_NAMESPACE="a"), "")
        self.assertEqual(selected(BAO_NAMESPACE="a", VAULT_NAMESPACE="b"), "a/")
        self.assertEqual(selected(TENURE_NAMESPACE="", VAULT_NAMESPACE="b"), "b/")

    def test_the_argument_overrides_the_variables(self) -> None:
        self.assertEqual(selected("a", TENURE_NAMESPACE=".."), "a/")
        self.assertEqual(selected("", TENURE_NAMESPACE="b"), "")

    def test_the_constructor_ignores_the_environment(self) -> None:
        with (
            mock.patch.dict(os.environ, TENURE_NAMESPACE="team"),
            tenure.Client("http://127.0.0.1:1") as client,
        ):
            self.assertEqual(client.namespace, "")
