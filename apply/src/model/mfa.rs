//! The types of login MFA: TOTP methods and login enforcements. Enrolled secrets are not
//! configuration.

use std::sync::LazyLock;

use serde_json::Value;
use tenure_backends::{
    MountKind, check_mount,
    fields::{
        Field,
        FieldKind::{Choice, Duration, Number, StringList, Text},
    },
    limits::{MFA_ENFORCEMENT_METHODS_MAX, MFA_NAME_BYTES_MAX},
    resource::Resource,
};
use tenure_core::types::Path;

use super::{
    address::Address,
    names::{auth_mount, for_each_string},
    object::Object,
    schema::{Kind, Type},
    system::{field, name_list, new_type},
    value::{self, Values, names, text},
};

pub(crate) const METHODS_PATH: &str = "identity/mfa/method/totp";
pub(crate) const ENFORCEMENTS_PATH: &str = "identity/mfa/login-enforcement";
pub(crate) const AUTH_TYPES: &str = "auth_method_types";
pub(crate) const ATTEMPTS: &str = "max_validation_attempts";

/// A list of an enforcement that has names in a file, and accessors or IDs in the API.
#[derive(Clone, Copy)]
pub(crate) struct IdList {
    pub field: &'static str,
    pub api_field: &'static str,
    pub to_address: fn(&str) -> Address,
}

pub(crate) const METHODS: IdList = IdList {
    field: "mfa_methods",
    api_field: "mfa_method_ids",
    to_address: Address::mfa_method,
};
pub(crate) const MOUNTS: IdList = IdList {
    field: "auth_methods",
    api_field: "auth_method_accessors",
    to_address: auth_mount,
};
pub(crate) const GROUPS: IdList = IdList {
    field: "groups",
    api_field: "identity_group_ids",
    to_address: Address::group,
};
pub(crate) const ENTITIES: IdList = IdList {
    field: "entities",
    api_field: "identity_entity_ids",
    to_address: Address::entity,
};

pub(crate) const ID_LISTS: [IdList; 4] = [METHODS, MOUNTS, GROUPS, ENTITIES];
pub(crate) const TARGET_LISTS: [IdList; 3] = [MOUNTS, GROUPS, ENTITIES];
const TARGET_FIELDS: [&str; 4] = [MOUNTS.field, AUTH_TYPES, GROUPS.field, ENTITIES.field];

pub(crate) static METHOD: LazyLock<Type> = LazyLock::new(|| {
    let fields: &[Field] = &[
        field("issuer", Text).required(),
        field("period", Duration).default("30"),
        field("key_size", Number).default("20"),
        field("qr_size", Number).default("200"),
        field("algorithm", Choice(&["SHA1", "SHA256", "SHA512"])).default(r#""SHA1""#),
        field("digits", Number).default("6"),
        field("skew", Number).default("1"),
        field(ATTEMPTS, Number).default("5"),
    ];
    let resource = Resource {
        holds_key: true,
        ..Resource::replaced("identity/mfa/method/totp/{name}")
    };

    new_type(Kind::MfaMethod, resource, &[fields])
});

pub(crate) static ENFORCEMENT: LazyLock<Type> = LazyLock::new(|| {
    let fields = [
        field(METHODS.field, StringList).required(),
        field(MOUNTS.field, StringList),
        field(AUTH_TYPES, StringList),
        name_list(GROUPS.field),
        name_list(ENTITIES.field),
    ]
    .map(Field::each_entry_restricts);
    let resource = Resource {
        on_create: Some("the logins that it covers fail until their entities are enrolled"),
        ..Resource::new("identity/mfa/login-enforcement/{name}")
    };

    new_type(Kind::MfaEnforcement, resource, &[&fields])
});

/// Returns the address of the method in a read response. If its name cannot be a label, the label
/// derives from its ID, and is a valid name in another cluster.
pub(crate) fn method_address(data: &Value) -> Address {
    let name = text(&data["name"]);
    if Path::parse_logical(name).is_ok() && name.trim().trim_matches('/') == name {
        Address::mfa_method(name)
    } else {
        Address::mfa_method(&format!("unnamed-{}", text(&data["id"])))
    }
}

/// Returns the list entry for an accessor or ID whose object has no known name.
pub(crate) fn entry_for_id(id: &str) -> String {
    format!("id({id})")
}

/// Returns the accessor or ID in an entry from [`entry_for_id`].
pub(crate) fn id_in_entry(entry: &str) -> Option<&str> {
    entry.strip_prefix("id(")?.strip_suffix(')')
}

/// Returns the objects that an enforcement names, each with its field.
pub(crate) fn named_objects(values: &Values) -> impl Iterator<Item = (&'static str, Address)> {
    ID_LISTS.into_iter().flat_map(move |list| {
        names(values, list.field)
            .filter(|entry| id_in_entry(entry).is_none())
            .map(move |name| (list.field, (list.to_address)(name)))
    })
}

/// Returns the entries of an enforcement that are accessors or IDs, each with its field.
pub(crate) fn id_entries(values: &Values) -> impl Iterator<Item = (&'static str, &str)> {
    ID_LISTS.into_iter().flat_map(move |list| {
        names(values, list.field)
            .filter(|entry| id_in_entry(entry).is_some())
            .map(move |entry| (list.field, entry))
    })
}

/// Gives the values of a method or an enforcement the form that a read returns.
pub(crate) fn normalize(object: &mut Object) {
    // Zero selects the default.
    object
        .values
        .retain(|name, value| *name != ATTEMPTS || *value != 0);

    if let Some(paths) = object.values.get_mut(MOUNTS.field) {
        for_each_string(paths, &mut |path| *path = path.trim_matches('/').to_owned());
    }

    for field in &object.address.r#type.fields {
        if let Some(written) = object.written.get_mut(field.name) {
            *written = value::get(&object.values, field);
        }
    }
}

/// Returns why the server would reject an enforcement, as `field: problem`.
pub(crate) fn check_enforcement(name: &str, values: &Values) -> Result<(), String> {
    if name.contains('/') || name.len() > MFA_NAME_BYTES_MAX {
        return Err(format!(
            "the name must have no slash, and at most {MFA_NAME_BYTES_MAX} bytes"
        ));
    }

    if names(values, METHODS.field).count() > MFA_ENFORCEMENT_METHODS_MAX {
        return Err(format!(
            "{}: must have at most {MFA_ENFORCEMENT_METHODS_MAX} entries",
            METHODS.field
        ));
    }

    if !TARGET_FIELDS.iter().any(|field| values.contains_key(field)) {
        return Err(format!(
            "needs a target; set one of {}",
            TARGET_FIELDS.join(", ")
        ));
    }

    for field in [MOUNTS.field, AUTH_TYPES] {
        if names(values, field).any(|name| name == "token") {
            return Err(format!("{field}: the token auth method has no login"));
        }
    }

    for name in names(values, AUTH_TYPES) {
        check_mount(MountKind::Auth, name, &Default::default())
            .map_err(|error| format!("{AUTH_TYPES}: {name:?}: {error}"))?;
    }

    Ok(())
}
