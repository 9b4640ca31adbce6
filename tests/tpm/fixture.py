"""Three machines and a workstation, on which the guide's commands run.

No systemd runs here. Before a node starts, its machine does what the guide's unit files tell systemd to do.
"""

import contextlib
import hashlib
import json
import os
import shutil
import socket
import subprocess
import tempfile
import unittest
from collections.abc import Sequence
from pathlib import Path

import guide
from excerpts import expand_excerpts
from launcher import TIMEOUT_SECONDS, Process, check, spawn, wait_until_up
from nodes import Node, wait_for

BINARY = Path(os.environ["TENURE_TEST_BINARY"])
HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[1]
SECRET_PATH = "secret/app"


class Site:
    """A workstation and its machines. The workstation's files are in `directory`."""

    def __init__(self, test: unittest.TestCase, kind: type["Machine"]) -> None:
        self.directory = Path(test.enterContext(tempfile.TemporaryDirectory(prefix="tenure-tpm-")))
        (self.directory / "bin").mkdir()
        (self.directory / "bin/tenure").symlink_to(BINARY)
        self.environment = {
            "HOME": str(self.directory),
            "PATH": f"{self.directory}/bin:/usr/bin:/bin",
            "SITE": str(self.directory),
        }

        self.machines = [kind(self, f"node{number}") for number in (1, 2, 3)]
        for machine in self.machines:
            machine.join = [other for other in self.machines if other is not machine]
            test.addCleanup(machine.power_off)
            machine.power_on()

    def shell(self, *lines: str) -> str:
        """Runs commands and excerpts in one shell, and returns their output. Raises CheckFailed if one fails."""
        script = expand_excerpts("\n".join(lines))
        done = subprocess.run(
            ["bash", "-euo", "pipefail", "-c", f'. "$0"\n{script}', HERE / "remote.sh"],
            cwd=self.directory,
            env=self.environment,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            timeout=TIMEOUT_SECONDS,
            check=False,
        )

        check(done.returncode == 0, f"status {done.returncode} from {lines[-1]}:\n{done.stderr}")
        return done.stdout

    def initialize(self, machines: Sequence["Machine"] = ()) -> None:
        """Starts a cluster on `machines`, or on all machines, and waits until each of them votes."""
        machines = machines or self.machines
        for machine in machines:
            machine.start_service()

        self.environment["TENURE_ADDR"] = ",".join(machine.address for machine in self.machines)
        self.shell(f"TENURE_ADDR={machines[0].address}", guide.INITIALIZE)
        init = json.loads((self.directory / "init.json").read_text())
        self.recovery_keys: list[str] = init["recovery_keys_b64"]
        self.log_in(init["root_token"])

        names = {machine.name for machine in machines}
        wait_for(f"{names} to vote", lambda: {name for name, votes in self.members().items() if votes} == names)

    def log_in(self, token: str) -> None:
        """Uses `token` for all later requests and commands."""
        self.environment["TENURE_TOKEN"] = token
        for machine in self.machines:
            machine.token = token

    def active(self) -> "Machine":
        """Waits for an active node, and returns it."""
        return wait_for("an active node", lambda: next(filter(Node.is_active, self.machines), None))

    def standby(self) -> "Machine":
        """Returns a node other than the active one."""
        active = self.active()
        return next(machine for machine in self.machines if machine is not active)

    def members(self) -> dict[str, bool]:
        """Returns whether each member of the cluster is a voter."""
        servers = self.active().call("GET", "sys/storage/raft/configuration")["data"]["config"]["servers"]
        return {server["node_id"]: server["voter"] for server in servers}

    def write_secret(self, value: str) -> None:
        """Stores a value for `Machine.wait_for_secret`. The first call mounts the engine."""
        if "secret/" not in self.active().call("GET", "sys/mounts")["data"]:
            self.active().call("POST", "sys/mounts/secret", {"type": "kv"})

        wait_for("a write", lambda: self.active().request("PUT", SECRET_PATH, {"value": value}).ok)

    def files_with_key(self) -> set[Path]:
        """Returns the files that contain the static key as hex or as bytes."""
        key = self.shell(guide.RECOVER_KEY, 'echo "$key"').strip()
        forms = key.encode(), bytes.fromhex(key)

        files = (path for path in self.directory.rglob("*") if path.is_file() and not path.is_symlink())
        return {path for path in files if any(form in path.read_bytes() for form in forms)}


