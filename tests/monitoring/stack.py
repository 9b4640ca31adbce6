"""Runs a three-node cluster with every optional metric enabled, and a Prometheus that scrapes it."""

from __future__ import annotations

import json
import os
import subprocess
import urllib.error
import urllib.parse
import urllib.request
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any

from launcher import CheckFailed, check, free_ports
from nodes import Node, wait_for

ROOT = Path(__file__).resolve().parents[2]
RULES = ROOT / "deploy/monitoring/alerts.yaml"


class MonitoredNode(Node):
    """A node with auto-unseal, scheduled snapshots, a metrics listener and a TLS listener."""

    def __init__(self, parent: Path, name: str) -> None:
        super().__init__(parent, name)
        self.metrics_port, self.tls_port = free_ports(2)
        self.extra_config = f"""
            listener "tcp" {{
              address = "127.0.0.1:{self.tls_port}"
              tls_cert_file = "{parent}/tls.crt"
              tls_key_file = "{parent}/tls.key"
            }}
            seal "static" {{
              current_key_id = "first"
              current_key = "file://{parent}/unseal.key"
            }}
            snapshot_auto "hourly" {{
              interval = "1h"
              storage_type = "local"
              path_prefix = "{parent}/snapshots"
            }}
            telemetry {{ prometheus_address = "127.0.0.1:{self.metrics_port}" }}
        """

    def metrics(self) -> str:
        with urllib.request.urlopen(f"http://127.0.0.1:{self.metrics_port}/metrics") as response:
            return str(response.read().decode())


@contextmanager
def cluster(binary: Path, directory: Path) -> Iterator[list[MonitoredNode]]:
    """Starts and initializes the nodes. Each uses the root token."""
    (directory / "unseal.key").write_bytes(os.urandom(32))
    certificate = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 365"
    files = "-subj /CN=tenure -keyout tls.key -out tls.crt"
    openssl = ["openssl", *certificate.split(), *files.split()]
    subprocess.run(openssl, cwd=directory, check=True, capture_output=True)
    nodes = [MonitoredNode(directory, f"node-{number}") for number in (1, 2, 3)]
    with ExitStack() as cleanup:
        for node in nodes:
            node.join = [other for other in nodes if other is not node]
            cleanup.callback(node.stop, kill=True)
            node.start(binary)
        init = nodes[0].call("PUT", "sys/init", {"recovery_shares": 1, "recovery_threshold": 1})
        for node in nodes:
            node.token = init["root_token"]
        ready = ("\ntenure_raft_voters 3\n", "\ntenure_unsealed 1\n", "\ntenure_quorum 1\n")
        wait_for(
            "three unsealed voters",
            lambda: all(line in node.metrics() for node in nodes for line in ready),
        )
        yield nodes


class Prometheus:
    """A client for Prometheus's HTTP API."""

    def __init__(self) -> None:
        self.address = f"127.0.0.1:{free_ports(1)[0]}"

    def get(self, path: str, parameters: dict[str, str] | None = None) -> Any:
        url = f"http://{self.address}/api/v1/{path}?{urllib.parse.urlencode(parameters or {})}"
        try:
            with urllib.request.urlopen(url, timeout=30) as response:
                return json.load(response)["data"]
        except urllib.error.HTTPError as error:
            raise CheckFailed(f"{path} {parameters}: {error.read().decode()}") from error
        except OSError as error:
            raise CheckFailed(f"{path}: {error}") from error

    def values(self, query: str) -> list[float]:
        """Returns the results of an instant query, without NaN, which Grafana shows as no data."""
        results = [result["value"][1] for result in self.get("query", {"query": query})["result"]]
        return [float(value) for value in results if value != "NaN"]


@contextmanager
def prometheus(nodes: list[MonitoredNode], directory: Path) -> Iterator[Prometheus]:
    """Scrapes the metrics listeners as the job `tenure`, and the API as the job `api`."""
    policy = {"policy": 'path "sys/metrics" { capabilities = ["read"] }'}
    nodes[0].call("PUT", "sys/policies/acl/metrics", policy)
    created = nodes[0].call("POST", "auth/token/create", {"policies": ["metrics"]})
    config = {
        "global": {"scrape_interval": "1s", "evaluation_interval": "1s"},
        "rule_files": [str(RULES)],
        "scrape_configs": [
            {
                "job_name": "tenure",
                "static_configs": [{"targets": [f"127.0.0.1:{n.metrics_port}" for n in nodes]}],
            },
            {
                "job_name": "api",
                "metrics_path": "/v1/sys/metrics",
                "authorization": {"credentials": created["auth"]["client_token"]},
                "static_configs": [{"targets": [f"127.0.0.1:{n.api_port}" for n in nodes]}],
            },
        ],
    }
    (directory / "prometheus.yaml").write_text(json.dumps(config))
    client = Prometheus()
    command = [
        "prometheus",
        "--config.file=prometheus.yaml",
        "--storage.tsdb.path=tsdb",
        f"--web.listen-address={client.address}",
        "--log.level=warn",
    ]
    with subprocess.Popen(command, cwd=directory) as process:
        try:
            wait_for("Prometheus", lambda: process.poll() is not None or client.get("rules"))
            check(process.poll() is None, "Prometheus exited")
            yield client
        finally:
            process.kill()
