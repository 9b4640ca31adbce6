//! Generates the certificates of `tenure server -dev-tls`. The files have Vault's names, which
//! scripts rely on. The CA's key is never stored.

use std::{
    error::Error,
    fs::Permissions,
    io::{self, Write},
    net::IpAddr,
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
};

use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DnType, ExtendedKeyUsagePurpose, IsCa,
    KeyPair, KeyUsagePurpose,
};
use tempfile::{NamedTempFile, TempDir};
use tenure_edge::config::{Environment, TlsFiles};

const LOCAL_NAMES: [&str; 6] = [
    "localhost",
    "localhost4",
    "localhost6",
    "localhost.localdomain",
    "127.0.0.1",
    "::1",
];

/// The TLS files of a dev server.
pub(super) struct DevCertificates {
    pub ca_file: PathBuf,
    pub listener: TlsFiles,
    /// The default directory, which is deleted on drop.
    _temporary: Option<TempDir>,
}

impl DevCertificates {
    /// Creates a CA, and a certificate for this host, `listen` and `extra_names`.
    pub(super) fn create(
        directory: Option<&Path>,
        listen: IpAddr,
        extra_names: &[String],
    ) -> Result<Self, Box<dyn Error>> {
        let ca = new_ca()?;
        let key = KeyPair::generate()?;
        let certificate = server_params(listen, extra_names)?.signed_by(&key, &ca)?;

        let mut temporary = None;
        let directory = std::path::absolute(match directory {
            Some(directory) => directory,
            None => temporary
                .insert(TempDir::with_prefix("tenure-dev-tls-")?)
                .path(),
        })?;

        Ok(Self {
            ca_file: write(&directory, "vault-ca.pem", &ca.pem(), 0o644)?,
            listener: TlsFiles::new(
                write(&directory, "vault-cert.pem", &certificate.pem(), 0o644)?,
                write(&directory, "vault-key.pem", &key.serialize_pem(), 0o600)?,
            ),
            _temporary: temporary,
        })
    }
}

fn new_ca() -> Result<CertifiedIssuer<'static, KeyPair>, rcgen::Error> {
    let mut params = CertificateParams::default();
    params
        .distinguished_name
        .push(DnType::CommonName, "Tenure dev CA");
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign];

    CertifiedIssuer::self_signed(params, KeyPair::generate()?)
}

fn server_params(
    listen: IpAddr,
    extra_names: &[String],
) -> Result<CertificateParams, rcgen::Error> {
    let mut names = Vec::from(LOCAL_NAMES.map(str::to_owned));
    names.push(listen.to_string());
    names.extend(Environment::from_process().host_name().map(str::to_owned));
    names.extend_from_slice(extra_names);

    let mut params = CertificateParams::new(names)?;
    params
        .distinguished_name
        .push(DnType::CommonName, "Tenure dev server");
    params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
    params.use_authority_key_identifier_extension = true;
    Ok(params)
}

/// Replaces a file atomically, and returns its path.
fn write(directory: &Path, name: &str, pem: &str, mode: u32) -> io::Result<PathBuf> {
    let mut file = NamedTempFile::new_in(directory)?;
    file.write_all(pem.as_bytes())?;
    file.as_file()
        .set_permissions(Permissions::from_mode(mode))?;

    let path = directory.join(name);
    file.persist(&path)?;
    Ok(path)
}
