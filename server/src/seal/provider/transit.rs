//! The `seal "transit"` provider. The transit engine of another server, such as Vault or OpenBao,
//! encrypts the root key. The provider's token is renewed while this process runs, and is never
//! logged.

use std::{
    hash::{BuildHasher, RandomState},
    sync::{Mutex, PoisonError},
    time::Duration,
};

use ::http::StatusCode;
use base64::{Engine, engine::general_purpose::STANDARD};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use tenure_core::{barrier::RootKey, state::StoredRootKey};
use zeroize::{Zeroize, ZeroizeOnDrop, Zeroizing};

use super::{
    http::{self, HttpError},
    interface::{PROBE, ProviderError, SealProvider},
};
use crate::{config::TransitSeal, limits::SEAL_TRANSIT_KEY_CHECK_MS};

const KIND: &str = "transit";
/// A token is renewed at half of its lifetime, within these bounds.
const RENEW_AFTER_MIN: Duration = Duration::from_secs(1);
const RENEW_AFTER_MAX: Duration = Duration::from_secs(3600);
/// Interval at which a token that is not renewable is re-read, in case it was replaced.
const REREAD_TOKEN_AFTER: Duration = Duration::from_secs(5);
/// The request buffer's initial capacity. Reallocating it would leave a copy of the root key in
/// memory.
const REQUEST_CAPACITY: usize = 4 * 1_024;

/// The transit provider.
pub struct Transit {
    config: TransitSeal,
    /// Hash of the last token that turned out not to be renewable.
    not_renewable: Mutex<Option<u64>>,
    hasher: RandomState,
}

#[derive(Serialize, Zeroize, ZeroizeOnDrop)]
struct EncryptRequest {
    plaintext: String,
}

#[derive(Deserialize)]
struct EncryptResponse {
    data: Ciphertext,
}

#[derive(Serialize, Deserialize)]
struct Ciphertext {
    ciphertext: String,
}

#[derive(Deserialize)]
struct DecryptResponse {
    data: Plaintext,
}

#[derive(Deserialize, Zeroize, ZeroizeOnDrop)]
struct Plaintext {
    plaintext: String,
}

#[derive(Deserialize)]
struct RenewResponse {
    auth: Auth,
}

#[derive(Deserialize)]
struct Auth {
    lease_duration: u64,
}

#[derive(Deserialize)]
struct LookupResponse {
    data: TokenInfo,
}

#[derive(Deserialize)]
struct TokenInfo {
    /// Absent for tokens that never expire.
    #[serde(default)]
    renewable: bool,
}

fn provider_error(problem: impl std::fmt::Display) -> ProviderError {
    ProviderError::new(KIND, problem)
}

/// Returns N from a ciphertext of the form `vault:vN:…`.
fn key_version(ciphertext: &[u8]) -> Result<u64, ProviderError> {
    let version = || {
        let mut parts = std::str::from_utf8(ciphertext).ok()?.splitn(3, ':');
        let version = parts.nth(1)?.strip_prefix('v')?.parse().ok()?;
        parts.next().map(|_| version)
    };
    version().ok_or_else(|| provider_error("the ciphertext does not name a key version"))
}

fn parse_response<T: DeserializeOwned>(response: &[u8]) -> Result<T, ProviderError> {
    // The parser's error could quote the response.
    serde_json::from_slice(response).map_err(|_| provider_error("failed to parse the response"))
}

impl Transit {
    /// Creates the provider for a `seal "transit"` stanza.
    pub fn new(config: TransitSeal) -> Self {
        Self {
            config,
            not_renewable: Mutex::default(),
            hasher: RandomState::new(),
        }
    }

    /// Calls `encrypt` or `decrypt`. `secret` is removed from any error that the server returns.
    async fn call<T: DeserializeOwned>(
        &self,
        operation: &str,
        request: &impl Serialize,
        secret: &str,
    ) -> Result<T, ProviderError> {
        let mount = &self.config.mount_path;
        let key = &self.config.key_name;
        let path = format!("{mount}/{operation}/{key}");
        let mut body = Zeroizing::new(Vec::with_capacity(REQUEST_CAPACITY));
        serde_json::to_writer(&mut *body, request).map_err(provider_error)?;
        let response = http::send(&self.config, "POST", &path, body, secret).await;
        parse_response(&response.map_err(|error| provider_error(format!("{path}: {error}")))?)
    }

