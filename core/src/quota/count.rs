//! Enforces lease count quotas.
//!
//! Creating a lease or token requires [admission](admit_lease) by every quota that covers its path.
//! A transaction accumulates a `Tally` of the records that it creates and removes, and
//! [`update_lease_counts`] converts the tally into counter updates once, at the end.
//!
//! Creations and removals use separate counters. A transaction that grants a lease reads the
//! removal counter without adding it to its read set (the keys that are checked for conflicts at
//! commit). The removal counter only grows, so a stale value can cause an early rejection but can
//! never let the quota be exceeded. Grants under one quota therefore conflict with each other, but
//! not with removals.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::coverage::CountedRecord;
use crate::{
    barrier::{BarrierError, NameChain, TokenHash},
    random::Random,
    state::{
        CountedPath, Credentials, LeaseQuotaCreations, LeaseQuotaRemovalRecord, LeaseQuotaRemovals,
        QuotaScan, ReadError, Row, TokenRecord, Tokens, Txn, View, strip_table_prefix,
    },
    token::Context,
    types::Path,
};

/// The source path (the path that issued a token) of root tokens from init and generate-root. These
/// tokens are exempt, so that a quota cannot prevent recovering a cluster.
const EXEMPT_TOKEN_PATH: &str = "auth/token/root";

/// A lease count quota is exhausted.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("lease count quota {name:?} is exhausted: the limit is {max} leases and tokens")]
pub struct LeaseQuotaExceeded {
    /// The quota's name.
    pub name: String,
    /// The maximum number of leases and tokens.
    pub max: u64,
}

