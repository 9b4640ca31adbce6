//! Table `rate_limits`: limits on each client's request rate.
//!
//! - Key: fixed.
//! - Value (encrypted): all rate limits, sorted by name, and their shared settings. Each node
//!   caches them, and reloads them when it applies a log entry that changes the record.
//! - Lifetime: from the first rate limit.

use prost::Message;
use tenure_proto::state as proto;
use zeroize::Zeroizing;

use super::table::{FORMAT, Table, known_format};
use crate::{
    quota::QuotaPath,
    types::{Path, Ttl},
};

/// The table that holds all rate limits.
pub enum RateLimits {}

/// All rate limits.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RateLimitsRecord {
    /// Sorted by name.
    pub limits: Vec<RateLimitRecord>,
    /// Paths that are exempt from rate limits.
    pub exempt: Vec<QuotaPath>,
    /// Whether responses include rate limit headers.
    pub headers: bool,
    /// The ID to assign to the next limit.
    pub next_id: u64,
}

/// A rate limit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RateLimitRecord {
    /// The limit's name, a single path segment.
    pub name: Path,
    /// The path that the limit covers.
    pub path: QuotaPath,
    /// Whether a quota on a namespace also covers its descendants.
    pub inheritable: bool,
    /// Maximum number of requests per client and interval.
    pub rate: u32,
    /// Length of an interval.
    pub interval: Ttl,
    /// How long to block a client that exceeds the limit. `None` blocks it until its interval ends.
    pub block: Option<Ttl>,
    /// An ID that changes with every update. Nodes track client usage by this ID, so an update
    /// resets the usage.
    pub id: u64,
}

impl Table for RateLimits {
    const ID: u8 = 66;
    const NAME: &'static str = "rate_limits";
    const ENCRYPTED: bool = true;
    type Key = ();
    type Value = RateLimitsRecord;

    fn write_key((): &(), _out: &mut Vec<u8>) {}

    fn read_key(bytes: &[u8]) -> Option<()> {
        bytes.is_empty().then_some(())
    }

    fn encode(value: &RateLimitsRecord) -> Zeroizing<Vec<u8>> {
        let limits = value.limits.iter().map(|limit| proto::RateLimit {
            name: limit.name.as_str().into(),
            path: limit.path.as_str().into(),
            inheritable: limit.path.unless_default(limit.inheritable),
            rate: limit.rate.into(),
            interval_s: limit.interval.as_seconds(),
            block_interval_s: limit.block.map(Ttl::as_seconds),
            id: limit.id,
        });
        let exempt = value.exempt.iter().map(|path| path.as_str().into());
        let plain = proto::RateLimits {
            format: FORMAT,
            limits: limits.collect(),
            exempt_paths: exempt.collect(),
            headers: value.headers,
            next_id: value.next_id,
        };
        Zeroizing::new(plain.encode_to_vec())
    }

    fn decode(bytes: &[u8]) -> Option<RateLimitsRecord> {
        let plain = proto::RateLimits::decode(bytes)
            .ok()
            .filter(|p| known_format(p.format))?;

        let limit = |limit: proto::RateLimit| {
            let block = limit.block_interval_s.map(Ttl::from_seconds).transpose();
            let path = QuotaPath::parse(&limit.path).ok()?;
            Some(RateLimitRecord {
                name: Path::parse(&limit.name).ok()?,
                inheritable: limit.inheritable.unwrap_or(path.is_global()),
                path,
                // Treat a rate of 0 as corrupt, so that it cannot reject every request.
                rate: u32::try_from(limit.rate).ok().filter(|rate| *rate > 0)?,
                interval: Ttl::from_seconds(limit.interval_s).ok()?,
                block: block.ok()?,
                id: limit.id,
            })
        };

        let exempt = plain.exempt_paths.iter();
        Some(RateLimitsRecord {
            limits: plain.limits.into_iter().map(limit).collect::<Option<_>>()?,
            exempt: exempt
                .map(|path| QuotaPath::parse(path).ok())
                .collect::<Option<_>>()?,
            headers: plain.headers,
            next_id: plain.next_id,
        })
    }
}
