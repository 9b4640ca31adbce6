//! Routes, and how a request's method and path match one. A path is decoded once and must be
//! canonical, so that no alternative spelling can reach a different path.

use http::Method;
use tenure_backends::{
    fields::{
        Field,
        FieldKind::{Number, Text},
    },
    unsupported::Unsupported,
};

use tenure_core::types::{is_canonical_path, split_first_segment, split_segments};

use crate::{error::Error, limits::HTTP_PATH_BYTES_MAX};

/// The query parameter that sets the start of a list.
pub const AFTER: Field = Field::new("after", Text, "Return only names after this one.");
/// The query parameter that sets the length of a list.
pub const LIMIT: Field = Field::new(
    "limit",
    Number,
    "Maximum number of names. 0 means no limit.",
);
/// The query parameters of every list.
pub const LIST_WINDOW: &[Field] = &[AFTER, LIMIT];

/// An operation on a path, as Vault and OpenBao name it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Operation {
    /// GET.
    Read,
    /// LIST, or GET with `list=true`.
    List,
    /// SCAN, or GET with `scan=true`: a recursive list.
    Scan,
    /// POST or PUT, which are the same.
    Write,
    /// DELETE.
    Delete,
    /// PATCH.
    Patch,
    /// HEAD, which only the status routes that need no token support. ACME's is served as a read.
    Head,
    /// GET with `help=true`: the path's help text.
    Help,
}

/// An operation and a path pattern.
#[derive(Clone, Copy, Debug)]
pub struct Route {
    /// The operation.
    pub operation: Operation,
    /// The path pattern, such as `/v1/sys/leases/renew/{id...}`. `{x}` matches one segment.
    /// `{x...}` matches one or more, and must be last or precede a final literal segment. Metrics
    /// and logs identify a request by this pattern.
    pub pattern: &'static str,
    /// The fields that this route takes in addition to those of its call.
    pub fields: &'static [Field],
    /// The fields that Vault or OpenBao accept here and that are not implemented.
    pub unsupported: &'static [Unsupported],
    /// One line of help. If it is empty, the comment of the gRPC method is used.
    pub help: &'static str,
    /// See [`tenure_backends::Endpoint::shown_once`].
    pub shown_once: &'static [&'static str],
}

impl Route {
    /// Creates a route without fields of its own.
    pub const fn new(operation: Operation, pattern: &'static str) -> Self {
        Self {
            operation,
            pattern,
            fields: &[],
            unsupported: &[],
            help: "",
            shown_once: &[],
        }
    }

    /// Sets [`Self::fields`].
    pub const fn with_fields(self, fields: &'static [Field]) -> Self {
        Self { fields, ..self }
    }

    /// Sets [`Self::unsupported`].
    pub const fn with_unsupported(self, unsupported: &'static [Unsupported]) -> Self {
        Self {
            unsupported,
            ..self
        }
    }

    /// Sets [`Self::help`].
    pub const fn with_help(self, help: &'static str) -> Self {
        Self { help, ..self }
    }

    /// Sets [`Self::shown_once`].
    pub const fn with_shown_once(self, shown_once: &'static [&'static str]) -> Self {
        Self { shown_once, ..self }
    }
}

/// Returns a GET route.
pub const fn read(pattern: &'static str) -> Route {
    Route::new(Operation::Read, pattern)
}

/// Returns a route for LIST, or GET with `list=true`.
pub const fn list(pattern: &'static str) -> Route {
    Route::new(Operation::List, pattern).with_fields(LIST_WINDOW)
}

/// Returns a route for SCAN, or GET with `scan=true`.
pub const fn scan(pattern: &'static str) -> Route {
    Route::new(Operation::Scan, pattern).with_fields(LIST_WINDOW)
}

/// Returns a route for POST or PUT.
pub const fn write(pattern: &'static str) -> Route {
    Route::new(Operation::Write, pattern)
}

/// Returns a DELETE route.
pub const fn delete(pattern: &'static str) -> Route {
    Route::new(Operation::Delete, pattern)
}

/// Returns a PATCH route.
pub const fn patch(pattern: &'static str) -> Route {
    Route::new(Operation::Patch, pattern)
}

/// Returns a route for GET with `help=true`.
pub const fn help(pattern: &'static str) -> Route {
    Route::new(Operation::Help, pattern)
}

/// The fallback pattern for paths in mounts. Metrics and logs identify all such requests by it.
pub const LOGICAL: &str = "/v1/{path...}";

