//! The inputs of an HTTP request: path captures, query parameters and the body. Fields and
//! parameters that the route does not declare fail a write, and produce a warning on a read.

use bytes::Bytes;
use http::HeaderValue;
use http_body_util::BodyExt;
use tenure_backends::{
    fields::Field,
    limits::JSON_STRINGS_MAX,
    unknown::{reject_unknown, repeats_path},
    unsupported::{SNAPSHOT_PARAMETERS, Unsupported, check_unused_fields, warning},
};
use tenure_core::types::text;
use tonic::{Status, body::Body};

use super::{
    fields::Fields,
    query::{QueryParams, decode_pairs, pairs_to_json},
};
use crate::{error::Error, pipeline::ListWindow};

/// A decoded request, from which a call is parsed. It may hold secrets, so it has no `Debug`.
#[derive(Default)]
pub struct Input {
    /// The pattern of the matched route.
    pub pattern: &'static str,
    /// The fields that the route declares.
    pub declared: &'static [Field],
    /// The fields that the route rejects or ignores.
    pub unsupported: &'static [Unsupported],
    /// Whether the request is a write, a patch or a deletion.
    pub changes_state: bool,
    /// The path segments that the pattern captured.
    pub captures: Vec<String>,
    /// The query parameters.
    pub query: QueryParams,
    /// The fields of the body.
    pub fields: Fields,
    /// The raw body, for calls that set [`super::HttpCall::TAKES_BYTES`].
    pub bytes: Bytes,
    /// The `Content-Type` header.
    pub content_type: Option<HeaderValue>,
    /// The `Accept` header.
    pub accept: Option<HeaderValue>,
    /// The caller's token, for calls that default to it.
    pub own_token: Option<String>,
    /// Whether the client asked not to wait for completion.
    pub is_async: bool,
    /// The requested range of a list.
    pub window: ListWindow,
    /// The idempotency key from the request header, or empty if there is none.
    pub request_id: String,
}

impl Input {
    /// The first capture of the pattern.
    pub fn capture(&self) -> Option<&str> {
        self.captures.first().map(String::as_str)
    }

    /// Returns the path capture, or else this field of the body.
    ///
    /// # Errors
    /// The field is not a string, or contradicts the path.
    pub fn capture_or_field(&self, field: &Field) -> Result<String, Error> {
        let text = self.fields.identifier(field)?;
        match self.capture() {
            None => Ok(text),
            Some(captured) if text.is_empty() || text == captured => Ok(captured.to_owned()),
            Some(_) => Err(Error::invalid_argument(format!(
                "{}: the body and the path have different values; send only one",
                field.name
            ))),
        }
    }

    /// Returns warnings for the fields and query parameters that the route does not declare. Call
    /// it after parsing and before the request has any effect.
    ///
    /// # Errors
    /// One of them is rejected as unsupported, or is unknown to a write.
    pub fn review(&self) -> Result<Vec<String>, Error> {
        let fields = self.fields.undeclared(self.declared);
        let fields = fields.iter().map(|(name, value)| (name.as_str(), *value));
        let fields =
            fields.filter(|field| !repeats_path(*field, self.unsupported, self.variables()));
        let query = self.query.undeclared(self.declared);
        let query = query.iter().map(|(name, value)| (*name, value.as_str()));
        let unsupported = [self.unsupported, &[SNAPSHOT_PARAMETERS]].concat();
        if self.changes_state {
            reject_unknown("field", self.declared, self.unsupported, fields.clone())?;
            self.query.reject_unknown(self.declared, &unsupported)?;
        }

        let fields = check_unused_fields(self.unsupported, fields)?;
        let query = check_unused_fields(&unsupported, query)?;
        let warnings = [
            warning("fields", &fields),
            warning("query parameters", &query),
        ];
        Ok(warnings.into_iter().flatten().collect())
    }

    /// Returns the name and the text of each variable of the path.
    fn variables(&self) -> impl Iterator<Item = (&str, &String)> {
        let segments = self.pattern.split('/');
        let names = segments.filter_map(|segment| segment.strip_prefix('{'));
        let names = names.map(|name| name.trim_end_matches(['.', '}']));
        names.zip(&self.captures)
    }
}

/// Reads a whole body. The listener limits its size and duration.
///
/// # Errors
/// Returns the listener's error, or `INVALID_ARGUMENT` if the body was interrupted.
pub async fn read(body: Body) -> Result<Bytes, Status> {
    match body.collect().await {
        Ok(collected) => {
            let bytes = collected.to_bytes();
            // `curl -d @file` sends the file's byte order mark.
            let text = bytes.strip_prefix(text::BOM.as_bytes()).unwrap_or(&bytes);
            Ok(bytes.slice_ref(text))
        }
        Err(status) if !status.details().is_empty() => Err(status),
        Err(_) => Err(Error::invalid_argument("failed to read the request body").into()),
    }
}

/// Returns a body as JSON text, converting it only if it is a form. An empty body and `null` both
/// become empty. The consumer checks that the text is a JSON object.
///
/// # Errors
/// Fails if a form is malformed or exceeds a limit.
pub fn json_text(content_type: Option<&HeaderValue>, bytes: &Bytes) -> Result<Bytes, Error> {
    let trimmed = bytes.trim_ascii();
    if is_form(content_type, trimmed) {
        Ok(form_to_json(trimmed)?.into())
    } else if trimmed == b"null" {
        Ok(Bytes::new())
    } else {
        Ok(bytes.slice_ref(trimmed))
    }
}

/// Returns whether a body is a form. The content type is not enough, because `curl -d` labels JSON
/// as a form too.
fn is_form(content_type: Option<&HeaderValue>, bytes: &[u8]) -> bool {
    let declared_as_form = content_type.is_some_and(|content_type| {
        let content_type = content_type.as_bytes();
        content_type.starts_with(b"application/x-www-form-urlencoded")
    });
    declared_as_form && !matches!(bytes.first(), None | Some(b'{' | b'['))
}

/// Parses a body as a form if it is declared as one and does not look like JSON, and otherwise as
/// JSON.
///
/// # Errors
/// Fails if the body is malformed, exceeds a limit or is not an object.
pub fn fields(content_type: Option<&HeaderValue>, bytes: &Bytes) -> Result<Fields, Error> {
    Fields::from_json(&json_text(content_type, bytes)?)
}

fn form_to_json(bytes: &[u8]) -> Result<String, Error> {
    let error_message = "invalid form data";
    let text = str::from_utf8(bytes)
        .map_err(|_| Error::invalid_argument(format!("{error_message}: the body is not UTF-8")))?;
    let pairs = decode_pairs(text).ok_or_else(|| Error::invalid_argument(error_message))?;
    // Each pair becomes two JSON strings.
    if pairs.len() > JSON_STRINGS_MAX / 2 {
        return Err(Error::invalid_argument("the form has too many fields"));
    }
    Ok(pairs_to_json(&pairs))
}

#[cfg(test)]
mod tests;
