//! Reports the restrictions that other namespaces of the source place on the one that is copied.
//! They are not copied, so such a run is not verified.

use crate::{
    compare::{Fields, strings, text},
    mfa::list_enforcements,
    migration::Migration,
    report::Level,
};

/// The fields of an entity or group that list its groups and its members.
const MEMBERSHIPS: [&str; 4] = [
    "group_ids",
    "parent_group_ids",
    "member_entity_ids",
    "member_group_ids",
];

/// Returns the paths of the namespaces above this one. The root's path is empty.
pub(crate) fn ancestor_paths(namespace: &str) -> Vec<&str> {
    if matches!(namespace, "" | "root") {
        return Vec::new();
    }

    let parents = namespace
        .match_indices('/')
        .map(|(end, _)| &namespace[..end]);
    std::iter::once("").chain(parents).collect()
}

/// Reports each ancestor that has login enforcements, or whose enforcements cannot be listed.
pub(crate) async fn report_inherited_mfa(migration: &Migration) {
    if migration.is_stopped() {
        return;
    }

    for (path, ancestor) in &migration.source.ancestors {
        let (problem, remedy) = match list_enforcements(ancestor).await {
            Ok(names) if names.is_empty() => continue,
            Ok(names) => (
                format!(
                    "Its login enforcements can apply to the copied namespace, but are not copied: {}.",
                    names.join(", ")
                ),
                "Before you move clients, recreate the enforcements that cover the copied namespace.",
            ),
            Err(error) => (
                format!(
                    "It is unknown whether it requires MFA for the copied namespace. {}",
                    error.problem
                ),
                "Use a token that can list its identity/mfa/login-enforcement/, or check that by hand.",
            ),
        };

        let name = match path.as_str() {
            "" => "The root namespace".to_owned(),
            path => format!("The namespace {path}"),
        };
        migration.note_even_if_excluded(Level::DifferentAccess, &name, &problem, remedy);
    }
}

/// Reports an entity or group whose groups or members may be in another namespace. The ID map must
/// have all entities and groups.
pub(crate) fn report_foreign_memberships(migration: &Migration, name: &str, object: &Fields) {
    let is_root = migration.source.ancestors.is_empty();
    let ids = migration.ids.borrow();
    let foreign = MEMBERSHIPS
        .into_iter()
        .flat_map(|list| strings(object, list))
        .find(|id| !ids.contains(id) && may_be_foreign(id, text(object, "id"), is_root));

    if let Some(example) = foreign {
        migration.note(
            Level::DifferentAccess,
            name,
            &format!(
                "It has groups or members that are not in the copied namespace, such as {example}. \
                 Those memberships neither grant nor deny anything in Tenure."
            ),
            "Recreate the memberships and their policies in Tenure, or remove them on the source.",
        );
    }
}

/// Returns whether an unknown ID may be of another namespace, rather than of a deleted object.
/// OpenBao appends a namespace's ID to those of its objects.
fn may_be_foreign(id: &str, local_id: &str, is_root: bool) -> bool {
    match [id, local_id].map(|id| id.split_once('.').map(|(_, namespace)| namespace)) {
        [None, None] => !is_root,
        [namespace, local] => namespace != local,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ancestors_start_at_the_root() {
        assert!(ancestor_paths("").is_empty());
        assert_eq!(ancestor_paths("a"), [""]);
        assert_eq!(ancestor_paths("a/b/c"), ["", "a", "a/b"]);
    }

    #[test]
    fn a_deleted_member_of_the_same_namespace_is_not_foreign() {
        for (id, local_id, is_root, expected) in [
            ("1", "2", true, false),
            ("1.shop", "2.shop", false, false),
            ("1.shop", "2", true, true),
            ("1", "2.shop", false, true),
            ("1.bank", "2.shop", false, true),
            ("1", "2", false, true),
        ] {
            assert_eq!(
                may_be_foreign(id, local_id, is_root),
                expected,
                "{id}, {local_id}"
            );
        }
    }
}
