//! An object that a file declares, and the validation of its fields' names and types.

use std::collections::BTreeMap;

use serde_json::{Map, Value, json};
use tenure_backends::AliasName;
use tenure_backends::fields::{Field, FieldKind};
use tenure_core::hcl::Item;

use super::{
    acme,
    address::{Address, join},
    issuer, mfa,
    names::{auth_mount, named_in_templates, role_of_alias},
    reference::{REFERENCE_FORMS, Reference},
    schema::{Kind, Mounts},
    stored::Stored,
    system::{self, MEMBER_ENTITIES, MEMBER_GROUPS},
    value::{self, Values, names, text},
};
use crate::error::{Error, Location, Result};

/// Objects by the key of their address.
pub(crate) type Objects = BTreeMap<String, Object>;

/// What a read returns in place of a password.
pub(crate) const REDACTED: &str = "***";

/// A declared object.
#[derive(Clone)]
pub(crate) struct Object {
    pub address: Address,
    pub location: Location,
    /// The line of each field.
    lines: BTreeMap<String, u32>,
    /// The fields that are not references, as the file spells their values.
    pub written: Map<String, Value>,
    pub values: Values,
    pub secrets: BTreeMap<String, Reference>,
}

impl Object {
    /// Validates the items of a block.
    pub fn new(address: Address, location: &Location, items: &[Item]) -> Result<Self> {
        let mut object = Self {
            address,
            location: location.clone(),
            lines: BTreeMap::new(),
            written: Map::new(),
            values: Values::new(),
            secrets: BTreeMap::new(),
        };

        let mut errors = Error::default();
        for item in items {
            if let Err(problem) = object.add(item) {
                let location = location.at(item.key.at.line);
                let address = &object.address;
                let name = &item.key.text;
                let problem = problem
                    .strip_prefix(&format!("{name}: "))
                    .unwrap_or(&problem);
                errors.add(location.error(format!("{address}: {name}: {problem}")));
            }
        }
        errors.into_result()?;

        if matches!(object.address.kind(), Kind::Mount(_)) && object.address.r#type.can_delete {
            object.complete_mount();
        }
        if object.address.kind() == Kind::Issuer {
            issuer::normalize(&mut object);
        }
        if object.address.is_mfa() {
            mfa::normalize(&mut object);
        }

