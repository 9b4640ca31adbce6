"""Uses the Python SDK of an earlier release as a service would. `old_clients.py` runs it.

Usage: old_python_sdk.py SDK_VERSION ROLE_ID SECRET_ID
"""

from __future__ import annotations

import sys
import unittest

import tenure


def main(version: str, role_id: str, secret_id: str) -> None:
    test = unittest.TestCase()
    test.assertEqual(tenure.__version__, version)
    with tenure.Client.from_env() as anonymous:
        session = anonymous.session(tenure.AppRole(role_id, secret_id))
        client = session.client
        test.assertIn("app", client.renew_self().policies)

        first = client.kv.put("sdk/settings", {"key": "abc"})
        tracked = session.track_secret("sdk/settings")
        client.kv.patch("sdk/settings", {"retries": 5}, cas=first)
        latest = next(secret for secret in tracked if secret.version > first)
        test.assertEqual(latest.data, {"key": "abc", "retries": 5})
        test.assertEqual(client.kv.list("sdk"), ["settings"])

        ciphertext = client.transit.encrypt("app", b"card number")
        test.assertEqual(client.transit.decrypt("app", ciphertext), b"card number")

        with test.assertRaises(tenure.CasMismatchError):
            client.kv.put("sdk/settings", {"key": "def"}, cas=first)
        with test.assertRaises(tenure.NotFoundError):
            client.kv.get("sdk/missing")
        with test.assertRaises(tenure.PermissionDeniedError):
            client.read("sys/mounts")
        with test.assertRaises(tenure.InvalidTokenError):
            anonymous.with_token("hvs.unknown").lookup_self()
        session.logout()


if __name__ == "__main__":
    main(*sys.argv[1:])
