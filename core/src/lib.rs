//! Pure domain logic: tokens, leases, policies, the barrier, and typed tables over opaque keys.
//!
//! This crate never accesses a file, clock, socket or system random source. Time
//! ([`types::UnixMillis`]), randomness ([`random::Random`]) and storage ([`state::Store`]) are
//! passed in as arguments, so every rule can be simulated and replayed.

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
pub mod outbound;
pub mod policy;
pub mod quota;
pub mod random;
pub mod request_error;
pub mod seal;
pub mod shared_map;
pub mod state;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
pub mod token;
pub mod types;
pub mod wrapping;
