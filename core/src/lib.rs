//! Pure domain logic: tokens, leases, policies, the barrier, and typed tables over opaque keys.
//!
//! This crate never accesses a file, clock, socket or system random source. Time
//! ([`types::UnixMillis`]), randomness ([`random::Random`]) and storage ([`state::Store`]) are
//! passed in as arguments, so every operation can be simulated and replayed.
//!
//! Three terms recur. A *rule* is a pure function that implements one operation, such as creating a
//! token. It takes a *permit* ([`token::Permit`]), the proof that the caller's policies allow the
//! operation. It returns a *plan* ([`token::Plan`]): a transaction for the server to commit, and
//! the response to send afterwards. In [`policy`], a rule is instead one `path` block of a policy.

#![forbid(unsafe_code)]

pub mod audit;
pub mod barrier;
pub mod cache;
pub mod cluster_version;
pub mod dedupe;
pub mod event;
pub mod go_time;
pub mod hcl;
pub mod identity;
pub mod lease;
pub mod mount;
pub mod names;
pub mod namespace;
pub mod outbound;
pub mod policy;
pub mod quota;
pub mod random;
pub mod request_error;
pub mod restore;
pub mod seal;
pub mod state;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
pub mod token;
pub mod types;
pub mod vault_errors;
pub mod wrapping;
