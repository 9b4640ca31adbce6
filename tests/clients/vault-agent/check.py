"""Runs the parts of Vault's program that act on the text of an error.

Usage: check.py SERVER_BINARY VAULT_BINARY
"""

import contextlib
import json
import re
from collections.abc import Iterator

from launcher import check, running, wait_for
from program import Program, run_checks

ROLE = "auth/approle/role/app"
SECRET = "secret/data/app"
TEMPLATE = '{{ with secret "secret/data/app" }}{{ .Data.data.word }}{{ end }}'


@contextlib.contextmanager
def running_agent(vault: Program) -> Iterator[str]:
    """Runs an agent, and yields its token once the template follows the secret."""
    server = vault.server
    home = vault.home
    vault.write_policy({SECRET: ["read"]})
    server.call("POST", SECRET, {"data": {"word": "first"}})
    server.call("POST", "sys/auth/approle", {"type": "approle"})

    # With this TTL, no scheduled renewal can reveal a revocation during the test.
    server.call("POST", ROLE, {"token_policies": ["app"], "token_ttl": "24h"})
    (home / "role-id").write_text(server.call("GET", f"{ROLE}/role-id")["data"]["role_id"])
    (home / "secret-id").write_text(server.call("POST", f"{ROLE}/secret-id", {})["data"]["secret_id"])

    (home / "agent.hcl").write_text(f"""
        auto_auth {{
          method "approle" {{
            config = {{ role_id_file_path = "{home}/role-id", secret_id_file_path = "{home}/secret-id" }}
          }}
          sink "file" {{ config = {{ path = "{home}/token" }} }}
        }}
        template_config {{ static_secret_render_interval = "1s" }}
        template {{
          destination = "{home}/rendered"
          contents = {json.dumps(TEMPLATE)}
        }}
    """)

    command = [vault.binary, "agent", f"-config={home}/agent.hcl"]
    with running(command, home / "agent.log", vault.environment, (home / "rendered").exists):
        expect_update(vault, "second")
        wait_for("the sink has a token", (home / "token").exists)
        yield (home / "token").read_text()


def expect_update(vault: Program, word: str) -> None:
    """Changes the secret, and waits for the agent to render it."""
    vault.server.call("POST", SECRET, {"data": {"word": word}})
    wait_for(f"the agent renders {word!r}", lambda: (vault.home / "rendered").read_text() == word)


def the_agent_replaces_a_revoked_token(vault: Program) -> None:
    with running_agent(vault) as token:
        vault.server.call("POST", "auth/token/revoke", {"token": token})

        expect_update(vault, "after the revocation")
        wait_for("the sink has a new token", lambda: (vault.home / "token").read_text() != token)


def the_agent_does_not_log_in_after_a_policy_denial(vault: Program) -> None:
    log = vault.home / "agent.log"

    with running_agent(vault) as token:
        vault.write_policy({SECRET: ["deny"]})
        wait_for("four reads are denied", lambda: log.read_text().count("Code: 403") >= 4)

        vault.write_policy({SECRET: ["read"]})
        expect_update(vault, "after the denial")
        check(log.read_text().count("authentication successful") == 1, "the agent logged in again")
        check((vault.home / "token").read_text() == token, "the sink has another token")


def the_pki_health_check_reports_an_expiring_ca(vault: Program) -> None:
    vault.server.call("POST", "sys/mounts/pki", {"type": "pki"})
    vault.server.call("POST", "pki/root/generate/internal", {"common_name": "CA", "key_type": "ec", "ttl": "48h"})
    vault.log_in({"pki/*": ["read", "list"], "sys/*": ["read", "list"]})

    result = vault.run("pki", "health-check", "pki")
    check(re.search(r"^critical .*/issuer/", result.stdout, re.MULTILINE), result)


if __name__ == "__main__":
    run_checks(
        the_agent_replaces_a_revoked_token,
        the_agent_does_not_log_in_after_a_policy_denial,
        the_pki_health_check_reports_an_expiring_ca,
    )
