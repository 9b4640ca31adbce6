//! JWT login, with a token in a file that another program rotates.

use std::path::PathBuf;
use std::time::Duration;

use tenure_client::Secret;
use tenure_edge::config::defaults::DAY;
use tenure_edge::config::keys::{KeyTable, PATH, TEXT, ValueType, default_false, key, required};
use tenure_edge::config::{ConfigError, Section, as_bool, as_string};

use super::common::{LoginCredentials, PollTimer, login, required_string};
use super::files::SecretFile;

/// Default read periods, as in Vault Agent. A file that is removed is usually absent, so polling it
/// is cheap.
const PERIOD_IF_REMOVED: Duration = Duration::from_millis(500);
const PERIOD_IF_KEPT: Duration = Duration::from_secs(60);

/// Keys of `method "jwt"`.
pub const JWT: KeyTable = KeyTable {
    stanza: "method \"jwt\": config",
    about: "Logs in with a JSON Web Token.",
    keys: &[
        key(
            "path",
            PATH,
            required,
            "Path to a file that contains the JWT. It is read for each login. If it is missing, \
             the last value read is used.",
        ),
        key(
            "role",
            TEXT,
            || "the auth method's `default_role`".into(),
            "Role to log in as.",
        ),
        key(
            "remove_jwt_after_reading",
            ValueType::Flag,
            || "true".into(),
            "Remove the file after a successful login.",
        ),
        key(
            "remove_jwt_follows_symlinks",
            ValueType::Flag,
            default_false,
            "If `path` is a symbolic link, remove its target instead of the link.",
        ),
        key(
            "jwt_read_period",
            ValueType::Duration(Duration::from_millis(100), DAY),
            || "500ms, or 1m if the file is not removed".into(),
            "Interval for checking for a new JWT, if `enable_reauth_on_new_credentials` is set.",
        ),
    ],
    unsupported: &[],
};

/// JWT settings and the cached token.
#[derive(Clone, Debug)]
pub struct Jwt {
    role: String,
    file: SecretFile,
    remove_after_reading: bool,
    follows_symlinks: bool,
    timer: PollTimer,
    /// The JWT of the last login attempt.
    last_used: Option<Secret>,
}

/// Compares only the settings.
impl PartialEq for Jwt {
    fn eq(&self, other: &Self) -> bool {
        let removal = |method: &Self| (method.remove_after_reading, method.follows_symlinks);
        (&self.role, &self.file, &self.timer) == (&other.role, &other.file, &other.timer)
            && removal(self) == removal(other)
    }
}

impl Eq for Jwt {}

impl Jwt {
    pub(super) fn read(section: Section, warnings: &mut Vec<String>) -> Result<Self, ConfigError> {
        let mut section = section.with_table(&JWT);
        let path = required_string(&mut section, "path")?;
        let role = section.parse("role", as_string)?;
        let remove = section.parse("remove_jwt_after_reading", as_bool)?;
        let remove_after_reading = remove.is_none_or(|configured| configured.value);
        let follows_symlinks = section.flag("remove_jwt_follows_symlinks")?;
        let period = match section.duration("jwt_read_period")? {
            Some(configured) => configured.value,
            None if remove_after_reading => PERIOD_IF_REMOVED,
            None => PERIOD_IF_KEPT,
        };
        section.finish(warnings)?;
        Ok(Self {
            role: role.map(|configured| configured.value).unwrap_or_default(),
            file: SecretFile::new(PathBuf::from(path)),
            remove_after_reading,
            follows_symlinks,
            timer: PollTimer::new(period),
            last_used: None,
        })
    }

    pub(super) async fn credentials(&mut self) -> Result<LoginCredentials, String> {
        let jwt = self.last_used.insert(self.file.read().await?);
        login("login", &[("role", &self.role), ("jwt", jwt.expose())])
    }

    /// Returns whether the file holds another JWT than that of the last login.
    async fn has_new_jwt(&mut self) -> bool {
        let current = self.file.read().await;
        current.is_ok_and(|jwt| Some(jwt.expose()) != self.last_used.as_ref().map(Secret::expose))
    }

    /// Resolves when the file holds a new JWT.
    pub(super) async fn changed(&mut self) {
        loop {
            self.timer.tick().await;
            if self.has_new_jwt().await {
                return;
            }
        }
    }

    pub(super) async fn after_login(&mut self) {
        // A JWT that arrived during the login must stay, in case the agent restarts.
        if !self.remove_after_reading || self.has_new_jwt().await {
            return;
        }
        match self.follows_symlinks {
            true => self.file.remove_target().await,
            false => self.file.remove().await,
        }
    }
}
