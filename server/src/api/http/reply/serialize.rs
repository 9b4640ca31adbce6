//! Turns a reply into an HTTP response.

use bytes::Bytes;
use http::{HeaderValue, Response, header};
use tenure_edge::listen::RequestId;
use tonic::body::Body;

use super::{Content, Reply};

/// Content types.
const JSON: &str = "application/json";
const FILE: &str = "application/octet-stream";

impl Reply {
    /// Serializes the reply. `id` becomes the envelope's `request_id`.
    pub fn into_response(self, id: Option<RequestId>) -> Response<Body> {
        let text = |mut text: Vec<u8>, content_type| {
            if !text.ends_with(b"\n") {
                text.push(b'\n');
            }
            // The memory limit for unread responses counts the length, not the capacity.
            text.shrink_to_fit();
            let full_body = http_body_util::Full::new(Bytes::from(text));
            (
                Body::new(full_body),
                Some(HeaderValue::from_static(content_type)),
            )
        };

        let max_age = match &self.content {
            Content::Raw(raw) if raw.max_age_seconds > 0 => {
                HeaderValue::try_from(format!("max-age={}", raw.max_age_seconds)).ok()
            }
            _ => None,
        };

        let mut extensions = http::Extensions::new();
        let (body, content_type) = match self.content {
            Content::Upgrade(upgrade) => {
                extensions.insert(upgrade);
                (Body::empty(), None)
            }
            Content::Empty => (Body::empty(), None),
            Content::Plain(plain, content_type) => text(plain.into_bytes(), content_type),
            Content::Bare(value) => text(value.to_string().into_bytes(), JSON),
            Content::Enveloped(envelope) => {
                let id = id.map_or_else(String::new, |id| id.to_string());
                text(envelope.into_json(id), JSON)
            }
            Content::File(body) => (body, Some(HeaderValue::from_static(FILE))),
            Content::Raw(mut raw) => {
                raw.body.shrink_to_fit();
                let body = Body::new(http_body_util::Full::new(Bytes::from(raw.body)));
                let content_type = HeaderValue::from_str(&raw.content_type).ok();
                (body, content_type.filter(|value| !value.is_empty()))
            }
        };

        let mut response = Response::new(body);
        *response.status_mut() = self.status;
        *response.extensions_mut() = extensions;

        let headers = response.headers_mut();
        let cache_control = max_age.unwrap_or(HeaderValue::from_static("no-store"));
        headers.insert(header::CACHE_CONTROL, cache_control);
        for (name, value) in self.headers {
            headers.append(name, value);
        }
        if let Some(content_type) = content_type {
            headers.insert(header::CONTENT_TYPE, content_type);
        }
        if let Some(location) = self.location {
            headers.insert(header::LOCATION, location);
        }

        response.extensions_mut().insert(self.code);
        response
    }
}
