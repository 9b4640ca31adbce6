//! Writes, reads, lists and deletes lease count quotas.

use super::{
    DeleteLeaseCount, ListLeaseCounts, QuotaError, QuotaPath, ReadLeaseCount, WriteLeaseCount,
    capacity::{check_count, check_size},
    count::live_count,
    coverage::Coverage,
    initial_scan::{first_key, key_prefixes},
    rate_limit::{check_name, paginate},
};
use crate::{
    random::Random,
    state::{
        LeaseQuotaCreations, LeaseQuotaRecord, LeaseQuotaRemovalRecord, LeaseQuotaRemovals,
        LeaseQuotas, LeaseQuotasRecord, Leases, QuotaScan, ReadError, Row, Txn, View,
    },
    token::{Permit, Plan},
    types::{Path, limits::LEASE_QUOTAS_MAX},
};

/// A lease count quota and its current count.
#[derive(Clone, Debug)]
pub struct LeaseCount {
    /// The quota's settings.
    pub quota: LeaseQuotaRecord,
    /// The number of leases and tokens. It is a lower bound until the initial scan finishes.
    pub count: u64,
}

/// A page of lease count quotas.
#[derive(Clone, Debug)]
pub struct LeaseCountPage {
    /// The quotas, sorted by name.
    pub quotas: Vec<LeaseCount>,
    /// The name after which the next page starts, or `None` on the last page.
    pub next: Option<Path>,
}

pub(super) fn load_quotas(view: &View<'_>) -> Result<Row<LeaseQuotas>, QuotaError> {
    Ok(view.get::<LeaseQuotas>(&())?.unwrap_or(Row {
        key: (),
        value: LeaseQuotasRecord::default(),
        create_revision: 0,
        mod_revision: 0,
    }))
}

pub(super) fn store_quotas(
    view: &View<'_>,
    txn: &mut Txn,
    row: &Row<LeaseQuotas>,
    random: &mut dyn Random,
) -> Result<(), QuotaError> {
    if row.create_revision == 0 {
        txn.insert::<LeaseQuotas>(view.barrier(), &(), &row.value, random)?;
    } else {
        txn.update::<LeaseQuotas>(view.barrier(), row, random)?;
    }
    Ok(())
}

/// Creates or updates a quota. The response is whether existing records still have to be counted.
/// Changing the path or `inheritable` restarts the count; changing only the maximum does not, unless a quota from
/// before cluster version 8 has missed tokens in another spelling of a username.
///
/// # Errors
/// A field is invalid, another quota has the same path, or the limit on quotas is reached.
pub fn write_lease_count(
    permit: &Permit<'_, WriteLeaseCount>,
    random: &mut dyn Random,
) -> Result<Plan<bool>, QuotaError> {
    let action = permit.action();
    check_name(&action.name)?;
    if action.max == 0 {
        return Err(QuotaError::argument("max_leases", "must be at least 1"));
    }
    let path =
        QuotaPath::parse(&action.path).map_err(|problem| QuotaError::argument("path", problem))?;

    let view = permit.context().view;
    let barrier = view.barrier();
    let coverage = Coverage::new(permit.context(), &path)?;
    let mut row = load_quotas(view)?;
    let mut txn = Txn::default();
    let record = &mut row.value;

    let others = record
        .quotas
        .iter()
        .filter(|quota| quota.name != action.name);
    let unmoved = record
        .quotas
        .iter()
        .find(|quota| quota.name == action.name && quota.path.is_same(&path));
    if unmoved.is_none() && others.clone().any(|quota| coverage.has_same_path(quota)) {
        return Err(QuotaError::argument(
            "path",
            "another lease count quota already has this path",
        ));
    }
    check_count("lease count quotas", others.count(), LEASE_QUOTAS_MAX)?;

    let requested = action
        .inheritable
        .or(unmoved.map(|quota| quota.inheritable));
    let inheritable = requested.unwrap_or(path.is_global());

    let existing = record
        .quotas
        .iter_mut()
        .find(|quota| quota.name == action.name);
    let counting = match existing {
        Some(quota) if quota.inheritable == inheritable && coverage.keeps_count(quota)? => {
            quota.username_segment = coverage.username_segment;
            (quota.max, quota.path) = (action.max, path);
            quota.counting
        }
        existing => {
            if let Some(quota) = existing {
                delete_counters(&mut txn, quota.id);
            }
            record.quotas.retain(|quota| quota.name != action.name);

            let quota = LeaseQuotaRecord {
                name: action.name.clone(),
                chain: coverage.chain,
                username_segment: coverage.username_segment,
                path,
                inheritable,
                max: action.max,
                id: record.next_id,
                counting: true,
            };
            record.next_id += 1;

            let start = first_key::<Leases>(&key_prefixes(permit.context(), &quota)?);
            let removals = LeaseQuotaRemovalRecord {
                found: 0,
                removed: 0,
                scan: QuotaScan::Leases(start),
            };
            txn.insert::<LeaseQuotaCreations>(barrier, &quota.id, &0, random)?;
            txn.insert::<LeaseQuotaRemovals>(barrier, &quota.id, &removals, random)?;
            record.quotas.push(quota);
            true
        }
    };

    record
        .quotas
        .sort_by(|one, other| one.name.as_str().cmp(other.name.as_str()));
    check_size::<LeaseQuotas>(record)?;
    store_quotas(view, &mut txn, &row, random)?;

    Ok(Plan {
        txn,
        response: counting,
    })
}

