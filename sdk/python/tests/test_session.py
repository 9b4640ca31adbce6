"""Tests the session rules against scripted servers."""

from __future__ import annotations

import os
import tempfile
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any
from unittest import mock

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
from tenure.v1 import auth_pb2, kv_pb2, secrets_pb2, token_pb2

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

    def test_the_agent_and_the_token_file_are_used_only_on_request(self) -> None:
        node, agent = (ScriptedServer(self, GetSecret=[[secret(n)]]) for n in (1, 2))

        def read(**options: bool) -> int:
            with tenure.Client.from_env(**options) as client:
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
