//! Reads a cluster's configuration. It reads no secret, and writes nothing.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};
use tenure_backends::MountKind;
use tenure_core::{
    policy::DEFAULT_POLICY_TEXT,
    types::{Path, PolicyName},
};

use super::{
    api::{Api, concurrently, key_info},
    bars::StoredBar,
    cluster::{BoxFuture, Method},
    mfa::read_methods,
    namespaces::{Tree, explain_denial, verify_selection},
    tokens::ExistingTokens,
};
use crate::{
    error::{Error, Result},
    model::{
        address::{Address, affects_access, join},
        issuer,
        name_routes::AuthMount,
        names::Names,
        namespace,
        object::Objects,
        schema::{self, Kind, Mounts, Type},
        stored::{Stored, id},
        system,
        value::{strings, text},
    },
};

/// The configuration of one namespace.
#[derive(Default)]
pub(crate) struct Snapshot {
    /// The path from the root, which is empty or ends in a slash.
    pub namespace: String,
    /// The objects, by the key of their address.
    pub objects: BTreeMap<String, Stored>,
    pub mounts: Mounts,
    pub names: Names,
    /// The requests that the caller's policies denied.
    pub denied: Vec<Error>,
    /// The objects that files cannot describe.
    pub skipped: Vec<String>,
    /// The keys of those that hold data at the address of a resource.
    pub occupied: BTreeSet<String>,
    /// The reasons for which objects that decide on access may be missing.
    pub access_gaps: Vec<String>,
    /// The paths at which such objects were listed.
    pub access_lists: Vec<String>,
    /// The entities and groups that files cannot name, and their aliases.
    pub unmanaged: Vec<Stored>,
    /// Empty unless they were read separately.
    pub tokens: ExistingTokens,
    pub bars: Vec<StoredBar>,
    /// Whether the cluster does not yet confine tokens, bar logins or retire groups.
    pub predates_version_10: bool,
    /// The error of a denied read of a role ID, if there was one.
    pub role_id_denial: Option<String>,
    /// The reason for which login MFA could not be read.
    pub unknown_mfa: Option<String>,
    /// Whether an ancestor has an MFA method, in which this namespace's entities can enroll.
    pub inherits_mfa: bool,
    /// Whether the namespace has children.
    pub has_namespaces: bool,
    /// Empty unless they were read separately.
    pub descendants: Tree,
    /// The auth methods of those descendants in which they could be read.
    pub descendant_logins: BTreeMap<String, Vec<AuthMount>>,
}

impl Snapshot {
    /// Returns the configuration of a cluster that was just initialized.
    pub fn for_new_cluster() -> Self {
        let mut snapshot = Self::default();
        snapshot.add_all(vec![
            (Address::for_mount("auth/token"), json!({ "config": {} })),
            (
                Address::policy("default"),
                json!({ "policy": DEFAULT_POLICY_TEXT }),
            ),
        ]);
        snapshot
    }

    /// Reads only the mounts.
    pub async fn read_mounts(api: Api<'_>) -> Result<Self> {
        let mut snapshot = Self::read_visible_mounts(api).await?;
        if snapshot.denied.is_empty() {
            verify_selection(api).await?;
            Ok(snapshot)
        } else {
            Err(explain_denial(api, snapshot.denied.swap_remove(0)).await)
        }
    }

    /// Like [`Self::read_mounts`], but only records a denial.
    pub async fn read_visible_mounts(api: Api<'_>) -> Result<Self> {
        let mut snapshot = Self {
            namespace: api.namespace().to_owned(),
            ..Self::default()
        };
        let mut found = Vec::new();
        for (table, prefix) in [("sys/mounts", ""), ("sys/auth", "auth")] {
            let reply = match api.send(Method::Get, table, String::new()).await {
                Err(error) if error.status == Some(403) => {
                    snapshot.access_gaps.push(error.to_string());
                    snapshot.denied.push(error);
                    continue;
                }
                reply => reply?,
            };
            snapshot.has_namespaces |= reply.has_namespaces;

            let Value::Object(mounts) = reply.data else {
                return Err(Error::new(format!(
                    "failed to read {table}: unexpected response"
                )));
            };

            for (path, data) in mounts {
                let path = join(prefix, path.trim_end_matches('/'));
                if !["sys", "identity", "cubbyhole"].contains(&path.as_str()) {
                    found.push((Address::for_mount(&path), data));
                }
            }
        }

        snapshot.add_all(found);
        for mount in snapshot.objects.values() {
            snapshot.mounts.add(&mount.address, &mount.values);
            if mount.address.r#type.can_delete
                && schema::backend(&mount.address, &mount.values).is_none()
            {
                let mount = &mount.address;
                snapshot
                    .skipped
                    .push(format!("the contents of {mount}, whose type is unknown"));
                snapshot.access_gaps.extend(
                    affects_access(mount).then(|| format!("the type of {mount} is unknown")),
                );
            }
        }

        Ok(snapshot)
    }

