//! The error phrases that Vault's clients match. Vault's API has no error codes, so Terraform's
//! provider, Nomad, Ansible's modules and setup scripts match on the text, which makes these
//! phrases part of the API. A message starts with its phrase, and any detail follows after a colon.

use std::borrow::Cow;

/// The placeholder for the mount path in a phrase.
const MOUNT: &str = "{mount}";
/// The route prefix of auth methods.
const AUTH_ROUTES: &str = "/v1/sys/auth";

/// What follows a phrase.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Suffix {
    /// Nothing: the phrase is the whole message.
    End,
    /// A colon and Tenure's own message.
    Ours,
}
use Suffix::{End, Ours};

/// Rows of error reason, route prefix (empty for all routes), phrase and suffix. The first matching
/// row applies.
const PHRASES: &[(&str, &str, &str, Suffix)] = &[
    ("NOT_AUDITED", "", "internal error", Ours),
    // Renewals. Nomad stops renewing a token when it sees these.
    ("NOT_RENEWABLE", "", "lease is not renewable", End),
    ("LEASE_NOT_RENEWABLE", "", "lease is not renewable", End),
    ("LEASE_OF_TOKEN", "", "lease is not renewable", Ours),
    ("MAX_TTL_REACHED", "", "lease is not renewable", Ours),
    ("LEASE_MAX_TTL_REACHED", "", "lease is not renewable", Ours),
    (
        "BATCH_TOKEN",
        "/v1/auth/token/renew",
        "batch tokens cannot be renewed",
        End,
    ),
    (
        "BATCH_TOKEN",
        "/v1/auth/token/revoke",
        "batch tokens cannot be revoked",
        End,
    ),
    (
        "BATCH_TOKEN",
        "/v1/{path...}",
        "cubbyhole operations are only supported by 'service' type tokens",
        End,
    ),
    (
        "LEASE_NOT_FOUND",
        "/v1/sys/leases/renew",
        "lease not found",
        End,
    ),
    ("LEASE_NOT_FOUND", "", "invalid lease", End),
    // Terraform's provider treats "invalid accessor" as an expired token.
    (
        "TOKEN_NOT_FOUND",
        "/v1/auth/token/lookup-accessor",
        "invalid accessor",
        End,
    ),
    (
        "TOKEN_NOT_FOUND",
        "/v1/auth/token/renew-accessor",
        "invalid accessor",
        End,
    ),
    (
        "TOKEN_NOT_FOUND",
        "/v1/auth/token/revoke-accessor",
        "invalid accessor",
        End,
    ),
    (
        "TOKEN_NOT_FOUND",
        "/v1/sys/capabilities-accessor",
        "invalid accessor",
        End,
    ),
    ("TOKEN_NOT_FOUND", "/v1/auth/token/lookup", "bad token", End),
    (
        "TOKEN_NOT_FOUND",
        "/v1/sys/capabilities",
        "invalid token",
        End,
    ),
    (
        "TOKEN_NOT_FOUND",
        "/v1/auth/token/revoke",
        "token to revoke not found",
        End,
    ),
    ("TOKEN_NOT_FOUND", "", "token not found", End),
    // New tokens.
    ("NO_SUCH_ROLE", "", "unknown role", Ours),
    (
        "POLICIES_NOT_SUBSET",
        "",
        "child policies must be subset of parent",
        End,
    ),
    (
        "SUDO_REQUIRED",
        "/v1/auth/token/create",
        "root or sudo privileges required",
        Ours,
    ),
    (
        "ROOT_REQUIRED",
        "/v1/auth/token/create",
        "root tokens may not be created without parent token being root",
        End,
    ),
    (
        "USE_LIMITED_PARENT",
        "",
        "restricted use token cannot generate child tokens",
        End,
    ),
    (
        "BATCH_PARENT",
        "",
        "batch tokens cannot create more tokens",
        End,
    ),
    // Mounts. Setup scripts ignore "already in use", and Terraform's provider recreates a missing
    // mount.
    (
        "MOUNT_PATH_IN_USE",
        "/v1/sys/remount",
        "path already in use at \"{mount}\"",
        End,
    ),
    (
        "MOUNT_PATH_IN_USE",
        "",
        "path is already in use at {mount}",
        End,
    ),
    (
        "MOUNT_NOT_FOUND",
        "/v1/sys/remount",
        "no matching mount at \"{mount}\"",
        End,
    ),
    (
        "MOUNT_NOT_FOUND",
        AUTH_ROUTES,
        "No auth engine at {mount}",
        End,
    ),
    (
        "MOUNT_NOT_FOUND",
        "/v1/sys/",
        "No secret engine mount at {mount}",
        End,
    ),
    ("MOUNT_NOT_FOUND", "", "no handler for route", Ours),
    (
        "RESERVED_PATH",
        "",
        "no handler for route: unsupported path",
        End,
    ),
    (
        "KV_DOWNGRADE",
        "",
        "cannot downgrade mount from version 2",
        End,
    ),
    // Secrets.
    (
        "CAS_REQUIRED",
        "",
        "check-and-set parameter required for this call",
        End,
    ),
    (
        "CAS_MISMATCH",
        "",
        "check-and-set parameter did not match the current version",
        End,
    ),
    // Ansible's modules look for this one.
    (
        "NOT_A_VERSIONED_PATH",
        "",
        "Invalid path for a versioned K/V secrets engine",
        Ours,
    ),
    ("POLICY_MALFORMED", "", "failed to parse policy", Ours),
    ("RATE_LIMITED", "", "rate limit quota exceeded", Ours),
    ("QUOTA_EXCEEDED", "", "lease count quota exceeded", Ours),
    ("NO_NAMESPACE", "", "namespace not found", Ours),
    // Vault's CLIs recognize a sealed node by this phrase.
    ("SEALED", "", "Vault is sealed", End),
    ("NOT_INITIALIZED", "", "Vault is sealed", Ours),
    (
        "ALREADY_INITIALIZED",
        "",
        "Vault is already initialized",
        End,
    ),
];

