//! Tests of request bodies and forms.

use tenure_backends::fields::FieldKind::{Number, StringList, Text};

use super::*;

const FORM: HeaderValue =
    HeaderValue::from_static("application/x-www-form-urlencoded; charset=utf-8");

fn parse(content_type: Option<HeaderValue>, body: &str) -> Result<Fields, String> {
    let body = Bytes::from(body.to_owned());
    fields(content_type.as_ref(), &body).map_err(|error| error.message)
}

#[test]
fn body_must_be_empty_or_an_object() {
    for body in ["", "  \n", "null", " null ", "{}"] {
        assert!(
            parse(None, body).unwrap().undeclared(&[]).is_empty(),
            "{body}"
        );
    }
    for body in ["[]", "[{}]", "1", "\"a\"", "true", "{}{}", "{\"a\":", "x"] {
        assert!(parse(None, body).is_err(), "{body}");
    }
}

#[test]
fn forms_are_parsed_and_mislabeled_json_is_detected() {
    let text = |fields: &Fields, name| fields.text(&Field::new(name, Text, "")).unwrap();
    let form = parse(Some(FORM), "a=1&b=x%20y&c=p+q&d=1&d=2&e").unwrap();
    assert_eq!(form.count(&Field::new("a", Number, "")).unwrap(), Some(1));
    assert_eq!(
        ["b", "c", "e"].map(|name| text(&form, name)),
        ["x y", "p q", ""]
    );
    let list = form.list(&Field::new("d", StringList, ""));
    assert_eq!(list.unwrap().unwrap(), ["1", "2"]);
    let json = parse(Some(FORM), r#" {"a": "1=2&3"}"#).unwrap();
    assert_eq!(text(&json, "a"), "1=2&3");
    assert!(parse(Some(FORM), "a=%zz").is_err());
    let pairs = |count| String::from_iter((0..count).map(|name| format!("{name}&")));
    assert!(parse(Some(FORM), &pairs(JSON_STRINGS_MAX / 2)).is_ok());
    assert!(parse(Some(FORM), &pairs(JSON_STRINGS_MAX / 2 + 1)).is_err());
}

#[test]
fn undeclared_fields_keep_the_name_of_their_object() {
    const DECLARED: &[Field] = &[
        Field::nested("a", &[Field::new("b", Number, "")], ""),
        Field::new("known", Text, "").legacy(&["old"]),
    ];
    let body = r#"{"a":{"b":1,"c":"x"},"known":{"d":1},"old":1,"zeta":{}}"#;
    let fields = parse(None, body).unwrap();
    let expected = [("a.c".to_owned(), "\"x\""), ("zeta".to_owned(), "{}")];
    assert_eq!(fields.undeclared(DECLARED), expected);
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

/// `curl -d @file` declares a form, whatever the file holds.
#[test]
fn a_form_must_be_utf8() {
    let error = form_to_json(b"\xff\xfe{\0}\0").err().unwrap();
    assert!(error.message.contains("not UTF-8"), "{}", error.message);
}
