//! The RSA-2048 certificates of the clusters' listeners.

use std::{
    error::Error,
    fs::{self, Permissions},
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
    sync::Arc,
};

use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair, PKCS_RSA_SHA256,
    RsaKeySize,
};
use rustls::ClientConfig;
use tenure_tests::{ports::loopback, server_cluster::Outcome};

use crate::http_client::tls_config;

/// A CA, and one server certificate that all nodes share.
pub struct Certificates {
    /// The directory with `ca.crt`, `server.crt` and `server.key`.
    pub(super) dir: PathBuf,
    /// Client settings that trust the CA.
    pub(super) client: Arc<ClientConfig>,
}

impl Certificates {
    /// Generates the certificates, and writes them to `dir`.
    ///
    /// # Errors
    /// Fails if a file cannot be written.
    pub fn generate(dir: &Path) -> Outcome<Self> {
        let ca_pem = write_files(dir)
            .map_err(|error| format!("failed to create the certificates: {error}"))?;

        Ok(Self {
            dir: dir.to_owned(),
            client: tls_config(&ca_pem)?,
        })
    }

    /// Returns the path of the CA certificate.
    pub fn ca_file(&self) -> PathBuf {
        self.dir.join("ca.crt")
    }
}

/// Writes the files, and returns the CA certificate.
fn write_files(dir: &Path) -> Result<String, Box<dyn Error>> {
    let generate_key = || KeyPair::generate_rsa_for(&PKCS_RSA_SHA256, RsaKeySize::_2048);

    let mut ca = CertificateParams::default();
    ca.distinguished_name
        .push(DnType::CommonName, "Benchmark CA");
    ca.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let ca = CertifiedIssuer::self_signed(ca, generate_key()?)?;

    let key = generate_key()?;
    let server = CertificateParams::new([loopback().to_string()])?.signed_by(&key, &ca)?;

    fs::write(dir.join("ca.crt"), ca.pem())?;
    fs::write(dir.join("server.crt"), server.pem())?;
    fs::write(dir.join("server.key"), key.serialize_pem())?;
    fs::set_permissions(dir.join("server.key"), Permissions::from_mode(0o600))?;

    Ok(ca.pem())
}
