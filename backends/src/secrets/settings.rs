//! Conversions that the records of several engines use.

use tenure_core::types::Ttl;

/// Converts stored seconds to a TTL, treating 0 as unset.
pub(super) fn optional_ttl(seconds: u64) -> Option<Ttl> {
    let ttl = Ttl::from_seconds(seconds).ok();
    ttl.filter(|ttl| !ttl.is_zero())
}
