//! Deletes expired records for the expiration manager, which finds them through the time index
//! (rows ordered by expiry time). Expiry is already enforced on every use, so this is only garbage
//! collection. A stale index row never expires a renewed record.

use super::{Context, Plan, TokenError, revoke::expire_tree};
use crate::{
    lease,
    random::Random,
    state::{
        Dedupes, Due, DueCursor, DueKind, EventKind, Leases, ReadError, TimeIndex, Tokens, Txn,
        View, key_of,
    },
    types::{Expiry, UnixMillis},
};

/// The number of records deleted in one expiration step.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ExpiredCounts {
    /// Expired tokens.
    pub tokens: usize,
    /// Expired leases.
    pub leases: usize,
    /// Those of the expired leases that have an external credential.
    pub credentials: usize,
    /// Expired idempotency records.
    pub dedupes: usize,
    /// Stale index rows left by a renewal or revocation.
    pub stale: usize,
}

/// Returns up to `limit` index rows that are due at `now`, starting at `cursor`. They do not enter
/// the read set, because [`expire`] checks each row's record.
pub fn due(
    view: &View<'_>,
    cursor: &DueCursor,
    now: UnixMillis,
    limit: usize,
) -> Result<Vec<Due>, ReadError> {
    let rows = view.peek::<TimeIndex>(TimeIndex::due_range(cursor, now), limit)?;
    Ok(rows.into_iter().map(|row| row.key).collect())
}

/// Plans one range deletion over the start of the index, where rows have already been deleted one
/// by one, so that later scans skip their RocksDB tombstones quickly. The range runs from `from` to
/// the first remaining row, or at most to the time `end`. A concurrent write into the range causes
/// a conflict.
pub fn trim_time_index(
    view: &View<'_>,
    from: &DueCursor,
    end: UnixMillis,
) -> Result<Txn, ReadError> {
    let (start, end) = TimeIndex::range_before(from, end);
    let first = view.scan::<TimeIndex>((start.clone(), end.clone()), 1)?;
    let end = first
        .first()
        .map_or(end, |row| key_of::<TimeIndex>(&row.key));
    let mut txn = Txn::default();
    if start < end {
        txn.delete_range((start, end));
    }
    Ok(txn)
}

/// Deletes the records that these index rows refer to. Rows that are not due are skipped.
pub fn expire(
    context: Context<'_>,
    rows: &[Due],
    random: &mut dyn Random,
) -> Result<Plan<ExpiredCounts>, TokenError> {
    let mut txn = Txn::default();
    let mut expired = ExpiredCounts::default();
    for due in rows.iter().filter(|due| due.at <= context.now) {
        let counter = match &due.kind {
            DueKind::Token(hash) => match context.view.get::<Tokens>(hash)? {
                Some(row) if row.value.expiry == Expiry::At(due.at) => {
                    expire_tree(context, &mut txn, row, random)?;
                    &mut expired.tokens
                }
                _ => &mut expired.stale,
            },
            DueKind::Dedupe(hash) => match context.view.get::<Dedupes>(hash)? {
                Some(row) if row.value.expires == due.at => {
                    txn.delete::<Dedupes>(hash);
                    &mut expired.dedupes
                }
                _ => &mut expired.stale,
            },
            DueKind::Lease(key) => match context.view.get::<Leases>(key)? {
                Some(row) if row.value.expires == due.at => {
                    // A prefix revocation may have terminated the lease before it expired.
                    let kind = if context.revocations.revokes_lease(key, row.create_revision) {
                        EventKind::Revoked
                    } else {
                        EventKind::Expired
                    };
                    let termination = lease::Termination::new(kind, context.now);
                    lease::remove(context.view.barrier(), &mut txn, &row, termination);
                    expired.credentials += usize::from(row.value.credential.is_some());
                    &mut expired.leases
                }
                _ => &mut expired.stale,
            },
        };

        *counter += 1;
        txn.delete::<TimeIndex>(due);
    }

    Ok(Plan {
        txn,
        response: expired,
    })
}
