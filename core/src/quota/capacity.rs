//! Limits the number and the stored size of the quotas of one type.

use super::QuotaError;
use crate::{state::Table, types::limits::QUOTAS_BYTES_MAX};

/// Checks that there is room for a quota beside `others` of the type that `noun` names.
pub(super) fn check_count(noun: &str, others: usize, max: usize) -> Result<(), QuotaError> {
    if others < max {
        return Ok(());
    }

    let problem = format!("the limit of {max} {noun} has been reached");
    Err(QuotaError::argument("name", problem))
}

/// Checks the size of the record that holds all quotas of one type.
pub(super) fn check_size<T: Table>(record: &T::Value) -> Result<(), QuotaError> {
    if T::encode(record).len() <= QUOTAS_BYTES_MAX {
        return Ok(());
    }

    let problem = format!(
        "the quotas of this type would exceed {QUOTAS_BYTES_MAX} bytes; delete some, or use shorter names and paths"
    );
    Err(QuotaError::argument("name", problem))
}
