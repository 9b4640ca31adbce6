//! Converts a world's entities and groups to the shared model. Their keys are those of their
//! addresses, because new objects have no ID yet. No role ID enters the model.

use std::collections::BTreeMap;

use tenure_access_model::{Alias, Directory, Entity, Group, Profile, response};
use tenure_core::policy;

use super::{
    token::ROLE_ID,
    world::{Entry, World, is_approle, names_of_members},
};
use crate::model::{
    address::Address, names::sample_id, schema::Kind, system::string_map, value::strings,
};

/// Returns the directory of a world whose aliases are already indexed.
pub(super) fn build(world: &World<'_>) -> Directory {
    let unmanaged = world.snapshot.unmanaged.iter();
    let unmanaged = BTreeMap::from_iter(unmanaged.map(|one| (&one.id, &one.address)));

    let mut directory = Directory::default();
    for (key, entry) in &world.objects {
        match entry.address.kind() {
            Kind::Entity => {
                directory
                    .entities
                    .insert(key.clone(), entity(world, key, *entry));
            }
            Kind::Group => {
                directory.insert_group(key.clone(), group(world, key, *entry, &unmanaged))
            }
            _ => {}
        }
    }

    directory
}

fn entity(world: &World<'_>, key: &str, entry: Entry<'_>) -> Entity {
    let mut profile = profile(world, key, entry);
    profile.aliases.splice(..0, retired_aliases(world, entry));

    let merged = entry
        .stored
        .into_iter()
        .flat_map(|stored| strings(&stored.data["merged_entity_ids"]));

    Entity {
        profile,
        is_disabled: entry.values.contains_key("disabled"),
        merged: merged.map(str::to_owned).collect(),
    }
}

/// `unmanaged` has the members that files cannot name, which a group lists by ID.
fn group(
    world: &World<'_>,
    key: &str,
    entry: Entry<'_>,
    unmanaged: &BTreeMap<&String, &Address>,
) -> Group {
    let mut group = Group {
        profile: profile(world, key, entry),
        is_external: entry.text("type") == "external",
        is_retired: world.is_retired(entry),
        ..Group::default()
    };

    for member in [names_of_members(entry), world.external_members(entry)]
        .iter()
        .flatten()
    {
        let member = unmanaged.get(&member.name).copied().unwrap_or(member);
        match member.kind() {
            Kind::Group => group.subgroups.push(member.key()),
            _ => group.entities.push(member.key()),
        }
    }

    group
}

fn profile(world: &World<'_>, key: &str, entry: Entry<'_>) -> Profile {
    let aliases = world.aliases.get(key).into_iter().flatten();
    let (id, address) = match entry.stored {
        Some(stored) => (stored.id.clone(), &stored.address),
        None => (sample_id(entry.address), entry.address),
    };

    Profile {
        id,
        name: address.name.clone(),
        metadata: entry.map("metadata"),
        policies: entry.policies().collect(),
        aliases: aliases
            .map(|((mount, _), entry)| alias(world, mount, *entry))
            .collect(),
    }
}

fn alias(world: &World<'_>, mount: &str, entry: Entry<'_>) -> Alias {
    let name = if world.is_role_id(entry) {
        ROLE_ID
    } else {
        entry.text("name")
    };
    let metadata = entry
        .unchanged_alias()
        .map(|stored| string_map(&stored.data["metadata"]));

    Alias {
        accessor: world.accessor(mount),
        details: policy::Alias {
            id: entry.stored.map(|one| one.id.clone()).unwrap_or_default(),
            name: name.to_owned(),
            metadata: metadata.unwrap_or_default(),
            custom_metadata: entry.map("custom_metadata"),
        },
    }
}

/// Returns the aliases that outlive their auth method. They still fill templates.
fn retired_aliases(world: &World<'_>, entity: Entry<'_>) -> Vec<Alias> {
    let data = entity.stored.and_then(|stored| stored.data.as_object());

    let mut retired = Vec::new();
    for fields in data.into_iter().flat_map(response::aliases) {
        let mount = response::text(fields, "mount_path").trim_end_matches('/');
        if world.mount(mount).is_some() {
            continue;
        }

        let mut alias = Alias::from_response(fields);
        if is_approle(&alias.accessor) {
            ROLE_ID.clone_into(&mut alias.details.name);
        }
        retired.push(alias);
    }

    retired
}
