//! Finds a cluster's peer port from a member's API URL.
//!
//! The result is only a hint: the join exchange authenticates the cluster, with either the key
//! fingerprints in the join token or the challenge. The query to the member therefore does not
//! verify its certificate, and must never send a secret.

use std::{sync::Arc, time::Duration};

use rustls::{
    DigitallySignedStruct, SignatureScheme,
    client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
    crypto::aws_lc_rs::default_provider,
    pki_types::{CertificateDer, ServerName, UnixTime},
};
use tenure_edge::config::{ApiUrl, HostPort};
use tenure_proto::v1::{self, seal_service_client::SealServiceClient};
use tonic::{
    Request,
    metadata::MetadataValue,
    transport::{ClientTlsConfig, Endpoint},
};

use crate::config::defaults::CLUSTER_PORT;

/// The timeout for asking a member, including the connection.
const QUERY_TIMEOUT: Duration = Duration::from_secs(3);

/// Returns the conventional peer address of the member at `api`: the same host, with the API port
/// plus one.
pub(super) fn next_port(api: &ApiUrl) -> Option<HostPort> {
    let at = api.host_port();
    HostPort::new(at.host(), at.port().checked_add(1).unwrap_or(CLUSTER_PORT)).ok()
}

/// Returns the peer addresses to try for the member at `api`: the leader's, if the member reports
/// it, and then the member's API port plus one. A listener that requires client certificates cannot
/// be asked.
pub(super) async fn candidates(api: &ApiUrl) -> Vec<String> {
    let mut addresses: Vec<_> = tokio::time::timeout(QUERY_TIMEOUT, ask_for_leader(api))
        .await
        .ok()
        .flatten()
        .into_iter()
        .chain(next_port(api))
        .map(|address| address.to_string())
        .collect();
    addresses.dedup();
    addresses
}

async fn ask_for_leader(api: &ApiUrl) -> Option<HostPort> {
    let scheme = if api.is_tls() { "https" } else { "http" };
    let mut endpoint = Endpoint::from_shared(format!("{scheme}://{}", api.host_port())).ok()?;
    if api.is_tls() {
        let config = ClientTlsConfig::new().domain_name(api.host_port().host());
        let with_tls = endpoint.tls_config_with_verifier(config, Arc::new(AnyServer));
        endpoint = with_tls.ok()?;
    }
    let mut request = Request::new(v1::GetSealStatusRequest {});
    // The listener may have `require_request_header`.
    request
        .metadata_mut()
        .insert("x-vault-request", MetadataValue::from_static("true"));
    let mut client = SealServiceClient::new(endpoint.connect().await.ok()?);
    let status = client.get_seal_status(request).await.ok()?.into_inner();
    HostPort::parse(&status.status?.ha?.leader_cluster_address, None).ok()
}

/// Accepts any server.
#[derive(Debug)]
struct AnyServer;

impl ServerCertVerifier for AnyServer {
    fn verify_server_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn verify_tls13_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        let algorithms = default_provider().signature_verification_algorithms;
        algorithms.supported_schemes()
    }
}
