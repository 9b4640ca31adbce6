"""Runs a Nomad job that logs in with its workload identity. Usage: check.py SERVER_BINARY NOMAD_BINARY"""

import contextlib
import json
import os
import pwd
import shutil
from collections.abc import Iterator
from pathlib import Path

from launcher import check, free_ports, running, wait_for
from program import Program, run_checks

JOB = Path(__file__).with_name("job.hcl")
ROLE = {
    "role_type": "jwt",
    "bound_audiences": ["tenure"],
    "user_claim": "/nomad_job_id",
    "user_claim_json_pointer": True,
    "claim_mappings": {"nomad_job_id": "job"},
    "token_policies": ["app"],
    "token_period": "30m",
}


def unprivileged_command(nomad: Program) -> list[str]:
    """Returns a command that runs Nomad without root, with which it would leave cgroups and mounts behind."""
    if os.geteuid() != 0:
        return [nomad.binary]

    user = pwd.getpwnam("nobody")
    os.chown(nomad.home, user.pw_uid, user.pw_gid)

    # That user cannot read root's cache.
    copy = str(shutil.copy(nomad.binary, nomad.home))
    return ["setpriv", f"--reuid={user.pw_uid}", f"--regid={user.pw_gid}", "--clear-groups", copy]


@contextlib.contextmanager
def running_agent(nomad: Program) -> Iterator[str]:
    """Runs a Nomad server and client that contact only Tenure, and yields their URL."""
    http, rpc, serf = free_ports(3)
    address = f"http://127.0.0.1:{http}"
    nomad.environment["NOMAD_ADDR"] = address

    config = nomad.home / "nomad.hcl"
    config.write_text(f"""
        data_dir = "{nomad.home}/data"
        log_level = "info"
        disable_update_check = true
        ports {{ http = {http}, rpc = {rpc}, serf = {serf} }}
        consul {{
          # Even without discovery, Nomad would call a Consul agent on the default port.
          address = "unix://{nomad.home}/no-consul"
          auto_advertise = false
          server_auto_join = false
          client_auto_join = false
        }}
        client {{
          cpu_total_compute = 1000
          options {{
            "driver.allowlist" = "raw_exec"
            "fingerprint.denylist" = "consul,env_aws,env_azure,env_digitalocean,env_gce"
          }}
        }}
        vault {{
          enabled = true
          address = "{nomad.server.address}"
          default_identity {{ aud = ["tenure"], ttl = "1h" }}
        }}
    """)

    def is_ready() -> bool:
        return "ready" in nomad.run("node", "status").stdout

    command = [*unprivileged_command(nomad), "agent", "-dev", f"-config={config}"]
    with running(command, nomad.home / "nomad.log", nomad.environment, is_ready):
        wait_for("Nomad has a signing key", lambda: "active" in nomad.output("operator", "root", "keyring", "list"))
        yield address


def a_job_reads_its_secret(nomad: Program) -> None:
    server = nomad.server
    server.call("POST", "secret/data/shop", {"data": {"password": "canary"}})
    server.call("POST", "sys/auth/jwt-nomad", {"type": "jwt"})

    accessor = server.call("GET", "sys/auth")["data"]["jwt-nomad/"]["accessor"]
    nomad.write_policy({"secret/data/{{identity.entity.aliases." + accessor + ".metadata.job}}": ["read"]})

    def is_complete() -> bool:
        allocations = json.loads(nomad.output("job", "allocs", "-json", "shop"))
        states = {allocation["ClientStatus"] for allocation in allocations}
        check("failed" not in states, allocations)
        return "complete" in states

    with running_agent(nomad) as address:
        config = {"jwks_url": f"{address}/.well-known/jwks.json", "default_role": "jobs"}
        server.call("POST", "auth/jwt-nomad/config", config)
        server.call("POST", "auth/jwt-nomad/role/jobs", ROLE)

        nomad.output("job", "run", "-detach", str(JOB))
        wait_for("the job completes", is_complete)

        printed = nomad.output("alloc", "logs", "-job", "shop")
        check(printed == "canary\n", f"the job printed {printed!r}")


if __name__ == "__main__":
    run_checks(a_job_reads_its_secret)
