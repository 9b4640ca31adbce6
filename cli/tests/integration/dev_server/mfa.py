"""Enrolls users with the CLI, and logs them in with codes from oathtool."""

import json
import os
import subprocess
import unittest
import uuid
from pathlib import Path
from urllib.parse import unquote

from second_factor import code, on_terminal

ROOT_TOKEN = os.environ.pop("TENURE_TOKEN")
TOKEN_FILE = Path.home() / ".tenure-token"
PHONE = "MFA code for phone (will be hidden): "
TABLET = "MFA code for tablet (will be hidden): "
METHOD_IDS: dict[str, str] = {}


def run(command: str, stdin: str = "", **variables: str) -> subprocess.CompletedProcess[str]:
    environment = os.environ | variables
    return subprocess.run(command, shell=True, input=stdin, env=environment, capture_output=True, text=True)


def succeed(command: str, stdin: str = "", **variables: str) -> str:
    result = run(command, stdin, **variables)
    assert result.returncode == 0, result
    return result.stdout


def admin(command: str) -> str:
    return succeed(command, TENURE_TOKEN=ROOT_TOKEN)


def add_login(mount: str, name: str, kind: str = "jwt") -> str:
    """Enables an auth method with one alias, and returns the ID of the alias's entity."""
    admin(f"tenure auth enable -path={mount} {kind}")
    accessor = json.loads(admin("tenure auth list -format=json"))[f"{mount}/"]["accessor"]
    return admin(f"tenure write -field=canonical_id identity/entity-alias name='{name}' mount_accessor={accessor}")


def setUpModule() -> None:
    admin("tenure auth enable userpass")
    for name in ("phone", "tablet"):
        create = f"tenure write -field=method_id identity/mfa/method/totp issuer=Example period=1h method_name={name}"
        METHOD_IDS[name] = admin(create)

    policy = 'path "identity/mfa/method/totp/generate" { capabilities = ["update"] }'
    admin(f"echo '{policy}' | tenure policy write enroll -")


