//! Cert login, with a TLS client certificate in files that another program rotates.
//!
//! A token can be renewed only with the certificate that it was issued for. Each login therefore
//! gets its own connections, which keep that certificate whatever happens to the files.

use std::path::{Path, PathBuf};
use std::time::Duration;

use tenure_client::{Client, Secret};
use tenure_edge::config::defaults::DAY;
use tenure_edge::config::keys::{KeyTable, PATH, TEXT, ValueType, format_duration, key};
use tenure_edge::config::{ConfigError, Section, as_bool, as_string};

use super::common::{LoginCredentials, PollTimer, login};

const DEFAULT_RELOAD_PERIOD: Duration = Duration::from_secs(60);

/// Keys of `method "cert"`.
pub const CERT: KeyTable = KeyTable {
    stanza: "method \"cert\": config",
    about: "Logs in with a TLS client certificate, and logs in again when its files change. \
         This stanza is optional. Requests that the agent proxies use only the certificate of \
         the `vault` stanza.",
    keys: &[
        key(
            "name",
            TEXT,
            || "any role that accepts the certificate".into(),
            "Role to log in as.",
        ),
        key(
            "client_cert",
            PATH,
            from_cluster_stanza,
            "PEM file with the client certificate, followed by its intermediate CAs.",
        ),
        key(
            "client_key",
            PATH,
            from_cluster_stanza,
            "PEM file with the certificate's private key.",
        ),
        key(
            "ca_cert",
            PATH,
            from_cluster_stanza,
            "PEM file with the CA certificates that verify the servers, for logins and renewals.",
        ),
        key(
            "reload",
            ValueType::Flag,
            || "true".into(),
            "Has no effect: the files are read for each login.",
        ),
        key(
            "reload_period",
            ValueType::Duration(Duration::from_millis(100), DAY),
            || format_duration(DEFAULT_RELOAD_PERIOD),
            "Interval for checking for a new certificate.",
        ),
    ],
    unsupported: &[],
};

fn from_cluster_stanza() -> String {
    "as in the `vault` stanza".into()
}

/// Cert settings, and the certificate of the last login attempt.
#[derive(Clone, Debug)]
pub struct Cert {
    role: String,
    /// The files of the certificate and its key.
    files: Option<(PathBuf, PathBuf)>,
    ca_file: Option<PathBuf>,
    timer: PollTimer,
    /// The certificate of the last login attempt, and a client with the agent's own settings.
    last_used: Option<(Identity, Client)>,
}

/// Compares only the settings.
impl PartialEq for Cert {
    fn eq(&self, other: &Self) -> bool {
        (&self.role, &self.files, &self.ca_file, &self.timer)
            == (&other.role, &other.files, &other.ca_file, &other.timer)
    }
}

impl Eq for Cert {}

impl Default for Cert {
    fn default() -> Self {
        Self {
            role: String::new(),
            files: None,
            ca_file: None,
            timer: PollTimer::new(DEFAULT_RELOAD_PERIOD),
            last_used: None,
        }
    }
}

/// The contents of the PEM files.
#[derive(Clone, Debug)]
struct Identity {
    certificate: String,
    key: Secret,
    ca: Option<String>,
}

impl Identity {
    /// Returns a copy of `client` that presents this certificate. Fails if the key does not match
    /// it, as happens midway through a rotation.
    fn connect(&self, client: &Client) -> Result<Client, String> {
        let mut builder = client.to_builder();
        if let Some(ca) = &self.ca {
            builder = builder.ca_pem(ca.as_str());
        }
        let builder = builder.client_certificate(self.certificate.as_str(), self.key.clone());
        builder.build().map_err(|error| error.to_string())
    }
}

impl Cert {
    pub(super) fn read(section: Section, warnings: &mut Vec<String>) -> Result<Self, ConfigError> {
        let mut section = section.with_table(&CERT).without_empty_strings();
        let mut text = |key| {
            let found = section.parse(key, as_string)?;
            Ok::<_, ConfigError>(found.map(|configured| configured.value))
        };

        let role = text("name")?;
        let ca_file = text("ca_cert")?;
        let files = match (text("client_cert")?, text("client_key")?) {
            (Some(certificate), Some(key)) => Some((certificate.into(), key.into())),
            (None, None) => None,
            _ => return Err(section.error("client_cert, client_key", "must be set together")),
        };

        if let Some(reload) = section
            .parse("reload", as_bool)?
            .filter(|reload| !reload.value)
        {
            section.warn(
                &reload.origin,
                "reload",
                "ignored: the files are always reloaded",
            );
        }
        let period = section.duration("reload_period")?;

        section.finish(warnings)?;
        Ok(Self {
            role: role.unwrap_or_default(),
            files,
            ca_file: ca_file.map(PathBuf::from),
            timer: PollTimer::new(period.map_or(DEFAULT_RELOAD_PERIOD, |period| period.value)),
            last_used: None,
        })
    }

    /// Uses the certificate of the `vault` stanza, unless the method has its own.
    ///
    /// # Errors
    /// Neither has one.
    pub(crate) fn set_default_files(
        &mut self,
        files: Option<&(PathBuf, PathBuf)>,
    ) -> Result<(), ConfigError> {
        let files = self.files.take().or_else(|| files.cloned());
        self.files = Some(files.ok_or(ConfigError::Missing {
            key: "method \"cert\": client_cert, client_key",
            problem: "are required, in the method's config or in the vault stanza",
        })?);
        Ok(())
    }

    async fn read_files(&self) -> Result<Identity, String> {
        let (certificate, key) = self.files.as_ref().ok_or("no certificate is configured")?;
        Ok(Identity {
            certificate: read_text(certificate).await?,
            key: Secret::new(read_text(key).await?),
            ca: match &self.ca_file {
                Some(file) => Some(read_text(file).await?),
                None => None,
            },
        })
    }

    pub(super) async fn credentials(
        &mut self,
        client: &Client,
    ) -> Result<LoginCredentials, String> {
        self.last_used = Some((self.read_files().await?, client.clone()));
        login("login", &[("name", &self.role)])
    }

    /// Returns a copy of `client` that presents the certificate of the last login attempt.
    pub(super) fn connect(&self, client: &Client) -> Result<Client, String> {
        let (identity, _) = self
            .last_used
            .as_ref()
            .ok_or("the certificate is unreadable")?;
        identity.connect(client)
    }

    /// Resolves when the files hold a new certificate and its key.
    pub(super) async fn changed(&mut self) {
        loop {
            self.timer.tick().await;
            let Some((used, client)) = &self.last_used else {
                return;
            };
            let problem = match self.read_files().await {
                Ok(found) if found.certificate == used.certificate => continue,
                Ok(found) => match found.connect(client) {
                    Ok(_) => return,
                    Err(problem) => problem,
                },
                Err(problem) => problem,
            };
            tracing::warn!(target: "tenure_agent::auth::handler", problem, "failed to load the client certificate; keeping the current login");
        }
    }
}

async fn read_text(path: &Path) -> Result<String, String> {
    let name = path.display();
    let read = tokio::fs::read(path).await.map(zeroize::Zeroizing::new);
    let bytes = read.map_err(|error| format!("{name}: {error}"))?;

    let text = tenure_core::types::text::decode(&bytes);
    text.map(|text| text.as_str().to_owned())
        .map_err(|error| format!("{name}: {error}"))
}
