//! The expiration and cleanup jobs. `docs/internals/extending.md` shows how to add one.

mod cleanup_queue;
mod due_rows;
mod events;
mod expired_responses;
pub(super) mod expiry;
mod kv_deletions;
mod marker_sweep;
mod namespaces;
mod old_tombstones;
mod quotas;
mod revoked_credentials;
mod revoked_prefixes;
pub(super) mod revoked_tokens;
mod trim;

use super::job::JobKind;

/// All jobs, in round-robin order. The expiry job is listed repeatedly: it gets every other step
/// while there is cleanup to do, so that neither starves the other.
pub(super) const JOB_ORDER: &[JobKind] = &[
    expiry::JOB,
    revoked_tokens::JOB,
    expiry::JOB,
    revoked_prefixes::JOB,
    expiry::JOB,
    cleanup_queue::JOB,
    revoked_credentials::JOB,
    expiry::JOB,
    marker_sweep::JOB,
    expiry::JOB,
    trim::JOB,
    expiry::JOB,
    events::JOB,
    expiry::JOB,
    quotas::JOB,
    kv_deletions::JOB,
    // These rarely have work.
    namespaces::JOB,
    old_tombstones::PATHS,
    old_tombstones::ENTITIES,
    // Runs only while the expiry job is suspended after a restore.
    expired_responses::JOB,
];
