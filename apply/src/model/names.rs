//! Translates between the names in files and the accessors and IDs of one cluster.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Map, Value};
use tenure_backends::MountKind;

use super::{
    address::{Address, join},
    issuer, mfa,
    schema::Kind,
    system::{MEMBER_ENTITIES, MEMBER_GROUPS},
    value::{strings, text},
};

type ToAddress = fn(&str) -> Address;

/// The template variables that contain a generated value: the text before it, the function that
/// stands for it in a file, and the object that the function's argument names.
const TEMPLATES: [(&str, &str, ToAddress); 2] = [
    ("identity.entity.aliases.", "accessor(", auth_mount),
    ("identity.groups.ids.", "id(", Address::group),
];

/// The member lists of a group: the field in a file, the field in the API, and their objects.
const MEMBERS: [(&str, &str, ToAddress); 2] = [
    (MEMBER_ENTITIES, "member_entity_ids", Address::entity),
    (MEMBER_GROUPS, "member_group_ids", Address::group),
];

/// Returns the address of the auth method that is mounted at `auth/<name>`.
pub(crate) fn auth_mount(name: &str) -> Address {
    Address::for_mount(&join("auth", name.trim_matches('/')))
}

/// Returns the name by which files refer to an AppRole's alias, whose real name is the role ID.
pub(crate) fn alias_for_role(role: &str) -> String {
    format!("role_id({})", role.to_lowercase())
}

/// Returns the role in a name from [`alias_for_role`].
pub(crate) fn role_of_alias(name: &str) -> Option<&str> {
    name.strip_prefix("role_id(")?.strip_suffix(')')
}

/// The generated identifiers of a cluster's objects.
#[derive(Clone, Default)]
pub(crate) struct Names {
    by_key: BTreeMap<String, String>,
    by_id: BTreeMap<String, Address>,
    /// For each AppRole mount, the roles of those role IDs that are known.
    pub roles: BTreeMap<String, BTreeMap<String, String>>,
    /// The accessors and IDs in login enforcements whose objects were deleted.
    pub stale: BTreeSet<String>,
}

impl Names {
    /// Records the accessor or ID of an object.
    pub fn insert(&mut self, address: &Address, id: &str) {
        let is_named = matches!(
            address.kind(),
            Kind::Mount(MountKind::Auth)
                | Kind::Entity
                | Kind::Group
                | Kind::Issuer
                | Kind::MfaMethod
        );
        if is_named && !id.is_empty() {
            self.by_key.insert(address.key(), id.to_owned());
            self.by_id.insert(id.to_owned(), address.clone());
        }
    }

    /// Names an ID that no write may use: that of a merged entity, or of an ancestor's MFA method.
    pub fn insert_read_only(&mut self, address: &Address, id: &str) {
        self.by_id.insert(id.to_owned(), address.clone());
    }

    pub fn has_id(&self, id: &str) -> bool {
        self.by_id.contains_key(id)
    }

    pub fn id(&self, address: &Address) -> Result<&str, String> {
        self.by_key
            .get(&address.key())
            .map(String::as_str)
            .ok_or_else(|| format!("{address} does not exist"))
    }

    /// Returns the accessor or ID of an object, or a stand-in if it does not exist.
    pub fn id_or_sample(&self, address: &Address) -> String {
        self.id(address)
            .map_or_else(|_| sample_id(address), str::to_owned)
    }

    /// Replaces the names in template variables with the result of [`Self::id_or_sample`].
    pub fn with_ids(&self, text: &str) -> String {
        let mut text = text.to_owned();
        fill_templates(&mut text, &mut |address| self.id_or_sample(address));
        text
    }

    /// Replaces the name of an alias with that from [`alias_for_role`], if it is a known role ID.
    pub fn name_role_id(&self, address: &Address, name: &mut Value) {
        let roles = self
            .roles
            .get(&address.mount)
            .filter(|_| address.kind() == Kind::EntityAlias);
        if let Some(role) = roles.and_then(|roles| roles.get(text(name))) {
            *name = alias_for_role(role).into();
        }
    }

