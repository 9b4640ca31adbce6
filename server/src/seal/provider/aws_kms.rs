//! The `seal "awskms"` provider. AWS KMS encrypts the root key, and decrypts it for any principal
//! that may use the KMS key.

mod regions;
#[cfg(test)]
mod tests;

use std::{
    sync::{Mutex, Once},
    time::Duration,
};

use base64::{Engine, engine::general_purpose::STANDARD};
use serde::{Deserialize, Serialize};
use tenure_core::{barrier::RootKey, outbound::HttpsRequest, state::StoredRootKey};
use tenure_outbound::{
    aws::{
        AwsEndpoint, AwsKeys,
        keys::{AwsService, CredentialChain},
        signature,
    },
    https::{EgressPolicy, FullResponse, HttpClient},
    retry::is_transient_status,
};
use zeroize::{Zeroize, ZeroizeOnDrop, Zeroizing};

use self::regions::{Regions, key_region, replica_arn};
use super::{
    interface::{PROBE, ProviderError, SealProvider},
    request::Attempts,
};
use crate::config::AwsKmsSeal;

const KIND: &str = "awskms";
/// There is nothing to renew, so this interval is arbitrary.
const RENEW_INTERVAL: Duration = Duration::from_secs(3600);
/// The request buffer's initial capacity. Reallocating it would leave a copy of the root key in
/// memory.
const REQUEST_CAPACITY: usize = 4 * 1_024;
/// The error codes for which KMS asks for a retry. Throttling has status 400.
const TRANSIENT_CODES: [&str; 4] = [
    "DependencyTimeoutException",
    "KMSInternalException",
    "KeyUnavailableException",
    "ThrottlingException",
];

/// The AWS KMS provider.
pub struct AwsKms {
    config: AwsKmsSeal,
    credential_chain: CredentialChain,
    /// The region of the cluster's key, once it is known. An alias or key ID is resolved there if no
    /// region is configured.
    home_region: Mutex<Option<String>>,
    plain_text_warning: Once,
}

#[derive(Serialize, Zeroize, ZeroizeOnDrop)]
#[serde(rename_all = "PascalCase")]
struct EncryptRequest {
    key_id: String,
    plaintext: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct EncryptResponse {
    /// The key's ARN. An alias used in the request may later point to another key.
    key_id: String,
    ciphertext_blob: String,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct DecryptRequest<'a> {
    key_id: &'a str,
    ciphertext_blob: String,
}

#[derive(Deserialize, Zeroize, ZeroizeOnDrop)]
#[serde(rename_all = "PascalCase")]
struct DecryptResponse {
    plaintext: String,
}

/// The body of a KMS error response.
#[derive(Default, Deserialize)]
struct KmsError {
    #[serde(rename = "__type", default)]
    code: String,
    #[serde(alias = "Message", default)]
    message: String,
}

impl KmsError {
    fn from_response(response: &FullResponse) -> Self {
        serde_json::from_slice(response.body()).unwrap_or_default()
    }
}

fn is_transient(response: &FullResponse) -> bool {
    // The code may follow a namespace.
    let has_code = |code: &str| TRANSIENT_CODES.contains(&code.rsplit('#').next().unwrap_or(code));
    !response.status().is_success() && has_code(&KmsError::from_response(response).code)
}

fn provider_error(problem: impl std::fmt::Display) -> ProviderError {
    ProviderError::new(KIND, problem)
}

fn endpoint_from_env() -> Option<String> {
    let url = std::env::var("AWS_KMS_ENDPOINT").ok();
    url.filter(|url| !url.is_empty())
}

impl AwsKms {
    /// Creates the provider from its configuration.
    pub fn new(config: AwsKmsSeal) -> Self {
        Self {
            config,
            credential_chain: CredentialChain::default(),
            home_region: Mutex::default(),
            plain_text_warning: Once::new(),
        }
    }

    async fn encrypt(
        &self,
        region: &str,
        plaintext: &[u8],
    ) -> Result<EncryptResponse, ProviderError> {
        parse(region, &self.send_encrypt(region, plaintext).await?)
    }

