//! Reads MFA methods and login enforcements: all of them, or none.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use super::{
    api::{Api, concurrently, key_info},
    cluster::{BoxFuture, Method},
    snapshot::Snapshot,
};
use crate::{
    error::{Error, Result},
    model::{
        address::{Address, join},
        mfa::{self, ENFORCEMENTS_PATH, IdList, METHODS_PATH},
        object::Objects,
        schema::Kind,
        value::{strings, text},
    },
};

/// Objects, each with the data of its read response.
type Found = Vec<(Address, Value)>;

impl Snapshot {
    /// Reads login MFA, after all other objects. Returns the reason if it cannot be read, which is
    /// an error only if an MFA object is `declared`.
    pub async fn read_mfa(&mut self, api: Api<'_>, declared: &Objects) -> Result<Option<String>> {
        self.require_enrollments()?;

        let first = declared.values().find(|object| object.address.is_mfa());
        let mut found = match (read_all(api).await, first) {
            (Ok(found), _) => found,
            (Err(error), _) if !matches!(error.status, Some(403..=405 | 501)) => return Err(error),
            (Err(error), None) => {
                self.unknown_mfa = Some(error.to_string());
                return Ok(self.unknown_mfa.clone());
            }
            (Err(error), Some(object)) => {
                return Err(object.error(&format!("failed to read login MFA: {error}")));
            }
        };

        if first.is_some() {
            self.access_lists
                .extend([METHODS_PATH, ENFORCEMENTS_PATH].map(str::to_owned));
        }

        self.remove_inherited_methods(&mut found);
        self.name_merged_entities(&found);
        self.find_stale_targets(api, &found).await?;
        self.add_all(found);
        Ok(None)
    }

    /// Fails if an entity lacks its list of methods, which must not be taken for an empty one.
    fn require_enrollments(&self) -> Result<()> {
        let stored = self.objects.values().chain(&self.unmanaged);
        let mut entities = stored.filter(|one| one.address.kind() == Kind::Entity);

        match entities.find(|entity| entity.data.get("mfa_method_ids").is_none()) {
            Some(entity) => Err(Error::new(format!(
                "failed to read {}: the response has no mfa_method_ids",
                entity.address
            ))),
            None => Ok(()),
        }
    }

    /// An ancestor's method is listed too, but is not this namespace's to export or prune.
    fn remove_inherited_methods(&mut self, found: &mut Found) {
        found.retain(|(address, data)| {
            let is_own = text(&data["namespace_path"]) == self.namespace;
            if !is_own {
                self.names.insert_read_only(address, text(&data["id"]));
                self.inherits_mfa = true;
            }
            is_own
        });
    }

    /// An ID that was merged into another entity targets that entity.
    fn name_merged_entities(&mut self, found: &Found) {
        let unknown = self.unknown_ids(found, mfa::ENTITIES);

        for entity in self.objects.values() {
            for id in strings(&entity.data["merged_entity_ids"]).filter(|id| unknown.contains(id)) {
                self.names.insert_read_only(&entity.address, id);
            }
        }
    }

    /// Records the targets that are certain to be deleted, rather than hidden from the caller.
    async fn find_stale_targets(&mut self, api: Api<'_>, found: &Found) -> Result<()> {
        let accessors = self.unknown_ids(found, mfa::MOUNTS);
        self.names
            .stale
            .extend(accessors.into_iter().map(str::to_owned));

        // An ID may have been merged into an entity that was not read.
        if !self.access_gaps.is_empty() {
            return Ok(());
        }

        let merged: BTreeSet<&str> = self
            .unmanaged
            .iter()
            .flat_map(|entity| strings(&entity.data["merged_entity_ids"]))
            .collect();

        let mut reads: Vec<BoxFuture<'_, Result<Option<String>>>> = Vec::new();
        for (list, parent) in [
            (mfa::ENTITIES, "identity/entity/id"),
            (mfa::GROUPS, "identity/group/id"),
        ] {
            for id in &self.unknown_ids(found, list) - &merged {
                reads.push(Box::pin(async move {
                    let data = api.find(Method::Get, &join(parent, id)).await?;
                    Ok(data.is_none().then(|| id.to_owned()))
                }));
            }
        }

        let missing = concurrently(reads).await?;
        self.names
            .stale
            .extend(missing.into_iter().flatten().flatten());
        Ok(())
    }

    fn unknown_ids<'f>(&self, found: &'f Found, list: IdList) -> BTreeSet<&'f str> {
        found
            .iter()
            .flat_map(|(_, data)| strings(&data[list.api_field]))
            .filter(|id| !self.names.has_id(id))
            .collect()
    }
}

async fn read_all(api: Api<'_>) -> Result<Found> {
    let listing = list(api, ENFORCEMENTS_PATH).await?;

    let mut reads: Vec<BoxFuture<'_, Result<_>>> = Vec::new();
    for name in strings(&listing["keys"]) {
        let address = Address::mfa_enforcement(name);
        reads.push(Box::pin(async move {
            let data = api.find(Method::Get, &address.path()).await?;
            Ok(data.map(|data| (address, data)))
        }));
    }

    let mut found = Found::new();
    for enforcement in concurrently(reads).await? {
        found.extend(enforcement?);
    }

    for (label, data) in read_methods(api).await? {
        found.push((Address::mfa_method(&label), data));
    }

    Ok(found)
}

/// Returns the data of each method, by its label. The API cannot read a method by name. The label
/// of an ancestor's method has its path, such as `/shop/phone`.
pub(super) async fn read_methods(api: Api<'_>) -> Result<BTreeMap<String, Value>> {
    let listing = list(api, METHODS_PATH).await?;

    let mut methods = BTreeMap::new();
    for (id, data) in key_info(&listing) {
        let mut address = mfa::method_address(data);
        let owner = text(&data["namespace_path"]);
        if owner != api.namespace() {
            address.name = format!("/{owner}{}", address.name);
        }

        if methods.insert(address.name.clone(), data.clone()).is_some() {
            return Err(Error::new(format!(
                "{address} matches two methods; set another method_name at {METHODS_PATH}/{id}"
            )));
        }
    }

    Ok(methods)
}

/// Like [`Api::list`], but fails if the server does not have the path. Both that and an empty list
/// are a 404, but an empty list has no message.
async fn list(api: Api<'_>, path: &str) -> Result<Value> {
    let is_empty = |error: &Error| error.status == Some(404) && !error.has_server_message;

    match api.send(Method::List, path, String::new()).await {
        Err(error) if is_empty(&error) => Ok(Value::Null),
        reply => Ok(reply?.data),
    }
}
