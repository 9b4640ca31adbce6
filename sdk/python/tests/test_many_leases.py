"""Tests one client that maintains the leases of many tokens, against scripted servers."""

from __future__ import annotations

import threading
from unittest import mock

from scripted import INVALID, SEALED, ScriptedServer, ScriptedTest, Step, changes
from support import TIMEOUT_S, eventually
from test_leases import HOUR_S, NOT_FOUND, REVOKED, STARTED, renewed

import tenure
from tenure import LeaseLoss
from tenure.v1 import lease_pb2


def maintain(client: tenure.Client, *names: str) -> list[tenure.MaintainedLease]:
    """Maintains one lease for each name, with a token of the same name."""
    return [client.with_token(name).maintain_lease(name) for name in names]


def watches(server: ScriptedServer) -> list[lease_pb2.WatchRequest]:
    return [lease_pb2.WatchRequest.FromString(sent) for sent in server.requests["WatchLeases"]]


def wait_for_watch(server: ScriptedServer, *tokens: str) -> lease_pb2.WatchRequest:
    return eventually(lambda: next((w for w in watches(server) if w.tokens == [*tokens]), None))


class ExclusiveWatchTest(ScriptedTest):
    def test_the_first_tokens_watch_as_themselves_so_that_sudo_applies(self) -> None:
        server = ScriptedServer(
            self, RenewLease=[[renewed(HOUR_S)]], WatchLeases=[[STARTED, self.hang()]]
        )

        maintain(self.client(server.address), *"abcdefghij")

        shared = eventually(lambda: [w.tokens for w in watches(server) if len(w.tokens) > 1])
        self.assertEqual(shared, [["i", "j"]])
        eventually(lambda: {*server.tokens["WatchLeases"]} >= {*"abcdefgh"})


