"""Tests logins that need a second factor, against the same node as `test_server`."""

from __future__ import annotations

import pickle
import subprocess
import unittest
from urllib.parse import parse_qs, urlparse

from support import TIMEOUT_S, error_of, eventually

import tenure

TOTP = "identity/mfa/method/totp"


class MfaTest(unittest.TestCase):
    def setUp(self) -> None:
        self.root = tenure.Client.from_env().with_timeout(TIMEOUT_S)
        self.addCleanup(self.root.close)

        self.root.write("sys/auth/staff", {"type": "userpass"})
        self.addCleanup(self.root.delete, "sys/auth/staff")
        self.root.write("auth/staff/users/ann", {"password": "canary"})

        self.user = tenure.Userpass("ann", "canary", mount="staff")
        self.session = self.root.session(self.user)
        self.entity = self.session.client.lookup_self().entity_id

        method = self.root.write(TOTP, {"issuer": "Example", "method_name": "phone"})
        self.method = method.data["method_id"]
        enforcement = {"mfa_method_ids": [self.method], "identity_entity_ids": [self.entity]}
        self.root.write("identity/mfa/login-enforcement/staff", enforcement)

    def test_a_requirement_is_exposed_and_can_be_validated(self) -> None:
        enrollment = {"method_id": self.method, "entity_id": self.entity}
        url = self.root.write(f"{TOTP}/admin-generate", enrollment).data["url"]

        error = error_of(lambda: self.root.login(self.user), tenure.MfaRequiredError)
        assert error is not None
        method = tenure.MfaMethod(self.method, "phone", "totp", True, True)
        self.assertEqual(error.requirement.constraints, {"staff": (method,)})
        self.assertEqual(pickle.loads(pickle.dumps(error)).requirement, error.requirement)

        request_id = error.requirement.request_id
        self.assertNotIn(request_id.expose(), f"{error} {error!r} {vars(error)}")

        with self.assertRaisesRegex(tenure.PermissionDeniedError, "MFA_DENIED"):
            self.root.login(tenure.ValidateMfa(request_id, {"phone": "wrong"}))

        [secret] = parse_qs(urlparse(url).query)["secret"]
        code = subprocess.check_output(["oathtool", "--totp", "-b", secret], text=True).strip()
        token = self.root.login(tenure.ValidateMfa(request_id, {"phone": code})).token
        self.assertEqual(self.root.with_token(token).lookup_self().entity_id, self.entity)

    def test_a_session_reports_a_requirement_instead_of_an_invalid_token(self) -> None:
        client = self.session.client
        client.revoke_self()

        error = eventually(lambda: error_of(client.lookup_self, tenure.MfaRequiredError))
        self.assertNotIsInstance(error, tenure.InvalidTokenError)
        self.assertFalse(error.is_transient)
        self.assertFalse(error.requirement.constraints["staff"][0].is_enrolled)