/// Returns whether a raw path is under `/v1/`.
pub fn is_api_path(raw: &str) -> bool {
    raw.starts_with("/v1/")
}

/// Collapses consecutive slashes in a raw path. Returns `None` if there are none, or if the result
/// is not under `/v1/`.
///
/// Clients produce double slashes when they join a base URL and a path. Like Vault and OpenBao,
/// Tenure redirects such a request and never serves the original path.
pub fn with_single_slashes(raw: &str) -> Option<String> {
    if !raw.contains("//") {
        return None;
    }
    let mut path = String::with_capacity(raw.len());
    for character in raw.chars() {
        if character != '/' || !path.ends_with('/') {
            path.push(character);
        }
    }
    is_api_path(&path).then_some(path)
}

/// Returns the segments that a pattern captures, or `None` if the path does not match it.
pub(super) fn captures(pattern: &str, path: &str) -> Option<Vec<String>> {
    let mut captured = Vec::new();
    let mut rest = Some(path);
    for (index, part) in split_segments(pattern).enumerate() {
        let remaining = rest?;
        if part.ends_with("...}") {
            let final_segment = split_segments(pattern).nth(index + 1);
            let wildcard = match final_segment {
                None => Some(remaining),
                Some(final_segment) => remaining
                    .strip_suffix(final_segment)
                    .and_then(|remaining| remaining.strip_suffix('/')),
            };
            captured.push(wildcard.filter(|wildcard| !wildcard.is_empty())?.to_owned());
            return Some(captured);
        }

        let (segment, after) = split_first_segment(remaining);
        if part.starts_with('{') {
            if segment.is_empty() {
                return None;
            }
            captured.push(segment.to_owned());
        } else if part != segment {
            return None;
        }
        rest = after;
    }

    rest.is_none().then_some(captured)
}

/// Returns the operation for an HTTP method and the `list`, `scan` and `help` query flags. Returns
/// `None` if the method is unknown or the flags conflict.
pub fn operation(method: &Method, is_true: impl Fn(&str) -> bool) -> Option<Operation> {
    match method.as_str() {
        "GET" if is_true("help") => Some(Operation::Help),
        "GET" => match (is_true("list"), is_true("scan")) {
            (false, false) => Some(Operation::Read),
            (true, false) => Some(Operation::List),
            (false, true) => Some(Operation::Scan),
            (true, true) => None,
        },
        "LIST" => Some(Operation::List),
        "SCAN" => Some(Operation::Scan),
        "POST" | "PUT" => Some(Operation::Write),
        "DELETE" => Some(Operation::Delete),
        "PATCH" => Some(Operation::Patch),
        "HEAD" => Some(Operation::Head),
        _ => None,
    }
}

/// Decodes a raw path once and checks that it is canonical: no empty segments other than one
/// trailing slash, no `.` or `..`, and no control characters.
///
/// # Errors
/// Fails if the path is not canonical or is too long.
pub fn canonical(raw: &str) -> Result<String, Error> {
    if raw.len() > HTTP_PATH_BYTES_MAX {
        let message = format!("the path exceeds {HTTP_PATH_BYTES_MAX} bytes");
        return Err(Error::invalid_argument(message));
    }
    let not_canonical = || Error::invalid_argument("the path is not canonical");
    let path = percent_decode(raw, false).ok_or_else(not_canonical)?;
    if !is_canonical_path(path.strip_prefix('/').unwrap_or(&path)) {
        return Err(not_canonical());
    }
    Ok(path)
}

