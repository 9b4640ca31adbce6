//! Keeps a run within its namespace: no block may describe an object of the root or of a child.

use std::collections::BTreeSet;

use tenure_backends::MountKind;
use tenure_core::namespace::parse_path;

use crate::{
    error::{Error, Result},
    model::{
        address::Address,
        namespace::{label, phrase},
        object::Object,
        schema::Kind,
    },
    reading::{
        config::{Config, invalid},
        snapshot::Snapshot,
    },
};

/// Fails if the files name another namespace than the selected one.
pub(super) fn check_target(config: &Config, selected: &str) -> Result<()> {
    match &config.target {
        Some((target, location)) if target != selected => Err(location.error(format!(
            "the files are for the namespace {0}, but {1} is selected; use -namespace={0}, or \
             change or remove the target block",
            label(target),
            label(selected)
        ))),
        _ => Ok(()),
    }
}

/// Fails if a block cannot exist in the snapshot's namespace. If the caller cannot list a child, the
/// server rejects a mount in it instead, which stops `apply` before it writes the mount's contents.
pub(super) fn check_blocks(config: &Config, snapshot: &Snapshot) -> Result<()> {
    let parent = &snapshot.namespace;
    let tree = &snapshot.descendants;
    let children: BTreeSet<&str> = config
        .objects
        .values()
        .filter(|object| object.address.kind() == Kind::Namespace)
        .map(|object| object.address.name.as_str())
        .chain(
            tree.paths
                .iter()
                .chain(&tree.closing)
                .map(|path| first_segment(path)),
        )
        .collect();

    let mut errors = Error::default();
    for object in config.objects.values() {
        let address = &object.address;
        let problem = match address.kind() {
            Kind::Namespace => child_problem(object, snapshot),
            Kind::Mount(MountKind::Secrets) => path_problem(&address.name, parent, &children),
            _ if address.r#type.is_root_only() && !parent.is_empty() => Some(format!(
                "exists only in the root namespace, but {parent} is selected; move it to the root's files"
            )),
            _ => None,
        };

        if let Some(problem) = problem {
            errors.add(object.error(&problem));
        }
    }

    for block in &config.unbound {
        if let Some(problem) = path_problem(&block.label, parent, &children) {
            errors.add(invalid(block, problem));
        }
    }

    errors.into_result()
}

fn first_segment(path: &str) -> &str {
    path.split('/')
        .find(|one| !one.is_empty())
        .unwrap_or_default()
}

fn path_problem(path: &str, parent: &str, children: &BTreeSet<&str>) -> Option<String> {
    let child = children.get(first_segment(path))?;

    Some(format!(
        "the path belongs to the namespace {parent}{child}/; declare its contents in separate files, \
         and apply them with -namespace={parent}{child}"
    ))
}

fn child_problem(child: &Object, snapshot: &Snapshot) -> Option<String> {
    let name = &child.address.name;
    if let Err(error) = parse_path(&format!("{}{name}", snapshot.namespace)) {
        return Some(error.to_string());
    }

    let mount = snapshot
        .mounts
        .0
        .keys()
        .find(|path| first_segment(path) == name)?;
    Some(format!(
        "the name is in use by {}; move or delete that mount first",
        Address::for_mount(mount)
    ))
}

/// Returns a warning that names the children that `-prune` leaves, although no file declares them.
pub(super) fn unpruned_children(snapshot: &Snapshot) -> Option<String> {
    // Only declared children are read as objects.
    let undeclared = snapshot.descendants.children().filter(|path| {
        let address = Address::namespace(first_segment(path));
        !snapshot.objects.contains_key(&address.key())
    });

    let names = phrase(&snapshot.namespace, undeclared)?;
    Some(format!(
        "-prune never deletes a namespace, and ignores {names}"
    ))
}
