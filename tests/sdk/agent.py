"""Runs a real agent, with auto-auth and a cache."""

import json
import os

from cluster import TIMEOUT_S
from launcher import free_ports, running
from scenario import Scenario


def start_agent(s: Scenario, upstream: str) -> str:
    """Returns the URL of an agent that sends all requests with a token of the scenario's AppRole."""
    home = s.cluster.home / s.name
    home.mkdir()
    (home / "role-id").write_text("app")
    (home / "secret-id").write_text(s.new_secret_id())

    [port] = free_ports(1)
    files = {f"{name}_id_file_path": str(home / f"{name}-id") for name in ("role", "secret")}
    method = {"type": "approle", "mount_path": f"auth/{s.name}", "config": files}
    config = {
        "vault": {"address": upstream, "ca_cert": str(s.cluster.ca_file)},
        "auto_auth": {"method": [method]},
        "cache": {"use_auto_auth_token": "force"},
        "listener": {"tcp": {"address": f"127.0.0.1:{port}", "tls_disable": True}},
    }
    (home / "agent.json").write_text(json.dumps(config))

    url = f"http://127.0.0.1:{port}"
    command = [s.cluster.binary, "agent", f"-config={home}/agent.json"]
    environment = {"PATH": os.environ["PATH"], "HOME": str(home)}

    def is_logged_in() -> bool:
        return s.cluster.status(url, "auth/token/lookup-self") == 200

    # The agent's log is printed with the driver's if the scenario fails.
    s.cleanup.enter_context(running(command, s.driver.log, environment, is_logged_in))
    return url


def connect_to_agent(s: Scenario, url: str) -> None:
    s.driver.call("connect", addresses=[url], token="replaced-by-the-agent", timeout=TIMEOUT_S)
