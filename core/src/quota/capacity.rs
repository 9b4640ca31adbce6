//! Limits the number and the stored size of the quotas of one type.

use super::QuotaError;
use crate::{
    cluster_version::{self, ClusterVersion},
    state::{Table, View},
    types::limits::QUOTAS_BYTES_MAX,
};

/// Checks that there is room for a quota beside `others` of the type that `noun` names.
pub(super) fn check_count(
    view: &View<'_>,
    noun: &str,
    others: usize,
    (v7_max, max): (usize, usize),
) -> Result<(), QuotaError> {
    let problem = if others >= max {
        format!("the limit of {max} {noun} has been reached")
    } else if others >= v7_max && !cluster_version::is_at_least(view, ClusterVersion::V8) {
        format!("the limit of {v7_max} {noun} has been reached; more require cluster version 8")
    } else {
        return Ok(());
    };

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
