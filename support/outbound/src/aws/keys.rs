//! Finds the node's own AWS credentials in the same order as the AWS SDKs: environment variables,
//! a web identity token, shared files, the container credentials endpoint, and IMDSv2. The first
//! source that has credentials wins.

mod endpoints;
pub(crate) mod files;
mod services;

use std::time::{Duration, SystemTime};

use tenure_aws_types::AwsKeys;
use tenure_core::types::Secret;
use tokio::sync::Mutex;

pub use self::endpoints::{AwsService, DEFAULT_REGION};

/// How long before their expiry temporary credentials are refreshed.
const REFRESH_MARGIN: Duration = Duration::from_secs(5 * 60);

type EnvLookup = dyn Fn(&str) -> Option<String> + Send + Sync;

/// Finds AWS credentials and caches temporary ones.
pub struct CredentialChain {
    env: Box<EnvLookup>,
    cached: Mutex<Option<ResolvedKeys>>,
}

/// Credentials and their expiry time.
#[derive(Clone)]
pub(super) struct ResolvedKeys {
    keys: AwsKeys,
    expires: Option<SystemTime>,
}

impl Default for CredentialChain {
    fn default() -> Self {
        Self::new(|name| std::env::var(name).ok())
    }
}

impl CredentialChain {
    /// Creates a chain that reads environment variables through `env`.
    pub fn new(env: impl Fn(&str) -> Option<String> + Send + Sync + 'static) -> Self {
        Self {
            env: Box::new(env),
            cached: Mutex::default(),
        }
    }

    /// Returns the node's credentials.
    ///
    /// # Errors
    /// No source has credentials, or a configured source fails. The message contains no secrets.
    pub async fn find(&self) -> Result<AwsKeys, String> {
        self.find_for_region(None).await
    }

    /// Like [`Self::find`], but exchanges a web identity token in `region`, where the caller will
    /// use the credentials.
    ///
    /// # Errors
    /// See [`Self::find`].
    pub async fn find_for_region(&self, region: Option<&str>) -> Result<AwsKeys, String> {
        let mut cached = self.cached.lock().await;
        let is_fresh = |resolved: &&ResolvedKeys| {
            let refresh_horizon = SystemTime::now() + REFRESH_MARGIN;
            resolved
                .expires
                .is_some_and(|expires| refresh_horizon < expires)
        };
        if let Some(resolved) = cached.as_ref().filter(is_fresh) {
            return Ok(resolved.keys.clone());
        }

        let resolved = match self.resolve(region).await {
            Ok(resolved) => resolved,
            // If the refresh fails, use the cached credentials until they expire.
            Err(problem) => {
                let is_unexpired = |resolved: &&ResolvedKeys| {
                    let expires = resolved.expires;
                    expires.is_some_and(|expires| SystemTime::now() < expires)
                };
                let fallback = cached.as_ref().filter(is_unexpired);
                return fallback
                    .map(|resolved| resolved.keys.clone())
                    .ok_or(problem);
            }
        };

        *cached = Some(resolved.clone());
        Ok(resolved.keys)
    }

    /// Returns the region from the AWS environment variables or profile.
    pub async fn region(&self) -> Option<String> {
        let variables = ["AWS_REGION", "AWS_DEFAULT_REGION"];
        match variables.into_iter().find_map(|name| self.env(name)) {
            Some(region) => Some(region),
            None => self.profile().await.get("region"),
        }
    }

    /// Returns the region for which a login is signed. `auto` selects the region of the
    /// environment or the instance, if there is one.
    pub async fn login_region(&self, configured: &str) -> String {
        if configured != "auto" {
            return configured.to_owned();
        }
        match self.region().await {
            Some(region) => region,
            None => self.instance_region().await.unwrap_or_default(),
        }
    }

    /// Returns the CA certificates that `AWS_CA_BUNDLE` or the profile names, or an empty string,
    /// which selects the system's.
    ///
    /// # Errors
    /// The file cannot be read, or is empty.
    pub async fn ca_certs(&self) -> Result<String, String> {
        let path = match self.env("AWS_CA_BUNDLE") {
            Some(path) => Some(path),
            None => self.profile().await.get("ca_bundle"),
        };
        let Some(path) = path else {
            return Ok(String::new());
        };
        match tokio::fs::read(&path).await {
            Ok(pem) if pem.is_empty() => Err(format!("the AWS CA bundle {path} is empty")),
            Ok(pem) => Ok(String::from_utf8_lossy(&pem).into_owned()),
            Err(error) => Err(format!("failed to read the AWS CA bundle {path}: {error}")),
        }
    }

    async fn resolve(&self, region: Option<&str>) -> Result<ResolvedKeys, String> {
        if let Some(resolved) = self.try_environment()? {
            return Ok(resolved);
        }

        let profile = self.profile().await;
        profile.check()?;
        if let Some(resolved) = self.try_web_identity(&profile, region).await? {
            return Ok(resolved);
        }
        if let Some(resolved) = profile.keys()? {
            return Ok(resolved);
        }
        if let Some(resolved) = self.try_container().await? {
            return Ok(resolved);
        }

        self.try_imds().await.map_err(|problem| {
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

    fn try_environment(&self) -> Result<Option<ResolvedKeys>, String> {
        let Some(id) = self.env("AWS_ACCESS_KEY_ID") else {
            return Ok(None);
        };
        let secret = self.env("AWS_SECRET_ACCESS_KEY");
        let secret = secret.ok_or("AWS_ACCESS_KEY_ID is set without AWS_SECRET_ACCESS_KEY")?;
        let token = self
            .env("AWS_SESSION_TOKEN")
            .or_else(|| self.env("AWS_SECURITY_TOKEN"));
        Ok(Some(ResolvedKeys::without_expiry(id, secret, token)))
    }
}

impl ResolvedKeys {
    fn without_expiry(id: String, secret: String, token: Option<String>) -> Self {
        Self {
            keys: AwsKeys {
                id,
                secret: Secret::new(secret),
                session_token: token.map(Secret::new),
            },
            expires: None,
        }
    }
}
