//! The login credentials that every auto-auth method produces, and the settings that methods share.

use std::collections::BTreeMap;
use std::time::Duration;

use tenure_client::Secret;
use tenure_edge::config::keys::{ConfigKey, TEXT, key, required};
use tenure_edge::config::{ConfigError, Section, as_string};
use tokio::time::{Instant, sleep_until};
use zeroize::Zeroizing;

pub(super) const ROLE: ConfigKey = key("role", TEXT, required, "Role to log in as.");

/// The credentials for a login.
pub(crate) enum LoginCredentials {
    /// A JSON body to write to `path`, relative to the mount.
    Login {
        path: String,
        data: Zeroizing<Vec<u8>>,
    },
    /// An existing token, which needs no login.
    Token(Secret),
}

/// Builds a login request for `path`.
pub(super) fn login(path: &str, fields: &[(&str, &str)]) -> Result<LoginCredentials, String> {
    let fields: BTreeMap<_, _> = fields.iter().copied().collect();
    let data = serde_json::to_vec(&fields)
        .map_err(|_| "failed to encode the login credentials as JSON")?;
    Ok(LoginCredentials::Login {
        path: path.to_owned(),
        data: Zeroizing::new(data),
    })
}

/// Parses a required string.
pub(super) fn required_string(section: &mut Section, key: &str) -> Result<String, ConfigError> {
    match section.parse(key, as_string)? {
        Some(configured) => Ok(configured.value),
        None => Err(section.error(key, "is required")),
    }
}

/// The schedule for checking a file for new credentials.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct PollTimer {
    period: Duration,
    next_at: Option<Instant>,
}

impl PollTimer {
    pub(super) fn new(period: Duration) -> Self {
        Self {
            period,
            next_at: None,
        }
    }

    /// Waits for the next check. Cancelling the wait, as each token renewal does, does not postpone
    /// the check.
    pub(super) async fn tick(&mut self) {
        let period = self.period;
        sleep_until(*self.next_at.get_or_insert_with(|| Instant::now() + period)).await;
        self.next_at = None;
    }
}
