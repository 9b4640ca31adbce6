//! AppRole login, with a role ID and an optionally wrapped secret ID.

use std::path::PathBuf;

use tenure_client::{Client, Secret};
use tenure_edge::config::keys::UnsupportedKey::Ignored;
use tenure_edge::config::keys::{KeyTable, PATH, ValueType, key, no_default, required};
use tenure_edge::config::{ConfigError, Section, as_bool, as_string};
use zeroize::Zeroizing;

use super::common::{LoginCredentials, login};
use super::files::SecretFile;

/// Keys of `method "approle"`.
pub const APPROLE: KeyTable = KeyTable {
    stanza: "method \"approle\": config",
    about: "Logs in with a role ID and a secret ID.",
    keys: &[
        key(
            "role_id_file_path",
            PATH,
            required,
            "Path to a file that contains the role ID.",
        ),
        key(
            "secret_id_file_path",
            PATH,
            no_default,
            "Path to a file that contains the secret ID, if the role requires one. It is \
             read for each login. If it is missing, the last value read is used.",
        ),
        key(
            "remove_secret_id_file_after_reading",
            ValueType::Flag,
            || "true".into(),
            "Remove the file after a successful login.",
        ),
        key(
            "secret_id_response_wrapping_path",
            ValueType::Text("path"),
            no_default,
            "If set, the file contains a wrapping token for the secret ID, which must have \
             been created at this path (such as `auth/approle/role/app/secret-id`). Other \
             wrapping tokens are not unwrapped.",
        ),
    ],
    unsupported: &[("role", Ignored("the role ID selects the role"))],
};

/// AppRole settings and cached credentials.
#[derive(Clone, Debug)]
pub struct Approle {
    role_id: SecretFile,
    secret_id: Option<SecretFile>,
    remove_after_reading: bool,
    wrapping_path: Option<String>,
    /// The last wrapping token that was unwrapped, and its secret ID.
    unwrapped: Option<(Secret, Secret)>,
}

impl PartialEq for Approle {
    fn eq(&self, other: &Self) -> bool {
        let settings = |method: &Self| (method.remove_after_reading, method.wrapping_path.clone());
        self.role_id == other.role_id
            && self.secret_id == other.secret_id
            && settings(self) == settings(other)
    }
}

impl Eq for Approle {}

impl Approle {
    pub(super) fn read(section: Section, warnings: &mut Vec<String>) -> Result<Self, ConfigError> {
        let mut section = section.with_table(&APPROLE);
        let mut path = |key| section.parse(key, |value| as_string(value).map(PathBuf::from));
        let role_id = path("role_id_file_path")?;
        let secret_id = path("secret_id_file_path")?;
        let Some(role_id) = role_id else {
            return Err(section.error("role_id_file_path", "is required"));
        };

        let remove_after_reading = section.parse("remove_secret_id_file_after_reading", as_bool)?;
        let wrapping_path = section.parse("secret_id_response_wrapping_path", as_string)?;
        if let (Some(configured), None) = (&wrapping_path, &secret_id) {
            let problem = "requires secret_id_file_path, the file that contains the wrapping token";
            let key = "secret_id_response_wrapping_path";
            return Err(section.error_at(configured.origin.clone(), key, problem));
        }

        section.finish(warnings)?;
        Ok(Self {
            role_id: SecretFile::new(role_id.value),
            secret_id: secret_id.map(|configured| SecretFile::new(configured.value)),
            remove_after_reading: remove_after_reading.is_none_or(|configured| configured.value),
            wrapping_path: wrapping_path
                .map(|configured| configured.value.trim_matches('/').to_owned()),
            unwrapped: None,
        })
    }

    pub(super) async fn credentials(
        &mut self,
        client: &Client,
    ) -> Result<LoginCredentials, String> {
        let role_id = self.role_id.read().await?;
        let Some(file) = &mut self.secret_id else {
            return login("login", &[("role_id", role_id.expose())]);
        };

        let mut secret_id = file.read().await?;
        if let Some(path) = &self.wrapping_path {
            // A wrapping token is single-use, so cache its secret ID for later logins.
            let cached = self
                .unwrapped
                .as_ref()
                .filter(|(token, _)| token.expose() == secret_id.expose());
            secret_id = match cached {
                Some((_, cached)) => cached.clone(),
                None => {
                    let found = unwrap_secret_id(client, &secret_id, path).await?;
                    self.unwrapped = Some((secret_id, found.clone()));
                    found
                }
            };
        }

        login(
            "login",
            &[
                ("role_id", role_id.expose()),
                ("secret_id", secret_id.expose()),
            ],
        )
    }

    pub(super) async fn after_login(&mut self) {
        if let Some(file) = self
            .secret_id
            .as_ref()
            .filter(|_| self.remove_after_reading)
        {
            file.remove().await;
        }
    }
}

/// Unwraps a secret ID after checking the wrapping token's creation path. Otherwise an attacker
/// could substitute a token and make the agent log in under another identity.
async fn unwrap_secret_id(client: &Client, token: &Secret, path: &str) -> Result<Secret, String> {
    let describe = |what: &str, error| format!("failed to {what} the wrapped secret ID: {error}");
    let found = client
        .lookup_wrapped(token.clone())
        .await
        .map_err(|error| describe("look up", error))?;
    let creation_path = found.creation_path.trim_matches('/');
    if creation_path != path {
        return Err(format!(
            "the wrapped secret ID was created at {creation_path:?}, not at {path:?}, and was not \
             unwrapped; it may have been tampered with"
        ));
    }

    let unwrapped = client
        .open_wrapped(token.clone())
        .await
        .map_err(|error| describe("unwrap", error))?;

    let data = Zeroizing::new(unwrapped.data);
    let data: Result<serde_json::Value, _> = serde_json::from_slice(&data);
    let secret_id = data.ok().and_then(|data| {
        let secret_id = data.get("secret_id")?.as_str()?;
        Some(Secret::new(secret_id))
    });
    secret_id.ok_or_else(|| "the wrapped response contains no secret ID".to_owned())
}
