//! Reads the fields of API responses. A missing field, or one of another type, counts as empty.

use std::collections::BTreeMap;

use serde_json::{Map, Value};

/// The fields of a role, an entity or another object that is not a secret.
pub type Fields = Map<String, Value>;

/// Returns a string field.
pub fn text<'a>(fields: &'a Fields, name: &str) -> &'a str {
    fields.get(name).and_then(Value::as_str).unwrap_or_default()
}

/// Returns the strings in a list field.
pub fn strings<'a>(fields: &'a Fields, name: &str) -> impl Iterator<Item = &'a str> + use<'a> {
    let list = fields.get(name).and_then(Value::as_array);
    list.into_iter().flatten().filter_map(Value::as_str)
}

/// Returns an entity's aliases, or a group's alias.
pub fn aliases(owner: &Fields) -> impl Iterator<Item = &Fields> {
    let list = owner.get("aliases").and_then(Value::as_array);

    list.into_iter()
        .flatten()
        .chain(owner.get("alias"))
        .filter_map(Value::as_object)
        .filter(|alias| !text(alias, "id").is_empty())
}

pub(crate) fn flag(fields: &Fields, name: &str) -> bool {
    fields.get(name).and_then(Value::as_bool) == Some(true)
}

pub(crate) fn owned_strings<T: FromIterator<String>>(fields: &Fields, name: &str) -> T {
    strings(fields, name).map(str::to_owned).collect()
}

pub(crate) fn string_map(fields: &Fields, name: &str) -> BTreeMap<String, String> {
    let map = fields.get(name).and_then(Value::as_object);

    map.into_iter()
        .flatten()
        .filter_map(|(key, value)| Some((key.clone(), value.as_str()?.to_owned())))
        .collect()
}
