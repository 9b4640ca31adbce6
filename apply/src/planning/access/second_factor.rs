//! Tells for each row of a review whether its logins need a one-time code. A row is marked as
//! protected only if every way to log in is.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Serialize, Serializer};

use super::{
    engine::Engine,
    methods::reports_groups,
    mfa::Coverage,
    principals::{Principal, Role},
    query::Holder,
    token::Token,
};
use crate::{error::printable, model::address::TOKEN_METHOD};

/// Whether logins need a one-time code.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum CodeRequired {
    /// All of them do.
    Yes,
    /// It depends on the auth method, the person, or the groups that a login reports.
    Some,
    /// None of them does.
    No,
    /// The enforcements or their targets could not all be read.
    Unknown,
}

impl CodeRequired {
    /// Returns the name that reports use.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Yes => "yes",
            Self::Some => "some",
            Self::No => "no",
            Self::Unknown => "unknown",
        }
    }
}

impl Serialize for CodeRequired {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.as_str())
    }
}

/// The second factor of the logins that one row stands for.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct SecondFactor {
    /// Whether they need a code.
    pub required: CodeRequired,
    /// The enforcements that apply to any of them.
    pub enforcements: BTreeSet<String>,
    /// The auth methods at which one of them may need no code.
    pub unenforced_at: BTreeSet<String>,
}

/// The enforcements that a namespace inherits from its ancestors.
#[derive(Default)]
pub(crate) struct InheritedMfa {
    /// The types of auth methods, each with the path of an enforcement on it, such as `/shop/staff`.
    pub types: Vec<(String, String)>,
    /// The reason for which an ancestor's enforcements could not be read.
    pub unknown: Option<String>,
    /// The same, except for the namespaces above the caller's token, which no policy can let it read.
    pub gap: Option<String>,
}

/// Evaluates a namespace's enforcements for its principals.
pub(super) struct SecondFactors<'e> {
    engine: &'e Engine<'e>,
    coverage: Coverage<'e>,
    inherited: &'e InheritedMfa,
    /// The enforcements on some of the entities, or some of the external groups, of an auth method.
    partial: BTreeMap<(Role, String), BTreeSet<String>>,
    /// The logins of each group's members and external subgroups, by group key.
    groups: BTreeMap<String, Logins>,
}

/// The enforcements on a set of logins, and the auth methods that lack one.
#[derive(Clone, Default)]
struct Logins {
    enforcements: BTreeSet<String>,
    unenforced_at: BTreeSet<String>,
}

impl<'e> SecondFactors<'e> {
    /// `holders` has the token of each principal.
    pub fn new(
        engine: &'e Engine<'e>,
        inherited: &'e InheritedMfa,
        principals: &[Principal],
        holders: &[Holder],
    ) -> Self {
        let world = &engine.before;
        let mut factors = Self {
            engine,
            coverage: Coverage::new(world),
            inherited,
            partial: BTreeMap::new(),
            groups: BTreeMap::new(),
        };
        let members = principals
            .iter()
            .zip(holders)
            .filter(|(one, _)| matches!(one.role, Role::Entity | Role::Group));

        for (member, holder) in members.clone() {
            for mount in member.mounts() {
                let names = factors.enforcements(Some(mount), &holder.token);
                factors
                    .partial
                    .entry((member.role, mount.clone()))
                    .or_default()
                    .extend(names);
            }
        }

        for (member, holder) in members {
            let logins = factors.logins(member, &holder.token);
            let key = member.address.key();
            let own = (member.role == Role::Group).then_some(&key);

            for group in world.with_ancestors(world.parents(&key).chain(own)) {
                let all = factors.groups.entry(group.address.key()).or_default();
                all.enforcements.extend(logins.enforcements.iter().cloned());
                all.unenforced_at
                    .extend(logins.unenforced_at.iter().cloned());
            }
        }

        factors
    }

    /// Returns the reason for which some enforcements within the caller's reach could not be read.
    pub fn gap(&self) -> Option<&String> {
        self.engine
            .snapshot
            .unknown_mfa
            .as_ref()
            .or(self.inherited.gap.as_ref())
    }

    /// Returns the reason for which an ancestor's enforcements could not be read.
    pub fn unknown_ancestor(&self) -> Option<&String> {
        self.inherited.unknown.as_ref()
    }

    /// Describes the logins of `principal` that lead to `token`, which may have other parts too.
    pub fn describe(&self, principal: &Principal, token: &Token) -> SecondFactor {
        let snapshot = self.engine.snapshot;
        let mut logins = match self.groups.get(&principal.address.key()) {
            Some(members) => members.clone(),
            None => self.logins(principal, token),
        };
        if logins.unenforced_at.is_empty() {
            // An entity or a group may have no login yet.
            logins.enforcements.extend(self.enforcements(None, token));
        }

        let is_enforced = !logins.enforcements.is_empty();
        let may_inherit_more =
            self.inherited.unknown.is_some() && !(is_enforced && logins.unenforced_at.is_empty());
        let required = if may_inherit_more
            || snapshot.unknown_mfa.is_some()
            || !snapshot.access_gaps.is_empty()
        {
            logins.unenforced_at.clear();
            CodeRequired::Unknown
        } else if !is_enforced {
            CodeRequired::No
        } else if logins.unenforced_at.is_empty() {
            CodeRequired::Yes
        } else {
            CodeRequired::Some
        };

        SecondFactor {
            required,
            enforcements: logins.enforcements,
            unenforced_at: logins.unenforced_at,
        }
    }

    fn logins(&self, principal: &Principal, token: &Token) -> Logins {
        let mut logins = Logins::default();

        for mount in principal.mounts() {
            let certain = self.enforcements(Some(mount), token);
            if !certain.is_empty() {
                logins.enforcements.extend(certain);
                continue;
            }

            logins.unenforced_at.insert(printable(mount));
            for (role, is_open) in [
                (Role::Entity, token.identity.aliases.is_empty()),
                (Role::Group, reports_groups(&self.engine.before, mount)),
            ] {
                if is_open && let Some(names) = self.partial.get(&(role, mount.clone())) {
                    logins.enforcements.extend(names.iter().cloned());
                }
            }
        }

        logins
    }

    fn enforcements(&self, mount: Option<&str>, token: &Token) -> Vec<String> {
        let mut required = self.coverage.required(mount, token);

        if let Some(mount) = mount.filter(|mount| *mount != TOKEN_METHOD) {
            let method = self.engine.before.method_type(mount);
            let inherited = self
                .inherited
                .types
                .iter()
                .filter(|(enforced, _)| enforced == method);
            required.extend(inherited.map(|(_, name)| name.as_str()));
        }

        required.into_iter().map(printable).collect()
    }
}
