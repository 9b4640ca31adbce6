//! An answer that is kept, and how long what it holds lives. What is handed out of it says what is left of that
//! life: not what there was at first.

use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use http::{HeaderMap, HeaderValue, StatusCode, header::AGE};
use tenure_client::{Relayed, Secret};
use tokio::time::Instant;
use zeroize::Zeroizing;

use crate::limits::LAST_MS_MAX;

/// Whether an answer comes from the cache.
pub const X_CACHE: &str = "x-cache";

/// What an answer holds that lives on.
#[derive(Debug)]
pub enum Held {
    /// A lease.
    Lease {
        /// Its id.
        id: String,
    },
    /// A token.
    Token {
        /// The token.
        token: Secret,
        /// Its accessor.
        accessor: String,
        /// Whether it lives on without the token that it was made with.
        is_orphan: bool,
    },
}

/// Where in a body stands how long it lives.
#[derive(Clone, Debug)]
pub enum LifeAt {
    /// Seconds in a JSON text.
    Json(Range<usize>),
    /// In a message of gRPC: these bytes behind it say it anew, because of a field that is there twice the last one
    /// counts.
    Message(fn(i64) -> Vec<u8>),
}

/// What was found in an answer.
#[derive(Debug)]
pub struct Found {
    /// What lives on.
    pub held: Held,
    /// How long.
    pub life: Duration,
    /// Whether it can be renewed. If not, its end is followed, and nobody gets it a second time.
    pub renewable: bool,
    /// Where that stands.
    pub life_at: LifeAt,
}

/// An answer that is kept.
pub struct Kept {
    status: StatusCode,
    headers: HeaderMap,
    body: Zeroizing<Vec<u8>>,
    trailers: Option<HeaderMap>,
    life_at: LifeAt,
    since: Instant,
}

impl Kept {
    /// Keeps a copy of an answer.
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

    /// Bytes that it takes, about.
    pub fn bytes(&self) -> usize {
        let text = |headers: &HeaderMap| -> usize {
            let pairs = headers.iter();
            pairs
                .map(|(name, value)| name.as_str().len() + value.len() + 64)
                .sum()
        };
        self.body.len() + text(&self.headers) + self.trailers.as_ref().map_or(0, text)
    }

    /// The answer, for who asks now.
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

/// Before each message of gRPC: whether it is compressed, and its length.
pub const PREFIX_BYTES: usize = 5;

/// A message as a body.
pub fn framed(message: &[u8]) -> Vec<u8> {
    let length = u32::try_from(message.len()).unwrap_or(u32::MAX);
    [&[0][..], &length.to_be_bytes(), message].concat()
}

/// Until when what lives until `end` is handed out: who gets it wants to use it.
pub fn fresh_until(end: Instant, life: Duration) -> Instant {
    let last = (life / 10).min(Duration::from_millis(LAST_MS_MAX));
    end.checked_sub(last).unwrap_or(end)
}
