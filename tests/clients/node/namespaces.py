"""Runs the Node example in a namespace. Usage: namespaces.py BINARY, in the directory of the built example."""

import os
import re
import subprocess
import sys
import tempfile
from pathlib import Path

ROOT = Path(__file__).resolve().parents[3]
sys.path.insert(0, str(ROOT / "tests/launcher"))
from launcher import ROOT_TOKEN, TIMEOUT_SECONDS, DevServer, dev_server, free_ports, running  # noqa: E402


def set_up(server: DevServer, home: Path) -> dict[str, str]:
    """Prepares the namespace `shop`, and returns the example's other variables."""
    server.call("POST", "sys/namespaces/shop")
    server.call("POST", "shop/sys/mounts/secret", {"type": "kv-v2"})

    (home / "tenure").symlink_to(sys.argv[1])
    environment = os.environ | {"PATH": f"{home}:{os.environ['PATH']}", "TENURE_ADDR": server.address}
    as_root = environment | {"TENURE_TOKEN": ROOT_TOKEN, "TENURE_NAMESPACE": "shop"}
    exports = subprocess.check_output([ROOT / "examples/setup.sh"], env=as_root, text=True)
    return environment | dict(re.findall(r"(\w+)=(\S+)", exports))


def wait_for_output(text: str, log: Path, environment: dict[str, str]) -> None:
    with running(["node", "build/main.js"], log, environment, lambda: text in log.read_text()):
        pass


def main() -> None:
    with tempfile.TemporaryDirectory() as home, dev_server(sys.argv[1], Path(home)) as server:
        environment = set_up(server, Path(home))
        for version, name in enumerate(["TENURE_NAMESPACE", "BAO_NAMESPACE", "VAULT_NAMESPACE"], 1):
            variables = environment | {"VAULT_NAMESPACE": "other"} | {name: "/shop/"}
            wait_for_output(f"watched version {version}: abc", Path(home, name), variables)

        assert server.request("GET", "shop/secret/data/example/node")[0] == 200
        assert server.request("GET", "secret/data/example/node")[0] == 404

    variables = {"TENURE_ADDR": f"http://127.0.0.1:{free_ports(1)[0]}", "TENURE_NAMESPACE": "shop"}
    subprocess.run(["node", "build/failed_check.js"], env=os.environ | variables, check=True, timeout=TIMEOUT_SECONDS)
    print("the example uses its namespace, and does not log in to a server that would ignore it")


main()
