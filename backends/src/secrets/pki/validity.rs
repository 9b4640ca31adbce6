//! Computes the validity period of a certificate. Times are Unix seconds.

use prost_types::Timestamp;
use tenure_core::{
    request_error::RequestError,
    types::{Ttl, UnixMillis},
};

use super::role::Role;
pub(super) use crate::x509::template::Validity;
use crate::{
    fields::{Field, FieldKind},
    json,
    request::Request,
    x509::template::DEFAULT_BACKDATE_SECONDS,
};

/// The end of the year 9999, which is the latest time that a certificate can hold.
const LATEST: u64 = 253_402_300_799;

const TTL: Field = Field::new(
    "ttl",
    FieldKind::Duration,
    "The lifetime. It is reduced to the maximum of the role or mount, with a warning.",
);
const NOT_AFTER: Field = Field::new(
    "not_after",
    FieldKind::Text,
    "The expiry time in RFC 3339, instead of `ttl`.",
);
const NOT_BEFORE: Field = Field::new("not_before", FieldKind::Text, "The start time in RFC 3339.");
pub(super) const FIELDS: &[Field] = &[TTL, NOT_AFTER, NOT_BEFORE];
pub(super) const NOT_BEFORE_DURATION: Field = Field::new(
    "not_before_duration",
    FieldKind::Duration,
    "How far to backdate the certificate. Defaults to 30 seconds.",
);

/// Parses a time in RFC 3339. An empty string is no time.
fn parse_time(field: &str, text: &str) -> Result<Option<u64>, RequestError> {
    if text.is_empty() {
        return Ok(None);
    }
    let time = text.parse::<Timestamp>().ok();
    let seconds = time.and_then(|time| u64::try_from(time.seconds).ok());
    let problem = "must be a time from 1970 to 9999 in RFC 3339, such as 2030-01-31T00:00:00Z";
    seconds
        .filter(|seconds| *seconds <= LATEST)
        .map(Some)
        .ok_or_else(|| RequestError::argument(field, problem))
}

pub(super) fn format_time(seconds: u64) -> String {
    json::time(UnixMillis::new(seconds.saturating_mul(1_000)))
}

/// Returns the time in a role's `not_after_bound`, if it is not a keyword.
fn latest_expiry(role: &Role) -> Result<Option<u64>, RequestError> {
    match role.not_after_bound.as_str() {
        "permit" | "ttl-limited" | "forbid" => Ok(None),
        time => parse_time("", time).map_err(|_| {
            let problem = "must be permit, ttl-limited, forbid or a time in RFC 3339";
            RequestError::argument("not_after_bound", problem)
        }),
    }
}

/// Rejects a role with invalid times.
pub(super) fn check_role(role: &Role) -> Result<(), RequestError> {
    parse_time(NOT_AFTER.name, &role.not_after)?;
    parse_time(NOT_BEFORE.name, &role.not_before)?;
    latest_expiry(role).map(drop)
}

/// The values of [`FIELDS`], and the mount's settings.
pub(super) struct Requested {
    now: u64,
    ttl: Option<u64>,
    not_before: Option<u64>,
    not_after: Option<u64>,
    mount_ttl: u64,
    mount_max_ttl: u64,
}

impl Requested {
    /// Requests nothing, so that the defaults of the role and the mount apply.
    pub fn defaults(request: &Request<'_>) -> Self {
        let ttls = request.mount.effective_ttls(request.context.ttl);
        Self {
            now: request.stable_now().as_seconds(),
            ttl: None,
            not_before: None,
            not_after: None,
            mount_ttl: ttls.default_ttl().as_seconds(),
            mount_max_ttl: ttls.max_ttl().as_seconds(),
        }
    }

    pub fn read(request: &Request<'_>) -> Result<Self, RequestError> {
        let time =
            |field: &Field| parse_time(field.name, &request.text(field)?.unwrap_or_default());
        let requested = Self {
            ttl: request
                .duration(&TTL)?
                .map(Ttl::as_seconds)
                .and_then(nonzero),
            not_before: time(&NOT_BEFORE)?,
            not_after: time(&NOT_AFTER)?,
            ..Self::defaults(request)
        };

        if requested.ttl.is_some() && requested.not_after.is_some() {
            return Err(RequestError::argument(
                TTL.name,
                "cannot be combined with not_after",
            ));
        }
        Ok(requested)
    }

