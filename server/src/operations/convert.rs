//! Conversions between protobuf and domain types, with the validation that the protobuf types lack.

use prost_types::{Duration, Timestamp};
use tenure_core::types::{
    Ttl, TtlRequest, UnixMillis,
    limits::{PAGE_ROWS_DEFAULT, PAGE_ROWS_MAX},
};

use crate::error::Error;

/// Converts a request's duration to whole seconds. An absent or zero duration means the default.
pub fn ttl(field: &str, duration: Option<&Duration>) -> Result<TtlRequest, Error> {
    let Some(duration) = duration else {
        return Ok(TtlRequest::Default);
    };
    if duration.nanos < 0 || duration.nanos > 999_999_999 {
        return Err(Error::invalid_argument(format!(
            "{field}: invalid duration"
        )));
    }
    // Round a positive sub-second duration up, because zero would mean the default.
    let seconds = match (duration.seconds, duration.nanos) {
        (0, nanos) if nanos > 0 => 1,
        (seconds, _) => seconds,
    };
    let ttl = Ttl::from_signed_seconds(seconds)
        .map_err(|error| Error::invalid_argument(format!("{field}: {error}")))?;
    Ok(TtlRequest::from(ttl))
}

/// Returns the effective page size. 0 selects the default.
pub fn page_rows(requested: u32) -> usize {
    match requested {
        0 => PAGE_ROWS_DEFAULT,
        rows => usize::try_from(rows).map_or(PAGE_ROWS_MAX, |rows| rows.min(PAGE_ROWS_MAX)),
    }
}

/// Returns the effective page size, capped at `rows`.
pub fn capped_page_size(requested: u32, rows: u32) -> u32 {
    let requested = u32::try_from(page_rows(requested)).unwrap_or(u32::MAX);
    requested.min(rows)
}

/// Decodes a page token into the key after which the page starts. Returns `None` for the first
/// page.
pub fn page_start<K>(
    token: &str,
    key: impl FnOnce(&[u8]) -> Option<K>,
) -> Result<Option<K>, Error> {
    if token.is_empty() {
        return Ok(None);
    }
    let bytes = hex::decode(token).ok();
    bytes
        .and_then(|bytes| key(&bytes))
        .map(Some)
        .ok_or_else(|| Error::invalid_argument("page_token: invalid page token"))
}

/// Encodes the token for the page after this key. It is empty if there are no more pages.
pub fn page_token(after: Option<&[u8]>) -> String {
    after.map_or_else(String::new, hex::encode)
}

/// Converts a TTL to a protobuf duration.
pub fn duration(ttl: Ttl) -> Duration {
    Duration {
        seconds: i64::try_from(ttl.as_seconds()).unwrap_or(i64::MAX),
        nanos: 0,
    }
}

/// Converts a time to a protobuf timestamp.
pub fn timestamp(at: UnixMillis) -> Timestamp {
    let ms = at.get();
    Timestamp {
        seconds: i64::try_from(ms / 1_000).unwrap_or(i64::MAX),
        // Always below one billion, so the conversion cannot fail.
        nanos: i32::try_from(ms % 1_000 * 1_000_000).unwrap_or(0),
    }
}
