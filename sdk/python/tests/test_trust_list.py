"""Tests the rules of a trust list, and how a source reads it."""

from __future__ import annotations

import dataclasses
import time
import unittest
from typing import Any
from unittest import mock

import tenure
from tenure._limited_log import LimitedLog
from tenure._trust import EMPTY_LIST, TrustList, read_list
from tenure._watch import KvChanges
from tenure._workload import ListUpdater
from tenure._x509 import PeerCertificate

NAME = "spiffe://example.org/orders"
PEER = PeerCertificate(
    expires_at=0,
    alt_names=frozenset(),
    serial_number="01",
    subject_key_id=b"",
    uri=NAME,
    entity_id="entity",
    sequence=5,
    authority_key_id=b"ca",
)


def page(sequence: int, *denials: Any, has_more: bool = False) -> dict[str, Any]:
    return {"sequence": sequence, "has_more": has_more, "x509_authorities": [], "denials": denials}


def list_of(*denials: Any) -> TrustList:
    found = read_list(lambda _: page(9, *denials), EMPTY_LIST)
    return dataclasses.replace(found, key_ids=frozenset([b"ca"]))


class RulesTest(unittest.TestCase):
    def test_an_entry_denies_the_identities_before_its_sequence(self) -> None:
        for name in (NAME, "entity"):
            for denials, is_denied in (
                ([{"id": name}], True),
                ([{"id": f"{name}/a"}], False),
                ([{"id": name, "before": 6, "expires": time.time() + 600}], True),
                ([{"id": name, "before": 6, "expires": 1}], False),
                ([{"id": name, "before": 5}], False),
                ([{"id": name}, {"id": name, "before": 0}], False),
            ):
                problem = list_of(*denials).problem_of(PEER)
                self.assertEqual(problem is not None, is_denied, denials)

    def test_an_incomplete_identity_is_denied(self) -> None:
        changes: list[Any] = [{"uri": ""}, {"entity_id": ""}, {"sequence": None}]
        for change in changes:
            problem = list_of().problem_of(dataclasses.replace(PEER, **change))
            self.assertIsInstance(problem, tenure.PermissionDeniedError)


class ReadTest(unittest.TestCase):
    def setUp(self) -> None:
        self.updater = ListUpdater(mock.Mock(), "spiffe", mock.Mock())

    def read(self, *pages: Any) -> list[int]:
        """Serves pages or errors, and returns the `since` of each request."""
        client = mock.Mock()
        client.read.side_effect = [
            p if isinstance(p, Exception) else mock.Mock(data=p) for p in pages
        ]
        self.updater.read(client)
        return [request.args[1]["since"] for request in client.read.call_args_list]

    def denied(self) -> set[str]:
        assert isinstance(self.updater.value, TrustList)
        return set(self.updater.value.denials)

    def test_changes_are_added_and_a_restarted_watch_replaces_the_list(self) -> None:
        self.assertEqual(self.read(page(1, {"id": "a"}, has_more=True), page(2)), [0, 1])
        self.assertEqual(self.read(page(3, {"id": "b"})), [2])
        self.assertEqual(self.denied(), {"a", "b"})
        self.updater._on_watch(KvChanges((), 1, is_state=True))
        self.assertEqual(self.read(page(4, {"id": "c"})), [0])
        self.assertEqual(self.denied(), {"c"})

    def test_a_failed_read_keeps_the_last_complete_list(self) -> None:
        self.read(page(1, {"id": "a"}))
        for failure in (
            tenure.UnavailableError("sealed"),
            {},
            page(2, has_more=True),
            page(1),
            page(3, {"id": "b", "before": "x"}),
            {**page(3), "x509_authorities": ["x"]},
        ):
            first = page(2, {"id": "b"}, has_more=True)
            self.assertRaises(tenure.TenureError, self.read, first, failure)
            self.assertEqual(self.denied(), {"a"})
        self.assertEqual(self.read(page(3)), [0])


class LimitedLogTest(unittest.TestCase):
    def test_warnings_are_limited_for_a_minute(self) -> None:
        log, error = LimitedLog(), tenure.TenureError("rejected")
        with self.assertLogs("tenure", "WARNING") as logs:
            for index in range(100):
                error.request_id = str(index)
                log.warning("failed to log in", error)
            self.assertEqual(len(logs.output), 1)
            for index in range(100):
                log.warning(f"rejected client {index}", "denied")
            self.assertEqual(len(logs.output), 20)
            with mock.patch("tenure._limited_log.time") as clock:
                clock.monotonic.return_value = time.monotonic() + 61
                log.warning("failed to log in", error)
            self.assertEqual(len(logs.output), 21)
