//! `QuotaService` calls.

use tenure_core::{
    quota::{
        self, DeleteLeaseCount, DeleteRateLimit, LeaseCount, ListLeaseCounts, ListRateLimits,
        QuotaPath, ReadLeaseCount, ReadQuotaConfig, ReadRateLimit, WriteLeaseCount,
        WriteQuotaConfig, WriteRateLimit,
    },
    state::RateLimitRecord,
    token::Permit,
    types::Path,
};
use tenure_proto::v1;

use super::convert::{duration, page_rows, page_start, page_token, ttl};
use crate::{
    error::Error,
    pipeline::{Access, Call, ListCall, ListHooks, Planned, Scope},
    random::SystemRandom,
};

fn parse_name(text: &str) -> Result<Path, Error> {
    Path::parse(text).map_err(|error| Error::invalid_argument(format!("name: {error}")))
}

/// Decodes a quota name from a page token.
fn decode_page_key(bytes: &[u8]) -> Option<Path> {
    Path::parse(std::str::from_utf8(bytes).ok()?).ok()
}

fn next_page_token(next: Option<&Path>) -> String {
    page_token(next.map(|name| name.as_str().as_bytes()))
}

impl Call for v1::WriteRateLimitRequest {
    const ACCESS: Access = Access::Write;
    type Action = WriteRateLimit;

    fn action(&self) -> Result<WriteRateLimit, Error> {
        let limit = self.limit.clone().unwrap_or_default();
        Ok(WriteRateLimit {
            name: parse_name(&limit.name)?,
            path: limit.path,
            inheritable: limit.inheritable,
            rate: limit.rate,
            interval: ttl("interval", limit.interval.as_ref())?,
            block: ttl("block_interval", limit.block_interval.as_ref())?,
        })
    }

    fn plan(
        &self,
        permit: &Permit<'_, WriteRateLimit>,
        _scope: &Scope<'_>,
    ) -> Result<Planned<Self::Answer>, Error> {
        let plan = quota::write_rate_limit(permit, &mut SystemRandom)?;

        Ok(Planned::new(
            plan.txn,
            v1::WriteRateLimitResponse::default(),
        ))
    }
}

fn rate_limit_to_proto(record: RateLimitRecord) -> v1::RateLimit {
    v1::RateLimit {
        name: record.name.as_str().to_owned(),
        path: record.path.as_str().to_owned(),
        inheritable: Some(record.inheritable),
        rate: record.rate.into(),
        interval: Some(duration(record.interval)),
        block_interval: record.block.map(duration),
    }
}

impl Call for v1::ReadRateLimitRequest {
    const ACCESS: Access = Access::Read;
    type Action = ReadRateLimit;

    fn action(&self) -> Result<ReadRateLimit, Error> {
        Ok(ReadRateLimit(parse_name(&self.name)?))
    }

    fn plan(
        &self,
        permit: &Permit<'_, ReadRateLimit>,
        _scope: &Scope<'_>,
    ) -> Result<Planned<Self::Answer>, Error> {
        let found = quota::read_rate_limit(permit)?;
        Ok(Planned::read_only(v1::ReadRateLimitResponse {
            limit: Some(rate_limit_to_proto(found)),
        }))
    }
}

impl Call for v1::ListRateLimitsRequest {
    const ACCESS: Access = Access::Read;
    const LIST: Option<ListHooks<Self>> = Self::HOOKS;
    type Action = ListRateLimits;

    fn action(&self) -> Result<ListRateLimits, Error> {
        Ok(ListRateLimits)
    }

    fn plan(
        &self,
        permit: &Permit<'_, ListRateLimits>,
        _scope: &Scope<'_>,
    ) -> Result<Planned<Self::Answer>, Error> {
        let start = page_start(&self.page_token, decode_page_key)?;
        let rows = page_rows(self.page_size);
        let page = quota::list_rate_limits(permit, start.as_ref(), rows)?;
        Ok(Planned::read_only(v1::ListRateLimitsResponse {
            limits: page.limits.into_iter().map(rate_limit_to_proto).collect(),
            next_page_token: next_page_token(page.next.as_ref()),
        }))
    }
}

pagination!(v1::ListRateLimitsRequest, limits, |limit| limit
    .name
    .clone());

impl Call for v1::DeleteRateLimitRequest {
    const ACCESS: Access = Access::Write;
    type Action = DeleteRateLimit;

    fn action(&self) -> Result<DeleteRateLimit, Error> {
        Ok(DeleteRateLimit(parse_name(&self.name)?))
    }

    fn plan(
        &self,
        permit: &Permit<'_, DeleteRateLimit>,
        _scope: &Scope<'_>,
    ) -> Result<Planned<Self::Answer>, Error> {
        let plan = quota::delete_rate_limit(permit, &mut SystemRandom)?;
        Ok(Planned::new(plan.txn, v1::DeleteRateLimitResponse {}))
    }
}

impl Call for v1::WriteQuotaConfigRequest {
    const ACCESS: Access = Access::Write;
    type Action = WriteQuotaConfig;

