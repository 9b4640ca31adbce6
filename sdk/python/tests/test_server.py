"""Tests the SDK against a real node, PostgreSQL and an AWS simulator.

`tests/e2e/sdk` in the repository starts and configures them: `.ci/nextest sdk::python`.
"""

from __future__ import annotations

import os
import re
import subprocess
import sys
import unittest
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import grpc
from pg8000.native import Connection, DatabaseError
from support import TIMEOUT_S, create_pki, error_of, eventually

import tenure
from tenure.v1 import token_pb2

PROJECT = Path(__file__).resolve().parents[1]
REPOSITORY = PROJECT.parents[1]
WORKER = PROJECT / "examples/worker.py"


def can_log_in(user: tenure.DatabaseCredential) -> bool:
    host, port = os.environ["PGHOST"], int(os.environ["PGPORT"])
    try:
        Connection(user.username, host, "postgres", port, user.password.expose()).close()
    except DatabaseError:
        return False
    return True


def replacement(
    handle: tenure.Handle[tenure.DatabaseCredential], old: tenure.DatabaseCredential
) -> tenure.DatabaseCredential:
    """Waits until the handle has another credential that can log in."""
    return eventually(lambda: new if (new := handle.current()) != old and can_log_in(new) else None)


def examples(page: Path) -> list[str]:
    return re.findall(r"^```python\n(.*?)^```", page.read_text(), re.MULTILINE | re.DOTALL)