class Machine(Node):
    """A node with its own /etc and /run, which are directories of the test."""

    def __init__(self, site: Site, name: str) -> None:
        super().__init__(site.directory, name)
        self.site = site
        self.credentials = self.path("/run/credentials/tenure.service")
        self.extra_config = guide.SEAL_STANZA.replace("file://", f"file://{self.directory}")
        self.path("/etc/tenure").mkdir(parents=True)

    def path(self, absolute: str) -> Path:
        """Returns the location of one of this machine's files."""
        return self.directory / absolute.removeprefix("/")

    def power_on(self) -> None:
        """Starts the machine's devices."""

    def power_off(self) -> None:
        """Kills the node, and stops the machine's devices."""
        self.stop(kill=True)

    def load_credential(self) -> None:
        """Puts the static key in the service's credentials directory."""
        raise NotImplementedError

    def start_service(self) -> None:
        """Acts as `systemctl restart tenure`. Raises CheckFailed if the key cannot be decrypted."""
        self.stop()
        if self.path("/run").exists():
            shutil.rmtree(self.path("/run"))

        self.credentials.mkdir(parents=True)
        self.load_credential()
        for credential in self.credentials.iterdir():
            credential.chmod(0o400)

        self.start(BINARY)

    def is_sealed(self) -> bool:
        return bool(self.call("GET", "sys/seal-status")["sealed"])

    def wait_for_secret(self, value: str) -> None:
        """Waits until this node is unsealed and returns the value of `Site.write_secret`."""
        wait_for(
            f"{self.name} to return {value!r}",
            lambda: not self.is_sealed() and self.call("GET", SECRET_PATH)["data"]["value"] == value,
        )

    def wait_for_log(self, text: str) -> None:
        wait_for(f"{self.name} to log {text!r}", lambda: text in self.log.read_text())


class TpmMachine(Machine):
    """A machine with its own swtpm process."""

    tpm: Process | None = None

    def power_on(self, secure_boot_policy: str = "original") -> None:
        """Starts the TPM, and measures the policy into PCR 7 as firmware does."""
        state, address, log = self.path("tpm"), self.path("tpm.socket"), self.path("tpm.log")
        state.mkdir(exist_ok=True)

        def is_listening() -> bool:
            with contextlib.closing(socket.socket(socket.AF_UNIX)) as client:
                return client.connect_ex(str(address)) == 0

        command = ["swtpm", "socket", "--tpm2", "--tpmstate", f"dir={state}", "--flags", "not-need-init,startup-clear"]
        command += ["--server", f"type=unixio,path={address}", "--ctrl", f"type=unixio,path={address}.ctrl"]
        self.tpm = spawn(command, log, None)
        wait_until_up(self.tpm, log, is_listening)

        # systemd does not enforce a policy on a PCR that was never extended.
        digest = hashlib.sha256(secure_boot_policy.encode()).hexdigest()
        self.site.shell(f"tpm2_pcrextend --tcti=swtpm:path={address} 7:sha256={digest}")

    def power_off(self) -> None:
        super().power_off()

        if self.tpm is not None:
            self.tpm.terminate()
            self.tpm.wait(TIMEOUT_SECONDS)
            self.tpm = None

    def load_credential(self) -> None:
        name, source = guide.setting(guide.TPM_DROP_IN, "LoadCredentialEncrypted").split(":")
        self.site.shell(f"ssh {self.name} systemd-creds decrypt --name={name} {source} {self.credentials / name}")


class HsmMachine(Machine):
    """A machine that reaches the site's SoftHSM token."""

    def load_credential(self) -> None:
        self.path("/run/" + guide.setting(guide.HSM_UNIT, "RuntimeDirectory")).mkdir()
        variables = self.path(guide.setting(guide.HSM_UNIT, "EnvironmentFile"))
        command = guide.setting(guide.HSM_UNIT, "ExecStart")
        self.site.shell("unset MODULE PIN", f"set -a; . {variables}", f"ssh {self.name} {command}")

        name, source = guide.setting(guide.HSM_DROP_IN, "LoadCredential").split(":")
        shutil.copy(self.path(source), self.credentials / name)


def hsm_site(test: unittest.TestCase) -> Site:
    """Returns a site whose workstation and machines share an empty SoftHSM token."""
    site = Site(test, HsmMachine)
    for machine in site.machines:
        machine.path("/etc/tenure/hsm.env").write_text(guide.HSM_VARIABLES)

    config = site.directory / "softhsm.conf"
    config.write_text(f"directories.tokendir = {site.directory}/tokens\n")
    (site.directory / "tokens").mkdir()

    site.environment["SOFTHSM2_CONF"] = str(config)
    site.environment |= {name: guide.setting(guide.HSM_VARIABLES, name) for name in ("MODULE", "PIN")}
    site.shell('softhsm2-util --init-token --free --label tenure --pin "$PIN" --so-pin 654321')
    return site
