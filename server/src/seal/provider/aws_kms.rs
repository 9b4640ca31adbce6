//! The `seal "awskms"` provider. AWS KMS encrypts the root key, and decrypts it for any principal
//! that may use the KMS key.

use std::{sync::Once, time::Duration};

use base64::{Engine, engine::general_purpose::STANDARD};
use serde::{Deserialize, Serialize};
use tenure_core::{barrier::RootKey, outbound::HttpsRequest, state::StoredRootKey};
use tenure_outbound::{
    aws::{
        AwsEndpoint, AwsKeys,
        keys::{AwsService, CredentialChain},
        signature,
    },
    https::{Delivery, EgressPolicy, request},
};
use zeroize::{Zeroize, ZeroizeOnDrop, Zeroizing};

use super::interface::{PROBE, ProviderError, SealProvider};
use crate::{config::AwsKmsSeal, limits::SEAL_REQUEST_MS_MAX};

const KIND: &str = "awskms";
/// There is nothing to renew, so this interval is arbitrary.
const RENEW_INTERVAL: Duration = Duration::from_secs(3600);
/// The request buffer's initial capacity. Reallocating it would leave a copy of the root key in
/// memory.
const REQUEST_CAPACITY: usize = 4 * 1_024;

/// The AWS KMS provider.
pub struct AwsKms {
    config: AwsKmsSeal,
    credential_chain: CredentialChain,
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

fn provider_error(problem: impl std::fmt::Display) -> ProviderError {
    ProviderError::new(KIND, problem)
}

fn endpoint_from_env() -> Option<String> {
    let url = std::env::var("AWS_KMS_ENDPOINT").ok();
    url.filter(|url| !url.is_empty())
}

/// Returns the region in a key's ARN, `arn:PARTITION:kms:REGION:ACCOUNT:key/ID`.
fn key_region(arn: &str) -> Option<&str> {
    arn.strip_prefix("arn:")?.split(':').nth(2)
}

/// Returns the ARN of a key's replica in `region`. Only a multi-Region key has replicas, so any
/// other ARN is returned unchanged.
fn replica_arn(arn: &str, region: &str) -> String {
    match key_region(arn) {
        Some(own) if arn.contains(":key/mrk-") => {
            arn.replacen(&format!(":kms:{own}:"), &format!(":kms:{region}:"), 1)
        }
        _ => arn.to_owned(),
    }
}

impl AwsKms {
    /// Creates the provider from its configuration.
    pub fn new(config: AwsKmsSeal) -> Self {
        Self {
            config,
            credential_chain: CredentialChain::default(),
            plain_text_warning: Once::new(),
        }
    }

    async fn encrypt(&self, plaintext: &[u8]) -> Result<EncryptResponse, ProviderError> {
        let input = EncryptRequest {
            key_id: self.config.key_id.clone(),
            plaintext: STANDARD.encode(plaintext),
        };
        self.call("Encrypt", &input).await
    }

    async fn keys(&self) -> Result<AwsKeys, String> {
        match self.config.configured_keys()? {
            Some(keys) => Ok(keys),
            None => self.credential_chain.find().await,
        }
    }

    async fn endpoint(&self) -> AwsEndpoint {
        let url = self.config.endpoint.clone().or_else(endpoint_from_env);
        let chain = &self.credential_chain;
        chain
            .endpoint(AwsService::Kms, self.config.region.clone(), url)
            .await
    }

    async fn call<Q: Serialize, A: for<'a> Deserialize<'a>>(
        &self,
        action: &str,
        input: &Q,
    ) -> Result<A, ProviderError> {
        let mut body = Zeroizing::new(Vec::with_capacity(REQUEST_CAPACITY));
        serde_json::to_writer(&mut *body, input).map_err(provider_error)?;

        let keys = self.keys().await.map_err(provider_error)?;
        let endpoint = self.endpoint().await;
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

        let timeout = Duration::from_millis(SEAL_REQUEST_MS_MAX);
        let response = request(
            &https_request,
            EgressPolicy::AllowHttp,
            Delivery::AtMostOnce,
            timeout,
        )
        .await;
        let (status, body) = response.map_err(|error| provider_error(error.problem))?;
        if status != 200 {
            let KmsError { code, message } = serde_json::from_slice(&body).unwrap_or_default();
            return Err(provider_error(format!(
                "AWS KMS responded {status}: {code} {message}"
            )));
        }

        // Omit the parser's error, which may quote the response.
        serde_json::from_slice(&body)
            .map_err(|_| provider_error("failed to parse the AWS KMS response"))
    }
}

#[tonic::async_trait]
impl SealProvider for AwsKms {
    fn kind(&self) -> &'static str {
        KIND
    }

    async fn encrypt_key(&self, root: &RootKey) -> Result<StoredRootKey, ProviderError> {
        let response = self.encrypt(root.expose()).await?;
        let sealed = STANDARD.decode(response.ciphertext_blob);
        Ok(StoredRootKey {
            provider: KIND.to_owned(),
            key_id: response.key_id,
            sealed: sealed.map_err(|_| provider_error("the ciphertext is not base64"))?,
        })
    }

