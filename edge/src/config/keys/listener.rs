//! The keys of `listener "tcp"`, including those shared with Unix listeners.

use std::time::Duration;

use super::UnsupportedKey::{Ignored, Rejected, RejectedUnlessFalse};
use super::{
    ADDRESS, ConfigKey, KeyTable, PATH, REQUEST_DURATION, UnsupportedKey, UnsupportedKeys,
    ValueType, concat_slices, default_false, default_limits, format_duration, key, no_default,
};
use crate::config::defaults::{DAY, HOUR, SECOND};
use crate::limits::{self, TLS_RELOAD_POLL_MS};

const TLS_VERSION: ValueType = ValueType::Text("`tls12` or `tls13`");
const MINUTE: Duration = Duration::from_secs(60);
const TEN_MINUTES: Duration = Duration::from_secs(600);
const MONTH: Duration = Duration::from_secs(30 * 86_400);
const NO_FORWARDED_CERTIFICATES: &str =
    "client certificates are accepted only from the TLS connection";
const NETWORKS: ValueType =
    ValueType::Text("IP addresses or CIDR blocks, as a list or a comma-separated string");
/// Far more than any real proxy chain.
const HOP_SKIPS_MAX: u64 = 100;
const JSON_LIMITS: &str = "JSON body limits are not configurable";
const NO_CORS: &str = "CORS is not supported";
const NO_ACME: &str = "certificates are loaded from files, and reloaded when they change";
const NO_SOCKET: &str = "it applies only to listener \"unix\"";

/// `listener "tcp"`.
pub const LISTENER: KeyTable = KeyTable {
    stanza: "listener \"tcp\"",
    about: "A TCP listener for clients. TLS is enabled unless `tls_disable` is set.",
    keys: &concat_slices::<ConfigKey, { TCP.len() + COMMON.len() }>(TCP, COMMON),
    unsupported: &concat_slices::<
        (&str, UnsupportedKey),
        { TCP_UNSUPPORTED.len() + COMMON_UNSUPPORTED.len() },
    >(TCP_UNSUPPORTED, COMMON_UNSUPPORTED),
};

pub(super) const HEALTH_ADDRESS: ConfigKey = key(
    "health_address",
    ADDRESS,
    no_default,
    "Address of an additional plaintext listener that serves only health checks.",
);

const TCP: &[ConfigKey] = &[
    key(
        "address",
        ADDRESS,
        || "127.0.0.1:8200".into(),
        "Address to listen on.",
    ),
    HEALTH_ADDRESS,
    key(
        "x_forwarded_for_authorized_addrs",
        NETWORKS,
        no_default,
        "Proxies that are trusted to report the client's address in `X-Forwarded-For`.",
    ),
    key(
        "x_forwarded_for_hop_skips",
        ValueType::Number(0, HOP_SKIPS_MAX),
        || "0".into(),
        "Number of trailing addresses in `X-Forwarded-For` to skip, because they belong to \
         other proxies.",
    ),
    key(
        "x_forwarded_for_reject_not_present",
        ValueType::Flag,
        default_false,
        "Reject requests from trusted proxies that have no `X-Forwarded-For` header.",
    ),
    key(
        "x_forwarded_for_reject_not_authorized",
        ValueType::Flag,
        default_false,
        "Reject requests with an `X-Forwarded-For` header from untrusted addresses.",
    ),
    key(
        "proxy_protocol_behavior",
        ValueType::Text("`use_always`, `allow_authorized` or `deny_unauthorized`"),
        no_default,
        "Accept a PROXY protocol header, which reports the client's address, at the start \
         of a connection.",
    ),
    key(
        "proxy_protocol_authorized_addrs",
        NETWORKS,
        no_default,
        "Proxies whose PROXY protocol header is trusted.",
    ),
    key(
        "tls_disable",
        ValueType::Flag,
        default_false,
        "Disable TLS. Anyone on the network path can then read tokens.",
    ),
    key(
        "tls_cert_file",
        PATH,
        || "required with TLS".into(),
        "PEM file with the server certificate and its intermediates.",
    ),
    key(
        "tls_key_file",
        PATH,
        || "required with TLS".into(),
        "PEM file with the certificate's private key.",
    ),
    key(
        "tls_client_ca_file",
        PATH,
        no_default,
        "PEM file with the CA certificates that verify client certificates.",
    ),
    key(
        "tls_require_and_verify_client_cert",
        ValueType::Flag,
        default_false,
        "Reject clients that do not present a valid certificate.",
    ),
    key(
        "tls_disable_client_certs",
        ValueType::Flag,
        default_false,
        "Do not request client certificates, even if `tls_client_ca_file` is set. On a server, \
         this prevents logins with the cert auth method.",
    ),
    key(
        "tls_min_version",
        TLS_VERSION,
        || "tls12".into(),
        "Minimum TLS version.",
    ),
    key(
        "tls_max_version",
        TLS_VERSION,
        || "tls13".into(),
        "Maximum TLS version.",
    ),
    key(
        "tls_cipher_suites",
        ValueType::Text("comma-separated names"),
        || "all supported suites".into(),
        "TLS 1.2 cipher suites. Suites without forward secrecy or authenticated encryption \
         are not supported.",
    ),
    key(
        "tls_reload_interval",
        ValueType::Duration(SECOND, HOUR),
        || format_duration(Duration::from_millis(TLS_RELOAD_POLL_MS)),
        "Interval between checks for changed TLS files. Changes apply without a restart.",
    ),
];

