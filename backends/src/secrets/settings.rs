//! Conversions that the records of several engines use.

use tenure_core::types::Ttl;

use crate::{fields::Field, request::Request, setting::Parsed};

/// Parses a number whose range the record checks. A number that is too large to store becomes
/// `u32::MAX`, so that it fails that check.
pub(super) fn saturating(request: &Request<'_>, field: &Field) -> Parsed<u32> {
    let number = request.number(field)?;
    Ok(number.map(|number| u32::try_from(number).unwrap_or(u32::MAX)))
}

/// Converts stored seconds to a TTL, treating 0 as unset.
pub(super) fn optional_ttl(seconds: u64) -> Option<Ttl> {
    let ttl = Ttl::from_seconds(seconds).ok();
    ttl.filter(|ttl| !ttl.is_zero())
}
