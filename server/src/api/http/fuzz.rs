//! Entry points into the request parsers, for the targets in `tests/fuzz`.
//! Nothing else may call them.

use std::hint::black_box;

use bytes::Bytes;
use http::HeaderValue;

use super::{body, query::QueryParams, route};

/// Returns a request's decoded path, if it is canonical.
pub fn decode_path(raw: &str) -> Option<String> {
    black_box(route::with_single_slashes(raw));
    route::canonical(raw).ok()
}

/// Returns the parameters of a query string as JSON.
pub fn query_json(query: &str) -> Option<Vec<u8>> {
    let parameters = QueryParams::from_query(query).ok()?;
    black_box(parameters.window().is_ok());

    Some(parameters.to_json())
}

/// Returns whether a body is accepted with the content type of a form.
pub fn is_valid_form(form: &[u8]) -> bool {
    let content_type = HeaderValue::from_static("application/x-www-form-urlencoded");
    body::fields(Some(&content_type), &Bytes::copy_from_slice(form)).is_ok()
}