    /// Returns whether the name of an alias may be a role ID, which must not be printed.
    pub fn is_role_id(&self, address: &Address, name: &Value) -> bool {
        address.kind() == Kind::EntityAlias
            && self.roles.contains_key(&address.mount)
            && role_of_alias(text(name)).is_none()
    }

    /// Returns the name for an ID, or the ID itself if it is unknown.
    pub fn name<'a>(&'a self, id: &'a str) -> &'a str {
        self.by_id.get(id).map_or(id, |address| &address.name)
    }

    /// Replaces the accessors and IDs in an object's fields with names.
    pub fn replace_ids(&self, address: &Address, data: &mut Map<String, Value>) {
        if address.kind() == Kind::Group && data.get("type").is_some_and(|kind| kind == "internal")
        {
            for (field, id_field, _) in MEMBERS {
                let ids = data.remove(id_field).unwrap_or_default();
                // The server sorts them by ID, which differs between clusters.
                let mut names: Vec<_> = strings(&ids).map(|id| self.name(id)).collect();
                names.sort_unstable();
                data.insert(field.to_owned(), names.into());
            }
        }

        if address.kind() == Kind::MfaEnforcement {
            self.add_enforcement_names(data);
        }

        for (field, parent) in address.r#type.resource.references {
            if let (Some(value), issuer::PARENT) = (data.get_mut(*field), *parent) {
                for_each_string(value, &mut |id| *id = self.name(id).to_owned());
            }
        }

        if let Some(name) = data.get_mut("name") {
            self.name_role_id(address, name);
        }
        for value in data.values_mut() {
            for_each_string(value, &mut |text| self.name_templates(text));
        }
    }

    /// Adds the lists of names to an enforcement. Stale targets match no login, so they are left
    /// out, unless the enforcement would have no target.
    fn add_enforcement_names(&self, data: &mut Map<String, Value>) {
        let has_live_target = mfa::TARGET_LISTS
            .iter()
            .map(|list| list.api_field)
            .chain([mfa::AUTH_TYPES])
            .filter_map(|field| data.get(field))
            .flat_map(strings)
            .any(|id| !self.stale.contains(id));

        for list in mfa::ID_LISTS {
            let ids = data.get(list.api_field).into_iter().flat_map(strings);
            let entries: BTreeSet<String> = ids
                .filter(|id| !has_live_target || !self.stale.contains(*id))
                .map(|id| match self.by_id.get(id) {
                    Some(address) => address.name.clone(),
                    None => mfa::entry_for_id(id),
                })
                .collect();

            data.insert(list.field.to_owned(), Value::from_iter(entries));
        }
    }

    /// Sets every list of IDs in an enforcement's request, because an omitted list keeps its value.
    fn insert_enforcement_ids(&self, body: &mut Map<String, Value>) -> Result<(), String> {
        for list in mfa::ID_LISTS {
            let entries = body.remove(list.field).unwrap_or_default();
            let ids = strings(&entries).map(|entry| {
                self.id(&(list.to_address)(entry))
                    .or_else(|problem| mfa::id_in_entry(entry).ok_or(problem))
            });

            body.insert(list.api_field.to_owned(), ids.collect::<Result<_, _>>()?);
        }

        Ok(())
    }

    /// Replaces the accessors and IDs in template variables with names.
    pub fn name_templates(&self, text: &mut String) {
        for (prefix, function, _) in TEMPLATES {
            rewrite_after(text, prefix, |rest| {
                let (id, _) = rest.split_once('.')?;
                let name = &self.by_id.get(id)?.name;
                Some((format!("{function}{name})"), id.len()))
            });
        }
    }

    /// Replaces the names in a request's fields with accessors and IDs.
    pub fn insert_ids(
        &self,
        address: &Address,
        body: &mut Map<String, Value>,
    ) -> Result<(), String> {
        for (field, id_field, member) in MEMBERS {
            if address.kind() == Kind::Group
                && let Some(names) = body.remove(field)
            {
                let ids = strings(&names).map(|name| self.id(&member(name)));
                body.insert(id_field.to_owned(), ids.collect::<Result<_, _>>()?);
            }
        }

        if address.kind() == Kind::MfaEnforcement {
            self.insert_enforcement_ids(body)?;
        }

        if address.kind() == Kind::GroupAlias {
            let mount = body.remove("auth").unwrap_or_default();
            let accessor = self.id(&auth_mount(text(&mount)))?;
            body.insert("mount_accessor".to_owned(), accessor.into());
        } else if address.kind() == Kind::EntityAlias {
            let accessor = self.id(&Address::for_mount(&address.mount))?;
            body.insert("mount_accessor".to_owned(), accessor.into());
        }
        if let Some(owner) = address.owner() {
            body.insert("canonical_id".to_owned(), self.id(&owner)?.into());
        }

        let mut result = Ok(());
        let mut id = |named: &Address| {
            self.id(named)
                .map_err(|error| result = Err(error))
                .unwrap_or_default()
                .to_owned()
        };
        for value in body.values_mut() {
            for_each_string(value, &mut |text| fill_templates(text, &mut id));
        }
        result
    }
}

