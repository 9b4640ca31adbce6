"""Runs the CLI, the agent and the Python SDK of an earlier release against an upgraded cluster."""

from __future__ import annotations

import json
import subprocess
from pathlib import Path
from typing import Any

from fixture_tools import run
from launcher import check
from nodes import TIMEOUT_SECONDS, Node, wait_for
from releases import Release

REPOSITORY = Path(__file__).resolve().parents[2]
POLICY = """
path "secret/*" { capabilities = ["create", "read", "update", "patch", "delete", "list"] }
path "transit/*" { capabilities = ["update"] }
"""
AGENT = """
vault { address = "http://127.0.0.1:%d" }
auto_auth {
  method "approle" {
    config = { role_id_file_path = "role-id", secret_id_file_path = "secret-id" }
  }
  sink "file" { config = { path = "token" } }
}
cache { use_auto_auth_token = true }
listener "tcp" {
  address = "127.0.0.1:%d"
  tls_disable = true
}
template_config { static_secret_render_interval = "1s" }
template {
  contents = "{{ with secret `secret/data/app` }}{{ .Data.data.password }}{{ end }}"
  destination = "password"
}
"""


class OldClients:
    """The clients of one release. They work in `directory`."""

    def __init__(self, directory: Path, binary: Path, release: Release) -> None:
        directory.mkdir()
        self.directory, self.binary, self.release = directory, binary, release

    def check(self, node: Node) -> None:
        """Runs every client against a node of a cluster whose version has been raised."""
        self.check_cli(node)
        self.save_snapshot(node)
        self.check_agent(node)
        self.check_python_sdk(node)

    def cli(self, node: Node, command: str, *arguments: str | Path) -> str:
        """Runs a command that must succeed, and returns its output."""
        result = node.cli(*command.split(), *map(str, arguments), binary=self.binary)
        check(result.returncode == 0, f"the old CLI: {command}: {result.stderr}")
        return result.stdout.strip()

    def expect(self, node: Node, command: str, expected: str) -> None:
        printed = self.cli(node, command)
        check(expected in printed, f"the old CLI: {command} lacks {expected!r}: {printed}")

    def save_snapshot(self, node: Node) -> bytes:
        file = self.directory / "saved.snap"
        self.cli(node, "operator raft snapshot save", file)
        return file.read_bytes()

    def check_cli(self, node: Node) -> None:
        """Also creates the mounts and the role that the other clients use."""
        self.expect(node, "status", "Sealed")
        self.expect(node, "operator raft list-peers", node.name)
        policy = self.directory / "app.hcl"
        policy.write_text(POLICY)
        self.cli(node, "policy write app", policy)
        self.expect(node, "policy read app", "transit/*")
        for command in (
            "secrets enable -path=secret kv-v2",
            "secrets enable transit",
            "write -force transit/keys/app",
            "auth enable approle",
            "write auth/approle/role/app token_policies=app",
            "auth enable userpass",
            "auth tune -default-lease-ttl=1h userpass",
            "write auth/userpass/users/ann password=correct token_policies=app",
            "kv put secret/app password=first",
            "kv patch secret/app user=ann",
        ):
            self.cli(node, command)
        self.expect(node, "secrets list", "transit/")
        self.expect(node, "auth list", "approle/")
        self.expect(node, "kv list secret", "app")
        self.expect(node, "kv get -field=password secret/app", "first")

        token = self.cli(node, "login -token-only -method=userpass username=ann password=correct")
        self.expect(node, f"token capabilities {token} transit/encrypt/app", "update")
        self.cli(node, "token renew", token)
        self.cli(node, "token revoke", token)
        lookup = node.cli("token", "lookup", token, binary=self.binary)
        check(lookup.returncode == 2, f"the old CLI looked up a revoked token: {lookup}")

        granted = self.cli(node, "lease grant -format=json -ttl=1h workers/old-cli")
        for command in ("lease renew", "lease lookup", "lease revoke"):
            self.cli(node, command, json.loads(granted)["lease_id"])

    @staticmethod
    def approle(node: Node) -> tuple[str, str]:
        role_id = node.call("GET", "auth/approle/role/app/role-id")["data"]["role_id"]
        return role_id, node.call("POST", "auth/approle/role/app/secret-id")["data"]["secret_id"]

    def check_agent(self, node: Node) -> None:
        """Checks auto-auth, a sink, the proxy, a template, and the login after a revocation."""
        proxy = Node(self.directory, "agent")
        home = proxy.directory
        role_id, secret_id = self.approle(node)
        (home / "role-id").write_text(role_id)
        (home / "secret-id").write_text(secret_id)
        (home / "agent.hcl").write_text(AGENT % (node.api_port, proxy.api_port))

        def content(name: str) -> str:
            return (home / name).read_text() if (home / name).exists() else ""

        def expect_password(password: str) -> None:
            def proxied() -> Any:
                return proxy.call("GET", "secret/data/app")["data"]["data"]["password"]

            node.call("POST", "secret/data/app", {"data": {"password": password}})
            wait_for("the old agent's proxy", lambda: proxied() == password)
            wait_for("the old agent's template", lambda: content("password") == password)

        command = [str(self.binary), "agent", "-config=agent.hcl"]
        with proxy.log.open("wb") as log:
            agent = subprocess.Popen(command, cwd=home, env={}, stdout=log, stderr=log)
        try:
            token = wait_for("the old agent's token", lambda: content("token"))
            expect_password("second")
            expect_password("third")
            node.call("POST", "auth/token/revoke-self", token=token)
            expect_password("fourth")
            wait_for("the old agent's next token", lambda: content("token") != token)
        finally:
            agent.kill()
            agent.wait(TIMEOUT_SECONDS)

    def check_python_sdk(self, node: Node) -> None:
        """Builds the SDK from the release's commit, and runs `old_python_sdk.py` on it."""
        source = run("git", "archive", self.release.commit, "proto", "sdk/python", cwd=REPOSITORY)
        run("tar", "-x", input=source, cwd=self.directory)
        python = run(REPOSITORY / ".ci/python-sdk", "python").decode().strip()
        project = self.directory / "sdk/python"
        run(python, project / "hatch_build.py")
        environment = {
            "PYTHONPATH": str(project / "src"),
            "TENURE_ADDR": f"http://127.0.0.1:{node.api_port}",
        }
        script = Path(__file__).with_name("old_python_sdk.py")
        arguments = (self.release.version, *self.approle(node))
        run(python, "-B", script, *arguments, env=environment, timeout=TIMEOUT_SECONDS)
