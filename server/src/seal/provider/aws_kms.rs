//! The `seal "awskms"` provider. AWS KMS encrypts the root key, and decrypts it for any principal
//! that may use the KMS key.

use std::time::Duration;

use base64::{Engine, engine::general_purpose::STANDARD};
use serde::{Deserialize, Serialize};
use tenure_backends::{
    aws::{AwsEndpoint, AwsKeys},
    question::HttpsRequest,
};
use tenure_core::{barrier::RootKey, state::StoredRootKey};
use zeroize::{Zeroize, ZeroizeOnDrop, Zeroizing};

use super::{PROBE, Provider, ProviderError};
use crate::{
    config::AwsKmsSeal,
    effects::{
        aws::{keys::KeyFinder, signature},
        https::{Reach, request},
    },
    limits::SEAL_REQUEST_MS_MAX,
};

const KIND: &str = "awskms";
/// The region used if neither the configuration nor the environment sets one, as in Vault.
const REGION: &str = "us-east-1";
/// There is nothing to renew, so this interval is arbitrary.
const KEEP_EVERY: Duration = Duration::from_secs(3600);
/// The request buffer's initial capacity. Reallocating it would leave a copy of the root key in
/// memory.
const QUESTION_BYTES: usize = 4 * 1_024;

/// The AWS KMS provider.
pub struct AwsKms {
    config: AwsKmsSeal,
    finder: KeyFinder,
}

#[derive(Serialize, Zeroize, ZeroizeOnDrop)]
#[serde(rename_all = "PascalCase")]
struct Encrypt {
    key_id: String,
    plaintext: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Encrypted {
    /// The key's ARN. An alias used in the request may later point to another key.
    key_id: String,
    ciphertext_blob: String,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Decrypt<'a> {
    key_id: &'a str,
    ciphertext_blob: String,
}

#[derive(Deserialize, Zeroize, ZeroizeOnDrop)]
#[serde(rename_all = "PascalCase")]
struct Decrypted {
    plaintext: String,
}

/// The body of a KMS error response.
#[derive(Default, Deserialize)]
struct Refused {
    #[serde(rename = "__type", default)]
    code: String,
    #[serde(alias = "Message", default)]
    message: String,
}

fn failed(problem: impl std::fmt::Display) -> ProviderError {
    ProviderError::new(KIND, problem)
}

fn url_of_environment() -> Option<String> {
    std::env::var("AWS_KMS_ENDPOINT").ok()
}

impl AwsKms {
    /// Creates the provider from its configuration.
    pub fn new(config: AwsKmsSeal) -> Self {
        let is_plain = |url: &String| url.starts_with("http://");
        if config.endpoint.is_none() && url_of_environment().is_some_and(|url| is_plain(&url)) {
            tracing::warn!(
                "AWS_KMS_ENDPOINT does not use TLS, so the root key crosses the network in \
                 plain text"
            );
        }
        Self {
            config,
            finder: KeyFinder::default(),
        }
    }

    async fn encrypt(&self, plaintext: &[u8]) -> Result<Encrypted, ProviderError> {
        let question = Encrypt {
            key_id: self.config.key_id.clone(),
            plaintext: STANDARD.encode(plaintext),
        };
        self.ask("Encrypt", &question).await
    }

    async fn keys(&self) -> Result<AwsKeys, String> {
        match self.config.configured_keys()? {
            Some(keys) => Ok(keys),
            None => self.finder.find().await,
        }
    }

    async fn endpoint(&self) -> AwsEndpoint {
        let region = match &self.config.region {
            Some(region) => Some(region.clone()),
            None => self.finder.region().await,
        };
        let url = self.config.endpoint.clone();
        let url = url.or_else(url_of_environment);
        AwsEndpoint::kms(
            region.as_deref().unwrap_or(REGION),
            &url.unwrap_or_default(),
        )
    }