class MfaTest(unittest.TestCase):
    """Each test has its own user, whose token from before any enforcement is stored."""

    def setUp(self) -> None:
        self.user = self._testMethodName
        self.login = f"tenure login -method=userpass username={self.user} password=right"
        self.write = f"tenure write auth/userpass/login/{self.user} password=right"
        admin(f"tenure write auth/userpass/users/{self.user} password=right token_policies=enroll")

        self.entity = json.loads(succeed(f"{self.login} -format=json"))["auth"]["entity_id"]
        self.old_token = TOKEN_FILE.read_text()

    def enroll(self, method: str) -> str:
        return admin(f"tenure mfa enroll -entity={self.entity} -field=url {method}")

    def enforce(self, *methods: str) -> str:
        name = "-".join([self.user, *methods])
        ids = ",".join(METHOD_IDS[method] for method in methods)
        path = f"identity/mfa/login-enforcement/{name}"
        admin(f"tenure write {path} mfa_method_ids={ids} identity_entity_ids={self.entity}")
        return name

    def assert_new_token(self, token: str) -> None:
        self.assertNotIn(token.strip(), ("", self.old_token.strip()))
        self.assertEqual(succeed("tenure token lookup -field=entity_id", TENURE_TOKEN=token.strip()), self.entity)

    def assert_logs_in(self, *dialogue: tuple[str, str]) -> str:
        status, screen = on_terminal(self.login, *dialogue)
        self.assertEqual(status, 0, screen)
        self.assert_new_token(TOKEN_FILE.read_text())
        return screen

    def assert_login_fails(self, flags: str, expected: int, message: str, *dialogue: tuple[str, str]) -> None:
        status, screen = on_terminal(f"{self.login} {flags}", *dialogue)
        self.assertEqual(status, expected, screen)
        self.assertIn(message, screen)
        self.assertEqual(TOKEN_FILE.read_text(), self.old_token)

    def test_the_prompt_is_hidden_and_repeats_after_a_wrong_code(self) -> None:
        url = self.enroll("phone")
        self.enforce("phone")
        self.assert_login_fails("", 1, "no MFA code was entered", (PHONE, ""))
        self.assert_login_fails("", 2, "MFA_DENIED", *[(PHONE, code(url, 10))] * 3)

        digits = code(url)
        typed = f"{digits[:3]} {digits[3:]}"
        self.assertNotIn(typed, self.assert_logs_in((PHONE, code(url, 10)), (PHONE, typed)))

    def test_each_method_is_prompted_for_once_per_attempt(self) -> None:
        phone = self.enroll("phone")
        tablet = self.enroll("tablet")
        for methods in (["phone"], ["phone", "tablet"], ["tablet"]):
            self.enforce(*methods)

        mistyped = [(PHONE, code(phone)), (TABLET, code(tablet, 10))]
        self.assert_logs_in(*mistyped, (PHONE, code(phone)), (TABLET, code(tablet)))

    def test_only_enrolled_alternatives_are_offered(self) -> None:
        name = self.enforce("phone", "tablet")
        self.assert_login_fails("", 2, "tenure mfa enroll")

        urls = {"tablet": self.enroll("tablet")}
        self.assert_logs_in((TABLET, code(urls["tablet"])))

        urls["phone"] = self.enroll("phone")
        constraints = json.loads(run(f"{self.login} -format=json -field=mfa_constraints").stdout)
        last = constraints[name]["any"][1]["name"]
        self.assert_logs_in((f"or Enter to use {last}", ""), (f"code for {last}", code(urls[last], 1)))

    def test_codes_come_from_flags_or_the_environment(self) -> None:
        urls = {method: self.enroll(method) for method in METHOD_IDS}
        for method in urls:
            self.enforce(method)

        flags = " ".join(f"-mfa={method}:{code(url)}" for method, url in urls.items())
        self.assert_new_token(succeed(f"{self.login} -token-only {flags}", TENURE_MFA="ignored"))
        self.assert_login_fails(flags, 2, "MFA_DENIED")

        codes = ",".join(f"{METHOD_IDS[method]}:{code(url, 1)}" for method, url in urls.items())
        self.assert_new_token(succeed(f"{self.write} -field=token", VAULT_MFA=codes))

        self.assert_login_fails("-mfa=123456", 1, "METHOD:CODE")
        self.assertIn("-H 'X-Vault-MFA: a:1'", succeed(f"{self.write} -mfa=a:1 -output-curl-string"))

    def test_a_script_finishes_the_login_in_a_second_request(self) -> None:
        url = self.enroll("phone")
        name = self.enforce("phone")
        self.assert_login_fails("-non-interactive", 2, METHOD_IDS["phone"])
        self.assertEqual(run(f"{self.login} -token-only").stdout, "")

        method = {"type": "totp", "id": METHOD_IDS["phone"], "name": "phone", "uses_passcode": True}
        TOKEN_FILE.unlink()
        for step, (command, token) in enumerate([(self.login, ""), (self.write, "expired")]):
            pending = run(f"{command} -format=json")
            self.assertEqual((pending.returncode, TOKEN_FILE.exists()), (2, False))
            self.assertIn("tenure write sys/mfa/validate", pending.stderr)

            requirement = json.loads(pending.stdout)["auth"]["mfa_requirement"]
            self.assertEqual(requirement["mfa_constraints"], {name: {"any": [method]}})

            body = {"mfa_request_id": requirement["mfa_request_id"], "mfa_payload": {"phone": [code(url, step)]}}
            validate = "tenure write -field=token sys/mfa/validate -"
            self.assert_new_token(succeed(validate, json.dumps(body), TENURE_TOKEN=token))

    def test_a_prompted_login_can_be_wrapped(self) -> None:
        url = self.enroll("phone")
        self.enforce("phone")

        for step, command in enumerate([f"{self.login} -no-store", self.write]):
            status, screen = on_terminal(f"{command} -wrap-ttl=5m -field=wrapping_token", (PHONE, code(url, step)))
            self.assertEqual(status, 0, screen)
            self.assert_new_token(succeed("tenure unwrap -field=token -", screen.split()[-1]))

    def test_a_login_is_completed_in_its_namespace(self) -> None:
        admin("tenure namespace create shop")
        admin("tenure auth enable -ns=shop userpass")
        method = admin("tenure write -field=method_id shop/identity/mfa/method/totp issuer=Shop period=1h method_name=phone")

        by_flag = "tenure login -no-store -ns=shop -method=userpass username=ann password=right"
        by_path = "tenure write shop/auth/userpass/login/bob password=right"
        for user, command in [("ann", by_flag), ("bob", by_path)]:
            admin(f"tenure write shop/auth/userpass/users/{user} password=right")
            entity = json.loads(succeed(f"{command} -format=json"))["auth"]["entity_id"]
            url = admin(f"tenure mfa enroll -ns=shop -entity={user} -field=url phone")
            enforcement = f"shop/identity/mfa/login-enforcement/{user}"
            admin(f"tenure write {enforcement} mfa_method_ids={method} identity_entity_ids={entity}")
            self.assertIn("tenure write -namespace=shop sys/mfa/validate", run(command).stderr)

            status, screen = on_terminal(f"{command} -wrap-ttl=5m -field=wrapping_token", (PHONE, code(url)))
            self.assertEqual(status, 0, screen)

            prompted = succeed("tenure unwrap -field=token -", screen.split()[-1])
            for token in (prompted, succeed(f"{command} -field=token -mfa=phone:{code(url, 1)}")):
                self.assertEqual(succeed("tenure token lookup -field=namespace_path", TENURE_TOKEN=token), "shop/")

    def test_enrollment_prints_the_secret_once(self) -> None:
        self.assertEqual(run("tenure mfa enroll -entity= phone").returncode, 1)
        self.assertEqual(run("tenure mfa enroll phone", TENURE_FORMAT="xml").returncode, 1)
        printed = succeed("tenure mfa enroll -field=mistyped phone")
        self.assertIn("█ ▄▄▄▄▄ █", printed)

        name = admin(f"tenure read -field=name identity/entity/id/{self.entity}")
        for entity, message in [(name, "already enrolled"), ("nobody", "no entity is named")]:
            again = run(f"tenure mfa enroll -entity={entity} phone", TENURE_TOKEN=ROOT_TOKEN)
            self.assertEqual((again.returncode, again.stdout), (2, ""))
            self.assertIn(message, again.stderr)

        self.enforce("phone")
        self.assert_logs_in((PHONE, code(printed.split()[-1])))

    def test_a_username_selects_the_entity(self) -> None:
        printed = admin(f"tenure mfa enroll -entity={self.user.upper()} phone")
        self.assertIn(f"Enrolled {self.user} at auth/userpass/", printed)

        self.enforce("phone")
        self.assert_logs_in((PHONE, code(printed.split()[-1])))

    def test_a_login_can_look_like_an_id_or_a_path(self) -> None:
        for index, name in enumerate([str(uuid.uuid4()), "spiffe://example.com/../ann", "auth0|Ann Lee"]):
            entity = add_login(f"sso-{index}", name)
            url = admin(f"tenure mfa enroll -entity='{name}' -field=url phone")

            self.assertIn(f"Example:{name}?", unquote(url))
            self.assertIn(METHOD_IDS["phone"], admin(f"tenure read -format=json identity/entity/id/{entity}"))

    def test_a_role_id_is_not_printed(self) -> None:
        entity = add_login("machines", "the-role-id", "approle")
        admin(f"tenure write identity/entity/id/{entity} name=robot")

        self.assertIn("Enrolled an AppRole at auth/machines/", admin("tenure mfa enroll -entity=robot phone"))

    def test_an_ambiguous_login_enrolls_nobody(self) -> None:
        namesake = add_login("partners", self.user)

        result = run(f"tenure mfa enroll -entity={self.user} phone", TENURE_TOKEN=ROOT_TOKEN)
        self.assertEqual(result.returncode, 2)

        for entity in (self.entity, namesake):
            self.assertIn(entity, result.stderr)
            admin(f"tenure mfa enroll -entity={entity} phone")

    def test_a_denied_lookup_names_the_permissions(self) -> None:
        policy = 'path "identity/entity/name/*" { capabilities = ["read"] }'
        admin(f"echo '{policy}' | tenure policy write names -")
        token = admin("tenure token create -policy=names -field=token")

        result = run(f"tenure mfa enroll -entity={self.user} phone", TENURE_TOKEN=token)
        self.assertEqual(result.returncode, 2)
        self.assertIn("update on identity/lookup/entity", result.stderr)


if __name__ == "__main__":
    unittest.main()
