//! The `hash` endpoint, and the output encoding that it shares with `random`.

use base64::{Engine, engine::general_purpose::STANDARD};
use serde_json::json;
use tenure_core::request_error::RequestError;

use super::{
    batch::{INPUT, Item, required},
    execute::run,
    hash::{HASHES, Hash},
    job::{Job, Scheme, Task},
};
use crate::{
    backend::Reply,
    fields::{Field, FieldKind},
    request::Request,
};

/// The `algorithm` field of `hash`.
pub(super) const ALGORITHM: Field = Field::new(
    "algorithm",
    FieldKind::Choice(HASHES),
    "Hash algorithm: sha2-256 (the default), sha2-224, sha2-384, sha2-512, sha3-224, \
     sha3-256, sha3-384 or sha3-512. An algorithm in the path takes precedence.",
);
/// The `format` field.
pub(super) const FORMAT: Field = Field::new(
    "format",
    FieldKind::Choice(&["hex", "base64"]),
    "Output encoding: hex or base64.",
);

/// Encodes bytes in the requested format, or in `default`.
pub(super) fn encode_output(
    request: &Request<'_>,
    bytes: &[u8],
    default: &str,
) -> Result<String, RequestError> {
    let format = request.text(&FORMAT)?.unwrap_or_default();
    let format = match format.as_str() {
        "" => default,
        format => format,
    };
    Ok(match format {
        "hex" => hex::encode(bytes),
        _ => STANDARD.encode(bytes),
    })
}

pub(super) fn hash(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let hash = Hash::from_request(request, &[&ALGORITHM], HASHES)?;
    let input = required(Item::from_request(request).bytes(&INPUT)?, &INPUT)?;
    let job = Job {
        task: Task::Hash.into(),
        input,
        scheme: Scheme {
            hash: hash.into(),
            ..Scheme::default()
        },
        ..Job::default()
    };
    let mut sums = run(request, vec![Ok(job)])?.into_iter();
    let sum = sums.next().transpose()?.unwrap_or_default();
    let sum = encode_output(request, sum.bytes.expose(), "hex")?;
    Ok(Reply::json(json!({ "sum": sum }).to_string()))
}