/// Returns a stand-in for the accessor or ID of an object, which may not exist yet.
pub(crate) fn sample_id(address: &Address) -> String {
    let key = address.key();
    let name = key.rsplit('/').next().unwrap_or_default();
    let name = name.replace(|c: char| !c.is_ascii_alphanumeric(), "_");
    let digest = aws_lc_rs::digest::digest(&aws_lc_rs::digest::SHA256, key.as_bytes());
    format!("{name}_{}", hex::encode(&digest.as_ref()[..4]))
}

/// Replaces the names in template variables with their [`sample_id`].
pub(crate) fn with_sample_ids(text: &str) -> String {
    Names::default().with_ids(text)
}

/// Returns the objects that the template variables in a value name.
pub(crate) fn named_in_templates(value: &Value) -> Vec<Address> {
    let mut named = Vec::new();
    let mut record = |address: &Address| {
        named.push(address.clone());
        String::new()
    };
    for_each_string(&mut value.clone(), &mut |text| {
        fill_templates(text, &mut record)
    });
    named
}

fn fill_templates(text: &mut String, id: &mut dyn FnMut(&Address) -> String) {
    for (prefix, function, to_address) in TEMPLATES {
        rewrite_after(text, prefix, |rest| {
            let (name, _) = rest.strip_prefix(function)?.split_once(").")?;
            Some((id(&to_address(name)), function.len() + name.len() + 1))
        });
    }
}

/// Calls `rewrite` with the text after each occurrence of `prefix`. It returns a replacement, and
/// the number of bytes to replace.
fn rewrite_after(
    text: &mut String,
    prefix: &str,
    mut rewrite: impl FnMut(&str) -> Option<(String, usize)>,
) {
    if !text.contains(prefix) {
        return;
    }
    let mut parts = text.split(prefix);
    let mut out = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let (replacement, length) = rewrite(part).unwrap_or_default();
        out.extend([prefix, &replacement, part.get(length..).unwrap_or_default()]);
    }
    *text = out;
}

pub(crate) fn for_each_string(value: &mut Value, visit: &mut dyn FnMut(&mut String)) {
    match value {
        Value::String(text) => visit(text),
        Value::Array(items) => items
            .iter_mut()
            .for_each(|item| for_each_string(item, visit)),
        Value::Object(entries) => {
            entries
                .values_mut()
                .for_each(|entry| for_each_string(entry, visit));
        }
        _ => {}
    }
}
