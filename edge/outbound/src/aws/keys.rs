//! Finds the node's own AWS credentials in the same order as the AWS SDKs: environment variables,
//! shared files, a web identity token, the container credentials endpoint, and IMDSv2. The first
//! source that has credentials wins.

mod files;
mod services;

use std::time::{Duration, SystemTime};

use tenure_core::{outbound::AwsKeys, types::Secret};
use tokio::sync::Mutex;

/// How long before their expiry temporary credentials are refreshed.
const RENEW_BEFORE: Duration = Duration::from_secs(5 * 60);

type Lookup = dyn Fn(&str) -> Option<String> + Send + Sync;

/// Finds AWS credentials and caches temporary ones.
pub struct KeyFinder {
    env: Box<Lookup>,
    kept: Mutex<Option<Found>>,
}

/// Credentials and their expiry time.
#[derive(Clone)]
pub(super) struct Found {
    keys: AwsKeys,
    until: Option<SystemTime>,
}

impl Default for KeyFinder {
    fn default() -> Self {
        Self::new(|name| std::env::var(name).ok())
    }
}

impl KeyFinder {
    /// Creates a chain that reads environment variables through `env`.
    pub fn new(env: impl Fn(&str) -> Option<String> + Send + Sync + 'static) -> Self {
        Self {
            env: Box::new(env),
            kept: Mutex::default(),
        }
    }

    /// Returns the node's credentials.
    ///
    /// # Errors
    /// No source has credentials, or a configured source fails. The message contains no secrets.
    pub async fn find(&self) -> Result<AwsKeys, String> {
        let mut kept = self.kept.lock().await;
        let is_fresh = |found: &&Found| {
            let renewed = SystemTime::now() + RENEW_BEFORE;
            found.until.is_some_and(|until| renewed < until)
        };
        if let Some(found) = kept.as_ref().filter(is_fresh) {
            return Ok(found.keys.clone());
        }
        let found = match self.look().await {
            Ok(found) => found,
            // If the refresh fails, use the cached credentials until they expire.
            Err(problem) => {
                let is_good = |found: &&Found| {
                    let until = found.until;
                    until.is_some_and(|until| SystemTime::now() < until)
                };
                let known = kept.as_ref().filter(is_good);
                return known.map(|found| found.keys.clone()).ok_or(problem);
            }
        };
        *kept = Some(found.clone());
        Ok(found.keys)
    }

    /// Returns the region from the AWS environment variables or profile.
    pub async fn region(&self) -> Option<String> {
        let named = ["AWS_REGION", "AWS_DEFAULT_REGION"];
        match named.into_iter().find_map(|name| self.env(name)) {
            Some(region) => Some(region),
            None => self.of_profile("region").await,
        }
    }

    async fn look(&self) -> Result<Found, String> {
        if let Some(found) = self.of_environment() {
            return Ok(found);
        }
        if let Some(found) = self.of_files().await? {
            return Ok(found);
        }
        if let Some(found) = self.by_web_identity().await? {
            return Ok(found);
        }
        if let Some(found) = self.of_container().await? {
            return Ok(found);
        }
        self.of_machine().await.map_err(|problem| {
            format!(
                "no AWS credentials found in the environment, shared files, web identity or \
                 container endpoint; instance metadata failed: {problem}"
            )
        })
    }

    /// Returns an environment variable, treating an empty value as unset.
    fn env(&self, name: &str) -> Option<String> {
        (self.env)(name).filter(|value| !value.is_empty())
    }

    fn of_environment(&self) -> Option<Found> {
        let id = self.env("AWS_ACCESS_KEY_ID")?;
        let secret = self.env("AWS_SECRET_ACCESS_KEY")?;
        Some(Found::lasting(id, secret, self.env("AWS_SESSION_TOKEN")))
    }
}

impl Found {
    fn lasting(id: String, secret: String, token: Option<String>) -> Self {
        Self {
            keys: AwsKeys {
                id,
                secret: Secret::new(secret),
                session_token: token.map(Secret::new),
            },
            until: None,
        }
    }
}
