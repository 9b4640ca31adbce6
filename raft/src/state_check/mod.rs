//! Compares the members' states. The active node commits a record that starts a round, every member
//! hashes its state as of that log entry, and the active node commits the verdict. Apply must never
//! wait for a check, or fail because of one.
//!
//! - [`records`]: the two replicated records.
//! - [`hash`]: turns a state into digests.
//! - [`verdict`]: compares the digests.
//! - [`schedule`]: decides when a check is due.
//!
//! `node/state_scan.rs` runs a member's part, and `node/state_check.rs` the active node's.

pub(crate) mod hash;
pub(crate) mod records;
pub(crate) mod schedule;
pub(crate) mod verdict;

pub(crate) use self::records::CheckRecords;
pub use self::{
    schedule::{CheckMode, CheckSettings},
    verdict::Verdict,
};
