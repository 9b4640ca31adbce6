"""Runs the gRPC guide's client against a node with TLS. Usage: over_tls.py BINARY PROGRAM"""

import contextlib
import os
import re
import subprocess
import sys
import tempfile
from pathlib import Path

from cluster import Cluster


def main(binary: str, program: str) -> None:
    with contextlib.ExitStack() as stack:
        home = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        cluster = Cluster(binary, home, 1)
        stack.callback(cluster.stop)
        cluster.start()
        cluster.call("POST", "sys/mounts/secret", type="kv", options={"version": "2"})

        [url] = cluster.addresses
        (home / "tenure").symlink_to(binary)
        os.environ.update(HOME=str(home), PATH=f"{home}:{os.environ['PATH']}", TENURE_ADDR=url)
        os.environ.update(TENURE_CACERT=str(cluster.ca_file), TENURE_TOKEN=cluster.root_token)
        exports = subprocess.check_output(["examples/setup.sh"], text=True)
        os.environ.update(re.findall(r"(\w+)=(\S+)", exports))

        several = {"TENURE_ADDR": f"{url},{url}"}
        for variables in ({}, several, several | {"TENURE_TLS_SERVER_NAME": "tenure.example.com"}):
            output = subprocess.check_output([sys.executable, program], env=os.environ | variables)
            assert output.endswith(b"decrypted: hello\n"), output


if __name__ == "__main__":
    main(*sys.argv[1:])
