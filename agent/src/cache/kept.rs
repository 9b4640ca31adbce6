//! A cached response. When it is served, its TTL field is rewritten to the remaining TTL.

use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use http::{HeaderMap, HeaderValue, StatusCode, header::AGE};
use tenure_client::{Relayed, Secret};
use tokio::time::Instant;
use zeroize::Zeroizing;

use crate::limits::LAST_MS_MAX;

/// The header that reports a cache hit or miss.
pub const X_CACHE: &str = "x-cache";

/// The lease or token in a response.
#[derive(Debug)]
pub enum Held {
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
pub enum LifeAt {
    /// The byte range of a number of seconds in a JSON body.
    Json(Range<usize>),
    /// A function that encodes the TTL field of a gRPC message. Appending its output overrides the
    /// original, because the last occurrence of a protobuf field wins.
    Message(fn(i64) -> Vec<u8>),
}

/// The lease or token found in a response, with its TTL.
#[derive(Debug)]
pub struct Found {
    /// The lease or token.
    pub held: Held,
    /// Its TTL.
    pub life: Duration,
    /// Whether it is renewable. If not, it is tracked until it expires, but never served from the
    /// cache.
    pub renewable: bool,
    /// The location of the TTL in the body.
    pub life_at: LifeAt,
}

/// A cached response.
pub struct Kept {
    status: StatusCode,
    headers: HeaderMap,
    body: Zeroizing<Vec<u8>>,
    trailers: Option<HeaderMap>,
    life_at: LifeAt,
    since: Instant,
}

impl Kept {
    /// Copies a response for caching.
    pub fn new(answer: &Relayed, life_at: LifeAt) -> Self {
        Self {
            status: answer.status,
            headers: answer.headers.clone(),
            body: Zeroizing::new(answer.body.to_vec()),
            trailers: answer.trailers.clone(),
            life_at,
            since: Instant::now(),
        }
    }

    /// Returns the approximate memory size.
    pub fn bytes(&self) -> usize {
        let text = |headers: &HeaderMap| -> usize {
            let pairs = headers.iter();
            pairs
                .map(|(name, value)| name.as_str().len() + value.len() + 64)
                .sum()
        };
        self.body.len() + text(&self.headers) + self.trailers.as_ref().map_or(0, text)
    }

    /// Returns the response, with its TTL set to `remaining`.
    pub fn answer(&self, left: Duration) -> Relayed {
        let mut headers = self.headers.clone();
        headers.insert(X_CACHE, HeaderValue::from_static("HIT"));
        headers.insert(AGE, self.since.elapsed().as_secs().into());
        Relayed {
            status: self.status,
            headers,
            body: self.body_with(i64::try_from(left.as_secs()).unwrap_or(i64::MAX)),
            trailers: self.trailers.clone(),
            rest: None,
        }
    }

    fn body_with(&self, left: i64) -> Bytes {
        let body: &[u8] = &self.body;
        let parts = match &self.life_at {
            LifeAt::Json(at) => {
                let before = body.get(..at.start).unwrap_or_default();
                let after = body.get(at.end..).unwrap_or_default();
                [before, left.to_string().as_bytes(), after].concat()
            }
            LifeAt::Message(said) => {
                let message = body.get(PREFIX_BYTES..).unwrap_or_default();
                framed(&[message, &said(left)].concat())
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
pub fn fresh_until(end: Instant, life: Duration) -> Instant {
    let last = (life / 10).min(Duration::from_millis(LAST_MS_MAX));
    end.checked_sub(last).unwrap_or(end)
}
