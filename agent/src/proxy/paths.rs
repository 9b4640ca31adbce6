//! Classifies logical paths for the cache. The rules are the same for HTTP and the generic gRPC
//! calls.
//!
//! A path can start with a namespace, which the agent cannot tell from a mount. Each rule must
//! therefore be safe for a secret whose path only resembles `shop/auth/…` or `shop/sys/…`.

use percent_encoding::percent_decode_str;
use serde_json::Value;
use tenure_client::Secret;
use tenure_core::namespace::parse_path;
use tenure_core::types::{NamespaceId, split_first_segment};

use crate::cache::{Revocation, response::Leased};
use crate::limits::LOGGED_PATH_BYTES_MAX;

/// The routes under `sys/` whose responses can have a lease or a token.
const SYSTEM_CREDENTIAL_ROUTES: [&str; 4] = ["leases", "mfa", "renew", "wrapping"];

/// Splits a path before its first `auth/` or `sys/`, neither of which can be a namespace. The first
/// part is empty if there is no such segment.
fn split_namespace(path: &str) -> (&str, &str) {
    let mut start = 0;
    for segment in path.split_inclusive('/') {
        match segment {
            "auth/" | "sys/" => return path.split_at(start),
            "cubbyhole/" | "identity/" => break,
            _ => start += segment.len(),
        }
    }

    ("", path)
}

fn local(path: &str) -> &str {
    split_namespace(path).1
}

/// Returns whether `path` may belong to an auth method.
pub fn is_auth(path: &str) -> bool {
    local(path).starts_with("auth/")
}

/// Returns whether a response from `path` may be cached if it has a lease or token. Renewals,
/// lookups and single-use responses may not.
pub fn is_cacheable(path: &str) -> bool {
    let (namespace, path) = split_namespace(path);
    match path.split_once('/') {
        Some(("sys", rest)) => {
            let (route, _) = split_first_segment(rest);
            let may_be_mount = !namespace.is_empty() && !SYSTEM_CREDENTIAL_ROUTES.contains(&route);
            may_be_mount || rest.starts_with("leases/grant/")
        }
        Some(("auth", rest)) => match rest.strip_prefix("token/") {
            Some(operation) => is_create(operation),
            None => true,
        },
        _ => true,
    }
}

/// Returns whether a write to `path` grants a lease.
pub fn is_grant(path: &str) -> bool {
    local(path).starts_with("sys/leases/grant/")
}

/// Returns whether a write to `path` revokes a token, and is safe to repeat. After a namespace's
/// name, the path could be a secret's.
pub fn is_repeatable_revocation(path: &str) -> bool {
    matches!(path, "auth/token/revoke" | "auth/token/revoke-accessor")
}

/// Returns whether the cluster deduplicates writes to `path` by request ID.
pub fn takes_request_id(path: &str) -> bool {
    match local(path).split_once('/') {
        Some(("sys", rest)) => rest.starts_with("leases/grant/"),
        Some(("auth", rest)) => rest.strip_prefix("token/").is_some_and(is_create),
        _ => true,
    }
}

fn is_create(operation: &str) -> bool {
    operation == "create" || operation == "create-orphan" || operation.starts_with("create/")
}

/// Returns whether a write to `path` creates a token or lease, so that the proxy adds a request ID.
pub fn creates_credential(path: &str) -> bool {
    takes_request_id(path) && (local(path).starts_with("sys/") || is_auth(path))
}

/// Returns whether a write to `path` is a login, which ignores the request's token.
pub fn is_login(path: &str) -> bool {
    let mut segments = local(path).split('/');
    segments.next() == Some("auth")
        && segments.next().is_some_and(|mount| mount != "token")
        && segments.any(|segment| segment == "login")
}

/// Returns whether the response may contain the request's own token. `lookup` does if no token is
/// given.
pub fn returns_own_token(path: &str) -> bool {
    matches!(
        local(path),
        "auth/token/lookup-self" | "auth/token/lookup" | "auth/token/renew-self"
    )
}

/// Returns a string field of a body in JSON or in form encoding.
fn body_field(body: &[u8], name: &str) -> Option<String> {
    if let Ok(fields) = serde_json::from_slice::<Value>(body) {
        return Some(fields.get(name)?.as_str()?.to_owned());
    }

    let mut pairs = str::from_utf8(body).ok()?.split('&');
    let value = pairs.find_map(|pair| pair.strip_prefix(name)?.strip_prefix('='))?;
    let value = value.replace('+', " ");
    Some(percent_decode_str(&value).decode_utf8().ok()?.into_owned())
}

