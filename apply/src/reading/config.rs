//! The objects that a set of files declares.

use std::{mem, path::PathBuf};

use tenure_core::{
    namespace,
    types::{Path, PolicyName},
};

use super::files::{self, Block};
use crate::{
    error::{Error, Location, Result},
    model::{
        address::Address,
        names::auth_mount,
        object::{Object, Objects},
        schema::{Kind, Mounts},
        system,
    },
};

/// The objects that a set of files declares.
pub struct Config {
    pub(crate) objects: Objects,
    /// The blocks under mounts that the files do not declare. Only a cluster knows their types.
    pub(crate) unbound: Vec<Block>,
    /// The path of the only namespace that the files may be applied to, and the block that names it.
    pub(crate) target: Option<(String, Location)>,
}

impl Config {
    /// Reads files and directories, and checks their syntax, names and types without a cluster.
    ///
    /// # Errors
    /// Fails if a file is unreadable or invalid.
    pub fn load(paths: &[PathBuf]) -> Result<Self> {
        let mut errors = Error::default();
        let mut objects = Objects::new();
        let mut mounts = Mounts::default();
        let mut unbound = Vec::new();

        let (targets, blocks): (Vec<_>, Vec<_>) = files::read_blocks(paths, &mut errors)
            .into_iter()
            .partition(|block| block.keyword == "target");
        let target = errors.collect(read_target(&targets)).flatten();

        let (in_mounts, others): (Vec<_>, Vec<_>) = blocks
            .into_iter()
            .partition(|block| ["resource", "secret"].contains(&block.keyword.as_str()));
        for block in others {
            for object in errors.collect(read_block(block)).into_iter().flatten() {
                mounts.add(&object.address, &object.values);
                errors.collect(insert(&mut objects, object));
            }
        }

        for block in in_mounts {
            match errors.collect(bind(&block, &mounts)) {
                Some(Some(object)) => drop(errors.collect(insert(&mut objects, object))),
                Some(None) => unbound.push(block),
                None => {}
            }
        }

        errors.into_result()?;
        Ok(Self {
            objects,
            unbound,
            target,
        })
    }

    pub(crate) fn mounts_after(&self, existing: &Mounts) -> Mounts {
        let mut mounts = existing.clone();
        for object in self.objects.values() {
            mounts.add(&object.address, &object.values);
        }
        mounts
    }

    /// Returns all objects, and the mounts that a cluster with `existing` has once they are applied.
    pub(crate) fn bind_all(&self, existing: &Mounts) -> Result<(Objects, Mounts)> {
        let mut objects = self.objects.clone();
        let mounts = self.mounts_after(existing);
        let mut errors = Error::default();
        for block in &self.unbound {
            let missing = || invalid(block, "no such mount is declared or exists");
            let object = bind(block, &mounts).and_then(|object| object.ok_or_else(missing));
            errors.collect(object.and_then(|object| insert(&mut objects, object)));
        }
        errors.into_result()?;
        Ok((objects, mounts))
    }
}

fn read_target(blocks: &[Block]) -> Result<Option<(String, Location)>> {
    let mut target: Option<(String, Location)> = None;

    for block in blocks {
        if !block.items.is_empty() {
            return Err(invalid(block, "must have no fields"));
        }

        let path = namespace::parse_path(&block.label).map_err(|error| invalid(block, error))?;
        let (first, location) =
            target.get_or_insert_with(|| (path.clone(), block.location.clone()));
        if *first != path {
            let problem =
                format!("differs from the target at {location}; a run manages one namespace");
            return Err(invalid(block, problem));
        }
    }

    Ok(target)
}

fn insert(objects: &mut Objects, object: Object) -> Result<()> {
    let key = object.address.key();
    if let Some(first) = objects.get(&key) {
        return Err(object.error(&format!("is already declared at {}", first.location)));
    }
    objects.insert(key, object);
    Ok(())
}

pub(crate) fn invalid(block: &Block, problem: impl std::fmt::Display) -> Error {
    let Block { keyword, label, .. } = block;
    block
        .location
        .error(format!("{keyword} {label:?}: {problem}"))
}

