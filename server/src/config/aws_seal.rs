//! The `seal "awskms"` stanza: auto-unseal with an AWS KMS key that encrypts the root key.

use tenure_backends::aws::AwsKeys;
use tenure_edge::config::{ConfigError, Section, as_string};
use tenure_url::HttpUrl;

use super::seal::{KeySource, as_key_source};

/// `seal "awskms"`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AwsKmsSeal {
    /// `region`. Defaults to the region of the AWS environment, or else of the key or the instance.
    pub region: Option<String>,
    /// `kms_key_id`: a key ID, ARN or alias.
    pub key_id: String,
    /// `endpoint`: a custom KMS endpoint.
    pub endpoint: Option<String>,
    /// `access_key`, `secret_key` and `session_token`. If `None`, the default AWS credential chain
    /// is used.
    pub keys: Option<(String, KeySource, Option<KeySource>)>,
}

pub(super) fn read(
    mut section: Section,
    warnings: &mut Vec<String>,
) -> Result<AwsKmsSeal, ConfigError> {
    let region = section.parse("region", as_string)?;
    let key_id = section.parse("kms_key_id", as_string)?;
    let endpoint = section.parse("endpoint", as_string)?;
    let access_key = section.parse("access_key", as_string)?;
    let secret_key = section.parse("secret_key", as_key_source)?;
    let session_token = section.parse("session_token", as_key_source)?;

    let key_id = key_id.map(|setting| setting.value);
    let key_id = key_id.ok_or_else(|| {
        section.error(
            "kms_key_id",
            "is required unless VAULT_AWSKMS_SEAL_KEY_ID is set",
        )
    })?;

    let endpoint = endpoint.map(|setting| setting.value);
    let url = endpoint
        .as_deref()
        .map(HttpUrl::parse)
        .transpose()
        .map_err(|problem| section.error("endpoint", problem))?;
    if url.is_some_and(|url| !url.is_tls()) {
        warnings.push(
            "seal \"awskms\": endpoint: TLS is not used, so the root key crosses the \
             network in plain text"
                .to_owned(),
        );
    }

    let keys = match (access_key, secret_key) {
        (None, None) => None,
        (Some(id), Some(secret)) => {
            if matches!(secret.value, KeySource::Inline(_)) {
                warnings.push(format!(
                    "{}: secret_key: the secret is inline in the configuration; store it in \
                     a file and use file://…",
                    secret.origin
                ));
            }

            Some((
                id.value,
                secret.value,
                session_token.map(|setting| setting.value),
            ))
        }
        _ => {
            let problem = "must be set together with access_key";
            return Err(section.error("secret_key", problem));
        }
    };

    section.finish(warnings)?;
    Ok(AwsKmsSeal {
        region: region.map(|setting| setting.value),
        key_id,
        endpoint,
        keys,
    })
}

impl AwsKmsSeal {
    /// Returns the configured AWS credentials, if any.
    ///
    /// # Errors
    /// Fails if a secret cannot be read. The message never includes the secret.
    pub fn configured_keys(&self) -> Result<Option<AwsKeys>, String> {
        let Some((id, secret, session_token)) = &self.keys else {
            return Ok(None);
        };
        Ok(Some(AwsKeys {
            id: id.clone(),
            secret: secret.text()?,
            session_token: session_token.as_ref().map(KeySource::text).transpose()?,
        }))
    }
}
