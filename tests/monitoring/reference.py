"""Generates docs/reference/metrics.md from the metrics that running servers export."""

from __future__ import annotations

import re
from dataclasses import dataclass, field

# Vault's metric, the PromQL expression that replaces it, and how they differ.
VAULT_METRICS = [
    ("vault_core_active", "tenure_active", ""),
    ("vault_core_unsealed", "tenure_unsealed", ""),
    ("vault_core_handle_request", "tenure_request_duration_seconds_bucket",
     "A histogram in seconds, not a summary in milliseconds. It includes the logins of `vault_core_handle_login_request`."),
    ("vault_core_handle_request_count", "tenure_requests_total", ""),
    ("vault_core_in_flight_requests", "tenure_requests_inflight", ""),
    ("vault_core_leadership_lost", "changes(tenure_active[15m])",
     "Counts changes of role, not their duration."),
    ("vault_ha_rpc_client_forward_count", "tenure_requests_forwarded_total", ""),
    ("vault_token_count", "tenure_tokens", "Every node reports it, about a second behind."),
    ("vault_expire_num_leases", "tenure_leases + tenure_tokens",
     "Vault counts a lease for each expiring token."),
    ("vault_expire_num_irrevocable_leases", "tenure_credentials_irrevocable", ""),
    ("vault_expire_lease_expiration", "tenure_expiration_lateness_seconds_count",
     "The label `kind` is `token`, `lease` or, for a saved response, `answer`."),
    ("vault_quota_lease_count_counter", "tenure_quota_lease_count_used", ""),
    ("vault_quota_lease_count_max", "tenure_quota_lease_count_max", ""),
    ("vault_quota_lease_count_violation", 'tenure_requests_total{code="RESOURCE_EXHAUSTED"}',
     "Includes all quotas and resource limits."),
    ("vault_quota_rate_limit_violation", 'tenure_requests_total{code="RESOURCE_EXHAUSTED"}',
     "Includes all quotas and resource limits."),
    ("vault_autopilot_failure_tolerance", "tenure_raft_failure_tolerance", ""),
    ("vault_autopilot_healthy", "tenure_raft_unhealthy_members == bool 0", ""),
    ("vault_raft_peers", "tenure_raft_voters", "Excludes learners."),
    ("vault_raft_apply", "tenure_raft_proposed_entries_total",
     "One entry can hold many transactions."),
    ("vault_raft_storage_stats_applied_index", "tenure_raft_applied_index", ""),
    ("vault_raft_storage_stats_term", "tenure_raft_term", ""),
    ("vault_autosnapshots_last_success_time", "tenure_backup_last_success_timestamp_seconds", ""),
    ("vault_autosnapshots_snapshot_size", "tenure_backup_last_size_bytes", ""),
    ("vault_autosnapshots_save_errors", "tenure_backup_failures_total", ""),
]  # fmt: skip

INTRODUCTION = """\
# Metrics

<!-- Generated from running servers by `TENURE_WRITE_DOCS=1 tests/monitoring/run`. Do not edit. -->

These are the server's metrics. [Monitoring](../operations/monitoring.md#metrics) explains how to
scrape them, and what the token and lease gauges count. Most metrics with labels appear only after
their first event. A histogram has the series `_bucket`, `_sum` and `_count`.

| Metric | Type | Labels | Meaning |
|---|---|---|---|
"""

VAULT_INTRODUCTION = """
## Vault's metrics

Tenure exports no `vault_*` names. Use these expressions in existing dashboards and alerts.

| Vault | Tenure | Differences |
|---|---|---|
"""

WITHOUT_EQUIVALENT = """
For `vault_audit_log_request_failure` and `vault_audit_log_response_failure`, use the
[problems](monitoring.md#problems) `audit_device` and `audit_blocked`. For
`vault_runtime_*`, use the memory and CPU metrics of the container or the host. `vault_barrier_*`,
`vault_route_*` and `vault_secret_kv_count` have no equivalent.
"""


@dataclass
class Metric:
    """A metric family, as the text format describes it."""

    help: str
    type: str = ""
    labels: set[str] = field(default_factory=set)


def parse(scrapes: list[str]) -> dict[str, Metric]:
    """Returns the metric families in OpenMetrics texts, by name."""
    metrics: dict[str, Metric] = {}
    current = Metric("")
    for line in "".join(scrapes).splitlines():
        if line.startswith("# HELP "):
            name, _, text = line.removeprefix("# HELP ").partition(" ")
            current = metrics.setdefault(name, Metric(text))
        elif line.startswith("# TYPE "):
            current.type = line.split()[-1]
        elif not line.startswith("#"):
            current.labels |= set(re.findall(r'[{,](\w+)="', line)) - {"le"}
    return metrics


def escape_placeholders(text: str) -> str:
    """Escapes each `<` outside code spans, which Markdown would take for the start of an HTML tag."""
    return re.sub(r"(`[^`]*`)|<", lambda match: match[1] or r"\<", text)


def render(metrics: dict[str, Metric]) -> str:
    """Returns the text of the page."""
    page = INTRODUCTION
    for name, metric in sorted(metrics.items()):
        series = f"{name}_total" if metric.type == "counter" else name
        labels = ", ".join(f"`{label}`" for label in sorted(metric.labels))
        page += f"| `{series}` | {metric.type} | {labels} | {escape_placeholders(metric.help)} |\n"
    page += VAULT_INTRODUCTION
    for name, expression, differences in VAULT_METRICS:
        page += f"| `{name}` | `{expression}` | {differences} |\n"
    return page + WITHOUT_EQUIVALENT
