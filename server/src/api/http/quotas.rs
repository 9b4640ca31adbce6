//! HTTP routes of `QuotaService`: `sys/quotas/…`.

use serde_json::json;
use tenure_backends::unsupported::Unsupported;
use tenure_proto::v1;

use super::{
    HttpCall,
    body::Input,
    reply::Reply,
    route::{Route, delete, list, read, write},
    seconds, unsupported,
};
use crate::error::Error;

const RATE_LIMIT: &str = "/v1/sys/quotas/rate-limit/{name}";
const LEASE_COUNT: &str = "/v1/sys/quotas/lease-count/{name}";

fn name(input: &Input) -> String {
    input.capture().unwrap_or_default().to_owned()
}

/// Takes a non-negative integer field, which defaults to 0.
fn take_u64(input: &mut Input, field: &'static str) -> Result<u64, Error> {
    let value = input.fields.integer(field)?.unwrap_or_default();
    u64::try_from(value)
        .map_err(|_| Error::invalid_argument(format!("{field}: must not be negative")))
}

/// Consumes `type` and `name`, which clients copy from a read response. Both are ignored, because
/// the path determines them.
fn take_echoed_fields(input: &mut Input) -> Result<(), Error> {
    for field in ["type", "name"] {
        input.fields.text(field)?;
    }
    Ok(())
}

impl HttpCall for v1::WriteRateLimitRequest {
    const ROUTES: &'static [Route] = &[write(RATE_LIMIT)];
    const UNSUPPORTED: &'static [Unsupported] = unsupported::RATE_LIMIT;

    fn from_http(input: &mut Input) -> Result<Self, Error> {
        take_echoed_fields(input)?;
        // Clients send 0 to disable blocking.
        let block = input.fields.duration("block_interval")?;
        let limit = v1::RateLimit {
            name: name(input),
            path: input.fields.text("path")?,
            rate: take_u64(input, "rate")?,
            interval: input.fields.duration("interval")?,
            block_interval: block.filter(|block| block.seconds > 0),
        };
        Ok(Self { limit: Some(limit) })
    }
}

impl HttpCall for v1::ReadRateLimitRequest {
    const ROUTES: &'static [Route] = &[read(RATE_LIMIT)];

    fn from_http(input: &mut Input) -> Result<Self, Error> {
        Ok(Self { name: name(input) })
    }

    fn to_reply(response: Self::Answer, _input: &Input) -> Reply {
        let limit = response.limit.unwrap_or_default();
        Reply::data(json!({
            "name": limit.name,
            "type": "rate-limit",
            "path": limit.path,
            "role": "",
            "rate": limit.rate,
            "interval": seconds(limit.interval.as_ref()),
            "block_interval": seconds(limit.block_interval.as_ref()),
        }))
    }
}

impl HttpCall for v1::ListRateLimitsRequest {
    const ROUTES: &'static [Route] = &[list("/v1/sys/quotas/rate-limit")];

    fn from_http(input: &mut Input) -> Result<Self, Error> {
        input.window = input.query.window()?;
        Ok(Self::default())
    }

    fn to_reply(response: Self::Answer, input: &Input) -> Reply {
        let names = response.limits.into_iter().map(|limit| limit.name);
        Reply::list(names, &input.window, Vec::new())
    }
}

impl HttpCall for v1::DeleteRateLimitRequest {
    const ROUTES: &'static [Route] = &[delete(RATE_LIMIT)];

    fn from_http(input: &mut Input) -> Result<Self, Error> {
        Ok(Self { name: name(input) })
    }
}

impl HttpCall for v1::WriteQuotaConfigRequest {
    const ROUTES: &'static [Route] = &[write("/v1/sys/quotas/config")];
    const UNSUPPORTED: &'static [Unsupported] = unsupported::QUOTA_CONFIG;

    fn from_http(input: &mut Input) -> Result<Self, Error> {
        let fields = &mut input.fields;
        let is_set = fields.has("rate_limit_exempt_paths");
        let paths = fields.string_list("rate_limit_exempt_paths")?;
        Ok(Self {
            rate_limit_exempt_paths: is_set.then_some(v1::QuotaPaths { paths }),
            enable_rate_limit_response_headers: fields
                .flag("enable_rate_limit_response_headers")?,
        })
    }
}

impl HttpCall for v1::ReadQuotaConfigRequest {
    const ROUTES: &'static [Route] = &[read("/v1/sys/quotas/config")];

    fn from_http(_input: &mut Input) -> Result<Self, Error> {
        Ok(Self {})
    }

    fn to_reply(response: Self::Answer, _input: &Input) -> Reply {
        Reply::data(json!({
            "rate_limit_exempt_paths": response.rate_limit_exempt_paths,
            "enable_rate_limit_response_headers": response.enable_rate_limit_response_headers,
            "enable_rate_limit_audit_logging": false,
        }))
    }
}

impl HttpCall for v1::WriteLeaseCountRequest {
    const ROUTES: &'static [Route] = &[write(LEASE_COUNT)];
    const UNSUPPORTED: &'static [Unsupported] = unsupported::LEASE_COUNT_QUOTA;

    fn from_http(input: &mut Input) -> Result<Self, Error> {
        take_echoed_fields(input)?;
        let quota = v1::LeaseCountQuota {
            name: name(input),
            path: input.fields.text("path")?,
            max_leases: take_u64(input, "max_leases")?,
            ..v1::LeaseCountQuota::default()
        };
        Ok(Self { quota: Some(quota) })
    }

    fn to_reply(response: Self::Answer, _input: &Input) -> Reply {
        let warning = "existing leases are still being counted; until then, the quota enforces the \
             count so far";
        Reply::no_content_or_warnings(
            response
                .counting
                .then(|| warning.to_owned())
                .into_iter()
                .collect(),
        )
    }
}

impl HttpCall for v1::ReadLeaseCountRequest {
    const ROUTES: &'static [Route] = &[read(LEASE_COUNT)];

    fn from_http(input: &mut Input) -> Result<Self, Error> {
        Ok(Self { name: name(input) })
    }

    fn to_reply(response: Self::Answer, _input: &Input) -> Reply {
        let quota = response.quota.unwrap_or_default();
        Reply::data(json!({
            "name": quota.name,
            "type": "lease-count",
            "path": quota.path,
            "role": "",
            "max_leases": quota.max_leases,
            "counter": quota.count,
            "counting": quota.counting,
        }))
    }
}

impl HttpCall for v1::ListLeaseCountsRequest {
    const ROUTES: &'static [Route] = &[list("/v1/sys/quotas/lease-count")];

    fn from_http(input: &mut Input) -> Result<Self, Error> {
        input.window = input.query.window()?;
        Ok(Self::default())
    }

    fn to_reply(response: Self::Answer, input: &Input) -> Reply {
        let names = response.quotas.into_iter().map(|quota| quota.name);
        Reply::list(names, &input.window, Vec::new())
    }
}

impl HttpCall for v1::DeleteLeaseCountRequest {
    const ROUTES: &'static [Route] = &[delete(LEASE_COUNT)];

    fn from_http(input: &mut Input) -> Result<Self, Error> {
        Ok(Self { name: name(input) })
    }
}
