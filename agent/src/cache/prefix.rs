//! Matches cached leases and tokens against a revoked prefix.

use super::store::{CachedCredential, Entry};

/// Returns whether revoking `prefix` in `namespace` covers an entry.
pub fn is_issued_under(entry: &Entry, namespace: &str, prefix: &str) -> bool {
    if *entry.namespace != *namespace {
        return false;
    }

    match &entry.credential {
        CachedCredential::Lease(id) => is_under_prefix(id, prefix),
        CachedCredential::Token(..) => {
            let path = entry.path.strip_prefix("/v1/");
            let local = path.and_then(|path| path.strip_prefix(namespace));
            local.is_some_and(|local| is_under_prefix(local, prefix))
        }
    }
}

/// Returns whether `path` equals `prefix` or is below it.
fn is_under_prefix(path: &str, prefix: &str) -> bool {
    let rest = path.strip_prefix(prefix.trim_end_matches('/'));
    rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}
