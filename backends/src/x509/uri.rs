//! The syntax of URIs (RFC 3986) in certificates.

use std::net::Ipv6Addr;

/// Returns whether a URI is not empty and has only the characters of RFC 3986.
pub(crate) fn has_valid_characters(uri: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_graphic() && !br#""<>\^`{|}"#.contains(&byte);
    !uri.is_empty() && uri.bytes().all(is_allowed)
}

/// Returns whether clients can parse a URI, and agree on its host.
pub(crate) fn is_valid(uri: &str) -> bool {
    let is_escape = |rest: &str| matches!(rest.as_bytes(), [a, b, ..] if a.is_ascii_hexdigit() && b.is_ascii_hexdigit());
    let is_scheme = |scheme: &str| {
        let is_allowed = |c: char| c.is_ascii_alphanumeric() || matches!(c, '+' | '-' | '.');
        scheme.starts_with(|c: char| c.is_ascii_alphabetic()) && scheme.chars().all(is_allowed)
    };
    let first_segment = uri.split(['/', '?', '#']).next().unwrap_or_default();
    has_valid_characters(uri)
        && uri.split('%').skip(1).all(is_escape)
        && first_segment
            .split_once(':')
            .is_none_or(|(scheme, _)| is_scheme(scheme))
        && (authority(uri).is_none() || host(uri).is_some())
}

/// Returns the part of a URI, or of a pattern for URIs, between `//` and its path.
pub(crate) fn authority(uri: &str) -> Option<&str> {
    let after_scheme = match uri.split_once(':') {
        Some((scheme, rest)) if !scheme.contains(['/', '?', '#']) => rest,
        _ => uri,
    };
    after_scheme
        .strip_prefix("//")?
        .split(['/', '?', '#'])
        .next()
}

/// Returns the host and port of an authority.
pub(crate) fn without_user(authority: &str) -> &str {
    authority
        .split_once('@')
        .map_or(authority, |(_, rest)| rest)
}

/// Returns a URI's host, which may be empty. Returns `None` if it has no valid authority.
pub(crate) fn host(uri: &str) -> Option<&str> {
    let address = without_user(authority(uri)?);
    let host = match address.rsplit_once(':') {
        Some((host, port)) if port.bytes().all(|byte| byte.is_ascii_digit()) => host,
        _ => address,
    };
    let is_label = |label: &str| !label.is_empty() && !label.contains([':', '@', '%', '[', ']']);
    let is_valid = match host.strip_prefix('[') {
        Some(rest) => rest.strip_suffix(']')?.parse::<Ipv6Addr>().is_ok(),
        None => host.is_empty() || host.split('.').all(is_label),
    };
    is_valid.then_some(host)
}

/// Returns whether a URI has a `.` or `..` segment, with which it could leave an allowed path.
pub(crate) fn has_dot_segment(uri: &str) -> bool {
    let decoded = percent_encoding::percent_decode_str(uri).decode_utf8_lossy();
    let mut segments = decoded.split(['/', '?', '#']);
    segments.any(|segment| matches!(segment, "." | ".."))
}
