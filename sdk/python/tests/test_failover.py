"""Tests retries, failover and resumption against scripted servers."""

from __future__ import annotations

import threading
from concurrent.futures import ThreadPoolExecutor
from typing import Any
from unittest import mock

from google.protobuf.empty_pb2 import Empty
from grpc import StatusCode
from scripted import (
    LOGIN,
    LOST,
    SEALED,
    USER,
    WRAPPED,
    ScriptedServer,
    ScriptedTest,
    Step,
    changes,
    secret,
)
from support import TIMEOUT_S, eventually

import tenure
from tenure.v1 import auth_pb2, kv_pb2, kv_watch_pb2, token_pb2


class FailoverTest(ScriptedTest):
    def test_a_write_is_resent_with_the_same_request_id(self) -> None:
        lost = ScriptedServer(self, PutSecret=[[LOST]])
        other = ScriptedServer(self, PutSecret=[[kv_pb2.PutSecretResponse(version=1)]])
        kv = self.client(self.dead_address(), lost.address, other.address).kv
        self.assertEqual(kv.put("a", {"k": "v"}), 1)
        first = other.requests["PutSecret"][0]
        self.assertEqual(set(lost.requests["PutSecret"]), {first})
        self.assertTrue(kv_pb2.PutSecretRequest.FromString(first).request_id)
        kv.put("a", {"k": "v"})
        self.assertNotEqual(other.requests["PutSecret"][-1], first)

    def test_a_node_that_responds_is_not_checked_again_between_retries(self) -> None:
        # With three requests per attempt, a round-robin proxy keeps choosing one of three nodes.
        written: list[Step] = [kv_pb2.PutSecretResponse(version=1)]
        server = ScriptedServer(
            self,
            Check=[[Empty()]],
            PutSecret=[[SEALED], [SEALED], [SEALED], written],
            Watch=[[SEALED], [SEALED], [SEALED], [changes("a", 7, True), self.hang()]],
        )
        kv = self.client(server.address).kv

        self.assertEqual(kv.put("a", {"k": "v"}), 1)
        self.assertEqual(len(server.requests["Check"]), 1)

        next(kv.watch("a"))
        self.assertEqual(len(server.requests["Check"]), 1 + len(server.requests["Watch"]))

    def test_a_login_is_resent_only_if_it_was_not_applied(self) -> None:
        server = ScriptedServer(self, LoginUserpass=[[SEALED], [LOGIN], [LOST], [LOGIN]])
        client = self.client(self.dead_address(), server.address)
        self.assertEqual(client.login(USER).token.expose(), "token")
        with self.assertRaises(tenure.UnavailableError) as raised:
            client.login(USER)
        self.assertEqual(raised.exception.reason, "ACTIVE_NODE_LOST")
        self.assertTrue(raised.exception.maybe_applied)
        self.assertEqual(len(server.requests["LoginUserpass"]), 3)

    def test_a_rejected_retry_is_still_maybe_applied(self) -> None:
        denied = (StatusCode.PERMISSION_DENIED, "PERMISSION_DENIED", "no")
        server = ScriptedServer(self, PutSecret=[[LOST], [SEALED], [denied]])
        with self.assertRaises(tenure.PermissionDeniedError) as raised:
            self.client(server.address).kv.put("a", {"k": "v"})
        self.assertTrue(raised.exception.maybe_applied)

    def test_a_write_to_an_unreachable_cluster_is_not_applied(self) -> None:
        with self.assertRaises(tenure.TenureError) as raised:
            self.client(self.dead_address()).with_timeout(0.2).kv.put("a", {"k": "v"})
        self.assertTrue(raised.exception.is_transient)
        self.assertFalse(raised.exception.maybe_applied)

    def test_a_response_without_its_result_is_an_error(self) -> None:
        empty: list[list[Step]] = [[Empty()]]
        names = ("Encrypt", "BatchVerify", "GetSecret", "LoginUserpass", "Login", "RenewToken")
        server = ScriptedServer(self, Decrypt=[WRAPPED, *empty], **dict.fromkeys(names, empty))
        client = self.client(server.address)
        with self.assertRaisesRegex(tenure.TenureError, "is wrapped") as raised:
            client.transit.decrypt("key", "ciphertext")
        self.assertTrue(raised.exception.maybe_applied and not raised.exception.is_transient)
        self.assertEqual(client.transit.decrypt("key", "of an empty plaintext"), b"")
        self.assertRaisesRegex(tenure.TenureError, "is empty", client.transit.encrypt, "key", b"a")
        with self.assertRaisesRegex(tenure.TenureError, "is empty"):
            client.transit.batch_verify("key", [(b"a", "signature")])
        self.assertRaisesRegex(tenure.TenureError, "is empty", client.kv.get, "a")
        self.assertRaisesRegex(tenure.TenureError, "is empty", client.login, USER)
        with self.assertRaisesRegex(tenure.TenureError, "is empty"):
            client.call(auth_pb2.LoginRequest(), auth_pb2.LoginResponse)
        with self.assertRaisesRegex(tenure.TenureError, "is empty"):
            client.call(token_pb2.RenewTokenRequest(), token_pb2.RenewTokenResponse)

    def test_a_timeout_reports_the_limit_of_the_call(self) -> None:
        server = ScriptedServer(self, GetSecret=[[self.hang()]])
        with self.assertRaisesRegex(tenure.DeadlineExceededError, "timed out after 0.3 s"):
            self.client(server.address).with_timeout(0.3).kv.get("a")

    def test_a_watch_neither_repeats_nor_skips_events(self) -> None:
        scripts: list[list[Step]] = [
            [changes("stale", 0), SEALED],
            [changes("a", 0), changes("b", 7, True), LOST],
            [changes("c", 9)],
            [(StatusCode.OUT_OF_RANGE, "COMPACTED", "no")],
        ]
        server = ScriptedServer(self, Watch=scripts)
        watch = self.client(self.dead_address(), server.address).kv.watch("", prefix=True)
        self.assertEqual([event.path for event in next(watch).events], ["a", "b"])
        self.assertEqual([event.path for event in next(watch).events], ["c"])
        self.assertRaises(tenure.CompactedError, next, watch)
        requests = map(kv_watch_pb2.KvServiceWatchRequest.FromString, server.requests["Watch"])
        self.assertEqual([request.start_revision for request in requests], [0, 0, 8, 10])

    def test_a_secret_is_polled_without_a_watch_and_survives_an_outage(self) -> None:
        server = ScriptedServer(self, LoginUserpass=[[LOGIN]], GetSecret=[[secret(1)]])
        handle = self.client(server.address).session(USER).track_secret("a")
        server.scripts["GetSecret"] = [[(StatusCode.INTERNAL, "INTERNAL", "no")]]
        eventually(lambda: handle.last_error)
        self.assertEqual(handle.current().version, 1)
        server.scripts["GetSecret"] = [[secret(2)]]
        eventually(lambda: handle.current().version == 2)
        self.assertIsNone(handle.last_error)

    def test_a_secret_is_polled_while_no_stream_is_available(self) -> None:
        full = (StatusCode.RESOURCE_EXHAUSTED, "TOO_MANY_STREAMS", "no")
        server = ScriptedServer(
            self, LoginUserpass=[[LOGIN]], GetSecret=[[secret(1)], [secret(2)]], Watch=[[full]]
        )
        client = self.client(server.address).with_timeout(10 * TIMEOUT_S)
        handle = client.session(USER).track_secret("a")
        eventually(lambda: handle.current().version == 2)

    def test_closing_the_client_ends_every_thread_and_iterator(self) -> None:
        server = ScriptedServer(
            self, LoginUserpass=[[LOGIN]], GetSecret=[[secret(1)]], Watch=[[self.hang()]]
        )
        client = self.client(server.address)
        handle = client.session(USER).track_secret("a")
        with ThreadPoolExecutor() as pool:
            values = pool.submit(list, handle)
            events = pool.submit(list, client.kv.watch("a"))
            try:
                eventually(lambda: len(server.requests["Watch"]) == 2)
            finally:
                client.close()
        self.assertLessEqual(len(values.result()), 1)
        self.assertEqual(events.result(), [])
        self.assertRaises(tenure.ClosedError, handle.current)
        self.assertRaises(tenure.ClosedError, client.kv.get, "a")
        eventually(lambda: not [t for t in threading.enumerate() if t.name.startswith("tenure-")])

    def test_a_forked_child_gets_errors_instead_of_stale_values(self) -> None:
        server = ScriptedServer(self, LoginUserpass=[[LOGIN]], GetSecret=[[secret(1)]])
        handle = self.client(server.address).session(USER).track_secret("a")
        with mock.patch("os.getpid", return_value=0):
            self.assertRaisesRegex(tenure.ClosedError, "fork", handle.current)
            self.assertRaisesRegex(tenure.ConfigError, "fork", tenure.Client, server.address)

    def test_bad_settings_are_rejected_without_printing_secrets(self) -> None:
        tls = "https://127.0.0.1:1"
        cases: list[tuple[str, dict[str, Any]]] = [
            ("", {}),
            ("127.0.0.1:1", {}),
            ("http://127.0.0.1:port", {}),
            ("http://127.0.0.1:1/v1", {}),
            ("http://ann:canary@127.0.0.1:1", {}),
            (tls, {"token": "canary\n"}),
            (tls, {"timeout": 0}),
            (tls, {"ca_cert": "/nonexistent"}),
            (tls, {"ca_cert": ""}),
            (tls, {"ca_cert": __file__}),
            (tls, {"client_cert": __file__}),
            (tls, {"client_cert": __file__, "client_key": "-----BEGIN canary"}),
        ]
        for address, settings in cases:
            with self.subTest(address, **settings), self.assertRaises(tenure.ConfigError) as raised:
                tenure.Client(address, **settings)
            self.assertNotIn("canary", str(raised.exception))
