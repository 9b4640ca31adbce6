//! Writes, reads, lists and deletes rate limit quotas and their shared settings.

use super::{
    DeleteRateLimit, ListRateLimits, QuotaError, QuotaPath, ReadQuotaConfig, ReadRateLimit,
    WriteQuotaConfig, WriteRateLimit,
    capacity::{check_count, check_size},
};
use crate::{
    random::Random,
    state::{RateLimitRecord, RateLimits, RateLimitsRecord, Row, Txn, View},
    token::{Permit, Plan},
    types::{
        Path, Ttl, TtlRequest,
        limits::{
            PAGE_ROWS_MAX, RATE_EXEMPT_PATHS_MAX, RATE_INTERVAL_SECONDS_MAX, RATE_LIMITS_MAX,
        },
    },
};

/// The default rate limit interval.
const INTERVAL_SECONDS_DEFAULT: u64 = 1;

/// A page of rate limits.
#[derive(Clone, Debug)]
pub struct RateLimitPage {
    /// The limits, sorted by name.
    pub limits: Vec<RateLimitRecord>,
    /// The name after which the next page starts, or `None` on the last page.
    pub next: Option<Path>,
}

pub(super) fn load_rate_limits(view: &View<'_>) -> Result<Row<RateLimits>, QuotaError> {
    Ok(view.get::<RateLimits>(&())?.unwrap_or(Row {
        key: (),
        value: RateLimitsRecord::default(),
        create_revision: 0,
        mod_revision: 0,
    }))
}

pub(super) fn store_rate_limits(
    view: &View<'_>,
    row: &Row<RateLimits>,
    random: &mut dyn Random,
) -> Result<Plan<()>, QuotaError> {
    let mut txn = Txn::default();
    if row.create_revision == 0 {
        txn.insert::<RateLimits>(view.barrier(), &(), &row.value, random)?;
    } else {
        txn.update::<RateLimits>(view.barrier(), row, random)?;
    }
    Ok(Plan { txn, response: () })
}

/// Validates an interval or block duration.
fn check_duration(field: &'static str, requested: TtlRequest) -> Result<Option<Ttl>, QuotaError> {
    match requested.requested() {
        Some(ttl) if ttl.as_seconds() > RATE_INTERVAL_SECONDS_MAX => Err(QuotaError::argument(
            field,
            format!("must be at most {RATE_INTERVAL_SECONDS_MAX} seconds"),
        )),
        requested => Ok(requested),
    }
}

/// Checks that a quota's name is a single path segment.
pub(super) fn check_name(name: &Path) -> Result<(), QuotaError> {
    match name.segments().count() {
        1 => Ok(()),
        _ => Err(QuotaError::argument("name", "must not contain a slash")),
    }
}

/// Creates or replaces a rate limit.
///
/// # Errors
/// A field is invalid, another limit has the same path, or the maximum number of limits is reached.
pub fn write_rate_limit(
    permit: &Permit<'_, WriteRateLimit>,
    random: &mut dyn Random,
) -> Result<Plan<()>, QuotaError> {
    let action = permit.action();
    check_name(&action.name)?;
    let rate = u32::try_from(action.rate).ok().filter(|rate| *rate > 0);
    let rate = rate.ok_or_else(|| {
        QuotaError::argument("rate", format!("must be between 1 and {}", u32::MAX))
    })?;
    let interval = match check_duration("interval", action.interval)? {
        Some(interval) => interval,
        None => Ttl::from_seconds(INTERVAL_SECONDS_DEFAULT)
            .map_err(|error| QuotaError::argument("interval", error))?,
    };
    let path =
        QuotaPath::parse(&action.path).map_err(|problem| QuotaError::argument("path", problem))?;

    let view = permit.context().view;
    let mut row = load_rate_limits(view)?;
    let record = &mut row.value;
    let others = record
        .limits
        .iter()
        .filter(|limit| limit.name != action.name);
    if others.clone().any(|limit| limit.path.is_same(&path)) {
        return Err(QuotaError::argument(
            "path",
            "another rate limit already has this path",
        ));
    }
    check_count("rate limits", others.count(), RATE_LIMITS_MAX)?;

    let unmoved = record.limits.iter().find(|limit| limit.path.is_same(&path));
    let requested = action
        .inheritable
        .or(unmoved.map(|limit| limit.inheritable));

    let limit = RateLimitRecord {
        name: action.name.clone(),
        inheritable: requested.unwrap_or(path.is_global()),
        path,
        rate,
        interval,
        block: check_duration("block_interval", action.block)?,
        id: record.next_id,
    };
    record.next_id += 1;

    record.limits.retain(|limit| limit.name != action.name);
    record.limits.push(limit);
    record
        .limits
        .sort_by(|one, other| one.name.as_str().cmp(other.name.as_str()));

    check_size::<RateLimits>(record)?;
    store_rate_limits(view, &row, random)
}