    async fn send_encrypt(
        &self,
        region: &str,
        plaintext: &[u8],
    ) -> Result<FullResponse, ProviderError> {
        let input = EncryptRequest {
            key_id: self.config.key_id.clone(),
            plaintext: STANDARD.encode(plaintext),
        };
        self.send(region, "Encrypt", &input).await
    }

    /// Encrypts the probe. Returns `None` if KMS rejects the configured key in this region for good.
    async fn probe(&self, region: &str) -> Result<Option<EncryptResponse>, ProviderError> {
        let response = self.send_encrypt(region, PROBE).await?;

        let status = response.status();
        let may_pass_later = is_transient_status(status.as_u16()) || is_transient(&response);
        if status.is_client_error() && !may_pass_later {
            return Ok(None);
        }
        parse(region, &response).map(Some)
    }

    async fn decrypt(
        &self,
        region: &str,
        stored: &StoredRootKey,
    ) -> Result<DecryptResponse, ProviderError> {
        let key_id = replica_arn(&stored.key_id, region);
        let input = DecryptRequest {
            key_id: &key_id,
            ciphertext_blob: STANDARD.encode(&stored.sealed),
        };

        let response = self.send(region, "Decrypt", &input).await;
        let response = response.and_then(|response| parse(region, &response));
        response.map_err(|error| match key_region(&key_id) {
            Some(own) if own != region => provider_error(format!(
                "the root key is encrypted with a single-Region key in {own}, but this node uses \
                 KMS in {region}: {}",
                error.problem
            )),
            _ => error,
        })
    }

    /// Returns whether `stored` was wrapped with the configured key, and the region that showed it.
    ///
    /// The replicas of a multi-Region key count as one key, so that nodes in different regions do
    /// not keep rewrapping the root key. Only the first region can show that the key has changed:
    /// elsewhere, the same alias may name an unrelated key. A region that does not respond may still
    /// have the stored key, so its outage is an error.
    async fn compare_key(
        &self,
        regions: Regions,
        stored: &StoredRootKey,
    ) -> (Result<bool, ProviderError>, String) {
        let is_same = |probe: EncryptResponse| {
            replica_arn(&probe.key_id, "") == replica_arn(&stored.key_id, "")
        };

        let mut result = self.encrypt(&regions.first, PROBE).await.map(is_same);
        if !matches!(result, Ok(true)) {
            for region in regions.fallbacks {
                match self
                    .probe(&region)
                    .await
                    .map(|probe| probe.is_some_and(is_same))
                {
                    Ok(true) => return (Ok(true), region),
                    fallback => result = result.and(fallback),
                }
            }
        }
        (result, regions.first)
    }

    async fn keys(&self, region: &str) -> Result<AwsKeys, String> {
        match self.config.configured_keys()? {
            Some(keys) => Ok(keys),
            None => self.credential_chain.find_for_region(Some(region)).await,
        }
    }

    async fn endpoint(&self, region: &str) -> AwsEndpoint {
        let url = self.config.endpoint.clone().or_else(endpoint_from_env);
        let chain = &self.credential_chain;
        chain
            .endpoint(AwsService::Kms, Some(region.to_owned()), url)
            .await
    }

