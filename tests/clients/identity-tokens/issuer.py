"""A development server with a user who may get identity tokens."""

import contextlib
import json
import tempfile
import urllib.error
import urllib.request
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from launcher import ROOT_TOKEN, DevServer, dev_server

ALGORITHMS = ["RS256", "RS384", "RS512", "ES256", "ES384", "ES512", "EdDSA"]
POLICY = 'path "identity/oidc/token/*" { capabilities = ["read"] }'


@contextlib.contextmanager
def start(binary: str) -> Iterator[DevServer]:
    with tempfile.TemporaryDirectory() as home, dev_server(binary, Path(home)) as server:
        yield server


class Issuer:
    """Creates the user ann, whose entity is in the group web, and through it in the group all."""

    def __init__(self, server: DevServer) -> None:
        self.server, self.requests = server, 0
        server.call("POST", "sys/auth/userpass", {"type": "userpass"})
        server.call("POST", "sys/policies/acl/caller", {"policy": POLICY})
        server.call("POST", "auth/userpass/users/ann", {"password": "p", "token_policies": "caller"})
        self.accessor = server.call("GET", "sys/auth")["data"]["userpass/"]["accessor"]
        self.entity = server.call("POST", "identity/entity", {"name": "ann", "metadata": {"team": "shop"}})["data"]["id"]
        alias = {"name": "ann", "mount_accessor": self.accessor, "custom_metadata": {"desk": "7"}}
        server.call("POST", "identity/entity-alias", alias | {"canonical_id": self.entity})
        web = server.call("POST", "identity/group", {"name": "web", "member_entity_ids": [self.entity]})
        server.call("POST", "identity/group", {"name": "all", "member_group_ids": [web["data"]["id"]]})
        self.caller = server.call("POST", "auth/userpass/login/ann", {"password": "p"})["auth"]["client_token"]

    def send(self, method: str, path: str, body: Any = None, token: str = ROOT_TOKEN) -> Any:
        """Returns the data or raw JSON of a response, "ok" if it has none, or the status of an error."""
        self.requests += 1
        content = None if body is None else json.dumps(body).encode()
        url, headers = f"{self.server.address}/v1/identity/oidc/{path}", {"X-Vault-Token": token} if token else {}
        try:
            with urllib.request.urlopen(urllib.request.Request(url, content, headers, method=method)) as response:
                document = json.loads(response.read() or "{}")
        except urllib.error.HTTPError as error:
            return error.code
        return document.get("data", document) or "ok"

    def write(self, path: str, **fields: Any) -> None:
        self.server.call("POST", f"identity/oidc/{path}", fields)

    def token(self, role: str) -> str:
        return str(self.send("GET", f"token/{role}", token=self.caller)["token"])
