//! Whatever a client sends or stores, each record is one bounded line of valid JSON.

use proptest::{collection::vec, prelude::*, sample::select};
use tenure_backends::{AuditVisibility, Content};

use super::*;
use crate::audit::hashed::hash_json;

const SPACE: &str = "[ \t\r\n]{0,2}";
const TEXT: &str = "([\\x00-\\x20\"\\\\{}\u{85}\u{2028}\u{2029}]|.){0,8}";

fn any_string() -> impl Strategy<Value = String> {
    let unusual = vec![
        r#""\ud800""#,
        r#""$serde_json::private::RawValue""#,
        r#""\u0024serde_json::private::RawValue""#,
    ];

    prop_oneof![
        9 => TEXT.prop_map(|text| json!(text).to_string()),
        1 => select(unusual).prop_map(str::to_owned),
    ]
}

/// Returns the text of a JSON object, with white space between its tokens.
fn any_object() -> impl Strategy<Value = String> {
    let leaf = prop_oneof![
        6 => any_string(),
        3 => "null|true|-?[1-9][0-9]{0,30}(e[0-9]{1,3})?",
        1 => (1..200_usize).prop_map(|depth| "[\n".repeat(depth) + &"]".repeat(depth)),
    ];
    let value = leaf.prop_recursive(4, 24, 4, |inner| {
        let item = (SPACE, inner, SPACE).prop_map(|(a, value, b)| format!("{a}{value}{b}"));
        let item = item.boxed();
        let member = (SPACE, any_string(), item.clone())
            .prop_map(|(space, name, item)| format!("{space}{name}{space}:{item}"));

        prop_oneof![
            vec(item, 0..4).prop_map(|items| format!("[{}]", items.join(","))),
            vec(member, 0..4).prop_map(|members| format!("{{{}}}", members.join(","))),
        ]
    });

    value.prop_map(|value| format!("{{\n\"a\": {value}\n}}"))
}

/// Returns the records of a request that has `data` and `text` wherever a client can put them.
fn records_with(data: &str, text: &str) -> String {
    let request = AuditedRequest {
        path: text,
        data: Some(data),
        ..request()
    };
    let outcome = AuditedOutcome {
        response: AuditedResponse {
            data: Some(data),
            warnings: vec![text.to_owned()],
            ..AuditedResponse::default()
        },
        error: Some(text),
        ..AuditedOutcome::default()
    };

    let lines = format_records(
        RecordKind::Both,
        &device(&[]),
        Some(&barrier()),
        &request,
        &outcome,
    );
    String::from_utf8(lines).unwrap()
}

fn in_plaintext(data: &str) -> String {
    let key = barrier().audit_key("dev");
    hash_json(data, (&key, false), |_| {
        AuditVisibility::Screened(Content::Plain)
    })
    .unwrap()
}

fn is_line_break(character: char) -> bool {
    character < ' ' || "\u{85}\u{2028}\u{2029}".contains(character)
}

proptest! {
    #[test]
    fn each_record_is_one_line_of_json(data in any_object(), text in TEXT) {
        let lines = records_with(&data, &text);
        prop_assert_eq!(lines.split_terminator(is_line_break).count(), 2);

        let response = &parse_lines(lines.as_bytes())[1];
        prop_assert!(response["request"]["data"].is_object());
        prop_assert!(response["response"]["data"].is_object());
        prop_assert_eq!(&response["response"]["warnings"], &json!([text]));
    }

    #[test]
    fn a_plaintext_value_is_equal_or_hashed_and_has_no_line_break(data in any_object()) {
        let recorded = in_plaintext(&data);
        prop_assert!(recorded.bytes().all(|byte| byte >= b' '), "{}", recorded);

        let value: Value = serde_json::from_str(&recorded).unwrap();
        if !recorded.starts_with(r#"{"a":"hmac-sha256:"#) {
            prop_assert_eq!(value, serde_json::from_str::<Value>(&data).unwrap());
        }
    }
}

#[test]
fn an_indented_value_stays_readable() {
    let recorded = in_plaintext("{\"a\": [\r\n\t\"x \\\" y\",\n {\"n\" : 1.50}\n]}");

    assert_eq!(recorded, r#"{"a":["x \" y",{"n":1.50}]}"#);
}

#[test]
fn a_large_plaintext_value_is_hashed_and_hides_no_other() {
    let large = "w".repeat(300_000);
    let recorded = in_plaintext(&json!({ "a": large, "b": "small" }).to_string());

    let hash = barrier().audit_key("dev").hash(&large);
    assert_eq!(recorded, json!({ "a": hash, "b": "small" }).to_string());
}

#[test]
fn long_numbers_paths_errors_and_warnings_are_bounded() {
    let data = format!(r#"{{"n":0.{}}}"#, "1".repeat(300_000));
    let lines = records_with(&data, &"€".repeat(100_000));

    assert!(lines.len() < 40_000, "{} bytes", lines.len());
    assert_eq!(lines.matches("€... (291810 more bytes)").count(), 4);
}
