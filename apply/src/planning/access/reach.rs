//! Finds the descendant namespaces in which each of a token's rules decides on some path.

use std::{
    collections::{BTreeMap, BTreeSet},
    slice,
};

use tenure_core::policy::Acl;

use super::{descendants, engine::Engine};

/// Returns the paths from the root of the namespaces that each rule reaches. `descendants` are relative.
pub(super) fn reached_namespaces(
    engine: &Engine<'_>,
    acl: &Acl,
    allows_slashes: bool,
    descendants: &BTreeSet<String>,
) -> BTreeMap<String, Vec<String>> {
    let mut reached = BTreeMap::<_, Vec<_>>::new();
    if descendants.is_empty() {
        return reached;
    }

    let rules = acl.effective_rules().unwrap_or_default();
    let mut matching = BTreeMap::<_, Vec<_>>::new();
    for rule in &rules {
        let pattern = match rule.path.split_once('<') {
            Some((head, _)) if allows_slashes => format!("{head}*"),
            _ => rule.path.clone(),
        };
        for (namespace, local) in descendants::reached(&pattern, descendants) {
            matching
                .entry(namespace)
                .or_default()
                .push((&rule.path, local.to_owned()));
        }
    }

    // The same rules decide in all namespaces in which the patterns continue alike.
    let mut known = BTreeMap::new();
    for (namespace, rules) in &matching {
        let deciding = known
            .entry(rules)
            .or_insert_with(|| deciding_rules(engine, acl, namespace));

        for &(rule, _) in rules {
            // Only a login determines the value of a placeholder.
            if rule.contains('<') || deciding.contains(rule) {
                reached
                    .entry(rule.clone())
                    .or_default()
                    .push(format!("{}{namespace}", engine.snapshot.namespace));
            }
        }
    }

    reached
}

fn deciding_rules(engine: &Engine<'_>, acl: &Acl, namespace: &str) -> BTreeSet<String> {
    engine
        .examples(&format!("{namespace}*"), slice::from_ref(acl))
        .iter()
        .filter(|path| *path != namespace)
        .filter_map(|path| engine.permissions(acl, path).rule)
        .collect()
}
