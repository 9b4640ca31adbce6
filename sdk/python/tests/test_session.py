"""Tests the session rules against scripted servers."""

from __future__ import annotations

import inspect
import os
import pickle
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any
from unittest import mock

from google.protobuf.duration_pb2 import Duration
from grpc import StatusCode
from scripted import (
    INVALID,
    LOST,
    USER,
    Failure,
    ScriptedServer,
    ScriptedTest,
    Step,
    changes,
    login,
    secret,
)
from support import TIMEOUT_S, eventually

import tenure
from tenure.v1 import auth_pb2, credential_pb2, kv_pb2, lease_pb2, secrets_pb2, token_pb2

WRONG: Failure = (StatusCode.INVALID_ARGUMENT, "WRONG_CREDENTIALS", "no")


class CountingLogin:
    """A custom auth method that logs in through a generic write."""

    def __init__(self, **data: str) -> None:
        self.data, self.calls = data, 0

    def login(self, client: tenure.Client) -> tenure.TokenInfo:
        self.calls += 1
        auth = client.write("auth/custom/login", self.data).auth
        assert auth is not None
        return auth


class SessionTest(ScriptedTest):
    def setUp(self) -> None:
        self.directory = Path(self.enter(tempfile.TemporaryDirectory()))
        self.enter(mock.patch("tenure._lifetime._MIN_AGE_S", 0))
        self.enter(mock.patch("tenure._login._EARLY_LOSS_S", 0))
        self.enter(mock.patch("tenure._worker.REJECTED_RETRY_MAX_S", 0.01))

    def test_a_call_is_sent_once_more_with_the_next_token(self) -> None:
        server = ScriptedServer(
            self,
            LoginUserpass=[[login("a")], [login("b")], [login("c")]],
            GetSecret=[[INVALID], [secret(1)], [INVALID]],
        )
        kv = self.client(server.address).session(USER).client.kv
        self.assertEqual(kv.get("x").version, 1)
        self.assertRaises(tenure.InvalidTokenError, kv.get, "x")
        self.assertEqual(server.tokens["GetSecret"], ["a", "b", "b", "c"])

    def test_a_write_that_may_be_applied_is_not_sent_with_another_token(self) -> None:
        server = ScriptedServer(
            self,
            LoginUserpass=[[login("a")], [login("b")]],
            PutSecret=[[LOST], [INVALID], [kv_pb2.PutSecretResponse()]],
        )
        with self.assertRaises(tenure.InvalidTokenError) as raised:
            self.client(server.address).session(USER).client.kv.put("x", {"k": "v"})
        self.assertTrue(raised.exception.maybe_applied)
        self.assertEqual(server.tokens["PutSecret"], ["a", "a"])

    def test_watches_and_new_handles_wait_for_the_next_token(self) -> None:
        server = ScriptedServer(
            self,
            LoginUserpass=[[login("a")], [login("b")], [login("c")]],
            Watch=[[INVALID], [changes("x", 1, True)]],
            GetSecret=[[INVALID], [secret(1)]],
        )
        session = self.client(server.address).session(USER)
        self.assertEqual(next(session.client.kv.watch("x")).revision, 1)
        self.assertEqual(server.tokens["Watch"], ["a", "b"])
        self.assertEqual(session.track_secret("x").current().version, 1)

    def test_a_wait_for_a_login_ends_at_the_deadline_or_on_close(self) -> None:
        server = ScriptedServer(
            self, LoginUserpass=[[login("a")], [self.hang()]], GetSecret=[[INVALID]]
        )
        session = self.client(server.address).session(USER)
        with ThreadPoolExecutor() as pool, session:
            waiting = pool.submit(session.client.kv.get, "x")
            eventually(lambda: len(server.requests["LoginUserpass"]) == 2)
            with self.assertRaisesRegex(tenure.DeadlineExceededError, "logging in") as raised:
                session.client.with_timeout(0.05).kv.put("x", {"k": "v"})
            self.assertFalse(raised.exception.maybe_applied)
            watch = session.client.kv.watch("x")
            watching = pool.submit(list, watch)
            watch.close()
            self.assertEqual(watching.result(TIMEOUT_S / 2), [])
        self.assertIsInstance(waiting.exception(), tenure.ClosedError)

    def test_a_rejected_secret_id_is_sent_once_and_can_be_replaced(self) -> None:
        def accepted(token: str) -> list[Step]:
            return [auth_pb2.LoginAppRoleResponse(auth=token_pb2.Auth(client_token=token))]

        server = ScriptedServer(
            self,
            LoginAppRole=[accepted("a"), [WRONG], accepted("b")],
            GetSecret=[[INVALID], [secret(1)]],
        )
        file = self.directory / "secret-id"
        file.write_text("\ufeffspent\r\n")
        method = mock.Mock(wraps=tenure.AppRole("role", secret_id_file=file))
        session = self.client(server.address).session(method)
        with self.assertRaisesRegex(tenure.InvalidArgumentError, "WRONG_CREDENTIALS"):
            session.client.kv.get("x")
        eventually(lambda: method.login.call_count > 6)
        file.write_text("")
        eventually(lambda: "is empty" in str(session.last_error))
        file.write_text("fresh")
        eventually(lambda: session.client.kv.get("x"))
        sent = map(auth_pb2.LoginAppRoleRequest.FromString, server.requests["LoginAppRole"])
        self.assertEqual([request.secret_id for request in sent], ["spent", "spent", "fresh"])

    def test_a_login_is_repeated_until_its_entity_is_enabled(self) -> None:
        accepted = auth_pb2.LoginAppRoleResponse(auth=token_pb2.Auth(client_token="a"))
        disabled = (StatusCode.INVALID_ARGUMENT, "ENTITY_DISABLED", "no")
        server = ScriptedServer(
            self, LoginAppRole=[[accepted], [disabled]], GetSecret=[[INVALID], [secret(1)]]
        )
        session = self.client(server.address).session(tenure.AppRole("role", "canary"))

        self.assertRaises(tenure.InvalidArgumentError, session.client.kv.get, "x")
        eventually(lambda: len(server.requests["LoginAppRole"]) > 6)

        server.scripts["LoginAppRole"] = [[accepted]]
        eventually(lambda: session.client.kv.get("x"))

    def test_only_a_token_that_lasts_resets_the_login_backoff(self) -> None:
        server = ScriptedServer(self, LoginUserpass=[[login(token)] for token in "abcdefg"])
        worker = self.client(server.address).session(USER)._worker
        # Each delay is then the backoff's maximum.
        self.enter(mock.patch("tenure._transport.random.uniform", max))
        delays = []

        for early_loss_s in (TIMEOUT_S, TIMEOUT_S, TIMEOUT_S, 0, TIMEOUT_S):
            retry, now = worker._retry, time.monotonic()
            clock = mock.Mock(monotonic=mock.Mock(return_value=now))
            with mock.patch.multiple("tenure._login", _EARLY_LOSS_S=early_loss_s, time=clock):
                worker.check_error(worker.login, tenure.InvalidTokenError("revoked"))

            delays.append(round(retry.at - now, 2))
            eventually(lambda: worker.login.lifetime.is_valid())

        self.assertEqual(delays, [0.25, 0.5, 1, 0, 0.25])

    def test_a_rejected_ldap_password_is_sent_once(self) -> None:
        server = ScriptedServer(self, LoginUserpass=[[login("a")], [WRONG]], GetSecret=[[INVALID]])
        method = mock.Mock(wraps=tenure.Ldap("ann", "old"))
        with self.client(server.address).session(method) as session:
            self.assertRaises(tenure.InvalidArgumentError, session.client.kv.get, "x")
            eventually(lambda: method.login.call_count > 6)
        sent = map(auth_pb2.LoginUserpassRequest.FromString, server.requests["LoginUserpass"])
        expected = auth_pb2.LoginUserpassRequest(mount="ldap", username="ann", password="old")
        self.assertEqual(list(sent), [expected, expected])

    def test_a_rejected_login_is_also_an_invalid_token(self) -> None:
        causes: dict[type[tenure.TenureError], Failure] = {
            tenure.InvalidArgumentError: WRONG,
            tenure.InvalidTokenError: INVALID,
            tenure.TenureError: (StatusCode.INTERNAL, "INTERNAL", "maybe"),
        }
        for kind, failure in causes.items():
            server = ScriptedServer(
                self, LoginUserpass=[[login("a")], [failure]], GetSecret=[[INVALID]]
            )
            with self.subTest(kind), self.client(server.address).session(USER) as session:
                with self.assertRaises(tenure.InvalidTokenError) as raised:
                    session.client.kv.get("x")
                self.assertRaises(tenure.InvalidTokenError, next, session.client.kv.watch("x"))
                self.assertRaises(tenure.InvalidTokenError, session.track_secret, "x")
                # Task queues and process pools pickle exceptions.
                for error in (raised.exception, pickle.loads(pickle.dumps(raised.exception))):
                    self.assertIsInstance(error, kind)
                    self.assertIsInstance(error, tenure.InvalidTokenError)
                    self.assertEqual((error.reason, error.maybe_applied), (failure[1], False))

    def test_a_lease_that_was_revoked_during_a_gap_in_the_watch_is_replaced(self) -> None:
        users: list[list[Step]] = []
        for name in ("first", "second"):
            user = credential_pb2.IssueDatabaseCredentialResponse(username=name)
            user.lease.lease_id, user.lease.lease_duration.seconds = name, 3600
            users.append([user])
        progress = lease_pb2.WatchResponse(revision=1)
        internal: Failure = (StatusCode.INTERNAL, "INTERNAL", "no")
        compacted: Failure = (StatusCode.OUT_OF_RANGE, "COMPACTED", "no")
        revoked = lease_pb2.LookupLeaseResponse(lease=lease_pb2.LeaseInfo(ttl=Duration()))
        results: list[Step] = [revoked, (StatusCode.NOT_FOUND, "LEASE_NOT_FOUND", "no")]
        for result in results:
            gap = self.hang()
            server = ScriptedServer(
                self,
                LoginUserpass=[[login("a")]],
                IssueDatabaseCredential=users.copy(),
                WatchLeases=[
                    [progress, gap, internal],
                    [compacted],
                    [progress, progress, self.hang()],
                ],
                LookupLease=[[internal], [result]],
            )
            session = self.client(server.address).session(USER)
            handle = session.maintain_database_credential("orders")
            gap.set()
            self.wait_for_user(handle, "second")

    def wait_for_user(self, handle: tenure.Handle[tenure.DatabaseCredential], name: str) -> None:
        def is_current() -> bool:
            try:
                return handle.current().username == name
            except tenure.TenureError:
                return False

        eventually(is_current)

    def test_a_late_renewal_wakes_waiting_calls_and_handles(self) -> None:
        """The token and the lease expire by the local clock while their renewals are in flight."""
        user = credential_pb2.IssueDatabaseCredentialResponse(username="first")
        user.lease.lease_id, user.lease.lease_duration.seconds = "first", 3600
        server = ScriptedServer(
            self,
            LoginUserpass=[[login("a")]],
            IssueDatabaseCredential=[[user]],
            GetSecret=[[secret(1)]],
        )
        session = self.client(server.address).session(USER)
        users = session.maintain_database_credential("orders")

        def renew_late(worker: Any, lifetime: Any, wait: Callable[[], object]) -> None:
            release = self.hang()

            def renew(_: object) -> None:
                lifetime._extend(time.monotonic(), 0)
                release.wait()
                lifetime._extend(time.monotonic(), 3600)

            with mock.patch.object(lifetime, "renew_if_due", renew), ThreadPoolExecutor() as pool:
                worker.wake()
                eventually(lambda: not lifetime.is_valid())
                waiting = pool.submit(wait)
                eventually(lambda: worker.changed)
                lifetime.renew_if_due = lambda _: None
                release.set()
                waiting.result(TIMEOUT_S / 4)

        with self.subTest("token"):
            worker = session._worker
            renew_late(worker, worker.login.lifetime, lambda: session.client.kv.get("x"))
        with self.subTest("lease"):
            renew_late(users._worker, users._worker.lifetimes[0], users.wait)

    def test_only_logins_that_can_lock_out_are_held_back(self) -> None:
        accepted = secrets_pb2.WriteResponse(auth=token_pb2.Auth(client_token="a"))
        for field, is_resent in (("password", False), ("role_id", False), ("jwt", True)):
            server = ScriptedServer(self, Write=[[accepted], [WRONG]], GetSecret=[[INVALID]])
            method = CountingLogin(**{field: "x"})
            with self.subTest(field), self.client(server.address).session(method) as session:
                self.assertRaises(tenure.InvalidArgumentError, session.client.kv.get, "x")
                eventually(lambda: method.calls > 4)  # noqa: B023
                self.assertEqual(len(server.requests["Write"]) > 2, is_resent)

    def test_a_fixed_token_fails_with_the_error_of_the_server(self) -> None:
        found = token_pb2.LookupSelfResponse(token=token_pb2.TokenInfo(id="a"))
        server = ScriptedServer(self, LookupSelf=[[found]], GetSecret=[[INVALID]])
        session = self.client(server.address).session(tenure.Token("a"))
        self.assertRaises(tenure.InvalidTokenError, session.client.kv.get, "x")
        eventually(lambda: session.last_error)
        self.assertRaises(tenure.InvalidTokenError, session.client.kv.get, "x")

    def test_a_token_file_is_read_at_every_login(self) -> None:
        found: list[list[Step]] = [
            [token_pb2.LookupSelfResponse(token=token_pb2.TokenInfo(id=token))] for token in "ab"
        ]
        server = ScriptedServer(self, LookupSelf=found, GetSecret=[[INVALID], [secret(1)]])
        file = self.directory / "sink"
        file.write_text("a\n")
        session = self.client(server.address).session(tenure.TokenFile(file))
        file.write_text("b\n")
        session.client.kv.get("x")
        self.assertEqual(server.tokens["LookupSelf"], ["a", "b"])

    def test_a_call_waits_for_a_token_file_that_was_unchanged_before(self) -> None:
        old = token_pb2.TokenInfo(id="a", ttl=Duration(seconds=3600))
        server = ScriptedServer(
            self,
            LookupSelf=[[token_pb2.LookupSelfResponse(token=old)]],
            GetSecret=[[INVALID], [secret(1)]],
        )
        file = self.directory / "sink"
        file.write_text("a")
        self.enter(mock.patch("tenure._worker.Backoff.next", return_value=3600))
        session = self.client(server.address).session(tenure.TokenFile(file))
        # The token is close to its max TTL.
        session._worker.login.lifetime._is_final = True
        session._worker.wake()
        eventually(lambda: not session._worker._retry.is_due())
        self.assertIn("has no other", str(session.last_error))
        new = token_pb2.LookupSelfResponse(token=token_pb2.TokenInfo(id="b"))
        server.scripts["LookupSelf"] = [[new]]
        file.write_text("b")
        session.client.kv.get("x")
        self.assertEqual(server.tokens["GetSecret"], ["a", "b"])

    def test_blocking_methods_do_not_look_like_coroutines(self) -> None:
        """Since Python 3.12, `Mock(spec=Client)` unwraps each method to decide that."""
        for kind in (tenure.Client, tenure.Kv, tenure.Transit, tenure.Pki):
            for name, method in inspect.getmembers(kind, inspect.isfunction):
                self.assertFalse(inspect.iscoroutinefunction(inspect.unwrap(method)), name)

    def test_the_agent_and_the_token_file_are_used_only_on_request(self) -> None:
        node, agent = (ScriptedServer(self, GetSecret=[[secret(n)]]) for n in (1, 2))

        def read(**options: bool) -> int:
            with tenure.Client.from_env(namespace=None, **options) as client:
                return client.with_timeout(TIMEOUT_S).kv.get("x").version

        variables = {"TENURE_ADDR": node.address, "VAULT_AGENT_ADDR": agent.address}
        self.enter(mock.patch.dict(os.environ, variables, HOME=str(self.directory), clear=True))
        self.assertEqual([read(use_token_file=True), read(use_agent=True)], [1, 2])
        (self.directory / ".vault-token").write_text("vault")
        read(use_token_file=True)
        (self.directory / ".tenure-token").write_text("tenure\n")
        read(use_token_file=True)
        read()
        os.environ["TENURE_TOKEN"] = "variable"
        read(use_token_file=True)
        self.assertEqual(node.tokens["GetSecret"], ["", "vault", "tenure", "", "variable"])


