//! Reports the rules whose effect changes because of namespaces.

use tenure_core::{
    policy::{Acl, Policy, intersect},
    types::UnixMillis,
};

use super::rule_paths;
use crate::{
    error::{Error, Result},
    id_map::possible_ids,
    migration::Migration,
    report::Level,
};

/// The paths under `sys/` that only the root namespace serves, with everything under them.
const CLUSTER_PATHS: &[&str] = &[
    "audit",
    "audit-hash",
    "cluster-version",
    "config/auditing",
    "expiration",
    "generate-root",
    "generate-root-token",
    "ha-status",
    "key-status",
    "metrics",
    "quotas",
    "recovery-unseal",
    "rekey",
    "rekey-recovery-key",
    "rotate",
    "seal",
    "step-down",
    "storage",
];

/// Finds an ID that may belong to a skipped namespace, so that it cannot be translated. Fails if
/// Tenure has that namespace, where a restriction on the ID would have no effect.
pub(crate) fn check_skipped_ids(migration: &Migration, path: &str, text: &str) -> Result<()> {
    let Some(id) = migration.ids.borrow().unknown_reference(text) else {
        return Ok(());
    };
    let rules = rule_paths::list(text);
    let remedy = "Copy that namespace in the same run. Or write the policy to Tenure with the new \
        IDs, and skip it with -exclude.";

    for (namespace, exists) in migration.run.skipped_namespaces.borrow().iter() {
        let Some(relative) = namespace.strip_prefix(&migration.namespace) else {
            continue;
        };
        let pattern = format!("{relative}*");
        if !rules
            .iter()
            .any(|rule| !is_built_in(rule) && intersect(rule, &pattern).is_some())
        {
            continue;
        }

        let problem = format!(
            "It refers to {id}, which may belong to a namespace that this run skips. That ID \
             neither grants nor denies anything in Tenure."
        );
        if *exists {
            return Err(Error::new(problem, remedy));
        }
        migration.note(Level::DifferentAccess, path, &problem, remedy);
    }

    Ok(())
}

/// Returns whether a rule starts with a name that no namespace can have.
fn is_built_in(rule: &str) -> bool {
    ["auth/", "cubbyhole/", "identity/", "sys/"]
        .iter()
        .any(|prefix| rule.starts_with(prefix))
}

/// Reports on the policy at `path`. `text` has the source's IDs.
pub(crate) fn report(migration: &Migration, path: &str, text: &str, parsed: &Policy) {
    report_split_objects(migration, path, text);
    report_wider_reach(migration, path, parsed);
}

/// Reports references to an object that has several copies, because they name only one.
fn report_split_objects(migration: &Migration, path: &str, text: &str) {
    let run = &migration.run;

    for id in possible_ids(text) {
        let is_split_group = run.split_groups.borrow().contains(id)
            && text.contains(&format!("identity.groups.ids.{id}"));

        if is_split_group || run.split_methods.borrow().contains(id) {
            migration.note(
                Level::UnverifiedAccess,
                path,
                &format!("It refers to {id}, but not to that object's copies in other namespaces."),
                "Repeat those rules in Tenure for the IDs of the other copies, and then skip the \
                 policy with -exclude.",
            );
        }
    }
}

/// Reports grants on paths that the policy's namespace has only in Tenure.
fn report_wider_reach(migration: &Migration, path: &str, policy: &Policy) {
    let unrelated = migration.run.unrelated_namespaces.borrow();
    let namespaces = unrelated
        .iter()
        .filter_map(|namespace| namespace.strip_prefix(&migration.namespace))
        .map(|namespace| format!("{namespace}*"));

    let moves_to_root =
        migration.target.namespace.is_empty() && !migration.source.namespace.is_empty();
    let cluster = CLUSTER_PATHS
        .iter()
        .filter(|_| moves_to_root)
        .flat_map(|name| [format!("sys/{name}"), format!("sys/{name}/*")]);

    for (subject, example) in [
        (
            "namespaces that only Tenure has",
            first_grant(policy, namespaces.collect()),
        ),
        (
            "the cluster-wide paths of the root namespace",
            first_grant(policy, cluster.collect()),
        ),
    ] {
        if let Some(example) = example {
            migration.note(
                Level::MoreAccess,
                path,
                &format!("Its holders gain access to {subject}, such as {example}."),
                "Narrow the policy, or copy to a new namespace with -namespace. To accept a copy \
                 that Tenure already has, skip it with -exclude.",
            );
        }
    }
}

/// Returns a part of these patterns on which a policy grants anything.
fn first_grant(policy: &Policy, patterns: Vec<String>) -> Option<String> {
    let acl = Acl::compile(&[policy], None, UnixMillis::default());

    acl.effective_rules()?
        .iter()
        .flat_map(|rule| {
            patterns
                .iter()
                .filter_map(move |pattern| intersect(&rule.path, pattern))
        })
        .find(|part| !acl.permissions(part, &[]).privileges.is_empty())
}
