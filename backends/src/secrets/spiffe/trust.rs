//! The one record that holds a mount's authorities and its sequence, and the watch on it.

use tenure_core::{request_error::RequestError, state::SecretOperation, types::UnixMillis};

use super::authority::Authority;
use crate::{
    errors::NOT_FOUND,
    records::Record,
    request::{Request, Scope},
    watch::{LatestVersion, WatchSupport},
};

/// The name of the only record, and of the watched secret.
const NAME: &str = "current";

/// How long an identity is assumed to outlive its TTL, because of slow requests and clocks.
const MARGIN_MS: u64 = 300_000;

pub(super) static WATCH: WatchSupport = WatchSupport {
    read_prefix: "trust",
    list_prefix: "trust",
    has_directories: false,
    has_versions: false,
    scan: |_| Err(NOT_FOUND),
    latest,
};

#[derive(prost::Message)]
#[prost(skip_debug)]
pub(super) struct Trust {
    /// The number of the last change. It is 0 until the mount is configured.
    #[prost(uint64, tag = "1")]
    pub sequence: u64,
    /// The CAs, oldest first.
    #[prost(message, repeated, tag = "2")]
    pub x509: Vec<Authority>,
    /// The keys that sign JWTs, oldest first.
    #[prost(message, repeated, tag = "3")]
    pub jwt: Vec<Authority>,
    /// The longest TTL that any role has ever had, in seconds.
    #[prost(uint64, tag = "4")]
    pub longest_ttl: u64,
    #[prost(uint64, tag = "5")]
    pub denied_names: u64,
}

impl Record for Trust {
    const KIND: u8 = 1;
}

impl Trust {
    pub fn load(scope: &Scope<'_>) -> Result<Self, RequestError> {
        Ok(scope.get(NAME)?.unwrap_or_default())
    }

    /// Returns how long any identity may be accepted after it was minted.
    pub fn identity_life_ms(&self) -> u64 {
        self.longest_ttl
            .saturating_mul(1_000)
            .saturating_add(MARGIN_MS)
    }

    /// Returns how long an identity that exists at `now` may still be accepted.
    pub fn denial_ms(&self, now: UnixMillis) -> u64 {
        let authorities = self.x509.iter().chain(&self.jwt);
        let remaining_ms = authorities.map(|one| one.remaining_ms(now)).max();
        self.identity_life_ms()
            .min(remaining_ms.unwrap_or(0) + MARGIN_MS)
    }

    /// Raises the sequence and returns it. It follows the clock, so that a number is not used again
    /// after an exact restore.
    pub fn advance(&mut self, scope: &Scope<'_>) -> u64 {
        self.sequence = scope.context.now.get().max(self.sequence + 1);
        self.sequence
    }

    /// Stores a change that watchers need not know of.
    pub fn save(&self, request: &mut Request<'_>) -> Result<(), RequestError> {
        request.put(NAME, self)
    }

    /// Stores a change under a new sequence, and tells the watchers.
    pub fn publish(&mut self, request: &mut Request<'_>) -> Result<(), RequestError> {
        let scope = request.scope;
        let sequence = self.advance(&scope);
        scope.record_change(
            &mut request.txn,
            NAME,
            SecretOperation::Write,
            &[sequence],
            sequence,
        )?;
        self.save(request)
    }
}

fn latest(scope: &Scope<'_>) -> Result<Option<LatestVersion>, RequestError> {
    let version = Trust::load(scope)?.sequence;
    Ok((version > 0).then(|| LatestVersion {
        version,
        ..LatestVersion::default()
    }))
}
