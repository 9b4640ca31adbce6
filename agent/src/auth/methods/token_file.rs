//! Uses an existing token from a file instead of logging in.

use std::path::PathBuf;

use tenure_client::Secret;
use tenure_edge::config::keys::UnsupportedKey::Ignored;
use tenure_edge::config::keys::{KeyTable, PATH, key, required};
use tenure_edge::config::{ConfigError, Section};

use super::common::{LoginCredentials, required_string};
use super::files::SecretFile;

/// Keys of `method "token_file"`.
pub const TOKEN_FILE: KeyTable = KeyTable {
    stanza: "method \"token_file\": config",
    about: "Reads an existing token from a file and renews it. When the token expires or is \
         revoked, the agent waits for a new one in the file. Intended for testing; services \
         should use another method.",
    keys: &[key(
        "token_file_path",
        PATH,
        required,
        "Path to a file that contains the token.",
    )],
    unsupported: &[(
        "remove_token_file_after_reading",
        Ignored("the file is never removed, as in Vault Agent"),
    )],
};

/// The token file and its cached token.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TokenFile {
    token: SecretFile,
}

impl TokenFile {
    pub(super) fn from_token(token: Secret) -> Self {
        Self {
            token: SecretFile::from_secret(token),
        }
    }

    pub(super) fn read(section: Section, warnings: &mut Vec<String>) -> Result<Self, ConfigError> {
        let mut section = section.with_table(&TOKEN_FILE);
        let path = required_string(&mut section, "token_file_path")?;
        section.finish(warnings)?;
        Ok(Self {
            token: SecretFile::new(PathBuf::from(path)),
        })
    }

    pub(super) async fn credentials(&mut self) -> Result<LoginCredentials, String> {
        self.token.read().await.map(LoginCredentials::Token)
    }
}