/// Splits a path under `sys/leases/`, or a legacy one directly under `sys/`, into its verb and the rest.
fn split_lease_verb(path: &str) -> Option<(&str, &str)> {
    let rest = path
        .strip_prefix("sys/leases/")
        .or_else(|| path.strip_prefix("sys/"))?;

    Some(rest.split_once('/').unwrap_or((rest, "")))
}

/// Returns the IDs of the leases that a write to `path` names for renewal.
pub fn renewed_leases(path: &str, body: &[u8]) -> Vec<String> {
    let Some(("renew", in_path)) = split_lease_verb(local(path)) else {
        return Vec::new();
    };

    let in_body = body_field(body, "lease_id").unwrap_or_default();
    let ids = [in_path, in_body.trim()].into_iter();
    ids.filter(|id| !id.is_empty()).map(str::to_owned).collect()
}

/// Returns what a write to `path` revokes.
pub fn revocation(path: &str, body: &[u8]) -> Option<Revocation> {
    let (namespace, path) = split_namespace(path);
    let field = |name: &str| body_field(body, name);

    if let Some((verb, rest)) = split_lease_verb(path) {
        return match (verb, rest) {
            ("revoke", "") => field("lease_id").map(Revocation::Lease),
            ("revoke", id) => Some(Revocation::Lease(id.to_owned())),
            ("revoke-prefix" | "revoke-force", prefix) if !prefix.is_empty() => {
                Some(Revocation::Prefix {
                    namespace: namespace.to_owned(),
                    prefix: prefix.to_owned(),
                })
            }
            _ => None,
        };
    }

    match path.strip_prefix("auth/token/")? {
        "revoke" => field("token").map(|token| Revocation::Token(Secret::new(token))),
        "revoke-self" => Some(Revocation::OwnToken),
        "revoke-accessor" => field("accessor").map(Revocation::Accessor),
        "revoke-orphan" => field("token").map(|token| Revocation::Orphaning(Secret::new(token))),
        _ => None,
    }
}

/// Returns what a deletion of `path` revokes.
pub fn deletion(path: &str) -> Option<Revocation> {
    let (parent, path) = split_namespace(path);
    let name = path.strip_prefix("sys/namespaces/")?;

    Some(Revocation::Namespace(format!("{parent}{name}/")))
}

/// Returns the namespace of a lease or token that was issued at `path`, which starts at the root
/// namespace. Returns `None` if the response does not show where the namespace ends in the path.
pub fn issuing_namespace(path: &str, leased: &Leased) -> Option<String> {
    let (Leased::Lease { id } | Leased::Token { accessor: id, .. }) = leased;
    if NamespaceId::split_suffix(id).1.is_root() {
        return Some(String::new());
    }

    let (before, rest) = split_namespace(path);
    let namespace = match leased {
        Leased::Token { .. } => before,
        Leased::Lease { .. } if rest.starts_with("sys/leases/grant/") => before,
        // A lease ID consists of the local path and a random segment.
        Leased::Lease { id } => {
            let (issued_at, _) = id.rsplit_once('/')?;
            let path = path.trim_end_matches('/');
            let (before, local) =
                path.split_at_checked(path.len().checked_sub(issued_at.len())?)?;
            local.eq_ignore_ascii_case(issued_at).then_some(before)?
        }
    };

    parse_path(namespace)
        .ok()
        .filter(|parsed| !parsed.is_empty() && parsed == namespace)
}

