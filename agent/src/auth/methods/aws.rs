//! AWS IAM login. The AWS credentials sign an identity request; the secret key is never sent.

use std::sync::Arc;
use std::time::Duration;

use tenure_edge::config::defaults::{HOUR, SECOND};
use tenure_edge::config::keys::UnsupportedKey::Ignored;
use tenure_edge::config::keys::{
    KeyTable, TEXT, ValueType, format_duration, key, no_default, required,
};
use tenure_edge::config::{ConfigError, Section, as_string};
use tenure_outbound::aws::{AwsKeys, keys::CredentialChain, login};
use tokio::time::{Instant, sleep_until};

use super::common::{LoginCredentials, ROLE, required_string};
use crate::wait::jitter;

/// Default interval for checking for new credentials, as in Vault.
const DEFAULT_POLL_INTERVAL: Duration = Duration::from_secs(60);

/// Keys of `method "aws"`.
pub const AWS: KeyTable = KeyTable {
    stanza: "method \"aws\": config",
    about: "Logs in as an AWS IAM user or role. Credentials are found as the AWS tools find \
         them: the environment, a web identity token, `~/.aws`, the container endpoint, then \
         instance metadata. They sign an identity request; the secret key is never sent.",
    keys: &[
        key(
            "type",
            ValueType::Text("`iam`"),
            required,
            "AWS authentication type.",
        ),
        ROLE,
        key(
            "region",
            TEXT,
            no_default,
            "Region of the STS endpoint, if the server uses a regional one (`sts_region`). \
             `auto` selects the region of the environment or the instance.",
        ),
        key(
            "header_value",
            TEXT,
            no_default,
            "Server ID header value that the server requires (`iam_server_id_header_value`).",
        ),
        key(
            "credential_poll_interval",
            ValueType::Duration(SECOND, HOUR),
            || format_duration(DEFAULT_POLL_INTERVAL),
            "Interval for checking for new credentials, if \
             `enable_reauth_on_new_credentials` is set.",
        ),
        key(
            "access_key",
            TEXT,
            no_default,
            "Access key ID to use instead of the discovered credentials.",
        ),
        key(
            "secret_key",
            TEXT,
            no_default,
            "Secret key for `access_key`. Prefer one of the standard AWS credential sources.",
        ),
        key(
            "session_token",
            TEXT,
            no_default,
            "Session token, for temporary credentials.",
        ),
    ],
    unsupported: &[("nonce", Ignored("it applies only to type \"ec2\""))],
};

/// AWS settings, and the credentials of the last login.
#[derive(Clone)]
pub struct Aws {
    role: String,
    region: String,
    header_value: String,
    poll_interval: Duration,
    static_keys: Option<AwsKeys>,
    credential_chain: Arc<CredentialChain>,
    /// The access key ID of the last login. It is not a secret.
    last_key_id: Option<String>,
    /// The time of the next check for new credentials, once it is scheduled.
    next_check_at: Option<Instant>,
}

impl std::fmt::Debug for Aws {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Aws")
            .field("role", &self.role)
            .field("region", &self.region)
            .finish_non_exhaustive()
    }
}

/// Compares only the settings, not the cached state.
impl PartialEq for Aws {
    fn eq(&self, other: &Self) -> bool {
        self.role == other.role
            && self.region == other.region
            && self.header_value == other.header_value
            && self.poll_interval == other.poll_interval
            && self.static_keys == other.static_keys
    }
}

impl Eq for Aws {}

impl Aws {
    pub(super) fn read(section: Section, warnings: &mut Vec<String>) -> Result<Self, ConfigError> {
        let mut section = section.with_table(&AWS);
        let kind = section.parse("type", as_string)?;
        match kind {
            Some(kind) if kind.value == "iam" => {}
            Some(kind) if kind.value == "ec2" => {
                let problem = "EC2 instance identity documents are not supported; use type = \"iam\" \
                     with an instance role";
                return Err(section.error_at(kind.origin, "type", problem));
            }
            Some(kind) => {
                let problem = format!("must be \"iam\", not {:?}", kind.value);
                return Err(section.error_at(kind.origin, "type", problem));
            }
            None => return Err(section.error("type", "is required: set type = \"iam\"")),
        }

        let role = required_string(&mut section, "role")?;
        let poll_interval = section.duration("credential_poll_interval")?;
        let mut optional = |key| -> Result<Option<String>, ConfigError> {
            Ok(section
                .parse(key, as_string)?
                .map(|configured| configured.value))
        };
        let region = optional("region")?.unwrap_or_default();
        let header_value = optional("header_value")?.unwrap_or_default();

        let id = optional("access_key")?;
        let secret = optional("secret_key")?;
        let token = optional("session_token")?;
        let static_keys = match (id, secret) {
            (Some(id), Some(secret)) => Some(AwsKeys::new(&id, &secret, token.as_deref())),
            (None, None) if token.is_none() => None,
            _ => return Err(section.error("access_key", "must be set together with secret_key")),
        };

        section.finish(warnings)?;
        Ok(Self {
            role,
            region,
            header_value,
            poll_interval: poll_interval
                .map_or(DEFAULT_POLL_INTERVAL, |configured| configured.value),
            static_keys,
            credential_chain: Arc::default(),
            last_key_id: None,
            next_check_at: None,
        })
    }

    async fn keys(&self) -> Result<AwsKeys, String> {
        match &self.static_keys {
            Some(keys) => Ok(keys.clone()),
            None => self.credential_chain.find().await,
        }
    }

    pub(super) async fn credentials(&mut self) -> Result<LoginCredentials, String> {
        let keys = self.keys().await?;
        let region = self.credential_chain.login_region(&self.region).await;
        let data = login(&keys, &self.role, &region, &self.header_value)
            .map_err(|problem| format!("failed to sign the login request: {problem}"))?;
        self.last_key_id = Some(keys.id);
        Ok(LoginCredentials::Login {
            path: "login".to_owned(),
            data,
        })
    }

    /// Resolves when the credentials differ from those of the last login. Cancelling the wait, as
    /// each token renewal does, does not postpone the check.
    pub(super) async fn changed(&mut self) {
        loop {
            let delay = self.poll_interval + jitter(self.poll_interval / 10);
            sleep_until(*self.next_check_at.get_or_insert(Instant::now() + delay)).await;
            let keys = self.keys().await;
            self.next_check_at = None;

            match keys {
                Ok(keys) if Some(&keys.id) != self.last_key_id.as_ref() => return,
                Ok(_) => {}
                Err(problem) => {
                    tracing::warn!(target: "tenure_agent::auth::handler", problem, "failed to find AWS credentials; keeping the current login");
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::timeout;

    use super::*;
    use crate::testing::auth_method;

    #[tokio::test(start_paused = true)]
    async fn frequent_renewals_do_not_postpone_the_check_for_new_credentials() {
        // With static keys, no other source is queried. They are new, because no login has used them.
        let mut config = auth_method(
            r#"method "aws" {
              config = { type = "iam", role = "app", access_key = "id", secret_key = "secret" }
            }"#,
        );
        let renewal_interval = DEFAULT_POLL_INTERVAL * 2 / 3;

        assert!(
            timeout(renewal_interval, config.method.changed())
                .await
                .is_err()
        );
        assert!(
            timeout(renewal_interval, config.method.changed())
                .await
                .is_ok()
        );
    }
}
