//! What the Google Cloud and Azure providers share: JSON requests with a cached OAuth access token.
//!
//! **Invariant:** every URL is built from the node's configuration. Redirects and authentication
//! challenges are not followed, and no host is taken from a response or a stored key ID.

mod service;
mod token;

use std::{io::Read, path::Path, time::Duration};

use serde::{Serialize, de::DeserializeOwned};
use tenure_edge::limits::FILE_BYTES_MAX;
use tokio::time::timeout;
use zeroize::Zeroizing;

pub(crate) use self::token::Credentials;
use self::token::TokenCache;
pub(super) use self::{
    service::{Request, Service},
    token::AccessToken,
};
use crate::limits::SEAL_REQUEST_MS_MAX;

/// Tokens are fetched when a request needs one, so there is nothing to renew and this interval is
/// arbitrary.
pub(super) const RENEW_INTERVAL: Duration = Duration::from_secs(3600);
/// The time limit of a call, which may first have to fetch a token.
const CALL_TIMEOUT: Duration = Duration::from_millis(2 * SEAL_REQUEST_MS_MAX);

/// A client for a key management service.
pub(super) struct KeyService<C> {
    service: Service,
    credentials: C,
    tokens: TokenCache,
}

impl<C: Credentials> KeyService<C> {
    /// Creates a client. `name` identifies the service in errors.
    pub(super) fn new(name: &'static str, credentials: C) -> Self {
        Self {
            service: Service::new(name),
            credentials,
            tokens: TokenCache::default(),
        }
    }

    /// Posts `body` and returns the response. `secret` is a part of `body` that must not appear in
    /// an error. If the service rejects the token, the request is repeated once with a new one.
    pub(super) async fn call<T: DeserializeOwned>(
        &self,
        url: &str,
        body: &(impl Serialize + Sync),
        secret: &str,
    ) -> Result<T, String> {
        let call = async {
            let mut is_retry = false;
            loop {
                let token = self.tokens.get(&self.credentials).await?;
                let request = Request::json(url, body)?.bearer(&token).secret(secret);
                let error = match self.service.send(&request).await {
                    Ok(response) => return Ok(response),
                    Err(error) => error,
                };
                if !error.is_unauthenticated || is_retry {
                    return Err(error.problem);
                }
                self.tokens.discard(&token).await;
                is_retry = true;
            }
        };
        let timed_out = |_| format!("timed out after {} ms", CALL_TIMEOUT.as_millis());
        timeout(CALL_TIMEOUT, call).await.map_err(timed_out)?
    }
}

/// Reads a workload identity token. The platform replaces the file, so it is never cached.
pub(super) fn read_token_file(path: &Path) -> Result<Zeroizing<String>, String> {
    let mut text = Zeroizing::new(String::new());
    let read = std::fs::File::open(path)
        .and_then(|file| file.take(FILE_BYTES_MAX).read_to_string(&mut text));
    read.map_err(|error| format!("failed to read {}: {error}", path.display()))?;
    match text.trim() {
        "" => Err(format!("{} is empty", path.display())),
        token => Ok(Zeroizing::new(token.to_owned())),
    }
}
