"""Runs the Node example over TLS. Its watch must report each change once, through a leader kill, the
token's max TTL and a revocation. Usage: watch.py BINARY, in the directory of the built example."""

import os
import re
import subprocess
import sys
import tempfile
from pathlib import Path

ROOT = Path(__file__).resolve().parents[3]
sys.path.insert(0, str(ROOT / "tests/sdk"))
from cluster import Cluster, wait_until  # noqa: E402
from launcher import spawn  # noqa: E402

TTL_S = 9


def check(cluster: Cluster) -> None:
    cluster.call("POST", "sys/mounts/secret", type="kv", options={"version": "2"})
    (cluster.home / "tenure").symlink_to(cluster.binary)
    environment = os.environ | {
        "PATH": f"{cluster.home}:{os.environ['PATH']}",
        "TENURE_ADDR": ",".join(cluster.active_first()),
        "TENURE_CACERT": str(cluster.ca_file),
        "TENURE_TLS_SERVER_NAME": "tenure.example.com",
    }
    as_root = environment | {"TENURE_TOKEN": cluster.root_token}
    exports = subprocess.check_output([ROOT / "examples/setup.sh"], env=as_root, text=True)
    environment.update(re.findall(r"(\w+)=(\S+)", exports))
    cluster.call("POST", "auth/approle/role/example", token_ttl=TTL_S, token_max_ttl=2 * TTL_S)
    log, versions = cluster.home / "example.out", [1]

    def expect_all_versions() -> None:
        def watched() -> list[int]:
            assert example.poll() is None, log.read_text()
            return [int(n) for n in re.findall(r"watched version (\d+): abc\n", log.read_text())]

        wait_until("the change is printed", lambda: len(watched()) >= len(versions))
        assert watched() == versions, log.read_text()

    def write() -> None:
        response = cluster.call("POST", "secret/data/example/node", data={"password": "abc"})
        versions.append(response["version"])
        expect_all_versions()

    def tokens() -> list[str]:
        accessors = cluster.call("LIST", "auth/token/accessors")["keys"]
        return [accessor for accessor in accessors if accessor != root_accessor]

    root_accessor = cluster.call("GET", "auth/token/lookup-self")["accessor"]
    example = spawn(["node", "build/main.js"], log, environment)
    try:
        expect_all_versions()
        first = tokens()[0]
        wait_until(
            "the token is renewed",
            lambda: "last_renewal" in cluster.call("POST", "auth/token/lookup-accessor", accessor=first),
        )
        wait_until("a second login overlaps the first", lambda: {first} < set(tokens()))
        wait_until("the first token expires", lambda: first not in tokens())
        write()
        cluster.kill_active()
        write()
        cluster.call("PUT", "sys/leases/revoke-prefix/auth/approle/login")
        write()
    finally:
        example.kill()
    print("the watch reported each change once, over TLS")


with tempfile.TemporaryDirectory() as home:
    nodes = Cluster(sys.argv[1], Path(home))
    try:
        nodes.start()
        check(nodes)
    finally:
        nodes.stop()