RECONNECTING_CLIENT = """
import sys, tenure
with tenure.Client(sys.argv[1], timeout=float(sys.argv[2])) as client:
    try:
        client.with_timeout(0.2).kv.get("x")
    except tenure.TenureError:
        print("failed", flush=True)
    kv = client.kv
    print(kv.get("x").version if sys.argv[3] == "get" else next(kv.watch("x")).revision)
"""


class ReconnectTest(ScriptedTest):
    def test_an_idle_client_reaches_a_node_that_was_down(self) -> None:
        """The client has its own process, because a server in this one would do its I/O."""
        # Without this setting, gRPC's fallback poller succeeds by chance every few seconds.
        environment = {**os.environ, "GRPC_CLIENT_CHANNEL_BACKUP_POLL_INTERVAL_MS": "0"}
        for call in ("get", "watch"):
            with self.subTest(call), socket.socket() as reserved:
                reserved.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEPORT, 1)
                reserved.bind(("127.0.0.1", 0))
                port = reserved.getsockname()[1]
                arguments = [RECONNECTING_CLIENT, f"http://127.0.0.1:{port}", str(TIMEOUT_S), call]
                with subprocess.Popen(
                    [sys.executable, "-c", *arguments], env=environment, stdout=subprocess.PIPE
                ) as client:
                    assert client.stdout is not None
                    self.assertEqual(client.stdout.readline(), b"failed\n")
                    ScriptedServer(
                        self, port, GetSecret=[[secret(1)]], Watch=[[changes("x", 1, True)]]
                    )
                    self.assertEqual(client.stdout.read(), b"1\n")