    async fn encrypt(&self, plaintext: &[u8]) -> Result<Vec<u8>, ProviderError> {
        let request = EncryptRequest {
            plaintext: STANDARD.encode(plaintext),
        };
        let response: EncryptResponse = self.call("encrypt", &request, &request.plaintext).await?;
        Ok(response.data.ciphertext.into_bytes())
    }

    async fn call_token_endpoint(
        &self,
        method: &'static str,
        operation: &str,
    ) -> Result<Zeroizing<Vec<u8>>, HttpError> {
        let path = format!("auth/token/{operation}");
        let body: &[u8] = if method == "GET" { b"" } else { b"{}" };
        let body = Zeroizing::new(body.to_vec());
        http::send(&self.config, method, &path, body, "").await
    }

    /// Renews the token and returns its new TTL, or `None` if the token is not renewable.
    async fn renew_token(&self) -> Result<Option<Duration>, ProviderError> {
        let error = match self.call_token_endpoint("POST", "renew-self").await {
            Ok(response) => {
                let seconds = parse_response::<RenewResponse>(&response)?
                    .auth
                    .lease_duration;
                return Ok(Some(Duration::from_secs(seconds)));
            }
            Err(error) => error,
        };
        // A 400 can mean that the token is not renewable, but servers also use it for transient
        // failures. Look the token up to tell which.
        if matches!(error, HttpError::Status(StatusCode::BAD_REQUEST, _))
            && let Ok(response) = self.call_token_endpoint("GET", "lookup-self").await
            && !parse_response::<LookupResponse>(&response)?.data.renewable
        {
            return Ok(None);
        }
        Err(provider_error(error))
    }
}

#[tonic::async_trait]
impl SealProvider for Transit {
    fn kind(&self) -> &'static str {
        KIND
    }

    async fn encrypt_key(&self, root: &RootKey) -> Result<StoredRootKey, ProviderError> {
        let sealed = self.encrypt(root.expose()).await?;
        // The key ID is only logged: the ciphertext itself selects the key version.
        let key_id = key_version(&sealed).map(|version| format!("v{version}"));
        Ok(StoredRootKey {
            provider: KIND.to_owned(),
            key_id: key_id.unwrap_or_default(),
            sealed,
        })
    }

    async fn decrypt_key(&self, stored: &StoredRootKey) -> Result<RootKey, ProviderError> {
        let ciphertext = String::from_utf8(stored.sealed.clone())
            .map_err(|_| provider_error("the stored root key is not a transit ciphertext"))?;
        let response: DecryptResponse =
            self.call("decrypt", &Ciphertext { ciphertext }, "").await?;
        let bytes = STANDARD
            .decode(&response.data.plaintext)
            .map(Zeroizing::new)
            .map_err(|_| provider_error("the plaintext is not base64"))?;
        RootKey::from_slice(&bytes).ok_or_else(|| provider_error("the plaintext is not a root key"))
    }

    /// Encrypts a dummy value to learn the latest key version. Unlike reading the key, this needs
    /// no permission beyond those that unsealing needs.
    async fn is_outdated(&self, stored: &StoredRootKey) -> Result<bool, ProviderError> {
        Ok(key_version(&self.encrypt(PROBE).await?)? > key_version(&stored.sealed)?)
    }

    fn check_interval(&self) -> Duration {
        Duration::from_millis(SEAL_TRANSIT_KEY_CHECK_MS)
    }

    async fn renew(&self) -> Result<Duration, ProviderError> {
        if self.config.disable_renewal {
            return Ok(RENEW_AFTER_MAX);
        }

        let token = self.config.token.text().map_err(provider_error)?;
        let token = self.hasher.hash_one(token.expose());
        let not_renewable = || {
            self.not_renewable
                .lock()
                .unwrap_or_else(PoisonError::into_inner)
        };
        if *not_renewable() == Some(token) {
            return Ok(REREAD_TOKEN_AFTER);
        }

        match self.renew_token().await? {
            Some(ttl) => Ok((ttl / 2).clamp(RENEW_AFTER_MIN, RENEW_AFTER_MAX)),
            None => {
                *not_renewable() = Some(token);
                tracing::warn!(
                    "the transit seal token is not renewable; replace it before it expires"
                );
                Ok(REREAD_TOKEN_AFTER)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn key_versions_are_parsed_as_numbers() {
        assert_eq!(key_version(b"vault:v9:YQ==").unwrap(), 9);
        assert_eq!(key_version(b"vault:v10:YQ==").unwrap(), 10);
        for invalid in ["", "vault", "vault:v1", "vault:1:YQ==", "vault:vx:YQ=="] {
            assert!(key_version(invalid.as_bytes()).is_err(), "{invalid}");
        }
    }
}
