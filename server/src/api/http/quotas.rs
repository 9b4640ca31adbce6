//! HTTP routes of `QuotaService`: `sys/quotas/…`.

use serde_json::json;
use tenure_backends::{
    Comparison,
    fields::{
        Field,
        FieldKind::{Bool, Duration, Number, Statements, Text},
    },
    unsupported::Unsupported,
};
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

const PATH: Field = Field::new(
    "path",
    Text,
    "Path prefix that the quota covers. If it is empty, the quota is global.",
)
.compared_as(Comparison::PATH);
const INHERITABLE: Field = Field::new(
    "inheritable",
    Bool,
    "Whether a quota on a namespace also covers its descendants. Initially true only for a global quota.",
)
.ignored_if_empty();
const RATE: Field = Field::new(
    "rate",
    Number,
    "Maximum number of requests per client and interval.",
)
.required()
.restricts();
const INTERVAL: Field = Field::new(
    "interval",
    Duration,
    "Length of the interval, from 1 second to 1 day.",
)
.default("1")
.ignored_if_empty()
.restricts();
const BLOCK_INTERVAL: Field = Field::new(
    "block_interval",
    Duration,
    "How long a client that exceeds the rate is blocked, at most 1 day. 0 means for the rest of \
     the interval.",
)
.restricts();
const MAX_LEASES: Field = Field::new("max_leases", Number, "Maximum number of leases and tokens.")
    .required()
    .restricts();
const EXEMPT_PATHS: Field = Field::new(
    "rate_limit_exempt_paths",
    Statements,
    "Path prefixes that are exempt from rate limits.",
)
.cleared_by_null()
.compared_as(Comparison::PATH);
const RESPONSE_HEADERS: Field = Field::new(
    "enable_rate_limit_response_headers",
    Bool,
    "Add the `x-ratelimit-limit`, `x-ratelimit-remaining` and `retry-after` headers to \
     responses.",
);

// Clients copy these fields from a read response.
const TYPE: Field = Field::new(
    "type",
    Text,
    "Ignored: the request path determines the type.",
);
const NAME: Field = Field::new(
    "name",
    Text,
    "Ignored: the request path determines the name.",
);

fn name(input: &Input) -> String {
    input.capture().unwrap_or_default().to_owned()
}

/// Checks the types of the fields that are ignored.
fn check_echoed_fields(input: &Input) -> Result<(), Error> {
    input.fields.text(&TYPE)?;
    input.fields.text(&NAME).map(drop)
}

impl HttpCall for v1::WriteRateLimitRequest {
    const ROUTES: &'static [Route] = &[write(RATE_LIMIT)];
    const FIELDS: &'static [Field] = &[
        PATH,
        INHERITABLE,
        RATE,
        INTERVAL,
        BLOCK_INTERVAL,
        TYPE,
        NAME,
    ];
    const UNSUPPORTED: &'static [Unsupported] = unsupported::RATE_LIMIT;

    fn from_http(input: &mut Input) -> Result<Self, Error> {
        check_echoed_fields(input)?;
        let block = input.fields.duration(&BLOCK_INTERVAL)?;
        let limit = v1::RateLimit {
            name: name(input),
            path: input.fields.text(&PATH)?,
            inheritable: input.fields.optional_flag(&INHERITABLE)?,
            rate: input.fields.number(&RATE)?.unwrap_or(0),
            interval: input.fields.duration(&INTERVAL)?,
            block_interval: block.filter(|block| block.seconds > 0),
        };
        Ok(Self { limit: Some(limit) })
    }

    fn to_reply(response: Self::Answer, _input: &Input) -> Reply {
        Reply::no_content_or_warnings(response.warnings)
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
            NAME.name: limit.name,
            TYPE.name: "rate-limit",
            PATH.name: limit.path,
            INHERITABLE.name: limit.inheritable,
            "role": "",
            RATE.name: limit.rate,
            INTERVAL.name: seconds(limit.interval.as_ref()),
            BLOCK_INTERVAL.name: seconds(limit.block_interval.as_ref()),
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
    const FIELDS: &'static [Field] = &[EXEMPT_PATHS, RESPONSE_HEADERS];
    const UNSUPPORTED: &'static [Unsupported] = unsupported::QUOTA_CONFIG;

    fn from_http(input: &mut Input) -> Result<Self, Error> {
        let paths = input.fields.verbatim_list(&EXEMPT_PATHS)?;
        Ok(Self {
            rate_limit_exempt_paths: paths.map(|paths| v1::QuotaPaths { paths }),
            enable_rate_limit_response_headers: input.fields.optional_flag(&RESPONSE_HEADERS)?,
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
            EXEMPT_PATHS.name: response.rate_limit_exempt_paths,
            RESPONSE_HEADERS.name: response.enable_rate_limit_response_headers,
            "enable_rate_limit_audit_logging": false,
        }))
    }
}

impl HttpCall for v1::WriteLeaseCountRequest {
    const ROUTES: &'static [Route] = &[write(LEASE_COUNT)];
    const FIELDS: &'static [Field] = &[PATH, INHERITABLE, MAX_LEASES, TYPE, NAME];
    const UNSUPPORTED: &'static [Unsupported] = unsupported::LEASE_COUNT_QUOTA;

    fn from_http(input: &mut Input) -> Result<Self, Error> {
        check_echoed_fields(input)?;
        let quota = v1::LeaseCountQuota {
            name: name(input),
            path: input.fields.text(&PATH)?,
            inheritable: input.fields.optional_flag(&INHERITABLE)?,
            max_leases: input.fields.number(&MAX_LEASES)?.unwrap_or(0),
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
                .chain(response.warnings)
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
        let mut data = json!({
            NAME.name: quota.name,
            TYPE.name: "lease-count",
            PATH.name: quota.path,
            "role": "",
            MAX_LEASES.name: quota.max_leases,
            "counter": quota.count,
            "counting": quota.counting,
        });
        if let Some(inheritable) = quota.inheritable {
            data[INHERITABLE.name] = inheritable.into();
        }

        Reply::data(data)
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
