//! What goes back to an HTTP client: the envelope of Vault, bare JSON, or nothing. Decides nothing.

use std::collections::BTreeMap;

use bytes::Bytes;
use http::{HeaderValue, Response, StatusCode, header};
use serde_json::{Map, Value, json, value::RawValue};
use tenure_edge::listen::RequestId;
use tenure_proto::v1;
use tonic::{Code, body::Body, metadata::MetadataMap};
use zeroize::Zeroizing;

use super::{seconds, time};
use crate::pipeline::{ListWindow, wrap::RenderedResponse};

/// Kinds of bodies.
const JSON: &str = "application/json";
const FILE: &str = "application/octet-stream";

/// By this a refusal says whether the call may have been carried out: "no" or "maybe".
const APPLIED_HEADER: &str = "x-tenure-applied";

/// An answer, before it is bytes.
pub struct Reply {
    status: StatusCode,
    code: Code,
    content: Content,
    /// What it tells of a rate limit, and of what was done.
    headers: Vec<(&'static str, HeaderValue)>,
    location: Option<HeaderValue>,
}

/// Headers of an answer of the pipeline that HTTP shows, too.
const RATE_LIMIT_HEADERS: [&str; 3] = ["x-ratelimit-limit", "x-ratelimit-remaining", "retry-after"];

pub(super) enum Content {
    /// No body at all.
    Nothing,
    /// The envelope.
    Enveloped(Box<Envelope>),
    /// JSON of its own shape.
    Bare(Value),
    /// A file, as it comes.
    File(Body),
    /// What isn't JSON, with its media type.
    Plain(String, &'static str),
}

/// What an envelope holds.
enum Data {
    /// Ours.
    Value(Value),
    /// JSON text that goes out as it is: no digit of its numbers is lost.
    Text(Zeroizing<Vec<u8>>),
}

impl Default for Data {
    fn default() -> Self {
        Self::Value(Value::Null)
    }
}

/// Id, whether it can be renewed, and seconds that it has.
type Lease = (String, bool, i64);

#[derive(Default)]
pub(super) struct Envelope {
    lease: Option<Lease>,
    data: Data,
    beside: Map<String, Value>,
    auth: Value,
    /// Where the answer waits, which isn't here then.
    pub(super) wrap_info: Option<v1::WrapInfo>,
    warnings: Vec<String>,
    /// Whether a list goes on behind these names. HTTP has no word for it: its clients ask again.
    pub(super) goes_on: bool,
}

impl Reply {
    fn enveloped(envelope: Envelope) -> Self {
        Self {
            status: StatusCode::OK,
            code: Code::Ok,
            content: Content::Enveloped(Box::new(envelope)),
            headers: Vec::new(),
            location: None,
        }
    }

    /// 204: done, and nothing to say.
    pub fn done() -> Self {
        Self {
            status: StatusCode::NO_CONTENT,
            code: Code::Ok,
            content: Content::Nothing,
            headers: Vec::new(),
            location: None,
        }
    }

    /// 200 with `data`.
    pub fn data(data: Value) -> Self {
        Self::enveloped(Envelope {
            data: Data::Value(data),
            ..Envelope::default()
        })
    }

    /// 200 with `data` that is JSON text already, empty for none, and the seconds after which to
    /// read it again.
    pub fn text(data: Vec<u8>, seconds: i64, warnings: Vec<String>) -> Self {
        let data = match data.is_empty() {
            true => Data::default(),
            false => Data::Text(Zeroizing::new(data)),
        };
        Self::enveloped(Envelope {
            lease: Some((String::new(), false, seconds)),
            data,
            warnings,
            ..Envelope::default()
        })
    }

    /// The same with the lease that it is on; an empty id: none.
    pub fn on_lease(mut self, id: String, renewable: bool) -> Self {
        if let Content::Enveloped(envelope) = &mut self.content
            && let Some(lease) = &mut envelope.lease
        {
            (lease.0, lease.1) = (id, renewable);
        }
        self
    }

