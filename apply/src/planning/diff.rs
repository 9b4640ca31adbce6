//! Compares one declared object with the cluster's, and decides which fields a write sends.

use serde_json::{Map, Value};
use tenure_backends::fields::Field;

use super::{
    rehearse::{Rehearser, Target, rehearse_issuer},
    schedule::Placement,
};
use crate::{
    error::Result,
    model::{
        address::Address,
        issuer,
        object::Object,
        reference::Reference,
        schema::Kind,
        stored::Stored,
        value::{self, Values, differs},
    },
};

/// A creation, an update or a deletion.
pub(crate) struct Change {
    pub address: Address,
    /// The declaration. `None` for a deletion.
    pub object: Option<Object>,
    /// The object in the cluster. `None` for a creation.
    pub before: Option<Stored>,
    /// The values that a read returns afterwards.
    pub after: Values,
    /// The fields to send, apart from the references.
    pub body: Map<String, Value>,
    /// The references to resolve and send.
    secret_fields: Vec<String>,
    /// The fields that earlier changes of the same plan may alter.
    pub volatile: Vec<&'static str>,
    /// Whether an update sends every write-only field.
    pub is_resent: bool,
    /// The alias of another entity, which a new alias takes over.
    pub displaced: Option<Address>,
    /// Whether the caller gains access through this change, although it is written last.
    pub has_deferred_gain: bool,
    pub placement: Placement,
}

impl Change {
    pub fn deletion(stored: &Stored) -> Self {
        let references = stored.address.r#type.resource.references.iter();
        Self {
            address: stored.address.clone(),
            object: None,
            before: Some(stored.clone()),
            after: Values::new(),
            body: Map::new(),
            secret_fields: Vec::new(),
            volatile: references.map(|(field, _)| *field).collect(),
            is_resent: false,
            displaced: None,
            has_deferred_gain: false,
            placement: Placement::default(),
        }
    }

    pub fn creation(object: &Object, rehearser: &Rehearser) -> Result<Self> {
        if object.address.kind() == Kind::Issuer {
            if !object.is_given(issuer::GENERATE) && !object.is_given(issuer::BUNDLE) {
                return Err(object.error("does not exist, so it needs generate or pem_bundle"));
            }
            rehearse_issuer(object, None)?;
        }
        Ok(Self {
            address: object.address.clone(),
            object: Some(object.clone()),
            before: None,
            after: rehearser.expected(object, Target::New)?,
            body: object.written.clone(),
            secret_fields: object.secrets.keys().cloned().collect(),
            volatile: Vec::new(),
            is_resent: false,
            displaced: None,
            has_deferred_gain: false,
            placement: Placement::default(),
        })
    }

    /// Returns the update that makes `stored` match `object`, if one is needed. With `resend`, it
    /// includes the write-only fields.
    pub fn update(
        object: &Object,
        stored: &Stored,
        resend: bool,
        rehearser: &Rehearser,
    ) -> Result<Option<Self>> {
        let r#type = object.address.r#type;
        let before = &stored.values;
        let resource = &r#type.resource;

        // Some reads report whether a secret is set.
        let resend = resend
            || resource
                .secrets
                .unwrap_or_default()
                .iter()
                .any(|(name, is_set)| {
                    object.secrets.contains_key(*name) && stored.data[is_set] == false
                });

        let is_kept = |field: &Field| {
            let name = field.name;
            object.secrets.contains_key(name)
                || (resource.computed.contains(&name) && !object.is_given(name))
                || (resource.rotated.contains(&name) && !resend && before.contains_key(name))
        };
        let changed_fields = |after: &Values| -> Vec<&'static Field> {
            r#type
                .readable_fields()
                .filter(|field| differs(field, before, after) && !is_kept(field))
                .collect()
        };

        if !resend && changed_fields(&object.values).is_empty() {
            return Ok(None);
        }

        let expected = rehearser.expected(object, Target::Unknown)?;
        let changed = changed_fields(&expected);
        if !resend && changed.is_empty() {
            return Ok(None);
        }

        let mut owned_secrets = resource.secrets.unwrap_or_default().iter();
        let lost = owned_secrets
            .find(|(name, is_set)| stored.data[is_set] == true && !object.is_given(name));
        if let (Some((name, _)), true) = (lost, resource.is_replaced && !resend) {
            return Err(object.error(&format!("{name}: is set in the cluster, and this update would clear it; add a reference, or clear it with -resend={}", object.address.flag_name())));
        }

        // A write that replaces a key sets every field again.
        let replaces_key = resend && resource.holds_key;
        let mut after = before.clone();
        let mut body = object.written.clone();
        for field in &changed {
            if !replaces_key {
                check_change(object, field, before, &expected)?;
            }

            after.remove(field.name);
            after.extend(
                expected
                    .get(field.name)
                    .map(|value| (field.name, value.clone())),
            );
            body.entry(field.name)
                .or_insert_with(|| value::get(&expected, field));
        }

        for field in &r#type.fields {
            let name = field.name;
            if (resource.fixed.contains(&name) && !replaces_key)
                || (field.write_only && !resend)
                || (resource.rotated.contains(&name) && is_kept(field))
                || (r#type.kind == Kind::Issuer && name == issuer::GENERATE)
            {
                body.remove(name);
            } else if (resource.is_replaced || replaces_key)
                && resource.computed.contains(&name)
                && is_kept(field)
            {
                body.insert(name.to_owned(), value::get(before, field));
            }
        }

        let is_sent = |secret: &&String| {
            let mut owners = resource.secrets.unwrap_or_default().iter();
            let has_new_owner = owners.any(|(name, owner)| {
                name == secret && changed.iter().any(|field| field.name == *owner)
            });
            r#type.kind != Kind::Issuer && (resend || resource.is_replaced || has_new_owner)
        };

        Ok(Some(Self {
            address: object.address.clone(),
            object: Some(object.clone()),
            before: Some(stored.clone()),
            after,
            body,
            secret_fields: object.secrets.keys().filter(is_sent).cloned().collect(),
            volatile: Vec::new(),
            is_resent: resend,
            displaced: None,
            has_deferred_gain: false,
            placement: Placement::default(),
        }))
    }

    /// Returns the references that the change sends, by field.
    pub fn secrets(&self) -> impl Iterator<Item = (&str, &Reference)> {
        self.secret_fields
            .iter()
            .filter_map(|field| Some((field.as_str(), self.object.as_ref()?.secrets.get(field)?)))
    }

    /// Returns the fields of an update whose values change.
    pub fn changed_fields(&self) -> impl Iterator<Item = &'static Field> {
        let fields = self.address.r#type.readable_fields();
        fields.filter(|field| {
            let before = self.before.as_ref();
            before.is_some_and(|before| differs(field, &before.values, &self.after))
        })
    }
}

/// Rejects a change that the server would reject or ignore.
fn check_change(object: &Object, field: &Field, before: &Values, after: &Values) -> Result<()> {
    let resource = &object.address.r#type.resource;
    let name = field.name;
    let is_downgrade = name == "options" && matches!(object.address.kind(), Kind::Mount(_));
    if resource.fixed.contains(&name)
        || (resource.one_way.contains(&name) && before.contains_key(name))
        || (is_downgrade && !after.contains_key(name))
    {
        let [old, new] =
            [before, after].map(|all| value::format_field(field, &value::get(all, field)));
        return Err(object.error(&format!(
            "{name}: cannot be changed from {old} to {new}; to replace the object, delete it first"
        )));
    }
    Ok(())
}
