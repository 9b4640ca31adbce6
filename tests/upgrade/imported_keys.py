"""Migrates transit keys that may not rotate into an earlier release, into this one at version 9, and after its raise."""

from __future__ import annotations

import base64
import json
import os
import subprocess
from pathlib import Path

from launcher import check
from nodes import TIMEOUT_SECONDS, Node

# The command exports the first key. It needs a backup of the second, which has a disabled version.
KEYS = {"transit/keys/exported": 1, "transit/keys/backed-up": 2}


def import_keys(source: Node) -> None:
    source.call("POST", "sys/mounts/transit", {"type": "transit"})

    for path, min_version in KEYS.items():
        for command in ("import", "import-version"):
            result = source.cli("transit", command, path, base64.b64encode(os.urandom(32)).decode())
            check(result.returncode == 0, result.stderr)

        config = {"exportable": True, "allow_plaintext_backup": True, "min_decryption_version": min_version}
        source.call("POST", f"{path}/config", config)

        # In Vault, such a key can have a rotation period, which has no effect.
        backup = json.loads(base64.b64decode(source.call("GET", path.replace("keys", "backup"))["data"]["backup"]))
        backup["policy"]["auto_rotate_period"] = 3600 * 10**9
        encoded = base64.b64encode(json.dumps(backup).encode()).decode()
        source.call("POST", "transit/restore", {"backup": encoded, "force": True})


def run(directory: Path, old: Path, new: Path) -> None:
    source, target = Node(directory, "source"), Node(directory, "target")

    def reported(*flags: str) -> set[str]:
        environment = {"HOME": str(directory), "VAULT_ADDR": source.address, "VAULT_TOKEN": source.token}
        environment |= {"TENURE_ADDR": target.address, "TENURE_TOKEN": target.token}
        command = [str(new), "migrate", "-format=json", *flags]
        result = subprocess.run(command, env=environment, capture_output=True, timeout=TIMEOUT_SECONDS, check=False)
        check(result.returncode == 0, result)

        findings = json.loads(result.stdout)["findings"]
        return {path for finding in findings if "refuses to rotate" in finding["problem"] for path in finding["paths"]}

    def check_copies() -> None:
        check(reported() == set(KEYS), "the lost restriction is not reported")
        for path in KEYS:
            check(target.call("GET", path)["data"]["auto_rotate_period"] == 0, f"{path} will rotate by itself")

    try:
        for node, binary in ((source, new), (target, old)):
            node.start(binary)
            node.activate()
        import_keys(source)
        check_copies()

        target.call("DELETE", "sys/mounts/transit")
        target.stop()
        target.start(new)
        target.activate()

        check(reported("-dry-run") == set(KEYS), "the dry run does not predict the lost restriction")
        check_copies()

        check(target.cli("operator", "cluster-version", "raise").returncode == 0, "the raise failed")
        check(reported() == set(KEYS), "the unrestricted copies are not reported after the raise")
        check(not reported(*(f"-overwrite-path={path}" for path in KEYS)), "the restriction was not copied")
        for path in KEYS:
            check(target.request("POST", f"{path}/rotate").status == 400, f"{path} can be rotated")
    finally:
        for node in (source, target):
            node.stop(kill=True)