    async fn send(
        &self,
        region: &str,
        action: &str,
        input: &impl Serialize,
    ) -> Result<FullResponse, ProviderError> {
        let mut body = Zeroizing::new(Vec::with_capacity(REQUEST_CAPACITY));
        serde_json::to_writer(&mut *body, input).map_err(provider_error)?;

        let keys = self.keys(region).await.map_err(provider_error)?;
        let endpoint = self.endpoint(region).await;
        // The configuration warns about its own endpoint.
        if self.config.endpoint.is_none() && endpoint.url.starts_with("http://") {
            self.plain_text_warning.call_once(|| {
                tracing::warn!(
                    "the KMS endpoint in AWS_KMS_ENDPOINT or AWS_ENDPOINT_URL does not use TLS, so \
                     the root key crosses the network in plain text"
                );
            });
        }

        let text = |text: &str| Zeroizing::new(text.to_owned());
        let mut headers = vec![
            (
                "content-type".to_owned(),
                text("application/x-amz-json-1.1"),
            ),
            (
                "x-amz-target".to_owned(),
                text(&format!("TrentService.{action}")),
            ),
        ];
        let signed = signature(&keys, ("kms", &endpoint), &headers, &body);
        headers.extend(signed.map_err(provider_error)?);

        let https_request = HttpsRequest {
            method: "POST",
            url: endpoint.url,
            headers,
            body,
            ca_certs: self
                .credential_chain
                .ca_certs()
                .await
                .map_err(provider_error)?,
        };

        let client = HttpClient::shared(
            &https_request.url,
            &https_request.ca_certs,
            EgressPolicy::AllowHttp,
        )
        .map_err(provider_error)?;
        let response = Attempts::new(&client, &https_request)
            .send(is_transient)
            .await;
        response.map_err(|error| provider_error(error.problem))
    }
}

fn parse<A: for<'a> Deserialize<'a>>(
    region: &str,
    response: &FullResponse,
) -> Result<A, ProviderError> {
    let status = response.status().as_u16();
    if status != 200 {
        let KmsError { code, message } = KmsError::from_response(response);
        return Err(provider_error(format!(
            "AWS KMS in {region} responded {status}: {code} {message}"
        )));
    }

    // Omit the parser's error, which may quote the response.
    serde_json::from_slice(response.body())
        .map_err(|_| provider_error("failed to parse the AWS KMS response"))
}

#[tonic::async_trait]
impl SealProvider for AwsKms {
    fn kind(&self) -> &'static str {
        KIND
    }

    async fn encrypt_key(&self, root: &RootKey) -> Result<StoredRootKey, ProviderError> {
        let regions = self.regions_for_encryption(None).await;
        let encrypt = |region: String| async move { self.encrypt(&region, root.expose()).await };
        let response = self.try_regions(regions, encrypt).await?;

        let sealed = STANDARD.decode(response.ciphertext_blob);
        Ok(StoredRootKey {
            provider: KIND.to_owned(),
            key_id: response.key_id,
            sealed: sealed.map_err(|_| provider_error("the ciphertext is not base64"))?,
        })
    }

    async fn decrypt_key(&self, stored: &StoredRootKey) -> Result<RootKey, ProviderError> {
        let regions = self.regions_for_decryption(stored).await;
        let decrypt = |region: String| async move { self.decrypt(&region, stored).await };
        let response = self.try_regions(regions, decrypt).await?;

        let bytes = STANDARD
            .decode(&response.plaintext)
            .map(Zeroizing::new)
            .map_err(|_| provider_error("the plaintext is not base64"))?;
        RootKey::from_slice(&bytes).ok_or_else(|| provider_error("the plaintext is not a root key"))
    }

    /// Detects a changed `kms_key_id` and an alias that points to another key.
    async fn is_outdated(&self, stored: &StoredRootKey) -> Result<bool, ProviderError> {
        let regions = self.regions_for_encryption(Some(stored)).await;
        let (is_same, region) = self.compare_key(regions, stored).await;
        if matches!(is_same, Ok(false)) {
            self.check_rewrap_region(stored, &region).await?;
        }

        // Only the cluster's own key is checked here, so it replaces a region that a snapshot or an
        // earlier key has left.
        let mut home = self.home_region();
        if is_same.is_ok() || home.is_none() {
            *home = Some(region);
        }
        Ok(!is_same?)
    }

    async fn is_configured_key(&self, stored: &StoredRootKey) -> Result<bool, ProviderError> {
        let mut regions = self.regions_for_encryption(Some(stored)).await;

        // A snapshot's key may be in a region that the cluster has left, under the same alias.
        let has_home = self.home_region().is_some();
        if has_home {
            let current = self.regions_for_encryption(None).await;
            if current.first != regions.first {
                regions = current;
            }
        }

        self.compare_key(regions, stored).await.0
    }

    async fn renew(&self) -> Result<Duration, ProviderError> {
        Ok(RENEW_INTERVAL)
    }
}
