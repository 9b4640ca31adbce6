"""What the server adds around the ACME endpoints: audit records, HEAD, and errors from earlier stages."""

import contextlib
import http.client
import json
import ssl
from typing import Any

from clients import Lego
from cluster import TIMEOUT_S
from fixture import AUDIT_LOG, NAME, AcmeTest


class AroundTheEndpoints(AcmeTest):
    def setUp(self) -> None:
        super().setUp()
        self.address, self.path = self.mount.directory.removesuffix("/directory").split("/v1/")

    def send(
        self, method: str, endpoint: str, body: bytes | None = None, headers: dict[str, str] | None = None
    ) -> tuple[http.client.HTTPResponse, Any]:
        """Sends a request without a token, and returns the response with its JSON."""
        tls = ssl.create_default_context(cafile=self.cluster.ca_file)
        host = self.address.removeprefix("https://")
        with contextlib.closing(http.client.HTTPSConnection(host, timeout=TIMEOUT_S, context=tls)) as connection:
            connection.request(method, f"/v1/{self.path}/{endpoint}", body, headers or {})
            response = connection.getresponse()
            return response, json.loads(response.read() or "null")

    def problem(
        self, endpoint: str, body: bytes, headers: dict[str, str] | None = None
    ) -> tuple[int, str, bool]:
        """Returns the status and type of a POST's problem, and whether it says when to retry."""
        response, document = self.send("POST", endpoint, body, headers)
        self.assertEqual(response.headers["Content-Type"], "application/problem+json")
        kind = document["type"].removeprefix("urn:ietf:params:acme:error:")
        return response.status, kind, "Retry-After" in response.headers

    def test_audit_log_links_the_account_to_its_names(self) -> None:
        binding = self.mount.new_binding()
        certificate = Lego(self.mount, binding).issue(NAME)
        [account] = self.mount.accounts()

        log = (self.cluster.home / AUDIT_LOG).read_text()
        records = [json.loads(line) for line in log.splitlines() if certificate.serial in line]
        summaries = [record["response"].get("summary") for record in records if "response" in record]
        issued = {"account": account, "names": [NAME], "serial_number": certificate.serial}
        self.assertIn(issued | {"role": "web"}, summaries)
        self.assertIn(issued, summaries)
        self.assertNotIn(binding.key, log)

    def test_nonce_has_the_status_of_its_method(self) -> None:
        for method, status in ("HEAD", 200), ("GET", 204):
            response, _ = self.send(method, "new-nonce")
            self.assertEqual((response.status, response.headers["Cache-Control"]), (status, "no-store"))
            self.assertTrue(response.headers["Replay-Nonce"])

    def test_unreadable_body_gets_a_problem(self) -> None:
        self.assertEqual(self.problem("new-order", b"{"), (400, "malformed", False))
        oversized = json.dumps({"payload": "a" * (64 << 10)}).encode()
        self.assertEqual(self.problem("new-order", oversized), (413, "malformed", False))

    def test_response_cannot_be_wrapped(self) -> None:
        # Otherwise a rejected request would store a wrapping token.
        response, document = self.send("POST", "new-order", b"{}", {"X-Vault-Wrap-TTL": "1h"})
        self.assertEqual(response.status, 400)
        self.assertIn("wrap", document["detail"])

    def test_rate_limit_gets_a_problem(self) -> None:
        quota = "sys/quotas/rate-limit/acme"
        self.cluster.call("POST", quota, path=self.path, rate=1, interval="1h")
        self.addCleanup(self.cluster.call, "DELETE", quota)

        # The active node has applied the quota, and a standby may not have.
        self.address = self.cluster.active()
        self.assertEqual(self.problem("new-order", b"{}"), (400, "malformed", False))
        self.assertEqual(self.problem("new-order", b"{}"), (429, "rateLimited", True))

    def test_sealed_node_gets_a_problem(self) -> None:
        self.cluster.restart_sealed(self.address)
        self.assertEqual(self.problem("new-order", b"{}"), (503, "serverInternal", True))
