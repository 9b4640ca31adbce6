//! The `random` endpoint.

use serde_json::json;
use tenure_core::request_error::RequestError;
use zeroize::Zeroizing;

use super::hash_endpoint::encode_output;
use crate::{
    Comparison,
    backend::Reply,
    fields::{Field, FieldKind},
    limits::RANDOM_BYTES_MAX,
    request::Request,
};

pub(super) const BYTES: Field = Field::new(
    "bytes",
    FieldKind::Number,
    "Number of bytes to generate. A count in the path takes precedence.",
)
.compared_as(Comparison::InPath("source"))
.default("32");
/// The accepted source names. All read from the operating system.
const SOURCES: [&str; 3] = ["platform", "seal", "all"];
pub(super) const SOURCE: Field = Field::new(
    "source",
    FieldKind::Choice(&SOURCES),
    "Entropy source: platform, seal or all. Each of them reads from the operating system.",
);

pub(super) fn random(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let first = request.segment("source");
    let second = request.segment("bytes");
    // The source segment is optional.
    let (source, bytes) = if second.is_empty() && !SOURCES.contains(&first) {
        ("", first)
    } else {
        (first, second)
    };
    if !source.is_empty() && !SOURCES.contains(&source) {
        return Err(RequestError::argument(
            "source",
            "must be platform, seal or all",
        ));
    }

    let bytes = match bytes {
        "" => request.value_or_default::<u64>(&BYTES)?,
        bytes => bytes.parse().unwrap_or_default(),
    };
    if !(1..=RANDOM_BYTES_MAX).contains(&bytes) {
        let problem = format!("must be 1 to {RANDOM_BYTES_MAX}");
        return Err(RequestError::argument(BYTES.name, problem));
    }

    let mut random = Zeroizing::new(vec![0; usize::try_from(bytes).unwrap_or_default()]);
    request.random.fill(&mut random);
    let random = encode_output(request, &random, "base64")?;
    Ok(Reply::json(json!({ "random_bytes": random }).to_string()))
}
