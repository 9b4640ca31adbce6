//! Tests of the tracing keys of the `telemetry` stanza.

use super::*;

fn stanza(keys: &str) -> String {
    format!("telemetry {{\n{keys}\n}}\n")
}

#[test]
fn later_stanzas_override_single_keys_and_a_change_needs_no_restart() {
    let first = stanza("otlp_endpoint = \"http://collector.test\"\nslow_request_threshold = 5");
    let second = stanza("otlp_headers_file = \"/h\"\nslow_request_threshold = \"250ms\"");

    let config = load(&format!("{PLAIN}{RAFT}{first}{second}")).unwrap();
    let otlp = config.telemetry.otlp.as_ref().unwrap();
    assert_eq!(otlp.endpoint.host(), "collector.test");
    assert_eq!(otlp.headers_file.as_deref(), Some(Path::new("/h")));
    assert_eq!(config.telemetry.slow_request_threshold.as_millis(), 250);
    assert!(
        config
            .warnings
            .concat()
            .contains("headers are sent in plain text")
    );

    let default = load(&format!("{PLAIN}{RAFT}")).unwrap();
    assert_eq!(default.telemetry, TelemetryConfig::default());
    assert!(needs_restart(&default, &config).is_empty());
}

#[test]
fn invalid_keys_are_rejected() {
    for (keys, expected) in [
        (
            "slow_request_threshold = 0",
            "slow_request_threshold: 0ns is not between",
        ),
        (
            "otlp_endpoint = \"collector:4318\"",
            "otlp_endpoint: must begin with https:// or http://",
        ),
        (
            "otlp_endpoint = \"https://user:canary@collector\"",
            "otlp_endpoint: must not contain credentials",
        ),
        (
            "otlp_endpoint = \"https://collector?key=canary\"",
            "otlp_endpoint: must not have a query",
        ),
        (
            "otlp_endpoint = \"http://collector\"\notlp_ca_file = \"/ca\"",
            "otlp_ca_file: requires an otlp_endpoint that begins with https://",
        ),
        (
            "otlp_headers_file = \"/h\"",
            "otlp_headers_file: requires otlp_endpoint",
        ),
    ] {
        let error = load(&format!("{PLAIN}{RAFT}{}", stanza(keys))).unwrap_err();
        let error = error.to_string();

        assert!(error.contains(&format!("telemetry: {expected}")), "{error}");
        assert!(!error.contains("canary"), "{error}");
    }
}
