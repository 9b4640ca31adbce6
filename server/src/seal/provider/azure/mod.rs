//! The `seal "azurekeyvault"` provider. Azure Key Vault or Managed HSM wraps the root key with the
//! current version of an RSA key. The stored key ID is `NAME/VERSION`, because unwrapping needs the
//! version.
//!
//! Only the configured vault and key are ever used. Anyone who has the public key can wrap, so a
//! ciphertext proves nothing about its sender.

mod credentials;

use std::time::Duration;

use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use serde::{Deserialize, Serialize};
use tenure_core::{barrier::RootKey, state::StoredRootKey};
use zeroize::{Zeroize, ZeroizeOnDrop, Zeroizing};

use self::credentials::AzureCredentials;
use super::{
    cloud::{KeyService, RENEW_INTERVAL},
    interface::{PROBE, ProviderError, SealProvider},
};
use crate::config::AzureKeyVaultSeal;

const KIND: &str = "azurekeyvault";
const API_VERSION: &str = "7.4";
const ALGORITHM: &str = "RSA-OAEP-256";
/// The maximum length of a key version. Azure's have 32 characters.
const VERSION_CHARS_MAX: usize = 64;

/// The Azure Key Vault provider.
pub struct AzureKeyVault {
    key_name: String,
    endpoint: String,
    service: KeyService<AzureCredentials>,
}

#[derive(Serialize)]
struct KeyRequest<'a> {
    alg: &'static str,
    value: &'a str,
}

#[derive(Deserialize, Zeroize, ZeroizeOnDrop)]
struct KeyResponse {
    /// The URL of the key version. It is never requested.
    kid: String,
    value: String,
}

impl KeyResponse {
    fn decode(&self) -> Result<Zeroizing<Vec<u8>>, ProviderError> {
        let bytes = URL_SAFE_NO_PAD
            .decode(self.value.trim_end_matches('='))
            .map_err(|_| provider_error("the response's value is not base64url"))?;
        Ok(Zeroizing::new(bytes))
    }
}

fn provider_error(problem: impl std::fmt::Display) -> ProviderError {
    ProviderError::new(KIND, problem)
}

/// Returns the version in an ID that ends with `KEY_NAME/VERSION`. It is safe to use in a path.
fn version_of<'a>(key_id: &'a str, key_name: &str) -> Option<&'a str> {
    let mut segments = key_id.rsplit('/');
    let version = segments.next()?;
    let name = segments.next()?;
    let is_version = (1..=VERSION_CHARS_MAX).contains(&version.len())
        && version.bytes().all(|byte| byte.is_ascii_alphanumeric());
    (is_version && name.eq_ignore_ascii_case(key_name)).then_some(version)
}

impl AzureKeyVault {
    /// Creates the provider from its configuration.
    pub fn new(config: AzureKeyVaultSeal) -> Self {
        let credentials = AzureCredentials::new(config.identity, config.resource);
        Self {
            key_name: config.key_name,
            endpoint: config.endpoint,
            service: KeyService::new("Azure Key Vault", credentials),
        }
    }

    async fn call(&self, operation: &str, value: &[u8]) -> Result<KeyResponse, ProviderError> {
        let endpoint = &self.endpoint;
        let key = &self.key_name;
        let url = format!("{endpoint}/keys/{key}/{operation}?api-version={API_VERSION}");
        let value = Zeroizing::new(URL_SAFE_NO_PAD.encode(value));
        let request = KeyRequest {
            alg: ALGORITHM,
            value: &value,
        };
        self.service
            .call(&url, &request, &value)
            .await
            .map_err(provider_error)
    }

    async fn wrap(&self, plaintext: &[u8]) -> Result<StoredRootKey, ProviderError> {
        let response = self.call("wrapkey", plaintext).await?;
        let version = version_of(&response.kid, &self.key_name)
            .ok_or_else(|| provider_error("the response names no version of the configured key"))?;
        Ok(StoredRootKey {
            provider: KIND.to_owned(),
            key_id: format!("{}/{version}", self.key_name),
            sealed: response.decode()?.to_vec(),
        })
    }
}

#[tonic::async_trait]
impl SealProvider for AzureKeyVault {
    fn kind(&self) -> &'static str {
        KIND
    }

    async fn encrypt_key(&self, root: &RootKey) -> Result<StoredRootKey, ProviderError> {
        self.wrap(root.expose()).await
    }

    async fn decrypt_key(&self, stored: &StoredRootKey) -> Result<RootKey, ProviderError> {
        let version = version_of(&stored.key_id, &self.key_name).ok_or_else(|| {
            provider_error(format!(
                "the root key is wrapped with {:?}, which is not a version of the key {:?}",
                stored.key_id, self.key_name
            ))
        })?;
        let operation = format!("{version}/unwrapkey");
        let bytes = self.call(&operation, &stored.sealed).await?.decode()?;
        RootKey::from_slice(&bytes).ok_or_else(|| provider_error("the plaintext is not a root key"))
    }

    async fn is_outdated(&self, stored: &StoredRootKey) -> Result<bool, ProviderError> {
        let current = self.wrap(PROBE).await?.key_id;
        Ok(!current.eq_ignore_ascii_case(&stored.key_id))
    }

    async fn renew(&self) -> Result<Duration, ProviderError> {
        Ok(RENEW_INTERVAL)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_id_supplies_only_a_version_of_the_configured_key() {
        for (key_id, expected) in [
            ("unseal/0a1B", Some("0a1B")),
            ("https://other.test/keys/Unseal/0a", Some("0a")),
            ("other/0a", None),
            ("unseal/", None),
            ("unseal/..", None),
            ("unseal/0a?x=", None),
            ("unseal/%2e%2e", None),
            ("unseal", None),
        ] {
            assert_eq!(version_of(key_id, "unseal"), expected, "{key_id}");
        }
    }
}
