"""Checks the alert rules, the dashboard and the metrics reference against a running cluster.

Usage: check.py BINARY [--write]. Start it with tests/monitoring/run.
"""

from __future__ import annotations

import difflib
import json
import re
import socket
import sys
import tempfile
from collections.abc import Callable
from functools import partial
from pathlib import Path

import reference
import stack
from launcher import CheckFailed, check
from nodes import TIMEOUT_SECONDS, wait_for
from stack import ROOT, MonitoredNode, Prometheus

REFERENCE = ROOT / "docs/reference/metrics.md"
# What Grafana substitutes. The namespace is "All", because only Kubernetes adds that label.
VARIABLES = {"$namespace": ".*", "$job": "tenure", "$__rate_interval": "1m"}


def server_source() -> str:
    files = [file for crate in ("edge", "server") for file in (ROOT / crate / "src").rglob("*.rs")]
    return "".join(file.read_text() for file in files)


def set_up(node: MonitoredNode) -> None:
    """Creates a login and an exhausted quota."""
    node.call("POST", "sys/auth/userpass", {"type": "userpass"})
    node.call("POST", "auth/userpass/users/app", {"password": "password"})
    quota = {"path": "auth/userpass", "max_leases": 1}
    node.call("POST", "sys/quotas/lease-count/logins", quota)
    statuses = [
        node.request("POST", "auth/userpass/login/app", {"password": "password"}, "").status
        for _ in range(2)
    ]
    check(statuses == [200, 429], f"two logins under a quota of one: {statuses}")


def time_out_a_connection(node: MonitoredNode) -> None:
    """Keeps a silent connection open until the node closes it."""
    with socket.create_connection(("127.0.0.1", node.api_port), TIMEOUT_SECONDS) as connection:
        connection.recv(1)


def make_traffic(nodes: list[MonitoredNode]) -> None:
    """Causes forwarded writes, expirations and failed TLS handshakes."""
    for node in nodes:
        node.call("POST", "auth/token/create", {"ttl": "1s"})
        with socket.create_connection(("127.0.0.1", node.tls_port)) as connection:
            connection.sendall(b"GET / HTTP/1.1\r\n\r\n")


def check_rules(prometheus: Prometheus) -> None:
    """Each rule needs a runbook and a unit test, and may name only problems that exist."""
    rules = [rule for group in prometheus.get("rules")["groups"] for rule in group["rules"]]
    runbooks = (ROOT / "docs/operations/runbooks.md").read_text()
    unit_tests = (ROOT / "tests/monitoring/alerts_test.yaml").read_text()
    source = server_source()
    names = {rule["name"] for rule in rules}
    sections = set(re.findall(r"^## (Tenure\w+)$", runbooks, re.MULTILINE))
    check(names == sections, f"alerts and runbooks differ: {names ^ sections}")
    for rule in rules:
        name, query = rule["name"], rule["query"]
        link = f"docs/operations/runbooks.md#{name.lower()}"
        check(rule["annotations"]["runbook"] == link, f"{name} does not link to {link}")
        check(f"alertname: {name}\n" in unit_tests, f"{name} has no unit test")
        check(rule["health"] == "ok", f"{name} fails to evaluate: {rule.get('lastError')}")
        for kinds in re.findall(r'kind[=!]~?"([^"]+)"', query):
            for kind in kinds.split("|"):
                check(f'"{kind}"' in source, f"{name} names the unknown problem {kind}")
        for metric in re.findall(r"tenure_\w+", query):
            check(prometheus.values(metric), f"{name} uses {metric}, which has no data")
    print(f"{len(rules)} alerts have runbooks and use exported metrics")


def check_dashboard(prometheus: Prometheus, traffic: Callable[[], None]) -> None:
    dashboard = json.loads((ROOT / "deploy/monitoring/dashboard.json").read_text())
    targets = [target for panel in dashboard["panels"] for target in panel.get("targets", [])]
    queries = [target["expr"] for target in targets]
    for variable in dashboard["templating"]["list"]:
        queries += re.findall(r"^label_values\((.*), \w+\)$", variable["query"])
    check(queries, "the dashboard has no queries")
    for name, value in VARIABLES.items():
        queries = [query.replace(name, value) for query in queries]
    wait_for_data(prometheus, queries, traffic)
    print(f"{len(queries)} dashboard queries return data")


def wait_for_data(prometheus: Prometheus, queries: list[str], traffic: Callable[[], None]) -> None:
    def attempt() -> bool:
        traffic()
        empty = [query for query in queries if not prometheus.values(query)]
        check(not empty, "\n".join(["no data:", *empty]))
        return True

    wait_for("data for every query", attempt)


def check_reference(scrapes: list[str], write: bool) -> None:
    metrics = reference.parse(scrapes)
    # A metric with labels is exported only after its first event, which this test must cause.
    registration = r'\.register(_with_unit)?\(\s*"(\w+)"'
    for has_unit, name in re.findall(registration, server_source()):
        pattern = f"tenure_{name}_[a-z]+" if has_unit else f"tenure_{name}"
        is_exported = any(re.fullmatch(pattern, exported) for exported in metrics)
        check(is_exported, f"tenure_{name} is registered, but this test never saw it exported")
    page = reference.render(metrics)
    if write:
        REFERENCE.write_text(page)
    difference = difflib.unified_diff(REFERENCE.read_text().splitlines(), page.splitlines(), n=0)
    report = "\n".join(difference)
    check(not report, f"{REFERENCE} is out of date; rerun with TENURE_WRITE_DOCS=1\n{report}")
    print(f"the reference lists all {len(metrics)} metrics")


def main(binary: Path, directory: Path, write: bool) -> None:
    with stack.cluster(binary, directory) as nodes, stack.prometheus(nodes, directory) as server:
        set_up(nodes[0])
        wait_for("both jobs to scrape all nodes", lambda: server.values("sum(up)") == [6])
        equivalents = [expression for _, expression, _ in reference.VAULT_METRICS]
        wait_for_data(server, equivalents, partial(make_traffic, nodes))
        print(f"{len(equivalents)} equivalents of Vault's metrics return data")
        # The quota is full, and nothing else is wrong.
        expected = 'ALERTS{job="tenure", alertname="TenureLeaseQuotaNearlyFull"}'
        wait_for(
            "only the quota's alert",
            lambda: server.values(expected)
            and not server.values(f'ALERTS{{job="tenure"}} unless {expected}'),
        )

        # The check must finish before the kill, or it would be incomplete.
        nodes[0].call("POST", "sys/storage/raft/verify", {})
        passed = 'sum(tenure_state_check_verdict{job="tenure", verdict="passed"})'
        wait_for("all nodes to report a passed state check", lambda: server.values(passed) == [3])

        victim = next(node for node in nodes if not node.is_active())
        victim.stop(kill=True)
        survivors = [node for node in nodes if node is not victim]
        for alert in ("TenureNodeDown", "TenureDeadVoter"):
            wait_for(alert, partial(server.values, f'ALERTS{{job="tenure", alertname="{alert}"}}'))
        print("a killed node raises TenureNodeDown and TenureDeadVoter")
        check_dashboard(server, partial(make_traffic, survivors))
        check_rules(server)
        time_out_a_connection(survivors[0])
        check_reference([node.metrics() for node in survivors], write)


if __name__ == "__main__":
    with tempfile.TemporaryDirectory(prefix="tenure-monitoring-") as temporary:
        try:
            main(Path(sys.argv[1]), Path(temporary), "--write" in sys.argv[2:])
        except CheckFailed as failure:
            sys.exit(f"FAILED: {failure}")
