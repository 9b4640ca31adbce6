//! Serves `SecretsService` calls on `sys/` and `auth/` paths by converting each to the equivalent
//! HTTP request, so that a path means the same over both protocols.

use std::sync::Arc;

use bytes::Bytes;
use http::{
    HeaderValue, Method, Request,
    header::{CONTENT_LENGTH, CONTENT_TYPE},
};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::Value;
use tenure_proto::{DESCENDANTS_OMITTED, v1};
use tonic::{Code, Extensions, Status, body::Body, metadata::MetadataMap};

pub use super::caller::Page;
use super::{
    Handler, dispatch,
    reply::{Content, Reply},
    route::{LOGICAL, Operation},
    route_table::{self, RouteMatch},
};
use crate::{api::Services, error::Error};

/// All but the unreserved characters of RFC 3986.
const RESERVED: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'-')
    .remove(b'.')
    .remove(b'_')
    .remove(b'~');

/// The response to a generic call: a `SecretsService` call that is served through an HTTP route.
#[derive(Default)]
pub struct GenericResponse {
    /// The data as a JSON object, or empty if there is none.
    pub data: Vec<u8>,
    /// The names in a list.
    pub keys: Vec<String>,
    /// Whether the list has more names.
    pub has_more: bool,
    /// The lease's ID, whether it is renewable, and its TTL in seconds.
    pub lease: Option<(String, bool, i64)>,
    /// The token that was issued or renewed.
    pub auth: Option<v1::Auth>,
    /// Set if the response is wrapped.
    pub wrap_info: Option<v1::WrapInfo>,
    /// Warnings for the caller.
    pub warnings: Vec<String>,
}

/// Returns whether the path has an HTTP route for this operation. Any other path is treated as a
/// mount path, so an unauthorized caller cannot tell the difference.
pub fn serves(operation: Operation, path: &str) -> bool {
    let first = path.split('/').next();
    if !matches!(first, Some("sys" | "auth")) {
        return false;
    }
    match route_table::find(operation, &format!("/v1/{path}")) {
        RouteMatch::Route(entry, _) => {
            entry.route.pattern != LOGICAL
                && !matches!(entry.handler, Handler::Streamed(_) | Handler::WebSocket(_))
        }
        RouteMatch::UnsupportedOperation | RouteMatch::NoRoute => false,
    }
}

/// Serves a generic call with the caller's metadata and extensions.
///
/// # Errors
/// Returns the status to send to the caller.
pub async fn serve(
    services: &Arc<Services>,
    (metadata, extensions): (MetadataMap, Extensions),
    operation: Operation,
    path: &str,
    data: Vec<u8>,
) -> Result<GenericResponse, Status> {
    let (method, query, body) = match operation {
        Operation::Read => (Method::GET, to_query(&data)?, Vec::new()),
        // No route here supports a recursive scan.
        Operation::List | Operation::Scan => {
            let list = Method::from_bytes(b"LIST")
                .map_err(|_| Error::internal("failed to construct the LIST method"))?;
            (list, String::new(), Vec::new())
        }
        Operation::Delete => (Method::DELETE, String::new(), Vec::new()),
        Operation::Patch => (Method::PATCH, String::new(), data),
        Operation::Write | Operation::Head | Operation::Help => (Method::POST, String::new(), data),
    };

    let page = extensions.get::<Page>();
    let is_later_page = page.is_some_and(|Page(window)| window.after.is_some());

    let uri = format!("/v1/{}{query}", encode_path(path));
    let request = Request::builder().method(method).uri(uri);
    let full_body = http_body_util::Full::new(Bytes::from(body));
    let mut request = request
        .body(Body::new(full_body))
        .map_err(|_| Error::invalid_argument("path: not a valid URL path"))?;

    *request.headers_mut() = metadata.into_headers();
    let headers = request.headers_mut();
    headers.remove(CONTENT_LENGTH);
    headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    *request.extensions_mut() = extensions;

    let reply = dispatch(Arc::clone(services), request, false, &mut None).await?;
    match response_from_reply(reply, path) {
        // The remaining names were deleted after the previous page was read.
        Err(error) if is_later_page && error.code == Code::NotFound => {
            Ok(GenericResponse::default())
        }
        response => Ok(response?),
    }
}

/// Converts the JSON parameters of a read to a query string.
pub(crate) fn to_query(data: &[u8]) -> Result<String, Error> {
    if data.trim_ascii().is_empty() {
        return Ok(String::new());
    }

    let invalid =
        || Error::invalid_argument("data: read parameters must be a JSON object of strings");
    let Ok(Value::Object(fields)) = serde_json::from_slice(data) else {
        return Err(invalid());
    };

    let mut query = String::new();
    for (name, value) in &fields {
        let value = match value {
            Value::String(text) => text.clone(),
            Value::Bool(_) | Value::Number(_) => value.to_string(),
            Value::Null | Value::Array(_) | Value::Object(_) => return Err(invalid()),
        };

        query.push(if query.is_empty() { '?' } else { '&' });
        query.push_str(&format!(
            "{}={}",
            encode_component(name),
            encode_component(&value)
        ));
    }

    Ok(query)
}

/// Percent-encodes all but the unreserved characters.
pub(super) fn encode_component(text: &str) -> String {
    utf8_percent_encode(text, RESERVED).to_string()
}

