//! The initial scan of a new lease count quota, which counts existing records in bounded steps.
//! Newer records are counted when they are created, so grants do not conflict with the scan.

use bytes::Bytes;

use super::{
    QuotaError,
    count::counted_path,
    lease_count::{load_quotas, store_quotas},
};
use crate::{
    barrier::NameChain,
    random::Random,
    state::{
        Accessors, Credentials, LeaseQuotaRecord, LeaseQuotaRemovals, Leases, LeasesByToken,
        QuotaScan, Row, Tokens, Txn, View, key_of, range_of, successor,
    },
    token::Plan,
};

/// Plans one step of the scan, over at most `limit` records, for the first quota whose scan is
/// unfinished. The response is false if all scans have finished.
///
/// # Errors
/// Storage cannot be read, or a record cannot be encrypted.
pub fn count_existing(
    view: &View<'_>,
    limit: usize,
    random: &mut dyn Random,
) -> Result<Plan<bool>, QuotaError> {
    let mut row = load_quotas(view)?;
    let mut txn = Txn::default();
    let Some(index) = row.value.quotas.iter().position(|quota| quota.counting) else {
        return Ok(Plan {
            txn,
            response: false,
        });
    };

    let quota = row.value.quotas[index].clone();
    let counter = view.get::<LeaseQuotaRemovals>(&quota.id)?;
    let unfinished = counter.filter(|counter| counter.value.scan != QuotaScan::Done);
    if let Some(mut counter) = unfinished {
        counter.value.scan = match counter.value.scan.clone() {
            QuotaScan::Leases(from) => scan_leases(view, &quota, &mut counter, from, limit)?,
            QuotaScan::Credentials(from) => {
                scan_credentials(view, &quota, &mut counter, from, limit)?
            }
            QuotaScan::Tokens(from) => scan_tokens(view, &quota, &mut counter, from, limit)?,
            QuotaScan::Done => QuotaScan::Done,
        };
        txn.update::<LeaseQuotaRemovals>(view.barrier(), &counter, random)?;
    } else {
        // The quota's count is exact from this commit on. Lease grants that are in flight have read
        // the quota table, so they conflict with this commit and are retried.
        row.value.quotas[index].counting = false;
        store_quotas(view, &mut txn, &row, random)?;
    }

    Ok(Plan {
        txn,
        response: true,
    })
}

fn scan_leases(
    view: &View<'_>,
    quota: &LeaseQuotaRecord,
    counter: &mut Row<LeaseQuotaRemovals>,
    from: Bytes,
    limit: usize,
) -> Result<QuotaScan, QuotaError> {
    let (_, end) = range_of::<Leases>(quota.chain.as_bytes());
    let rows = view.peek::<Leases>((from, end), limit)?;
    for row in &rows {
        // A lease on an external credential is counted through its credential row, which can
        // outlive the lease.
        if row.create_revision <= counter.create_revision && row.value.credential.is_none() {
            counter.value.found += 1;
            // Make this step conflict with the lease's removal but not with its renewal, by
            // depending on an index row that changes only on removal.
            view.depend_on::<LeasesByToken>(&(row.value.token, row.key.clone()));
        }
    }
    // Large payloads can make a page shorter than `limit`, so only an empty page marks the end.
    Ok(match rows.last() {
        Some(last) => QuotaScan::Leases(successor(&key_of::<Leases>(&last.key))),
        None => QuotaScan::Credentials(range_of::<Credentials>(quota.chain.as_bytes()).0),
    })
}

fn scan_credentials(
    view: &View<'_>,
    quota: &LeaseQuotaRecord,
    counter: &mut Row<LeaseQuotaRemovals>,
    from: Bytes,
    limit: usize,
) -> Result<QuotaScan, QuotaError> {
    let (_, end) = range_of::<Credentials>(quota.chain.as_bytes());
    let rows = view.peek::<Credentials>((from, end), limit)?;
    for row in &rows {
        if row.create_revision <= counter.create_revision {
            counter.value.found += 1;
            view.depend_on::<Credentials>(&row.key);
        }
    }
    Ok(match rows.last() {
        Some(last) => QuotaScan::Credentials(successor(&key_of::<Credentials>(&last.key))),
        None if may_cover_tokens(view, &quota.chain) => {
            QuotaScan::Tokens(range_of::<Tokens>(&[]).0)
        }
        None => QuotaScan::Done,
    })
}

fn scan_tokens(
    view: &View<'_>,
    quota: &LeaseQuotaRecord,
    counter: &mut Row<LeaseQuotaRemovals>,
    from: Bytes,
    limit: usize,
) -> Result<QuotaScan, QuotaError> {
    let barrier = view.barrier();
    let (_, end) = range_of::<Tokens>(&[]);
    let rows = view.peek::<Tokens>((from, end), limit)?;

    for row in &rows {
        let covered = counted_path(&row.value.path).is_some_and(|path| {
            quota.covers(
                &barrier.name_chain(&row.value.namespace, path.segments()),
                Some(&path),
            )
        });
        if covered && row.create_revision <= counter.create_revision {
            counter.value.found += 1;
            // Make this step conflict with the token's removal but not with its renewal, by
            // depending on the accessor row, which changes only on removal.
            if let Some(accessor) = &row.value.accessor {
                view.in_namespace(&row.value.namespace)
                    .depend_on::<Accessors>(&barrier.accessor_hash(accessor));
            }
        }
    }

    Ok(match rows.last() {
        Some(last) => QuotaScan::Tokens(successor(&key_of::<Tokens>(&last.key))),
        None => QuotaScan::Done,
    })
}

/// Returns whether a quota can cover tokens, whose source paths are all under `auth`.
fn may_cover_tokens(view: &View<'_>, chain: &NameChain) -> bool {
    let auth = view.name_chain(["auth"].into_iter());
    chain.is_empty() || chain.starts_with(&auth)
}
