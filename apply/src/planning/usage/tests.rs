//! Tests with damaged files, and with records in an unusual order.

use std::io::Write;

use flate2::{Compression, write::GzEncoder};
use serde_json::{Value, json};

use super::*;
use crate::limits::AUDIT_LINE_BYTES_MAX;

fn hash(token: u8) -> String {
    format!("hmac-sha256:{token:064x}")
}

fn line(token: u8, operation: &str, path: &str, response: Value) -> String {
    let record = json!({
        "time": "2026-01-01T00:00:00Z",
        "type": "response",
        "auth": { "client_token": hash(token), "policy_results": { "allowed": true } },
        "request": {
            "id": format!("{token}{path}"),
            "client_token": hash(token),
            "operation": operation,
            "path": path,
            "mount_point": "secret/",
            "mount_type": "kv",
            "data": { "prefix": true },
        },
        "response": response,
    });
    format!("{record}\n")
}

fn read(token: u8, path: &str) -> String {
    line(token, "read", path, json!({ "data": {} }))
}

fn gzip(text: &str) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
    encoder.write_all(text.as_bytes()).unwrap();
    encoder.finish().unwrap()
}

fn report(contents: &[impl AsRef<[u8]>], path: Option<&str>, token: Option<u8>) -> Usage {
    let subject = token.map(|token| ResolvedSubject {
        tokens: [hash(token)].into(),
        ..ResolvedSubject::default()
    });
    report_on(contents, path, subject)
}

pub(super) fn report_on(
    contents: &[impl AsRef<[u8]>],
    path: Option<&str>,
    subject: Option<ResolvedSubject>,
) -> Usage {
    let directory = tempfile::tempdir().unwrap();
    for (index, content) in contents.iter().enumerate() {
        std::fs::write(directory.path().join(index.to_string()), content).unwrap();
    }

    let files = AuditFiles {
        paths: vec![directory.path().to_owned()],
        ..AuditFiles::default()
    };
    used(&files, path, subject).unwrap()
}

pub(super) fn paths(usage: &Usage) -> Vec<&str> {
    usage
        .reads
        .iter()
        .map(|row| row.activity.path.as_str())
        .collect()
}

#[test]
fn descendants_are_found_in_any_order() {
    let create = |parent, child| {
        line(
            parent,
            "update",
            "auth/token/create",
            json!({ "auth": { "client_token": hash(child) } }),
        )
    };
    let files = [read(3, "a"), read(4, "b"), create(2, 3), create(1, 2)];

    let usage = report(&files, None, Some(1));
    assert_eq!(paths(&usage), ["a"]);
    assert_eq!(usage.tokens.len(), 2);
    assert!(usage.coverage.incomplete.is_empty());

    assert!(report(&files, None, Some(9)).coverage.incomplete[0].contains("never appears"));
}

#[test]
fn a_token_that_cannot_be_followed_is_reported() {
    let wrapped = line(
        1,
        "update",
        "auth/token/create",
        json!({ "wrap_info": { "token": hash(2) } }),
    );

    assert!(
        report(&[wrapped], None, Some(1)).coverage.incomplete[0].contains("wrapped batch token")
    );
}

#[test]
fn records_are_paired_and_counted_once() {
    let request = |path| read(1, path).replace(":\"response\"", ":\"request\"");
    let usage = report(
        &[read(1, "a"), request("a"), read(1, "a"), request("b")],
        None,
        None,
    );

    let rows = Vec::from_iter(
        usage
            .reads
            .iter()
            .map(|row| (row.activity.result, row.count)),
    );
    assert_eq!(rows, [("ok", 1), ("no response", 1)]);
}

#[test]
fn damage_is_reported_and_the_rest_is_read() {
    let long_line = "x".repeat(AUDIT_LINE_BYTES_MAX as usize + 1);
    let files = [
        [gzip(&read(1, "a")), gzip(&read(1, "b"))].concat(),
        [&gzip(&read(1, "c"))[..], &gzip(&read(1, "lost"))[..20]].concat(),
        format!("{long_line}\nprefix {}", read(1, "d\u{1b}")).into_bytes(),
        b"\x28\xb5\x2f\xfd".to_vec(),
        Vec::new(),
    ];

    let usage = report(&files, None, None);
    assert_eq!(paths(&usage), ["a", "b", "c", "d\\u{1b}"]);
    assert_eq!(usage.coverage.incomplete.len(), 3);

    assert_eq!(report(&[""], None, None).coverage.incomplete.len(), 1);
}

