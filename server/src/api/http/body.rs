//! The inputs of an HTTP request: path captures, query parameters and body fields. Types are
//! coerced as leniently as in Vault and OpenBao. Each field is consumed once, and unused fields
//! produce a warning.

use std::sync::{
    Mutex, PoisonError,
    atomic::{AtomicBool, Ordering},
};

use bytes::Bytes;
use http::HeaderValue;
use http_body_util::BodyExt;
pub use tenure_backends::json::{Fields, base64};
use tenure_backends::unsupported::{
    SNAPSHOT_PARAMETERS, Unsupported, check_unused_fields, warning,
};
use tenure_core::types::text;
use tonic::{Status, body::Body};

use super::route::percent_decode;
use crate::{
    error::Error,
    limits::{HTTP_QUERY_BYTES_MAX, HTTP_QUERY_PAIRS_MAX},
    pipeline::ListWindow,
};

/// A decoded request, from which a call is parsed. It may hold secrets, so it has no `Debug`.
#[derive(Default)]
pub struct Input {
    /// The pattern of the matched route.
    pub pattern: &'static str,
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
    pub fn capture_or_field(&mut self, field: &'static str) -> Result<String, Error> {
        let text = self.fields.identifier(field)?;
        match self.capture() {
            None => Ok(text),
            Some(captured) if text.is_empty() || text == captured => Ok(captured.to_owned()),
            Some(_) => Err(Error::invalid_argument(format!(
                "{field}: the body and the path have different values; send only one"
            ))),
        }
    }

    /// Returns warnings for the fields and query parameters that the route has not read. Call it
    /// after parsing and before the request has any effect.
    ///
    /// # Errors
    /// One of them is rejected by `unsupported`.
    pub fn review(&self, unsupported: &[Unsupported]) -> Result<Vec<String>, Error> {
        let fields = check_unused_fields(unsupported, self.fields.unused())?;
        let query = self.query.unused();
        let query = query.iter().map(|(name, value)| (*name, value.as_str()));
        let query = check_unused_fields(&[unsupported, &[SNAPSHOT_PARAMETERS]].concat(), query)?;
        let warnings = [
            warning("fields", &fields),
            warning("query parameters", &query),
        ];
        Ok(warnings.into_iter().flatten().collect())
    }
}

/// The decoded parameters of a query. It records which of them have been read.
#[derive(Default)]
pub struct QueryParams {
    pairs: Vec<QueryParam>,
    /// If set, lookups find no parameters.
    is_disabled: bool,
    /// The names that were looked up. Set only by [`Self::recorder`].
    requested: Option<Mutex<Vec<String>>>,
}

struct QueryParam {
    name: String,
    value: String,
    is_read: AtomicBool,
}

/// Parameters that select the operation.
pub const OPERATION_PARAMETERS: [&str; 3] = ["list", "scan", "help"];

impl QueryParams {
    /// Parses a query string.
    ///
    /// # Errors
    /// Fails if the query is malformed, too long or has too many parameters.
    pub fn from_query(query: &str) -> Result<Self, Error> {
        if query.len() > HTTP_QUERY_BYTES_MAX {
            let message = format!("the query string exceeds {HTTP_QUERY_BYTES_MAX} bytes");
            return Err(Error::invalid_argument(message));
        }
        let pairs = Self::parse(query, "invalid query string")?;
        if pairs.len() > HTTP_QUERY_PAIRS_MAX {
            let message =
                format!("the query string has more than {HTTP_QUERY_PAIRS_MAX} parameters");
            return Err(Error::invalid_argument(message));
        }
        let pairs = pairs.into_iter().map(|(name, value)| QueryParam {
            name,
            value,
            is_read: AtomicBool::new(false),
        });
        Ok(Self {
            pairs: pairs.collect(),
            ..Self::default()
        })
    }

    /// Creates an empty query that records which parameters a parser looks up, to document that
    /// parser.
    pub fn recorder() -> Self {
        Self {
            requested: Some(Mutex::default()),
            ..Self::default()
        }
    }

