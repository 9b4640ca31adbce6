//! Reads the `options` of an audit stanza, and collects them for `sys/audit`.

use std::{collections::BTreeMap, path::PathBuf, time::Duration};

use rustls_pki_types::ServerName;
use tenure_edge::config::{ConfigError, Section, as_bool, as_string, keys::format_duration};

use crate::config::ClientTls;

/// The default of `write_timeout`.
pub(in crate::config) const WRITE_TIMEOUT: Duration = Duration::from_secs(2);

/// An `options` stanza that is being read.
pub(super) struct OptionReader {
    pub section: Section,
    /// The options that have been read, as `sys/audit` lists them. It must contain no secret.
    pub listed: BTreeMap<String, String>,
}

impl OptionReader {
    pub(super) fn list(&mut self, key: &str, value: Option<impl ToString>) {
        self.listed
            .extend(value.map(|value| (key.to_owned(), value.to_string())));
    }

    pub(super) fn text(&mut self, key: &str) -> Result<Option<String>, ConfigError> {
        let value = self
            .section
            .parse(key, as_string)?
            .map(|setting| setting.value);
        self.list(key, value.as_ref());
        Ok(value)
    }

    /// Reads a boolean, and returns whether it is set to true.
    pub(super) fn flag(&mut self, key: &str) -> Result<bool, ConfigError> {
        let value = self
            .section
            .parse(key, as_bool)?
            .map(|setting| setting.value);
        self.list(key, value);
        Ok(value == Some(true))
    }

    pub(super) fn number(&mut self, key: &str) -> Result<Option<u64>, ConfigError> {
        let value = self.section.number(key)?;
        self.list(key, value);
        Ok(value)
    }

    pub(super) fn write_timeout(&mut self) -> Result<Duration, ConfigError> {
        let value = self
            .section
            .duration("write_timeout")?
            .map(|setting| setting.value);
        self.list("write_timeout", value.map(format_duration));
        Ok(value.unwrap_or(WRITE_TIMEOUT))
    }

    pub(super) fn tls(&mut self) -> Result<ClientTls, ConfigError> {
        let certificate = self.text("tls_client_cert")?.map(PathBuf::from);
        let key = self.text("tls_client_key")?.map(PathBuf::from);
        if certificate.is_some() != key.is_some() {
            return self.reject(
                "tls_client_key",
                "must be set together with tls_client_cert",
            );
        }

        let server_name = self.text("tls_server_name")?;
        if server_name
            .as_deref()
            .is_some_and(|name| ServerName::try_from(name).is_err())
        {
            return self.reject("tls_server_name", "must be a host name or an IP address");
        }

        Ok(ClientTls {
            ca_cert: self.text("tls_ca_cert")?.map(PathBuf::from),
            identity: certificate.zip(key),
            server_name,
        })
    }

    pub(super) fn reject<T>(&self, key: &str, problem: &str) -> Result<T, ConfigError> {
        Err(self.section.error(key, problem))
    }
}
