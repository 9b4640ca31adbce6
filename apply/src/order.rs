//! Orders changes, so that every object is written after those that it depends on.

use std::collections::{BTreeMap, BTreeSet};

use crate::{
    address::Address,
    config::Objects,
    error::Result,
    issuer,
    object::Object,
    schema::{Kind, Mounts},
};

/// The dependencies of each declared object, by its key, each with the field that names it.
pub(crate) type Dependencies<'o> = BTreeMap<&'o str, Vec<(&'o str, Address)>>;

/// Returns the dependencies of each object.
pub(crate) fn dependencies<'o>(objects: &'o Objects, mounts: &Mounts) -> Dependencies<'o> {
    (objects.iter())
        .map(|(key, object)| (key.as_str(), object.dependencies(mounts)))
        .collect()
}

/// Returns the stage in which an object is written. Deletions run in the reverse order.
pub(crate) fn stage(address: &Address) -> u8 {
    let resource = &address.r#type.resource;
    let is_setting = resource.path.starts_with("config");
    match address.kind() {
        Kind::Mount(_) | Kind::Header => 0,
        // A deny rule must exist before anyone gets the policies that it restricts.
        Kind::Policy => 1,
        // A rate limit could slow down the other changes.
        Kind::Plain if resource.path.starts_with("sys/quotas/") => 9,
        // A new issuer's certificate names the mount's URLs.
        Kind::Plain if is_setting && resource.references.is_empty() => 2,
        // The first issuer of a mount becomes its default.
        Kind::Issuer if address.name == issuer::DEFAULT => 3,
        Kind::Issuer => 4,
        Kind::Plain if is_setting => 5,
        Kind::Plain | Kind::Secret | Kind::Entity => 6,
        Kind::Group => 7,
        Kind::EntityAlias | Kind::GroupAlias => 8,
    }
}

/// Returns the objects by stage, with dependencies moved before their dependents.
pub(crate) fn sort<'o>(
    objects: &'o Objects,
    dependencies: &Dependencies<'_>,
) -> Result<Vec<(&'o str, &'o Object)>> {
    let mut roots: Vec<_> = objects.iter().collect();
    roots.sort_by_key(|(_, object)| stage(&object.address));
    let (mut sorted, mut done, mut open) = (Vec::new(), BTreeSet::new(), BTreeSet::new());
    // Each entry is an object, and whether its dependencies have been visited.
    let mut stack: Vec<_> = roots.into_iter().rev().map(|root| (root, false)).collect();
    while let Some(((key, object), is_visited)) = stack.pop() {
        if is_visited {
            open.remove(key);
            done.insert(key);
            sorted.push((key.as_str(), object));
        } else if !done.contains(key) {
            open.insert(key);
            stack.push(((key, object), true));
            for (field, address) in dependencies.get(key.as_str()).into_iter().flatten() {
                let Some(dependency) = objects.get_key_value(&address.key()) else {
                    continue;
                };
                if open.contains(dependency.0) {
                    return Err(object.error(&format!("{field}: forms a cycle with {address}")));
                }
                stack.push((dependency, false));
            }
        }
    }
    Ok(sorted)
}
