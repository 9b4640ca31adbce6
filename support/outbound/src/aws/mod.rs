//! AWS credential discovery and Signature Version 4 request signing.

pub mod keys;
mod login;
pub mod query;
pub mod s3;

use std::time::SystemTime;

use aws_credential_types::Credentials;
use aws_sigv4::{
    http_request::{SignableBody, SignableRequest, SigningSettings, sign},
    sign::v4,
};
pub use login::login;
pub use tenure_aws_types::{AwsEndpoint, AwsKeys, is_region};
use tenure_url::HttpUrl;
use zeroize::Zeroizing;

/// The credential provider name that the signing library requires. It is not sent.
const PROVIDER: &str = "tenure";

/// Signs a POST request and returns the headers to add to it.
///
/// # Errors
/// The endpoint URL is invalid, or signing fails.
pub fn signature(
    keys: &AwsKeys,
    target: (&str, &AwsEndpoint),
    headers: &[(String, Zeroizing<String>)],
    body: &[u8],
) -> Result<Vec<(String, Zeroizing<String>)>, String> {
    let post = ("POST", SigningSettings::default());
    sign_request(keys, target, post, headers, body)
}

fn sign_request(
    keys: &AwsKeys,
    (service, endpoint): (&str, &AwsEndpoint),
    (method, settings): (&str, SigningSettings),
    headers: &[(String, Zeroizing<String>)],
    body: &[u8],
) -> Result<Vec<(String, Zeroizing<String>)>, String> {
    // The signing library assumes that the URL has a host.
    HttpUrl::parse(&endpoint.url).map_err(|problem| format!("invalid endpoint: {problem}"))?;

    let token = keys.session_token.as_ref();
    let identity = Credentials::new(
        &keys.id,
        keys.secret.expose(),
        token.map(|token| token.expose().clone()),
        None,
        PROVIDER,
    );
    let identity = identity.into();

    let parameters = v4::SigningParams::builder()
        .identity(&identity)
        .region(&endpoint.region)
        .name(service)
        .time(SystemTime::now())
        .settings(settings)
        .build()
        .map_err(|error| error.to_string())?;

    let headers = headers
        .iter()
        .map(|(name, value)| (name.as_str(), value.as_str()));
    let signed = SignableRequest::new(method, &endpoint.url, headers, SignableBody::Bytes(body));
    let (instructions, _) = signed
        .and_then(|signed| sign(signed, &parameters.into()))
        .map_err(|error| error.to_string())?
        .into_parts();

    let headers = instructions.headers();
    Ok(headers
        .map(|(name, value)| (name.to_owned(), Zeroizing::new(value.to_owned())))
        .collect())
}
