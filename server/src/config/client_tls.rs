//! The TLS settings of a connection that the server opens.

use std::path::{Path, PathBuf};

use rustls::ClientConfig;
use tenure_tls::{ServerVerifier, client_config_builder};
use zeroize::Zeroizing;

/// The `tls_*` keys of a stanza.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClientTls {
    /// `tls_ca_cert`. Defaults to the system trust store.
    pub ca_cert: Option<PathBuf>,
    /// `tls_client_cert` and `tls_client_key`.
    pub identity: Option<(PathBuf, PathBuf)>,
    /// `tls_server_name`. Defaults to the host.
    pub server_name: Option<String>,
}

impl ClientTls {
    /// Reads the certificates and the key.
    ///
    /// # Errors
    /// A file is unreadable or invalid.
    pub fn load(&self) -> Result<ClientConfig, String> {
        let ca = match &self.ca_cert {
            Some(path) => read_pem("tls_ca_cert", path)?,
            None => Zeroizing::default(),
        };
        let verifier =
            ServerVerifier::new(&ca).map_err(|problem| format!("tls_ca_cert: {problem}"))?;
        let config = client_config_builder(verifier)?;

        let Some((certificate, key)) = &self.identity else {
            return Ok(config.with_no_client_auth());
        };
        let chain = tenure_pem::certificates(&read_pem("tls_client_cert", certificate)?)
            .map_err(|error| format!("tls_client_cert: {error}"))?;
        let key = tenure_pem::private_key(&read_pem("tls_client_key", key)?)
            .map_err(|error| format!("tls_client_key: {error}"))?;

        config
            .with_client_auth_cert(chain, key)
            .map_err(|error| error.to_string())
    }
}

/// Reads the PEM file of the configuration key `setting`.
///
/// # Errors
/// The file is unreadable or empty.
pub(crate) fn read_pem(setting: &str, path: &Path) -> Result<Zeroizing<Vec<u8>>, String> {
    let pem = std::fs::read(path).map(Zeroizing::new);
    let pem = pem.map_err(|error| format!("{setting}: {}: {error}", path.display()))?;
    if pem.is_empty() {
        return Err(format!("{setting}: {} is empty", path.display()));
    }
    Ok(pem)
}