    /// The same as a 404: what is known of something that isn't there.
    pub fn not_found(self) -> Self {
        Self {
            status: StatusCode::NOT_FOUND,
            code: Code::NotFound,
            ..self
        }
    }

    /// The same with this status: some of what was asked for is refused, and the answer tells of it.
    pub fn in_part(self, status: StatusCode) -> Self {
        Self { status, ..self }
    }

    /// 307: ask there.
    pub fn elsewhere(location: HeaderValue) -> Self {
        Self {
            location: Some(location),
            ..Self::bare(StatusCode::TEMPORARY_REDIRECT, json!({ "errors": [] }))
        }
    }

    /// 200 with fields that some `sys` paths show both in `data` and beside it. None of them can
    /// take the place of the envelope's own.
    pub fn data_and_fields(fields: Map<String, Value>) -> Self {
        Self::enveloped(Envelope {
            beside: fields.clone(),
            data: Data::Value(fields.into()),
            ..Envelope::default()
        })
    }

    /// 200 with `auth`.
    pub fn auth(auth: Value, warnings: Vec<String>) -> Self {
        Self::enveloped(Envelope {
            auth,
            warnings,
            ..Envelope::default()
        })
    }

    /// 200 with `wrap_info`: the answer waits behind a token.
    pub fn wrapped(info: v1::WrapInfo) -> Self {
        Self::enveloped(Envelope {
            wrap_info: Some(info),
            ..Envelope::default()
        })
    }

    /// The answer as it waits for who unwraps it; `None`: it says nothing, or is a refusal, or waits already.
    pub fn into_rendered(self) -> Option<RenderedResponse> {
        let is_refusal = !self.status.is_success();
        let (json, accessor) = match self.content {
            Content::Enveloped(envelope) if envelope.wrap_info.is_none() => {
                let accessor = envelope.auth["accessor"].as_str().unwrap_or_default();
                let accessor = accessor.to_owned();
                (envelope.into_json(String::new()), accessor)
            }
            Content::Bare(value) if !is_refusal => (value.to_string().into_bytes(), String::new()),
            Content::Plain(text, _) => {
                let value = json!({ "text": text });
                (value.to_string().into_bytes(), String::new())
            }
            Content::Nothing | Content::Enveloped(_) | Content::Bare(_) | Content::File(_) => {
                return None;
            }
        };
        Some(RenderedResponse {
            json: Zeroizing::new(json),
            accessor,
        })
    }

    /// The answer that waited as this text.
    pub fn from_rendered(json: &[u8]) -> Self {
        let value = |raw: Box<RawValue>| serde_json::from_str(raw.get()).unwrap_or(Value::Null);
        let fields = serde_json::from_slice::<BTreeMap<String, Box<RawValue>>>(json);
        let mut fields = match fields {
            Ok(fields) if fields.contains_key("lease_id") => fields,
            _ => {
                let value = serde_json::from_slice(json).unwrap_or(Value::Null);
                return Self::bare(StatusCode::OK, value);
            }
        };
        let mut take = |name: &str| fields.remove(name);
        let data = match take("data") {
            Some(data) if data.get() != "null" => {
                Data::Text(Zeroizing::new(data.get().as_bytes().to_vec()))
            }
            _ => Data::default(),
        };
        let mut other = |name: &str| take(name).map_or(Value::Null, value);
        let lease_id = other("lease_id").as_str().unwrap_or_default().to_owned();
        let renewable = other("renewable") == true;
        let seconds = other("lease_duration").as_i64().unwrap_or_default();
        let auth = other("auth");
        let warnings = serde_json::from_value(other("warnings")).unwrap_or_default();
        Self::enveloped(Envelope {
            lease: Some((lease_id, renewable, seconds)),
            data,
            auth,
            warnings,
            beside: fields
                .into_iter()
                .map(|(name, raw)| (name, value(raw)))
                .collect(),
            ..Envelope::default()
        })
    }

    /// 200 about a lease: seconds that it has, and whether it can be renewed.
    pub fn lease(id: String, seconds: i64, renewable: bool, warnings: Vec<String>) -> Self {
        Self::enveloped(Envelope {
            lease: Some((id, renewable, seconds)),
            warnings,
            ..Envelope::default()
        })
    }