class GenericTest(ScriptedTest):
    def test_no_field_of_a_response_is_dropped(self) -> None:
        """A field that is added to a message fails this test until `Response` has it."""
        messages: dict[str, tuple[Any, Any]] = {
            "Read": (secrets_pb2.ReadResponse, tenure.Client.read),
            "Write": (secrets_pb2.WriteResponse, tenure.Client.write),
            "Patch": (secrets_pb2.PatchResponse, lambda client, path: client.patch(path, {})),
            "Delete": (secrets_pb2.DeleteResponse, tenure.Client.delete),
        }
        samples = {
            "data": b'{"a":1}',
            "deleted": True,
            "lease_id": "id",
            "lease_duration": {"seconds": 1},
            "renewable": True,
            "warnings": ["w"],
            "token_expire_time": {"seconds": 1},
            "auth": {"client_token": "t"},
            "raw": {"body": b"b"},
            "partial_status": 400,
            "wrap_info": {"token": "t"},
            "accessor": "a",
        }
        for method, (kind, call) in messages.items():
            names = list(kind.DESCRIPTOR.fields_by_name)
            script: list[list[Step]] = [
                [kind(**{name: samples[name] for name in names if name != omitted})]
                for omitted in (None, *names)
            ]
            client = self.client(ScriptedServer(self, **{method: script}).address)
            complete = call(client, "x")
            for name in names:
                self.assertNotEqual(call(client, "x"), complete, f"{method} drops {name}")

    def test_a_list_joins_its_pages(self) -> None:
        first = secrets_pb2.ListResponse(
            keys=["b"], key_info={"b": '{"n":1}'}, warnings=["w"], next_page_token="next"
        )
        last = secrets_pb2.ListResponse(keys=["a/"], warnings=["w"])
        server = ScriptedServer(self, List=[[first], [last]])
        listed = self.client(server.address).list("x")
        self.assertEqual(listed, tenure.ListResponse(("a/", "b"), {"b": {"n": 1}}, ("w",)))
        last_request = secrets_pb2.ListRequest.FromString(server.requests["List"][1])
        self.assertEqual(last_request.page_token, "next")
