//! The keys of the `telemetry` stanza.

use std::time::Duration;

use tenure_edge::config::keys::UnsupportedKey::Ignored;
use tenure_edge::config::keys::{
    ADDRESS, KeyTable, PATH, URL, UnsupportedKeys, ValueType, format_duration, key, no_default,
};

use crate::config::defaults;

const SINKS: &str = "metrics are not pushed; set prometheus_address and scrape them";

/// `telemetry`.
pub const TELEMETRY: KeyTable = KeyTable {
    stanza: "telemetry",
    about: "Metrics and [tracing](../operations/tracing.md) settings. SIGHUP applies all but \
            `prometheus_address`, and reads the files again. A later stanza overrides only the keys that it \
            sets.",
    keys: &[
        key(
            "prometheus_address",
            ADDRESS,
            no_default,
            "Address that serves `/metrics`, without TLS. A bare port, such as `\":9200\"`, \
             binds to loopback.",
        ),
        key(
            "slow_request_threshold",
            ValueType::Duration(Duration::from_millis(1), Duration::from_hours(24)),
            || format_duration(defaults::SLOW_REQUEST_THRESHOLD),
            "A request that takes at least this long is logged with its stages, and exported even \
             if its caller did not sample it.",
        ),
        key(
            "otlp_endpoint",
            URL,
            no_default,
            "Collector that receives spans over OTLP/HTTP, such as `\"https://collector:4318\"`. \
             `/v1/traces` is appended unless the URL ends with it. OTLP/gRPC is not supported.",
        ),
        key(
            "otlp_ca_file",
            PATH,
            || "the system's CA certificates".into(),
            "PEM file with the CA certificates that verify the collector.",
        ),
        key(
            "otlp_headers_file",
            PATH,
            no_default,
            "File with headers for the collector, one `Name: value` on each line.",
        ),
    ],
    unsupported: UNSUPPORTED_TELEMETRY_KEYS,
};

/// Telemetry keys of Vault and OpenBao that Tenure ignores.
const UNSUPPORTED_TELEMETRY_KEYS: UnsupportedKeys = &[
    (
        "prometheus_retention_time",
        Ignored("metrics are retained for the lifetime of the process"),
    ),
    (
        "disable_hostname",
        Ignored("metrics never include the host name"),
    ),
    (
        "enable_hostname_label",
        Ignored("add the instance label in the scraper"),
    ),
    ("usage_gauge_period", Ignored("gauges are always current")),
    (
        "maximum_gauge_cardinality",
        Ignored("label cardinality is already bounded"),
    ),
    (
        "lease_metrics_epsilon",
        Ignored("leases are counted exactly"),
    ),
    (
        "num_lease_metrics_buckets",
        Ignored("leases are counted exactly"),
    ),
    (
        "add_lease_metrics_namespace_labels",
        Ignored("metrics have no namespace labels"),
    ),
    (
        "add_mount_point_rollback_metrics",
        Ignored("Tenure has no rollback manager"),
    ),
    ("filter_default", Ignored("filter metrics in the scraper")),
    ("prefix_filter", Ignored("filter metrics in the scraper")),
    (
        "metrics_prefix",
        Ignored("metric names always start with tenure_"),
    ),
    (
        "unauthenticated_metrics_access",
        Ignored("anyone who can reach prometheus_address can read metrics"),
    ),
    ("statsd_address", Ignored(SINKS)),
    ("statsite_address", Ignored(SINKS)),
    ("dogstatsd_addr", Ignored(SINKS)),
    ("dogstatsd_tags", Ignored(SINKS)),
    ("circonus_api_token", Ignored(SINKS)),
    ("circonus_api_app", Ignored(SINKS)),
    ("circonus_api_url", Ignored(SINKS)),
    ("circonus_submission_interval", Ignored(SINKS)),
    ("circonus_submission_url", Ignored(SINKS)),
    ("circonus_check_id", Ignored(SINKS)),
    ("circonus_check_force_metric_activation", Ignored(SINKS)),
    ("circonus_check_instance_id", Ignored(SINKS)),
    ("circonus_check_search_tag", Ignored(SINKS)),
    ("circonus_check_display_name", Ignored(SINKS)),
    ("circonus_check_tags", Ignored(SINKS)),
    ("circonus_broker_id", Ignored(SINKS)),
    ("circonus_broker_select_tag", Ignored(SINKS)),
    ("stackdriver_project_id", Ignored(SINKS)),
    ("stackdriver_location", Ignored(SINKS)),
    ("stackdriver_namespace", Ignored(SINKS)),
    ("stackdriver_debug_logs", Ignored(SINKS)),
];
