//! Describes what the logins of each auth method write to their entity, and so to all of its tokens.
//! An unknown auth method may write anything.

use std::collections::BTreeMap;

use super::world::{Entry, World};
use crate::model::{address::TOKEN_METHOD, names::role_of_alias, system::string_map};

type Metadata = BTreeMap<String, String>;

/// Returns whether a login at `mount` can make its entity a member of external groups.
pub(super) fn reports_groups(world: &World<'_>, mount: &str) -> bool {
    mount != TOKEN_METHOD
        && world
            .logins(mount)
            .is_none_or(|logins| logins.reports_groups)
}

/// Returns whether a login at `mount` can give its alias metadata.
pub(super) fn reports_metadata(world: &World<'_>, mount: &str) -> bool {
    mount != TOKEN_METHOD
        && world
            .logins(mount)
            .is_none_or(|logins| logins.reports_metadata)
}

/// Returns the part of an alias's metadata that its name determines. Each login replaces the rest.
/// Returns `None` if logins do not change the metadata.
pub(super) fn fixed_metadata(world: &World<'_>, alias: Entry<'_>) -> Option<Metadata> {
    let mount = &alias.address.mount;
    let mut metadata = alias
        .unchanged_alias()
        .map(|stored| string_map(&stored.data["metadata"]))
        .unwrap_or_default();
    if metadata.is_empty() && !reports_metadata(world, mount) {
        return None;
    }

    let keys = fixed_keys(world.method_type(mount), alias.text("name"), &metadata);
    metadata.retain(|key, _| keys.contains(&key.as_str()));
    Some(metadata)
}

/// A renamed alias has the metadata of its old name until the next login, so the two must agree.
fn fixed_keys(method: &str, name: &str, metadata: &Metadata) -> &'static [&'static str] {
    const UID: &str = "service_account_uid";
    const NAMESPACE: &str = "service_account_namespace";
    const ACCOUNT: &str = "service_account_name";

    let (keys, values): (&[&str], Vec<&str>) = match (method, name.split_once('/')) {
        ("approle", _) => (&["role_name"], Vec::from_iter(role_of_alias(name))),
        ("cert", _) => (&["common_name"], vec![name]),
        ("ldap", _) => (&["effectiveUsername"], vec![name]),
        ("kubernetes", Some((namespace, account))) => {
            (&[NAMESPACE, ACCOUNT], vec![namespace, account])
        }
        ("kubernetes", None) => (&[UID, NAMESPACE, ACCOUNT], vec![name]),
        _ => return &[],
    };

    let agrees = keys
        .iter()
        .zip(&values)
        .all(|(key, value)| metadata.get(*key).is_some_and(|stored| stored == value));
    if agrees && !values.is_empty() {
        keys
    } else {
        &[]
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_metadata_that_follows_from_the_alias_name_is_fixed() {
        let metadata = string_map(&json!({
            "role_name": "web",
            "common_name": "host",
            "effectiveUsername": "ann",
            "service_account_uid": "1",
            "service_account_namespace": "shop",
            "service_account_name": "cart",
        }));

        for (method, name, count) in [
            ("approle", "role_id(web)", 1),
            ("approle", "role_id(renamed)", 0),
            ("approle", "an-unknown-role-id", 0),
            ("cert", "host", 1),
            ("ldap", "ann", 1),
            ("kubernetes", "1", 3),
            ("kubernetes", "shop/cart", 2),
            ("kubernetes", "shop/renamed", 0),
            ("jwt", "ann", 0),
        ] {
            assert_eq!(
                fixed_keys(method, name, &metadata).len(),
                count,
                "{method} {name}"
            );
        }
    }
}
