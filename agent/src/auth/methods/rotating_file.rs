//! A credential in a file that another program replaces, and that the agent may remove after a login.

use std::path::PathBuf;
use std::time::Duration;

use tenure_client::Secret;
use tenure_edge::config::defaults::DAY;
use tenure_edge::config::keys::ValueType;
use tenure_edge::config::{ConfigError, Section, as_bool};

use super::common::{PollTimer, required_string};
use super::files::SecretFile;

/// Default read periods, as in Vault Agent. A file that is removed is usually absent, so polling it
/// is cheap.
const PERIOD_IF_REMOVED: Duration = Duration::from_millis(500);
const PERIOD_IF_KEPT: Duration = Duration::from_secs(60);

/// The type of a read period.
pub(super) const READ_PERIOD: ValueType = ValueType::Duration(Duration::from_millis(100), DAY);

/// The names that a method gives to the file's settings.
pub(super) struct FileKeys {
    pub path: &'static str,
    pub remove: &'static str,
    pub follow_symlinks: &'static str,
    pub read_period: &'static str,
}

/// The file's settings and its cached content.
#[derive(Clone, Debug)]
pub(super) struct RotatingFile {
    file: SecretFile,
    remove_after_reading: bool,
    follows_symlinks: bool,
    timer: PollTimer,
    /// The credential of the last login attempt.
    last_used: Option<Secret>,
}

/// Compares only the settings.
impl PartialEq for RotatingFile {
    fn eq(&self, other: &Self) -> bool {
        let removal = |file: &Self| (file.remove_after_reading, file.follows_symlinks);
        (&self.file, &self.timer) == (&other.file, &other.timer) && removal(self) == removal(other)
    }
}

impl Eq for RotatingFile {}

impl RotatingFile {
    pub fn read(section: &mut Section, keys: &FileKeys) -> Result<Self, ConfigError> {
        let path = required_string(section, keys.path)?;
        let remove_after_reading = section
            .parse(keys.remove, as_bool)?
            .is_none_or(|configured| configured.value);
        let follows_symlinks = section.flag(keys.follow_symlinks)?;
        let period = match section.duration(keys.read_period)? {
            Some(configured) => configured.value,
            None if remove_after_reading => PERIOD_IF_REMOVED,
            None => PERIOD_IF_KEPT,
        };
        Ok(Self {
            file: SecretFile::new(PathBuf::from(path)),
            remove_after_reading,
            follows_symlinks,
            timer: PollTimer::new(period),
            last_used: None,
        })
    }

    /// Returns the credential for a login.
    pub async fn credential(&mut self) -> Result<&Secret, String> {
        Ok(self.last_used.insert(self.file.read().await?))
    }

    /// Returns whether the file holds another credential than that of the last login.
    async fn has_changed(&mut self) -> bool {
        let current = self.file.read().await;
        current.is_ok_and(|new| Some(new.expose()) != self.last_used.as_ref().map(Secret::expose))
    }

    /// Resolves when the file holds a new credential.
    pub async fn changed(&mut self) {
        loop {
            self.timer.tick().await;
            if self.has_changed().await {
                return;
            }
        }
    }

    pub async fn after_login(&mut self) {
        // A credential that arrived during the login must stay, in case the agent restarts.
        if !self.remove_after_reading || self.has_changed().await {
            return;
        }
        if self.follows_symlinks {
            self.file.remove_target().await
        } else {
            self.file.remove().await
        }
    }
}
