//! Kubernetes login, with the service account token of the agent's pod.

use std::path::PathBuf;

use tenure_edge::config::keys::{KeyTable, PATH, key};
use tenure_edge::config::{ConfigError, Section, as_string};

use super::common::{LoginCredentials, ROLE, login, required_string};
use super::files::SecretFile;

/// Default path of a pod's service account token.
const DEFAULT_TOKEN_PATH: &str = "/var/run/secrets/kubernetes.io/serviceaccount/token";

/// Keys of `method "kubernetes"`.
pub const KUBERNETES: KeyTable = KeyTable {
    stanza: "method \"kubernetes\": config",
    about: "Logs in with the pod's service account.",
    keys: &[
        ROLE,
        key(
            "token_path",
            PATH,
            || DEFAULT_TOKEN_PATH.into(),
            "Path to the service account token. It is read for each login.",
        ),
    ],
    unsupported: &[],
};

/// Kubernetes settings and the cached token.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Kubernetes {
    role: String,
    token: SecretFile,
}

impl Kubernetes {
    pub(super) fn read(section: Section, warnings: &mut Vec<String>) -> Result<Self, ConfigError> {
        let mut section = section.with_table(&KUBERNETES);
        let role = required_string(&mut section, "role")?;
        let path = section.parse("token_path", as_string)?;
        section.finish(warnings)?;
        let path = path.map_or_else(
            || DEFAULT_TOKEN_PATH.to_owned(),
            |configured| configured.value,
        );
        Ok(Self {
            role,
            token: SecretFile::new(PathBuf::from(path)),
        })
    }

    pub(super) async fn credentials(&mut self) -> Result<LoginCredentials, String> {
        let jwt = self.token.read().await?;
        login("login", &[("role", &self.role), ("jwt", jwt.expose())])
    }
}