    /// Reads everything but the mounts and MFA. Access to the `declared` objects is required.
    pub async fn read_objects(&mut self, api: Api<'_>, declared: &Objects) -> Result<()> {
        let mut addresses = self.list_all(api, declared).await?;
        let mut invalid = Vec::new();
        addresses.retain(|_, address| {
            let is_valid = Path::parse_logical(&address.path()).is_ok();
            if !is_valid {
                self.skipped
                    .push(format!("{address}, whose name is not a valid path"));
                invalid.push(address.clone());
            }
            is_valid
        });

        let mut reads: Vec<BoxFuture<'_, _>> = Vec::new();
        for address in addresses.values() {
            reads.push(Box::pin(fetch(api, address, &self.mounts)));
        }
        let results = concurrently(reads).await?;

        let mut found = Vec::new();
        for ((key, address), result) in addresses.into_iter().zip(results) {
            match result {
                Ok(data) => found.extend(data.map(|data| (address, data))),
                Err(error) if declared.contains_key(&key) => return Err(error),
                Err(error) => {
                    self.add_gap(&address, error.to_string());
                    self.denied.push(error);
                }
            }
        }

        self.read_role_ids(api, &found, declared).await?;
        self.add_all(found);
        self.read_bars(api).await?;
        self.read_by_id(api, invalid).await
    }

    pub(super) fn add_gap(&mut self, address: &Address, reason: String) {
        self.access_gaps
            .extend(affects_access(address).then_some(reason));
    }

