"""Tests how revocations are retried, against scripted servers."""

from __future__ import annotations

from google.protobuf.empty_pb2 import Empty
from grpc import StatusCode
from scripted import INVALID, LOST, SEALED, USER, ScriptedServer, ScriptedTest, Step, login
from support import TIMEOUT_S

import tenure
from tenure.v1 import lease_pb2, token_pb2

DONE = Empty()
NOT_FOUND = (StatusCode.NOT_FOUND, "LEASE_NOT_FOUND", "no")
NOT_AMONG_OWN = (*NOT_FOUND, "among_own")
DENIED = (StatusCode.PERMISSION_DENIED, "PERMISSION_DENIED", "no")


class RevocationTest(ScriptedTest):
    def outcome(self, method: str, *attempts: Step) -> tuple[str | None, bool] | None:
        """Returns the reason of a raw call's error, and whether it may have been applied."""
        module = lease_pb2 if hasattr(lease_pb2, f"{method}Request") else token_pb2
        request, response_type = (getattr(module, method + end) for end in ("Request", "Response"))
        server = ScriptedServer(self, **{method: [[attempt] for attempt in attempts]})

        try:
            self.client(server.address).call(request(), response_type)
        except tenure.TenureError as error:
            return error.reason, error.maybe_applied
        return None

    def test_only_single_tokens_and_leases_are_revoked_again(self) -> None:
        for method in ("RevokeToken", "RevokeAccessor", "RevokeSelf", "RevokeLease"):
            self.assertIsNone(self.outcome(method, LOST, DONE), method)

        for method in ("RevokePrefix", "RevokeOrphan"):
            self.assertEqual(self.outcome(method, LOST, DONE), ("ACTIVE_NODE_LOST", True), method)

    def test_an_absent_target_is_a_success_only_after_an_unknown_outcome(self) -> None:
        for method, absent in (("RevokeSelf", INVALID), ("RevokeLease", NOT_FOUND)):
            self.assertIsNone(self.outcome(method, LOST, SEALED, absent))
            self.assertEqual(self.outcome(method, SEALED, absent), (absent[1], False))

    def test_other_errors_after_an_unknown_outcome_are_raised(self) -> None:
        for method, failure in (
            ("RevokeLease", NOT_AMONG_OWN),
            ("RevokeLease", INVALID),
            ("RevokeSelf", DENIED),
            ("RevokeSelf", (*INVALID, "may_be_valid")),
            ("RevokeToken", INVALID),
        ):
            self.assertEqual(self.outcome(method, LOST, failure), (failure[1], True))

    def test_a_retry_is_marked_only_after_an_unknown_outcome(self) -> None:
        server = ScriptedServer(self, RevokeToken=[[SEALED], [LOST], [SEALED], [DONE]])
        client = self.client(server.address)

        client.revoke_token("a")
        client.revoke_token("a")

        self.assertEqual(server.retries["RevokeToken"], [False, False, True, True, False])

    def test_a_node_that_stopped_since_the_last_call_causes_no_unknown_outcome(self) -> None:
        first, second = (ScriptedServer(self, RevokeToken=[[DONE]]) for _ in range(2))
        client = self.client(first.address, second.address)
        client.revoke_token("a")

        first.server.stop(0).wait()
        client.revoke_token("a")

        self.assertEqual(second.retries["RevokeToken"], [False])

    def test_each_attempt_to_revoke_a_lease_gets_the_remaining_time(self) -> None:
        server = ScriptedServer(self, RevokeLease=[[LOST], [DONE]])

        self.client(server.address).with_timeout(10 * TIMEOUT_S).revoke_lease("a")

        for call in server.calls:
            self.assertGreater(call.time_remaining(), 5 * TIMEOUT_S)

    def test_a_session_never_revokes_its_next_token(self) -> None:
        server = ScriptedServer(
            self,
            LoginUserpass=[[login(token)] for token in "abc"],
            RevokeSelf=[[INVALID], [LOST], [INVALID]],
            Write=[[INVALID]],
        )
        session = self.client(server.address).session(USER)

        self.assertRaises(tenure.InvalidTokenError, session.client.revoke_self)
        session.client.revoke_self()
        self.assertEqual(server.tokens["RevokeSelf"], ["a", "b", "b"])

        self.assertRaises(tenure.InvalidTokenError, session.client.write, "auth/token/revoke-self")
        self.assertEqual(server.tokens["Write"], ["b"])

    def test_a_path_with_a_namespace_does_not_revoke_the_next_token_either(self) -> None:
        server = ScriptedServer(self, LoginUserpass=[[login("a")], [login("b")]], Write=[[INVALID]])
        client = self.client(server.address).session(USER).client

        self.assertRaises(tenure.InvalidTokenError, client.write, "shop/auth/token/revoke-self")

        self.assertEqual(server.tokens["Write"], ["a"])

    def test_a_logout_is_retried(self) -> None:
        server = ScriptedServer(self, LoginUserpass=[[login("a")]], RevokeSelf=[[LOST], [INVALID]])

        self.client(server.address).session(USER).logout()

        self.assertEqual(server.tokens["RevokeSelf"], ["a", "a"])

    def test_an_unknown_outcome_outlasts_a_login(self) -> None:
        server = ScriptedServer(
            self,
            LoginUserpass=[[login("a")], [login("b")], [DENIED]],
            RevokeToken=[[LOST], [INVALID], [DONE], [LOST], [INVALID]],
        )
        client = self.client(server.address).session(USER).client

        client.revoke_token("job")
        self.assertEqual(server.retries["RevokeToken"], [False, True, True])

        with self.assertRaises(tenure.PermissionDeniedError) as raised:
            client.revoke_token("job")
        self.assertTrue(raised.exception.maybe_applied)