    /// Returns the names that were looked up in a [recorder](Self::recorder).
    pub fn into_requested(self) -> Vec<String> {
        let requested = self.requested.unwrap_or_default().into_inner();
        requested.unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the query of a write, whose parameters are all reported as unused: a write takes its
    /// fields only from the body.
    pub fn disabled(self) -> Self {
        Self {
            is_disabled: true,
            ..self
        }
    }

    fn parse(text: &str, error_message: &str) -> Result<Vec<(String, String)>, Error> {
        let decode = |text| percent_decode(text, true);
        text.split('&')
            .filter(|pair| !pair.is_empty())
            .map(|pair| {
                let (key, value) = pair.split_once('=').unwrap_or((pair, ""));
                Some((decode(key)?, decode(value)?))
            })
            .collect::<Option<_>>()
            .ok_or_else(|| Error::invalid_argument(error_message))
    }

    /// Returns the first value of a parameter, and marks it as read.
    pub fn get(&self, name: &str) -> Option<&str> {
        if let Some(Ok(mut requested)) = self.requested.as_ref().map(Mutex::lock) {
            requested.push(name.to_owned());
        }
        let mut pairs = self.pairs.iter().filter(|_| !self.is_disabled);
        let found = pairs.find(|pair| pair.name == name)?;
        found.is_read.store(true, Ordering::Relaxed);
        Some(&found.value)
    }

    /// Returns all parameters in order, without marking them as read.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.pairs.iter().map(|pair| (&*pair.name, &*pair.value))
    }

    /// Returns the name and JSON text of each parameter that has not been read.
    fn unused(&self) -> Vec<(&str, String)> {
        let unused = self.pairs.iter().filter(|pair| {
            !pair.is_read.load(Ordering::Relaxed) && !OPERATION_PARAMETERS.contains(&&*pair.name)
        });
        let json = |text: &str| serde_json::Value::from(text).to_string();
        unused
            .map(|pair| (&*pair.name, json(&pair.value)))
            .collect()
    }

    /// Returns the list range that `after` and `limit` request. As in Vault and OpenBao, a limit of
    /// `max`, or of 0 or less, means no limit.
    ///
    /// # Errors
    /// Fails if the limit is not an integer.
    pub fn window(&self) -> Result<ListWindow, Error> {
        let non_empty = |name| self.get(name).filter(|text| !text.is_empty());
        let limit = non_empty("limit").filter(|text| *text != "max");
        let limit = limit.map(str::parse::<i64>).transpose();
        let limit = limit.map_err(|_| Error::invalid_argument("limit: must be an integer"))?;
        let limit = limit.and_then(|limit| usize::try_from(limit).ok());
        Ok(ListWindow {
            after: non_empty("after").map(str::to_owned),
            limit: limit.filter(|limit| *limit > 0),
        })
    }

    /// Returns whether a boolean parameter is present and true.
    pub fn is_true(&self, name: &str) -> bool {
        self.get(name)
            .is_some_and(|value| parse_bool(value) == Some(true))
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
    Ok(match is_form(content_type, trimmed) {
        true => parse_form(trimmed)?.to_json().into(),
        false if trimmed == b"null" => Bytes::new(),
        false => bytes.slice_ref(trimmed),
    })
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
pub fn fields(content_type: Option<&HeaderValue>, bytes: &[u8]) -> Result<Fields, Error> {
    let bytes = bytes.trim_ascii();
    match is_form(content_type, bytes) {
        true => parse_form(bytes),
        false => Ok(Fields::from_json(bytes)?),
    }
}

fn parse_form(bytes: &[u8]) -> Result<Fields, Error> {
    let error_message = "invalid form data";
    let text = text::from_utf8(bytes)
        .map_err(|error| Error::invalid_argument(format!("{error_message}: {error}")))?;
    Ok(Fields::from_pairs(QueryParams::parse(
        text,
        error_message,
    )?)?)
}

fn parse_bool(text: &str) -> Option<bool> {
    match text {
        "true" | "True" | "TRUE" | "t" | "T" | "1" => Some(true),
        "false" | "False" | "FALSE" | "f" | "F" | "0" => Some(false),
        _ => None,
    }
}

#[cfg(test)]
mod tests;