/// Returns `path` with anything that looks like a token redacted. Older clients put tokens in
/// paths.
pub fn redact_for_log(path: &str) -> String {
    const TOKENS: [&str; 5] = ["hvs.", "hvb.", "hvr.", "s.", "b."];
    let is_token = |segment: &&str| {
        let may_hold_token = TOKENS.iter().any(|prefix| segment.starts_with(prefix));
        may_hold_token && segment.len() > 20
    };
    let (prefix, rest) = split_namespace(path);
    let may_hold_token = rest.starts_with("auth/token/") && !rest.starts_with("auth/token/create");
    let operation_index = prefix.matches('/').count() + 2;

    let segments =
        path.split('/')
            .take(LOGGED_PATH_BYTES_MAX)
            .enumerate()
            .map(|(index, segment)| {
                // Under `auth/token/`, segments after the operation are tokens.
                if is_token(&segment) || may_hold_token && index > operation_index {
                    "…"
                } else {
                    segment
                }
            });

    let mut redacted = segments.collect::<Vec<_>>().join("/");
    redacted.truncate(redacted.floor_char_boundary(LOGGED_PATH_BYTES_MAX));
    redacted
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn renewals_and_single_use_responses_are_not_cacheable() {
        for path in [
            "auth/token/renew-self",
            "auth/token/lookup-self",
            "sys/leases/renew",
            "sys/mfa/validate",
            "sys/wrapping/unwrap",
        ] {
            assert!(!is_cacheable(path), "{path}");
        }
        for path in [
            "aws/creds/a",
            "team/sys/creds/a",
            "auth/token/create/role",
            "auth/a/b/login/c",
        ] {
            assert!(is_cacheable(path), "{path}");
        }
    }

    #[test]
    fn a_namespace_does_not_change_how_a_path_is_classified() {
        let rules: [fn(&str) -> bool; 5] = [
            is_cacheable,
            takes_request_id,
            creates_credential,
            is_login,
            returns_own_token,
        ];

        for path in [
            "auth/token/create",
            "auth/token/lookup-self",
            "auth/token/renew-self",
            "auth/userpass/login/ann",
            "database/creds/a",
            "sys/leases/grant/auth/a",
            "sys/leases/renew",
            "sys/mfa/validate",
            "sys/renew/a/b",
            "sys/wrapping/unwrap",
        ] {
            let prefixed = format!("shop/eu/{path}");

            assert_eq!(
                rules.map(|rule| rule(&prefixed)),
                rules.map(|rule| rule(path)),
                "{path}"
            );
        }
    }

    #[test]
    fn a_lease_id_shows_where_the_namespace_ends() {
        for (path, issued_at, expected) in [
            ("a/b/db/creds/r", "db/creds/r", Some("a/b/")),
            ("a/b/db/creds/R/", "b/db/creds/r", Some("a/")),
            ("a/b/sys/creds/r", "b/sys/creds/r", Some("a/")),
            ("a/sys/leases/grant/x/y", "x/y", Some("a/")),
            ("a/mydb/creds/r", "db/creds/r", None),
            ("db/creds/r", "db/creds/r", None),
        ] {
            let id = format!("{issued_at}/1.{}", "ab".repeat(16));
            let found = issuing_namespace(path, &Leased::Lease { id });

            assert_eq!(found.as_deref(), expected, "{path}");
        }
    }

    #[test]
    fn lookups_may_return_their_own_token() {
        for path in ["lookup", "lookup-self", "renew-self"] {
            assert!(returns_own_token(&format!("auth/token/{path}")), "{path}");
        }
        assert!(!returns_own_token("auth/token/create"));
    }

    #[test]
    fn logins_are_recognized_by_path() {
        assert!(is_login("auth/userpass/login/ann") && is_login("auth/team/a/login"));
        assert!(!is_login("auth/token/login") && !is_login("secret/login"));
        assert!(!is_login("auth/login/users/ann"));
    }

    #[test]
    fn revocations_are_recognized_on_all_paths() {
        let describe = |path: &str, body: &str| format!("{:?}", revocation(path, body.as_bytes()));
        for (path, body, expected) in [
            (
                "sys/leases/revoke",
                r#"{"lease_id":"a/b"}"#,
                r#"Some(Lease("a/b"))"#,
            ),
            ("sys/revoke/a/b", "", r#"Some(Lease("a/b"))"#),
            (
                "sys/leases/revoke-prefix/aws",
                "",
                r#"Some(Prefix { namespace: "", prefix: "aws" })"#,
            ),
            (
                "sys/revoke-force/aws/x",
                "",
                r#"Some(Prefix { namespace: "", prefix: "aws/x" })"#,
            ),
            ("auth/token/revoke-self", "", "Some(OwnToken)"),
            (
                "auth/token/revoke-accessor",
                r#"{"accessor":"a"}"#,
                r#"Some(Accessor("a"))"#,
            ),
            ("auth/token/revoke", "{}", "None"),
            ("a/b/auth/token/revoke-self", "", "Some(OwnToken)"),
            (
                "a/sys/revoke-prefix/aws",
                "",
                r#"Some(Prefix { namespace: "a/", prefix: "aws" })"#,
            ),
            ("cubbyhole/auth/token/revoke-self", "", "None"),
            ("sys/mounts/aws", "", "None"),
        ] {
            assert_eq!(describe(path, body), expected, "{path}");
        }
        let description = describe("auth/token/revoke", r#"{"token":"hvs.canary"}"#);
        assert!(description.starts_with("Some(Token") && !description.contains("canary"));
    }

    #[test]
    fn tokens_in_paths_are_not_logged() {
        for (path, expected) in [
            ("/v1/aws/creds/a", "/v1/aws/creds/a"),
            ("/v1/auth/token/lookup/mine", "/v1/auth/token/lookup/…"),
            ("/v1/auth/token/create/role", "/v1/auth/token/create/role"),
            ("/v1/a/auth/token/lookup/mine", "/v1/a/auth/token/lookup/…"),
            ("/v1/x/hvs.CANARYcanaryCANARYcanary", "/v1/x/…"),
        ] {
            assert_eq!(redact_for_log(path), expected);
        }
    }
}
