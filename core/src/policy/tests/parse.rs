//! Tests of accepted and rejected policy syntax.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

use super::*;
use crate::hcl::SyntaxErrorKind;
use crate::types::limits::*;

const TOO_DEEP: PolicyErrorKind = PolicyErrorKind::Syntax(SyntaxErrorKind::TooDeep);

fn parse_error(text: &str) -> PolicyError {
    match parse(text) {
        Ok(_) => panic!("an invalid policy was accepted: {text}"),
        Err(error) => error,
    }
}

#[test]
fn wrapping_ttls_accept_any_whole_number_of_seconds() {
    let policy = |ttl: &str| format!("path \"x\" {{ max_wrapping_ttl = {ttl} }}");
    for ttl in ["\"1h30m\"", "\"1.5h\"", "\"5400000ms\"", "\"5400.0s\""] {
        assert_eq!(
            parse(&policy(ttl)).unwrap(),
            parse(&policy("5400")).unwrap()
        );
    }
    let error = parse_error(&policy("\"1.5s\"")).to_string();
    assert!(error.contains("invalid duration"), "{error}");
}

#[test]
fn accepts_vault_hcl_syntax() {
    let expected =
        parse("path \"a\" { capabilities = [\"read\"] }\npath \"b\" { policy = \"read\" }")
            .unwrap();
    for text in [
        "path \"a\" {capabilities=[\"read\"]} path \"b\" {policy=\"read\"}",
        "\u{feff}path \"a\" { capabilities = [\"read\",], }, \r\n \"path\" \"/b\" { \"policy\" = \"read\" }\r\n",
        "# one\n// two\n/* three\n */ path /* 4 */ \"a\" { # five\n capabilities = [ # six\n \"read\" // seven\n ] }\npath b { policy = \"read\" } # eight",
        "path \"\\u0061\" { capabilities = [\"re\\U00000061d\"] } path \"b\" { policy = \"read\" }",
    ] {
        assert!(parse(text).unwrap() == expected, "{text}");
    }
    assert_eq!(parse("").unwrap().rule_count(), 0);
    assert_eq!(parse(" # nothing\n").unwrap().rule_count(), 0);
    let named = parse("name = \" MixedCase \"").unwrap();
    assert_eq!(named.name().unwrap().as_str(), "mixedcase");
}

