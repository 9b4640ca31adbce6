//! Computes who can do what, from a cluster's configuration and tokens, with the server's own
//! matcher. It sends no request. Whatever it cannot decide is part of its result.
//!
//! ```text
//! Snapshot + Changes ─▶ World ─▶ Principal ─▶ Token ─▶ Acl ─┬▶ compare: the differences of a plan
//!                                                           └▶ who and what
//! ```

mod acme;
mod admission;
mod bars;
mod bindings;
mod compare;
mod descendants;
mod direction;
mod directory;
mod engine;
mod engines;
mod exercised;
mod existing;
mod footprint;
mod links;
mod methods;
mod mfa;
mod new_namespaces;
mod path_query;
mod principals;
mod query;
mod reach;
mod report;
mod restrictions;
mod search;
mod second_factor;
mod similar;
mod templates;
mod token;
mod unify;
pub(crate) mod unused;
mod warnings;
mod what;
mod who;
mod world;

pub(crate) use self::{
    direction::{Direction, directions},
    engine::Engine,
    footprint::{Footprint, footprints},
    mfa::{MfaStep, mfa_steps},
    principals::{Role, is_user},
    report::Report,
    restrictions::{Attachment, Membership, RestrictionFinder},
};
pub(crate) use self::{
    path_query::PathQuery,
    second_factor::InheritedMfa,
    what::{entity_ids, has_principal, what, what_tokens},
    who::{is_pattern, who},
};
pub use self::{
    query::{Access, AccessReview},
    second_factor::{CodeRequired, SecondFactor},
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
