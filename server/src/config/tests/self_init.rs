//! The `self_init` and `initialize` stanzas.

use super::*;

const SEAL: &str =
    "seal \"static\" {\n current_key_id = \"a\"\n current_key = \"file:///key\"\n}\n";
const FOUNDER: &str = "founder = \"tenure-0\"\n";
const CLAIM: &str = "claim \"file\" { path = \"/claim\" }\n";
const WAIVED: &str = "waive_recovery_keys = true\n";

fn with_stanza(keys: &str, more: &str) -> String {
    format!("{FULL}{SEAL}self_init {{\n{keys}\n}}\n{more}")
}

#[test]
fn peers_default_to_retry_join_and_json_is_accepted() {
    let json = r#"{"initialize": [{"audit": {"request": [
        {"b": {"operation": "update", "path": "x", "data": {"password": "canary"}}},
        {"a": {"operation": "read", "path": "y"}}]}}]}"#;
    let hcl = with_stanza(&format!("{FOUNDER}{CLAIM}{WAIVED}"), "");
    let files = [("a.hcl", hcl.as_str()), ("b.json", json)];
    let config = load_in(&files, &Environment::default()).unwrap();
    assert!(!format!("{config:?}").contains("canary"));
    assert_eq!(config.claim, Some(ClaimLocation::File("/claim".into())));
    let self_init = config.self_init.unwrap();
    let joined = config.storage.retry_join.into_iter();
    let joined: Vec<_> = joined.map(|join| join.peer_addr).collect();
    assert_eq!(self_init.peers, joined);
    let requests = self_init.initialize[0].requests.iter();
    let names: Vec<_> = requests.map(|request| request.name.as_str()).collect();
    assert_eq!(names, ["audit.b", "audit.a"]);
}

#[test]
fn unsafe_or_incomplete_settings_are_rejected() {
    let rejected = |hcl: String, expected: &str| {
        let error = load(&hcl).unwrap_err().to_string();
        assert!(error.contains(expected), "{expected}: {error}");
    };
    let valid = format!("{FOUNDER}{CLAIM}{WAIVED}");
    rejected(format!("{FULL}self_init {{\n{valid}}}"), "auto-unseal");
    rejected(
        format!("{FULL}{SEAL}initialize \"a\" {{}}"),
        "requires a self_init",
    );
    let keys = "recovery_pgp_keys = [\"a\", \"b\"]\n";
    let inside = "claim \"file\" { path = \"/var/lib/tenure/claim\" }\n";
    for (keys, expected) in [
        (format!("{CLAIM}{WAIVED}"), "founder: is required"),
        (format!("{FOUNDER}{WAIVED}"), "requires claim"),
        (
            format!("{FOUNDER}{inside}{WAIVED}"),
            "in the data directory",
        ),
        (format!("{valid}{CLAIM}"), "only one claim"),
        (format!("{valid}peers = []"), "peers is empty"),
        (format!("{FOUNDER}{CLAIM}"), "unless waive_recovery_keys"),
        (format!("{valid}{keys}"), "cannot be combined"),
        (
            format!("{FOUNDER}{CLAIM}{keys}"),
            "recovery_threshold: is required",
        ),
        (
            format!("{FOUNDER}{CLAIM}{keys}recovery_threshold = 3"),
            "recovery_threshold",
        ),
    ] {
        rejected(with_stanza(&keys, ""), expected);
    }
    let request = |name: &str, path: &str| {
        format!("request \"{name}\" {{\n operation = \"read\"\n path = {path}\n}}\n")
    };
    let source = |fields: &str| request("b", &format!("{{ eval_type = \"string\", {fields} }}"));
    let own_response = "eval_source = \"response\", initialize_name = \"a\", \
                        response_name = \"b\", field_selector = \"data\"";
    for (requests, expected) in [
        (request("b", "\"x\"").repeat(2), "used twice"),
        (request("b.c", "\"x\""), "name: must start"),
        (
            "request \"b\" { path = \"x\" }".to_owned(),
            "operation: is required",
        ),
        (source("eval_source = \"cel\""), "\"cel\" is not supported"),
        (source("eval_source = \"env\""), "needs env_var"),
        (
            source("eval_source = \"file\", path = \"a\", x = 1"),
            "no parameter \"x\"",
        ),
        (source(own_response), "not an earlier request"),
    ] {
        let stanza = format!("initialize \"a\" {{\n{requests}\n}}");
        rejected(with_stanza(&valid, &stanza), expected);
    }
}
