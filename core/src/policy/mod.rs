//! Policies: text → [`Policy`] → [`Acl`] → [`Decision`]. Evaluation is pure; only `acl_cache`,
//! `draft`, `kv_paths`, `manage`, `report` and `stored` access stored state. `Debug` output never
//! includes rules or parameters.
//!
//! ```text
//! parse(text) ─▶ Policy ─┐
//!                        ├─ compile(policies, identity) ─▶ Acl ─ decide(path, operation) ─▶ Permit
//! Policy::root() ────────┘
//! ```
//!
//! **Matching.** A rule's path matches exactly, or as a prefix if it ends in `*`. A `+` segment
//! matches any one segment. A `*` elsewhere, or a `+` next to other characters, is literal. As in
//! Vault and OpenBao, `+` also matches the empty last segment of a list path, so `a/+` covers
//! listing `a/`.
//!
//! **Precedence.** Only the most specific rule applies, even if it grants less than a broader one.
//! An exact match wins. Otherwise the tie-breakers are, in order: a later first wildcard, no
//! trailing `*`, fewer `+` segments, greater length, and greater lexical order.
//!
//! **Merging.** When several policies have the same path, capabilities are combined, `deny` wins,
//! and parameter constraints are merged as [`Policy`] describes.
//!
//! **Paths.** [`Acl::decide`] denies non-canonical paths, even for root. A canonical path has no
//! empty, `.` or `..` segment, no control character, and at most one trailing slash. Paths are
//! compared byte by byte, without percent-decoding. [`Acl::normalize`] first handles the names that
//! are case-insensitive.
//!
//! **Bounds.** Policies that restrict a token without granting to it form a second ACL; see
//! [`Acl::bounded_by`].
//!
//! **Namespaces.** A rule's path is relative to its policy's namespace; see [`Acl::for_descendant`].

mod acl;
mod acl_cache;
mod bound;
mod builtin;
mod capability;
mod classes;
mod constraints;
mod decide;
mod descendant;
mod difference;
mod draft;
mod error;
mod explain;
mod ignored;
mod index;
mod kv_paths;
mod manage;
mod names;
mod outranked;
mod parameters;
mod parse;
mod pattern;
mod report;
mod requirements;
mod rule;
mod rule_set;
mod sources;
mod stored;
mod stricter_routes;
mod subscriptions;
mod system_paths;
mod template;
mod underlying_list;
mod wrapping;

#[cfg(test)]
mod tests;

pub use acl::{Acl, EffectiveRule, ListRules};
pub use acl_cache::AclCache;
pub use builtin::{DEFAULT_POLICY_TEXT, RESPONSE_WRAPPING_POLICY_TEXT};
pub use capability::{Capability, CapabilitySet, Operation};
pub use classes::PathClasses;
pub use decide::{Decision, DenyReason, Permit};
pub use difference::{Difference, DifferenceKind, Permissions, differences, intersect};
pub use draft::{Diagnostic, DraftReport, check_draft};
pub use error::{PolicyError, PolicyErrorKind};
pub use explain::DecidingRule;
pub use kv_paths::KV_V2_ROUTES;
pub use manage::{
    DeletePolicy, ListPolicies, ManagePolicyError, PolicyPage, ReadPolicy, ShowCapabilities,
    ShowEffectiveRules, WritePolicy, capabilities, delete, effective_rules, list, read, write,
};
pub(crate) use names::has_capitals;
pub use names::{FindName, NameInPath, NameRoute, Normalized};
pub use parameters::{
    Canonical, EntryKind, Number, Origin, Parameter, Parameters, RequestParameters, Value,
};
pub use parse::{decode_base64, fmt, parse, parse_base64};
pub use report::CapabilityReport;
pub use rule::Policy;
pub use sources::PolicySources;
pub use stored::{exists, policy_key};
pub use stricter_routes::{STRICTER_ROUTES, StricterRoute};
pub use system_paths::{authorized_path, is_limited_to_own_leases, is_sudo_path, requires_sudo};
pub use template::{Alias, Group, Identity};
pub use wrapping::WrappingBounds;