#[test]
fn accepts_all_json_forms() {
    let expected =
        parse("path \"a\" { capabilities = [\"read\"] }\npath \"b\" { policy = \"read\" }")
            .unwrap();
    for text in [
        r#"{"path": {"a": {"capabilities": ["read"]}, "b": {"policy": "read"}}}"#,
        r#" {"path": [{"a": {"capabilities": ["read"]}}, {"b": {"policy": "read"}}]}"#,
        r#"{"path": {"a": [{"capabilities": ["read"]}], "b": [{"policy": "read"}]}}"#,
        r#"{"path": {"a": {"capabilities": ["re\u0061d"]}}, "path": {"\/b": {"policy": "read"}}}"#,
    ] {
        assert!(parse(text).unwrap() == expected, "{text}");
    }
    let hcl = parse(
        "path \"a\" { allowed_parameters = { k = [\"v\", 1, -2.5, true] } denied_parameters { d = [] } required_parameters = [\"r\"] min_wrapping_ttl = \"5s\" max_wrapping_ttl = 90 } name = \"n\"",
    );
    let json = parse(
        r#"{"name": "n", "path": {"a": {"allowed_parameters": [{"k": ["v", 1, -25e-1, true]}], "denied_parameters": {"d": []}, "required_parameters": ["r"], "min_wrapping_ttl": 5, "max_wrapping_ttl": "1m30s"}}}"#,
    );
    assert!(hcl.unwrap() == json.unwrap());
    assert!(parse("{}").is_ok());
    let twice = r#"{"path": {"a": {"capabilities": ["read"]}, "a": {"capabilities": ["list"]}}}"#;
    assert_eq!(acl(&[twice]).capabilities("a"), ["list", "read"]);
    assert!(parse(r#"{"path": {"\ud83d\ude00": {}}}"#).is_ok());
}

/// Covers the rule keys that OpenBao accepts besides capabilities and parameters.
#[test]
fn parses_expiration_list_and_approval_keys() {
    let compile_at = |texts: &[&str], seconds: u64| {
        let policies: Vec<_> = texts.iter().map(|text| parse(text).unwrap()).collect();
        let policies: Vec<_> = policies.iter().collect();
        Acl::compile(&policies, None, UnixMillis::new(seconds * 1000))
    };
    // When a rule expires, a broader one applies.
    let expiring = "path \"a/x\" { capabilities = [\"deny\"] expiration = \"1970-01-01T00:00:10Z\" } \
                path \"a/y\" { capabilities = [\"read\"] expiration = 20 } \
                path \"a/x\" { capabilities = [\"list\"] expiration = \"5\" comment = \"for now\" } \
                path \"a/*\" { capabilities = [\"update\"] expiration = \"\" }";
    for (now, expected_x, expected_y, until) in [
        (0, "deny", "read", 5),
        (5, "deny", "read", 10),
        (10, "update", "read", 20),
        (20, "update", "update", u64::MAX / 1000),
    ] {
        let acl = compile_at(&[expiring], now);
        assert_eq!(acl.capabilities("a/x"), [expected_x], "{now}");
        assert_eq!(acl.capabilities("a/y"), [expected_y], "{now}");
        assert!(acl.is_current(UnixMillis::new(until * 1000 - 1)), "{now}");
        assert!(
            until > 20 || !acl.is_current(UnixMillis::new(until * 1000)),
            "{now}"
        );
    }
    let cluster = crate::token::tests::TestCluster::new(1);
    let view = crate::state::View::root(&cluster.store, &cluster.barrier);
    let context = cluster.context(&view);
    // The lowest limit wins, and zero means no limit.
    let list_rule_with =
        |rule: &str| format!("path \"kv/\" {{ capabilities = [\"list\"] {rule} }}");
    let page_rows = |rules: &[&str]| {
        let texts: Vec<_> = rules.iter().map(|rule| list_rule_with(rule)).collect();
        let acl = compile_at(&texts.iter().map(String::as_str).collect::<Vec<_>>(), 0);
        let rows = acl
            .list_rules(context, "kv")
            .unwrap()
            .and_then(|rules| rules.page_rows());
        rows.map(std::num::NonZeroU32::get)
    };
    let (fifty, seven) = ("pagination_limit = 50", "pagination_limit = \"7\"");
    assert_eq!(page_rows(&[fifty, seven, "pagination_limit = 0"]), Some(7));
    assert_eq!(page_rows(&["pagination_limit = -1", ""]), None);
    // A name is listed only if the caller may read the path that it maps to.
    let filtered = list_rule_with(
        "list_scan_response_keys_filter_path = \"{{ .path | replace \"kv\" \"data\" }}{{ .key }}\"",
    );
    let filtered = filtered.replace("\"kv\" \"data\"", "\\\"kv\\\" \\\"data\\\"");
    let acl = compile_at(
        &[
            &filtered,
            "path \"data/a\" { policy = \"read\" } path \"data/b/\" { policy = \"read\" }",
        ],
        0,
    );
    let rules = acl.list_rules(context, "kv/").unwrap().unwrap();
    assert!(
        rules.is_visible("a")
            && rules.is_visible("b/")
            && !rules.is_visible("b")
            && !rules.is_visible("c")
    );
    // MFA and control groups are unsupported, so a rule that requires them denies the request.
    for requirement in ["mfa_methods = [\"totp\"]", "control_group { ttl = \"1h\" }"] {
        let text = format!("path \"a\" {{ capabilities = [\"read\"] {requirement} }}");
        let acl = compile_at(&[&text], 0);
        let decision = acl.decide("a", Operation::Read, None);
        assert_eq!(decision.deny_reason(), Some(DenyReason::Approval));
    }
    assert!(allows(
        &compile_at(
            &["path \"a\" { policy = \"read\" mfa_methods = [] control_group = {} }"],
            0
        ),
        Operation::Read,
        "a"
    ));
    for invalid in [
        "pagination_limit = 1.5",
        "pagination_limit = true",
        "expiration = \"2099-01-01\"",
        "expiration = true",
        "list_scan_response_keys_filter_path = \"x\"",
        "list_scan_response_keys_filter_path = \"{{ .key | sha256 }}\"",
    ] {
        assert!(parse(&list_rule_with(invalid)).is_err(), "{invalid}");
    }
}

#[test]
fn accepts_base64_hcl_and_json() {
    for text in [
        "path \"a\" {capabilities=[\"read\"]}",
        r#"{"path": {"a": {"capabilities": ["read"]}}}"#,
    ] {
        let encoded = STANDARD.encode(text);
        assert!(parse_base64(&encoded).unwrap() == parse(text).unwrap());
        assert_eq!(decode_base64(&encoded).unwrap(), text);
        assert!(parse(&encoded).is_err());
    }
    for bad in ["path", "!", "_-__", "//79/Q=="] {
        assert_eq!(
            parse_base64(bad).unwrap_err().kind(),
            PolicyErrorKind::Base64,
            "{bad}"
        );
    }
    let long = STANDARD.encode(vec![b' '; POLICY_TEXT_BYTES_MAX + 3]);
    assert_eq!(
        parse_base64(&long).unwrap_err().kind(),
        PolicyErrorKind::TextTooLong
    );
}

#[test]
fn errors_report_line_and_path() {
    for (text, line, path, part) in [
        ("path \"x\" {", 1, None, "expected \"}\""),
        (
            "path \"x\" {capabilities=[\"fly\"]}",
            1,
            Some("x"),
            "unknown capability (\"fly\"); must be one of create, ",
        ),
        (
            "path \"x\" {capabilities=[\"root\"]}",
            1,
            Some("x"),
            "unknown capability",
        ),
        (
            "path \"x\" {capabilities=[\"READ\"]}",
            1,
            Some("x"),
            "unknown capability",
        ),
        (
            "path \"x\" {capabilities=[\"deny\",\"fly\"]}",
            1,
            Some("x"),
            "unknown capability",
        ),
        (
            "path \"x\" {\n capabilities=[\"read\"] nonsense=1}",
            2,
            Some("x"),
            "unknown key (\"nonsense\")",
        ),
        (
            "\n\npth \"x\" {capabilities=[\"read\"]}",
            3,
            None,
            "unknown key (\"pth\")",
        ),
        (
            "path \"x\" {policy=\"root\"}",
            1,
            Some("x"),
            "unknown policy",
        ),
        (
            "path \"x\" {capabilities=\"read\"}",
            1,
            Some("x"),
            "must be a list",
        ),
        (
            "path \"x\" {capabilities=[1]}",
            1,
            Some("x"),
            "must be a string",
        ),
        (
            "path \"x\" {policy=\"read\" policy=\"write\"}",
            1,
            Some("x"),
            "duplicate key",
        ),
        (
            "path \"x\" {allowed_parameters={k=[] K=[]}}",
            1,
            Some("x"),
            "duplicate key",
        ),
        (
            "path \"x\" {allowed_parameters={k=\"v\"}}",
            1,
            Some("x"),
            "must be a list",
        ),
        (
            "path \"x\" {allowed_parameters={k=[{a=1}]}}",
            1,
            Some("x"),
            "must be a string, a number",
        ),
        (
            "path \"x\" {allowed_parameters={k=[0y10]}}",
            1,
            None,
            "expected a number",
        ),
        (
            "path \"x\" {allowed_parameters=[]}{}",
            1,
            None,
            "expected a key",
        ),
        (
            "path \"x\" {required_parameters=[true]}",
            1,
            Some("x"),
            "must be a string",
        ),
        (
            "path \"x\" {min_wrapping_ttl=\"5 minutes\"}",
            1,
            Some("x"),
            "invalid duration",
        ),
        ("path \"x\" {min_wrapping_ttl=-1}", 1, Some("x"), "negative"),
        (
            "path \"x\" {min_wrapping_ttl=9 max_wrapping_ttl=8}",
            1,
            Some("x"),
            "must not be less than",
        ),
        (
            "path \"x/+*\" {}",
            1,
            Some("x/+*"),
            "is not a valid wildcard",
        ),
        (
            "path \"x\" \"y\" { policy = \"deny\" }",
            1,
            Some("x"),
            "the second path would not be denied",
        ),
        ("path \"x\" = {}", 1, None, "expected \"{\""),
        ("path {}", 1, None, "a quoted path"),
        ("path = { x = {} }", 1, None, "a quoted path"),
        ("path \"x\" {} }", 1, None, "expected a key"),
        (
            "path \"x\" {capabilities=[\"read\" \"list\"]}",
            1,
            None,
            "expected \",\" or \"]\"",
        ),
        ("path \"x {}\n", 1, None, "unterminated string"),
        ("/* path", 1, None, "unterminated comment"),
        ("path \"\\x\" {}", 1, None, "unknown escape"),
        ("path \"\\ud800\" {}", 1, None, "unknown escape"),
        ("path <<E\nE\n {}", 1, None, "expected \"=\" or \"{\""),
        (
            "path \"x\" {policy=<<E\nread\n",
            1,
            None,
            "unterminated heredoc",
        ),
        ("path ; {}", 1, None, "separate attributes"),
        ("path ? {}", 1, None, "unexpected character"),
        ("name = \"root\"", 1, None, "built in"),
        ("name = \" ROOT \"", 1, None, "built in"),
        ("name = \"r\u{f6}\u{f6}t\"", 1, None, "printable ASCII"),
        ("name = 1", 1, None, "must be a string"),
        ("name \"x\" { }", 1, None, "expected \"=\""),
        ("{\"path\": {\"x\": 1}}", 1, None, "expected a block"),
        ("{\"path\": [1]}", 1, None, "expected a block"),
        (
            "{\"path\": {\"x\": {\"sub\": 1}}}",
            1,
            Some("x"),
            "unknown key",
        ),
        ("{\"pth\": {}}", 1, None, "unknown key"),
        ("{\n\"path\": {},,}", 2, None, "a key in double quotes"),
        ("{\"path\": {}} x", 1, None, "expected end of input"),
        ("{\"path\": {}", 1, None, "expected \",\" or \"}\""),
        ("{\"path\" {}}", 1, None, "expected \":\""),
        (
            "{\"path\": {\"a\": {\"capabilities\": [01]}}}",
            1,
            None,
            "a number",
        ),
        ("{\"path\": nil}", 1, None, "expected a value"),
        ("{\"a\nb\": 1}", 1, None, "unterminated string"),
        ("{\"a\u{7}b\": 1}", 1, None, "unexpected control character"),
        ("{\"\\ud800x\": 1}", 1, None, "unknown escape"),
    ] {
        let error = parse_error(text);
        assert_eq!(error.line(), Some(line), "{text}: {error}");
        assert_eq!(error.path(), path, "{text}: {error}");
        assert!(error.to_string().contains(part), "{text}: {error}");
    }
}

#[test]
fn size_and_nesting_limits_are_enforced() {
    let repeated = |n: usize, one: &str| one.repeat(n);
    let kind = |text: &str| parse_error(text).kind();
    assert_eq!(
        kind(&repeated(POLICY_TEXT_BYTES_MAX + 1, " ")),
        PolicyErrorKind::TextTooLong
    );
    assert!(parse(&repeated(POLICY_PATHS_MAX, "path \"x\" {}\n")).is_ok());
    assert_eq!(
        kind(&repeated(POLICY_PATHS_MAX + 1, "path \"x\" {}\n")),
        PolicyErrorKind::TooManyPaths
    );
    let long = repeated(POLICY_PATH_BYTES_MAX + 1, "x");
    assert_eq!(
        kind(&format!("path \"{long}\" {{}}")),
        PolicyErrorKind::PathTooLong
    );
    let names: String = (0..=POLICY_PARAMETERS_MAX)
        .map(|n| format!("k{n} = []\n"))
        .collect();
    assert_eq!(
        kind(&format!(
            "path \"x\" {{ allowed_parameters = {{ {names} }} }}"
        )),
        PolicyErrorKind::TooManyParameters
    );
    for list in ["capabilities", "required_parameters"] {
        let values = repeated(POLICY_PARAMETERS_MAX + 1, "\"read\",");
        assert_eq!(
            kind(&format!("path \"x\" {{ {list} = [{values}] }}")),
            PolicyErrorKind::TooManyParameters
        );
        let values = repeated(POLICY_PARAMETERS_MAX, "\"read\",");
        assert!(parse(&format!("path \"x\" {{ {list} = [{values}] }}")).is_ok());
    }
    for open in ["a {", "a = {", "path \"x\" {", "a {b = {"] {
        assert_eq!(
            kind(&repeated(100_000 / open.len(), open)),
            TOO_DEEP,
            "{open}"
        );
    }
    assert_eq!(kind(&format!("a = {}", repeated(200_000, "["))), TOO_DEEP);
    for open in ["{\"a\":", "{\"path\":[", "{\"a\":["] {
        assert_eq!(
            kind(&repeated(200_000 / open.len(), open)),
            TOO_DEEP,
            "{open}"
        );
    }
    assert_eq!(
        kind(&format!("{{\"a\":{}", repeated(200_000, "["))),
        TOO_DEEP
    );
    assert_eq!(
        kind(&repeated(50_000, "/* ")),
        PolicyErrorKind::Syntax(SyntaxErrorKind::Unterminated("comment"))
    );
}

#[test]
fn errors_truncate_quoted_text() {
    let error = parse_error(&format!(
        "path \"{}\" {{ {} = 1 }}",
        "x".repeat(900),
        "y".repeat(900)
    ));
    assert!(error.to_string().len() < 250, "{error}");
}
