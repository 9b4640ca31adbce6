//! Caches an OAuth access token. It is replaced halfway through its lifetime, and stays in use
//! until it expires if no new one can be obtained.

use std::time::Duration;

use serde::Deserialize;
use serde_json::Value;
use tokio::{sync::Mutex, time::Instant};
use zeroize::Zeroizing;

use crate::limits::SEAL_TOKEN_AGE_MS_MAX;

/// An access token, as a token endpoint returns it.
#[derive(Deserialize)]
#[serde(from = "TokenResponse")]
pub struct AccessToken {
    /// The token.
    pub value: Zeroizing<String>,
    /// How long it is valid. Zero if that is unknown, so that it is used only once.
    pub lifetime: Duration,
}

#[derive(Deserialize)]
struct TokenResponse {
    access_token: String,
    /// Seconds. Azure's metadata service sends them as a string.
    #[serde(default)]
    expires_in: Value,
}

impl From<TokenResponse> for AccessToken {
    fn from(response: TokenResponse) -> Self {
        let seconds = &response.expires_in;
        let seconds = seconds.as_u64().or_else(|| seconds.as_str()?.parse().ok());
        Self {
            value: Zeroizing::new(response.access_token),
            lifetime: Duration::from_secs(seconds.unwrap_or_default()),
        }
    }
}

/// A source of access tokens.
#[tonic::async_trait]
pub trait Credentials: Send + Sync {
    /// Obtains a new access token. The error never contains a secret.
    async fn fetch_token(&self) -> Result<AccessToken, String>;
}

struct CachedToken {
    value: Zeroizing<String>,
    refresh_at: Instant,
    expires_at: Instant,
}

/// Holds the current token. Concurrent callers share one fetch.
#[derive(Default)]
pub(super) struct TokenCache(Mutex<Option<CachedToken>>);

impl TokenCache {
    /// Returns a token that has not expired.
    pub(super) async fn get(&self, source: &dyn Credentials) -> Result<Zeroizing<String>, String> {
        let mut cached = self.0.lock().await;
        let started = Instant::now();
        if let Some(token) = cached.as_ref().filter(|token| started < token.refresh_at) {
            return Ok(token.value.clone());
        }
        match (source.fetch_token().await, cached.as_ref()) {
            (Ok(AccessToken { value, lifetime }), _) => {
                let lifetime = lifetime.min(Duration::from_millis(SEAL_TOKEN_AGE_MS_MAX));
                *cached = Some(CachedToken {
                    value: value.clone(),
                    refresh_at: started + lifetime / 2,
                    expires_at: started + lifetime,
                });
                Ok(value)
            }
            (Err(_), Some(token)) if Instant::now() < token.expires_at => Ok(token.value.clone()),
            (Err(problem), _) => Err(format!("failed to obtain an access token: {problem}")),
        }
    }

    /// Discards a token that the service rejected, unless it has been replaced already.
    pub(super) async fn discard(&self, rejected: &str) {
        let mut cached = self.0.lock().await;
        cached.take_if(|token| *token.value == rejected);
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

    use tokio::time::advance;

    use super::*;

    /// Issues the tokens "0", "1" and so on, each for 100 seconds.
    #[derive(Default)]
    struct Issuer {
        issued: AtomicUsize,
        is_down: AtomicBool,
    }

    #[tonic::async_trait]
    impl Credentials for Issuer {
        async fn fetch_token(&self) -> Result<AccessToken, String> {
            if self.is_down.load(Ordering::Relaxed) {
                return Err("down".to_owned());
            }
            let number = self.issued.fetch_add(1, Ordering::Relaxed);
            let response = format!(r#"{{"access_token":"{number}","expires_in":"100"}}"#);
            Ok(serde_json::from_str(&response).unwrap())
        }
    }

    #[tokio::test(start_paused = true)]
    async fn tokens_are_replaced_early_and_outlast_an_outage_until_they_expire() {
        let (cache, issuer) = (TokenCache::default(), Issuer::default());
        for (seconds, is_down, expected) in [
            (0, false, Some("0")),
            (49, false, Some("0")),
            (2, false, Some("1")),
            (99, true, Some("1")),
            (2, true, None),
            (0, false, Some("2")),
        ] {
            advance(Duration::from_secs(seconds)).await;
            issuer.is_down.store(is_down, Ordering::Relaxed);
            let token = cache.get(&issuer).await.ok();
            assert_eq!(token.as_ref().map(|token| token.as_str()), expected);
        }
        cache.discard("1").await;
        assert_eq!(*cache.get(&issuer).await.unwrap(), "2");
        cache.discard("2").await;
        assert_eq!(*cache.get(&issuer).await.unwrap(), "3");
    }
}