/// Returns a block's label without surrounding slashes.
fn label(block: &Block) -> Result<&str> {
    let label = block.label.trim_matches('/');
    Path::parse_logical(label).map_err(|error| invalid(block, error))?;

    // The server accepts such a name for an enforcement, and an export must not leave one out.
    if label.trim() == label || block.keyword == "mfa_enforcement" {
        Ok(label)
    } else {
        Err(invalid(block, "must not start or end with white space"))
    }
}

/// Returns the object of a block that is not inside a mount, and those of its aliases.
fn read_block(mut block: Block) -> Result<Vec<Object>> {
    let name = label(&block)?;
    let address = match block.keyword.as_str() {
        "policy" => match PolicyName::parse(name).map_err(|error| invalid(&block, error))? {
            name if name.is_root() || name == PolicyName::response_wrapping() => {
                return Err(invalid(&block, "is built in and cannot be changed"));
            }
            name => Address::policy(name.as_str()),
        },
        "entity" => Address::entity(name),
        "group" => Address::group(name),
        "mfa_method" => Address::mfa_method(name),
        "mfa_enforcement" => Address::mfa_enforcement(name),
        "namespace" => namespace_address(&block)?,
        _ => mount_address(&block)?,
    };

    let mut aliases = Vec::new();
    for item in mem::take(&mut block.items) {
        if matches!(address.kind(), Kind::Entity | Kind::Group) && item.key.text == "alias" {
            aliases.extend(files::labelled_blocks(item, &block.location)?)
        } else {
            block.items.push(item)
        }
    }

    let owner = Object::new(address, &block.location, &block.items)?;
    let mut objects = aliases
        .iter()
        .map(|alias| read_alias(&owner, alias))
        .collect::<Result<Vec<_>>>()?;
    objects.push(owner);
    Ok(objects)
}

fn namespace_address(block: &Block) -> Result<Address> {
    let name = label(block)?;
    if name.contains('/') {
        return Err(invalid(
            block,
            "must be a direct child; declare it in the files of its parent namespace",
        ));
    }

    namespace::Name::parse(name).map_err(|error| invalid(block, error))?;
    Ok(Address::namespace(name))
}

fn mount_address(block: &Block) -> Result<Address> {
    let name = label(block)?;
    let first = name.split('/').next().unwrap_or_default();
    let problem = match block.keyword.as_str() {
        _ if name.contains(['*', '+']) => "a mount path must not contain * or +",
        _ if name.rsplit('/').next() == Some("tune") => "a mount path must not end in tune",
        "auth" if name.starts_with("token/") => "the path is reserved",
        "auth" => return Ok(auth_mount(name)),
        _ if ["audit", "auth", "cubbyhole", "identity", "sys"].contains(&first) => {
            "the path is reserved"
        }
        _ => return Ok(Address::for_mount(name)),
    };
    Err(invalid(block, problem))
}

fn read_alias(owner: &Object, block: &Block) -> Result<Object> {
    let mount = auth_mount(label(block)?);
    let name = &owner.address.name;
    if owner.address.kind() == Kind::Entity {
        let address = Address::new(&system::ENTITY_ALIAS, &mount.mount, name);
        return Object::new(address, &block.location, &block.items);
    }

    let address = Address::new(&system::GROUP_ALIAS, "", name);
    let mut alias = Object::new(address, &block.location, &block.items)?;
    if !owner.values.contains_key("type") {
        return Err(alias.error("only a group with type = \"external\" can have an alias"));
    }
    if alias.is_given("auth") {
        return Err(alias.error("auth: the label of the block is the auth method"));
    }

    alias
        .written
        .insert("auth".to_owned(), mount.name.as_str().into());
    alias.values.insert("auth", mount.name.into());
    Ok(alias)
}

/// Returns the object of a `resource` or `secret` block, or `None` if no mount contains it.
fn bind(block: &Block, mounts: &Mounts) -> Result<Option<Object>> {
    let path = label(block)?;
    let address = match mounts.route(path) {
        _ if block.keyword == "resource" => mounts.resource(path),
        Some((_, backend, _)) if backend.name != "kv" => Err("is not in a kv mount".to_owned()),
        route => Ok(route.map(|(mount, _, name)| Address::new(&system::SECRET, mount, name))),
    };
    let address = address.map_err(|problem| invalid(block, problem))?;
    let object = address.map(|address| Object::new(address, &block.location, &block.items));
    object.transpose()
}
