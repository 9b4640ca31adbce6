//! Recreates another namespace's group in the namespace of its members.
//!
//! A descendant's policies are recreated too, with its path before their rules. No policy can reach
//! any other namespace, so such a group fails, which withholds its members.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;
use tenure_access_model::policy_name;

use super::{
    Overlay, Tree,
    catalog::{Catalog, GROUPS, Identities},
    describe,
    overlay::{derived_id, derived_name},
    rule_paths,
};
use crate::{
    compare::{Fields, is_set, select, strings, text},
    error::{Error, Result},
    identity::{ID_ENTRY, name_of, owner_path},
    migration::Migration,
    policies::ACL,
    report::Level,
    server::Server,
};

const ENTITY_LIST: &str = "member_entity_ids";
const GROUP_LIST: &str = "member_group_ids";
/// The start of the names of the state's entries for recreated groups. The source's ID follows,
/// and their `source` is the original's namespace.
const RECREATED: &str = "Recreated group ";

/// The IDs of a group's members, by the field that lists them.
type Members<'a> = BTreeMap<&'static str, BTreeSet<&'a str>>;

/// Adds a namespace's groups to its overlay. Returns an error if one of them is unreadable.
pub(super) async fn localize(
    tree: &Tree,
    catalog: &Catalog,
    migration: &Migration,
    identities: &Identities,
    overlay: &mut Overlay,
) -> Option<Error> {
    let mut builder = GroupBuilder {
        tree,
        catalog,
        migration,
        overlay,
    };
    let mut memberships = builder.foreign_memberships(identities);

    for (id, group) in &identities.groups {
        builder.replace_members(group, memberships.remove(id).unwrap_or_default());
    }
    memberships.retain(|id, _| !builder.is_local(id));

    let mut unknown = None;
    for (id, members) in &memberships {
        match catalog.owner(id).zip(catalog.group(id)) {
            Some((origin, group)) => builder.recreate(origin, group, members).await,
            None => unknown = Some(builder.add_unreadable(id, members)),
        }
    }

    if unknown.is_none() && identities.error.is_none() {
        builder.update_former_groups(&memberships).await;
    }
    unknown
}

/// Derives the groups and policies of one namespace.
struct GroupBuilder<'a> {
    tree: &'a Tree,
    catalog: &'a Catalog,
    migration: &'a Migration,
    overlay: &'a mut Overlay,
}

