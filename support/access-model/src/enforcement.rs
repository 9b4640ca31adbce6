//! Matches logins against MFA enforcements, with the rule that the server applies.

use std::collections::BTreeSet;

use tenure_core::identity::MfaTargets;

use crate::{
    AuthMethod, Directory,
    response::{Fields, owned_strings},
};

const METHODS: &str = "mfa_method_ids";
const TYPES: &str = "auth_method_types";
const MOUNTS: &str = "auth_method_accessors";
const GROUPS: &str = "identity_group_ids";
const ENTITIES: &str = "identity_entity_ids";

/// Requires a code of one of its methods from each login that matches any of its targets. The
/// default value covers nothing.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Enforcement {
    /// The keys of the MFA methods.
    pub methods: BTreeSet<String>,
    /// The types of auth methods.
    pub types: BTreeSet<String>,
    /// The keys of auth methods.
    pub mounts: BTreeSet<String>,
    /// The keys of groups.
    pub groups: BTreeSet<String>,
    /// The keys of entities.
    pub entities: BTreeSet<String>,
}

/// The properties that all logins of a set have, as far as an enforcement can target them.
pub struct LoginScope<'a> {
    /// The key and the type of their auth method.
    mount: Option<(&'a str, &'a str)>,
    entities: Vec<&'a str>,
    groups: Vec<&'a str>,
}

impl Directory {
    /// Returns the scope of the logins that have this entity and these direct groups. `mount` is the
    /// key and the type of their auth method. A key that is not in the directory matches only itself.
    pub fn login_scope<'a>(
        &'a self,
        mount: Option<(&'a str, &'a str)>,
        entity: Option<&'a str>,
        direct: impl IntoIterator<Item = &'a str>,
    ) -> LoginScope<'a> {
        let known = entity.and_then(|key| self.entities.get(key));
        let merged = known.into_iter().flat_map(|entity| &entity.merged);

        LoginScope {
            mount,
            entities: merged.map(String::as_str).chain(entity).collect(),
            groups: self.with_ancestors(direct),
        }
    }
}

impl Enforcement {
    /// Converts the data of a read response.
    pub fn from_response(fields: &Fields) -> Self {
        Self {
            methods: owned_strings(fields, METHODS),
            types: owned_strings(fields, TYPES),
            mounts: owned_strings(fields, MOUNTS),
            groups: owned_strings(fields, GROUPS),
            entities: owned_strings(fields, ENTITIES),
        }
    }

    /// Returns the body of a write. It has every list, because an omitted list keeps its value.
    pub fn to_request(&self) -> Fields {
        [
            (METHODS, &self.methods),
            (TYPES, &self.types),
            (MOUNTS, &self.mounts),
            (GROUPS, &self.groups),
            (ENTITIES, &self.entities),
        ]
        .into_iter()
        .map(|(field, keys)| (field.to_owned(), keys.iter().cloned().collect()))
        .collect()
    }

    /// Returns whether the enforcement has any target.
    pub fn has_targets(&self) -> bool {
        self.targets_identities() || !self.mounts.is_empty() || !self.types.is_empty()
    }

    /// Returns whether the enforcement names an entity or a group.
    pub fn targets_identities(&self) -> bool {
        !self.entities.is_empty() || !self.groups.is_empty()
    }

    /// Returns whether every login in a scope needs a code.
    pub fn covers(&self, scope: &LoginScope<'_>) -> bool {
        let entities = scope.entities.iter().copied();
        let groups = scope.groups.iter().copied();

        scope
            .mount
            .is_some_and(|(key, exact_type)| self.covers_mount(key, exact_type))
            || self.targets().covers_identity(entities, groups)
    }

    /// Returns whether every login to the auth method with this key and type needs a code.
    pub fn covers_mount(&self, key: &str, exact_type: &str) -> bool {
        self.targets().covers_mount(key, exact_type)
    }

    /// Like [`Self::covers_mount`], where the keys are accessors.
    pub fn covers_method(&self, method: &AuthMethod) -> bool {
        self.covers_mount(&method.accessor, &method.exact_type)
    }

    /// Returns whether every code that satisfies this enforcement also satisfies `other`.
    pub fn implies(&self, other: &Self) -> bool {
        self.methods.is_subset(&other.methods)
    }

    /// Returns whether this enforcement implies `other`, and has all of its targets.
    pub fn is_as_strict_as(&self, other: &Self) -> bool {
        self.implies(other)
            && self.types.is_superset(&other.types)
            && self.mounts.is_superset(&other.mounts)
            && self.groups.is_superset(&other.groups)
            && self.entities.is_superset(&other.entities)
    }

    /// Returns whether an entity that is enrolled in these methods can satisfy the enforcement.
    pub fn accepts_any(&self, enrolled: &BTreeSet<String>) -> bool {
        !self.methods.is_disjoint(enrolled)
    }

    fn targets(&self) -> MfaTargets<'_, String, String> {
        MfaTargets {
            mount_accessors: &self.mounts,
            mount_types: &self.types,
            entities: &self.entities,
            groups: &self.groups,
        }
    }
}
