//! Targets for the parsers in `core`.

use tenure_core::{
    barrier::shamir,
    go_time, hcl, policy,
    quota::QuotaPath,
    types::{
        Accessor, LeaseId, Path, PolicyName, Secret, TokenId, Ttl, TtlRequest, UnixMillis,
        limits::{PATH_BYTES_MAX, TTL_SECONDS_MAX},
    },
};

/// The targets by name.
pub const TARGETS: &[super::Target] = &[
    ("policy", policy_text),
    ("hcl", hcl_text),
    ("path", path),
    ("duration", duration),
    ("time", time),
    ("token", token),
    ("share", shares),
];

/// Formatting a policy preserves its meaning and is idempotent.
fn policy_text(bytes: &[u8]) {
    let Ok(text) = std::str::from_utf8(bytes) else {
        return;
    };
    let _ = policy::parse_base64(text);
    let Ok(parsed) = policy::parse(text) else {
        return;
    };
    // JSON cannot be formatted.
    if let Ok(formatted) = policy::fmt(text) {
        let again = policy::parse(&formatted).ok();
        assert!(
            again.is_some_and(|again| again == parsed),
            "formatting changed the policy"
        );
        assert!(policy::fmt(&formatted).is_ok_and(|twice| twice == formatted));
    }
}

/// A formatted HCL document parses again, and formatting is idempotent.
fn hcl_text(bytes: &[u8]) {
    let Ok(text) = std::str::from_utf8(bytes) else {
        return;
    };
    let Ok(document) = hcl::read(text) else {
        return;
    };
    // JSON cannot be formatted.
    if !hcl::is_json(text) {
        let formatted = hcl::format(&document);
        let again = hcl::read(&formatted).map(|again| hcl::format(&again));
        assert!(again.is_ok_and(|again| again == formatted));
    }
}

/// A parsed path equals its input and has no empty or dot segments. Only spellings of `root`
/// normalize to the root policy's name.
fn path(bytes: &[u8]) {
    let Ok(text) = std::str::from_utf8(bytes) else {
        return;
    };
    if let Ok(path) = Path::parse(text) {
        assert_eq!(path.as_str(), text);
        assert!(text.len() <= PATH_BYTES_MAX && !text.chars().any(char::is_control));
        assert!(
            path.segments()
                .all(|segment| !matches!(segment, "" | "." | ".."))
        );
    }
    if let Ok(name) = PolicyName::parse(text) {
        assert_eq!(name.is_root(), text.trim().eq_ignore_ascii_case("root"));
        assert!(PolicyName::parse(name.as_str()).is_ok_and(|again| again == name));
    }
    if let Ok(id) = LeaseId::parse(text) {
        assert_eq!(id.text(), text);
    }
    if let Ok(quota) = QuotaPath::parse(text) {
        assert!(quota.covers(text));
    }
}

/// No input parses to more than the maximum TTL, and a formatted TTL parses back to itself.
fn duration(bytes: &[u8]) {
    let Ok(text) = std::str::from_utf8(bytes) else {
        return;
    };
    if let Ok(ttl) = text.parse::<Ttl>() {
        assert!(ttl.as_seconds() <= TTL_SECONDS_MAX);
        assert!(
            ttl.to_string()
                .parse::<Ttl>()
                .is_ok_and(|again| again == ttl)
        );
    }
    if let Ok(request) = text.parse::<TtlRequest>()
        && let Some(requested) = request.requested()
    {
        assert!((1..=TTL_SECONDS_MAX).contains(&requested.as_seconds()));
    }
}

/// A parsed time survives formatting. The input is a time and, on a second line, its Go layout.
fn time(bytes: &[u8]) {
    const EXACT: &str = "2006-01-02T15:04:05.999999999Z07:00:00";

    let input = String::from_utf8_lossy(bytes);
    let (text, layout) = input.split_once('\n').unwrap_or((&*input, EXACT));

    if let Some(time) = go_time::parse(text, layout) {
        let written = go_time::format_time(time, EXACT);
        assert_eq!(go_time::parse(&written, EXACT), Some(time));
    }

    let at = UnixMillis::from_rfc3339(text).unwrap_or(UnixMillis::new(0));
    let _ = go_time::format(at, layout);
}

/// A parsed ID equals its input. A custom ID has no dot, because the dot marks a token's type
/// prefix.
fn token(bytes: &[u8]) {
    let Ok(text) = std::str::from_utf8(bytes) else {
        return;
    };
    if let Ok(id) = TokenId::parse(text) {
        assert_eq!(id.expose(), text);
    }
    if let Ok(id) = TokenId::custom(text) {
        assert!(!id.expose().contains('.') && TokenId::parse(text).is_ok());
    }
    if let Some(accessor) = Accessor::parse(text) {
        assert_eq!(accessor.as_str(), text);
    }
}

/// Combines arbitrary shares. The first byte is the number of shares to split the rest into.
fn shares(bytes: &[u8]) {
    let Some((&count, rest)) = bytes.split_first() else {
        return;
    };
    let length = rest
        .len()
        .checked_div(usize::from(count))
        .unwrap_or(0)
        .max(1);
    let shares: Vec<_> = rest
        .chunks(length)
        .map(|share| Secret::new(share.to_vec()))
        .collect();
    if let Ok(secret) = shamir::combine(&shares) {
        assert!(!secret.expose().is_empty());
    }
}