pub(super) fn delete_counters(txn: &mut Txn, id: u64) {
    txn.delete::<LeaseQuotaCreations>(&id);
    txn.delete::<LeaseQuotaRemovals>(&id);
}

fn with_count(view: &View<'_>, quota: LeaseQuotaRecord) -> Result<LeaseCount, ReadError> {
    let added = view.get::<LeaseQuotaCreations>(&quota.id)?;
    let removals = view.get::<LeaseQuotaRemovals>(&quota.id)?;
    let count = live_count(added.as_ref(), removals.as_ref());
    Ok(LeaseCount { quota, count })
}

/// Returns all quotas and their counts, for the node's metrics.
///
/// # Errors
/// Fails if storage cannot be read.
pub fn lease_count_usage(view: &View<'_>) -> Result<Vec<LeaseCount>, ReadError> {
    let row = view.get::<LeaseQuotas>(&())?;
    row.into_iter()
        .flat_map(|row| row.value.quotas)
        .map(|quota| with_count(view, quota))
        .collect()
}

/// Returns a quota and its count.
///
/// # Errors
/// The quota does not exist.
pub fn read_lease_count(permit: &Permit<'_, ReadLeaseCount>) -> Result<LeaseCount, QuotaError> {
    let view = permit.context().view;
    let mut found = load_quotas(view)?
        .value
        .quotas
        .into_iter()
        .filter(|quota| quota.name == permit.action().0);
    Ok(with_count(view, found.next().ok_or(QuotaError::NotFound)?)?)
}

/// Returns up to `limit` quotas whose names follow `after`.
///
/// # Errors
/// Fails if storage cannot be read.
pub fn list_lease_counts(
    permit: &Permit<'_, ListLeaseCounts>,
    after: Option<&Path>,
    limit: usize,
) -> Result<LeaseCountPage, QuotaError> {
    let view = permit.context().view;
    let (quotas, next) = paginate(
        load_quotas(view)?.value.quotas,
        |quota| &quota.name,
        after,
        limit,
    );
    let quotas = quotas.into_iter().map(|quota| with_count(view, quota));
    Ok(LeaseCountPage {
        quotas: quotas.collect::<Result<_, _>>()?,
        next,
    })
}

/// Deletes a quota. Succeeds even if it does not exist.
///
/// # Errors
/// Storage cannot be read, or the record cannot be encrypted.
pub fn delete_lease_count(
    permit: &Permit<'_, DeleteLeaseCount>,
    random: &mut dyn Random,
) -> Result<Plan<()>, QuotaError> {
    let view = permit.context().view;
    let mut row = load_quotas(view)?;
    let mut txn = Txn::default();
    let name = &permit.action().0;
    let quotas = &mut row.value.quotas;
    if let Some(index) = quotas.iter().position(|quota| quota.name == *name) {
        delete_counters(&mut txn, quotas.remove(index).id);
        store_quotas(view, &mut txn, &row, random)?;
    }
    Ok(Plan { txn, response: () })
}
