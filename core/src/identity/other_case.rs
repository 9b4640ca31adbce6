//! Keeps a first login from avoiding an MFA enforcement by spelling a name in another case.
//!
//! Aliases are indexed by a hash of their exact name, so no lookup finds the other spellings. Only
//! those of enforced entities matter, so the search starts from the enforcements' targets. A mount
//! with `case_insensitive_aliases` needs it too, because its lookup only converts to lower case.

use std::collections::BTreeSet;

use super::{
    EnforcementKey, GroupLookup, MfaConstraints, find_group, membership::read_rows,
    mfa_constraints, table::read_or_merged,
};
use crate::{
    state::{GroupMembers, Member, MfaEnforcement, MountRecord, ReadError},
    token::Context,
    types::{EntityId, GroupId},
};

/// The result of [`find_enforced_spelling`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SpellingSearch {
    /// The login would avoid no enforcement.
    NotFound,
    /// The login would avoid an enforcement.
    Found {
        /// The entity whose alias differs only in case.
        entity: EntityId,
        /// The name of the enforcement that covers it.
        enforcement: String,
    },
    /// The search stopped at its limit.
    Incomplete,
}

/// Searches for an alias at `mount` that differs from `name` only in case, and has an enforcement
/// that a new entity for `name` would avoid. `own` holds the constraints of that new entity. Reads
/// at most `members_max` entities and groups.
///
/// # Errors
/// Fails if storage cannot be read.
pub fn find_enforced_spelling(
    context: Context<'_>,
    mount: &MountRecord,
    name: &str,
    own: &MfaConstraints,
    members_max: usize,
) -> Result<SpellingSearch, ReadError> {
    let all = context
        .cache
        .mfa_enforcements
        .singleton(context.view)?
        .unwrap_or_default();
    let unavoidable = mfa_constraints(context, mount, None)?;
    let (matched, avoided): (Vec<_>, Vec<_>) = all
        .iter()
        .map(|(name, enforcement)| (EnforcementKey::local(context, name), enforcement))
        .filter(|(key, _)| !unavoidable.contains_key(key))
        .partition(|(key, _)| own.contains_key(key));

    // The members stay out of the read set, or their logins could keep this one from committing.
    // A concurrent change to them has the same result as one just after the login.
    let view = context.view.fork();
    let mut search = Search {
        context: Context {
            view: &view,
            ..context
        },
        mount: &mount.accessor,
        folded_name: fold_case(name),
        visited: BTreeSet::new(),
        members_max,
    };

    // The avoided ones come first, because the others skip groups, which are visited only once.
    for (key, enforcement) in avoided.into_iter().chain(matched) {
        let result = search.visit_targets(&key.name, enforcement, own.contains_key(&key))?;
        if result != SpellingSearch::NotFound {
            return Ok(result);
        }
    }

    Ok(SpellingSearch::NotFound)
}

struct Search<'a> {
    context: Context<'a>,
    /// The accessor of the login's auth method.
    mount: &'a str,
    folded_name: String,
    visited: BTreeSet<Member>,
    members_max: usize,
}

impl Search<'_> {
    /// Searches the entities that an enforcement covers.
    ///
    /// If the new entity `is_matched` too, that is through the mount's external groups, which its
    /// next login can leave. It is then bound as firmly as their members, but not as the others.
    fn visit_targets(
        &mut self,
        name: &str,
        enforcement: &MfaEnforcement,
        is_matched: bool,
    ) -> Result<SpellingSearch, ReadError> {
        let entities = enforcement.entities.iter().copied().map(Member::Entity);
        let groups = enforcement.groups.iter().copied().map(Member::Group);
        let mut remaining: Vec<_> = entities.chain(groups).collect();

        while let Some(member) = remaining.pop() {
            if !self.visited.insert(member) {
                continue;
            }
            if self.visited.len() + remaining.len() > self.members_max {
                return Ok(SpellingSearch::Incomplete);
            }

            match member {
                Member::Group(id) if is_matched && self.is_reported_by_mount(id)? => {}
                Member::Group(id) => remaining.extend(self.members(id)?),
                Member::Entity(id) => {
                    if let Some(entity) = self.match_entity(id)? {
                        let enforcement = name.to_owned();
                        return Ok(SpellingSearch::Found {
                            entity,
                            enforcement,
                        });
                    }
                }
            }
        }

        Ok(SpellingSearch::NotFound)
    }

    fn is_reported_by_mount(&self, id: GroupId) -> Result<bool, ReadError> {
        let group = find_group(self.context, GroupLookup::Id(id))?;
        Ok(group.is_some_and(|group| group.alias_mount() == Some(self.mount)))
    }

    /// Returns a group's direct members, or enough of them to exceed the limit with the group.
    fn members(&self, id: GroupId) -> Result<Vec<Member>, ReadError> {
        let view = self.context.view;
        let range = view.range_of::<GroupMembers>(id.as_bytes());
        let rows = read_rows::<GroupMembers>(view, range, self.members_max, |range, limit| {
            view.peek(range, limit)
        })?;

        Ok(rows.into_iter().map(|row| row.key.1).collect())
    }

    /// Returns the entity's current ID, if it has an alias with the name in any case.
    fn match_entity(&self, id: EntityId) -> Result<Option<EntityId>, ReadError> {
        let Some(entity) = read_or_merged(self.context, id)? else {
            return Ok(None);
        };

        let mut aliases = entity.aliases.iter();
        let is_match = aliases
            .any(|alias| alias.mount == self.mount && fold_case(&alias.name) == self.folded_name);
        Ok(is_match.then_some(entity.id))
    }
}

/// Returns the same string for all cases of a name. Lower case is not enough: `ς` and `σ` share only
/// their upper case, and the lower case of `İ` has a separate dot.
pub fn fold_case(name: &str) -> String {
    if name.is_ascii() {
        return name.to_ascii_uppercase();
    }

    name.to_lowercase().replace("i\u{307}", "i").to_uppercase()
}
