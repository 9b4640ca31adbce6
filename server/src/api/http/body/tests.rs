//! Tests that fields are parsed as in Vault and OpenBao.

use super::*;

fn fields(body: &str) -> Fields {
    match super::fields(None, body.as_bytes()) {
        Ok(fields) => fields,
        Err(error) => panic!("{body}: {}", error.message),
    }
}

fn form(body: &str) -> Result<Fields, Error> {
    let content_type = HeaderValue::from_static("application/x-www-form-urlencoded; charset=utf-8");
    super::fields(Some(&content_type), body.as_bytes())
}

#[test]
fn body_must_be_empty_or_an_object() {
    for body in ["", "  \n", "null", " null ", "{}"] {
        assert!(fields(body).unused().next().is_none(), "{body}");
    }
    for body in ["[]", "[{}]", "1", "\"a\"", "true", "{}{}", "{\"a\":", "x"] {
        let parsed = super::fields(None, body.as_bytes());
        assert!(parsed.is_err(), "{body}");
    }
}

#[test]
fn durations_accept_seconds_or_strings() {
    for (body, expected) in [
        ("60", 60),
        ("\"60\"", 60),
        ("\"60s\"", 60),
        ("\"1h30m\"", 5400),
        ("\"2d\"", 172_800),
        ("\"20m\"", 1200),
        ("0", 0),
    ] {
        let parsed = fields(&format!("{{\"ttl\":{body}}}")).duration("ttl");
        let seconds = parsed.ok().flatten().map(|ttl| ttl.seconds);
        assert_eq!(seconds, Some(expected), "{body}");
    }
    for body in ["null", "\"\""] {
        let parsed = fields(&format!("{{\"ttl\":{body}}}")).duration("ttl");
        assert!(matches!(parsed, Ok(None)), "{body}");
    }
    for body in [
        "-5",
        "\"-5s\"",
        "\"bogus\"",
        "1.5",
        "1e3",
        "true",
        "[]",
        "{}",
        "\"1h90\"",
        "99999999999999999999",
    ] {
        let parsed = fields(&format!("{{\"ttl\":{body}}}")).duration("ttl");
        assert!(parsed.is_err(), "{body}");
    }
}