        object.check().map_err(|problem| object.error(&problem))?;
        Ok(object)
    }

    /// Returns a declaration of an undeclared entity, group or alias, with other values.
    pub fn for_reset(stored: &Stored, values: Values) -> Self {
        Self {
            address: stored.address.clone(),
            location: Location {
                file: "-prune".into(),
                line: None,
            },
            lines: BTreeMap::new(),
            written: values
                .iter()
                .map(|(name, value)| ((*name).to_owned(), value.clone()))
                .collect(),
            values,
            secrets: BTreeMap::new(),
        }
    }

    fn add(&mut self, item: &Item) -> Result<(), String> {
        let r#type = self.address.r#type;
        let name = item.key.text.as_str();
        let any_secret = Field::new("", FieldKind::Text, "").secret().write_only();
        let (field, name) = match r#type.field(name) {
            _ if r#type.kind == Kind::Secret => (&any_secret, name),
            Some(field) => (field, field.name),
            None => return Err(self.unknown_field(name)),
        };

        let mut rejected = r#type.resource.rejected.iter();
        if let Some((_, reason)) = rejected.find(|(rejected, _)| *rejected == name) {
            return Err((*reason).to_owned());
        }
        if let Some(line) = self.lines.insert(name.to_owned(), item.key.at.line) {
            return Err(format!("is already set on line {line}"));
        }
        if !item.labels.is_empty() {
            return Err(format!("is a field, so write {name} = …"));
        }

        let node = match field.kind {
            FieldKind::Map | FieldKind::Object | FieldKind::Text => item.node.without_block_list(),
            _ => &item.node,
        };
        let value = value::from_node(node, field.kind)?;
        if value.is_null() {
            return Ok(());
        }

        for (rejected, reason) in r#type.resource.rejected {
            let member = rejected.split_once('.').filter(|(owner, _)| *owner == name);
            if member.is_some_and(|(_, member)| value.get(member).is_some()) {
                return Err((*reason).to_owned());
            }
        }

        let is_redacted = r#type.resource.redacted.contains(&name);
        if (!field.public && field.write_only) || (is_redacted && value.is_object()) {
            self.secrets
                .insert(name.to_owned(), Reference::parse(&value)?);
            return Ok(());
        }

        if field.kind == FieldKind::Text && Reference::parse(&value).is_ok() {
            return Err("cannot be a reference, because a read would reveal the value".to_owned());
        }
        if is_redacted && text(&value).contains(REDACTED) {
            return Err(format!("is redacted; use a reference: {REFERENCE_FORMS}"));
        }

        self.set(field, value)
    }

    /// Sets a field that is not a reference.
    pub fn set(&mut self, field: &Field, mut value: Value) -> Result<(), String> {
        let r#type = self.address.r#type;
        let parsed = value::parse(field, &value)?;
        if [MEMBER_ENTITIES, MEMBER_GROUPS].contains(&field.name) {
            value = parsed.clone().unwrap_or_else(|| json!([]));
        }
        self.written.insert(field.name.to_owned(), value);
        self.values.remove(field.name);
        if r#type.readable_fields().any(|one| one.name == field.name) {
            self.values
                .extend(parsed.map(|parsed| (field.name, parsed)));
        }
        Ok(())
    }

    fn unknown_field(&self, name: &str) -> String {
        let r#type = self.address.r#type;
        let mut unsupported = r#type.unsupported.iter();
        if let Some(known) = unsupported.find(|known| known.names.contains(&name)) {
            return format!(
                "not supported: {}",
                known.rejection.unwrap_or("it would have no effect")
            );
        }
        if r#type.kind == Kind::Namespace {
            return "unknown field; the only field is custom_metadata, and a namespace's contents \
                    need their own files and a run with -namespace"
                .to_owned();
        }

        let fields: Vec<_> = r#type.fields.iter().map(|field| field.name).collect();
        format!("unknown field; the fields are: {}", fields.join(", "))
    }

    /// Gives a mount the type and options that a read returns.
    fn complete_mount(&mut self) {
        let given = self.values.get("type").map(text);
        let mut name = given.unwrap_or(&self.address.name).to_owned();

        if let Some(version @ ("1" | "2")) = name.strip_prefix("kv-v") {
            let options = self.values.entry("options").or_insert_with(|| json!({}));
            // With a conflicting version, the type stays unknown and is rejected.
            if options["version"].is_null() || options["version"] == version {
                options["version"] = version.into();
                name = "kv".to_owned();
            }
        }

        if let Some(options) = self.values.get("options") {
            self.written.insert("options".to_owned(), options.clone());
            if *options == json!({ "version": "1" }) {
                self.values.remove("options");
            }
        }

        self.written.insert("type".to_owned(), json!(name));
        self.values.insert("type", json!(name));
    }

    fn check(&self) -> Result<(), String> {
        let mut required = self
            .address
            .r#type
            .fields
            .iter()
            .filter(|field| field.required);
        if let Some(field) = required.find(|field| !self.is_given(field.name)) {
            return Err(format!("{}: this field is required", field.name));
        }
        match self.address.kind() {
            Kind::Issuer => issuer::check(self),
            Kind::Secret if self.secrets.is_empty() => Err("must have a field".to_owned()),
            _ if self.address.r#type.backend.is_some() => Ok(()),
            _ => system::check(&self.address, &self.values),
        }
    }

    pub fn is_given(&self, field: &str) -> bool {
        self.written.contains_key(field) || self.secrets.contains_key(field)
    }

    /// Returns the field that a problem of the form `field: …` names.
    pub fn field_named_in<'p>(&self, problem: &'p str) -> Option<&'p str> {
        let (name, _) = problem.split_once(": ")?;
        (self.address.r#type.field(name).is_some() || self.lines.contains_key(name)).then_some(name)
    }

    /// Returns the line of a field, or else that of the block.
    pub fn location_of(&self, field: Option<&str>) -> Location {
        let line = field.and_then(|name| self.lines.get(name));
        line.map_or_else(|| self.location.clone(), |line| self.location.at(*line))
    }

    /// Returns an error at the line of the field that `problem` starts with.
    pub fn error(&self, problem: &str) -> Error {
        let location = self.location_of(self.field_named_in(problem));
        location.error(format!("{}: {problem}", self.address))
    }

    /// Returns the path of the AppRole whose role ID is the name of this alias.
    pub fn aliased_role(&self, mounts: &Mounts) -> Option<String> {
        let mount = &self.address.mount;
        let has_role_id = self.address.kind() == Kind::EntityAlias
            && mounts.0.get(mount)?.alias_name() == Some(AliasName::RoleId);
        let role = role_of_alias(text(self.values.get("name")?)).filter(|_| has_role_id)?;
        Some(format!("{mount}/role/{role}"))
    }

    /// Returns the objects that must exist before this one, each with the field that names it.
    pub fn dependencies(&self, mounts: &Mounts) -> Vec<(&str, Address)> {
        let address = &self.address;
        let values = &self.values;
        let mut all = Vec::from_iter(address.owner().map(|owner| ("alias", owner)));

        let is_mount = matches!(address.kind(), Kind::Mount(_));
        let is_built_in =
            address.mount.starts_with("sys/") || address.mount == crate::model::schema::IDENTITY;
        if !is_mount && !address.mount.is_empty() && !is_built_in {
            all.push(("mount", Address::for_mount(&address.mount)));
        }

        type ToAddress = fn(&str) -> Address;
        let lists: &[(&str, ToAddress)] = match address.kind() {
            Kind::Group => &[
                (MEMBER_ENTITIES, Address::entity),
                (MEMBER_GROUPS, Address::group),
            ],
            Kind::GroupAlias => &[("auth", auth_mount)],
            _ => &[],
        };
        for (field, to_address) in lists {
            all.extend(names(values, field).map(|name| (*field, to_address(name))));
        }

        if address.kind() == Kind::MfaEnforcement {
            for (field, named) in mfa::named_objects(values) {
                all.push((field, named));
            }
        }

        let signer = issuer::signer(self).map(|path| (issuer::GENERATE, path.to_owned()));
        let mut paths = Vec::from_iter(signer);

        if acme::is_config(address) && values.contains_key("enabled") {
            let fallback = ("base_url", join(&address.mount, acme::CLUSTER_CONFIG));
            paths.extend((!values.contains_key("base_url")).then_some(fallback));
        }

        // A literal role ID does not keep its role from being pruned.
        let names_role = self
            .written
            .get("name")
            .and_then(|name| role_of_alias(text(name)))
            .is_some();
        let role = self.aliased_role(mounts).filter(|_| names_role);
        paths.extend(role.map(|role| ("name", role)));

        for (field, parent) in address.r#type.resource.references {
            let is_implicit =
                |name: &str| *parent == issuer::PARENT && [issuer::DEFAULT, "self"].contains(&name);
            let parent = match parent.strip_prefix('/') {
                Some(absolute) => absolute.to_owned(),
                None => join(&address.mount, parent),
            };
            let named = names(values, field).filter(|name| !is_implicit(name));
            paths.extend(named.map(|name| (*field, join(&parent, name))));
        }

        for (field, path) in paths
            .into_iter()
            .filter(|(_, path)| *path != address.path())
        {
            all.extend(
                mounts
                    .resource(&path)
                    .ok()
                    .flatten()
                    .map(|named| (field, named)),
            );
        }

        for (field, value) in values {
            all.extend(
                named_in_templates(value)
                    .into_iter()
                    .map(|named| (*field, named)),
            );
        }

        all
    }
}
