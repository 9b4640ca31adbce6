//! Converts a reply to and from the JSON that response wrapping stores.

use base64::{Engine, engine::general_purpose::STANDARD};
use http::StatusCode;
use serde_json::{Value, json};
use zeroize::Zeroizing;

use super::{Content, Envelope, Reply};
use crate::pipeline::wrap::RenderedResponse;

impl Reply {
    /// Renders the response for wrapping. Returns `None` if it is empty, an error, a file or
    /// already wrapped.
    pub fn into_rendered(self) -> Option<RenderedResponse> {
        let is_error = !self.status.is_success();
        let (json, accessor) = match self.content {
            Content::Enveloped(envelope) if envelope.wrap_info.is_none() => {
                let accessor = envelope.auth["accessor"].as_str();
                let accessor = accessor.unwrap_or(&envelope.accessor).to_owned();
                (envelope.into_json(String::new()), accessor)
            }
            Content::Bare(value) if !is_error => (value.to_string().into_bytes(), String::new()),
            Content::Plain(text, _) => {
                let value = json!({ "text": text });
                (value.to_string().into_bytes(), String::new())
            }
            // Vault's audit records have the same fields.
            Content::Raw(raw) => {
                let data = json!({
                    "http_content_type": raw.content_type,
                    "http_raw_body": STANDARD.encode(raw.body),
                    "http_status_code": raw.http_status,
                });
                return Self::data(data).into_rendered();
            }
            Content::Empty
            | Content::Enveloped(_)
            | Content::Bare(_)
            | Content::File(_)
            | Content::Upgrade(_) => {
                return None;
            }
        };

        Some(RenderedResponse {
            json: Zeroizing::new(json),
            accessor,
        })
    }

    /// Restores a response from the JSON that [`Self::into_rendered`] produced.
    pub fn from_rendered(json: &[u8]) -> Self {
        match Envelope::from_json(json) {
            Some(envelope) => Self::enveloped(envelope),
            None => {
                let value = serde_json::from_slice(json).unwrap_or(Value::Null);
                Self::bare(StatusCode::OK, value)
            }
        }
    }
}