#[test]
fn field_types_are_coerced() {
    let mut parsed = fields(
        r#"{"n":"7","m":7,"big":12345678901234567890123,"b":"true","c":false,"one":"a,b",
            "many":["a",1],"map":{"a":1,"b":true,"c":"x","d":12345678901234567890123},"bad":[[]]}"#,
    );
    assert_eq!(parsed.count("n").ok().flatten(), Some(7));
    assert_eq!(parsed.count("m").ok().flatten(), Some(7));
    assert_eq!(
        parsed.text("big").ok().as_deref(),
        Some("12345678901234567890123")
    );
    assert_eq!(parsed.flag("b").ok().flatten(), Some(true));
    assert_eq!(parsed.flag("c").ok().flatten(), Some(false));
    assert_eq!(parsed.string_list("one").unwrap_or_default(), ["a,b"]);
    assert_eq!(parsed.string_list("many").unwrap_or_default(), ["a", "1"]);
    let map = parsed.text_map("map").unwrap_or_default();
    let (keys, values): (Vec<_>, Vec<_>) = map.into_iter().unzip();
    assert_eq!(keys, ["a", "b", "c", "d"]);
    assert_eq!(values, ["1", "true", "x", "12345678901234567890123"]);
    assert!(parsed.string_list("bad").is_err());
    assert!(parsed.text("absent").is_ok_and(|text| text.is_empty()));
    for (body, name) in [(r#"{"a":"many"}"#, "a"), (r#"{"a":-1}"#, "a")] {
        assert!(
            fields(body)
                .count(match name {
                    "a" => "a",
                    _ => "",
                })
                .is_err()
        );
    }
    assert!(fields(r#"{"a":4294967296}"#).count("a").is_err());
    assert!(fields(r#"{"a":"x"}"#).flag("a").is_err());
    assert!(fields(r#"{"a":"x"}"#).text_map("a").is_err());
    assert!(fields(r#"{"a":{"b":{}}}"#).text_map("a").is_err());
    assert!(fields(r#"{"a":{}}"#).text("a").is_err());
}

#[test]
fn forms_are_parsed_and_mislabeled_json_is_detected() {
    let mut parsed = form("a=1&b=x%20y&c=p+q&d=1&d=2&e").ok().unwrap();
    assert_eq!(parsed.count("a").ok().flatten(), Some(1));
    assert_eq!(parsed.text("b").ok().as_deref(), Some("x y"));
    assert_eq!(parsed.text("c").ok().as_deref(), Some("p q"));
    assert_eq!(parsed.string_list("d").unwrap_or_default(), ["1", "2"]);
    assert_eq!(parsed.text("e").ok().as_deref(), Some(""));
    assert!(parsed.unused().next().is_none());
    let mut json = form(r#" {"a": "1=2&3"}"#).ok().unwrap();
    assert_eq!(json.text("a").ok().as_deref(), Some("1=2&3"));
    assert!(form("a=%zz").is_err());
    assert!(form(&"a&".repeat(100_000)).is_err());
}

#[test]
fn queries_are_bounded() {
    let query = QueryParams::from_query("list=true&token=hvs.a%2Bb&list=false")
        .ok()
        .unwrap();
    assert!(query.is_true("list"));
    assert_eq!(query.get("token"), Some("hvs.a+b"));
    assert!(!query.is_true("absent"));
    assert!(QueryParams::from_query(&"a".repeat(HTTP_QUERY_BYTES_MAX)).is_ok());
    assert!(QueryParams::from_query(&"a".repeat(HTTP_QUERY_BYTES_MAX + 1)).is_err());
    assert!(QueryParams::from_query(&"a&".repeat(HTTP_QUERY_PAIRS_MAX)).is_ok());
    assert!(QueryParams::from_query(&"a&".repeat(HTTP_QUERY_PAIRS_MAX + 1)).is_err());
}

#[test]
fn json_text_is_unchanged_unless_the_body_is_a_form() {
    let content_type = HeaderValue::from_static("application/x-www-form-urlencoded");
    for (content_type, body, expected) in [
        (None, "", ""),
        (None, " null\n", ""),
        (None, r#"{"n":1.10,"n":2}"#, r#"{"n":1.10,"n":2}"#),
        (None, "[", "["),
        (Some(&content_type), r#"{"a": 1}"#, r#"{"a": 1}"#),
        (
            Some(&content_type),
            "a=1&b=x%20y&a=2",
            r#"{"a":["1","2"],"b":"x y"}"#,
        ),
    ] {
        let parsed = json_text(content_type, &Bytes::from(body)).ok().unwrap();
        assert_eq!(parsed, expected);
    }
    assert!(json_text(Some(&content_type), &Bytes::from("a=%zz")).is_err());
}

#[test]
fn after_and_limit_are_parsed_as_in_vault() {
    for (query, expected) in [
        ("", Some((None, None))),
        ("after=&limit=", Some((None, None))),
        ("after=b%2F&limit=2", Some((Some("b/"), Some(2)))),
        ("limit=0", Some((None, None))),
        ("limit=-1", Some((None, None))),
        ("limit=99999999999", Some((None, Some(99_999_999_999)))),
        ("limit=x", None),
        ("limit=1.5", None),
    ] {
        let window = QueryParams::from_query(query)
            .and_then(|query| query.window())
            .ok();
        let parsed = window
            .as_ref()
            .map(|window| (window.after.as_deref(), window.limit));
        assert_eq!(parsed, expected, "{query}");
    }
}

#[test]
fn integers_may_have_a_zero_fraction() {
    for (body, expected) in [
        ("100", Some(100)),
        ("100.0", Some(100)),
        ("\"7\"", Some(7)),
        ("-1.00", Some(-1)),
        ("1.5", None),
        ("1e2", None),
        ("\"x\"", None),
    ] {
        let parsed = fields(&format!("{{\"n\":{body}}}")).integer("n");
        assert_eq!(parsed.ok().flatten(), expected, "{body}");
    }
}

/// `curl -d @file` declares a form, whatever the file holds.
#[test]
fn a_utf16_form_is_named() {
    let error = parse_form(b"\xff\xfe{\0}\0").err().unwrap();
    assert!(error.message.contains("UTF-16"), "{}", error.message);
}