#[test]
fn paths_match_secrets_directories_patterns_and_watches() {
    let files = [
        read(1, "secret/data/app/db"),
        line(1, "list", "secret/metadata/app", json!({})),
    ];

    for (path, count) in [
        ("secret/app/db", 2),
        ("secret/data/app/db", 2),
        ("secret/app/", 2),
        ("secret/+/db", 2),
        ("secret/ap*", 2),
        ("secret/app/other", 1),
        ("secret/ap", 0),
    ] {
        assert_eq!(
            report(&files, Some(path), None).reads.len(),
            count,
            "{path}"
        );
    }
    assert!(PathFilter::parse("secret/*/db").is_err());
}

#[test]
fn a_move_matches_both_names_and_its_dry_run_is_no_change() {
    let files = [(1, true), (2, false)].map(|(token, dry_run)| {
        let data = json!({ "destination": "new/\"db\"", "dry_run": dry_run }).to_string();
        line(token, "update", "secret/move/old/db", json!({})).replace(r#"{"prefix":true}"#, &data)
    });

    for (path, count) in [
        ("secret/old/db", 1),
        ("secret/data/old/db", 1),
        ("secret/new/\"db\"", 1),
        ("secret/data/new/", 1),
        ("secret/other", 0),
    ] {
        let usage = report(&files, Some(path), None);
        assert_eq!(
            [usage.changes.len(), usage.lists.len()],
            [count; 2],
            "{path}"
        );
    }
}

#[test]
fn shortened_records_make_a_report_incomplete() {
    let shortened = read(1, "a").replacen('{', r#"{"truncated":true,"#, 1);

    let usage = report(&[shortened], None, None);

    assert!(usage.coverage.incomplete[0].contains("shortened 1 of"));
}

#[test]
fn a_path_includes_the_payloads_of_its_leases() {
    let payload = "sys/leases/payload/app/creds/1";
    let record = read(1, payload).replace(r#""kv""#, r#""system""#);

    assert_eq!(
        paths(&report(&[record], Some("app/creds"), None)),
        [payload]
    );
}

#[test]
fn a_login_that_waits_for_a_code_is_not_a_failure() {
    let login = line(1, "update", "auth/jwt/login", json!({}));

    for record in [
        login.replace(r#""auth":{"#, r#""auth":{"mfa_required":true,"#),
        login.replacen(
            '{',
            r#"{"error":"the login is subject to MFA validation: send a code","#,
            1,
        ),
    ] {
        let usage = report(&[record], None, None);

        assert!(usage.failures.is_empty());
        assert_eq!(usage.changes[0].activity.result, "code required");
    }
}

#[test]
fn a_namespace_without_a_path_is_not_read_as_the_root() {
    for (part, id) in [("request", "root"), ("request", "0a1b"), ("auth", "0a1b")] {
        let mut record: Value = serde_json::from_str(&read(1, "secret/a")).unwrap();
        record[part]["namespace"] = json!({ "id": id });

        let usage = report(&[record.to_string()], Some("secret/a"), None);

        assert_eq!(usage.reads.is_empty(), id != "root", "{part}");
        assert_eq!(usage.coverage.incomplete.is_empty(), id == "root", "{part}");
    }
}

#[test]
fn paths_are_matched_from_the_root_namespace() {
    let files = [
        ("root", ""),
        ("1", "a/"),
        ("2", "a/"),
        ("3", "a/eu/"),
        ("4", "A/"),
        ("5", "ab/"),
    ]
    .map(|(id, path)| {
        let mut record: Value = serde_json::from_str(&read(1, "secret/data/app")).unwrap();
        record["request"]["namespace"] = json!({ "id": id, "path": path });
        record.to_string()
    });

    for (path, expected) in [
        ("secret/app", "root"),
        ("a/secret/app", "1 2"),
        ("a/eu/secret/data/app", "3"),
        ("a", "3 1 2"),
        ("a*", "3 1 2 5"),
        ("+/secret/app", "4 1 2 5"),
        ("eu/secret/app", ""),
    ] {
        let usage = report(&files, Some(path), None);

        let ids = Vec::from_iter(
            usage
                .reads
                .iter()
                .map(|row| row.activity.namespace_id.as_str()),
        );
        assert_eq!(ids.join(" "), expected, "{path}");
    }
}
