//! HTTP responses: a status, headers and a body. The body is Vault's response envelope, bare JSON,
//! plain text, a backend's raw body, a file, or nothing.

mod list;
mod rendered;
mod serialize;
#[cfg(test)]
mod tests;

use http::{HeaderValue, StatusCode};
use serde::Serialize;
use serde_json::{Map, Value, json};
use tenure_edge::listen::Upgrade;
use tenure_proto::{HEADER_WARNINGS, v1};
use tonic::{Code, body::Body, metadata::MetadataMap};
use zeroize::Zeroizing;

use super::envelope::{Data, Envelope};

/// The header that states whether a failed call may have been applied: "no" or "maybe".
const APPLIED_HEADER: &str = "x-tenure-applied";

/// The header that carries a warning in a response without a body.
const WARNING_HEADER: &str = "x-tenure-warning";

/// An HTTP response before serialization.
pub struct Reply {
    status: StatusCode,
    code: Code,
    content: Content,
    /// The headers of a raw body, rate limit headers, [`APPLIED_HEADER`] and [`WARNING_HEADER`].
    headers: Vec<(&'static str, HeaderValue)>,
    location: Option<HeaderValue>,
}

/// The pipeline's response metadata that is copied to HTTP headers.
const RATE_LIMIT_HEADERS: [&str; 3] = ["x-ratelimit-limit", "x-ratelimit-remaining", "retry-after"];

pub(super) enum Content {
    /// No body at all.
    Empty,
    /// Vault's response envelope.
    Enveloped(Box<Envelope>),
    /// JSON without an envelope.
    Bare(Value),
    /// A streamed file.
    File(Body),
    /// Text that is not JSON, with its media type.
    Plain(String, &'static str),
    /// A backend's response that is not JSON. It is sent byte for byte.
    Raw(v1::RawBody),
    /// The WebSocket session that follows the response.
    Upgrade(Upgrade),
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

    /// Creates a 204 response.
    pub fn no_content() -> Self {
        Self {
            status: StatusCode::NO_CONTENT,
            code: Code::Ok,
            content: Content::Empty,
            headers: Vec::new(),
            location: None,
        }
    }

    /// Creates a 200 response with `data`.
    pub fn data(data: Value) -> Self {
        Self::enveloped(Envelope {
            data: Data::Value(data),
            ..Envelope::default()
        })
    }

    /// Like [`Self::data`], without building a [`Value`] first.
    pub fn serialized(data: &impl Serialize) -> Self {
        let mut text = Zeroizing::new(Vec::with_capacity(512));
        if serde_json::to_writer(&mut *text, data).is_err() {
            let message = "failed to encode the response";
            return Self::error(StatusCode::INTERNAL_SERVER_ERROR, Code::Internal, message);
        }
        Self::enveloped(Envelope {
            data: Data::Text(text),
            ..Envelope::default()
        })
    }

    /// Creates a 200 response from JSON text, which is empty if there is no data. `seconds` is the
    /// `lease_duration`.
    pub fn json_data(data: Vec<u8>, seconds: i64, warnings: Vec<String>) -> Self {
        let data = if data.is_empty() {
            Data::default()
        } else {
            Data::Text(Zeroizing::new(data))
        };
        Self::enveloped(Envelope {
            lease: Some((String::new(), false, seconds)),
            data,
            warnings,
            ..Envelope::default()
        })
    }

    /// Sets the lease ID, which is empty if there is no lease, and whether it is renewable.
    pub fn with_lease(mut self, id: String, renewable: bool) -> Self {
        if let Content::Enveloped(envelope) = &mut self.content
            && let Some(lease) = &mut envelope.lease
        {
            (lease.0, lease.1) = (id, renewable);
        }
        self
    }

    /// Sets the accessor of the credential in the data.
    pub fn with_accessor(mut self, accessor: String) -> Self {
        if let Content::Enveloped(envelope) = &mut self.content {
            envelope.accessor = accessor;
        }
        self
    }

    /// Changes the status to 404 and keeps the body, such as the metadata of a deleted secret.
    pub fn not_found(self) -> Self {
        Self {
            status: StatusCode::NOT_FOUND,
            code: Code::NotFound,
            ..self
        }
    }

    /// Overrides the status, for a batch in which some items failed.
    pub fn with_status(self, status: StatusCode) -> Self {
        Self { status, ..self }
    }

    /// Creates a 307 redirect.
    pub fn redirect(location: HeaderValue) -> Self {
        Self {
            location: Some(location),
            ..Self::bare(StatusCode::TEMPORARY_REDIRECT, json!({ "errors": [] }))
        }
    }

    /// Creates a 200 response with fields both in `data` and at the top level, as some `sys` paths
    /// have. The envelope's own fields take precedence.
    pub fn data_and_fields(fields: Map<String, Value>) -> Self {
        Self::enveloped(Envelope {
            top_level_fields: fields.clone(),
            data: Data::Value(fields.into()),
            ..Envelope::default()
        })
    }

    /// Creates a 200 response with `auth`.
    pub fn auth(auth: Value, warnings: Vec<String>) -> Self {
        Self::enveloped(Envelope {
            auth,
            warnings,
            ..Envelope::default()
        })
    }

    /// Creates a 200 response with `wrap_info`.
    pub fn wrapped(info: v1::WrapInfo) -> Self {
        Self::enveloped(Envelope {
            wrap_info: Some(info),
            ..Envelope::default()
        })
    }

    /// Creates a 200 response with a lease's ID, TTL and renewability.
    pub fn lease(id: String, seconds: i64, renewable: bool, warnings: Vec<String>) -> Self {
        Self::enveloped(Envelope {
            lease: Some((id, renewable, seconds)),
            warnings,
            ..Envelope::default()
        })
    }

    /// Creates a 202 response with warnings.
    pub fn accepted(warnings: Vec<String>) -> Self {
        Self {
            status: StatusCode::ACCEPTED,
            ..Self::enveloped(Envelope {
                warnings,
                ..Envelope::default()
            })
        }
    }

    /// Adds warnings as headers, which keeps the status that clients expect. A response that has an
    /// envelope anyway repeats them there.
    pub fn with_warning_headers(mut self, warnings: Vec<String>) -> Self {
        let values = warnings.iter().flat_map(HeaderValue::try_from);
        self.headers
            .extend(values.map(|value| (WARNING_HEADER, value)));

        if let Content::Enveloped(envelope) = &mut self.content {
            envelope.warnings.extend(warnings);
        }
        self
    }

    /// Adds a revocation's warnings: the [`HEADER_WARNINGS`] as headers, and the others to the body.
    pub fn with_revocation_warnings(self, warnings: Vec<String>) -> Self {
        let (headers, body) = warnings
            .into_iter()
            .partition(|warning| HEADER_WARNINGS.contains(&warning.as_str()));

        self.with_warnings(body).with_warning_headers(headers)
    }

    /// Returns the warnings that are sent as headers.
    pub(super) fn header_warnings(&self) -> Vec<String> {
        self.headers
            .iter()
            .filter(|(name, _)| *name == WARNING_HEADER)
            .map(|(_, value)| String::from_utf8_lossy(value.as_bytes()).into_owned())
            .collect()
    }

    /// Creates a 204 response, or a 200 response if there are warnings.
    pub fn no_content_or_warnings(warnings: Vec<String>) -> Self {
        if warnings.is_empty() {
            return Self::no_content();
        }
        Self::enveloped(Envelope {
            warnings,
            ..Envelope::default()
        })
    }

    /// Creates a JSON response without an envelope.
    pub fn bare(status: StatusCode, body: Value) -> Self {
        Self {
            status,
            code: Code::Ok,
            content: Content::Bare(body),
            headers: Vec::new(),
            location: None,
        }
    }

    /// Creates a 200 response that streams a file.
    pub fn file(body: Body) -> Self {
        Self {
            status: StatusCode::OK,
            code: Code::Ok,
            content: Content::File(body),
            location: None,
            headers: Vec::new(),
        }
    }

    /// Creates the 101 response that completes a WebSocket handshake.
    pub fn websocket(accept_key: HeaderValue, upgrade: Upgrade) -> Self {
        Self {
            status: StatusCode::SWITCHING_PROTOCOLS,
            content: Content::Upgrade(upgrade),
            headers: vec![
                ("connection", HeaderValue::from_static("Upgrade")),
                ("upgrade", HeaderValue::from_static("websocket")),
                ("sec-websocket-accept", accept_key),
            ],
            ..Self::no_content()
        }
    }

    /// Creates a 200 response with text of the given media type.
    pub fn plain(text: String, content_type: &'static str) -> Self {
        Self {
            content: Content::Plain(text, content_type),
            ..Self::bare(StatusCode::OK, Value::Null)
        }
    }

    /// Creates a response from a backend's raw body.
    pub fn raw(raw: v1::RawBody) -> Self {
        let status = u16::try_from(raw.http_status).ok();
        let status = status.and_then(|status| StatusCode::from_u16(status).ok());

        let retry_after =
            (raw.retry_after_seconds > 0).then(|| raw.retry_after_seconds.to_string());
        let single = [
            ("replay-nonce", &raw.replay_nonce),
            ("location", &raw.location),
        ];
        let headers = single
            .into_iter()
            .chain(raw.links.iter().map(|link| ("link", link)))
            .chain(retry_after.iter().map(|seconds| ("retry-after", seconds)))
            .filter(|(_, value)| !value.is_empty())
            .filter_map(|(name, value)| Some((name, HeaderValue::from_str(value).ok()?)));

        Self {
            headers: headers.collect(),
            content: Content::Raw(raw),
            ..Self::bare(status.unwrap_or(StatusCode::OK), Value::Null)
        }
    }

    /// Creates an error response.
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

    /// Appends an explanation to an error, after the phrase that clients match.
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
            Content::Empty => {
                *self =
                    Self::no_content_or_warnings([self.header_warnings(), vec![warning]].concat());
            }
            Content::Bare(Value::Object(body)) if self.status.is_success() => {
                if let Value::Array(warnings) = body.entry("warnings").or_insert_with(|| json!([]))
                {
                    warnings.push(warning.into());
                }
            }
            Content::Bare(_)
            | Content::Plain(..)
            | Content::File(_)
            | Content::Raw(_)
            | Content::Upgrade(_) => {}
        }
    }

