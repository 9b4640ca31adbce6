//! Quota management actions and the policy paths that authorize them.

use super::QuotaPath;
use crate::{
    policy::Operation,
    token::{Action, RequiredAccess},
    types::{Path, TtlRequest},
};

/// Create or update a rate limit quota.
pub struct WriteRateLimit {
    /// The quota's name, a single path segment.
    pub name: Path,
    /// The path that the quota applies to.
    pub path: String,
    /// Whether a quota on a namespace also covers its descendants. With `None`, an update that has the
    /// same path keeps the value.
    pub inheritable: Option<bool>,
    /// The maximum number of requests per client in each interval.
    pub rate: u64,
    /// The length of an interval.
    pub interval: TtlRequest,
    /// How long to block a client that exceeds the limit.
    pub block: TtlRequest,
}
/// Read a rate limit quota.
pub struct ReadRateLimit(pub Path);
/// List the rate limit quotas.
pub struct ListRateLimits;
/// Delete a rate limit quota.
pub struct DeleteRateLimit(pub Path);
/// Update the settings shared by all rate limits. `None` keeps the current value.
pub struct WriteQuotaConfig {
    /// The paths that are exempt from rate limits.
    pub exempt: Option<Vec<QuotaPath>>,
    /// Whether responses include rate limit headers.
    pub headers: Option<bool>,
}
/// Read the settings shared by all rate limits.
pub struct ReadQuotaConfig;
/// Create or update a lease count quota.
pub struct WriteLeaseCount {
    /// The quota's name, a single path segment.
    pub name: Path,
    /// The path that the quota applies to.
    pub path: String,
    /// Whether a quota on a namespace also covers its descendants. With `None`, an update that has the
    /// same path keeps the value.
    pub inheritable: Option<bool>,
    /// The maximum number of leases and tokens.
    pub max: u64,
}
/// Read a lease count quota.
pub struct ReadLeaseCount(pub Path);
/// List the lease count quotas.
pub struct ListLeaseCounts;
/// Delete a lease count quota.
pub struct DeleteLeaseCount(pub Path);

const RATE_LIMIT_PATH: &str = "sys/quotas/rate-limit";
const LEASE_COUNT_PATH: &str = "sys/quotas/lease-count";
const CONFIG_PATH: &str = "sys/quotas/config";

fn join_path(prefix: &str, name: &Path) -> String {
    format!("{prefix}/{}", name.as_str())
}

impl Action for WriteRateLimit {
    fn required_access(&self) -> RequiredAccess<'_> {
        RequiredAccess::new(Operation::Update, join_path(RATE_LIMIT_PATH, &self.name))
    }
}

impl Action for ReadRateLimit {
    fn required_access(&self) -> RequiredAccess<'_> {
        RequiredAccess::new(Operation::Read, join_path(RATE_LIMIT_PATH, &self.0))
    }
}

impl Action for ListRateLimits {
    fn required_access(&self) -> RequiredAccess<'_> {
        RequiredAccess::new(Operation::List, RATE_LIMIT_PATH)
    }
}

impl Action for DeleteRateLimit {
    fn required_access(&self) -> RequiredAccess<'_> {
        RequiredAccess::new(Operation::Delete, join_path(RATE_LIMIT_PATH, &self.0))
    }
}

impl Action for WriteQuotaConfig {
    fn required_access(&self) -> RequiredAccess<'_> {
        RequiredAccess::new(Operation::Update, CONFIG_PATH)
    }
}

impl Action for ReadQuotaConfig {
    fn required_access(&self) -> RequiredAccess<'_> {
        RequiredAccess::new(Operation::Read, CONFIG_PATH)
    }
}

impl Action for WriteLeaseCount {
    fn required_access(&self) -> RequiredAccess<'_> {
        RequiredAccess::new(Operation::Update, join_path(LEASE_COUNT_PATH, &self.name))
    }
}

impl Action for ReadLeaseCount {
    fn required_access(&self) -> RequiredAccess<'_> {
        RequiredAccess::new(Operation::Read, join_path(LEASE_COUNT_PATH, &self.0))
    }
}

impl Action for ListLeaseCounts {
    fn required_access(&self) -> RequiredAccess<'_> {
        RequiredAccess::new(Operation::List, LEASE_COUNT_PATH)
    }
}

impl Action for DeleteLeaseCount {
    fn required_access(&self) -> RequiredAccess<'_> {
        RequiredAccess::new(Operation::Delete, join_path(LEASE_COUNT_PATH, &self.0))
    }
}