/// The keys that TCP and Unix listeners share.
pub(super) const COMMON: &[ConfigKey] = &[
    key(
        "max_request_size",
        ValueType::Number(1 << 10, limits::REQUEST_BYTES_CEILING as u64),
        || default_limits().request_bytes_max.to_string(),
        "Maximum size of a request in bytes. Values above the range are clamped.",
    ),
    key(
        "max_request_duration",
        REQUEST_DURATION,
        || "`default_max_request_duration`".into(),
        "Maximum duration of a request.",
    ),
    key(
        "max_connections",
        ValueType::Number(1, limits::CONNECTIONS_CEILING as u64),
        || default_limits().connections_max.to_string(),
        "Maximum number of concurrent connections.",
    ),
    key(
        "max_connection_age",
        ValueType::Duration(SECOND, MONTH),
        || format_duration(default_limits().connection_age_max),
        "Age at which a connection starts to close gracefully.",
    ),
    key(
        "max_connection_age_grace",
        ValueType::Duration(SECOND, HOUR),
        || format_duration(default_limits().connection_age_grace),
        "Time after `max_connection_age` at which the connection is closed forcibly.",
    ),
    key(
        "max_connection_idle",
        ValueType::Duration(SECOND, DAY),
        || format_duration(default_limits().connection_idle_max),
        "Idle time after which a connection is closed.",
    ),
    key(
        "max_concurrent_streams",
        ValueType::Number(1, limits::CONCURRENT_STREAMS_CEILING as u64),
        || default_limits().concurrent_streams_max.to_string(),
        "Maximum number of concurrent calls on one connection.",
    ),
    key(
        "max_inflight_requests",
        ValueType::Number(1, limits::INFLIGHT_REQUESTS_CEILING as u64),
        || default_limits().inflight_requests_max.to_string(),
        "Maximum number of requests in progress at once.",
    ),
    key(
        "max_header_size",
        ValueType::Number(4 << 10, limits::HEADER_BYTES_CEILING as u64),
        || default_limits().header_bytes_max.to_string(),
        "Maximum size of a request's headers in bytes.",
    ),
    key(
        "handshake_timeout",
        ValueType::Duration(SECOND, MINUTE),
        || format_duration(default_limits().handshake_max),
        "Time allowed to complete the handshake.",
    ),
    key(
        "drain_timeout",
        ValueType::Duration(Duration::ZERO, TEN_MINUTES),
        || format_duration(default_limits().drain_max),
        "Time that in-flight calls have to finish on shutdown.",
    ),
];

