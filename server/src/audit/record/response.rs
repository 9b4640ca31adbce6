//! Extracts the fields of a response that a record contains.

use std::borrow::Cow;

use serde::Deserialize;
use tenure_backends::LoginUser;
use tenure_json::Verbatim;
use tenure_proto::{Rpc, v1};

use super::auth::{AuditedLogin, RenderedAuth};
use crate::pipeline::CallResponse;

/// The audited fields of a response, as they appear in its HTTP form. It has no `Debug`, because it
/// holds secrets.
#[derive(Default)]
pub struct AuditedResponse<'a> {
    /// JSON text.
    pub(super) data: Option<&'a str>,
    pub(super) lease_id: Cow<'a, str>,
    pub(super) warnings: Vec<String>,
    /// What a backend reports about a write whose body is opaque.
    pub(super) summary: Option<Verbatim>,
    pub(super) auth: Option<Box<RenderedAuth>>,
    /// The user of a login whose response has no token.
    pub(super) login: Option<AuditedLogin<'a>>,
}

/// Vault's response envelope, without its data.
#[derive(Deserialize)]
struct Envelope {
    lease_id: String,
    warnings: Option<Vec<String>>,
    auth: Option<Box<RenderedAuth>>,
}

impl<'a> AuditedResponse<'a> {
    /// Parses the HTTP form of a response. JSON without an envelope is treated entirely as data.
    pub fn from_json(body: &'a [u8]) -> Self {
        let text = str::from_utf8(body).ok();

        match serde_json::from_slice::<Envelope>(body) {
            Ok(envelope) => Self {
                data: text.and_then(|text| tenure_json::field(text, "data")),
                lease_id: envelope.lease_id.into(),
                warnings: envelope.warnings.unwrap_or_default(),
                auth: envelope.auth,
                ..Self::default()
            },
            Err(_) => Self {
                data: text,
                ..Self::default()
            },
        }
    }

    /// Borrows the data that a backend returned for a read or a write, which is already JSON and can
    /// be large. Returns `None` for any other response, which must be rendered first.
    pub fn from_backend(method: &str, response: &'a CallResponse) -> Option<Self> {
        let (data, lease_id, warnings) = match method {
            v1::ReadRequest::METHOD => match response.message()? {
                read @ v1::ReadResponse {
                    raw: None,
                    auth: None,
                    ..
                } => (&read.data, &read.lease_id, &read.warnings),
                _ => return None,
            },
            v1::WriteRequest::METHOD => match response.message()? {
                write @ v1::WriteResponse {
                    raw: None,
                    auth: None,
                    ..
                } => (&write.data, &write.lease_id, &write.warnings),
                _ => return None,
            },
            _ => return None,
        };

        Some(Self {
            data: str::from_utf8(data).ok().filter(|data| !data.is_empty()),
            lease_id: lease_id.into(),
            warnings: warnings.clone(),
            ..Self::default()
        })
    }

    /// Adds the summary of a raw response to a write, which its HTTP form lacks.
    pub fn with_summary(self, response: &CallResponse) -> Self {
        let write = response.message::<v1::WriteResponse>();
        let raw = write.and_then(|write| write.raw.as_ref());
        Self {
            summary: raw.and_then(|raw| Verbatim::new(raw.summary.clone())),
            ..self
        }
    }

    /// Adds the user of a successful login, whose token may be wrapped.
    pub fn set_login_user(&mut self, user: &'a LoginUser) {
        match &mut self.auth {
            Some(auth) => auth.display_name = user.display_name.as_str().to_owned(),
            None => {
                self.login = Some(AuditedLogin {
                    user,
                    mfa_required: false,
                })
            }
        }
    }

    /// Creates the response of a login that waits for its second factor.
    pub fn for_mfa_requirement(user: &'a LoginUser, warning: &str) -> Self {
        Self {
            warnings: vec![warning.to_owned()],
            login: Some(AuditedLogin {
                user,
                mfa_required: true,
            }),
            ..Self::default()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{api::http::render, pipeline::wrap::ResponseToRender};

    fn assert_same_as_rendered(method: &'static str, response: &CallResponse) {
        let rendered = render(ResponseToRender {
            method,
            path: "kv/a",
            window: &Default::default(),
            response: CallResponse::encoded(response.encode().into()),
        });
        let rendered = rendered.ok().unwrap();
        let parsed = rendered
            .as_ref()
            .map(|rendered| AuditedResponse::from_json(&rendered.json));
        let borrowed = AuditedResponse::from_backend(method, response).unwrap();

        let [parsed, borrowed] = [parsed.unwrap_or_default(), borrowed]
            .map(|one| (one.data, one.lease_id, one.warnings));
        assert_eq!(borrowed, parsed);
    }

    #[test]
    fn borrowed_fields_equal_those_of_the_http_form() {
        for (data, lease_id, warnings) in [
            ("", "", 0),
            ("", "", 1),
            ("", "a/1", 0),
            (r#"{"a":1}"#, "", 0),
            ("{}", "a/1", 2),
        ] {
            let mut read = v1::ReadResponse::default();
            let mut write = v1::WriteResponse::default();
            let fields = (
                Vec::from(data),
                lease_id.to_owned(),
                vec!["warning".to_owned(); warnings],
            );
            (read.data, read.lease_id, read.warnings) = fields.clone();
            (write.data, write.lease_id, write.warnings) = fields;

            assert_same_as_rendered(v1::ReadRequest::METHOD, &CallResponse::new(read));
            assert_same_as_rendered(v1::WriteRequest::METHOD, &CallResponse::new(write));
        }
    }
}
