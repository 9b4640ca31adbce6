//! Reads the memberships of the copied namespaces, and the groups elsewhere that they lead to.
//!
//! It reads excluded objects too, because they can determine the MFA and policies of other ones.

use std::{
    cell::RefCell,
    collections::{BTreeMap, HashMap, HashSet},
};

use super::{Tree, ancestors};
use crate::{
    compare::{Fields, strings, text},
    error::{Error, Result},
    migration::Migration,
    server::Server,
    source::Source,
};

pub(super) const GROUPS: &str = "identity/group/id/";
const ENTITIES: &str = "identity/entity/id/";
/// Ends the search of a source that returns the same children in every namespace.
const SEARCHED_NAMESPACES_MAX: usize = 20_000;

/// The entities and groups of one copied namespace, by ID.
#[derive(Default)]
pub(super) struct Identities {
    pub entities: HashMap<String, Fields>,
    pub groups: HashMap<String, Fields>,
    /// Why some are missing.
    pub error: Option<Error>,
}

/// The source's identities. The paths of namespaces start at its root.
#[derive(Default)]
pub(super) struct Catalog {
    /// By namespace.
    pub copied: BTreeMap<String, Identities>,
    /// The namespace of each known ID.
    owners: HashMap<String, String>,
    /// The groups that were read from other namespaces, by ID.
    outside: HashMap<String, Fields>,
    /// Whether `owners` has every group of the source.
    has_all_groups: bool,
    /// Whether an ID without a suffix can belong to any namespace, as in Vault Enterprise.
    has_plain_ids: bool,
}

impl Catalog {
    pub async fn read(tree: &Tree) -> Self {
        let mut catalog = Self {
            has_plain_ids: tree.top.source.is_enterprise,
            ..Self::default()
        };

        for migration in tree.iter().take_while(|one| !one.is_stopped()) {
            catalog.read_namespace(migration).await;
        }

        let unknown: Vec<String> = catalog
            .copied
            .values()
            .flat_map(|one| one.entities.values().chain(one.groups.values()))
            .flat_map(|member| catalog.parents(member))
            .filter(|id| catalog.owner(id).is_none())
            .map(str::to_owned)
            .collect();

        if !unknown.is_empty() && !tree.top.is_stopped() {
            catalog.search(&tree.top.source).await;
            catalog.read_outside(&tree.top.source, unknown).await;
        }
        catalog
    }

    /// Returns the namespace of an entity or group.
    pub fn owner(&self, id: &str) -> Option<&str> {
        self.owners.get(id).map(String::as_str)
    }

    /// Returns a group, unless it is unreadable.
    pub fn group(&self, id: &str) -> Option<&Fields> {
        match self.copied.get(self.owner(id)?) {
            Some(identities) => identities.groups.get(id),
            None => self.outside.get(id),
        }
    }

