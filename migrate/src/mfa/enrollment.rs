//! Lists who must enroll in Tenure. Vault does not reveal who is enrolled, so that is everyone covered.

use std::collections::{BTreeSet, HashSet};

use tenure_access_model::Profile;
use tenure_backends::AliasName;

use super::{
    EnforcementPair, LoginMfa, METHODS,
    coverage::{Coverage, Login, logins},
};
use crate::{identity::owner_path, mounts::Mount};

pub(super) fn report(mfa: &LoginMfa<'_>, enforcement: &EnforcementPair) {
    let Some(method) = enforcement.copy.methods.first() else {
        return;
    };

    let coverage = mfa.coverage(enforcement);
    let members = coverage.members.current_entities();

    for (id, entity) in &mfa.directory.entities {
        let is_covered = members.contains(id.as_str())
            || logins(&entity.profile, &coverage.mounts)
                .iter()
                .any(|login| login.mount.is_ready);

        if is_covered && !entity.is_disabled {
            report_entity(mfa, &entity.profile, method);
        }
    }

    for path in paths_without_entities(mfa, &coverage) {
        mfa.migration.not_copied(
            &path,
            "Its logins can need MFA, so users who have no entity yet must enroll too.",
            "Have each one try to log in, and run admin-generate for the entity ID in the response.",
        );
    }
}

fn report_entity(mfa: &LoginMfa<'_>, entity: &Profile, method: &str) {
    let migration = mfa.migration;
    let Some(id) = migration.ids.borrow().get(&entity.id) else {
        return;
    };

    // An entity that a login created has a generated name, so its aliases identify the person.
    let names: BTreeSet<String> = logins(entity, &mfa.mounts).iter().map(login_name).collect();
    let person = if names.is_empty() {
        "this entity".to_owned()
    } else {
        Vec::from_iter(names).join(" and ")
    };

    let arguments = if migration.options.dry_run {
        "method_id=METHOD entity_id=ID".to_owned()
    } else {
        format!("method_id={method} entity_id={id}")
    };

    let flag = match migration.target.namespace.trim_end_matches('/') {
        "" => String::new(),
        path => format!(" -namespace={path}"),
    };

    migration.not_copied(
        &owner_path("entity", &entity.name),
        &format!("TOTP secrets cannot be read, so {person} must enroll again."),
        &format!(
            "Unless that is done, run `tenure write{flag} {METHODS}admin-generate {arguments}`."
        ),
    );
}

fn login_name(login: &Login<'_>) -> String {
    let name = match login.mount.alias_name() {
        Some(AliasName::RoleId) => "an AppRole",
        _ => login.alias.name(),
    };

    format!("{name} ({})", login.mount.path)
}

/// Returns the auth methods that can have covered users without an entity, and the known such users.
fn paths_without_entities(mfa: &LoginMfa<'_>, coverage: &Coverage<'_>) -> Vec<String> {
    let by_group = coverage.group_logins.iter().map(|login| login.mount);
    let mounts = coverage.mounts.iter().copied().chain(by_group);

    mounts
        .filter(|mount| mount.is_ready)
        .flat_map(|mount| match mount.alias_name() {
            Some(AliasName::StoredUser) => users_without_entities(mfa, mount),
            _ => vec![mount.path.clone()],
        })
        .collect()
}

fn users_without_entities(mfa: &LoginMfa<'_>, mount: &Mount) -> Vec<String> {
    let migration = mfa.migration;
    let known: HashSet<String> = mfa
        .directory
        .entities
        .iter()
        .filter(|(id, _)| migration.ids.borrow().get(id).is_some())
        .flat_map(|(_, entity)| logins(&entity.profile, &[mount]))
        .map(|login| login.alias.name().to_lowercase())
        .collect();

    let directory = mount.logins().and_then(|logins| logins.user_directory);
    let directory = format!("{}{}", mount.path, directory.unwrap_or_default());
    let mut users = Vec::new();
    migration.visit_seen(|path, _, _| {
        if path
            .strip_prefix(&directory)
            .is_some_and(|name| !known.contains(name))
        {
            users.push(path.to_owned());
        }
    });

    users
}
