//! Identity entities and aliases.
//!
//! An entity represents one client across all auth methods. An alias is its name in one auth
//! method. The first login creates the entity, unless an operator already has. Each token stores
//! its entity's ID, and the entity's policies apply on every use.
//!
//! Disabling or deleting an entity causes its tokens to be rejected from that commit on. The tokens
//! remain stored until they expire, so that operators can still look them up.
//!
//! This module does no authorization. Requests under `identity/` are authorized like those to any
//! other mount.

mod alias;
mod entity;
mod table;

#[cfg(test)]
mod tests;

pub(crate) use alias::log_in;
pub use alias::{AliasChange, delete_alias, find_alias, write_alias};
pub use entity::{EntityChange, EntityPage, WrittenEntity, delete, list, write};
pub(crate) use table::read_optional;
pub use table::{EntityLookup, find, read};
