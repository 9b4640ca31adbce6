//! Formats a policy that allows a request.

use serde_json::Value;

use super::request::{HttpRequest, Operation};
use crate::failure::Failure;

/// The paths that require `sudo`. A trailing slash matches every path under it.
const SUDO_PATHS: [&str; 27] = [
    "auth/token/accessors",
    "auth/token/revoke-orphan",
    "auth/token/tidy",
    "sys/audit",
    "sys/audit/",
    "sys/auth/",
    "sys/cluster-version/raise",
    "sys/config/auditing/",
    "sys/expiration/resume",
    "sys/generate-root/",
    "sys/leases/revoke-force/",
    // Allowed without `sudo`, but it would then revoke only the caller's own leases.
    "sys/leases/revoke-prefix/",
    "sys/leases/tidy",
    "sys/remount",
    "sys/recovery-unseal",
    "sys/recovery-unseal/",
    "sys/rotate",
    "sys/rotate/recovery/",
    "sys/rotate/root/",
    "sys/seal",
    "sys/step-down",
    "sys/storage/raft/demote",
    "sys/storage/raft/join-token",
    "sys/storage/raft/promote",
    "sys/storage/raft/remove-peer",
    "sys/storage/raft/snapshot",
    "sys/storage/raft/snapshot-force",
];

/// Returns the policy in HCL. Fails if the path would grant access to other paths too.
pub(super) fn render(request: &HttpRequest) -> Result<String, Failure> {
    let path = policy_path(&request.path);
    if path.contains('*') || path.contains("{{") || path.split('/').any(|segment| segment == "+") {
        return Err(Failure::local(format!(
            "Error: no policy can match only {path:?}: *, + and {{{{ have a special meaning in \
             policy paths"
        )));
    }

    let capabilities = match request.operation {
        Operation::Read => r#""read""#,
        Operation::List => r#""list""#,
        Operation::Scan => r#""scan""#,
        Operation::Write => r#""create", "update""#,
        Operation::Patch => r#""patch""#,
        Operation::Delete => r#""delete""#,
    };
    let sudo = if requires_sudo(request) {
        r#", "sudo""#
    } else {
        ""
    };
    let note = match path.as_str() {
        "sys/leases/lookup" | "sys/leases/renew" | "sys/leases/revoke" => {
            "# Add \"sudo\" to act on the leases of other tokens.\n"
        }
        _ => "",
    };

    // A JSON string is also a valid HCL string.
    let path = Value::from(path);
    Ok(format!(
        "{note}path {path} {{\n  capabilities = [{capabilities}{sudo}]\n}}"
    ))
}

/// Returns the path that the server authorizes. It differs for legacy paths, and for paths that end
/// in a lease ID.
fn policy_path(path: &str) -> String {
    let segments: Vec<_> = path.split('/').collect();
    match segments.as_slice() {
        ["sys", "policy", _, ..] => path.replacen("sys/policy/", "sys/policies/acl/", 1),
        ["sys", verb @ ("renew" | "revoke"), ..]
        | ["sys", "leases", verb @ ("renew" | "revoke"), ..] => format!("sys/leases/{verb}"),
        ["sys", "revoke-prefix" | "revoke-force", ..] => path.replacen("sys/", "sys/leases/", 1),
        _ => path.to_owned(),
    }
}

fn requires_sudo(request: &HttpRequest) -> bool {
    let path = &*policy_path(&request.path);
    let matches = |entry: &&str| path == *entry || entry.ends_with('/') && path.starts_with(entry);
    request.requires_sudo
        || SUDO_PATHS.iter().any(matches)
        || (request.operation, path) == (Operation::Write, "sys/rotate/config")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_with_wildcards_are_rejected() {
        for path in ["secret/a*", "secret/+/a", "secret/{{identity.entity.id}}"] {
            assert!(render(&HttpRequest::read(path)).is_err(), "{path}");
        }
        assert!(render(&HttpRequest::read("secret/a+b")).is_ok());
    }

    #[test]
    fn sudo_is_added_only_for_protected_paths() {
        for (path, expected) in [
            ("sys/auth", false),
            ("sys/auth/userpass/tune", true),
            ("sys/audit", true),
            ("sys/audit-hash/file", false),
            ("sys/seal-status", false),
            ("sys/rotate/config", false),
        ] {
            assert_eq!(requires_sudo(&HttpRequest::read(path)), expected, "{path}");
        }
        assert_eq!(
            render(&HttpRequest::new(Operation::Write, "sys/rotate/config")).unwrap(),
            "path \"sys/rotate/config\" {\n  capabilities = [\"create\", \"update\", \"sudo\"]\n}"
        );
    }
}