/// Returns the HTTP message of an error, starting with Vault's phrase for the reason and route if
/// there is one. `mount` is the path of the mount that the error concerns.
pub fn vault_message<'m>(
    reason: &str,
    pattern: &str,
    mount: &str,
    message: &'m str,
) -> Cow<'m, str> {
    let mut lines = PHRASES.iter();
    let line = lines.find(|(row_reason, route_prefix, ..)| {
        *row_reason == reason && pattern.starts_with(route_prefix)
    });
    let Some((_, _, phrase, suffix)) = line else {
        return message.into();
    };
    // Routes under `sys/auth` name a mount without its `auth/` prefix.
    let mount = match pattern.starts_with(AUTH_ROUTES) {
        true => mount.strip_prefix("auth/").unwrap_or(mount),
        false => mount,
    };
    let phrase = phrase.replace(MOUNT, mount);
    match suffix {
        End => phrase.into(),
        Ours => format!("{phrase}: {message}").into(),
    }
}

#[cfg(test)]
mod tests {
    use tenure_proto::v1::ErrorReason;

    use super::*;

    /// Clients match these phrases exactly, so any change breaks them.
    #[test]
    fn phrases_match_vault() {
        let rows = [
            (
                "NOT_RENEWABLE",
                "/v1/auth/token/renew-self",
                "lease is not renewable",
            ),
            (
                "LEASE_NOT_FOUND",
                "/v1/sys/leases/renew/{lease_id...}",
                "lease not found",
            ),
            ("LEASE_NOT_FOUND", "/v1/sys/leases/lookup", "invalid lease"),
            ("TOKEN_NOT_FOUND", "/v1/auth/token/renew", "token not found"),
            ("TOKEN_NOT_FOUND", "/v1/auth/token/lookup", "bad token"),
            (
                "TOKEN_NOT_FOUND",
                "/v1/auth/token/lookup-accessor",
                "invalid accessor",
            ),
            (
                "TOKEN_NOT_FOUND",
                "/v1/auth/token/renew-accessor",
                "invalid accessor",
            ),
            (
                "TOKEN_NOT_FOUND",
                "/v1/auth/token/revoke-orphan",
                "token to revoke not found",
            ),
            (
                "NO_SUCH_ROLE",
                "/v1/auth/token/create/{role}",
                "unknown role: ours",
            ),
            (
                "MOUNT_PATH_IN_USE",
                "/v1/sys/mounts/{path...}",
                "path is already in use at a/",
            ),
            (
                "MOUNT_NOT_FOUND",
                "/v1/sys/remount",
                "no matching mount at \"a/\"",
            ),
            (
                "MOUNT_NOT_FOUND",
                "/v1/sys/mounts/{path...}",
                "No secret engine mount at a/",
            ),
            (
                "MOUNT_NOT_FOUND",
                "/v1/sys/auth/{path...}",
                "No auth engine at a/",
            ),
            (
                "MOUNT_NOT_FOUND",
                "/v1/{path...}",
                "no handler for route: ours",
            ),
            (
                "CAS_REQUIRED",
                "",
                "check-and-set parameter required for this call",
            ),
            (
                "ALREADY_INITIALIZED",
                "/v1/sys/init",
                "Vault is already initialized",
            ),
            ("SEALED", "", "Vault is sealed"),
            ("INVALID_ARGUMENT", "", "ours"),
        ];
        for (reason, pattern, expected) in rows {
            assert_eq!(
                vault_message(reason, pattern, "a/", "ours"),
                expected,
                "{reason} {pattern}"
            );
        }
    }

    #[test]
    fn every_row_has_a_known_reason_and_is_reachable() {
        for (index, (reason, route_prefix, ..)) in PHRASES.iter().enumerate() {
            let name = format!("ERROR_REASON_{reason}");
            assert!(ErrorReason::from_str_name(&name).is_some(), "{reason}");
            let hidden = PHRASES[..index]
                .iter()
                .any(|(other, before, ..)| other == reason && route_prefix.starts_with(before));
            assert!(
                !hidden,
                "{reason} at {route_prefix:?} is shadowed by an earlier row"
            );
        }
    }
}
