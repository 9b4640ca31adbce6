"""A mount of the ldap auth method, as its administrator and its users see it."""

import itertools
import urllib.parse
from typing import Any

from directory import PASSWORD
from launcher import DevServer, check, send

NUMBERS = itertools.count()


def expect(actual: object, expected: object) -> None:
    check(actual == expected, f"expected {expected!r}, got {actual!r}")


def log_in(server: DevServer, mount: str, name: str, body: object) -> tuple[int, Any]:
    """Returns the status and body of a login, which is sent without a token."""
    response = send(server.address, "POST", f"{mount}/login/{urllib.parse.quote(name)}", body, {})
    return response.status, response.json


class Mount:
    """Each of `groups` is mapped to a policy with its letters and digits as the name."""

    def __init__(self, server: DevServer, config: dict[str, object], *groups: str, path: str = "") -> None:
        self.server, self.path = server, f"auth/{path or f'ldap-{next(NUMBERS)}'}"
        server.call("POST", f"sys/{self.path}", {"type": "ldap"})
        self.accessor = server.call("GET", f"sys/{self.path}")["data"]["accessor"]
        self.write("config", config)
        for name in groups:
            self.write(f"groups/{name}", {"policies": "".join(filter(str.isalnum, name.lower()))})

    def write(self, path: str, body: object) -> None:
        self.server.call("POST", f"{self.path}/{urllib.parse.quote(path)}", body)

    def add_external_group(self, name: str, policy: str) -> None:
        group = {"name": f"{self.accessor}-{policy}", "type": "external", "policies": policy}
        group_id = self.server.call("POST", "identity/group", group)["data"]["id"]
        alias = {"name": name, "mount_accessor": self.accessor, "canonical_id": group_id}
        self.server.call("POST", "identity/group-alias", alias)

    def status(self, name: str, password: str = PASSWORD) -> int:
        return log_in(self.server, self.path, name, {"password": password})[0]

    def auth(self, name: str) -> Any:
        """Returns the result of a login that must succeed."""
        status, response = log_in(self.server, self.path, name, {"password": PASSWORD})
        check(status == 200, f"{name}: {status} {response}")
        return response["auth"]

    def policies(self, name: str) -> list[str]:
        return sorted(set(self.auth(name)["policies"]) - {"default"})

    def renew(self, auth: Any) -> int:
        return self.server.request("POST", "auth/token/renew", {"token": auth["client_token"]})[0]