/// Like [`encode_component`], but keeps slashes.
pub(super) fn encode_path(path: &str) -> String {
    const RESERVED_IN_PATH: &AsciiSet = &RESERVED.remove(b'/');
    utf8_percent_encode(path, RESERVED_IN_PATH).to_string()
}

fn response_from_reply(reply: Reply, path: &str) -> Result<GenericResponse, Error> {
    let not_found =
        || Error::new(Code::NotFound, "NOT_FOUND", "no value found at this path").naming(path);

    let header_warnings = reply.header_warnings();
    let (is_found, content) = reply.into_content();
    let mut response = match content {
        Content::Empty => GenericResponse {
            warnings: header_warnings,
            ..GenericResponse::default()
        },
        Content::Enveloped(mut envelope) if is_found => {
            let has_more = envelope.has_more;
            let wrap_info = envelope.wrap_info.take();
            let (data, lease, auth, warnings) = envelope.into_parts();
            GenericResponse {
                data,
                lease: lease.filter(|(id, ..)| !id.is_empty()),
                auth: parse_auth(&auth),
                wrap_info,
                warnings,
                keys: Vec::new(),
                has_more,
            }
        }
        Content::Bare(mut value) if value.get("errors").is_none() => GenericResponse {
            warnings: value
                .as_object_mut()
                .and_then(|body| serde_json::from_value(body.remove("warnings")?).ok())
                .unwrap_or_default(),
            data: value.to_string().into_bytes(),
            ..GenericResponse::default()
        },
        Content::Bare(value) if value["errors"][0] == DESCENDANTS_OMITTED => {
            let message = format!("no value found at this path; {DESCENDANTS_OMITTED}");
            return Err(Error::new(Code::NotFound, "NOT_FOUND", message).naming(path));
        }
        Content::Plain(text, _) => GenericResponse {
            data: serde_json::json!({ "text": text }).to_string().into_bytes(),
            ..GenericResponse::default()
        },
        Content::Enveloped(_)
        | Content::Bare(_)
        | Content::File(_)
        | Content::Raw(_)
        | Content::Upgrade(_) => {
            return Err(not_found());
        }
    };

    if let Ok(Value::Object(mut data)) = serde_json::from_slice(&response.data)
        && let Some(Value::Array(keys)) = data.remove("keys")
    {
        let keys = keys.into_iter().filter_map(|key| match key {
            Value::String(key) => Some(key),
            _ => None,
        });
        response.keys = keys.collect();
    }

    Ok(response)
}

/// Parses an envelope's `auth` object, if there is one.
fn parse_auth(auth: &Value) -> Option<v1::Auth> {
    let text = |name: &str| auth[name].as_str().unwrap_or_default().to_owned();
    let strings = |value: &Value| {
        value
            .as_array()
            .into_iter()
            .flatten()
            .filter_map(|item| item.as_str().map(str::to_owned))
            .collect()
    };
    let pair = |(name, value): (&String, &Value)| {
        (name.clone(), value.as_str().unwrap_or_default().to_owned())
    };

    auth.is_object().then(|| v1::Auth {
        client_token: text("client_token"),
        accessor: text("accessor"),
        policies: strings(&auth["token_policies"]),
        meta: auth["metadata"]
            .as_object()
            .into_iter()
            .flatten()
            .map(pair)
            .collect(),
        lease_duration: auth["lease_duration"]
            .as_i64()
            .filter(|seconds| *seconds > 0)
            .map(|seconds| prost_types::Duration { seconds, nanos: 0 }),
        renewable: auth["renewable"] == true,
        orphan: auth["orphan"] == true,
        num_uses: match auth["num_uses"].as_i64() {
            None | Some(0) => None,
            Some(uses) => Some(u32::try_from(uses).unwrap_or(0)),
        },
        r#type: if auth["token_type"] == "batch" {
            v1::TokenType::Batch.into()
        } else {
            v1::TokenType::Service.into()
        },
        warnings: Vec::new(),
        entity_id: text("entity_id"),
        identity_policies: strings(&auth["identity_policies"]),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_paths_with_a_route_are_served() {
        for (operation, path, expected) in [
            (Operation::Read, "sys/mounts", true),
            (Operation::List, "sys/policies/acl", true),
            (Operation::List, "sys/policies/acl/", true),
            (Operation::Write, "auth/token/create", true),
            (Operation::Delete, "auth/token/create", false),
            (Operation::Read, "sys/storage/raft/snapshot", false),
            (Operation::Read, "sys/none", false),
            (Operation::Read, "sys", false),
            (Operation::Read, "secret/a", false),
            (Operation::Read, "system/mounts", false),
        ] {
            assert_eq!(serves(operation, path), expected, "{operation:?} {path}");
        }
    }

    #[test]
    fn parameters_and_paths_are_encoded() {
        assert_eq!(encode_path("a b/ü%"), "a%20b/%C3%BC%25");
        let query = to_query(br#"{"a&b":"c=d","n":1}"#).ok().unwrap();
        assert_eq!(query, "?a%26b=c%3Dd&n=1");
        assert_eq!(to_query(b" ").ok().unwrap(), "");
        assert!(to_query(br#"{"a":[]}"#).is_err() && to_query(b"[]").is_err());
    }
}