class ServerTest(unittest.TestCase):
    def setUp(self) -> None:
        self.root = tenure.Client.from_env().with_timeout(TIMEOUT_S)
        self.addCleanup(self.root.close)

    def session(self, role: str = "app") -> tenure.Session:
        return self.root.session(tenure.AppRole(role, os.environ["SECRET_ID"]))

    def run_example(self, code: str) -> str:
        """Runs code from the documentation against the test's own servers."""
        local = f'"{os.environ["PGHOST"]}", "postgres", {os.environ["PGPORT"]}'
        code = code.replace('"db.example.com", "shop", 5432', local)
        code = code.replace('"[::]:8443"', '"127.0.0.1:0"')
        self.assertNotIn("example.com", code)
        # A stall must not exceed the example's time limits either.
        code = "import support\n" + re.sub(
            r"from_env\(.*?\)", rf"\g<0>.with_timeout({TIMEOUT_S})", code
        )
        done = subprocess.run(
            [sys.executable, "-c", code],
            cwd=PROJECT / "tests",
            capture_output=True,
            text=True,
            timeout=2 * TIMEOUT_S,
        )
        self.assertEqual(done.returncode, 0, done.stderr)
        self.assertNotIn("Traceback", done.stderr)
        return done.stdout

    def test_the_readme_example_takes_ten_lines(self) -> None:
        [code] = examples(PROJECT / "README.md")
        self.assertLessEqual(len(code.splitlines()), 10)
        self.assertEqual(self.run_example(code), "[[0]]\n")

    def test_the_examples_of_the_guide_run(self) -> None:
        worker, first, *others = examples(REPOSITORY / "docs/clients/python-sdk.md")
        self.assertEqual(worker, WORKER.read_text())
        self.assertEqual([first], examples(PROJECT / "README.md"))
        others += examples(REPOSITORY / "docs/reference/sdks.md")
        # tests/sdk/services runs the service, and tests/sdk/fixtures the pytest files.
        others.remove((PROJECT / "examples/aio_service.py").read_text())
        for file in (REPOSITORY / "examples/testing").glob("*.py"):
            others.remove(file.read_text())
        self.root.write("transit/keys/orders")
        create_pki(self.root, "pki")
        self.root.write("sys/mounts/spiffe", {"type": "spiffe"})
        self.root.write("spiffe/config", {"trust_domain": "example.org"})
        template = '{"sub": "spiffe://example.org/{{identity.entity.id}}"}'
        self.root.write("spiffe/role/service", {"template": template})
        policy = """
            path "pki/issue/*" { capabilities = ["update"] }
            path "spiffe/role/service/*" { capabilities = ["update"] }
            path "spiffe/trust/current" { capabilities = ["read"] }"""
        self.root.write("sys/policies/acl/issue", {"policy": policy})
        self.root.write("auth/approle/role/app", {"token_policies": "app,issue"})
        code = "\n".join([first, *others])
        expected = re.findall(r"# prints: (.*)", code)
        self.assertEqual(self.run_example(code).splitlines(), ["[[0]]", *expected])

    def test_the_worker_of_the_guide_stops_when_its_lease_is_revoked(self) -> None:
        policy = 'path "sys/leases/grant/workers/*" { capabilities = ["update"] }'
        self.root.write("sys/policies/acl/worker", {"policy": policy})
        role = "auth/approle/role/worker"
        self.root.write(role, {"token_policies": "worker", "token_period": "1h"})
        login = {
            "ROLE_ID": self.root.read(f"{role}/role-id").data["role_id"],
            "SECRET_ID": self.root.write(f"{role}/secret-id").data["secret_id"],
        }
        # A stall must not exceed the worker's time limits, or let its lease expire.
        code = WORKER.read_text().replace("from_env()", f"from_env().with_timeout({TIMEOUT_S})")
        code = "import support\n" + code.replace("ttl=15", "ttl=600")

        with subprocess.Popen(
            [sys.executable, "-c", code],
            cwd=PROJECT / "tests",
            env={**os.environ, **login},
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            text=True,
        ) as worker:
            try:
                assert worker.stdout is not None
                _, lease_id = worker.stdout.readline().split()
                self.root.revoke_lease(lease_id)
                _, errors = worker.communicate(timeout=TIMEOUT_S)
            finally:
                worker.kill()

        self.assertEqual(worker.returncode, 1)
        self.assertIn(f"lost the lease {lease_id}: the lease was revoked", errors)

    def test_a_token_is_managed_by_value_and_by_accessor(self) -> None:
        first = self.root.create_token(policies=["default"], ttl=600, metadata={"a": "b"})
        second = self.root.create_token(policies="default", ttl=600)

        self.assertEqual(self.root.lookup_token(first.token).metadata, {"a": "b"})
        self.assertEqual(self.root.lookup_accessor(second.accessor).policies, ("default",))
        self.assertEqual(self.root.renew_token(first.token, 900).ttl, 900)
        self.assertEqual(self.root.renew_accessor(second.accessor, 800).ttl, 800)

        self.root.revoke_token(first.token)
        self.root.revoke_accessor(second.accessor)
        for info in (first, second):
            self.assertRaises(tenure.NotFoundError, self.root.lookup_token, info.token)

    def test_a_lookup_shows_when_an_ancestor_expires_first(self) -> None:
        policy = 'path "auth/token/create" { capabilities = ["update"] }'
        self.root.write("sys/policies/acl/parent", {"policy": policy})
        parent = self.root.create_token(policies=["parent"], ttl=600)
        child = self.root.with_token(parent.token).create_token(ttl=3600)

        self.assertIsNotNone(self.root.lookup_token(child.token).ancestor_expire_time)
        self.assertIsNone(self.root.lookup_token(parent.token).ancestor_expire_time)

    def test_a_token_with_no_policies_does_not_inherit_all(self) -> None:
        self.assertRaises(tenure.ConfigError, self.root.create_token, policies=[])

    def test_a_lease_does_not_print_its_payload(self) -> None:
        lease = self.root.grant_lease("jobs", ttl=600, payload=b"canary")

        info = self.root.lookup_lease(lease.id)

        self.assertEqual(info.payload, b"canary")
        self.assertNotIn("canary", repr(info))

    def test_a_hidden_payload_is_not_an_empty_one(self) -> None:
        owner = self.root.with_token(self.root.create_token(ttl=600).token)
        lease = owner.grant_lease("jobs", ttl=600)

        self.assertEqual(owner.lookup_lease(lease.id).payload, b"")
        self.assertIsNone(self.root.lookup_lease(lease.id).payload)

    def test_the_recipes_page_prints_the_tested_files(self) -> None:
        files = {file.read_text() for file in (PROJECT / "examples/recipes").rglob("*.py")} - {""}
        self.assertEqual(
            set(examples(PROJECT.parents[1] / "docs/clients/python-recipes.md")), files
        )

    def test_kv(self) -> None:
        kv = self.root.kv
        data = {"password": "canary", "big": 2**70, "nested": {"é": [None, 1.5]}}
        self.assertEqual(kv.put("kv/a", {**data, "password": tenure.Secret("canary")}, cas=0), 1)
        self.assertEqual(kv.get("kv/a").data, data)
        self.assertNotIn("canary", repr(kv.get("kv/a")))
        with self.assertRaises(tenure.CasMismatchError) as raised:
            kv.put("kv/a", data, cas=0)
        error = raised.exception
        self.assertEqual((error.reason, error.maybe_applied), ("CAS_MISMATCH", False))
        self.assertTrue(error.request_id)
        self.assertEqual(kv.patch("kv/a", {"big": None, "nested": None}), 2)
        self.assertEqual(kv.get("kv/a").data, {"password": "canary"})
        self.assertEqual(kv.get("kv/a", version=1).data, data)
        self.assertRaises(tenure.ConfigError, kv.delete, "kv/a", [])
        self.assertRaises(tenure.ConfigError, kv.put, "kv/a", {"raw": b"bytes"})
        kv.delete("kv/a")
        self.assertRaises(tenure.NotFoundError, kv.get, "kv/a")
        kv.undelete("kv/a", [2])
        kv.destroy("kv/a", [1])
        versions = [(v.version, v.destroyed, v.delete_time) for v in kv.metadata("kv/a").versions]
        self.assertEqual(versions, [(1, True, None), (2, False, None)])
        kv.put("kv/dir/b", data)
        self.assertEqual(kv.list("kv"), ["a", "dir/"])
        self.assertEqual(kv.list("kv", recursive=True), ["a", "dir/b"])

    def test_transit(self) -> None:
        transit = self.root.transit
        self.root.write("transit/keys/aes")
        self.root.write("transit/keys/ed", {"type": "ed25519"})
        ciphertext = transit.encrypt("aes", b"\0\xff")
        self.assertEqual(transit.decrypt("aes", transit.rewrap("aes", ciphertext)), b"\0\xff")
        key = transit.generate_data_key("aes")
        self.assertEqual(transit.decrypt("aes", key.ciphertext), key.plaintext)
        encrypted = map(str, transit.batch_encrypt("aes", [b"a"]))
        rewrapped = map(str, transit.batch_rewrap("aes", encrypted))
        good, bad = transit.batch_decrypt("aes", [*rewrapped, "vault:v1:AAAA"])
        self.assertEqual(good, b"a")
        self.assertIsInstance(bad, tenure.InvalidArgumentError)
        signature = transit.sign("ed", b"a")
        self.assertTrue(transit.verify("ed", b"a", signature=signature))
        self.assertEqual(transit.batch_sign("ed", [b"a"]), [signature])
        signed = [(b"a", signature), (b"b", signature), (b"a", "malformed")]
        self.assertEqual(transit.batch_verify("ed", signed), [True, False, False])
        self.assertTrue(transit.verify("aes", b"a", hmac=transit.hmac("aes", b"a")))
        self.assertEqual(transit.batch_hmac("aes", [b"a"]), [transit.hmac("aes", b"a")])

    def test_logins_and_their_errors(self) -> None:
        self.root.write("sys/auth/userpass", {"type": "userpass"})
        self.root.write("auth/userpass/users/ann", {"password": "canary", "token_num_uses": 9})
        self.assertEqual(self.root.read("auth/userpass/users/ann").data["token_num_uses"], 9)
        method = tenure.Userpass("ann", "canary")
        info = self.root.login(method)
        self.assertNotRegex(repr((method, info)), f"canary|{re.escape(info.token.expose())}")
        self.assertRaises(
            tenure.PermissionDeniedError, self.root.with_token(info.token).kv.get, "a"
        )
        self.assertRaises(tenure.InvalidTokenError, self.root.with_token("unknown").lookup_self)
        self.assertRaisesRegex(tenure.ConfigError, "token_num_uses", self.root.session, method)
        self.assertRaisesRegex(tenure.InvalidArgumentError, "WRONG_CREDENTIALS", self.session, "x")
        missing = tenure.Kubernetes("app", "/nonexistent")
        self.assertRaisesRegex(tenure.ConfigError, "/nonexistent", self.root.session, missing)
        with self.root.session(tenure.Token(os.environ["TENURE_TOKEN"])) as session:
            self.assertIsNone(session.client.lookup_self().ttl)

    def test_an_unusable_token_fails_the_login(self) -> None:
        role = "auth/approle/role/bound"
        self.root.write(role, {"role_id": "bound", "token_bound_cidrs": "192.0.2.0/24"})
        self.root.write(f"{role}/custom-secret-id", {"secret_id": os.environ["SECRET_ID"]})
        self.assertRaisesRegex(tenure.ConfigError, "token_bound_cidrs", self.session, "bound")

    def test_watch(self) -> None:
        self.root.kv.put("watched/a", {"n": 1})
        with self.root.kv.watch("watched", prefix=True) as watch:
            state = next(watch)
        self.assertTrue(state.is_state)
        self.assertEqual([(e.path, e.data) for e in state.events], [("watched/a", {"n": 1})])
        self.root.kv.put("watched/a", {"n": 2})
        with self.root.kv.watch("watched", prefix=True, start_revision=state.revision + 1) as watch:
            [event] = next(changes.events for changes in watch if changes.events)
        self.assertEqual((event.operation, event.data), (tenure.KvOperation.WRITE, {"n": 2}))

    def test_a_secret_handle_follows_changes(self) -> None:
        session = self.session()
        self.assertRaises(tenure.NotFoundError, session.track_secret, "tracked")
        self.root.kv.put("tracked", {"n": 1})
        handle = session.track_secret("tracked")
        values = iter(handle)
        self.assertEqual(next(values).data, {"n": 1})
        self.root.kv.delete("tracked")
        eventually(lambda: error_of(handle.current, tenure.NotFoundError))
        self.root.kv.put("tracked", {"n": 2})
        eventually(handle.current)
        self.assertEqual(next(values).data, {"n": 2})

    def test_a_static_role_changes_its_user_and_password_together(self) -> None:
        report = self.session().track_static_credential("report")
        self.assertEqual(report.current().password.expose(), "mistyped")

        def next_user(path: str, **data: str) -> str:
            old = report.current()
            self.root.write(path, data)

            new = eventually(lambda: new if (new := report.current()) != old else None)
            self.assertTrue(can_log_in(new))
            return new.username

        self.assertEqual(next_user("database/static-roles/report", password="report-pw"), "report")
        self.assertEqual(next_user("database/rotate-role/report"), "report_b")
        self.assertEqual(next_user("database/rotate-role/report"), "report")

    def revoke_token(self, accessor: str) -> None:
        request = token_pb2.RevokeAccessorRequest(accessor=accessor)
        self.root.call(request, token_pb2.RevokeAccessorResponse)

    def test_revocations_cause_replacements(self) -> None:
        """The TTLs are one hour, so only the session's watch can find the revocations."""
        session = self.session()
        handle = session.maintain_database_credential("orders")
        first = handle.current()
        assert first.lease is not None
        self.assertNotIn(first.password.expose(), f"{first} {first.password}")
        self.root.revoke_lease(first.lease.id)
        second = replacement(handle, first)
        self.revoke_token(session.client.lookup_self().accessor)
        third = replacement(handle, second)
        session.logout()
        self.assertRaises(tenure.ClosedError, handle.current)
        eventually(lambda: not can_log_in(third))

    def test_max_ttls_cause_replacements(self) -> None:
        """A stall may outlast these TTLs, so this does not check that replacements are in time."""
        long, short = self.session(), self.session("short")
        handles = [
            eventually(lambda: long.maintain_database_credential("short")),
            eventually(lambda: short.maintain_database_credential("orders")),
        ]
        for handle, first in [(handle, eventually(handle.current)) for handle in handles]:
            replacement(handle, first)

    def test_withdrawn_access_is_reported(self) -> None:
        role = "auth/approle/role/withdrawn"
        self.root.write(role, {"token_policies": "app", "role_id": "withdrawn"})
        self.root.write(f"{role}/custom-secret-id", {"secret_id": os.environ["SECRET_ID"]})
        self.root.kv.put("withdrawn", {"n": 1})
        session = self.session("withdrawn")
        secret = session.track_secret("withdrawn")
        database = session.maintain_database_credential("orders")
        self.root.delete(role)
        self.revoke_token(session.client.lookup_self().accessor)
        eventually(lambda: error_of(secret.current, tenure.InvalidArgumentError))
        eventually(
            lambda: "WRONG_CREDENTIALS" in str(error_of(database.current, tenure.ExpiredError))
        )

    def test_identity_tokens_are_attached_and_replaced(self) -> None:
        role = {"key": "default", "ttl": 5, "client_id": "billing"}
        self.root.write("identity/oidc/role/python", role)
        tokens = self.session().maintain_identity_token("python")

        def echo(_: bytes, context: grpc.ServicerContext) -> bytes:
            return str(dict(context.invocation_metadata())["authorization"]).encode()

        method: grpc.RpcMethodHandler[bytes, bytes] = grpc.unary_unary_rpc_method_handler(echo)
        handler = grpc.method_handlers_generic_handler("Peer", {"Echo": method})
        server = grpc.server(ThreadPoolExecutor(1), [handler])
        port = server.add_secure_port("127.0.0.1:0", grpc.local_server_credentials())
        server.start()
        self.addCleanup(server.stop, None)
        bearer = tenure.identity_token_credentials(tokens)
        security = grpc.composite_channel_credentials(grpc.local_channel_credentials(), bearer)
        channel = grpc.secure_channel(f"127.0.0.1:{port}", security)
        self.addCleanup(channel.close)
        call: grpc.UnaryUnaryMultiCallable[bytes, bytes] = channel.unary_unary("/Peer/Echo")

        def send() -> str:
            try:
                header = call(b"", timeout=TIMEOUT_S)
            except grpc.RpcError as error:
                self.assertEqual(error.code(), grpc.StatusCode.UNAVAILABLE)
                return ""
            return header.decode().removeprefix("Bearer ")

        def is_active(token: str) -> bool:
            raw = self.root.write("identity/oidc/introspect", {"token": token}).raw
            return raw is not None and raw.body == b'{"active":true}'

        first = eventually(send)
        eventually(lambda: (token := send()) != first and is_active(token))
        self.root.delete("identity/oidc/role/python")
        eventually(lambda: not send())

    def test_aws(self) -> None:
        handle = self.session().maintain_aws_credential("web", ttl=900)
        keys = handle.current()
        self.assertTrue(keys.session_token and not keys.lease.renewable)
        self.assertLessEqual(handle.expires_in or 0, 900)
        self.assertNotIn(keys.secret_key.expose(), repr(keys))
