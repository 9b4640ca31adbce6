//! Logins that use one secret from a file: a userpass password or a GitHub personal access token.

use std::path::PathBuf;

use tenure_edge::config::keys::{KeyTable, PATH, TEXT, ValueType, default_false, key, required};
use tenure_edge::config::{ConfigError, Section};

use super::common::{LoginCredentials, login, required_string};
use super::files::SecretFile;

/// Keys of `method "userpass"`.
pub const USERPASS: KeyTable = KeyTable {
    stanza: "method \"userpass\": config",
    about: "Logs in with a username and password.",
    keys: &[
        key("username", TEXT, required, "Username."),
        key(
            "password_file_path",
            PATH,
            required,
            "Path to a file that contains the password. Surrounding whitespace is ignored.",
        ),
        key(
            "remove_password_after_reading",
            ValueType::Flag,
            default_false,
            "Remove the file after a successful login.",
        ),
    ],
    unsupported: &[],
};

/// Keys of `method "github"`.
pub const GITHUB: KeyTable = KeyTable {
    stanza: "method \"github\": config",
    about: "Logs in with a GitHub personal access token.",
    keys: &[key(
        "token_file_path",
        PATH,
        required,
        "Path to a file that contains the token. It is read for each login.",
    )],
    unsupported: &[],
};

/// Userpass settings and the cached password.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Userpass {
    name: String,
    password: SecretFile,
    remove_after_reading: bool,
}

impl Userpass {
    pub(super) fn read(section: Section, warnings: &mut Vec<String>) -> Result<Self, ConfigError> {
        let mut section = section.with_table(&USERPASS);
        let read = Self {
            name: required_string(&mut section, "username")?,
            password: SecretFile::new(PathBuf::from(required_string(
                &mut section,
                "password_file_path",
            )?)),
            remove_after_reading: section.flag("remove_password_after_reading")?,
        };
        section.finish(warnings)?;
        Ok(read)
    }

    pub(super) async fn credentials(&mut self) -> Result<LoginCredentials, String> {
        let password = self.password.read().await?;
        let path = format!("login/{}", self.name);
        login(&path, &[("password", password.expose())])
    }

    pub(super) async fn after_login(&mut self) {
        if self.remove_after_reading {
            self.password.remove().await;
        }
    }
}

/// GitHub settings and the cached token.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Github {
    token: SecretFile,
}

impl Github {
    pub(super) fn read(section: Section, warnings: &mut Vec<String>) -> Result<Self, ConfigError> {
        let mut section = section.with_table(&GITHUB);
        let path = required_string(&mut section, "token_file_path")?;
        section.finish(warnings)?;
        Ok(Self {
            token: SecretFile::new(PathBuf::from(path)),
        })
    }

    pub(super) async fn credentials(&mut self) -> Result<LoginCredentials, String> {
        let token = self.token.read().await?;
        login("login", &[("token", token.expose())])
    }
}
