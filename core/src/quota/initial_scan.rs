//! The initial scan of a new lease count quota, which counts existing records in bounded steps.
//! Newer records are counted when they are created, so grants do not conflict with the scan.

use bytes::Bytes;

use super::{
    QuotaError,
    count::counted_path,
    coverage::CountedRecord,
    lease_count::{load_quotas, store_quotas},
};
use crate::{
    barrier::NameChain,
    namespace,
    policy::NameInPath,
    random::Random,
    state::{
        Accessors, CountedPath, Credentials, LeaseQuotaRecord, LeaseQuotaRemovals, Leases,
        LeasesByToken, QuotaScan, ReadError, Row, SharedTable, TokenLeases, Tokens, Txn, View,
        key_of, range_of, successor,
    },
    token::{Context, Plan},
    types::Namespace,
};

/// Plans one step of the scan, over at most `limit` records, for the first quota whose scan is
/// unfinished. The response is false if all scans have finished.
///
/// # Errors
/// Storage cannot be read, or a record cannot be encrypted.
pub fn count_existing(
    context: Context<'_>,
    limit: usize,
    random: &mut dyn Random,
) -> Result<Plan<bool>, QuotaError> {
    let view = context.view;
    let mut txn = Txn::default();
    let table = context
        .cache
        .lease_quotas
        .singleton(view)?
        .unwrap_or_default();
    let Some(index) = table.quotas.iter().position(|quota| quota.counting) else {
        return Ok(Plan {
            txn,
            response: false,
        });
    };

    let quota = &table.quotas[index];
    let counter = view.get::<LeaseQuotaRemovals>(&quota.id)?;
    let unfinished = counter.filter(|counter| counter.value.scan != QuotaScan::Done);
    if let Some(mut counter) = unfinished {
        counter.value.scan = match counter.value.scan.clone() {
            QuotaScan::Leases(from) => scan_leases(context, quota, &mut counter, from, limit)?,
            QuotaScan::Credentials(from) => {
                scan_credentials(context, quota, &mut counter, from, limit)?
            }
            QuotaScan::Tokens(from) => scan_tokens(view, quota, &mut counter, from, limit)?,
            QuotaScan::Done => QuotaScan::Done,
        };
        txn.update::<LeaseQuotaRemovals>(view.barrier(), &counter, random)?;
    } else {
        // The quota's count is exact from this commit on. Lease grants that are in flight have read
        // the quota table, so they conflict with this commit and are retried.
        let mut row = load_quotas(view)?;
        row.value.quotas[index].counting = false;
        store_quotas(view, &mut txn, &row, random)?;
    }

    Ok(Plan {
        txn,
        response: true,
    })
}

fn scan_leases(
    context: Context<'_>,
    quota: &LeaseQuotaRecord,
    counter: &mut Row<LeaseQuotaRemovals>,
    from: Bytes,
    limit: usize,
) -> Result<QuotaScan, QuotaError> {
    let view = context.view;
    let prefixes = key_prefixes(context, quota)?;
    let rows = next_rows::<Leases>(view, &prefixes, from, limit)?;
    for row in &rows {
        let location = CountedPath::for_lease(&row.value.namespace, &row.key, row.value.id.path());

        // A lease on an external credential is counted through its credential row, which can
        // outlive the lease.
        if row.create_revision <= counter.create_revision
            && row.value.credential.is_none()
            && quota.covers(&CountedRecord::new(view.barrier(), location))
        {
            counter.value.found += 1;
            // Make this step conflict with the lease's removal but not with its renewal, by
            // depending on an index row that changes only on removal.
            view.depend_on::<LeasesByToken>(&(row.value.token, row.key.clone()));
        }
    }
    // Large payloads can make a page shorter than `limit`, so only an empty page marks the end.
    Ok(match rows.last() {
        Some(last) => QuotaScan::Leases(successor(&key_of::<Leases>(&last.key))),
        None => QuotaScan::Credentials(first_key::<Credentials>(&prefixes)),
    })
}

fn scan_credentials(
    context: Context<'_>,
    quota: &LeaseQuotaRecord,
    counter: &mut Row<LeaseQuotaRemovals>,
    from: Bytes,
    limit: usize,
) -> Result<QuotaScan, QuotaError> {
    let view = context.view;
    let prefixes = key_prefixes(context, quota)?;
    let rows = next_rows::<Credentials>(view, &prefixes, from, limit)?;
    for row in &rows {
        let location =
            CountedPath::for_lease(&row.value.namespace, &row.key, row.value.lease.path());
        if row.create_revision <= counter.create_revision
            && quota.covers(&CountedRecord::new(view.barrier(), location))
        {
            counter.value.found += 1;
            view.depend_on::<Credentials>(&row.key);
        }
    }
    Ok(match rows.last() {
        Some(last) => QuotaScan::Credentials(successor(&key_of::<Credentials>(&last.key))),
        None if may_cover_tokens(view, quota, &prefixes)? => {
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
            let location = CountedPath::Path(row.value.namespace.clone(), path);
            quota.covers(&CountedRecord::new(barrier, location))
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

/// Returns whether a quota can cover existing tokens, whose source paths are all under `auth`.
fn may_cover_tokens(
    view: &View<'_>,
    quota: &LeaseQuotaRecord,
    prefixes: &[NameChain],
) -> Result<bool, ReadError> {
    Ok(matches!(quota.path.segments().next(), None | Some("auth"))
        || !next_rows::<TokenLeases>(view, prefixes, Bytes::new(), 1)?.is_empty())
}

/// Returns the sorted key prefixes of the records that a quota can cover: one for each namespace on its
/// path. A namespace that appears during the scan has only records that were counted on creation.
pub(super) fn key_prefixes(
    context: Context<'_>,
    quota: &LeaseQuotaRecord,
) -> Result<Vec<NameChain>, ReadError> {
    let path = format!("{}/", quota.path.normalized());
    let (deepest, _) = namespace::split(context, &path)?;
    let deepest = deepest.map_or(Namespace::ROOT, |record| record.namespace.clone());

    let mut prefixes = vec![quota.chain.clone()];
    for tenant in deepest.self_and_ancestors().take(deepest.depth()) {
        // A username's spelling is left to `covers`, because its auth method can be disabled meanwhile.
        let local = path.strip_prefix(tenant.path()).unwrap_or_default();
        let fixed = if NameInPath::is_possible(local) {
            2
        } else {
            usize::MAX
        };
        prefixes.push(
            context
                .view
                .barrier()
                .name_chain(&tenant, local.split_terminator('/').take(fixed)),
        );
    }
    prefixes.sort();

    Ok(prefixes)
}

/// Returns the cursor at which the scan of a table starts.
pub(super) fn first_key<T: SharedTable>(prefixes: &[NameChain]) -> Bytes {
    range_of::<T>(
        prefixes
            .first()
            .map(NameChain::as_bytes)
            .unwrap_or_default(),
    )
    .0
}

/// Returns the next rows under the first prefix that has any at or after `from`.
fn next_rows<T: SharedTable>(
    view: &View<'_>,
    prefixes: &[NameChain],
    mut from: Bytes,
    limit: usize,
) -> Result<Vec<Row<T>>, ReadError> {
    for prefix in prefixes {
        let (start, end) = range_of::<T>(prefix.as_bytes());
        from = from.max(start);
        if from >= end {
            continue;
        }

        let rows = view.peek::<T>((from.clone(), end), limit)?;
        if !rows.is_empty() {
            return Ok(rows);
        }
    }

    Ok(Vec::new())
}