const TCP_UNSUPPORTED: UnsupportedKeys = &[
    ("socket_mode", Ignored(NO_SOCKET)),
    ("socket_user", Ignored(NO_SOCKET)),
    ("socket_group", Ignored(NO_SOCKET)),
];

/// Vault and OpenBao keys that neither kind of listener supports.
pub(super) const COMMON_UNSUPPORTED: UnsupportedKeys = &[
    (
        "tls_prefer_server_cipher_suites",
        Ignored("obsolete in Vault too"),
    ),
    (
        "tls_key_exchange_preferences",
        Ignored("the strongest key exchange that both sides support is used"),
    ),
    (
        "tls_auto_reload",
        Ignored("certificates are always reloaded; see tls_reload_interval"),
    ),
    (
        "tls_auto_reload_interval",
        Ignored("use tls_reload_interval instead"),
    ),
    ("tls_acme_domains", Rejected(NO_ACME)),
    ("tls_acme_ca_directory", Ignored(NO_ACME)),
    ("tls_acme_ca_root", Ignored(NO_ACME)),
    ("tls_acme_cache_path", Ignored(NO_ACME)),
    ("tls_acme_disable_alpn_challenge", Ignored(NO_ACME)),
    ("tls_acme_disable_http_challenge", Ignored(NO_ACME)),
    ("tls_acme_eab_key_id", Ignored(NO_ACME)),
    ("tls_acme_eab_mac_key", Ignored(NO_ACME)),
    ("tls_acme_email", Ignored(NO_ACME)),
    ("tls_acme_key_type", Ignored(NO_ACME)),
    ("tls_acme_test_ca_directory", Ignored(NO_ACME)),
    (
        "x_forwarded_for_client_cert_header",
        Rejected(NO_FORWARDED_CERTIFICATES),
    ),
    (
        "x_forwarded_for_client_cert_header_decoders",
        Rejected(NO_FORWARDED_CERTIFICATES),
    ),
    (
        "http_idle_timeout",
        Ignored("use max_connection_idle instead"),
    ),
    (
        "http_read_header_timeout",
        Ignored("use handshake_timeout instead"),
    ),
    (
        "http_read_timeout",
        Ignored("use max_request_duration instead"),
    ),
    (
        "http_write_timeout",
        Ignored("use max_request_duration instead"),
    ),
    ("max_request_json_memory", Ignored(JSON_LIMITS)),
    ("max_request_json_strings", Ignored(JSON_LIMITS)),
    ("max_json_depth", Ignored(JSON_LIMITS)),
    ("max_json_string_value_length", Ignored(JSON_LIMITS)),
    ("max_json_object_entry_count", Ignored(JSON_LIMITS)),
    ("max_json_array_element_count", Ignored(JSON_LIMITS)),
    (
        "chroot_namespace",
        Rejected("a listener cannot be restricted to a namespace"),
    ),
    (
        "custom_response_headers",
        Ignored("custom response headers are not supported"),
    ),
    ("cors_enabled", Ignored(NO_CORS)),
    ("cors_allowed_origins", Ignored(NO_CORS)),
    ("cors_allowed_headers", Ignored(NO_CORS)),
    ("cors_allow_credentials", Ignored(NO_CORS)),
    (
        "telemetry",
        Ignored(
            "metrics are served on a separate address; set prometheus_address in the \
             telemetry stanza",
        ),
    ),
    ("profiling", Ignored("there is no profiling endpoint")),
    (
        "inflight_requests_logging",
        Ignored("in-flight requests are reported as a metric"),
    ),
    (
        "disable_replication_status_endpoints",
        Ignored("Tenure has no replication status endpoints"),
    ),
    (
        "redact_addresses",
        RejectedUnlessFalse("redaction is not implemented"),
    ),
    (
        "redact_cluster_name",
        RejectedUnlessFalse("redaction is not implemented"),
    ),
    (
        "redact_version",
        RejectedUnlessFalse("redaction is not implemented"),
    ),
    (
        "disable_request_limiter",
        Ignored("the in-flight request limit can be raised but not disabled"),
    ),
    ("purpose", Rejected("listeners serve only the client API")),
    ("proxy_api", Ignored("it applies only to a proxy")),
];