/// Decodes `%xx` escapes once, and optionally `+` as a space. Returns `None` if an escape is
/// malformed or the result is not UTF-8.
pub fn percent_decode(text: &str, plus_is_space: bool) -> Option<String> {
    if !text.contains('%') && !plus_is_space {
        return Some(text.to_owned());
    }
    let mut decoded = Vec::with_capacity(text.len());
    let mut bytes = text.bytes();
    while let Some(byte) = bytes.next() {
        decoded.push(match byte {
            b'%' => {
                let mut digit = || char::from(bytes.next()?).to_digit(16);
                u8::try_from(digit()? * 16 + digit()?).ok()?
            }
            b'+' if plus_is_space => b' ',
            byte => byte,
        });
    }
    String::from_utf8(decoded).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Guards against decoding a path twice.
    #[test]
    fn paths_are_decoded_once_and_must_be_canonical() {
        for (raw, expected) in [
            ("/v1/sys/health", Some("/v1/sys/health")),
            ("/v1/a%20b/c", Some("/v1/a b/c")),
            ("/v1/a/", Some("/v1/a/")),
            ("/v1/a%2Fb", Some("/v1/a/b")),
            // A double-encoded character loses only one level of encoding.
            ("/v1/a/%252e%252e/b", Some("/v1/a/%2e%2e/b")),
            ("/v1/a%252Fb", Some("/v1/a%2Fb")),
            ("/v1/a/../b", None),
            ("/v1/a/./b", None),
            ("/v1/a/%2e%2e/b", None),
            ("/v1/a/%2E./b", None),
            ("/v1/a/..%2fb", None),
            ("/v1/a//b", None),
            ("/v1/a/%2fb", None),
            ("/v1//", None),
            ("/v1/a%00b", None),
            ("/v1/a%0ab", None),
            ("/v1/a%c2%80b", None),
            ("/v1/a%ff", None),
            ("/v1/a%2", None),
            ("/v1/a%zz", None),
            ("/v1/a%+1", None),
            ("/v1/..", None),
        ] {
            assert_eq!(canonical(raw).ok().as_deref(), expected, "{raw}");
        }
        let long = |n: usize| format!("/v1/{}", "a".repeat(n - 4));
        assert!(canonical(&long(HTTP_PATH_BYTES_MAX)).is_ok());
        assert!(canonical(&long(HTTP_PATH_BYTES_MAX + 1)).is_err());
    }

    /// A redirect to `//host/…` would point to another host.
    #[test]
    fn consecutive_slashes_are_collapsed() {
        for (raw, expected) in [
            ("/v1/a/b", None),
            ("/v1/a/b/", None),
            ("/v1/a//b", Some("/v1/a/b")),
            ("//v1//a///b//", Some("/v1/a/b/")),
            ("/v1//a%2F%2Fb", Some("/v1/a%2F%2Fb")),
            ("/v1//../a", Some("/v1/../a")),
            ("//example.org/v1/a", None),
            ("//", None),
            ("/v1//", Some("/v1/")),
        ] {
            assert_eq!(with_single_slashes(raw).as_deref(), expected, "{raw}");
        }
    }

    #[test]
    fn patterns_capture() {
        let captured =
            |pattern: &str, path: &str| captures(pattern, path).map(|found| found.join("|"));
        assert_eq!(captured("/v1/a", "/v1/a").as_deref(), Some(""));
        for path in ["/v1/a/", "/v1/b", "/v1", "/v1/a/b", ""] {
            assert_eq!(captured("/v1/a", path), None, "{path}");
        }
        assert_eq!(captured("/v1/a/{x}", "/v1/a/b").as_deref(), Some("b"));
        assert_eq!(captured("/v1/a/{x}", "/v1/a/b/c"), None);
        assert_eq!(captured("/v1/a/{x}", "/v1/a/"), None);
        assert_eq!(
            captured("/v1/a/{x...}", "/v1/a/b/c").as_deref(),
            Some("b/c")
        );
        assert_eq!(captured("/v1/a/{x...}", "/v1/a/"), None);
        assert_eq!(captured("/v1/a/{x...}", "/v1/a"), None);
        assert_eq!(
            captured("/v1/a/{x...}/t", "/v1/a/b/c/t").as_deref(),
            Some("b/c")
        );
        for path in ["/v1/a/t", "/v1/a//t", "/v1/a/b/c", "/v1/a/bt", "/v1/a/b/t/"] {
            assert_eq!(captured("/v1/a/{x...}/t", path), None, "{path}");
        }
    }

    #[test]
    fn http_methods_map_to_operations() {
        let operation_for = |verb: &str, query: &str| {
            let method = Method::from_bytes(verb.as_bytes()).unwrap();
            operation(&method, |name| query.contains(name))
        };
        assert_eq!(operation_for("GET", ""), Some(Operation::Read));
        assert_eq!(operation_for("GET", "list"), Some(Operation::List));
        assert_eq!(operation_for("LIST", "scan"), Some(Operation::List));
        assert_eq!(operation_for("GET", "scan"), Some(Operation::Scan));
        assert_eq!(operation_for("GET", "help list"), Some(Operation::Help));
        assert_eq!(operation_for("SCAN", "list"), Some(Operation::Scan));
        assert_eq!(operation_for("POST", "list"), operation_for("PUT", ""));
        // The flags conflict.
        assert_eq!(operation_for("GET", "list scan"), None);
        for verb in ["FROB", "get", "TRACE", "CONNECT"] {
            assert_eq!(operation_for(verb, ""), None);
        }
    }
}
