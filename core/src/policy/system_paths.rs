//! Predicts how the server authorizes a request for a system path, for reports that start from a
//! path. Requests themselves are authorized by their actions.

use super::{Capability, STRICTER_ROUTES};

/// The paths that require `sudo`. A trailing slash matches every path under it.
const SUDO_PATHS: [&str; 29] = [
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
    "sys/storage/raft/verify",
];

/// Returns whether every operation on an [authorized path](authorized_path) requires `sudo`.
pub fn is_sudo_path(path: &str) -> bool {
    let path = path.trim_end_matches('/');
    SUDO_PATHS
        .iter()
        .any(|entry| path == *entry || (entry.ends_with('/') && path.starts_with(entry)))
}

/// Returns whether an operation on an authorized path is denied without `sudo`.
pub fn requires_sudo(path: &str, capability: Capability) -> bool {
    is_sudo_path(path) || (path, capability) == ("sys/rotate/config", Capability::Update)
}

/// Returns whether an authorized path covers only the caller's own leases without `sudo`.
pub fn is_limited_to_own_leases(path: &str) -> bool {
    let segments: Vec<_> = path.split('/').collect();
    matches!(
        segments.as_slice(),
        [
            "sys",
            "leases",
            "lookup" | "renew" | "revoke" | "revoke-prefix",
            ..
        ]
    )
}

/// Returns the path that policies must allow for a request. It differs for legacy paths, for second
/// routes to a resource, and for paths that end in a lease ID.
pub fn authorized_path(path: &str) -> String {
    STRICTER_ROUTES
        .iter()
        .flat_map(|(_, routes)| *routes)
        .filter(|route| route.authorized_capability.is_none())
        .find_map(|route| route.to_authorized(path))
        .unwrap_or_else(|| path.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each of the remaining paths requires `sudo` in Vault and OpenBao too, or exists only in Tenure.
    #[test]
    fn every_other_sudo_path_is_a_stricter_route() {
        let remaining: Vec<_> = SUDO_PATHS
            .into_iter()
            .filter(|path| {
                let mut routes = STRICTER_ROUTES.iter().flat_map(|(_, routes)| *routes);
                !routes.any(|route| {
                    route.path == *path || (path.ends_with('/') && route.path.starts_with(path))
                })
            })
            .collect();

        assert_eq!(
            remaining,
            [
                "auth/token/accessors",
                "auth/token/revoke-entity",
                "auth/token/revoke-orphan",
                "sys/audit",
                "sys/audit/",
                "sys/auth/",
                "sys/cluster-version/raise",
                "sys/config/auditing/",
                "sys/expiration/resume",
                "sys/leases/revoke-force/",
                "sys/remount",
                "sys/recovery-unseal",
                "sys/recovery-unseal/",
                "sys/rotate",
                "sys/seal",
                "sys/step-down",
                "sys/storage/raft/fence",
                "sys/storage/raft/join-token",
                "sys/storage/raft/verify",
            ]
        );
    }
}
