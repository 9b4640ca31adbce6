//! Obtains an access token for the node's Google Cloud identity (Application Default Credentials).

use std::env;

use tenure_backends::{NodeAccess, google::GoogleIdentity};
use tenure_url::HttpUrl;
use tokio::time::{Instant, timeout_at};

use crate::{
    config::{KeySource, METADATA_ENDPOINT},
    seal::{Credentials, GoogleCredentials},
};

/// The variable that replaces the origins of Google's APIs.
const API_ENDPOINT: &str = "TENURE_GOOGLE_API_ENDPOINT";

/// Returns the node's identity with a token for `scopes`, or logs why it has none.
pub async fn fetch(
    _: NodeAccess,
    scopes: &'static [&'static str],
    deadline: Instant,
) -> Option<GoogleIdentity> {
    let result = timeout_at(deadline, try_fetch(scopes))
        .await
        .unwrap_or_else(|_| Err("timed out".to_owned()));
    if let Err(problem) = &result {
        tracing::warn!(problem, "failed to obtain the node's Google credentials");
    }
    result.ok()
}

async fn try_fetch(scopes: &'static [&'static str]) -> Result<GoogleIdentity, String> {
    let variable = |name| env::var(name).ok().filter(|value| !value.is_empty());

    let api_endpoint = variable(API_ENDPOINT).map(|text| {
        let url = HttpUrl::parse(&text).and_then(HttpUrl::require_no_path)?;
        if url.is_tls() || url.is_loopback() {
            Ok(url.base())
        } else {
            Err("must use https")
        }
    });
    let api_endpoint = api_endpoint
        .transpose()
        .map_err(|problem| format!("{API_ENDPOINT} {problem}"))?;

    let file = variable("GOOGLE_APPLICATION_CREDENTIALS").map(|path| KeySource::File(path.into()));
    let metadata_endpoint = match variable("GCE_METADATA_HOST") {
        Some(url) if url.contains("://") => url,
        Some(host) => format!("http://{host}"),
        None => METADATA_ENDPOINT.to_owned(),
    };

    let credentials = GoogleCredentials::new(file, metadata_endpoint).with_scopes(scopes);
    Ok(GoogleIdentity {
        token: credentials.fetch_token().await?.value,
        api_endpoint,
    })
}