    /// 202 with warnings: it is being done, and this is to be known.
    pub fn started(warnings: Vec<String>) -> Self {
        Self {
            status: StatusCode::ACCEPTED,
            ..Self::enveloped(Envelope {
                warnings,
                ..Envelope::default()
            })
        }
    }

    /// 204, or 200 with warnings if there are any.
    pub fn done_with(warnings: Vec<String>) -> Self {
        if warnings.is_empty() {
            return Self::done();
        }
        Self::enveloped(Envelope {
            warnings,
            ..Envelope::default()
        })
    }

    /// 200 with `data.keys`, the window of them that is asked for, sorted; 404 without a word when there
    /// are none.
    pub fn list(
        keys: impl IntoIterator<Item = String>,
        window: &ListWindow,
        warnings: Vec<String>,
    ) -> Self {
        let mut keys: Vec<String> = keys.into_iter().collect();
        window.keep(&mut keys, String::clone);
        if keys.is_empty() {
            return Self {
                code: Code::NotFound,
                ..Self::bare(StatusCode::NOT_FOUND, json!({ "errors": [] }))
            };
        }
        Self::enveloped(Envelope {
            data: Data::Value(json!({ "keys": keys })),
            warnings,
            ..Envelope::default()
        })
    }

    /// JSON without an envelope.
    pub fn bare(status: StatusCode, body: Value) -> Self {
        Self {
            status,
            code: Code::Ok,
            content: Content::Bare(body),
            headers: Vec::new(),
            location: None,
        }
    }

    /// A file.
    pub fn file(body: Body) -> Self {
        Self {
            status: StatusCode::OK,
            code: Code::Ok,
            content: Content::File(body),
            location: None,
            headers: Vec::new(),
        }
    }

    /// 200 with a text of this media type.
    pub fn plain(text: String, kind: &'static str) -> Self {
        Self {
            content: Content::Plain(text, kind),
            ..Self::bare(StatusCode::OK, Value::Null)
        }
    }

    /// A refusal.
    pub fn error(status: StatusCode, code: Code, message: &str) -> Self {
        let body = match message {
            "" => json!({ "errors": [] }),
            message => json!({ "errors": [message] }),
        };
        Self {
            code,
            ..Self::bare(status, body)
        }
    }

    /// Says more of a refusal, behind the words that clients look for.
    pub fn explain(&mut self, message: &str) {
        if let Content::Bare(body) = &mut self.content
            && let Some(Value::Array(errors)) = body.get_mut("errors")
        {
            errors.push(message.into());
        }
    }

    /// Adds a warning. A response without a body gets an envelope for it, and a successful response
    /// without an envelope gets a `warnings` key. Errors, plain text and files cannot carry one.
    pub fn warn(&mut self, warning: String) {
        match &mut self.content {
            Content::Enveloped(envelope) => envelope.warnings.push(warning),
            Content::Nothing => *self = Self::done_with(vec![warning]),
            Content::Bare(Value::Object(body)) if self.status.is_success() => {
                if let Value::Array(warnings) = body.entry("warnings").or_insert_with(|| json!([]))
                {
                    warnings.push(warning.into());
                }
            }
            Content::Bare(_) | Content::Plain(..) | Content::File(_) => {}
        }
    }

    /// Returns the response with these warnings added.
    pub fn with_warnings(mut self, warnings: Vec<String>) -> Self {
        warnings.into_iter().for_each(|warning| self.warn(warning));
        self
    }

    /// Notes that a list goes on behind these names.
    pub fn goes_on(&mut self) {
        if let Content::Enveloped(envelope) = &mut self.content {
            envelope.goes_on = true;
        }
    }

    /// Shows what an answer of the pipeline tells of a rate limit.
    pub fn add_rate_limits(&mut self, headers: &MetadataMap) {
        let told = RATE_LIMIT_HEADERS.iter().filter_map(|name| {
            let value = headers.get(*name)?.to_str().ok()?;
            Some((*name, HeaderValue::from_str(value).ok()?))
        });
        self.headers.extend(told);
    }

