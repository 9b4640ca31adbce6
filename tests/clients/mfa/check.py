"""Logs in with each CLI and a code from oathtool, with -mfa and at the CLI's prompt.

Usage: check.py BINARY CLI...
"""

import os
import sys
import tempfile
from pathlib import Path

from launcher import DevServer, check, dev_server
from second_factor import code, on_terminal

TOTP = "identity/mfa/method/totp"
PROMPT = 'of type "totp":'


def create_user(server: DevServer, name: str, method: str) -> str:
    """Creates a user who needs a code of `method`, and returns the enrollment URL."""
    password = {"password": "right"}
    server.call("POST", f"auth/userpass/users/{name}", password)
    entity = server.call("POST", f"auth/userpass/login/{name}", password)["auth"]["entity_id"]

    enforcement = {"mfa_method_ids": [method], "identity_entity_ids": [entity]}
    server.call("POST", f"identity/mfa/login-enforcement/{name}", enforcement)

    enrollment = server.call("POST", f"{TOTP}/admin-generate", {"method_id": method, "entity_id": entity})
    return enrollment["data"]["url"]


def check_cli(server: DevServer, cli: str, method: str) -> None:
    name = Path(cli).name
    url = create_user(server, name, method)
    token_file = Path.home() / ".vault-token"

    def log_in(flags: str, *dialogue: tuple[str, str], succeeds: bool) -> None:
        token_file.unlink(missing_ok=True)
        command = f"{cli} login -method=userpass {flags} username={name} password=right"
        status, screen = on_terminal(command, *dialogue)
        check((status == 0, token_file.exists()) == (succeeds, succeeds), screen)

        if succeeds:
            token = server.call("POST", "auth/token/lookup", {"token": token_file.read_text()})
            check(token["data"]["meta"] == {"username": name}, token)

    log_in(f"-mfa={method}:{code(url, 10)}", succeeds=False)
    log_in(f"-mfa={method}:{code(url)}", succeeds=True)
    log_in("", (PROMPT, code(url, 10)), succeeds=False)
    log_in("", (PROMPT, code(url, 1)), succeeds=True)
    print(f"ok: {name} login, with -mfa and at the prompt")


def main() -> None:
    binary, *clis = sys.argv[1:]
    with tempfile.TemporaryDirectory() as home, dev_server(binary, Path(home)) as server:
        os.environ.update(HOME=home, VAULT_ADDR=server.address, BAO_ADDR=server.address)
        server.call("POST", "sys/auth/userpass", {"type": "userpass"})
        method = server.call("POST", TOTP, {"issuer": "Example", "period": "1h"})["data"]["method_id"]

        for cli in clis:
            check_cli(server, cli, method)


if __name__ == "__main__":
    main()
