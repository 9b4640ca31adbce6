"""Runs Vault's CLI as an event subscriber, with and without TLS.

Usage: subscribe.py TENURE_BINARY VAULT_BINARY

Only Vault Enterprise serves events, so the expected events are those in the source of Vault's kv
plugin. Policies with `subscribe` are compared with a real Vault.
"""

import contextlib
import json
import os
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from launcher import ROOT_TOKEN, TIMEOUT_SECONDS, DevServer, check, dev_server, free_ports, wait_until_up
from nodes import Node

# Allows the events below `app` in both mounts.
POLICY = """
path "sys/events/subscribe/kv*" { capabilities = ["read"] }
path "+/+/app/*" {
  capabilities = ["read", "subscribe"]
  subscribe_event_types = ["kv*"]
}
"""
SECRET = {"data": {"canary": "canary"}}
# A request, and the type and metadata of its event.
CHANGES: list[tuple[str, str, Any, str, dict[str, str]]] = [
    ("POST", "v1/x/app/a", SECRET, "kv-v1/write", {"data_path": "v1/x/app/a"}),
    ("DELETE", "v1/x/app/a", None, "kv-v1/delete", {}),
    ("POST", "v2/data/app/a", SECRET, "kv-v2/data-write", {"data_path": "v2/data/app/a", "current_version": "1"}),
    ("PATCH", "v2/data/app/a", SECRET, "kv-v2/data-write", {"data_path": "v2/data/app/a", "current_version": "2"}),
    ("DELETE", "v2/data/app/a", None, "kv-v2/data-delete", {"current_version": "2"}),
    ("POST", "v2/delete/app/a", {"versions": [1]}, "kv-v2/delete", {"current_version": "2", "deleted_versions": "[1]"}),
    (
        "POST",
        "v2/undelete/app/a",
        {"versions": [1, 2]},
        "kv-v2/undelete",
        {"data_path": "v2/data/app/a", "current_version": "2", "undeleted_versions": "[1,2]"},
    ),
    (
        "POST",
        "v2/destroy/app/a",
        {"versions": [1]},
        "kv-v2/destroy",
        {"current_version": "2", "destroyed_versions": "[1]"},
    ),
    ("POST", "v2/metadata/app/a", {"max_versions": 3}, "kv-v2/metadata-write", {"data_path": "v2/metadata/app/a"}),
    ("DELETE", "v2/metadata/app/a", None, "kv-v2/metadata-delete", {}),
]
CAPABILITIES = [["subscribe"], ["read", "subscribe", "sudo"], ["subscribe", "deny"], ["Subscribe"], [" subscribe"], []]
EVENT_TYPES: list[Any] = [["*"], ["kv*", "KV-V2/*"], [], [""], [" "], ["a,b"], "*", "", [["*"]], [1], {}, True]
# Vault's HCL decoder converts these values. Tenure requires a list of strings.
ONLY_VAULT_ACCEPTS: list[Any] = [[1], {}]
# Rules with a missing, misspelled or repeated key, or with the older `policy` key.
OTHER_RULES = [
    'capabilities = ["subscribe"]',
    'capabilities = "subscribe"',
    'subscribe_event_types = ["*"]',
    'Subscribe_Event_Types = ["*"]',
    'subscribe_event_type = ["*"]',
    'subscribe_event_types = ["a"]\nsubscribe_event_types = ["b"]',
    'policy = "sudo"\nsubscribe_event_types = ["*"]',
    'policy = "subscribe"',
]


class Cli:
    """Runs Vault's CLI against one listener."""

    def __init__(self, vault: str, home: Path, address: str) -> None:
        self.vault, self.home = vault, home
        self.environment = {"HOME": str(home), "VAULT_ADDR": address, "VAULT_CACERT": str(home / "tls.crt")}

    def run(self, token: str, *arguments: str) -> subprocess.CompletedProcess[str]:
        environment = dict(self.environment, VAULT_TOKEN=token)
        command = [self.vault, *arguments]
        return subprocess.run(command, env=environment, capture_output=True, text=True, timeout=TIMEOUT_SECONDS)

    @contextlib.contextmanager
    def subscribe(self, token: str, output: Path) -> Iterator[subprocess.Popen[bytes]]:
        with output.open("wb") as file:
            command = [self.vault, "events", "subscribe", "kv*"]
            process = subprocess.Popen(command, env=dict(self.environment, VAULT_TOKEN=token), stdout=file, stderr=file)
        try:
            yield process
        finally:
            process.kill()
            process.wait()