    async fn decrypt_key(&self, stored: &StoredRootKey) -> Result<RootKey, ProviderError> {
        let region = self.endpoint().await.region;
        let key_id = replica_arn(&stored.key_id, &region);
        let input = DecryptRequest {
            key_id: &key_id,
            ciphertext_blob: STANDARD.encode(&stored.sealed),
        };
        let response = self.call("Decrypt", &input).await;
        let response: DecryptResponse = response.map_err(|error| match key_region(&key_id) {
            Some(own) if own != region => provider_error(format!(
                "the root key is encrypted with a single-Region key in {own}, but this node uses \
                 KMS in {region}: {}",
                error.problem
            )),
            _ => error,
        })?;
        let bytes = STANDARD
            .decode(&response.plaintext)
            .map(Zeroizing::new)
            .map_err(|_| provider_error("the plaintext is not base64"))?;
        RootKey::from_slice(&bytes).ok_or_else(|| provider_error("the plaintext is not a root key"))
    }

    /// Detects a changed `kms_key_id` and an alias that points to another key.
    async fn is_outdated(&self, stored: &StoredRootKey) -> Result<bool, ProviderError> {
        Ok(!self.is_configured_key(stored).await?)
    }

    /// The replicas of a multi-Region key count as one key, so that nodes in different regions do
    /// not keep rewrapping the root key.
    async fn is_configured_key(&self, stored: &StoredRootKey) -> Result<bool, ProviderError> {
        let configured = self.encrypt(PROBE).await?.key_id;
        Ok(replica_arn(&configured, "") == replica_arn(&stored.key_id, ""))
    }

    async fn renew(&self) -> Result<Duration, ProviderError> {
        Ok(RENEW_INTERVAL)
    }
}

#[cfg(test)]
mod tests {
    use tenure_core::types::Secret;

    use super::*;
    use crate::{config::KeySource, effects::mock_server::mock_server};

    /// Returns a provider that does not read this process's environment.
    fn provider(url: String) -> AwsKms {
        let mut provider = AwsKms::new(AwsKmsSeal {
            region: Some("eu-west-1".to_owned()),
            key_id: "alias/tenure".to_owned(),
            endpoint: Some(url),
            keys: Some((
                "A".to_owned(),
                KeySource::Inline(Secret::new("S".to_owned())),
                None,
            )),
        });
        provider.credential_chain = CredentialChain::new(|name| {
            (name == "AWS_EC2_METADATA_DISABLED").then(|| "true".to_owned())
        });
        provider
    }

    #[tokio::test]
    async fn only_a_multi_region_key_decrypts_in_another_region() {
        let kms = |request: &str| match request {
            request if request.contains("trentservice.encrypt") => {
                r#"{"KeyId":"arn:aws:kms:eu-west-1:1:key/mrk-a","CiphertextBlob":"bmV3"}"#
            }
            request if request.contains(r#""keyid":"arn:aws:kms:eu-west-1:1:key/mrk-"#) => {
                r#"{"Plaintext":"BwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwc="}"#
            }
            _ => r#"{"__type":"NotFoundException"}"#,
        };
        let provider = provider(mock_server(kms).await.0);
        for (key, decrypts, is_outdated) in [
            ("mrk-a", true, false),
            ("mrk-b", true, true),
            ("a", false, true),
        ] {
            let stored = StoredRootKey {
                provider: KIND.to_owned(),
                key_id: format!("arn:aws:kms:us-east-2:1:key/{key}"),
                sealed: Vec::new(),
            };
            let error = provider.decrypt_key(&stored).await.err();
            assert_eq!(error.is_none(), decrypts, "{key}");
            assert!(error.is_none_or(|error| error.problem.contains("key in us-east-2")));
            assert_eq!(provider.is_outdated(&stored).await.unwrap(), is_outdated);
        }
    }

    /// The stored key ID must be the key's ARN, because the alias can later point to another key.
    #[tokio::test]
    async fn root_key_still_decrypts_after_alias_moves() {
        let first_key = |request: &str| {
            if request.contains("trentservice.encrypt") {
                r#"{"KeyId":"arn:first","CiphertextBlob":"c2VhbGVk"}"#
            } else {
                r#"{"__type":"unexpected"}"#
            }
        };
        // Only the KMS key that encrypted the root key can decrypt it. The plaintext is 32 bytes of
        // 7.
        let second_key = |request: &str| match request {
            request if request.contains("trentservice.encrypt") => {
                r#"{"KeyId":"arn:second","CiphertextBlob":"bmV3"}"#
            }
            request if request.contains(r#""keyid":"arn:first""#) => {
                r#"{"Plaintext":"BwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwc="}"#
            }
            _ => r#"{"__type":"IncorrectKeyException"}"#,
        };
        let root = RootKey::from_slice(&[7; 32]).unwrap();
        let before = provider(mock_server(first_key).await.0);
        let stored = before.encrypt_key(&root).await.unwrap();
        assert_eq!(stored.key_id, "arn:first");
        let after = provider(mock_server(second_key).await.0);
        let decrypted = after.decrypt_key(&stored).await.unwrap();
        assert!(decrypted == root && after.is_outdated(&stored).await.unwrap());
        let stored = after.encrypt_key(&root).await.unwrap();
        assert!(!after.is_outdated(&stored).await.unwrap());
    }
}
