//! The `seal "gcpckms"` provider. Google Cloud KMS encrypts the root key with the primary version of
//! a symmetric key. CRC32C checksums protect the data in both directions.
//!
//! Only the configured key is ever used. The stored key ID only shows which version wrapped a key.

mod credentials;

use std::time::Duration;

use base64::{Engine, engine::general_purpose::STANDARD};
use serde::{Deserialize, Serialize};
use tenure_core::{barrier::RootKey, state::StoredRootKey};
use zeroize::{Zeroize, ZeroizeOnDrop, Zeroizing};

pub(crate) use self::credentials::GoogleCredentials;
use super::{
    cloud::{KeyService, RENEW_INTERVAL},
    interface::{PROBE, ProviderError, SealProvider},
};
use crate::config::GcpKmsSeal;

const KIND: &str = "gcpckms";
const VERSIONS: &str = "/cryptoKeyVersions/";

/// The Google Cloud KMS provider.
pub struct GcpKms {
    /// The key's resource name, `projects/…/locations/…/keyRings/…/cryptoKeys/…`.
    key_name: String,
    endpoint: String,
    service: KeyService<GoogleCredentials>,
}

/// The body of an encrypt request, and of a decrypt response.
#[derive(Serialize, Deserialize, Zeroize, ZeroizeOnDrop)]
#[serde(rename_all = "camelCase")]
struct Plaintext {
    plaintext: String,
    #[serde(default)]
    plaintext_crc32c: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct EncryptResponse {
    /// The resource name of the key version.
    name: String,
    ciphertext: String,
    #[serde(default)]
    ciphertext_crc32c: String,
    #[serde(default)]
    verified_plaintext_crc32c: bool,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct DecryptRequest {
    ciphertext: String,
    ciphertext_crc32c: String,
}

fn provider_error(problem: impl std::fmt::Display) -> ProviderError {
    ProviderError::new(KIND, problem)
}

/// Returns the CRC32C (Castagnoli) checksum in decimal, as the API writes 64-bit integers. No branch
/// or table lookup depends on the data.
fn crc32c(data: &[u8]) -> String {
    let mut crc = u32::MAX;
    for byte in data {
        crc ^= u32::from(*byte);
        for _ in 0..8 {
            crc = (crc >> 1) ^ (0x82F6_3B78 & (crc & 1).wrapping_neg());
        }
    }
    (!crc).to_string()
}

/// Decodes a field of a response, and verifies its checksum.
fn decode_checked(
    field: &str,
    base64: &str,
    checksum: &str,
) -> Result<Zeroizing<Vec<u8>>, ProviderError> {
    let bytes = STANDARD.decode(base64).map(Zeroizing::new).ok();
    bytes
        .filter(|bytes| crc32c(bytes) == checksum)
        .ok_or_else(|| provider_error(format!("the {field} in the response fails its checksum")))
}

/// Returns a resource name without its project, which has both an ID and a number.
fn without_project(name: &str) -> Option<&str> {
    Some(name.strip_prefix("projects/")?.split_once('/')?.1)
}

impl GcpKms {
    /// Creates the provider from its configuration.
    pub fn new(config: GcpKmsSeal) -> Self {
        let credentials = GoogleCredentials::new(config.credentials, config.metadata_endpoint);
        Self {
            key_name: format!(
                "projects/{}/locations/{}/keyRings/{}/cryptoKeys/{}",
                config.project, config.region, config.key_ring, config.crypto_key
            ),
            endpoint: config.endpoint,
            service: KeyService::new("Cloud KMS", credentials),
        }
    }

    fn url(&self, method: &str) -> String {
        format!("{}/v1/{}:{method}", self.endpoint, self.key_name)
    }

    async fn encrypt(&self, plaintext: &[u8]) -> Result<StoredRootKey, ProviderError> {
        let request = Plaintext {
            plaintext: STANDARD.encode(plaintext),
            plaintext_crc32c: crc32c(plaintext),
        };
        let url = self.url("encrypt");
        let response: EncryptResponse = self
            .service
            .call(&url, &request, &request.plaintext)
            .await
            .map_err(provider_error)?;

        if !response.verified_plaintext_crc32c {
            return Err(provider_error(
                "Cloud KMS did not verify the request's checksum",
            ));
        }
        let version = response.name.rsplit_once(VERSIONS);
        let version = version
            .filter(|(key, _)| without_project(key) == without_project(&self.key_name))
            .and_then(|(_, version)| version.parse::<u64>().ok())
            .ok_or_else(|| provider_error("the response names no version of the configured key"))?;

        let ciphertext = &response.ciphertext;
        let checksum = &response.ciphertext_crc32c;
        Ok(StoredRootKey {
            provider: KIND.to_owned(),
            key_id: format!("{}{VERSIONS}{version}", self.key_name),
            sealed: decode_checked("ciphertext", ciphertext, checksum)?.to_vec(),
        })
    }
}

#[tonic::async_trait]
impl SealProvider for GcpKms {
    fn kind(&self) -> &'static str {
        KIND
    }

    async fn encrypt_key(&self, root: &RootKey) -> Result<StoredRootKey, ProviderError> {
        self.encrypt(root.expose()).await
    }

    async fn decrypt_key(&self, stored: &StoredRootKey) -> Result<RootKey, ProviderError> {
        let request = DecryptRequest {
            ciphertext: STANDARD.encode(&stored.sealed),
            ciphertext_crc32c: crc32c(&stored.sealed),
        };
        let response = self.service.call(&self.url("decrypt"), &request, "").await;
        let response: Plaintext = response.map_err(|problem| {
            provider_error(format!("{problem} (encrypted with {:?})", stored.key_id))
        })?;
        let bytes = decode_checked("plaintext", &response.plaintext, &response.plaintext_crc32c)?;
        RootKey::from_slice(&bytes).ok_or_else(|| provider_error("the plaintext is not a root key"))
    }

    /// Compares only versions, so that nodes that name the project differently agree.
    async fn is_outdated(&self, stored: &StoredRootKey) -> Result<bool, ProviderError> {
        let primary = self.encrypt(PROBE).await?.key_id;
        Ok(primary.rsplit('/').next() != stored.key_id.rsplit('/').next())
    }

    async fn renew(&self) -> Result<Duration, ProviderError> {
        Ok(RENEW_INTERVAL)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The vectors are from RFC 3720, appendix B.4.
    #[test]
    fn checksums_are_crc32c() {
        assert_eq!(crc32c(&[0; 32]), 0x8A91_36AA_u32.to_string());
        assert_eq!(crc32c(&[0xFF; 32]), 0x62A8_AB43_u32.to_string());
        assert!(decode_checked("plaintext", "AA==", &crc32c(&[0])).is_ok());
        for checksum in ["", "0", &crc32c(&[1])] {
            assert!(decode_checked("plaintext", "AA==", checksum).is_err());
        }
    }
}
