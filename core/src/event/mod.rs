//! Lease, token and secret events, in commit order. The transaction that makes a change also emits its
//! event ([`Txn::emit`](crate::state::Txn::emit)). This module reads events, filters them for
//! authorized watchers, and deletes old ones. Nothing here blocks.
//!
//! **Invariant:** a lease's expiry or revocation is emitted exactly once, by the transaction that
//! deletes its record. The state at an event's revision or later reflects the change that it
//! reports.

mod kv_deletions;
mod read;
mod secrets;
mod tidy;
mod tokens;
mod topic;
mod watch;

pub use kv_deletions::{
    BackfillCursor, backfill_deletions, report_due_deletions, reschedule_deletions,
    scheduled_deletions,
};
pub use read::{floor, page, page_between, resume_floor};
pub use secrets::{resume_recording, secret_page, secret_resume_floor, start_recording};
pub use tidy::{EventTidy, EventTidyStep};
pub use tokens::{TokenNotice, WatchedTokens};
pub use topic::EventTopic;
pub use watch::{IN_CHILD_NAMESPACE, WatchFilter, WatchLeases};

#[cfg(test)]
mod tests;
