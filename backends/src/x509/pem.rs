//! Applies the PEM reader to the fields of requests and to stored values.

use tenure_core::request_error::RequestError;
use tenure_pem::Error;
pub(crate) use tenure_pem::{Block, CERTIFICATE, decode, encode, encode_file};

use crate::fields::Field;

/// Returns the blocks of a field whose label `is_wanted` accepts.
pub(crate) fn read(
    field: &Field,
    text: &str,
    is_wanted: impl Fn(&str) -> bool,
) -> Result<Vec<Block>, RequestError> {
    let blocks: Result<_, _> = tenure_pem::blocks(text, is_wanted).into_iter().collect();
    blocks.map_err(|error| RequestError::argument(field.name, error))
}

/// Like [`read`], for a stored value. That must keep working if it has the remains of a block without
/// a BEGIN line. Returns `None` for any other damage.
pub(crate) fn read_stored(text: &str, is_wanted: impl Fn(&str) -> bool) -> Option<Vec<Block>> {
    tenure_pem::blocks(text, is_wanted)
        .into_iter()
        .filter(|block| !matches!(block, Err(Error::MissingBegin(_))))
        .map(Result::ok)
        .collect()
}

/// Checks that a field is empty, or holds certificates of which none is damaged.
pub(crate) fn check_certificates(field: &Field, text: String) -> Result<String, RequestError> {
    if !text.is_empty() {
        tenure_pem::certificates(text.as_bytes())
            .map_err(|error| RequestError::argument(field.name, error))?;
    }
    Ok(text)
}
