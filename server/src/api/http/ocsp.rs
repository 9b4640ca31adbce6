//! Translates OCSP's two HTTP forms (RFC 6960, appendix A.1) into requests that a backend can
//! serve. In both, the backend receives the DER request in base64, in the field `request`.

use base64::{Engine, engine::general_purpose::STANDARD};
use http::{HeaderValue, Method, Uri};
use serde_json::json;
use tenure_core::types::Path;

use super::{
    generic::{encode_component, encode_path},
    route::percent_decode,
};
use crate::limits::HTTP_PATH_BYTES_MAX;

/// The end of a responder's path.
const RESPONDER: &str = "/ocsp";
/// The content type of a POST.
const REQUEST_TYPE: &[u8] = b"application/ocsp-request";
/// The first byte of a DER request.
const SEQUENCE_TAG: u8 = 0x30;

/// Returns the JSON data of a POST with a DER body, or `None` for any other write.
pub fn post_data(path: &str, content_type: Option<&HeaderValue>, body: &[u8]) -> Option<Vec<u8>> {
    let media_type = content_type?
        .as_bytes()
        .split(|byte| *byte == b';')
        .next()?;
    let is_ocsp =
        path.ends_with(RESPONDER) && media_type.trim_ascii().eq_ignore_ascii_case(REQUEST_TYPE);
    is_ocsp.then(|| {
        json!({ "request": STANDARD.encode(body) })
            .to_string()
            .into_bytes()
    })
}

/// Moves the request of a GET from the path to the query, if it is not a valid path: base64 can be
/// long, contain `//` and end in `/`. Returns `None` for any other request, so every valid path
/// keeps its meaning in every backend.
pub fn rewrite_get(method: &Method, uri: &Uri) -> Option<Uri> {
    let raw = uri.path();
    if method != Method::GET || !raw.contains(RESPONDER) || raw.len() > HTTP_PATH_BYTES_MAX {
        return None;
    }
    let path = percent_decode(raw, false)?;
    path.match_indices(RESPONDER).find_map(|(start, _)| {
        let (responder, rest) = path.split_at_checked(start + RESPONDER.len())?;
        let rest = rest.strip_prefix('/')?;
        // A client that appends to a URL with a trailing slash sends two.
        let request = rest.trim_start_matches('/');
        if Path::parse(rest).is_ok() || !is_der_sequence(&STANDARD.decode(request).ok()?) {
            return None;
        }
        let responder = encode_path(responder);
        let request = encode_component(request);
        format!("{responder}?request={request}").parse().ok()
    })
}

/// Returns whether the bytes are exactly one DER sequence, judging by its header.
fn is_der_sequence(der: &[u8]) -> bool {
    match der {
        [SEQUENCE_TAG, 0x81, length, content @ ..]
        | [SEQUENCE_TAG, length @ 0..=0x7f, content @ ..] => content.len() == usize::from(*length),
        [SEQUENCE_TAG, 0x82, high, low, content @ ..] => {
            content.len() == usize::from(u16::from_be_bytes([*high, *low]))
        }
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_requests_that_are_not_valid_paths_move_to_the_query() {
        let long = STANDARD.encode([&[0x30, 0x82, 1, 44][..], &[0; 300]].concat());
        let long_path = format!("/v1/pki/ocsp/{long}");
        let long_query = format!("/v1/pki/ocsp?request={}", long.replace('=', "%3D"));
        for (path, expected) in [
            (
                "/v1/pki/ocsp/MAQA+//+",
                Some("/v1/pki/ocsp?request=MAQA%2B%2F%2F%2B"),
            ),
            (
                "/v1/pki/ocsp/MAQA%2B%2F%2f%2B",
                Some("/v1/pki/ocsp?request=MAQA%2B%2F%2F%2B"),
            ),
            (
                "/v1/ocsp/ocsp/MAQAAAA/",
                Some("/v1/ocsp/ocsp?request=MAQAAAA%2F"),
            ),
            (
                "/v1/a%20b/ocsp//MAQAAAAA",
                Some("/v1/a%20b/ocsp?request=MAQAAAAA"),
            ),
            (long_path.as_str(), Some(long_query.as_str())),
            ("/v1/pki/ocsp/MAQAA/AA", None),
            ("/v1/secret/ocsp/", None),
            ("/v1/secret/ocsp/MAIN/", None),
            ("/v1/secret/ocsp//name", None),
        ] {
            let uri: Uri = path.parse().unwrap();
            let rewritten = rewrite_get(&Method::GET, &uri).map(|uri| uri.to_string());
            assert_eq!(rewritten.as_deref(), expected, "{path}");
            assert!(rewrite_get(&Method::POST, &uri).is_none());
        }
    }

    #[test]
    fn der_body_becomes_a_field() {
        let (der, json) = ("application/ocsp-request", "application/json");
        let data = |path, content_type| {
            post_data(path, Some(&HeaderValue::from_static(content_type)), b"0\n ")
        };
        assert_eq!(data("pki/ocsp", der).unwrap(), br#"{"request":"MAog"}"#);
        assert!(data("pki/ocsp", json).is_none() && data("secret/a", der).is_none());
    }
}
