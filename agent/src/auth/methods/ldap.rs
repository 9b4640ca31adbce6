//! LDAP login, with a password in a file that another program rotates.

use tenure_edge::config::keys::{KeyTable, PATH, TEXT, ValueType, default_false, key, required};
use tenure_edge::config::{ConfigError, Section};

use super::common::{LoginCredentials, login, required_string};
use super::rotating_file::{FileKeys, READ_PERIOD, RotatingFile};

const FILE: FileKeys = FileKeys {
    path: "password_file_path",
    remove: "remove_password_after_reading",
    follow_symlinks: "remove_password_follows_symlinks",
    read_period: "password_read_period",
};

/// Keys of `method "ldap"`.
pub const LDAP: KeyTable = KeyTable {
    stanza: "method \"ldap\": config",
    about: "Logs in with a username and password in an LDAP directory.",
    keys: &[
        key("username", TEXT, required, "Username."),
        key(
            FILE.path,
            PATH,
            required,
            "Path to a file that contains the password. Surrounding whitespace is ignored. If the \
             file is missing, the last value read is used.",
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
            "If the file is a symbolic link, remove its target instead of the link.",
        ),
        key(
            FILE.read_period,
            READ_PERIOD,
            || "500ms, or 1m if the file is not removed".into(),
            "Interval for checking for a new password, if `enable_reauth_on_new_credentials` is set.",
        ),
    ],
    unsupported: &[],
};

/// LDAP settings and the cached password.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ldap {
    name: String,
    pub(super) file: RotatingFile,
}

impl Ldap {
    pub(super) fn read(section: Section, warnings: &mut Vec<String>) -> Result<Self, ConfigError> {
        let mut section = section.with_table(&LDAP);
        let name = required_string(&mut section, "username")?;
        let file = RotatingFile::read(&mut section, &FILE)?;
        section.finish(warnings)?;
        Ok(Self { name, file })
    }

    pub(super) async fn credentials(&mut self) -> Result<LoginCredentials, String> {
        let password = self.file.credential().await?;
        let path = format!("login/{}", self.name);
        login(&path, &[("password", password.expose())])
    }
}
