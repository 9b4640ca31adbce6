//! Predicts how the server authorizes a request for a system path, for reports that start from a
//! path. Requests themselves are authorized by their actions.

/// The paths that require `sudo`. A trailing slash matches every path under it.
const SUDO_PATHS: [&str; 28] = [
    "auth/token/accessors",
    "auth/token/revoke-entity",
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
    "sys/storage/raft/fence",
    "sys/storage/raft/join-token",
    "sys/storage/raft/promote",
    "sys/storage/raft/remove-peer",
    "sys/storage/raft/snapshot",
    "sys/storage/raft/snapshot-force",
];

/// Returns whether every operation on an [authorized path](authorized_path) requires `sudo`.
pub fn is_sudo_path(path: &str) -> bool {
    let path = path.trim_end_matches('/');
    SUDO_PATHS
        .iter()
        .any(|entry| path == *entry || (entry.ends_with('/') && path.starts_with(entry)))
}

/// Returns the path that policies must allow for a request. It differs for legacy paths, for second
/// routes to a resource, and for paths that end in a lease ID.
pub fn authorized_path(path: &str) -> String {
    let segments: Vec<_> = path.split('/').collect();
    match segments.as_slice() {
        ["sys", "policy", _, ..] => path.replacen("sys/policy/", "sys/policies/acl/", 1),
        ["sys", "mounts", "auth", _, ..] => path.replacen("sys/mounts/", "sys/", 1),
        ["sys", verb @ ("renew" | "revoke"), ..]
        | ["sys", "leases", verb @ ("renew" | "revoke"), ..] => format!("sys/leases/{verb}"),
        ["sys", "revoke-prefix" | "revoke-force", ..] => path.replacen("sys/", "sys/leases/", 1),
        _ => path.to_owned(),
    }
}
