//! Holds the result of a patch to the limits of a write, so that what a read returns can always be
//! written again.

use tenure_core::{request_error::RequestError, types::limits::SECRET_DATA_BYTES_MAX};

use super::{errors::too_large, values::Body};

/// Checks the body of the write that would have the same result as a patch.
pub(crate) fn check_patched(body: &str) -> Result<(), RequestError> {
    let checked = if body.len() > SECRET_DATA_BYTES_MAX {
        Err(too_large(SECRET_DATA_BYTES_MAX))
    } else {
        Body::read(body.as_bytes()).map(drop)
    };

    checked.map_err(|error| {
        let message = format!(
            "the result of the patch exceeds the limits of a write: {}",
            error.message
        );
        error.with_message(message)
    })
}
