"""certbot and lego, through a standby and in a namespace."""

import http.server
from typing import Any

from clients import Certbot, Client, ClientFailed, Lego
from fixture import NAME, OTHER_NAME, AcmeTest
from mount import DOMAIN
from zone import serving


class Scenarios:
    """Hides the base class from test discovery."""

    class ForEachClient(AcmeTest):
        kind: type[Client]

        def setUp(self) -> None:
            super().setUp()
            self.client = self.kind(self.mount, self.mount.new_binding())

        def test_issues_and_then_renews_and_revokes_after_a_leader_kill(self) -> None:
            first = self.client.issue(NAME, OTHER_NAME)
            self.assert_valid(first, NAME, OTHER_NAME)

            self.fail_over()
            second = self.client.renew(NAME)
            self.assert_valid(second, NAME, OTHER_NAME)
            self.assert_issued_only(first, second)

            self.client.revoke(NAME)
            self.assertEqual([self.mount.status(first), self.mount.status(second)], ["valid", "revoked"])

        def test_wildcard_order_survives_a_leader_kill_between_requests(self) -> None:
            # The order exists by then, and the client holds a nonce of the killed node.
            self.zone.on_publish.append(self.fail_over)
            certificate = self.client.issue(f"*.{NAME}", NAME, dns=True)

            self.assertEqual(self.zone.on_publish, [])
            self.assert_valid(certificate, f"*.{NAME}", NAME)
            self.assert_issued_only(certificate)

        def test_order_survives_a_leader_kill_during_validation(self) -> None:
            self.zone.on_query.append(self.cluster.kill_active)
            certificate = self.client.issue(NAME)
            self.assertEqual(self.zone.on_query, [])
            self.assert_valid(certificate, NAME)
            self.assert_issued_only(certificate)


class WithCertbot(Scenarios.ForEachClient):
    kind = Certbot
    client: Certbot

    def test_replaces_only_the_revoked_certificate(self) -> None:
        revoked, kept = self.client.issue(NAME), self.client.issue(OTHER_NAME)
        self.mount.call("POST", "revoke", serial_number=revoked.serial)

        self.client.renew_due()
        replacement = self.client.certificate(NAME)
        self.assert_valid(replacement, NAME)
        self.assert_issued_only(revoked, kept, replacement)


class WithLego(Scenarios.ForEachClient):
    kind = Lego


class Rules(AcmeTest):
    """The rules that do not depend on the client. lego starts fastest."""

    def setUp(self) -> None:
        super().setUp()
        self.client = Lego(self.mount, self.mount.new_binding())

    def test_each_account_needs_a_binding_of_its_own(self) -> None:
        with self.assertRaisesRegex(ClientFailed, "Server requires External Account Binding"):
            Lego(self.mount, None).issue(NAME)

        certificate = self.client.issue(NAME)
        with self.assertRaisesRegex(ClientFailed, "binding is unknown, already used"):
            Lego(self.mount, self.client.binding).issue(NAME)
        self.assert_issued_only(certificate)

    def test_revoked_account_cannot_renew(self) -> None:
        certificate = self.client.issue(NAME)
        [account] = self.mount.accounts()
        self.mount.call("POST", f"acme/mgmt/account/keyid/{account}", status="revoked")

        with self.assertRaisesRegex(ClientFailed, "error:unauthorized.*revoked"):
            self.client.renew(NAME)
        self.assert_issued_only(certificate)

    def test_role_limits_the_names(self) -> None:
        with self.assertRaisesRegex(ClientFailed, "rejectedIdentifier.*does not allow app.other.internal"):
            self.client.issue("app.other.internal")

    def test_follows_a_redirect(self) -> None:
        paths = self.redirect(NAME, "10.0.0.2", to=f"solver.{DOMAIN}")
        # lego's web server would reject the other Host header.
        self.assert_valid(Certbot(self.mount, self.mount.new_binding()).issue(NAME), NAME)
        self.assertEqual(len(paths), 1)

    def test_loopback_is_blocked(self) -> None:
        paths = self.redirect(NAME, "127.0.0.1", to=f"solver.{DOMAIN}")
        self.redirect(OTHER_NAME, "10.0.0.2", to=NAME)

        for name in NAME, OTHER_NAME:
            with self.assertRaisesRegex(ClientFailed, f"every address of {NAME} is blocked"):
                self.client.issue(name)
        self.assertEqual(paths, [])
        self.assert_issued_only()

    def redirect(self, name: str, address: str, to: str) -> list[str]:
        """Points a name at a web server that redirects to another host. Returns its growing list of requests."""
        paths: list[str] = []

        class Redirect(http.server.BaseHTTPRequestHandler):
            def do_GET(self) -> None:
                paths.append(self.path)
                self.send_response(302)
                self.send_header("Location", f"http://{to}{self.path}")
                self.end_headers()

            def log_message(self, format: str, *arguments: Any) -> None:
                pass

        self.zone.addresses[name] = address
        self.enterContext(serving(http.server.HTTPServer((address, 80), Redirect)))
        return paths