impl GroupBuilder<'_> {
    fn is_local(&self, id: &str) -> bool {
        self.catalog.owner(id) == Some(self.migration.source.namespace.as_str())
    }

    /// Returns the local members that each group has by way of another namespace. That includes a
    /// local group which contains a foreign one.
    fn foreign_memberships<'i>(&self, identities: &'i Identities) -> BTreeMap<String, Members<'i>> {
        let mut memberships: BTreeMap<String, Members<'i>> = BTreeMap::new();

        for (kind, list, objects) in [
            ("entity", ENTITY_LIST, &identities.entities),
            ("group", GROUP_LIST, &identities.groups),
        ] {
            for (member_id, member) in objects {
                let mut pending = self.catalog.parents(member);
                pending.retain(|id| !self.is_local(id));

                while let Some(id) = pending.pop() {
                    let members = memberships.entry(id.to_owned()).or_default();
                    if !members.entry(list).or_default().insert(member_id) || self.is_local(id) {
                        continue;
                    }

                    self.report_if_outside(&name_of(kind, member), id);
                    if let Some(group) = self.catalog.group(id) {
                        pending.extend(self.catalog.parents(group));
                    }
                }
            }
        }

        memberships
    }

    /// Replaces a local group's foreign members with the local ones that they contain.
    fn replace_members<'g>(&mut self, group: &'g Fields, mut members: Members<'g>) {
        let mut has_changed = !members.is_empty();

        for list in [ENTITY_LIST, GROUP_LIST] {
            for id in strings(group, list) {
                let is_foreign = match self.catalog.owner(id) {
                    Some(_) => !self.is_local(id),
                    None => self.catalog.may_be_foreign(id, group) && !self.has_copy(id),
                };

                if is_foreign {
                    self.report_if_outside(&name_of("group", group), id);
                    has_changed = true;
                } else {
                    members.entry(list).or_default().insert(id);
                }
            }
        }

        if has_changed {
            let path = format!("{GROUPS}{}", text(group, "id"));
            let fields = with_members(group.clone(), &members);
            self.overlay.objects.insert(path, fields);
        }
    }

    /// Returns whether an earlier run copied an entity or group to this namespace.
    fn has_copy(&self, id: &str) -> bool {
        let entry = format!("{ID_ENTRY}{id}");
        self.migration.state.get(&entry).is_some()
    }

    async fn recreate(&mut self, origin: &str, group: &Fields, members: &Members<'_>) {
        let migration = self.migration;
        let id = text(group, "id");
        let original = text(group, "name");
        let name = derived_name(&migration.source, origin, original);
        let path = owner_path("group", &name);
        let subject = format!("the group {original} of the source's {}", describe(origin));

        let mut policies = Vec::new();
        if let Some(prefix) = origin.strip_prefix(&migration.source.namespace) {
            self.follow_exclusion(origin, &name_of("group", group), &path);
            for policy in strings(group, "policies").map(policy_name) {
                policies.extend(self.add_policy(origin, prefix, &policy).await);
            }
        } else if is_set(group, "policies") && !members.is_empty() {
            let error = Error::rejection(
                format!(
                    "It stands for {subject}, whose policies cannot apply to members from here: \
                     only those of a descendant can."
                ),
                "Remove those members on the source. To copy them without these policies, skip \
                 this path with -exclude.",
            );
            self.add_obstacle(&path, error);
        }

        if !self.overlay.obstacles.contains_key(&path) && !self.overlay.excluded.contains(&path) {
            migration.differs(
                &path,
                &format!(
                    "It replaces {subject} for the members from this namespace, because a group \
                     cannot have members from another one."
                ),
                "Manage those members and their policies here. Extend the rules that protect the \
                 original group and its policies to the new ones.",
            );
        }

        let recorded = migration.remember(&format!("{RECREATED}{id}"), origin, "", None);
        migration.report_failure(&path, &recorded);
        migration
            .run
            .split_groups
            .borrow_mut()
            .insert(id.to_owned());

        let mut fields = select(group.clone(), &["metadata"]);
        fields.insert("policies".into(), policies.into());
        self.add_group(id, name, with_members(fields, members));
    }

    /// Updates the groups whose last local member has left, which would otherwise stay a member.
    async fn update_former_groups(&mut self, current: &BTreeMap<String, Members<'_>>) {
        let catalog = self.catalog;

        for (name, entry) in self.migration.state.under(RECREATED) {
            let id = name.trim_start_matches(RECREATED);
            if current.contains_key(id) || !self.has_copy(&derived_id(&self.migration.source, id)) {
                continue;
            }

            if let Some(group) = catalog.group(id) {
                self.recreate(&entry.source, group, &Members::new()).await;
            } else if self.is_retained(&entry.source).await {
                self.overlay.is_partial = true;
            }
        }
    }

    /// Returns whether Tenure may have a descendant that this run does not copy. The groups that
    /// restrict access to it must not be pruned.
    async fn is_retained(&self, origin: &str) -> bool {
        let relative = origin.strip_prefix(&self.migration.source.namespace);
        let Some(path) = relative.filter(|_| !self.tree.copies(origin)) else {
            return false;
        };

        self.migration
            .target
            .has_descendant(path)
            .await
            .unwrap_or(true)
    }

    /// Adds a group that fails in place of an unreadable one, and returns its error.
    fn add_unreadable(&mut self, id: &str, members: &Members<'_>) -> Error {
        let name = derived_name(&self.migration.source, "unknown/", id);
        let error = Error::new(
            format!(
                "The group {id} of another namespace cannot be read, and may restrict its members."
            ),
            "Make that namespace readable, with a token of the root namespace. To copy the members \
             without the group, skip this path with -exclude.",
        );

        self.add_obstacle(&owner_path("group", &name), error.clone());
        self.add_group(id, name, with_members(Fields::new(), members));
        error
    }

    fn add_group(&mut self, original_id: &str, name: String, mut fields: Fields) {
        let id = derived_id(&self.migration.source, original_id);
        let paths = [format!("{GROUPS}{id}"), owner_path("group", &name)];

        fields.insert("id".into(), id.into());
        fields.insert("name".into(), name.into());
        fields.insert("type".into(), "internal".into());
        for path in paths {
            self.overlay.objects.insert(path, fields.clone());
        }
    }

    /// Adds a descendant's policy. Returns its new name, or `None` if there is no such policy.
    async fn add_policy(&mut self, origin: &str, prefix: &str, original: &str) -> Option<String> {
        let name = derived_name(&self.migration.source, origin, original);
        let path = format!("{ACL}{name}");
        if self.overlay.objects.contains_key(&path) {
            return Some(name);
        }

        let original = format!("{ACL}{original}");
        self.follow_exclusion(origin, &original, &path);

        let fields = match self.read_policy(origin, prefix, &original).await {
            Ok(fields) => fields?,
            Err(mut error) => {
                error.problem = format!("It stands for {prefix}{original}. {}", error.problem);
                self.add_obstacle(&path, error);
                Fields::new()
            }
        };
        self.overlay.objects.insert(path, fields);
        Some(name)
    }

    async fn read_policy(&self, origin: &str, prefix: &str, path: &str) -> Result<Option<Fields>> {
        let source = self.migration.source.in_namespace(origin)?;
        let Some(mut fields) = Server::Source(&source).read(path).await? else {
            return Ok(None);
        };

        let remedy =
            "Write an equivalent policy to this path in Tenure, and skip it with -exclude.";
        let policy = text(&fields, "policy");
        let paths = rule_paths::list(policy);
        if paths.iter().any(|path| path.contains("identity.groups.")) {
            let problem = "Its templates name groups, which have other names and IDs here.";
            return Err(Error::rejection(problem, remedy));
        }

        let prefixed = rule_paths::replace(policy, |path| format!("{prefix}{path}"))
            .ok_or_else(|| Error::rejection("Tenure cannot parse it.", remedy))?;
        fields.insert("policy".into(), prefixed.into());
        Ok(Some(fields))
    }

    /// Skips a derived object together with its original. If a whole namespace is skipped, Tenure
    /// may have it from another run, so its restrictions are still needed.
    fn follow_exclusion(&mut self, origin: &str, original: &str, path: &str) {
        if self.tree.copies(origin)
            && let Some(prefix) = origin.strip_prefix(&self.migration.source.namespace)
            && self.migration.skips(&format!("{prefix}{original}"))
        {
            self.overlay.excluded.insert(path.to_owned());
        }
    }

    /// Makes a derived object fail. Access cannot be compared without it, even if it is excluded.
    fn add_obstacle(&mut self, path: &str, error: Error) {
        if self.migration.skips(path) || self.overlay.excluded.contains(path) {
            self.migration.note_even_if_excluded(
                Level::UnverifiedAccess,
                path,
                &error.problem,
                "Compare the members' `token capabilities` on both servers. For a verified run, \
                 remove those memberships on the source.",
            );
        }

        self.overlay.obstacles.insert(path.to_owned(), error);
    }

    fn report_if_outside(&self, name: &str, related: &str) {
        let origin = self.catalog.owner(related);

        if !origin.is_some_and(|origin| self.tree.copies(origin)) {
            self.migration.note(
                Level::UnverifiedAccess,
                name,
                "It has groups or members that are not in the copied namespaces, so the access \
                 that they get from each other is not verified.",
                "Copy both namespaces in one run, or remove the memberships on the source.",
            );
        }
    }
}

fn with_members(mut group: Fields, members: &Members<'_>) -> Fields {
    for list in [ENTITY_LIST, GROUP_LIST] {
        let ids = members.get(list).into_iter().flatten().copied();
        group.insert(list.to_owned(), Value::from_iter(ids));
    }

    group
}
