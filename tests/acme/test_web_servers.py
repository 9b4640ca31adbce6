"""Caddy and Traefik, through a standby and in a namespace."""

import unittest

from clients import Certbot
from cluster import TIMEOUT_S
from fixture import NAME, OTHER_NAME, AcmeTest
from web_servers import LATEST_CADDY, TRAEFIK, Caddy, Traefik

# The shortest Retry-After of renewal information, which applies to lifetimes of up to 24 minutes.
RETRY_AFTER_S = 60
# Caddy repeats a request only a few times after a 503. It then starts a new order after this delay.
CADDY_BACKOFF_S = 60


class WithCaddy(AcmeTest):
    def test_issues_and_then_renews_and_revokes_after_a_leader_kill(self) -> None:
        caddy = Caddy(self.mount, self.mount.new_binding(), NAME)
        with caddy.running():
            first = caddy.served(NAME)

        self.fail_over()
        with caddy.running(renew_now=True):
            second = caddy.served(NAME, instead_of=first)
        self.assert_valid(second, NAME)
        self.assertEqual(len(self.mount.accounts()), 1)

        # Caddy has no command that revokes.
        Certbot(self.mount, None).revoke_with_key(*caddy.files(NAME))
        self.assertEqual([self.mount.status(first), self.mount.status(second)], ["valid", "revoked"])

    @unittest.skipUnless(LATEST_CADDY, "Caddy 2.6 tries to register an account for each site")
    def test_one_binding_serves_all_sites(self) -> None:
        names = [f"site{number}.{NAME}" for number in range(8)]
        caddy = Caddy(self.mount, self.mount.new_binding(), *names)
        with caddy.running():
            self.assert_issued_only(*(caddy.served(name) for name in names))

    def test_recovers_from_a_leader_kill_during_validation(self) -> None:
        self.zone.on_query.append(self.cluster.kill_active)
        caddy = Caddy(self.mount, self.mount.new_binding(), NAME)
        with caddy.running():
            self.assert_issued_only(caddy.served(NAME, timeout=CADDY_BACKOFF_S + TIMEOUT_S))
        self.assertEqual(self.zone.on_query, [])

    @unittest.skipUnless(LATEST_CADDY, "Caddy 2.6 does not read renewal information")
    def test_replaces_only_the_revoked_certificate(self) -> None:
        self.mount.configure(max_ttl="20m")
        caddy = Caddy(self.mount, self.mount.new_binding(), NAME, OTHER_NAME)
        with caddy.running():
            revoked, kept = caddy.served(NAME), caddy.served(OTHER_NAME)
            self.mount.call("POST", "revoke", serial_number=revoked.serial)
            replacement = caddy.served(NAME, instead_of=revoked, timeout=RETRY_AFTER_S + TIMEOUT_S)

        self.assert_valid(replacement, NAME)
        self.assert_issued_only(revoked, kept, replacement)


@unittest.skipUnless(TRAEFIK, "Debian has no Traefik")
class WithTraefik(AcmeTest):
    def test_issues(self) -> None:
        traefik = Traefik(self.mount, self.mount.new_binding(), NAME)
        with traefik.running():
            self.assert_issued_only(traefik.served(NAME))