    /// Returns the response with these warnings added.
    pub fn with_warnings(mut self, warnings: Vec<String>) -> Self {
        warnings.into_iter().for_each(|warning| self.warn(warning));
        self
    }

    /// Sets the envelope's `mount_type`, if the response has an envelope.
    pub fn set_mount_type(&mut self, mount_type: impl FnOnce() -> String) {
        if let Content::Enveloped(envelope) = &mut self.content {
            envelope.mount_type = Some(mount_type());
        }
    }

    /// Adds a field to the envelope, beside `data`.
    pub fn with_top_level_field(mut self, name: &str, value: Value) -> Self {
        if let Content::Enveloped(envelope) = &mut self.content {
            envelope.top_level_fields.insert(name.to_owned(), value);
        }
        self
    }

    /// Records that the list has more names.
    pub fn set_has_more(&mut self) {
        if let Content::Enveloped(envelope) = &mut self.content {
            envelope.has_more = true;
        }
    }

    /// Copies the rate limit headers from the pipeline's response metadata.
    pub fn add_rate_limits(&mut self, headers: &MetadataMap) {
        if headers.is_empty() {
            return;
        }
        let rate_limits = RATE_LIMIT_HEADERS.iter().filter_map(|name| {
            let value = headers.get(*name)?.to_str().ok()?;
            Some((*name, HeaderValue::from_str(value).ok()?))
        });
        self.headers.extend(rate_limits);
    }

    /// Returns whether the status is anything but 404, and the content.
    pub(super) fn into_content(self) -> (bool, Content) {
        (self.status != StatusCode::NOT_FOUND, self.content)
    }

    /// Reports whether a failed call may have been applied, so that clients know whether to retry
    /// on another node.
    pub fn add_applied(&mut self, applied: &str) {
        let value = HeaderValue::from_str(applied).ok();
        self.headers
            .extend(value.map(|value| (APPLIED_HEADER, value)));
    }

    /// Replaces an error's body with the one that `render` returns for its HTTP status.
    pub(super) fn map_error(self, render: impl FnOnce(u16) -> v1::RawBody) -> Self {
        Self {
            code: self.code,
            ..Self::raw(render(self.status.as_u16()))
        }
    }

    /// Removes the body, for a HEAD request.
    pub fn without_body(mut self) -> Self {
        // ACME's `new-nonce` is a 204 for GET, and a 200 for HEAD.
        if matches!(self.content, Content::Raw(_)) && self.status == StatusCode::NO_CONTENT {
            self.status = StatusCode::OK;
        }
        self.content = Content::Empty;
        self
    }
}
