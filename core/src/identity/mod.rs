//! Identity entities, groups and their aliases.
//!
//! An entity represents one client across all auth methods. An alias is its name in one auth
//! method. The first login creates the entity, unless an operator already has. Each token stores
//! its entity's ID, and the policies of the entity and of its groups apply on every use.
//!
//! An operator sets the members of an internal group, which can be entities and other groups. An
//! external group has an alias, and its members are the entities for which the alias's auth method
//! last reported that name.
//!
//! Disabling an entity causes its tokens to be rejected from that commit on. They remain stored, so
//! that operators can still look them up. Deleting an entity revokes them.
//!
//! Each namespace has its own entities and groups. An ID from another one is unknown.
//!
//! This module does no authorization. Requests under `identity/` are authorized like those to any
//! other mount.

mod alias;
pub(crate) mod alias_case;
mod bar;
mod enforcement;
mod entity;
mod external;
mod group;
mod group_alias;
mod group_members;
mod history;
mod lineage;
mod membership;
mod merge;
mod other_case;
mod resolve;
mod restore;
mod table;

#[cfg(test)]
mod tests;

pub use alias::{AliasChange, auth_mount, delete_alias, find_alias, write_alias};
pub(crate) use alias::{entity_for_token, log_in, renew_login};
pub(crate) use bar::delete_bars;
pub use bar::{avoided_bar, bar_id, delete_bar, login_constraints, require_bars};
pub use enforcement::{EnforcementKey, MfaConstraints, MfaTargets, mfa_constraints};
pub use entity::{EntityChange, WrittenEntity, delete, write};
pub use group::{GroupChange, GroupLookup, WrittenGroup, delete_group, find_group, write_group};
pub use group_alias::{GroupAliasChange, delete_group_alias, write_group_alias};
pub(crate) use lineage::later_entities;
pub use lineage::{EarlierEntity, Lineage, Succession, lineage};
pub use membership::{
    DirectMembers, count_member_entities, count_parent_groups, direct_groups, direct_members,
};
pub use merge::merge;
pub use other_case::{SpellingSearch, find_enforced_spelling, fold_case};
pub use resolve::ResolvedEntity;
pub(crate) use resolve::{ResolutionId, resolve_token_entity};
pub(crate) use restore::correct_entities;
pub use restore::ended_entities;
pub(crate) use table::check_name;
pub use table::{EntityLookup, RecordPage, find, list, read};