class ManyLeasesTest(ScriptedTest):
    def setUp(self) -> None:
        self.enter(mock.patch("tenure._shared_watch._EXCLUSIVE_MAX", 0))

    def server(self, *scripts: list[Step]) -> ScriptedServer:
        """Returns a server that renews every lease. After `scripts`, its watches are idle."""
        idle: list[Step] = [STARTED, self.hang()]
        return ScriptedServer(self, RenewLease=[[renewed(HOUR_S)]], WatchLeases=[*scripts, idle])

    def test_watches_do_not_use_the_connection_of_calls(self) -> None:
        server = ScriptedServer(
            self,
            RenewLease=[[renewed(HOUR_S)]],
            WatchLeases=[[STARTED, self.hang()]],
            Watch=[[changes("a", 7, True), self.hang()]],
        )
        client = self.client(server.address)

        next(client.kv.watch("a"))
        client.watch_leases()
        client.maintain_lease("a")
        eventually(lambda: len(server.requests["RenewLease"]) == 2)

        streams = server.peers["Watch"] | server.peers["WatchLeases"]
        self.assertFalse(streams & server.peers["RenewLease"])

    def test_tokens_share_a_watch_and_threads(self) -> None:
        server, names = self.server(), [str(number) for number in range(200)]

        maintain(self.client(server.address), *names)

        wait_for_watch(server, *names)
        self.assertLess(len(watches(server)), 50)
        self.assertLess(sum(t.name.startswith("tenure-") for t in threading.enumerate()), 20)

    def test_a_full_watch_takes_no_further_token(self) -> None:
        self.enter(mock.patch("tenure._shared_watch._TOKENS_MAX", 2))
        server = self.server()

        maintain(self.client(server.address), *"abcd")

        wait_for_watch(server, "a", "b")
        wait_for_watch(server, "c", "d")

    def test_a_new_token_resumes_the_watch_and_only_its_lease_is_checked(self) -> None:
        server = self.server()
        client = self.client(server.address)
        maintain(client, "a")
        eventually(lambda: len(server.tokens["RenewLease"]) == 2)

        maintain(client, "b")

        self.assertEqual(wait_for_watch(server, "a", "b").start_revision, 8)
        eventually(lambda: server.tokens["RenewLease"] == ["a", "a", "b", "b"])

    def test_events_and_notices_reach_only_their_leases(self) -> None:
        notices = [
            lease_pb2.WatchedToken(position=1, reason="INVALID_TOKEN"),
            lease_pb2.WatchedToken(position=2, reason="PERMISSION_DENIED"),
        ]
        start = self.hang()
        server = self.server(
            [start, STARTED, self.hang()],
            [lease_pb2.WatchResponse(revision=7, tokens=notices), REVOKED, self.hang()],
        )
        client = self.client(server.address)
        [first] = maintain(client, "a")
        eventually(lambda: watches(server))

        second, third = maintain(client, "b", "c")
        start.set()

        self.assertEqual(first.wait_lost(TIMEOUT_S), LeaseLoss.REVOKED)
        # An agent may replace the token of each call, so only a renewal can confirm a notice.
        self.assertEqual((second.lost, third.lost), (None, None))

    def test_a_token_that_the_watch_reports_as_invalid_is_checked_at_once(self) -> None:
        notice = lease_pb2.WatchResponse(tokens=[{"position": 1, "reason": "INVALID_TOKEN"}])
        start, revocation = self.hang(), self.hang()
        server = self.server(
            [start, STARTED, self.hang()], [STARTED, revocation, notice, self.hang()]
        )
        client = self.client(server.address)
        [first] = maintain(client, "a")
        eventually(lambda: watches(server))
        [second] = maintain(client, "b")
        start.set()
        eventually(lambda: len(server.tokens["RenewLease"]) == 4)

        server.scripts["RenewLease"] = [[INVALID]]
        revocation.set()

        self.assertEqual(second.wait_lost(TIMEOUT_S), LeaseLoss.TOKEN_INVALID)
        self.assertIsNone(first.lost)

    def test_the_watch_outlives_the_token_that_opened_it(self) -> None:
        server = self.server([STARTED, self.hang()], [INVALID], [STARTED, REVOKED, self.hang()])
        client = self.client(server.address)
        [first] = maintain(client, "a")
        eventually(lambda: watches(server))

        maintain(client, "b")

        self.assertEqual(first.wait_lost(TIMEOUT_S), LeaseLoss.REVOKED)
        self.assertEqual(server.tokens["WatchLeases"][:3], ["a", "b", "a"])

    def test_hanging_renewals_do_not_hold_up_other_leases(self) -> None:
        self.enter(mock.patch("tenure._renewal_loop._CONCURRENT_RENEWALS_MAX", 1))
        self.enter(mock.patch("tenure._renewal_loop.RenewalLoop.uses_batches", return_value=False))
        first: list[Step] = [renewed(HOUR_S)]
        server = ScriptedServer(self, RenewLease=[first, first, [self.hang()]])

        for held in maintain(self.client(server.address), "a", "b"):
            held._renewer.check_soon()

        eventually(lambda: len(server.tokens["RenewLease"]) == 4)
        self.assertTrue(all(call.is_active() for call in server.calls[2:]))

    def renew_in_a_batch(self, server: ScriptedServer) -> list[tenure.MaintainedLease]:
        self.enter(mock.patch("tenure._renewal_loop._CONCURRENT_RENEWALS_MAX", 1))
        self.enter(mock.patch("tenure._renewal_batches._COLLECT_S", 1))
        leases = maintain(self.client(server.address), "a", "b")

        for held in leases:
            held._renewer.check_soon()
        return leases

    def test_leases_are_renewed_in_one_message_and_only_failures_alone(self) -> None:
        results = lease_pb2.KeepAliveResponse(
            results=[{"lease_id": "a", "reason": "LEASE_NOT_FOUND"}],
            tokens=[{"results": [{"lease_id": "b", "lease_duration": {"seconds": 2 * HOUR_S}}]}],
        )
        server = ScriptedServer(
            self,
            RenewLease=[[renewed(HOUR_S)], [renewed(HOUR_S)], [NOT_FOUND]],
            KeepAlive=[[SEALED], [results]],
        )

        first, second = self.renew_in_a_batch(server)

        self.assertEqual(first.wait_lost(TIMEOUT_S), LeaseLoss.REVOKED)
        eventually(lambda: second.expires_in > HOUR_S)
        self.assertEqual(server.tokens["RenewLease"], ["a", "b", "a"])

        sent = lease_pb2.KeepAliveRequest.FromString(server.requests["KeepAlive"][0])
        self.assertEqual([other.leases_only for other in sent.tokens], [True])

    def test_a_batch_with_an_invalid_token_loses_no_other_lease(self) -> None:
        server = ScriptedServer(self, RenewLease=[[renewed(HOUR_S)]], KeepAlive=[[INVALID]])

        leases = self.renew_in_a_batch(server)

        eventually(lambda: len(server.tokens["RenewLease"]) == 4)
        self.assertEqual([held.lost for held in leases], [None, None])