    /// Whether something is there, and what is said of it.
    pub(super) fn into_content(self) -> (bool, Content) {
        (self.status != StatusCode::NOT_FOUND, self.content)
    }

    /// Says whether what was refused may have been carried out, for who could ask another node.
    pub fn add_applied(&mut self, applied: &str) {
        let value = HeaderValue::from_str(applied).ok();
        self.headers
            .extend(value.map(|value| (APPLIED_HEADER, value)));
    }

    /// Takes the body away, for HEAD.
    pub fn without_body(mut self) -> Self {
        self.content = Content::Nothing;
        self
    }

    /// The answer as it goes out. `id` names the request.
    pub fn into_response(self, id: Option<RequestId>) -> Response<Body> {
        let text = |mut text: Vec<u8>, kind| {
            if !text.ends_with(b"\n") {
                text.push(b'\n');
            }
            // The memory limit for unread responses counts the length, not the capacity.
            text.shrink_to_fit();
            let whole = http_body_util::Full::new(Bytes::from(text));
            (Body::new(whole), kind)
        };
        let (body, kind) = match self.content {
            Content::Nothing => (Body::empty(), ""),
            Content::Plain(plain, kind) => text(plain.into_bytes(), kind),
            Content::Bare(value) => text(value.to_string().into_bytes(), JSON),
            Content::Enveloped(envelope) => {
                let id = id.map_or_else(String::new, |id| id.to_string());
                text(envelope.into_json(id), JSON)
            }
            Content::File(body) => (body, FILE),
        };
        let mut response = Response::new(body);
        *response.status_mut() = self.status;
        let headers = response.headers_mut();
        let set = HeaderValue::from_static;
        headers.insert(header::CACHE_CONTROL, set("no-store"));
        for (name, value) in self.headers {
            headers.insert(name, value);
        }
        if !kind.is_empty() {
            headers.insert(header::CONTENT_TYPE, set(kind));
        }
        if let Some(location) = self.location {
            headers.insert(header::LOCATION, location);
        }
        response.extensions_mut().insert(self.code);
        response
    }
}

impl Envelope {
    /// The data as JSON text (empty for none), the lease, the token, and the warnings.
    pub(super) fn into_parts(self) -> (Vec<u8>, Option<Lease>, Value, Vec<String>) {
        let data = match self.data {
            Data::Value(Value::Null) => Vec::new(),
            Data::Value(value) => value.to_string().into_bytes(),
            Data::Text(text) => text.to_vec(),
        };
        (data, self.lease, self.auth, self.warnings)
    }

    fn into_json(self, request_id: String) -> Vec<u8> {
        let (lease_id, renewable, seconds) = self.lease.unwrap_or_default();
        let warnings = match self.warnings.is_empty() {
            true => Value::Null,
            false => self.warnings.into(),
        };
        let wrap_info = self.wrap_info.as_ref().map_or(Value::Null, wrap_info);
        let mut fields = self.beside;
        fields.extend([
            ("request_id".to_owned(), request_id.into()),
            ("lease_id".to_owned(), lease_id.into()),
            ("renewable".to_owned(), renewable.into()),
            ("lease_duration".to_owned(), seconds.into()),
            ("wrap_info".to_owned(), wrap_info),
            ("warnings".to_owned(), warnings),
            ("auth".to_owned(), self.auth),
        ]);
        fields.remove("data");
        let mut text = Value::from(fields).to_string().into_bytes();
        // Its closing brace comes after the data, which may be text already.
        text.pop();
        text.extend_from_slice(b",\"data\":");
        match &self.data {
            Data::Value(value) => text.extend_from_slice(value.to_string().as_bytes()),
            Data::Text(data) => text.extend_from_slice(data),
        }
        text.push(b'}');
        text
    }
}

/// Where an answer waits.
fn wrap_info(info: &v1::WrapInfo) -> Value {
    let mut shown = json!({
        "token": info.token,
        "accessor": info.accessor,
        "ttl": seconds(info.ttl.as_ref()),
        "creation_time": time(info.creation_time.as_ref()),
        "creation_path": info.creation_path,
    });
    if !info.wrapped_accessor.is_empty() {
        shown["wrapped_accessor"] = info.wrapped_accessor.as_str().into();
    }
    shown
}

#[cfg(test)]
mod tests {
    use http_body_util::BodyExt;