    fn action(&self) -> Result<WriteQuotaConfig, Error> {
        let path = |path: &String| {
            QuotaPath::parse(path).map_err(|problem| {
                Error::invalid_argument(format!("rate_limit_exempt_paths: {problem}"))
            })
        };
        let exempt = self.rate_limit_exempt_paths.as_ref();
        // An empty path would cover every request. As in Vault, it exempts nothing.
        let exempt = exempt
            .map(|exempt| exempt.paths.iter().filter(|path| !path.is_empty()))
            .map(|paths| paths.map(path).collect());
        Ok(WriteQuotaConfig {
            exempt: exempt.transpose()?,
            headers: self.enable_rate_limit_response_headers,
        })
    }

    fn plan(
        &self,
        permit: &Permit<'_, WriteQuotaConfig>,
        _scope: &Scope<'_>,
    ) -> Result<Planned<Self::Answer>, Error> {
        let plan = quota::write_config(permit, &mut SystemRandom)?;
        Ok(Planned::new(plan.txn, v1::WriteQuotaConfigResponse {}))
    }
}

impl Call for v1::ReadQuotaConfigRequest {
    const ACCESS: Access = Access::Read;
    type Action = ReadQuotaConfig;

    fn action(&self) -> Result<ReadQuotaConfig, Error> {
        Ok(ReadQuotaConfig)
    }

    fn plan(
        &self,
        permit: &Permit<'_, ReadQuotaConfig>,
        _scope: &Scope<'_>,
    ) -> Result<Planned<Self::Answer>, Error> {
        let (exempt, headers) = quota::read_config(permit)?;
        let exempt = exempt.iter().map(|path| path.as_str().to_owned());
        Ok(Planned::read_only(v1::ReadQuotaConfigResponse {
            rate_limit_exempt_paths: exempt.collect(),
            enable_rate_limit_response_headers: headers,
        }))
    }
}

impl Call for v1::WriteLeaseCountRequest {
    const ACCESS: Access = Access::Write;
    type Action = WriteLeaseCount;

    fn action(&self) -> Result<WriteLeaseCount, Error> {
        let quota = self.quota.clone().unwrap_or_default();
        Ok(WriteLeaseCount {
            name: parse_name(&quota.name)?,
            path: quota.path,
            inheritable: quota.inheritable,
            max: quota.max_leases,
        })
    }

    fn plan(
        &self,
        permit: &Permit<'_, WriteLeaseCount>,
        _scope: &Scope<'_>,
    ) -> Result<Planned<Self::Answer>, Error> {
        let plan = quota::write_lease_count(permit, &mut SystemRandom)?;

        Ok(Planned::new(
            plan.txn,
            v1::WriteLeaseCountResponse {
                counting: plan.response,
                warnings: Vec::new(),
            },
        ))
    }
}

fn lease_count_to_proto(found: LeaseCount) -> v1::LeaseCountQuota {
    v1::LeaseCountQuota {
        name: found.quota.name.as_str().to_owned(),
        path: found.quota.path.as_str().to_owned(),
        inheritable: found.quota.path.unless_default(found.quota.inheritable),
        max_leases: found.quota.max,
        count: found.count,
        counting: found.quota.counting,
    }
}

impl Call for v1::ReadLeaseCountRequest {
    const ACCESS: Access = Access::Read;
    type Action = ReadLeaseCount;

    fn action(&self) -> Result<ReadLeaseCount, Error> {
        Ok(ReadLeaseCount(parse_name(&self.name)?))
    }

    fn plan(
        &self,
        permit: &Permit<'_, ReadLeaseCount>,
        _scope: &Scope<'_>,
    ) -> Result<Planned<Self::Answer>, Error> {
        let found = quota::read_lease_count(permit)?;
        Ok(Planned::read_only(v1::ReadLeaseCountResponse {
            quota: Some(lease_count_to_proto(found)),
        }))
    }
}

impl Call for v1::ListLeaseCountsRequest {
    const ACCESS: Access = Access::Read;
    const LIST: Option<ListHooks<Self>> = Self::HOOKS;
    type Action = ListLeaseCounts;

    fn action(&self) -> Result<ListLeaseCounts, Error> {
        Ok(ListLeaseCounts)
    }

    fn plan(
        &self,
        permit: &Permit<'_, ListLeaseCounts>,
        _scope: &Scope<'_>,
    ) -> Result<Planned<Self::Answer>, Error> {
        let start = page_start(&self.page_token, decode_page_key)?;
        let rows = page_rows(self.page_size);
        let page = quota::list_lease_counts(permit, start.as_ref(), rows)?;
        Ok(Planned::read_only(v1::ListLeaseCountsResponse {
            quotas: page.quotas.into_iter().map(lease_count_to_proto).collect(),
            next_page_token: next_page_token(page.next.as_ref()),
        }))
    }
}

pagination!(v1::ListLeaseCountsRequest, quotas, |quota| quota
    .name
    .clone());

impl Call for v1::DeleteLeaseCountRequest {
    const ACCESS: Access = Access::Write;
    type Action = DeleteLeaseCount;

    fn action(&self) -> Result<DeleteLeaseCount, Error> {
        Ok(DeleteLeaseCount(parse_name(&self.name)?))
    }

    fn plan(
        &self,
        permit: &Permit<'_, DeleteLeaseCount>,
        _scope: &Scope<'_>,
    ) -> Result<Planned<Self::Answer>, Error> {
        let plan = quota::delete_lease_count(permit, &mut SystemRandom)?;
        Ok(Planned::new(plan.txn, v1::DeleteLeaseCountResponse {}))
    }
}
