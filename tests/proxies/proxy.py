"""Runs real proxies on loopback, with the guide's configurations or with default settings."""

import contextlib
import os
import re
import socket
import tempfile
from collections.abc import Iterator, Sequence
from pathlib import Path

from cluster import Cluster
from launcher import free_ports, running
from sdks import ROOT

PAGES = [ROOT / "docs/operations/load-balancers.md", ROOT / "docs/reference/network.md"]
# Debian has no Traefik, so it is tested only if this variable names the program.
TRAEFIK = os.environ.get("TENURE_TEST_TRAEFIK", "")


def guide_blocks(heading: str) -> list[tuple[str, str]]:
    """Returns the language and the text of each code block in a section of the guide or its reference."""
    pages = "".join(page.read_text() for page in PAGES)
    section = pages.split(f"\n## {heading}\n")[1].split("\n## ")[0]
    return re.findall(r"```(\w+)\n(.*?)```", section, re.DOTALL)


def guide_listener(setting: str) -> dict[str, str]:
    """Returns the settings of the guide's listener that has this setting."""
    [block] = [text for _, text in guide_blocks("The client's address") if setting in text]
    return dict(re.findall(r'(\w+) += "(.*)"', block.replace("10.0.0.10", "127.0.0.1")))


@contextlib.contextmanager
def from_guide(heading: str, home: Path, nodes: Sequence[str], omit: str = "") -> Iterator[str]:
    """Yields the URL of a proxy. Only its addresses, paths, user and worker count are changed.

    `omit` is a directive to leave out.
    """
    [(_, config)] = guide_blocks(heading)
    config = config.replace(omit, "")
    program = heading.split()[0].lower()
    [port] = free_ports(1)

    config = config.replace("10.0.0.10:443", f"127.0.0.1:{port}")
    for number, node in enumerate(nodes, 1):
        config = config.replace(f"10.0.0.{number}:8200", node.removeprefix("https://"))
    assert "10.0.0." not in config, "the guide has an address that the test does not replace"

    config = config.replace("/etc/ssl/tenure", str(home))
    config = config.replace("worker_processes auto", "worker_processes 2")
    config = re.sub(r"(?m)^ *(user|pid|error_log) .*\n", "", config)
    with _run(program, config, home, port):
        yield f"https://127.0.0.1:{port}"


@contextlib.contextmanager
def with_defaults(cluster: Cluster) -> Iterator[dict[str, str]]:
    """Yields the URLs, by name, of proxies that use HTTP/1.x to the cluster's first node."""
    node, pem = cluster.addresses[0], cluster.home / "balancer.pem"
    ports = free_ports(7)
    binds = [f"127.0.0.1:{port}" for port in ports]

    nginx = f"""
        events {{}}
        http {{
            access_log off;
            server {{
                listen {binds[0]};
                listen {binds[1]} ssl;
                listen {binds[2]} ssl http2;
                ssl_certificate {pem};
                ssl_certificate_key {pem};
                location / {{ proxy_pass {node}; }}
            }}
        }}
    """
    # The timeouts are those of Debian's haproxy.cfg.
    haproxy = f"""
        global
            maxconn 200
        listen tenure
            mode http
            timeout connect 5s
            timeout client 50s
            timeout server 50s
            bind {binds[3]}
            bind {binds[4]} ssl crt {pem}
            bind {binds[5]} ssl crt {pem} alpn http/1.1
            bind {binds[6]} ssl crt {pem} alpn h2,http/1.1
            server node {node.removeprefix("https://")} ssl ca-file {cluster.ca_file}
    """

    with (
        _run("nginx", nginx, cluster.home, ports[2]),
        _run("haproxy", haproxy, cluster.home, ports[6]),
    ):
        yield {
            "nginx-plaintext": f"http://{binds[0]}",
            "nginx-tls": f"https://{binds[1]}",
            "nginx-h2": f"https://{binds[2]}",
            "haproxy-plaintext": f"http://{binds[3]}",
            "haproxy-tls": f"https://{binds[4]}",
            "haproxy-alpn": f"https://{binds[5]}",
            "haproxy-h2": f"https://{binds[6]}",
        }


@contextlib.contextmanager
def _run(program: str, config: str, home: Path, port: int) -> Iterator[None]:
    """Runs a proxy with the certificate of the nodes in `home`."""
    identity = (home / "node.crt").read_text() + (home / "node.key").read_text()
    (home / "balancer.pem").write_text(identity)

    with tempfile.TemporaryDirectory() as directory:
        path = Path(directory, "config")
        command = ["haproxy", "-db", "-f", str(path)]
        if program == "nginx":
            # If root starts nginx, its workers run as another user.
            os.chmod(directory, 0o755)
            modules = ("client_body", "proxy", "fastcgi", "scgi", "uwsgi")
            paths = "".join(f"{module}_temp_path {module};" for module in modules)
            config = re.sub(r"\bhttp \{", "http {" + paths, config)
            config = "daemon off; pid pid; error_log stderr;" + config
            command = ["nginx", "-e", "stderr", "-p", directory, "-c", str(path)]
        elif program == "traefik":
            path = path.with_suffix(".yaml")
            command = [
                TRAEFIK,
                "--global.checkNewVersion=false",
                "--global.sendAnonymousUsage=false",
                f"--entryPoints.websecure.address=127.0.0.1:{port}",
                "--entryPoints.websecure.transport.respondingTimeouts.readTimeout=1h",
                f"--providers.file.filename={path}",
            ]
        path.write_text(config + "\n")

        environment = {"PATH": os.environ["PATH"] + ":/usr/sbin"}
        with running(command, home / f"{program}.log", environment, lambda: _listens(port)):
            yield


def _listens(port: int) -> bool:
    with socket.socket() as connection:
        return connection.connect_ex(("127.0.0.1", port)) == 0
