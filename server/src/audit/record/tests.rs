//! Compares records with those of OpenBao 2.7.2, and checks that they contain no secrets.

mod any_input;

use serde_json::{Value, json};
use tenure_backends::AuditedFields;
use tenure_core::{barrier::Keyring, testing::TestRandom, types::UnixMillis};

use super::*;

fn barrier() -> Barrier {
    let mut random = TestRandom::new(1);
    Barrier::new(&Keyring::generate(UnixMillis::new(0), &mut random)).unwrap()
}

fn device(options: &[(&str, &str)]) -> AuditDevice {
    let options = options.iter().chain(&[("file_path", "/a")]);
    let options = options.map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
    AuditDevice::new("dev", "file", "", options.collect(), true).unwrap()
}

fn request() -> AuditedRequest<'static> {
    AuditedRequest {
        id: "id",
        remote: "[::1]:9",
        token: Some("hvs.secret"),
        operation: Some(Operation::Update),
        path: "sys/x",
        data: Some(r#"{"a":"value","n":1}"#),
        fields: Some(AuditedFields::default()),
        allowed: Some(true),
        ..AuditedRequest::default()
    }
}

fn parse_lines(lines: &[u8]) -> Vec<Value> {
    let lines = std::str::from_utf8(lines).unwrap().lines();
    lines
        .map(|line| {
            let mut line: Value = serde_json::from_str(line).unwrap();
            assert!(line["time"].as_str().unwrap().ends_with('Z'));
            line.as_object_mut().unwrap().remove("time");
            line
        })
        .collect()
}

/// The field names match OpenBao 2.7.2.
#[test]
fn request_and_response_are_two_lines() {
    let (barrier, device) = (barrier(), device(&[]));
    let body =
        br#"{"request_id":"","lease_id":"l/1","data":{"b":"value","at":"2026-12-23T12:00:00Z"},
        "warnings":["w"],"auth":{"client_token":"hvs.other","accessor":"acc","policies":["p"],
        "token_policies":["p"],"metadata":{"k":"v"},"lease_duration":60,"token_type":"service"}}"#;
    let outcome = AuditedOutcome {
        response: AuditedResponse::from_json(body),
        ..AuditedOutcome::default()
    };
    let key = barrier.audit_key("dev");
    let lines = format_records(
        RecordKind::Both,
        &device,
        Some(&barrier),
        &request(),
        &outcome,
    );
    let issued = json!({
        "client_token": key.hash("hvs.other"), "accessor": key.hash("acc"), "policies": ["p"],
        "token_policies": ["p"], "metadata": {"k": "v"}, "token_type": "service", "token_ttl": 60,
    });
    let request = json!({
        "id": "id", "operation": "update", "client_token": key.hash("hvs.secret"),
        "namespace": {"id": "root"}, "path": "sys/x", "data": {"a": key.hash("value"), "n": 1},
        "remote_address": "::1", "remote_port": 9,
    });
    let expected = [
        json!({
            "type": "request", "request": request,
            "auth": {"policy_results": {"allowed": true}, "token_type": "default"},
        }),
        json!({
            "type": "response", "request": request, "auth": issued,
            "response": {
                "auth": issued, "secret": {"lease_id": "l/1"}, "warnings": ["w"],
                "data": {"b": key.hash("value"), "at": "2026-12-23T12:00:00Z"},
            },
        }),
    ];
    assert_eq!(parse_lines(&lines), expected);
}

#[test]
fn records_without_a_key_omit_values() {
    let outcome = AuditedOutcome {
        response: AuditedResponse::from_json(br#"{"lease_id":"","data":{"a":"value"}}"#),
        error: Some("refused"),
        ..AuditedOutcome::default()
    };
    let lines = format_records(RecordKind::Both, &device(&[]), None, &request(), &outcome);
    let text = String::from_utf8(lines.clone()).unwrap();
    assert!(
        !text.contains("value") && !text.contains("hvs") && !text.contains("hmac"),
        "{text}"
    );
    let response = &parse_lines(&lines)[1];
    assert_eq!(response["request"]["path"], "sys/x");
    assert_eq!(response["request"]["remote_address"], "::1");
    assert_eq!(response["error"], "refused");
}

/// An unauthorized request has no field settings, so even a number may be a secret.
#[test]
fn tokens_in_paths_and_unauthorized_values_are_hashed() {
    let (barrier, device) = (barrier(), device(&[]));
    let request = AuditedRequest {
        path: "auth/token/revoke/hvs.live",
        data: Some(r#"{"pin":1234}"#),
        fields: None,
        allowed: None,
        ..request()
    };
    let outcome = AuditedOutcome {
        error: Some("nothing at auth/token/revoke/hvs.live"),
        ..AuditedOutcome::default()
    };
    let key = barrier.audit_key("dev");
    let token = key.hash("hvs.live");
    for line in parse_lines(&format_records(
        RecordKind::Both,
        &device,
        Some(&barrier),
        &request,
        &outcome,
    )) {
        assert_eq!(
            line["request"]["path"],
            format!("auth/token/revoke/{token}")
        );
        assert_eq!(line["request"]["data"]["pin"], key.hash("1234"));
        assert_eq!(
            line["error"],
            format!("nothing at auth/token/revoke/{token}")
        );
    }
    let sealed = format_records(RecordKind::Both, &device, None, &request, &outcome);
    assert!(!String::from_utf8(sealed).unwrap().contains("hvs"));
}

#[test]
fn prefix_and_hmac_accessor_options_apply() {
    let device = device(&[("prefix", "@pre "), ("hmac_accessor", "false")]);
    let outcome = AuditedOutcome {
        response: AuditedResponse::from_json(
            br#"{"lease_id":"","auth":{"client_token":"t","accessor":"acc","policies":[]}}"#,
        ),
        ..AuditedOutcome::default()
    };
    let barrier = barrier();
    let lines = format_records(
        RecordKind::Response,
        &device,
        Some(&barrier),
        &request(),
        &outcome,
    );
    let text = String::from_utf8(lines).unwrap();
    let line = text.strip_prefix("@pre {").unwrap();
    assert!(
        line.contains(r#""accessor":"acc""#) && line.ends_with("}\n"),
        "{line}"
    );
}