    /// Returns the end of the requested TTL, or of `default`.
    fn end_of_ttl(&self, default: u64, max: u64, warnings: &mut Vec<String>) -> u64 {
        if self.ttl.is_some_and(|ttl| ttl > max) {
            let max = json::go_duration(Ttl::from_seconds(max).ok());
            warnings.push(format!("ttl exceeds the maximum, and was reduced to {max}"));
        }
        self.now
            .saturating_add(self.ttl.unwrap_or(default).min(max))
    }

    fn backdated(&self, seconds: u64) -> u64 {
        let seconds = nonzero(seconds).unwrap_or(DEFAULT_BACKDATE_SECONDS);
        self.now.saturating_sub(seconds)
    }
}

fn nonzero(seconds: u64) -> Option<u64> {
    (seconds > 0).then_some(seconds)
}

impl Validity {
    /// Returns the requested validity of a CA. The mount's max TTL limits `ttl` but not `not_after`.
    pub(super) fn for_ca(
        request: &Request<'_>,
        warnings: &mut Vec<String>,
    ) -> Result<Self, RequestError> {
        let requested = Requested::read(request)?;
        let backdate = request
            .duration(&NOT_BEFORE_DURATION)?
            .map_or(0, Ttl::as_seconds);
        let default = requested.mount_ttl;
        let max = requested.mount_max_ttl;
        let validity = Self {
            not_before: requested
                .not_before
                .unwrap_or(requested.backdated(backdate)),
            not_after: requested
                .not_after
                .unwrap_or(requested.end_of_ttl(default, max, warnings)),
        };
        validity.checked(requested.now)
    }

    /// Returns the requested validity within the role's limits.
    pub(super) fn for_role(
        requested: &Requested,
        role: &Role,
        warnings: &mut Vec<String>,
    ) -> Result<Self, RequestError> {
        let max_ttl = nonzero(role.max_ttl).unwrap_or(requested.mount_max_ttl);
        let default_ttl = nonzero(role.ttl).unwrap_or(requested.mount_ttl);
        let fixed_end = parse_time(NOT_AFTER.name, &role.not_after)?;
        if fixed_end.is_some() && requested.ttl.is_some() {
            return Err(RequestError::argument(
                TTL.name,
                "cannot be combined with the role's not_after",
            ));
        }

        let default_end = fixed_end.unwrap_or(requested.end_of_ttl(default_ttl, max_ttl, warnings));
        let latest = match role.not_after_bound.as_str() {
            "forbid" if requested.not_after.is_some() => return Err(forbidden(&NOT_AFTER)),
            "ttl-limited" => default_end,
            _ => fixed_end.unwrap_or(requested.now.saturating_add(max_ttl)),
        };
        let allowed_end = latest_expiry(role)?.map_or(latest, |bound| bound.min(latest));

        let not_after = requested.not_after.unwrap_or(default_end);
        if not_after > allowed_end {
            let problem = format!(
                "this role allows nothing later than {}",
                format_time(allowed_end)
            );
            return Err(RequestError::argument(NOT_AFTER.name, problem));
        }

        let fixed_start = parse_time(NOT_BEFORE.name, &role.not_before)?;
        let default_start = fixed_start.unwrap_or(requested.backdated(role.not_before_duration));
        let earliest = match role.not_before_bound.as_str() {
            "forbid" if requested.not_before.is_some() => return Err(forbidden(&NOT_BEFORE)),
            // A certificate may start earlier by as much as it ends earlier than it could.
            "permit" if fixed_start.is_none() => default_start.saturating_sub(latest - not_after),
            _ => default_start,
        };

        let not_before = requested.not_before.unwrap_or(default_start);
        if not_before < earliest {
            let problem = format!(
                "this role allows nothing earlier than {}",
                format_time(earliest)
            );
            return Err(RequestError::argument(NOT_BEFORE.name, problem));
        }

        Self {
            not_before,
            not_after,
        }
        .checked(requested.now)
    }

    /// Rejects a period that is empty or has already ended.
    pub(super) fn checked(self, now: u64) -> Result<Self, RequestError> {
        let problem = match self.not_after {
            end if end <= now => "must be in the future",
            end if end <= self.not_before => "must be later than not_before",
            end if end > LATEST => "must not be later than the year 9999",
            _ => return Ok(self),
        };
        Err(RequestError::argument(NOT_AFTER.name, problem))
    }
}

fn forbidden(field: &Field) -> RequestError {
    RequestError::argument(field.name, "is not allowed by this role")
}