    use super::*;

    async fn body(reply: Reply) -> (StatusCode, Option<Value>) {
        let response = reply.into_response(None);
        assert_eq!(response.headers()[header::CACHE_CONTROL], "no-store");
        let status = response.status();
        let bytes = response.into_body().collect().await.unwrap().to_bytes();
        (status, serde_json::from_slice(&bytes).ok())
    }

    #[tokio::test]
    async fn the_envelope_has_these_keys_and_no_other() {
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
        let wanted = [
            "auth",
            "data",
            "lease_duration",
            "lease_id",
            "renewable",
            "request_id",
            "warnings",
            "wrap_info",
        ];
        assert_eq!(keys, wanted);
    }

    #[tokio::test]
    async fn data_goes_out_as_it_came_in() {
        let data = br#"{"n":12345678901234567890,"x":1e400,"n":0.10}"#;
        let response = Reply::text(data.to_vec(), 60, Vec::new()).into_response(None);
        let bytes = response.into_body().collect().await.unwrap().to_bytes();
        let text = String::from_utf8(bytes.to_vec()).unwrap();
        assert!(text.contains(std::str::from_utf8(data).unwrap()), "{text}");
        let (status, missing) = body(Reply::text(Vec::new(), 0, Vec::new()).not_found()).await;
        assert_eq!(
            (status, missing.unwrap()["data"].clone()),
            (StatusCode::NOT_FOUND, Value::Null)
        );
        let beside = Map::from_iter([("data".to_owned(), json!(1)), ("a".to_owned(), json!(2))]);
        let (_, both) = body(Reply::data_and_fields(beside)).await;
        let both = both.unwrap();
        assert_eq!((&both["data"]["data"], &both["a"]), (&json!(1), &json!(2)));
    }

    #[tokio::test]
    async fn an_answer_that_waited_is_as_it_was() {
        let data = br#"{"n":12345678901234567890,"x":1.50}"#;
        let bare = |value: Reply| value.into_rendered().unwrap().json;
        let mut secret = Reply::text(data.to_vec(), 60, vec!["careful".into()]);
        secret.goes_on();
        for reply in [
            bare(secret),
            bare(Reply::auth(json!({"accessor": "a"}), Vec::new())),
            bare(Reply::lease("id".into(), 5, true, Vec::new())),
            bare(Reply::data_and_fields(Map::from_iter([(
                "a".to_owned(),
                json!(2),
            )]))),
            bare(Reply::bare(StatusCode::OK, json!({"a": 1}))),
        ] {
            assert_eq!(bare(Reply::from_rendered(&reply)), reply);
        }
        let rate_limits = Reply::auth(json!({"accessor": "a"}), Vec::new()).into_rendered();
        assert_eq!(rate_limits.unwrap().accessor, "a");
        let empty = Reply::list([], &ListWindow::default(), Vec::new());
        for nothing in [
            Reply::done(),
            empty,
            Reply::wrapped(v1::WrapInfo::default()),
        ] {
            assert!(nothing.into_rendered().is_none());
        }
    }

    #[tokio::test]
    async fn nothing_is_204_and_an_empty_list_is_404_without_a_word() {
        assert_eq!(body(Reply::done()).await, (StatusCode::NO_CONTENT, None));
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
        let mut done = Reply::done();
        done.warn("late".into());
        let (status, warned) = body(done).await;
        assert_eq!(
            (status, warned.unwrap()["warnings"].clone()),
            (StatusCode::OK, json!(["late"]))
        );
        let (status, warned) = body(Reply::done_with(vec!["careful".into()])).await;
        assert_eq!(
            (status, warned.unwrap()["warnings"].clone()),
            (StatusCode::OK, json!(["careful"]))
        );
    }
}
