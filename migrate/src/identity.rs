//! Copies entities and groups. Tenure assigns new IDs, so they are matched by name.

use std::{
    cell::RefCell,
    collections::{HashMap, HashSet},
};

use serde_json::json;
use tenure_access_model::{Directory, response::aliases};
use tenure_core::types::Path;

use crate::{
    aliases::{alias_name, copy_aliases, mount_of},
    compare::{Fields, is_set, select, strings, text},
    dependencies,
    error::{Error, Result},
    http::check_path,
    migration::Migration,
    mounts::Mount,
    record::Record,
    report::{Kind, Outcome},
    withdrawal::Withdrawal,
};

/// The start of the names of the state's entries for IDs. Their `target` is the new ID.
pub(crate) const ID_ENTRY: &str = "ID ";

/// The source's entities and groups.
pub(crate) struct Identities {
    entities: Vec<Fields>,
    /// The IDs of the entities that an earlier run disabled, and that have not been copied yet.
    withdrawn: HashSet<String>,
    groups: HashMap<String, Fields>,
    /// The same groups, with their memberships resolved.
    hierarchy: Directory,
}

pub(crate) async fn copy(migration: &Migration, mounts: &[Mount]) -> Identities {
    let entities = read_all(migration, "entity").await;
    // These stay disabled until their groups and policies have been copied.
    let withdrawn = entities.iter().filter(|entity| {
        let last = migration.state.get(&name_of("entity", entity));
        last.is_some_and(|last| last.source.is_empty())
    });
    let withdrawn: HashSet<_> = withdrawn
        .map(|entity| text(entity, "id").to_owned())
        .collect();

    let copy_entity = async |entity: &Fields| {
        if !withdrawn.contains(text(entity, "id")) {
            copy_owner(migration, "entity", entity, None).await;
            copy_aliases(migration, mounts, "entity", entity).await;
        }
    };
    migration
        .for_each("identity/entity", &entities, copy_entity)
        .await;

    let mut groups = read_all(migration, "group").await;
    let by_id = groups
        .iter()
        .map(|group| (text(group, "id").to_owned(), group.clone()));
    let identities = Identities {
        entities,
        withdrawn,
        groups: by_id.collect(),
        hierarchy: Directory::from_responses([], &groups),
    };

    // A group is written with the IDs of its member groups, so those are copied first.
    while !groups.is_empty() {
        let waiting: HashSet<_> = groups
            .iter()
            .map(|group| text(group, "id").to_owned())
            .collect();
        let is_ready =
            |group: &Fields| !strings(group, "member_group_ids").any(|id| waiting.contains(id));
        let (mut ready, mut rest): (Vec<_>, Vec<_>) = groups.into_iter().partition(is_ready);
        // Groups that were read during a change can form a cycle. They are copied with a warning.
        if ready.is_empty() {
            ready = std::mem::take(&mut rest);
        }

        let copy_group = async |group: &Fields| {
            copy_owner(migration, "group", group, None).await;
            copy_aliases(migration, mounts, "group", group).await;
        };
        migration
            .for_each("identity/group", &ready, copy_group)
            .await;
        groups = rest;
    }

    identities
}

