//! Derives the policies of a login from its role, its entity and its groups.

use std::collections::BTreeSet;

use tenure_core::policy::{self, Identity};

use crate::{
    Directory, Profile,
    response::{Fields, flag, strings, text},
};

/// The fields in which roles, users and mappings list their policies.
const POLICY_FIELDS: [&str; 4] = ["token_policies", "policies", "allowed_policies", "value"];

/// The part of a token that comes from its entity and groups.
#[derive(Default)]
pub struct Subject<'a> {
    /// The entity and all its groups, each with its key.
    pub holders: Vec<(&'a str, &'a Profile)>,
    /// The keys of the groups that only restrict, because they are reached only through a retired one.
    pub restricting: BTreeSet<&'a str>,
    /// The values for policy templates.
    pub identity: Identity,
}

impl Subject<'_> {
    /// Returns the policies that the entity and its groups grant. A name can repeat.
    pub fn policies(&self) -> impl Iterator<Item = &String> {
        self.holders
            .iter()
            .filter(|(key, _)| !self.restricting.contains(key))
            .flat_map(|(_, holder)| &holder.policies)
    }
}

impl Directory {
    /// Returns the subject of an entity with its current groups.
    pub fn subject(&self, entity: &str) -> Subject<'_> {
        self.subject_with_groups(Some(entity), self.parents(entity).map(String::as_str))
    }

    /// Returns the subject of a direct member of exactly these groups. A missing entity adds nothing.
    pub fn subject_with_groups<'a>(
        &'a self,
        entity: Option<&str>,
        direct: impl IntoIterator<Item = &'a str>,
    ) -> Subject<'a> {
        let mut subject = Subject::default();
        if let Some((key, entity)) = entity.and_then(|key| self.entities.get_key_value(key)) {
            subject.identity = entity_identity(&entity.profile);
            subject.holders.push((key, &entity.profile));
        }

        // Equal memberships must give equal identities.
        let direct = Vec::from_iter(direct);
        let mut groups = self.effective_groups(direct.iter().copied());
        groups.sort_unstable_by_key(|(key, _)| *key);

        if groups.iter().any(|(_, group)| group.is_retired) {
            let is_active = |key: &&str| self.groups().get(*key).is_some_and(|one| !one.is_retired);
            let granting = self.with_ancestors(direct.into_iter().filter(is_active));

            let keys = groups.iter().map(|(key, _)| *key);
            subject.restricting = keys.filter(|key| !granting.contains(key)).collect();
        }

        for (key, group) in groups {
            subject.holders.push((key, &group.profile));
            subject.identity.groups.push(policy::Group {
                id: group.profile.id.clone(),
                name: group.profile.name.clone(),
                metadata: group.profile.metadata.clone(),
            });
        }

        subject
    }
}

fn entity_identity(entity: &Profile) -> Identity {
    let aliases = entity.aliases.iter();

    Identity {
        id: entity.id.clone(),
        name: entity.name.clone(),
        metadata: entity.metadata.clone(),
        aliases: aliases
            .map(|alias| (alias.accessor.clone(), alias.details.clone()))
            .collect(),
        groups: Vec::new(),
    }
}

/// Returns the name under which a server stores a policy. Unlike `PolicyName::parse`, it accepts
/// the names that only Vault allows.
pub fn policy_name(name: &str) -> String {
    name.trim().to_lowercase()
}

/// Returns the token policies of a login whose role lists these.
pub fn login_policies(
    listed: impl IntoIterator<Item = impl AsRef<str>>,
    no_default_policy: bool,
) -> BTreeSet<String> {
    listed
        .into_iter()
        .map(|name| policy_name(name.as_ref()))
        .filter(|name| !name.is_empty())
        .chain((!no_default_policy).then(|| "default".to_owned()))
        .collect()
}

/// Returns the [`login_policies`] for the read response of a role, a user or a mapping.
pub fn role_policies(role: &Fields) -> BTreeSet<String> {
    let listed = POLICY_FIELDS
        .into_iter()
        .flat_map(|field| strings(role, field))
        .chain(text(role, "value").split(','));

    login_policies(listed, flag(role, "token_no_default_policy"))
}
