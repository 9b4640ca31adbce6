//! Quota management and enforcement, as pure functions.
//!
//! Rate limits cap how often a client may call a node. This module does the arithmetic, and the
//! server stores each client's usage. Lease count quotas cap the number of leases and tokens. The
//! counts are exact, because the transaction that creates or removes a lease or token also updates
//! them.

mod action;
mod capacity;
mod count;
mod coverage;
mod error;
mod index;
mod initial_scan;
mod lease_count;
mod namespaces;
mod path;
mod rate;
mod rate_limit;

pub use action::{
    DeleteLeaseCount, DeleteRateLimit, ListLeaseCounts, ListRateLimits, ReadLeaseCount,
    ReadQuotaConfig, ReadRateLimit, WriteLeaseCount, WriteQuotaConfig, WriteRateLimit,
};
pub use count::{LeaseCountError, LeaseQuotaExceeded, update_lease_counts};
pub(crate) use count::{admit_lease, admit_token, tally_token_creation, tally_token_removal};
pub use error::QuotaError;
pub(crate) use index::QuotaIndex;
pub use initial_scan::count_existing;
pub use lease_count::{
    LeaseCount, LeaseCountPage, delete_lease_count, lease_count_usage, list_lease_counts,
    read_lease_count, write_lease_count,
};
pub(crate) use namespaces::delete_for_namespace;
pub use path::QuotaPath;
pub use rate::{RateDecision, RateRule, RateRules, RateWindow};
pub use rate_limit::{
    RateLimitPage, delete_rate_limit, list_rate_limits, read_config, read_rate_limit, write_config,
    write_rate_limit,
};

#[cfg(test)]
mod tests;