/// An error from checking or updating lease count quotas.
#[derive(Debug, thiserror::Error)]
pub enum LeaseCountError {
    /// A quota is exhausted.
    #[error(transparent)]
    Exceeded(#[from] LeaseQuotaExceeded),
    /// Storage could not be read.
    #[error(transparent)]
    Read(#[from] ReadError),
    /// A counter could not be encrypted.
    #[error(transparent)]
    Seal(#[from] BarrierError),
}

/// Returns the path under which a token with this source path counts, or `None` if it is exempt.
pub(super) fn counted_path(path: &str) -> Option<Path> {
    if path == EXEMPT_TOKEN_PATH {
        return None;
    }
    Path::parse(path).ok()
}

/// Records in `txn` the removal of a token that `path` issued at revision `created`.
pub(crate) fn tally_token_removal(
    txn: &mut Txn,
    hash: &TokenHash,
    record: &TokenRecord,
    created: u64,
) {
    if let Some(path) = counted_path(&record.path) {
        txn.tally
            .record_token_removal(hash, record.namespace.clone(), path, created);
    }
}

/// Records in `txn` the creation of a token that no quota may reject.
pub(crate) fn tally_token_creation(
    context: Context<'_>,
    txn: &mut Txn,
    record: &TokenRecord,
) -> Result<(), ReadError> {
    let table = context.cache.lease_quotas.singleton(context.view)?;
    if let (Some(table), Some(path)) = (table, counted_path(&record.path)) {
        let location = CountedPath::Path(record.namespace.clone(), path);
        let counted = CountedRecord::new(context.view.barrier(), location);
        for quota in table.covering(&counted) {
            txn.tally.added.push(quota.id);
        }
    }
    Ok(())
}

/// Checks the quotas for a new lease with this key, and adds it to the transaction's tally.
pub(crate) fn admit_lease(
    context: Context<'_>,
    txn: &mut Txn,
    key: &NameChain,
    path: &Path,
) -> Result<(), LeaseCountError> {
    admit(context, txn, || {
        let location = CountedPath::for_lease(context.namespace(), key, path);
        CountedRecord::new(context.view.barrier(), location)
    })
}

/// Calls `record` only if a quota exists.
fn admit(
    context: Context<'_>,
    txn: &mut Txn,
    record: impl FnOnce() -> CountedRecord,
) -> Result<(), LeaseCountError> {
    let view = context.view;
    let table = context.cache.lease_quotas.singleton(view)?;
    let Some(table) = table.filter(|table| !table.quotas.is_empty()) else {
        return Ok(());
    };

    let mut admitted = Vec::new();
    for quota in table.covering(&record()) {
        admitted.push(quota.id);
        let added = view.get::<LeaseQuotaCreations>(&quota.id)?;
        let removals = view.peek_row::<LeaseQuotaRemovals>(&quota.id)?;
        if live_count(added.as_ref(), removals.as_ref()) >= quota.max {
            return Err(LeaseQuotaExceeded {
                name: quota.name.as_str().to_owned(),
                max: quota.max,
            }
            .into());
        }
    }

    txn.tally.added.extend(admitted);
    Ok(())
}

/// Like [`admit_lease`], for a new token with this source path. `lease` is the key of the token's
/// lease: the chain of that path, and one more segment.
pub(crate) fn admit_token(
    context: Context<'_>,
    txn: &mut Txn,
    path: &str,
    lease: &NameChain,
) -> Result<(), LeaseCountError> {
    let Some(path) = counted_path(path) else {
        return Ok(());
    };

    admit(context, txn, || {
        let namespace = context.namespace();
        if namespace.is_root() {
            CountedRecord {
                chain: lease.parent(),
                depth: 0,
                source_path: Some(path),
            }
        } else {
            CountedRecord::new(
                context.view.barrier(),
                CountedPath::Path(namespace.clone(), path),
            )
        }
    })
}

/// Returns a quota's current count. It is a lower bound until the initial scan finishes.
pub(super) fn live_count(
    added: Option<&Row<LeaseQuotaCreations>>,
    removals: Option<&Row<LeaseQuotaRemovals>>,
) -> u64 {
    let added = added.map_or(0, |row| row.value);
    let (preexisting, removals) =
        removals.map_or((0, 0), |row| (row.value.found, row.value.removed));
    added.saturating_add(preexisting).saturating_sub(removals)
}

/// Converts the transaction's tally into counter updates. Call it exactly once, after all other
/// writes, with the view that the transaction was planned on.
///
/// # Errors
/// Storage cannot be read, or a counter cannot be encrypted.
pub fn update_lease_counts(
    context: Context<'_>,
    txn: &mut Txn,
    random: &mut dyn Random,
) -> Result<(), LeaseCountError> {
    let mut tally = std::mem::take(&mut txn.tally);
    if tally.added.is_empty() && tally.removed.is_empty() {
        return Ok(());
    }

    let view = context.view;
    let Some(table) = context.cache.lease_quotas.singleton(view)? else {
        return Ok(());
    };

    tally.added.sort_unstable();
    for added in tally.added.chunk_by(u64::eq) {
        if let Some(id) = added.first()
            && let Some(mut counter) = view.get::<LeaseQuotaCreations>(id)?
        {
            counter.value = counter.value.saturating_add(added.len() as u64);
            txn.update::<LeaseQuotaCreations>(view.barrier(), &counter, random)?;
        }
    }

    let mut removals = BTreeMap::<u64, Vec<Removal>>::new();
    for (key, removed) in tally.removed {
        for quota in table.covering(&CountedRecord::new(view.barrier(), removed.location)) {
            removals.entry(quota.id).or_default().push(Removal {
                key: key.clone(),
                created: removed.created,
            });
        }
    }

    for (id, removed) in removals {
        count_removals(view, txn, id, &removed, random)?;
    }

    Ok(())
}

/// A removed lease, credential or token.
struct Removal {
    key: Bytes,
    created: u64,
}

/// Adds removed records to the removal counter of a quota that covers them.
fn count_removals(
    view: &View<'_>,
    txn: &mut Txn,
    quota_id: u64,
    removed: &[Removal],
    random: &mut dyn Random,
) -> Result<(), LeaseCountError> {
    let Some(mut counter) = view.get::<LeaseQuotaRemovals>(&quota_id)? else {
        return Ok(());
    };

    let mut removals = 0;
    for Removal { key, created } in removed {
        // If another transaction removes the record first, that transaction counts the removal, and
        // this one fails its conflict check.
        view.depend_on_key(key);

        // A record older than the quota is in the count only if the quota's initial scan of
        // existing records has already passed it. Otherwise the scan will never see the removed
        // record, so there is nothing to subtract.
        if *created > counter.create_revision || was_scanned(&counter.value, key) {
            removals += 1;
        }
    }

    if removals > 0 {
        counter.value.removed = counter.value.removed.saturating_add(removals);
        txn.update::<LeaseQuotaRemovals>(view.barrier(), &counter, random)?;
    }

    Ok(())
}

/// Returns whether the quota's initial scan has passed `key`. It scans leases, then credentials,
/// then tokens.
fn was_scanned(counter: &LeaseQuotaRemovalRecord, key: &Bytes) -> bool {
    let position = match key {
        key if strip_table_prefix::<Tokens>(key).is_some() => (2, key),
        key if strip_table_prefix::<Credentials>(key).is_some() => (1, key),
        key => (0, key),
    };
    match &counter.scan {
        QuotaScan::Leases(scan_cursor) => position < (0, scan_cursor),
        QuotaScan::Credentials(scan_cursor) => position < (1, scan_cursor),
        QuotaScan::Tokens(scan_cursor) => position < (2, scan_cursor),
        QuotaScan::Done => true,
    }
}
