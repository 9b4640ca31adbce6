//! The TLS client configuration for a database connection.

use std::{path::Path, sync::Arc};

use rustls::{ClientConfig, sign::SingleCertAndKey};
use tenure_backends::{NodeAccess, NodeResource, database::DatabaseServer};
use tenure_tls::{ServerVerifier, client_config_builder_with_versions};
use tokio::io::AsyncReadExt;

use super::address::{Address, TlsMode};
use crate::{effects::client_certificate, limits::DATABASE_CA_FILE_BYTES_MAX};

/// Returns the TLS configuration for a database. `tls_ca` takes precedence over `sslrootcert`.
pub(super) async fn client_config(
    server: &DatabaseServer,
    address: &Address,
) -> Result<ClientConfig, String> {
    let ca = match &address.ca_file {
        Some(path) if server.ca_certificates.is_empty() => {
            read_ca_file(NodeResource::CaFile.require(server.node)?, path).await?
        }
        _ => server.ca_certificates.clone(),
    };
    let mut verifier = ServerVerifier::from_stored(&ca)?;
    // Anyone can get a certificate from a public CA, so with the system's CAs the host name is
    // always verified.
    if !ca.is_empty() && address.tls != TlsMode::VerifyFull {
        verifier = verifier.without_name_check();
    }

    let builder = client_config_builder_with_versions(verifier, &address.tls_versions)?;
    let identity = server.certificate.expose().as_bytes();
    let mut config = if identity.is_empty() {
        builder.with_no_client_auth()
    } else {
        let identity = client_certificate::parse(identity)
            .map_err(|problem| format!("tls_certificate: {problem}"))?;
        builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(identity)))
    };

    config.enable_sni = address.sends_server_name;
    if address.is_direct_tls() {
        config.alpn_protocols = vec![b"postgresql".to_vec()];
    }
    Ok(config)
}

/// Reads `sslrootcert`. All failures get the same error, so that API callers learn nothing about
/// other files.
async fn read_ca_file(_: NodeAccess, path: &Path) -> Result<String, String> {
    let read = async {
        let metadata = tokio::fs::metadata(path).await.ok()?;
        if !metadata.is_file() || metadata.len() > DATABASE_CA_FILE_BYTES_MAX {
            return None;
        }
        let file = tokio::fs::File::open(path).await.ok()?;
        let mut pem = String::new();
        let mut limited = file.take(DATABASE_CA_FILE_BYTES_MAX);
        limited.read_to_string(&mut pem).await.ok()?;
        let has_certificates = !pem.is_empty() && ServerVerifier::from_stored(&pem).is_ok();
        has_certificates.then_some(pem)
    };
    read.await.ok_or_else(|| {
        "sslrootcert is not a readable file of PEM certificates on the active node; consider tls_ca".to_owned()
    })
}
