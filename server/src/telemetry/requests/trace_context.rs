//! The `traceparent` header of W3C Trace Context. `tracestate` and baggage are never read.

use std::fmt;

use http::{HeaderMap, HeaderName};
use tenure_core::random::Random;

use crate::random::SystemRandom;

/// The header that carries a [`TraceContext`].
pub static TRACEPARENT: HeaderName = HeaderName::from_static("traceparent");

const SAMPLED_FLAG: u8 = 1;
const INVALID_VERSION: u8 = 0xff;

pub(super) type TraceId = [u8; 16];
pub(super) type SpanId = [u8; 8];

/// Identifies a span, as the parent of the spans of another process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TraceContext {
    pub(super) trace_id: TraceId,
    pub(super) span_id: SpanId,
    /// Whether the caller records this trace.
    pub(super) is_sampled: bool,
}

impl TraceContext {
    /// Returns a request's context, unless the header is missing, repeated or malformed.
    pub fn from_headers(headers: &HeaderMap) -> Option<Self> {
        let mut values = headers.get_all(&TRACEPARENT).iter();
        match (values.next(), values.next()) {
            (Some(value), None) => Self::parse(value.to_str().ok()?),
            _ => None,
        }
    }

    /// Parses a header value. Returns `None` if it is malformed.
    pub fn parse(text: &str) -> Option<Self> {
        let mut fields = text.split('-');
        let [version] = lowercase_hex(fields.next()?)?;
        let trace_id = lowercase_hex(fields.next()?)?;
        let span_id = lowercase_hex(fields.next()?)?;
        let [flags] = lowercase_hex(fields.next()?)?;

        // Later versions may add fields.
        let is_valid_version = match version {
            0 => fields.next().is_none(),
            version => version != INVALID_VERSION,
        };
        let has_ids = trace_id != TraceId::default() && span_id != SpanId::default();

        (is_valid_version && has_ids).then_some(Self {
            trace_id,
            span_id,
            is_sampled: flags & SAMPLED_FLAG != 0,
        })
    }
}

impl fmt::Display for TraceContext {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let trace_id = u128::from_be_bytes(self.trace_id);
        let span_id = u64::from_be_bytes(self.span_id);
        let flags = u8::from(self.is_sampled);

        write!(f, "00-{trace_id:032x}-{span_id:016x}-{flags:02x}")
    }
}

fn lowercase_hex<const N: usize>(text: &str) -> Option<[u8; N]> {
    let mut bytes = [0; N];
    hex::decode_to_slice(text, &mut bytes).ok()?;

    let has_uppercase = text.bytes().any(|byte| byte.is_ascii_uppercase());
    (!has_uppercase).then_some(bytes)
}

/// Returns a new trace ID or span ID.
pub(super) fn random_id<const N: usize>() -> [u8; N] {
    let mut id = [0; N];
    SystemRandom.fill(&mut id);
    id
}