@contextlib.contextmanager
def tenure_node(binary: str, vault: str, home: Path) -> Iterator[tuple[DevServer, list[Cli]]]:
    """Runs an unsealed node with a plaintext and a TLS listener, and yields a CLI for each."""
    certificate = "req -x509 -newkey rsa:2048 -nodes -subj /CN=tenure -addext subjectAltName=IP:127.0.0.1"
    files = ["-keyout", "tls.key", "-out", "tls.crt"]
    subprocess.run(["openssl", *certificate.split(), *files], cwd=home, check=True, capture_output=True)

    node = Node(home, "a", TIMEOUT_SECONDS, request_timeout=TIMEOUT_SECONDS)
    node.environment = dict(os.environ)
    [tls] = free_ports(1)
    tls_files = f'tls_cert_file = "{home}/tls.crt"\ntls_key_file = "{home}/tls.key"'
    node.extra_config = f'listener "tcp" {{\naddress = "127.0.0.1:{tls}"\n{tls_files}\n}}'

    try:
        node.start(Path(binary))
        check(node.request("GET", "sys/health").status == 501, "a new node does not report that it is uninitialized")
        node.activate()

        clis = [Cli(vault, home, address) for address in (node.address, f"https://127.0.0.1:{tls}")]
        created = clis[0].run(node.token, "token", "create", f"-id={ROOT_TOKEN}")
        check(created.returncode == 0, created.stderr)
        yield DevServer(node.api_port), clis
    finally:
        node.stop(kill=True)


def wait_for_marker(server: DevServer, process: subprocess.Popen[bytes], output: Path, name: str) -> None:
    """Writes a secret until its event is printed. The CLI does not report when it has connected."""

    def is_printed() -> bool:
        server.call("POST", f"v2/data/app/{name}", SECRET)
        time.sleep(0.2)
        return name in output.read_text()

    wait_until_up(process, output, is_printed)


def check_events(server: DevServer, cli: Cli) -> None:
    token = server.call("POST", "auth/token/create", {"policies": ["subscriber"]})["auth"]["client_token"]
    output = cli.home / "events"
    with cli.subscribe(token, output) as process:
        wait_for_marker(server, process, output, "first-marker")
        for method, path, body, _, _ in CHANGES:
            server.call(method, path.replace("app/", "hidden/"), body)
            server.call(method, path, body)
        wait_for_marker(server, process, output, "last-marker")
        server.call("POST", "auth/token/revoke", {"token": token})
        check(process.wait(TIMEOUT_SECONDS) == 1, "the CLI did not report the revocation")
    *lines, error = output.read_text().splitlines()
    check("INVALID_TOKEN" in error and "canary" not in output.read_text(), error)
    events = [json.loads(line) for line in lines if "-marker" not in line]
    check(len({event["id"] for event in events}) == len(CHANGES), events)
    for event, (_, path, _, event_type, fields) in zip(events, CHANGES, strict=True):
        metadata = {"modified": "true", "operation": event_type.split("/")[1], "path": path, **fields}
        data = event["data"]
        check((data["event_type"], data["event"]["metadata"]) == (event_type, metadata), event)
        check(data["plugin_info"]["mount_path"] == path[:3] and "namespace" not in data, event)

    for arguments in (["-filter=operation == write", "kv*"], ["-namespaces=team", "kv*"], ["database/*"]):
        result = cli.run(ROOT_TOKEN, "events", "subscribe", *arguments)
        check(result.returncode == 1 and "400" in result.stderr, result)
    result = cli.run(token, "events", "subscribe", "kv*")
    check(result.returncode == 1 and "403" in result.stderr, result)
    print(f"{cli.environment['VAULT_ADDR'].split(':')[0]}: {len(events)} events, a revocation and 4 rejections")


def rule(capabilities: list[str], event_types: Any) -> str:
    return f"capabilities = {json.dumps(capabilities)}\nsubscribe_event_types = {json.dumps(event_types)}"


def compare_policies(tenure: DevServer, vault: DevServer) -> None:
    """Checks that both servers accept the same policies, and report the same capabilities."""
    servers = (tenure, vault)
    tokens = [one.call("POST", "auth/token/create", {"policies": ["p"]})["auth"]["client_token"] for one in servers]
    cases = [rule(one, ["*"]) for one in CAPABILITIES] + [rule(["subscribe"], one) for one in EVENT_TYPES] + OTHER_RULES
    known = [rule(["subscribe"], one) for one in ONLY_VAULT_ACCEPTS]
    differences = []
    for case in cases:
        text = f'path "a" {{\n{case}\n}}'
        results = []
        for server, token in zip(servers, tokens, strict=True):
            is_accepted = server.request("PUT", "sys/policies/acl/p", {"policy": text})[0] < 300
            granted = server.call("POST", "sys/capabilities", {"token": token, "path": "a"})["data"]["capabilities"]
            results.append(sorted(granted) if is_accepted else None)
        is_expected = (results[0] is None and results[1] is not None) if case in known else results[0] == results[1]
        if not is_expected:
            differences.append(f"{case!r}: Tenure {results[0]}, Vault {results[1]}")
    check(not differences, "\n".join(differences))
    print(f"{len(cases)} policies compared with Vault, with {len(ONLY_VAULT_ACCEPTS)} known to differ")


def main(binary: str, vault: str) -> None:
    with tempfile.TemporaryDirectory() as directory, tenure_node(binary, vault, Path(directory)) as (server, clis):
        for version in "12":
            server.call("POST", f"sys/mounts/v{version}", {"type": "kv", "options": {"version": version}})
        server.call("PUT", "sys/policies/acl/subscriber", {"policy": POLICY})
        for cli in clis:
            check_events(server, cli)
        with tempfile.TemporaryDirectory() as home, dev_server(vault, Path(home)) as reference:
            compare_policies(server, reference)


if __name__ == "__main__":
    main(*sys.argv[1:])
