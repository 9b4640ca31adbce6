//! Logs in by keys of AWS, which sign who the agent is and aren't sent.

use std::sync::Arc;
use std::time::Duration;

use tenure_edge::config::defaults::{HOUR, SECOND};
use tenure_edge::config::keys::Foreign::Ignored;
use tenure_edge::config::keys::{TEXT, Table, Takes, duration, key, needed, none};
use tenure_edge::config::{ConfigError, Section, as_string};
use tenure_outbound::aws::{AwsKeys, keys::KeyFinder, login};
use tokio::time::sleep;

use super::{Proof, ROLE, text};
use crate::wait::part;

/// How often it is looked for other keys, as in Vault.
const POLL: Duration = Duration::from_secs(60);

/// `method "aws"`.
pub const AWS: Table = Table {
    stanza: "method \"aws\": config",
    about: "Logs in as a user or role of AWS. Its keys are found as AWS's own tools find them: in the environment, in \
            `~/.aws`, by the token of a web identity, from the pod, from the machine. They sign who the agent is, and \
            aren't sent.",
    keys: &[
        key(
            "type",
            Takes::Text("`iam`"),
            needed,
            "How it is proved who the agent is.",
        ),
        ROLE,
        key(
            "region",
            TEXT,
            none,
            "Whose STS the server asks, if it is that of a region (`sts_region`).",
        ),
        key(
            "header_value",
            TEXT,
            none,
            "What the server wants signed (`iam_server_id_header_value`).",
        ),
        key(
            "credential_poll_interval",
            Takes::Duration(SECOND, HOUR),
            || duration(POLL),
            "How often other keys are looked for, with `enable_reauth_on_new_credentials`.",
        ),
        key(
            "access_key",
            TEXT,
            none,
            "The id of other keys than those that are found.",
        ),
        key(
            "secret_key",
            TEXT,
            none,
            "Their secret. Better leave it to where AWS's tools look.",
        ),
        key(
            "session_token",
            TEXT,
            none,
            "Their token, if they are temporary.",
        ),
    ],
    foreign: &[("nonce", Ignored("it is for type \"ec2\""))],
};

/// The settings, and the keys of the last login.
#[derive(Clone)]
pub struct Aws {
    role: String,
    region: String,
    header_value: String,
    poll: Duration,
    given: Option<AwsKeys>,
    finder: Arc<KeyFinder>,
    /// The id of the keys of the last login, which is no secret.
    known: Option<String>,
}

impl std::fmt::Debug for Aws {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Aws")
            .field("role", &self.role)
            .field("region", &self.region)
            .finish_non_exhaustive()
    }
}

/// What it remembers is no setting.
impl PartialEq for Aws {
    fn eq(&self, other: &Self) -> bool {
        self.role == other.role
            && self.region == other.region
            && self.header_value == other.header_value
            && self.poll == other.poll
            && self.given == other.given
    }
}

impl Eq for Aws {}

impl Aws {
    pub(super) fn read(section: Section, warnings: &mut Vec<String>) -> Result<Self, ConfigError> {
        let mut section = section.with(&AWS);
        let kind = section.parse("type", as_string)?;
        match kind {
            Some(kind) if kind.value == "iam" => {}
            Some(kind) if kind.value == "ec2" => {
                let problem = "not supported: the server proves no machines by their documents. A machine with a role \
                               logs in by type = \"iam\"";
                return Err(section.error_at(kind.origin, "type", problem));
            }
            Some(kind) => {
                let problem = format!("{:?} is not \"iam\"", kind.value);
                return Err(section.error_at(kind.origin, "type", problem));
            }
            None => return Err(section.error("type", "is needed: write type = \"iam\"")),
        }
        let role = text(&mut section, "role")?;
        let poll = section.duration("credential_poll_interval")?;
        let mut optional = |key| -> Result<Option<String>, ConfigError> {
            Ok(section.parse(key, as_string)?.map(|set| set.value))
        };
        let region = optional("region")?.unwrap_or_default();
        let header_value = optional("header_value")?.unwrap_or_default();
        let (id, secret) = (optional("access_key")?, optional("secret_key")?);
        let token = optional("session_token")?;
        let given = match (id, secret) {
            (Some(id), Some(secret)) => Some(AwsKeys::new(&id, &secret, token.as_deref())),
            (None, None) if token.is_none() => None,
            _ => return Err(section.error("access_key", "and secret_key go together")),
        };
        section.finish(warnings)?;
        Ok(Self {
            role,
            region,
            header_value,
            poll: poll.map_or(POLL, |set| set.value),
            given,
            finder: Arc::default(),
            known: None,
        })
    }

    async fn keys(&self) -> Result<AwsKeys, String> {
        match &self.given {
            Some(keys) => Ok(keys.clone()),
            None => self.finder.find().await,
        }
    }

    pub(super) async fn prove(&mut self) -> Result<Proof, String> {
        let keys = self.keys().await?;
        let data = login(&keys, &self.role, &self.region, &self.header_value);
        let data = data.map_err(|problem| format!("the login can't be signed: {problem}"))?;
        self.known = Some(keys.id);
        Ok(Proof::Login {
            path: "login".to_owned(),
            data,
        })
    }

    /// Comes when there are other keys than those of the last login.
    pub(super) async fn changed(&self) {
        loop {
            sleep(self.poll + part(self.poll / 10)).await;
            match self.keys().await {
                Ok(keys) if Some(&keys.id) != self.known.as_ref() => return,
                Ok(_) => {}
                Err(problem) => {
                    tracing::warn!(target: "tenure_agent::auth::handler", problem, "no keys of AWS are found: those of before stay");
                }
            }
        }
    }
}
