//! Namespaces at the start of a request's path.

use tenure_client::Client;
use tenure_core::namespace::parse_path;

/// Splits a path such as `shop/sys/auth` before its first `sys/` or `auth/`. The prefix is empty
/// unless it can be a namespace. It may still be a mount: only the server can distinguish the two.
pub(crate) fn split_built_in(path: &str) -> (&str, &str) {
    path.match_indices('/')
        .map(|(index, _)| path.split_at(index + 1))
        .find(|(_, rest)| rest.starts_with("sys/") || rest.starts_with("auth/"))
        .filter(|(prefix, _)| is_canonical(prefix))
        .unwrap_or(("", path))
}

/// Returns a client for the namespace at `prefix`, such as `eu/`, below the namespace of `client`.
/// Returns `None` if no namespace can have that path.
pub(crate) fn descendant(client: &Client, prefix: &str) -> Option<Client> {
    if prefix.is_empty() || !is_canonical(prefix) {
        return None;
    }

    let path = format!("{}{prefix}", client.namespace());
    client.with_namespace(&path).ok()
}

/// Returns the children that the caller can use, such as `eu/`. This is for hints, so a failure
/// returns none.
pub(crate) async fn visible_children(client: &Client) -> Vec<String> {
    let children = client.without_wrapping().list_visible_namespaces().await;
    children
        .into_iter()
        .flatten()
        .map(|child| child.relative_path)
        .collect()
}

/// Returns whether `prefix` is a valid path of namespaces. In a request's path, `root/` is a mount.
fn is_canonical(prefix: &str) -> bool {
    parse_path(prefix).is_ok_and(|parsed| parsed == prefix)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_possible_namespaces_are_split_off() {
        for (prefix, rest) in [
            ("shop/", "sys/auth/userpass"),
            ("shop/eu/", "auth/sys/login/ann"),
            ("", "sys/auth/userpass"),
            ("", "auth/team/auth/login"),
            ("", "cubbyhole/sys/a"),
            ("", "root/sys/a"),
            ("", "shop/kv/oauth/a"),
        ] {
            assert_eq!(split_built_in(&format!("{prefix}{rest}")), (prefix, rest));
        }
    }
}
