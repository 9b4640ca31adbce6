"""Tests the renewal schedule on a simulated clock."""

import unittest
from collections.abc import Callable
from unittest import mock

import support  # noqa: F401 (silences the log)
from grpc import StatusCode

import tenure
from tenure._lifetime import Lifetime

TTL = 3600


def replacement_of(renew: Callable[[float], float], renewable: bool = True) -> tuple[float, float]:
    """Returns the age and remaining TTL when the replacement is due. `renew` takes the age."""
    now = 0.0
    with mock.patch("tenure._lifetime.time", monotonic=lambda: now):
        lifetime = Lifetime(now, TTL, renewable)
        while now < lifetime.replace_at:
            now = min(lifetime.renew_at, lifetime.replace_at)
            lifetime.renew_if_due(lambda _: renew(now))  # noqa: B023
    return now, lifetime.expires_at - now


def failing(code: StatusCode) -> Callable[[float], float]:
    return mock.Mock(side_effect=tenure.TenureError("scripted", code))


class LifetimeTest(unittest.TestCase):
    def test_a_third_of_the_ttl_is_left_whatever_the_max_ttl(self) -> None:
        for max_ttl in range(TTL, 5 * TTL, 419):
            age, left = replacement_of(lambda age: min(TTL, max_ttl - age))  # noqa: B023
            self.assertGreaterEqual(left, TTL / 3 - 1)
            self.assertGreaterEqual(age, max_ttl - TTL)

    def test_a_lease_that_cannot_be_renewed_is_replaced_in_time(self) -> None:
        for renewable in (True, False):
            age, left = replacement_of(failing(StatusCode.PERMISSION_DENIED), renewable)
            self.assertGreaterEqual(age, TTL / 2)
            self.assertGreaterEqual(left, TTL / 3 - 1)

    def test_an_outage_is_retried_until_the_expiry(self) -> None:
        self.assertEqual(replacement_of(failing(StatusCode.UNAVAILABLE)), (TTL, 0))