impl Identities {
    /// Disables each entity that lacks a policy or a group. Where that is not enough, because a
    /// login would not find the entity or its external group, blocks the auth method. `mfa_error`
    /// returns the error for the ID of an entity whose logins could skip their MFA.
    pub async fn enforce_dependencies(
        &self,
        migration: &Migration,
        mounts: &[Mount],
        mfa_error: impl Fn(&str) -> Option<Error>,
    ) {
        let mut pending = Vec::new();
        for entity in &self.entities {
            let name = name_of("entity", entity);
            let policies = dependencies::on_policies(migration, strings(entity, "policies"));
            // The entity's own list lacks the groups that replace those of other namespaces.
            let direct = self
                .hierarchy
                .parents(text(entity, "id"))
                .map(String::as_str);
            let groups = self.group_failure(migration, strings(entity, "group_ids").chain(direct));
            let mfa = mfa_error(text(entity, "id"));
            let mut blocker = dependencies::worst(policies.into_iter().chain(groups).chain(mfa));
            // This run wrote the entity before it knew of the failure.
            if let Some(error) = &mut blocker {
                error.is_rejection |= migration.has_written(&name);
            }

            let must_disable = blocker.as_ref().is_some_and(|error| error.is_rejection);
            if self.is_withdrawn(entity) || must_disable && migration.failure(&name).is_none() {
                pending.push((entity, blocker));
            }
        }

        let settle = async |(entity, blocker): &(&Fields, Option<Error>)| {
            copy_owner(migration, "entity", entity, blocker.clone()).await;
            if self.is_withdrawn(entity) {
                copy_aliases(migration, mounts, "entity", entity).await;
            }
        };
        migration
            .for_each("identity/entity", &pending, settle)
            .await;

        self.block_mounts(migration, mounts);
    }

    fn is_withdrawn(&self, entity: &Fields) -> bool {
        self.withdrawn.contains(text(entity, "id"))
    }

    fn block_mounts(&self, migration: &Migration, mounts: &[Mount]) {
        let block = |alias: &Fields, error: Option<Error>| {
            if let Some(mount) = mount_of(mounts, alias) {
                dependencies::block_mount(migration, mount, error);
            }
        };

        for entity in &self.entities {
            let has_copy = migration.ids.borrow().get(text(entity, "id")).is_some();
            for alias in aliases(entity) {
                let step = if has_copy {
                    alias_name("entity", alias)
                } else {
                    name_of("entity", entity)
                };
                block(alias, dependencies::on(migration, &step));
            }
        }

        for (id, group) in &self.groups {
            for alias in aliases(group) {
                block(alias, self.group_failure(migration, [id.as_str()]));
                block(
                    alias,
                    dependencies::on(migration, &alias_name("group", alias)),
                );
            }
        }

        // An entity or group that could not be read may restrict any login.
        for directory in ["identity/entity/id/", "identity/group/id/"] {
            let error = migration
                .failure_under(directory)
                .and_then(|name| dependencies::on(migration, &name));
            for mount in mounts.iter().filter(|mount| mount.is_auth()) {
                dependencies::block_mount(migration, mount, error.clone());
            }
        }
    }

    /// Returns the error for a member of these groups, if one of them, of their ancestors or of
    /// their policies has failed.
    fn group_failure<'a>(
        &'a self,
        migration: &Migration,
        ids: impl IntoIterator<Item = &'a str>,
    ) -> Option<Error> {
        let groups = self.hierarchy.effective_groups(ids).into_iter();
        let errors = groups.flat_map(|(_, group)| {
            let policies = group.profile.policies.iter().map(String::as_str);
            let policies = dependencies::on_policies(migration, policies);
            [
                dependencies::on(migration, &owner_path("group", &group.profile.name)),
                policies,
            ]
        });
        dependencies::worst(errors.flatten())
    }
}

/// Returns the report's name for an `entity` or `group`.
pub(crate) fn name_of(owner: &str, object: &Fields) -> String {
    owner_path(owner, text(object, "name"))
}

/// Like [`name_of`], for the `entity` or `group` with this name.
pub(crate) fn owner_path(owner: &str, name: &str) -> String {
    format!("identity/{owner}/name/{name}")
}

/// Reads every `entity` or `group` of the source.
async fn read_all(migration: &Migration, owner: &str) -> Vec<Fields> {
    let directory = format!("identity/{owner}/id/");
    let objects = RefCell::new(Vec::new());
    let read = async |id: &String| {
        if !migration.ids.borrow().contains(id) {
            migration.ids.borrow_mut().insert(id, None);
        }
        let path = format!("{directory}{id}");
        let fields = migration.step(&path, migration.source.fields(&path)).await;
        objects.borrow_mut().extend(fields);
    };
    let ids = migration.walk(&directory, &directory).await;
    migration
        .for_each(&format!("Reading identity/{owner}"), &ids, read)
        .await;
    objects.into_inner()
}

