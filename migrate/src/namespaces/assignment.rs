//! Reports the policies whose holders can assign a recreated policy. The source's restrictions, such
//! as a denied parameter value, do not know its name.

use tenure_core::policy::{Acl, Permissions, intersect};

use super::{Subtree, subtree::Contents};
use crate::{lost_access::restore_templates, migration::Migration, policies::ACL, report::Level};

/// The paths at which a caller with `sudo` chooses a token's policies.
const TOKEN_PATHS: [&str; 3] = [
    "auth/token/create",
    "auth/token/create-orphan",
    "auth/token/create/+",
];
/// The paths at which a write sets the policies or members of an entity or group.
const IDENTITY_PATHS: [&str; 6] = [
    "identity/entity",
    "identity/entity/id/+",
    "identity/entity/name/+",
    "identity/group",
    "identity/group/id/+",
    "identity/group/name/+",
];
/// The paths in an auth method at which a write sets the policies of logins.
const LOGIN_PATHS: [&str; 9] = [
    "certs/+",
    "config",
    "groups/+",
    "map/+/+",
    "role/+",
    "role/+/policies",
    "roles/+",
    "users/+",
    "users/+/policies",
];

/// Reports on the policy at `path`, whose rules are `acl`.
pub(crate) fn report(migration: &Migration, path: &str, acl: &Acl, subtree: &Subtree<'_>) {
    for (namespace, contents) in &subtree.0 {
        let Some(recreated) = contents.recreated_policies.first() else {
            continue;
        };

        // Such a holder can already grant any access to the descendants.
        let is_administrator = [path, &format!("{namespace}{ACL}default")]
            .map(|policy| acl.permissions(policy, &[]))
            .iter()
            .any(|access| access.privileges.contains("update") && !access.is_constrained());

        if !is_administrator && let Some(rule) = assigning_rule(acl, namespace, contents) {
            migration.note(
                Level::UnverifiedAccess,
                path,
                &format!(
                    "Its rule for {rule} may let its holders assign policies that stand for a \
                     descendant's, such as {namespace}{ACL}{recreated}."
                ),
                "Make its rules on the source deny the policies and groups named migrated-*, and run \
                 the migration again. Only then accept the copy with -exclude, which stops further \
                 changes from being copied.",
            );
        }
    }
}

/// Returns the pattern of a rule that allows assigning policies in a namespace.
fn assigning_rule(acl: &Acl, namespace: &str, contents: &Contents<'_>) -> Option<String> {
    let mut routes = Vec::from_iter(
        TOKEN_PATHS
            .into_iter()
            .chain(IDENTITY_PATHS)
            .map(str::to_owned),
    );
    for mount in &contents.mounts.auth {
        routes.extend(LOGIN_PATHS.map(|route| format!("auth/{mount}{route}")));
    }

    let rules = acl.effective_rules()?;
    let access = routes.iter().find_map(|route| {
        let pattern = format!("{namespace}{route}");
        rules
            .iter()
            .filter_map(|rule| intersect(&rule.path, &pattern))
            .map(|path| acl.permissions(&path, &[]))
            .find(|access| can_assign(access, route))
    })?;

    access.rule.as_deref().map(restore_templates)
}

fn can_assign(access: &Permissions, route: &str) -> bool {
    let can_write = ["create", "update", "patch"]
        .iter()
        .any(|name| access.privileges.contains(*name));

    can_write && (access.privileges.contains("sudo") || !TOKEN_PATHS.contains(&route))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_login_paths_cover_every_auth_method() {
        let logins = tenure_backends::ALL
            .iter()
            .filter_map(|backend| backend.logins.as_ref());

        for directory in logins.flat_map(|logins| logins.role_directories) {
            let role = format!("{directory}name");
            let is_covered = LOGIN_PATHS
                .iter()
                .any(|route| intersect(route, &role).is_some());

            assert!(is_covered, "add {directory}+ to LOGIN_PATHS");
        }
    }
}
