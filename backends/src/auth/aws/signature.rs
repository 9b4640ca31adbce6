//! Parses a Signature Version 4 signature, from an `Authorization` header or a presigned URL. Each
//! component must appear exactly once, so that AWS cannot interpret the request differently. Errors
//! never quote the input, which is a credential.

use std::collections::BTreeMap;

use percent_encoding::percent_decode_str;
use tenure_core::types::{Secret, UnixMillis};

use crate::{limits::AWS_PRESIGNED_AGE_MS_MAX, secrets::aws::settings::has_region_syntax};

const ALGORITHM: &str = "AWS4-HMAC-SHA256";

/// The parameters that a presigned URL may have.
const QUERY_NAMES: [&str; 9] = [
    "Action",
    "Version",
    "X-Amz-Algorithm",
    "X-Amz-Credential",
    "X-Amz-Date",
    "X-Amz-Expires",
    "X-Amz-Security-Token",
    "X-Amz-Signature",
    "X-Amz-SignedHeaders",
];

/// The decoded parameters of a presigned URL.
pub(crate) type Query = BTreeMap<&'static str, Secret<String>>;

/// The region and the headers that a signature covers.
pub(crate) struct SignatureScope {
    /// The signing region. It is safe to print, but not to use in a host name.
    pub region: String,
    /// The names of the signed headers.
    pub headers: Vec<String>,
}

impl SignatureScope {
    /// Parses the `Credential` and `SignedHeaders` components. The service must be STS.
    fn parse(credential: &str, headers: &str) -> Option<Self> {
        let parts: Vec<_> = credential.split('/').collect();
        let [_key_id, _date, region, "sts", "aws4_request"] = parts[..] else {
            return None;
        };

        (!region.is_empty() && has_region_syntax(region)).then(|| Self {
            region: region.to_owned(),
            headers: headers.split(';').map(str::to_owned).collect(),
        })
    }

    /// Returns whether the header with this lower-case name is signed.
    pub fn covers(&self, header: &str) -> bool {
        self.headers.iter().any(|name| name == header)
    }
}

/// Returns the scope of an `Authorization` header, and the rebuilt header.
pub(crate) fn parse_authorization(authorization: &str) -> Option<(SignatureScope, Secret<String>)> {
    let parts = authorization.strip_prefix(ALGORITHM)?.strip_prefix(' ')?;
    let parts = parts.split(',').map(|part| part.trim().split_once('='));
    let mut parts = parts.collect::<Option<Vec<_>>>()?;
    parts.sort_unstable();
    let [
        ("Credential", credential),
        ("Signature", signature),
        ("SignedHeaders", names),
    ] = parts[..]
    else {
        return None;
    };

    let is_valid = |text: &str| is_graphic(text) && !text.contains('=');
    if ![credential, signature, names].into_iter().all(is_valid) {
        return None;
    }

    let scope = SignatureScope::parse(credential, names)?;
    let rebuilt = format!(
        "{ALGORITHM} Credential={credential}, SignedHeaders={names}, Signature={signature}"
    );
    Some((scope, Secret::new(rebuilt)))
}

/// Returns the scope and the parameters of a presigned `GetCallerIdentity` query.
pub(crate) fn parse_presigned_query(
    query: &str,
    now: UnixMillis,
) -> Result<(SignatureScope, Query), String> {
    let parameters = decode_query(query)?;
    let required = |name: &str| match parameters.get(name) {
        Some(value) => Ok(value.expose().as_str()),
        None => Err(format!(
            "must be presigned for a GET request, but has no {name}"
        )),
    };

    if required("Action")? != "GetCallerIdentity" || required("Version")? != "2011-06-15" {
        return Err("must be a GetCallerIdentity request".to_owned());
    }

    required("X-Amz-Signature")?;
    let algorithm = required("X-Amz-Algorithm")?;
    let scope = SignatureScope::parse(
        required("X-Amz-Credential")?,
        required("X-Amz-SignedHeaders")?,
    )
    .filter(|_| algorithm == ALGORITHM)
    .ok_or("does not have a valid Signature Version 4 signature for STS")?;

    // A presigned URL can claim to be valid for a week, during which anyone could replay it.
    let signed_at = parse_date(required("X-Amz-Date")?).ok_or("has an invalid X-Amz-Date")?;
    if signed_at.saturating_add_ms(AWS_PRESIGNED_AGE_MS_MAX) < now {
        let minutes = AWS_PRESIGNED_AGE_MS_MAX / 60_000;
        return Err(format!(
            "was signed more than {minutes} minutes ago; sign it again, and check the client's clock"
        ));
    }

    Ok((scope, parameters))
}

fn decode_query(query: &str) -> Result<Query, String> {
    let mut parameters = Query::new();
    for pair in query.split('&') {
        let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
        let Some(name) = QUERY_NAMES.into_iter().find(|known| *known == name) else {
            return Err(format!(
                "has an unexpected query parameter; only these are allowed: {}",
                QUERY_NAMES.join(", ")
            ));
        };

        let value = Secret::new(percent_decode_str(value).decode_utf8_lossy().into_owned());
        if value.expose().is_empty() || !is_graphic(value.expose()) {
            return Err(format!("has an invalid {name}"));
        }
        if parameters.insert(name, value).is_some() {
            return Err(format!("has more than one {name}"));
        }
    }

    Ok(parameters)
}

/// Parses a time such as `20260101T000000Z`.
fn parse_date(text: &str) -> Option<UnixMillis> {
    let (year, rest) = text.split_at_checked(4).filter(|_| text.len() == 16)?;
    let (month, rest) = rest.split_at_checked(2)?;
    let (day_and_hour, rest) = rest.split_at_checked(5)?;
    let (minute, second) = rest.split_at_checked(2)?;

    UnixMillis::from_rfc3339(&format!("{year}-{month}-{day_and_hour}:{minute}:{second}"))
}

fn is_graphic(text: &str) -> bool {
    text.bytes().all(|byte| byte.is_ascii_graphic())
}
