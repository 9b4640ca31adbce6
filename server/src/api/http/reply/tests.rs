use std::collections::BTreeMap;

use http::header;
use http_body_util::BodyExt;

use super::*;
use crate::pipeline::ListWindow;

async fn body(reply: Reply) -> (StatusCode, Option<Value>) {
    let response = reply.into_response(None);
    assert_eq!(response.headers()[header::CACHE_CONTROL], "no-store");
    let status = response.status();
    let bytes = response.into_body().collect().await.unwrap().to_bytes();
    (status, serde_json::from_slice(&bytes).ok())
}

#[tokio::test]
async fn envelope_has_exactly_the_vault_keys() {
    let (status, value) = body(Reply::data(json!({"a": 1}))).await;
    assert_eq!(status, StatusCode::OK);
    let mut keys: Vec<String> = value
        .unwrap()
        .as_object()
        .unwrap()
        .keys()
        .cloned()
        .collect();
    keys.sort();
    let expected = [
        "auth",
        "data",
        "lease_duration",
        "lease_id",
        "renewable",
        "request_id",
        "warnings",
        "wrap_info",
    ];
    assert_eq!(keys, expected);
}

#[tokio::test]
async fn json_data_is_returned_unchanged() {
    let data = br#"{"n":12345678901234567890,"x":1e400,"n":0.10}"#;
    let response = Reply::json_data(data.to_vec(), 60, Vec::new()).into_response(None);
    let bytes = response.into_body().collect().await.unwrap().to_bytes();
    let text = String::from_utf8(bytes.to_vec()).unwrap();
    assert!(text.contains(std::str::from_utf8(data).unwrap()), "{text}");
    let (status, missing) = body(Reply::json_data(Vec::new(), 0, Vec::new()).not_found()).await;
    assert_eq!(
        (status, missing.unwrap()["data"].clone()),
        (StatusCode::NOT_FOUND, Value::Null)
    );
    let top_level_fields =
        Map::from_iter([("data".to_owned(), json!(1)), ("a".to_owned(), json!(2))]);
    let (_, both) = body(Reply::data_and_fields(top_level_fields)).await;
    let both = both.unwrap();
    assert_eq!((&both["data"]["data"], &both["a"]), (&json!(1), &json!(2)));
}

#[test]
fn details_of_the_listed_keys_are_returned_unchanged() {
    let details = [("a\"", r#"{"z":1.50,"a":[]}"#), ("b", "{}"), ("d", "{}")];
    let details = BTreeMap::from(details.map(|(key, text)| (key.to_owned(), text.to_owned())));
    let data = |keys: &[&str]| {
        let keys = keys.iter().map(ToString::to_string);
        let reply = Reply::detailed_list(keys, &details, &ListWindow::default(), Vec::new());
        let (_, Content::Enveloped(envelope)) = reply.into_content() else {
            panic!("a list has an envelope");
        };
        String::from_utf8(envelope.into_parts().0).unwrap()
    };

    assert_eq!(
        data(&["c", "b", "a\""]),
        r#"{"key_info":{"a\"":{"z":1.50,"a":[]},"b":{}},"keys":["a\"","b","c"]}"#
    );
    assert_eq!(data(&["c"]), r#"{"keys":["c"]}"#);
}

#[tokio::test]
async fn rendered_response_round_trips() {
    let data = br#"{"n":12345678901234567890,"x":1.50}"#;
    let rendered = |value: Reply| value.into_rendered().unwrap().json;
    let mut secret = Reply::json_data(data.to_vec(), 60, vec!["careful".into()]);
    secret.set_has_more();
    for reply in [
        rendered(secret),
        rendered(Reply::auth(json!({"accessor": "a"}), Vec::new())),
        rendered(Reply::lease("id".into(), 5, true, Vec::new())),
        rendered(Reply::data_and_fields(Map::from_iter([(
            "a".to_owned(),
            json!(2),
        )]))),
        rendered(Reply::bare(StatusCode::OK, json!({"a": 1}))),
    ] {
        assert_eq!(rendered(Reply::from_rendered(&reply)), reply);
    }
    let login = Reply::auth(json!({"accessor": "a"}), Vec::new()).into_rendered();
    assert_eq!(login.unwrap().accessor, "a");
    let empty = Reply::list([], &ListWindow::default(), Vec::new());
    for nothing in [
        Reply::no_content(),
        empty,
        Reply::wrapped(v1::WrapInfo::default()),
    ] {
        assert!(nothing.into_rendered().is_none());
    }
}

#[tokio::test]
async fn no_content_is_204_and_empty_list_is_404() {
    assert_eq!(
        body(Reply::no_content()).await,
        (StatusCode::NO_CONTENT, None)
    );
    let empty = body(Reply::list([], &ListWindow::default(), Vec::new())).await;
    assert_eq!(
        empty,
        (StatusCode::NOT_FOUND, Some(json!({ "errors": [] })))
    );
    let (status, full) = body(Reply::list(
        ["b".into(), "a".into(), "b".into()],
        &ListWindow::default(),
        Vec::new(),
    ))
    .await;
    assert_eq!(status, StatusCode::OK);
    assert_eq!(full.unwrap()["data"], json!({ "keys": ["a", "b"] }));
    let mut done = Reply::no_content();
    done.warn("late".into());
    let (status, warned) = body(done).await;
    assert_eq!(
        (status, warned.unwrap()["warnings"].clone()),
        (StatusCode::OK, json!(["late"]))
    );
    let (status, warned) = body(Reply::no_content_or_warnings(vec!["careful".into()])).await;
    assert_eq!(
        (status, warned.unwrap()["warnings"].clone()),
        (StatusCode::OK, json!(["careful"]))
    );
}
