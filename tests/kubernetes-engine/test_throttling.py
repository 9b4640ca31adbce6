"""Rejects Tenure's calls with 429, as the API server's priority and fairness filter does."""

import time
import unittest
from collections import defaultdict
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace

from faults import LostResponse
from fixture import ALL_KINDS, EXISTING_ACCOUNT, GENERATED_ROLE, LAB, Mount, token_of, wait_for_status
from launcher import wait_for
from proxy import Call, Interceptor, PlainText, Response

UNREVOCABLE = replace(EXISTING_ACCOUNT, fields=EXISTING_ACCOUNT.fields | {"unrevocable": True}, objects=[])
SELECTOR = {
    "allowed_kubernetes_namespaces": [],
    "allowed_kubernetes_namespace_selector": f'{{"matchLabels": {{"kubernetes.io/metadata.name": "{LAB}"}}}}',
}
WITH_SELECTOR = replace(EXISTING_ACCOUNT, fields=EXISTING_ACCOUNT.fields | SELECTOR, account="tenure-cluster-wide")
# Longer than any deadline.
HOUR_SECONDS = 3600


def too_many_requests(retry_after: int | None) -> Response:
    headers = {} if retry_after is None else {"Retry-After": str(retry_after)}
    return 429, PlainText("Too many requests, please try again later.\n", headers)


class ThrottleOnce:
    """Rejects the first attempt of each call, and passes later attempts to `then`."""

    def __init__(self, retry_after: int | None = 1, then: Interceptor = Call.forward) -> None:
        self.retry_after = retry_after
        self.then = then
        # The times of the attempts, by method and path.
        self.attempts: dict[tuple[str, str], list[float]] = defaultdict(list)

    def __call__(self, call: Call) -> Response | None:
        times = self.attempts[call.method, call.path]
        times.append(time.monotonic())
        return too_many_requests(self.retry_after) if len(times) == 1 else self.then(call)


class Throttle:
    """Rejects all calls that `matches` selects, until `is_active` is cleared."""

    def __init__(self, matches: Callable[[Call], bool], retry_after: int = 1) -> None:
        self.matches = matches
        self.retry_after = retry_after
        self.is_active = True
        self.rejections = 0

    def __call__(self, call: Call) -> Response:
        if not (self.is_active and self.matches(call)):
            return call.forward()

        self.rejections += 1
        return too_many_requests(self.retry_after)


def path_ends_with(ending: str) -> Callable[[Call], bool]:
    return lambda call: call.path.endswith(ending)


class BriefThrottling(unittest.TestCase):
    def assert_repeated(self, throttle: ThrottleOnce, method: str, calls: int, after_seconds: int = 1) -> None:
        """Checks the number of calls with a method, and that each was repeated once, after a pause."""
        attempts = [times for (used, _), times in throttle.attempts.items() if used == method]
        self.assertEqual([len(times) for times in attempts], [2] * calls)

        for first, second in attempts:
            self.assertGreaterEqual(second - first, after_seconds)

    def test_each_creation_token_request_and_deletion_is_repeated(self) -> None:
        for kind in ALL_KINDS:
            with self.subTest(kind.name):
                throttle = ThrottleOnce()
                mount = Mount(kind, intercept=throttle)

                lease = mount.issue()
                self.assert_repeated(throttle, "POST", len(kind.objects) + 1)
                self.assertCountEqual(mount.object_kinds(), kind.objects)
                wait_for_status(token_of(lease), 200)

                mount.revoke(lease)
                self.assert_repeated(throttle, "DELETE", len(kind.objects))
                self.assertEqual((mount.objects(), mount.leases()), ([], []))

    def test_the_request_for_an_unrevocable_token_is_repeated(self) -> None:
        throttle = ThrottleOnce()
        lease = Mount(UNREVOCABLE, intercept=throttle).issue()

        self.assert_repeated(throttle, "POST", 1)
        wait_for_status(token_of(lease), 200)

    def test_the_lookup_of_a_namespace_is_repeated(self) -> None:
        throttle = ThrottleOnce()
        lease = Mount(WITH_SELECTOR, intercept=throttle).issue()

        self.assert_repeated(throttle, "GET", 1)
        wait_for_status(token_of(lease), 200)

    def test_the_lookup_of_an_owner_after_a_conflict_is_repeated(self) -> None:
        def create_the_account_twice(call: Call) -> Response:
            if call.path.endswith("/serviceaccounts"):
                call.forward()
            return call.forward()

        throttle = ThrottleOnce(then=create_the_account_twice)
        lease = Mount(GENERATED_ROLE, intercept=throttle).issue()

        self.assert_repeated(throttle, "GET", 1)
        wait_for_status(token_of(lease), 200)

    def test_the_lookup_of_an_owner_after_an_interruption_is_repeated(self) -> None:
        fault = LostResponse("POST", 1)
        throttle = ThrottleOnce(then=fault)
        mount = Mount(GENERATED_ROLE, intercept=throttle)

        self.assertGreaterEqual(mount.try_issue()[0], 500)
        self.assertTrue(fault.is_injected)

        wait_for("the account's deletion", lambda: not mount.objects())
        self.assert_repeated(throttle, "GET", 1)

    def test_the_pause_is_retry_after_or_else_one_second(self) -> None:
        for retry_after, seconds in (2, 2), (None, 1):
            for kind in EXISTING_ACCOUNT, UNREVOCABLE:
                with self.subTest(retry_after=retry_after, unrevocable=kind is UNREVOCABLE):
                    throttle = ThrottleOnce(retry_after)
                    Mount(kind, intercept=throttle).issue()

                    self.assert_repeated(throttle, "POST", len(kind.objects) + 1, seconds)


