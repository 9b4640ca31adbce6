//! Builds the login payload for the AWS auth method: an `sts:GetCallerIdentity` request that is
//! signed here and that the server sends to STS.

use std::collections::BTreeMap;

use base64::{Engine, engine::general_purpose::STANDARD};
use serde_json::json;
use zeroize::Zeroizing;

use super::{AwsEndpoint, AwsKeys, query::FORM_CONTENT_TYPE, signature};

const BODY: &str = "Action=GetCallerIdentity&Version=2011-06-15";

/// Returns the JSON body of an AWS auth login. `region` selects the STS endpoint, and
/// `header_value` is the `X-Vault-AWS-IAM-Server-ID` value to sign. Either may be empty.
///
/// # Errors
/// Fails if the request cannot be signed.
pub fn login(
    keys: &AwsKeys,
    role: &str,
    region: &str,
    header_value: &str,
) -> Result<Zeroizing<Vec<u8>>, String> {
    let endpoint = AwsEndpoint::sts(region, "");
    let zeroizing = |text: &str| Zeroizing::new(text.to_owned());
    let mut headers = vec![("content-type".to_owned(), zeroizing(FORM_CONTENT_TYPE))];
    if !header_value.is_empty() {
        headers.push((
            "x-vault-aws-iam-server-id".to_owned(),
            zeroizing(header_value),
        ));
    }

    headers.extend(signature(
        keys,
        ("sts", &endpoint),
        &headers,
        BODY.as_bytes(),
    )?);

    let headers: BTreeMap<_, _> = headers
        .iter()
        .map(|(name, value)| (name, value.as_str()))
        .collect();
    let data = json!({
        "role": role,
        "iam_http_request_method": "POST",
        "iam_request_url": STANDARD.encode(&endpoint.url),
        "iam_request_body": STANDARD.encode(BODY),
        "iam_request_headers": STANDARD.encode(json!(headers).to_string()),
    });
    Ok(Zeroizing::new(data.to_string().into_bytes()))
}
