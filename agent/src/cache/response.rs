//! A cached response. When it is served, its TTL field is rewritten to the remaining TTL.

use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use http::{HeaderMap, HeaderValue, StatusCode, header::AGE};
use tenure_client::{Relayed, Secret};
use tokio::time::Instant;
use zeroize::Zeroizing;

use crate::limits::EXPIRY_MARGIN_MS_MAX;

/// The header that reports a cache hit or miss.
pub const X_CACHE: &str = "x-cache";

/// The lease or token in a response.
#[derive(Debug)]
pub enum Leased {
    /// A lease.
    Lease {
        /// The lease ID.
        id: String,
    },
    /// A token.
    Token {
        /// The token.
        token: Secret,
        /// Its accessor.
        accessor: String,
        /// Whether it outlives the token that created it.
        is_orphan: bool,
    },
}

/// The location of the TTL in a response body.
#[derive(Clone, Debug)]
pub enum TtlLocation {
    /// The byte range of a number of seconds in a JSON body.
    Json(Range<usize>),
    /// A function that encodes the TTL field of a gRPC message. Appending its output overrides the
    /// original, because the last occurrence of a protobuf field wins.
    Message(fn(i64) -> Vec<u8>),
}

/// The lease or token found in a response, with its TTL.
#[derive(Debug)]
pub struct LeaseInfo {
    /// The lease or token.
    pub leased: Leased,
    /// Its TTL.
    pub ttl: Duration,
    /// Whether it is renewable. If not, it is tracked until it expires, but never served from the
    /// cache.
    pub renewable: bool,
    /// The location of the TTL in the body.
    pub ttl_location: TtlLocation,
}

/// A cached response.
pub struct CachedResponse {
    status: StatusCode,
    headers: HeaderMap,
    body: Zeroizing<Vec<u8>>,
    trailers: Option<HeaderMap>,
    ttl_location: TtlLocation,
    cached_at: Instant,
}

impl CachedResponse {
    /// Copies a response for caching.
    pub fn new(response: &Relayed, ttl_location: TtlLocation) -> Self {
        Self {
            status: response.status,
            headers: response.headers.clone(),
            body: Zeroizing::new(response.body.to_vec()),
            trailers: response.trailers.clone(),
            ttl_location,
            cached_at: Instant::now(),
        }
    }

    /// Returns the approximate memory size.
    pub fn bytes(&self) -> usize {
        let header_bytes = |headers: &HeaderMap| -> usize {
            headers
                .iter()
                .map(|(name, value)| name.as_str().len() + value.len() + 64)
                .sum()
        };
        self.body.len()
            + header_bytes(&self.headers)
            + self.trailers.as_ref().map_or(0, header_bytes)
    }

    /// Returns the response, with its TTL set to `remaining`.
    pub fn to_response(&self, remaining: Duration) -> Relayed {
        let mut headers = self.headers.clone();
        headers.insert(X_CACHE, HeaderValue::from_static("HIT"));
        headers.insert(AGE, self.cached_at.elapsed().as_secs().into());
        Relayed {
            status: self.status,
            headers,
            body: self.body_with_ttl(i64::try_from(remaining.as_secs()).unwrap_or(i64::MAX)),
            trailers: self.trailers.clone(),
            rest: None,
        }
    }

    fn body_with_ttl(&self, remaining: i64) -> Bytes {
        let body: &[u8] = &self.body;
        let parts = match &self.ttl_location {
            TtlLocation::Json(range) => {
                let before = body.get(..range.start).unwrap_or_default();
                let after = body.get(range.end..).unwrap_or_default();
                [before, remaining.to_string().as_bytes(), after].concat()
            }
            TtlLocation::Message(encode_ttl) => {
                let message = body.get(PREFIX_BYTES..).unwrap_or_default();
                framed(&[message, &encode_ttl(remaining)].concat())
            }
        };
        Bytes::from_owner(Zeroizing::new(parts))
    }
}

/// Size of a gRPC message's prefix: the compression flag and the length.
pub const PREFIX_BYTES: usize = 5;

/// Adds the gRPC prefix to a message.
pub fn framed(message: &[u8]) -> Vec<u8> {
    let length = u32::try_from(message.len()).unwrap_or(u32::MAX);
    [&[0][..], &length.to_be_bytes(), message].concat()
}

/// Returns the time until which an entry is served. The margin gives the recipient time to use it.
pub fn fresh_until(expires_at: Instant, ttl: Duration) -> Instant {
    let margin = (ttl / 10).min(Duration::from_millis(EXPIRY_MARGIN_MS_MAX));
    expires_at.checked_sub(margin).unwrap_or(expires_at)
}