class LastingThrottling(unittest.TestCase):
    def assert_throttled(self, response: Response) -> None:
        status, body = response
        self.assertGreaterEqual(status, 400)
        self.assertIn("429", str(body))
        self.assertIn("throttling", str(body))

    def assert_cleaned_up(self, mount: Mount) -> None:
        wait_for("the objects and the lease to be removed", lambda: not mount.objects() and not mount.leases())

    def test_a_request_for_a_token_fails_and_leaves_nothing(self) -> None:
        cases = {
            "the first object": (GENERATED_ROLE, "/serviceaccounts"),
            "the last object": (GENERATED_ROLE, "/rolebindings"),
            "the token": (EXISTING_ACCOUNT, "/token"),
            "an unrevocable token": (UNREVOCABLE, "/token"),
            "the namespace": (WITH_SELECTOR, f"/namespaces/{LAB}"),
        }
        throttles = [Throttle(path_ends_with(ending)) for _, ending in cases.values()]
        mounts = [Mount(kind, intercept=throttle) for (kind, _), throttle in zip(cases.values(), throttles)]

        # Each request lasts until its deadline.
        with ThreadPoolExecutor(len(mounts)) as pool:
            responses = list(pool.map(Mount.try_issue, mounts))

        for name, throttle, mount, response in zip(cases, throttles, mounts, responses):
            with self.subTest(name):
                self.assert_throttled(response)
                self.assertGreater(throttle.rejections, 1)
                self.assert_cleaned_up(mount)

    def test_a_call_is_not_repeated_if_retry_after_exceeds_the_deadline(self) -> None:
        for kind in GENERATED_ROLE, UNREVOCABLE:
            with self.subTest(unrevocable=kind is UNREVOCABLE):
                throttle = Throttle(path_ends_with("/token"), HOUR_SECONDS)
                mount = Mount(kind, intercept=throttle)

                self.assert_throttled(mount.try_issue())
                self.assertEqual(throttle.rejections, 1)
                self.assert_cleaned_up(mount)

    def test_a_throttled_revocation_keeps_the_lease_until_it_succeeds(self) -> None:
        throttle = Throttle(lambda call: call.method == "DELETE", HOUR_SECONDS)
        mount = Mount(GENERATED_ROLE, intercept=throttle)
        lease = mount.issue()

        self.assert_throttled(mount.try_revoke(lease))
        self.assertEqual(len(mount.leases()), 1)
        self.assertCountEqual(mount.object_kinds(), GENERATED_ROLE.objects)

        throttle.is_active = False
        self.assert_cleaned_up(mount)

    def test_the_objects_of_a_failed_request_are_deleted_when_the_throttling_ends(self) -> None:
        throttle = Throttle(lambda call: call.method == "DELETE" or call.path.endswith("/token"), HOUR_SECONDS)
        mount = Mount(GENERATED_ROLE, intercept=throttle)

        self.assert_throttled(mount.try_issue())
        wait_for("a rejected deletion", lambda: throttle.rejections > 1)
        self.assertCountEqual(mount.object_kinds(), GENERATED_ROLE.objects)

        throttle.is_active = False
        self.assert_cleaned_up(mount)
