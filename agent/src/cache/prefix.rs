//! Matches cached leases and tokens against a revoked prefix.

use tenure_core::types::NamespaceId;

use super::store::CachedCredential;

/// Returns whether revoking `prefix`, which starts at the root namespace, covers a credential.
pub fn is_issued_under(credential: &CachedCredential, request_path: &str, prefix: &str) -> bool {
    let path = request_path.strip_prefix("/v1/").unwrap_or(request_path);

    match credential {
        CachedCredential::Token(..) => is_under_prefix(path, prefix),
        CachedCredential::Lease(id) if NamespaceId::split_suffix(id).1.is_root() => {
            is_under_prefix(id, prefix)
        }
        // The ID has only the local path, which a mount in another namespace can have too.
        CachedCredential::Lease(_) => {
            is_under_prefix(&path.replacen("sys/leases/grant/", "", 1), prefix)
        }
    }
}

/// Returns whether `path` equals `prefix` or is below it.
fn is_under_prefix(path: &str, prefix: &str) -> bool {
    let rest = path.strip_prefix(prefix.trim_end_matches('/'));
    rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_prefix_covers_only_the_leases_of_its_namespace() {
        let in_root = CachedCredential::Lease("db/creds/a/1".to_owned());
        let in_shop = CachedCredential::Lease(format!("db/creds/a/1.{}", "ab".repeat(16)));

        for (lease, path, covering) in [
            (&in_root, "/v1/db/creds/a", "db"),
            (&in_shop, "/v1/shop/db/creds/a", "shop/db"),
            (&in_shop, "/v1/shop/sys/leases/grant/db/creds/a", "shop/db"),
        ] {
            for prefix in ["db", "shop/db", "other/db"] {
                assert_eq!(
                    is_issued_under(lease, path, prefix),
                    prefix == covering,
                    "{path}"
                );
            }
        }
    }
}
