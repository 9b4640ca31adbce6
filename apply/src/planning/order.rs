//! Orders changes, so that every object is written after those that it depends on.

use std::collections::{BTreeMap, BTreeSet};

use crate::{
    error::Result,
    model::{
        address::Address,
        issuer,
        object::{Object, Objects},
        schema::{Kind, Mounts},
    },
};

/// The dependencies of each declared object, by its key, each with the field that names it.
pub(crate) type Dependencies<'o> = BTreeMap<&'o str, Vec<(&'o str, Address)>>;

/// Returns the dependencies of each object.
pub(crate) fn dependencies<'o>(objects: &'o Objects, mounts: &Mounts) -> Dependencies<'o> {
    objects
        .iter()
        .map(|(key, object)| (key.as_str(), object.dependencies(mounts)))
        .collect()
}

pub(crate) fn is_quota(address: &Address) -> bool {
    address.r#type.resource.path.starts_with("sys/quotas/")
}

/// Returns the stage in which an object is written, among changes with the same effect on access.
/// Deletions run in the reverse order.
pub(crate) fn stage(address: &Address) -> u8 {
    let resource = &address.r#type.resource;
    let is_setting = resource.path.starts_with("config");
    match address.kind() {
        Kind::Mount(_) | Kind::Header | Kind::Namespace => 0,
        // A deny rule must exist before anyone gets the policies that it restricts.
        Kind::Policy => 1,
        Kind::Plain if is_quota(address) => 9,
        // A new issuer's certificate names the mount's URLs.
        Kind::Plain if is_setting && resource.references.is_empty() => 2,
        // The first issuer of a mount becomes its default.
        Kind::Issuer if address.name == issuer::DEFAULT => 3,
        Kind::Issuer => 4,
        Kind::Plain if is_setting => 5,
        Kind::Plain | Kind::Secret | Kind::Entity | Kind::MfaMethod => 6,
        Kind::Group => 7,
        Kind::EntityAlias | Kind::GroupAlias | Kind::MfaEnforcement => 8,
    }
}

/// Returns the objects by stage, with dependencies moved before their dependents.
pub(crate) fn sort<'o>(
    objects: &'o Objects,
    dependencies: &Dependencies<'_>,
) -> Result<Vec<(&'o str, &'o Object)>> {
    let mut roots: Vec<_> = objects.keys().map(String::as_str).collect();
    roots.sort_by_key(|key| stage(&objects[*key].address));
    let needs = |key: &str| dependencies.get(key).into_iter().flatten();
    let declared = |key| {
        needs(key)
            .filter_map(|(_, address)| objects.get_key_value(&address.key()))
            .map(|(key, _)| key.as_str())
            .collect()
    };
    let sorted = topological(roots, declared).map_err(|(key, other)| {
        let field = needs(key)
            .find(|(_, address)| address.key() == other)
            .map_or("", |found| found.0);
        objects[key].error(&format!(
            "{field}: forms a cycle with {}",
            objects[other].address
        ))
    })?;
    Ok(sorted.into_iter().map(|key| (key, &objects[key])).collect())
}

/// Returns `roots` in their order, but each after those that it `needs`. Fails with two that are
/// part of a cycle.
pub(crate) fn topological<T: Copy + Ord>(
    roots: Vec<T>,
    needs: impl Fn(T) -> Vec<T>,
) -> Result<Vec<T>, (T, T)> {
    let mut sorted = Vec::new();
    let mut done = BTreeSet::new();
    let mut open = BTreeSet::new();

    // Each entry is a node, and whether its dependencies have been visited.
    let mut stack: Vec<_> = roots.into_iter().rev().map(|root| (root, false)).collect();
    while let Some((node, is_visited)) = stack.pop() {
        if is_visited {
            open.remove(&node);
            done.insert(node);
            sorted.push(node);
        } else if !done.contains(&node) {
            open.insert(node);
            stack.push((node, true));
            for dependency in needs(node) {
                if open.contains(&dependency) {
                    return Err((node, dependency));
                }
                stack.push((dependency, false));
            }
        }
    }

    Ok(sorted)
}