    /// Returns the groups that directly contain a member, except those known to be deleted.
    pub fn parents<'a>(&self, member: &'a Fields) -> Vec<&'a str> {
        strings(member, "direct_group_ids")
            .chain(strings(member, "parent_group_ids"))
            .filter(|id| {
                self.owner(id).is_some() || !self.has_all_groups && self.may_be_foreign(id, member)
            })
            .collect()
    }

    /// Returns whether an unknown ID in an object may be of another namespace, rather than of a
    /// deleted object. OpenBao appends a namespace's ID to those of its objects.
    pub fn may_be_foreign(&self, id: &str, object: &Fields) -> bool {
        let local_id = text(object, "id");

        match [id, local_id].map(|id| id.split_once('.').map(|(_, namespace)| namespace)) {
            [None, None] => self.has_plain_ids || self.owner(local_id) != Some(""),
            [namespace, local] => namespace != local,
        }
    }

    async fn read_namespace(&mut self, migration: &Migration) {
        let mut identities = Identities::default();

        for (directory, objects) in [
            (ENTITIES, &mut identities.entities),
            (GROUPS, &mut identities.groups),
        ] {
            let result = self.read_directory(migration, directory, objects).await;
            identities.error = result.err().or(identities.error);
        }

        self.copied
            .insert(migration.source.namespace.clone(), identities);
    }

    /// Adds the readable objects. A failure is reported, which withholds the namespace's logins.
    async fn read_directory(
        &mut self,
        migration: &Migration,
        directory: &str,
        objects: &mut HashMap<String, Fields>,
    ) -> Result<()> {
        let source = &migration.source;
        let listing = source.list(directory).await;
        migration.report_failure(directory, &listing);
        let ids = listing?;

        let results = RefCell::new(Vec::new());
        let read = async |id: &String| {
            let path = format!("{directory}{id}");
            let result = Server::Source(source).read(&path).await;
            migration.report_failure(&path, &result);
            results.borrow_mut().push((id.clone(), result));
        };
        migration.for_each("Reading memberships", &ids, read).await;

        let mut outcome = Ok(());
        for (id, result) in results.into_inner() {
            self.owners.insert(id.clone(), source.namespace.clone());
            match result {
                Ok(fields) => objects.extend(fields.map(|fields| (id, fields))),
                Err(error) => outcome = Err(error),
            }
        }
        outcome
    }

    /// Lists the groups of every namespace that the token can reach.
    async fn search(&mut self, top: &Source) {
        let starts = ancestors(&top.namespace).chain([top.namespace.as_str()]);
        let mut pending: Vec<String> = starts.map(str::to_owned).collect();
        let mut visited = HashSet::new();
        let mut is_complete = true;

        while visited.len() < SEARCHED_NAMESPACES_MAX
            && let Some(namespace) = pending.pop()
        {
            if !visited.insert(namespace.clone()) {
                continue;
            }

            match self.list_groups(top, &namespace).await {
                Ok(names) => pending.extend(names.iter().map(|name| format!("{namespace}{name}"))),
                Err(error) if error.is_fatal => return,
                Err(_) => is_complete = false,
            }
        }

        self.has_all_groups = is_complete && pending.is_empty();
    }

    /// Records the IDs of a namespace's groups. Returns the names of its children.
    async fn list_groups(&mut self, top: &Source, namespace: &str) -> Result<Vec<String>> {
        let source = top.in_namespace(namespace)?;

        for id in source.list(GROUPS).await? {
            self.owners.entry(id).or_insert(namespace.to_owned());
        }
        source.children().await
    }

    /// Reads these groups, and those that contain them. An unreadable one stays unknown.
    async fn read_outside(&mut self, top: &Source, mut pending: Vec<String>) {
        let mut visited = HashSet::new();

        while let Some(id) = pending.pop() {
            if visited.insert(id.clone())
                && let Some(namespace) = self.owner(&id)
                && !self.copied.contains_key(namespace)
                && let Ok(source) = top.in_namespace(namespace)
                && let Ok(group) = source.fields(&format!("{GROUPS}{id}")).await
            {
                pending.extend(self.parents(&group).into_iter().map(str::to_owned));
                self.outside.insert(id, group);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_deleted_member_of_the_same_namespace_is_not_foreign() {
        for (id, local_id, namespace, has_plain_ids, expected) in [
            ("1", "2", "", false, false),
            ("1", "2", "", true, true),
            ("1", "2", "shop/", false, true),
            ("1.shop", "2.shop", "shop/", false, false),
            ("1.shop", "2", "", false, true),
            ("1", "2.shop", "shop/", false, true),
            ("1.bank", "2.shop", "shop/", false, true),
        ] {
            let catalog = Catalog {
                owners: [(local_id.to_owned(), namespace.to_owned())].into(),
                has_plain_ids,
                ..Catalog::default()
            };
            let object = Fields::from_iter([("id".to_owned(), local_id.into())]);

            let found = catalog.may_be_foreign(id, &object);
            assert_eq!(found, expected, "{id}, {local_id}");
        }
    }
}