fn group_fields(migration: &Migration, group: &Fields) -> Fields {
    let mut fields = select(group.clone(), &["metadata", "policies", "type"]);
    if text(group, "type") == "external" {
        if is_set(group, "member_entity_ids") && is_set(group, "alias") {
            migration.not_copied(
                &name_of("group", group),
                "Only a login can add a member to an external group, so its members join it again \
                 at their next login through its auth method.",
                "Have its members log in that way before they use another auth method.",
            );
        }
        return fields;
    }

    for list in ["member_entity_ids", "member_group_ids"] {
        let ids = migration.ids.borrow();
        // Vault can list a member that has been deleted.
        let members: Vec<_> = strings(group, list)
            .filter(|id| ids.contains(id))
            .map(|id| ids.get(id))
            .collect();
        if members.contains(&None) {
            migration.differs(
                &name_of("group", group),
                "Some members of the group are missing, because they were not copied.",
                "Copy those entities and groups, and run the migration again.",
            );
        }

        let mut members: Vec<_> = members.into_iter().flatten().collect();
        members.sort_unstable();
        fields.insert(list.to_owned(), members.into());
    }

    fields
}

/// Returns the record of an `entity` or `group`.
async fn owner_record(migration: &Migration, owner: &str, object: &Fields) -> Result<Record> {
    let name = name_of(owner, object);
    let mut record = match owner {
        "group" => Record::at(&name, group_fields(migration, object)),
        _ => Record {
            withdrawal: Withdrawal::CreateDisabled(json!({ "disabled": true })),
            ..Record::at(
                &name,
                select(object.clone(), &["metadata", "policies", "disabled"]),
            )
        },
    };

    if check_path(&name).is_err() || Path::parse_logical(&name).is_err() {
        // A name such as `/engineering/platform` cannot be part of a path, so it goes in the body.
        let criteria = select(object.clone(), &["name"]);
        let found = migration
            .target
            .lookup(owner, criteria.clone().into())
            .await?;

        let by_id = |object: &Fields| format!("identity/{owner}/id/{}", text(object, "id"));
        record.read_path = found.as_ref().map(by_id);
        record.source_path = Some(by_id(object));
        record.write_path = format!("identity/{owner}");
        record.on_write = criteria;
    }

    Ok(record)
}

/// Copies an `entity` or `group`, and records its ID in Tenure. `blocker` is that of [`Record`].
async fn copy_owner(migration: &Migration, owner: &str, object: &Fields, blocker: Option<Error>) {
    let kind = match owner {
        "group" => Kind::Groups,
        _ => Kind::Entities,
    };
    let old_id = text(object, "id");
    let id_entry = format!("{ID_ENTRY}{old_id}");

    let copy = async {
        let mut record = owner_record(migration, owner, object).await?;
        record.blocker = blocker.or_else(|| migration.mfa_blocker.borrow().clone());
        let (result, id) = match record.copy(migration).await {
            Ok((outcome, id)) => (Ok(outcome), id),
            // A disabled entity needs its aliases, so that its logins are denied.
            Err(error) if error.is_rejection => {
                let (_, copy) = record.read(migration).await?;
                // An entity of that name may be Tenure's own.
                let copy = copy.filter(|_| migration.state.get(&record.name).is_some());
                (Err(error), copy.map(|copy| text(&copy, "id").to_owned()))
            }
            Err(error) => return Err(error),
        };

        // In a dry run, the source ID is a placeholder for the ID that Tenure would assign.
        let is_planned = !matches!(result, Ok(Outcome::Skipped))
            && migration
                .rehearsal
                .as_ref()
                .is_some_and(|run| run.state.get(&id_entry).is_some());
        let new_id = id.as_deref().or(is_planned.then_some(old_id));
        migration.ids.borrow_mut().insert(old_id, new_id);
        match id {
            Some(id) => migration.remember(&id_entry, "", &id, None)?,
            None => migration.state.set(&id_entry, None)?,
        }

        result
    };
    migration.copy(kind, &name_of(owner, object), copy).await;
}
