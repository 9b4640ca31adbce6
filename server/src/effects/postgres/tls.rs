//! The TLS client configuration for a database connection.

use std::{path::Path, sync::Arc};

use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, Error, SignatureScheme,
    client::{
        WebPkiServerVerifier,
        danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
        verify_server_name,
    },
    crypto::aws_lc_rs::default_provider,
    pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime, pem::PemObject},
    server::ParsedCertificate,
};
use tenure_backends::database::DatabaseServer;
use tokio::io::AsyncReadExt;

use super::address::{Address, TlsMode};
use crate::{
    effects::{http_client::client_config_builder, https::root_store},
    limits::DATABASE_CA_FILE_BYTES_MAX,
};

/// Returns the TLS configuration for a database. `tls_ca` takes precedence over `sslrootcert`.
pub(super) async fn client_config(
    server: &DatabaseServer,
    address: &Address,
) -> Result<ClientConfig, String> {
    let ca = match &address.ca_file {
        Some(path) if server.ca_certificates.is_empty() => read_ca_file(path).await?,
        _ => server.ca_certificates.clone(),
    };
    let roots = root_store(&ca)?;
    let builder = client_config_builder(roots.clone())?;
    let identity = server.certificate.expose().as_bytes();
    let mut config = if identity.is_empty() {
        builder.with_no_client_auth()
    } else {
        let invalid = |_| "tls_certificate: expected a certificate and its key in PEM".to_owned();
        let chain: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(identity).collect();
        let key = PrivateKeyDer::from_pem_slice(identity).map_err(invalid)?;
        let config = builder.with_client_auth_cert(chain.map_err(invalid)?, key);
        config.map_err(|error| format!("tls_certificate: {error}"))?
    };
    // Anyone can get a certificate from a public CA, so with the system's CAs the host name is always verified.
    if !ca.is_empty() {
        let provider = Arc::new(default_provider());
        let standard = WebPkiServerVerifier::builder_with_provider(Arc::new(roots), provider);
        let verifier = PrivateCaVerifier {
            standard: standard.build().map_err(|error| error.to_string())?,
            trusted: CertificateDer::pem_slice_iter(ca.as_bytes())
                .flatten()
                .collect(),
            verifies_name: address.tls == TlsMode::VerifyFull,
        };
        config
            .dangerous()
            .set_certificate_verifier(Arc::new(verifier));
    }
    if address.is_direct_tls() {
        config.alpn_protocols = vec![b"postgresql".to_vec()];
    }
    Ok(config)
}

/// Reads `sslrootcert`. All failures get the same error, so that API callers learn nothing about other files.
async fn read_ca_file(path: &Path) -> Result<String, String> {
    let read = async {
        let metadata = tokio::fs::metadata(path).await.ok()?;
        if !metadata.is_file() || metadata.len() > DATABASE_CA_FILE_BYTES_MAX {
            return None;
        }
        let file = tokio::fs::File::open(path).await.ok()?;
        let mut pem = String::new();
        let mut limited = file.take(DATABASE_CA_FILE_BYTES_MAX);
        limited.read_to_string(&mut pem).await.ok()?;
        let has_certificates = !pem.is_empty() && !root_store(&pem).ok()?.is_empty();
        has_certificates.then_some(pem)
    };
    read.await.ok_or_else(|| {
        "sslrootcert is not a readable file of PEM certificates on the active node; consider tls_ca".to_owned()
    })
}

/// Verifies PostgreSQL's certificate against configured CA certificates as libpq does: `verify-ca`
/// skips the host name, and a self-signed certificate can be its own CA.
#[derive(Debug)]
struct PrivateCaVerifier {
    standard: Arc<WebPkiServerVerifier>,
    trusted: Vec<CertificateDer<'static>>,
    verifies_name: bool,
}

impl ServerCertVerifier for PrivateCaVerifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let standard = &self.standard;
        let verified = standard.verify_server_cert(certificate, intermediates, name, ocsp, now);
        match &verified {
            // webpki verifies the name after the chain, so a name error implies that the chain is
            // valid.
            Err(Error::InvalidCertificate(
                CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. },
            )) if !self.verifies_name => Ok(ServerCertVerified::assertion()),
            // webpki verifies the validity period before the CA flag, so this error implies that
            // the certificate is within its validity period.
            Err(Error::InvalidCertificate(CertificateError::Other(cause)))
                if matches!(
                    cause.0.downcast_ref(),
                    Some(webpki::Error::CaUsedAsEndEntity)
                ) && self.trusted.iter().any(|trusted| trusted == certificate) =>
            {
                if self.verifies_name {
                    verify_server_name(&ParsedCertificate::try_from(certificate)?, name)?;
                }
                Ok(ServerCertVerified::assertion())
            }
            _ => verified,
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.standard
            .verify_tls12_signature(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.standard
            .verify_tls13_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.standard.supported_verify_schemes()
    }
}