/// Returns a rate limit.
///
/// # Errors
/// The limit does not exist.
pub fn read_rate_limit(permit: &Permit<'_, ReadRateLimit>) -> Result<RateLimitRecord, QuotaError> {
    let row = load_rate_limits(permit.context().view)?;
    let mut found = row
        .value
        .limits
        .into_iter()
        .filter(|limit| limit.name == permit.action().0);
    found.next().ok_or(QuotaError::NotFound)
}

/// Returns up to `limit` rate limits whose names follow `after`.
///
/// # Errors
/// Fails if storage cannot be read.
pub fn list_rate_limits(
    permit: &Permit<'_, ListRateLimits>,
    after: Option<&Path>,
    limit: usize,
) -> Result<RateLimitPage, QuotaError> {
    let limits = load_rate_limits(permit.context().view)?.value.limits;
    let (limits, next) = paginate(limits, |limit| &limit.name, after, limit);
    Ok(RateLimitPage { limits, next })
}

/// Returns one page of a list that is sorted by name, and the cursor for the next page.
pub(super) fn paginate<T>(
    quotas: Vec<T>,
    name: impl Fn(&T) -> &Path,
    after: Option<&Path>,
    limit: usize,
) -> (Vec<T>, Option<Path>) {
    let is_after_cursor = |row: &T| after.is_none_or(|after| name(row).as_str() > after.as_str());
    let mut remaining = quotas.into_iter().filter(is_after_cursor);
    let rows: Vec<T> = remaining
        .by_ref()
        .take(limit.clamp(1, PAGE_ROWS_MAX))
        .collect();
    let more = remaining.next().is_some();
    let next = rows.last().filter(|_| more).map(|row| name(row).clone());
    (rows, next)
}

/// Deletes a rate limit. Succeeds even if it does not exist.
///
/// # Errors
/// Storage cannot be read, or the record cannot be encrypted.
pub fn delete_rate_limit(
    permit: &Permit<'_, DeleteRateLimit>,
    random: &mut dyn Random,
) -> Result<Plan<()>, QuotaError> {
    let view = permit.context().view;
    let mut row = load_rate_limits(view)?;
    let before = row.value.limits.len();
    let name = &permit.action().0;
    row.value.limits.retain(|limit| limit.name != *name);
    if row.value.limits.len() == before {
        return Ok(Plan {
            txn: Txn::default(),
            response: (),
        });
    }
    store_rate_limits(view, &row, random)
}

/// Updates the settings shared by all rate limits.
///
/// # Errors
/// There are too many exempt paths.
pub fn write_config(
    permit: &Permit<'_, WriteQuotaConfig>,
    random: &mut dyn Random,
) -> Result<Plan<()>, QuotaError> {
    let WriteQuotaConfig { exempt, headers } = permit.action();
    if exempt
        .as_ref()
        .is_some_and(|paths| paths.len() > RATE_EXEMPT_PATHS_MAX)
    {
        let problem = format!("must not contain more than {RATE_EXEMPT_PATHS_MAX} paths");
        return Err(QuotaError::argument("rate_limit_exempt_paths", problem));
    }
    let view = permit.context().view;
    let mut row = load_rate_limits(view)?;
    if let Some(exempt) = exempt {
        row.value.exempt.clone_from(exempt);
    }
    row.value.headers = headers.unwrap_or(row.value.headers);
    store_rate_limits(view, &row, random)
}

/// Returns the exempt paths, and whether responses include rate limit headers.
///
/// # Errors
/// Fails if storage cannot be read.
pub fn read_config(
    permit: &Permit<'_, ReadQuotaConfig>,
) -> Result<(Vec<QuotaPath>, bool), QuotaError> {
    let record = load_rate_limits(permit.context().view)?.value;
    Ok((
        super::rate::effective_exemptions(&record.exempt),
        record.headers,
    ))
}
