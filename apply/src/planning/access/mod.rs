//! Computes who can do what, from a cluster's configuration and with the server's own matcher. It
//! sends no request. Whatever it cannot decide is part of its result.
//!
//! ```text
//! Snapshot + Changes ─▶ World ─▶ Principal ─▶ Token ─▶ Acl ─┬▶ compare: the differences of a plan
//!                                                           └▶ query: who and what
//! ```

mod bindings;
mod compare;
mod direction;
mod engine;
mod exercised;
mod principals;
mod query;
mod report;
mod restrictions;
mod token;
pub(crate) mod unused;
mod world;

pub use self::query::{Access, AccessReview};
pub(crate) use self::query::{what, who};
pub(crate) use self::{
    direction::{Direction, directions},
    engine::Engine,
    principals::Role,
    report::Report,
    restrictions::{Attachment, Membership, RestrictionFinder},
};

const DEFAULT: &str = "default";

/// What a difference means for those who have it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Effect {
    Gain,
    Loss,
    /// It may be a gain.
    Unknown,
}