    /// Returns the addresses at which objects may exist.
    async fn list_all(
        &mut self,
        api: Api<'_>,
        declared: &Objects,
    ) -> Result<BTreeMap<String, Address>> {
        let mut types: Vec<(&'static Type, &str)> = Vec::new();
        types.extend([&*system::POLICY, &*system::ENTITY, &*system::GROUP].map(|one| (one, "")));
        types.extend(system::RESOURCES.iter().map(|one| (one, "")));
        types.retain(|(one, _)| self.namespace.is_empty() || !one.is_root_only());

        let mounts = self.mounts.clone();
        for (mount, backend) in &mounts.0 {
            types.extend(Type::all_for(backend).map(|one| (one, mount.as_str())));
        }

        let mut lists: Vec<BoxFuture<'_, _>> = Vec::new();
        for (r#type, mount) in &types {
            lists.push(Box::pin(list(api, r#type, mount)));

            let parent = Address::new(r#type, mount, "");
            if affects_access(&parent) && r#type.resource.parent().is_some() {
                self.access_lists.push(parent.path());
            }
        }
        let results = concurrently(lists).await?;

        let mut addresses = Vec::new();
        let declared_in = |r#type: &'static Type, mount: Option<&str>| -> Vec<Address> {
            let addresses = declared.values().map(|object| &object.address);
            let addresses = addresses.filter(|address| {
                std::ptr::eq(address.r#type, r#type)
                    && mount.is_none_or(|mount| address.mount == mount)
            });
            addresses.cloned().collect()
        };

        for ((r#type, mount), result) in types.into_iter().zip(results) {
            match result {
                Ok(names) => {
                    for name in names {
                        match name {
                            Ok(name) => addresses.push(Address::new(r#type, mount, &name)),
                            Err(skipped) => self.skipped.push(skipped),
                        }
                    }
                }
                Err(error) => {
                    self.add_gap(&Address::new(r#type, mount, ""), error.to_string());
                    self.denied.push(error);
                    addresses.extend(declared_in(r#type, Some(mount)));
                }
            }
        }
        addresses.extend(declared_in(&system::SECRET, None));
        addresses.extend(declared_in(&namespace::CHILD, None));

        let mut by_key = BTreeMap::new();
        for address in addresses {
            if let Some(other) = by_key.insert(address.key(), address) {
                self.add_gap(
                    &other,
                    format!("{other} differs from another object only in case"),
                );
            }
        }

        Ok(by_key)
    }

    pub(super) fn add_all(&mut self, found: Vec<(Address, Value)>) {
        for (address, data) in &found {
            self.names.insert(address, id(address, data));
        }
        for (address, data) in found {
            let Some(stored) = Stored::new(address.clone(), data, &self.names) else {
                self.skipped.push(format!("{address}, which holds data"));
                self.occupied.insert(address.key());
                continue;
            };
            for object in stored.aliases(&self.names).into_iter().chain([stored]) {
                self.objects.insert(object.address.key(), object);
            }
        }
    }

    /// Returns whether the caller's policies denied the read of a path.
    pub fn is_denied(&self, path: &str) -> bool {
        let request = format!("read {}{path} ", self.namespace);
        let mut denied = self.denied.iter();
        denied.any(|error| error.to_string().contains(&request))
    }

    /// Fails unless the caller could read everything, which `purpose` requires.
    pub fn require_complete(&self, purpose: &str) -> Result<()> {
        let mut errors = Error::default();
        for denied in &self.denied {
            errors.add(Error::new(format!(
                "{purpose} must read all configuration: {denied}"
            )));
        }
        errors.into_result()
    }
}

/// Returns the names of a type's objects in a mount, or a description of those without a name.
async fn list(
    api: Api<'_>,
    r#type: &'static Type,
    mount: &str,
) -> Result<Vec<Result<String, String>>> {
    let Some(parent) = r#type.resource.parent() else {
        return Ok(vec![Ok(String::new())]);
    };

    let path = join(mount, parent);
    let mut names: Vec<String> = match r#type.kind {
        Kind::Issuer => return list_issuers(api, mount).await,
        Kind::Header => {
            let data = api.get(&path).await?;
            let headers = data["headers"].as_object().into_iter().flatten();
            headers.map(|(name, _)| name.clone()).collect()
        }
        _ => strings(&api.list(&path).await?["keys"])
            .map(str::to_owned)
            .collect(),
    };

    if r#type.kind == Kind::Policy {
        let built_in = [PolicyName::root(), PolicyName::response_wrapping()];
        names.retain(|name| !built_in.iter().any(|built_in| built_in.as_str() == name));
    }

    Ok(names.into_iter().map(Ok).collect())
}

/// Returns the names of a mount's issuers, or a description of those that have none.
async fn list_issuers(api: Api<'_>, mount: &str) -> Result<Vec<Result<String, String>>> {
    let listing = api.list(&format!("{mount}/issuers")).await?;
    let names = key_info(&listing).map(|(id, issuer)| match text(&issuer["issuer_name"]) {
        "" if issuer["is_default"] == true => Ok(issuer::DEFAULT.to_owned()),
        "" => Err(format!("the issuer {id} of {mount}, which has no name")),
        name => Ok(name.to_owned()),
    });
    Ok(names.collect())
}

/// Returns the data of an object's read response, or `None` if the object does not exist.
async fn fetch(api: Api<'_>, address: &Address, mounts: &Mounts) -> Result<Option<Value>> {
    let mount = &address.mount;
    let name = &address.name;
    match address.kind() {
        Kind::Mount(kind) => {
            let table = match kind {
                MountKind::Auth => "sys/auth",
                MountKind::Secrets => "sys/mounts",
            };
            Ok(api.get(table).await?.get(format!("{name}/")).cloned())
        }
        Kind::MfaMethod => Ok(read_methods(api).await?.remove(name)),
        Kind::Secret => match mounts.0.get(mount).map(|backend| backend.version) {
            None => Ok(None),
            Some(Some(2)) => {
                let metadata = api
                    .find(Method::Get, &format!("{mount}/metadata/{name}"))
                    .await?;
                Ok(metadata.filter(|metadata| metadata["current_version"] != 0))
            }
            Some(_) => {
                let (directory, name) = name.rsplit_once('/').unwrap_or(("", name));
                let listing = api.list(&join(mount, directory)).await?;
                let exists = strings(&listing["keys"]).any(|key| key == name);
                Ok(exists.then(|| json!({})))
            }
        },
        _ => match api.find(Method::Get, &address.path()).await {
            Err(error) if error.reports_absence(&address.r#type.resource) => Ok(None),
            // As in Vault, some endpoints report a missing object with another status than 404.
            Err(error) if matches!(error.status, Some(400 | 500)) && !name.is_empty() => {
                let names = list(api, address.r#type, mount).await?;
                if names
                    .iter()
                    .flatten()
                    .any(|one| one.eq_ignore_ascii_case(name))
                {
                    Err(error)
                } else {
                    Ok(None)
                }
            }
            result => result,
        },
    }
}

/// Returns the data of an object's read response, or that of its owner if it is an alias.
pub(crate) async fn fetch_holder(
    api: Api<'_>,
    address: &Address,
    mounts: &Mounts,
) -> Result<Option<Value>> {
    fetch(api, address.owner().as_ref().unwrap_or(address), mounts).await
}
