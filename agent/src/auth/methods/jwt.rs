//! JWT login, with a token in a file that another program rotates.

use tenure_edge::config::keys::{KeyTable, PATH, TEXT, ValueType, default_false, key, required};
use tenure_edge::config::{ConfigError, Section, as_string};

use super::common::{LoginCredentials, login};
use super::rotating_file::{FileKeys, READ_PERIOD, RotatingFile};

const FILE: FileKeys = FileKeys {
    path: "path",
    remove: "remove_jwt_after_reading",
    follow_symlinks: "remove_jwt_follows_symlinks",
    read_period: "jwt_read_period",
};

/// Keys of `method "jwt"`.
pub const JWT: KeyTable = KeyTable {
    stanza: "method \"jwt\": config",
    about: "Logs in with a JSON Web Token.",
    keys: &[
        key(
            FILE.path,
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
            FILE.remove,
            ValueType::Flag,
            || "true".into(),
            "Remove the file after a successful login.",
        ),
        key(
            FILE.follow_symlinks,
            ValueType::Flag,
            default_false,
            "If `path` is a symbolic link, remove its target instead of the link.",
        ),
        key(
            FILE.read_period,
            READ_PERIOD,
            || "500ms, or 1m if the file is not removed".into(),
            "Interval for checking for a new JWT, if `enable_reauth_on_new_credentials` is set.",
        ),
    ],
    unsupported: &[],
};

/// JWT settings and the cached token.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Jwt {
    role: String,
    pub(super) file: RotatingFile,
}

impl Jwt {
    pub(super) fn read(section: Section, warnings: &mut Vec<String>) -> Result<Self, ConfigError> {
        let mut section = section.with_table(&JWT);
        let file = RotatingFile::read(&mut section, &FILE)?;
        let role = section.parse("role", as_string)?;
        section.finish(warnings)?;
        Ok(Self {
            role: role.map(|configured| configured.value).unwrap_or_default(),
            file,
        })
    }

    pub(super) async fn credentials(&mut self) -> Result<LoginCredentials, String> {
        let jwt = self.file.credential().await?;
        login("login", &[("role", &self.role), ("jwt", jwt.expose())])
    }
}