    async fn ask<Q: Serialize, A: for<'a> Deserialize<'a>>(
        &self,
        action: &str,
        question: &Q,
    ) -> Result<A, ProviderError> {
        let mut body = Zeroizing::new(Vec::with_capacity(QUESTION_BYTES));
        serde_json::to_writer(&mut *body, question).map_err(failed)?;
        let (keys, endpoint) = (self.keys().await.map_err(failed)?, self.endpoint().await);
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
        headers.extend(signed.map_err(failed)?);
        let asked = HttpsRequest {
            method: "POST",
            url: endpoint.url,
            headers,
            body,
            authorities: String::new(),
        };
        let wait = Duration::from_millis(SEAL_REQUEST_MS_MAX);
        let answer = request(&asked, Reach::CONFIGURED, wait).await;
        let (status, body) = answer.map_err(|unanswered| failed(unanswered.problem))?;
        if status != 200 {
            let Refused { code, message } = serde_json::from_slice(&body).unwrap_or_default();
            return Err(failed(format!(
                "AWS KMS responded {status}: {code} {message}"
            )));
        }
        // Omit the parser's error, which may quote the response.
        serde_json::from_slice(&body).map_err(|_| failed("failed to parse the AWS KMS response"))
    }
}

#[tonic::async_trait]
impl Provider for AwsKms {
    fn kind(&self) -> &'static str {
        KIND
    }

    async fn seal(&self, root: &RootKey) -> Result<StoredRootKey, ProviderError> {
        let answer = self.encrypt(root.expose()).await?;
        let sealed = STANDARD.decode(answer.ciphertext_blob);
        Ok(StoredRootKey {
            provider: KIND.to_owned(),
            key_id: answer.key_id,
            sealed: sealed.map_err(|_| failed("the ciphertext is not base64"))?,
        })
    }

    async fn open(&self, stored: &StoredRootKey) -> Result<RootKey, ProviderError> {
        let question = Decrypt {
            key_id: &stored.key_id,
            ciphertext_blob: STANDARD.encode(&stored.sealed),
        };
        let answer: Decrypted = self.ask("Decrypt", &question).await?;
        let bytes = STANDARD.decode(&answer.plaintext).map(Zeroizing::new);
        let bytes = bytes.map_err(|_| failed("the plaintext is not base64"))?;
        RootKey::from_slice(&bytes).ok_or_else(|| failed("the plaintext is not a root key"))
    }

    /// Detects a changed `kms_key_id` and an alias that points to another key.
    async fn is_outdated(&self, stored: &StoredRootKey) -> Result<bool, ProviderError> {
        Ok(self.encrypt(PROBE).await?.key_id != stored.key_id)
    }

    async fn keep(&self) -> Result<Duration, ProviderError> {
        Ok(KEEP_EVERY)
    }
}

#[cfg(test)]
mod tests {
    use tenure_core::types::Secret;

    use super::*;
    use crate::{config::KeySource, effects::aws::tests::service};

    /// Catches storing the alias instead of the key's ARN.
    #[tokio::test]
    async fn an_alias_may_move_to_another_key() {
        let of_first = |request: &str| match request.contains("trentservice.encrypt") {
            true => r#"{"KeyId":"arn:first","CiphertextBlob":"c2VhbGVk"}"#,
            false => r#"{"__type":"unexpected"}"#,
        };
        // Only the key that encrypted it can decrypt it. The plaintext is 32 bytes of 7.
        let of_second = |request: &str| match request {
            request if request.contains("trentservice.encrypt") => {
                r#"{"KeyId":"arn:second","CiphertextBlob":"bmV3"}"#
            }
            request if request.contains(r#""keyid":"arn:first""#) => {
                r#"{"Plaintext":"BwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwc="}"#
            }
            _ => r#"{"__type":"IncorrectKeyException"}"#,
        };
        let provider = |url| {
            AwsKms::new(AwsKmsSeal {
                region: Some("eu-west-1".to_owned()),
                key_id: "alias/tenure".to_owned(),
                endpoint: Some(url),
                keys: Some((
                    "A".to_owned(),
                    KeySource::Inline(Secret::new("S".to_owned())),
                    None,
                )),
            })
        };
        let root = RootKey::from_slice(&[7; 32]).unwrap();
        let before = provider(service(of_first).await.0);
        let stored = before.seal(&root).await.unwrap();
        assert_eq!(stored.key_id, "arn:first");
        let after = provider(service(of_second).await.0);
        let opened = after.open(&stored).await.unwrap();
        assert!(opened == root && after.is_outdated(&stored).await.unwrap());
        let stored = after.seal(&root).await.unwrap();
        assert!(!after.is_outdated(&stored).await.unwrap());
    }
}
