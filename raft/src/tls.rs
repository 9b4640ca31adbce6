//! Mutual TLS 1.3 for the peer port. Peers are identified by their public keys.
//!
//! The listener accepts any key and tags the connection with it; `peer_server` authorizes each
//! request. The dialing side pins the key that it expects. Names and validity periods in
//! self-signed certificates are ignored. If a CA is configured, both sides require a chain to it
//! **in addition**: a certificate from that CA is not enough by itself.
//!
//! This module must not use a process-wide crypto provider, session resumption or early data. Every
//! connection does a full handshake, so a removed key cannot return with a ticket.

use std::{fmt, io, sync::Arc};

use bytes::Bytes;
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, DistinguishedName, Error as TlsFailure,
    OtherError, RootCertStore, ServerConfig, SignatureScheme,
    client::{
        Resumption,
        danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
        verify_server_cert_signed_by_trust_anchor,
    },
    crypto::{CryptoProvider, WebPkiSupportedAlgorithms, aws_lc_rs, verify_tls13_signature},
    server::{
        NoServerSessionStorage, ParsedCertificate, WebPkiClientVerifier,
        danger::{ClientCertVerified, ClientCertVerifier},
    },
    sign::SingleCertAndKey,
    version::TLS13,
};
use rustls_pki_types::{CertificateDer, ServerName, UnixTime};
use thiserror::Error;
use zeroize::Zeroizing;

use crate::identity::NodeKey;

/// The required ALPN protocol.
const ALPN: &[u8] = b"h2";
/// Server name in every handshake. It is constant because keys, not names, identify peers.
pub(crate) const SERVER_NAME: &str = "tenure-peer";

/// Optional peer port settings in addition to key pinning.
#[derive(Clone, Debug, Default)]
pub struct PeerTlsOptions {
    /// PEM certificates of the CA that must have signed every peer's certificate.
    pub ca_pem: Option<Vec<u8>>,
    /// This node's certificate and key, replacing the self-signed pair. A renewed certificate must
    /// keep the same key, because the membership pins it.
    pub certificate: Option<OperatorCertificate>,
}

/// A certificate chain and key supplied by the operator. The extended key usage, if present, must
/// allow both server and client authentication.
#[derive(Clone)]
pub struct OperatorCertificate {
    /// The PEM chain, leaf first.
    pub certificate_pem: Vec<u8>,
    /// The PEM private key.
    pub key_pem: Zeroizing<Vec<u8>>,
}

impl fmt::Debug for OperatorCertificate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("OperatorCertificate(..)")
    }
}

/// An error from setting up peer TLS.
#[derive(Debug, Error)]
pub enum TlsError {
    /// The configured CA certificate is invalid.
    #[error("invalid CA certificate for the peer port: {0}")]
    InvalidCa(String),
    /// A CA is configured, but this node has no certificate.
    #[error("a CA for the peer port requires a peer certificate and key signed by it")]
    CaWithoutCertificate,
    /// rustls rejected the configuration.
    #[error("failed to set up TLS: {0}")]
    Setup(#[from] TlsFailure),
}

/// The server key that an outbound connection expects.
#[derive(Clone, Debug)]
pub(crate) enum Pin {
    /// Exactly this SubjectPublicKeyInfo.
    Key(Bytes),
    /// Any key with one of these SHA-256 fingerprints.
    Fingerprints(Arc<[[u8; 32]]>),
    /// Any key. The caller authenticates the peer by other means.
    Any,
}

impl Pin {
    fn admits(&self, public_key: &[u8]) -> bool {
        match self {
            Self::Key(expected) => expected.as_ref() == public_key,
            Self::Fingerprints(expected) => expected.contains(&fingerprint(public_key)),
            Self::Any => true,
        }
    }
}

#[derive(Debug, Error)]
#[error("the peer's key does not match the pinned key")]
struct KeyMismatch;

/// Makes a key mismatch readable. rustls would print the verifier's error in its `Debug` form.
pub(crate) fn explain_handshake_error(error: io::Error) -> io::Error {
    let key_mismatch = error
        .get_ref()
        .and_then(|inner| inner.downcast_ref::<TlsFailure>())
        .is_some_and(|failure| {
            matches!(
                failure,
                TlsFailure::InvalidCertificate(CertificateError::Other(OtherError(cause)))
                    if cause.is::<KeyMismatch>()
            )
        });
    if key_mismatch {
        io::Error::new(io::ErrorKind::PermissionDenied, KeyMismatch)
    } else {
        error
    }
}

/// Returns the SHA-256 of a public key (DER SubjectPublicKeyInfo).
pub fn fingerprint(public_key: &[u8]) -> [u8; 32] {
    use ::aws_lc_rs::digest::{SHA256, digest};
    let mut bytes = [0; 32];
    bytes.copy_from_slice(digest(&SHA256, public_key).as_ref());
    bytes
}

/// Returns the [`fingerprint`] in lowercase hex.
pub fn fingerprint_hex(public_key: &[u8]) -> String {
    use fmt::Write;
    fingerprint(public_key)
        .iter()
        .fold(String::with_capacity(64), |mut hex, byte| {
            // Writing to a `String` cannot fail.
            let _ = write!(hex, "{byte:02x}");
            hex
        })
}

/// Returns a certificate's DER SubjectPublicKeyInfo.
pub(crate) fn certificate_public_key(
    certificate: &CertificateDer<'_>,
) -> Result<Bytes, TlsFailure> {
    let parsed = ParsedCertificate::try_from(certificate)?;
    Ok(Bytes::copy_from_slice(
        parsed.subject_public_key_info().as_ref(),
    ))
}

/// TLS configuration for inbound and outbound peer connections.
pub(crate) struct TlsContext {
    provider: Arc<CryptoProvider>,
    roots: Option<Arc<RootCertStore>>,
    identity: Arc<SingleCertAndKey>,
    server: Arc<ServerConfig>,
}

impl TlsContext {
    pub(crate) fn new(key: &NodeKey, options: &PeerTlsOptions) -> Result<Self, TlsError> {
        let provider = Arc::new(aws_lc_rs::default_provider());
        let roots = match &options.ca_pem {
            Some(_) if options.certificate.is_none() => {
                return Err(TlsError::CaWithoutCertificate);
            }
            Some(pem) => Some(Arc::new(parse_roots(pem)?)),
            None => None,
        };

        let identity = Arc::new(SingleCertAndKey::from(key.certified()));
        let verifier = Arc::new(AnyKeyVerifier::new(roots.clone(), provider.clone())?);
        let mut server = ServerConfig::builder_with_provider(provider.clone())
            .with_protocol_versions(&[&TLS13])?
            .with_client_cert_verifier(verifier)
            .with_cert_resolver(identity.clone());
        server.alpn_protocols = vec![ALPN.to_vec()];
        server.session_storage = Arc::new(NoServerSessionStorage {});
        server.send_tls13_tickets = 0;
        server.max_early_data_size = 0;

        Ok(Self {
            provider,
            roots,
            identity,
            server: Arc::new(server),
        })
    }

    pub(crate) fn server(&self) -> Arc<ServerConfig> {
        self.server.clone()
    }

    pub(crate) fn client(&self, pin: Pin) -> Result<Arc<ClientConfig>, TlsFailure> {
        let verifier = PinnedKeyVerifier {
            pin,
            roots: self.roots.clone(),
            algorithms: self.provider.signature_verification_algorithms,
        };
        let mut config = ClientConfig::builder_with_provider(self.provider.clone())
            .with_protocol_versions(&[&TLS13])?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(verifier))
            .with_client_cert_resolver(self.identity.clone());
        config.alpn_protocols = vec![ALPN.to_vec()];
        config.resumption = Resumption::disabled();
        config.enable_early_data = false;
        Ok(Arc::new(config))
    }
}

fn parse_roots(pem: &[u8]) -> Result<RootCertStore, TlsError> {
    let mut roots = RootCertStore::empty();
    for certificate in
        tenure_pem::certificates(pem).map_err(|e| TlsError::InvalidCa(e.to_string()))?
    {
        roots
            .add(certificate)
            .map_err(|e| TlsError::InvalidCa(e.to_string()))?;
    }
    Ok(roots)
}

fn only_tls13() -> TlsFailure {
    TlsFailure::General("the peer port supports only TLS 1.3".into())
}

/// Verifies clients: accepts any key, provided that it chains to the CA if one is configured.
#[derive(Debug)]
struct AnyKeyVerifier {
    ca_verifier: Option<Arc<dyn ClientCertVerifier>>,
    algorithms: WebPkiSupportedAlgorithms,
}

impl AnyKeyVerifier {
    fn new(
        roots: Option<Arc<RootCertStore>>,
        provider: Arc<CryptoProvider>,
    ) -> Result<Self, TlsError> {
        let algorithms = provider.signature_verification_algorithms;
        let ca_verifier = roots
            .map(|roots| WebPkiClientVerifier::builder_with_provider(roots, provider).build())
            .transpose()
            .map_err(|e| TlsError::InvalidCa(e.to_string()))?;
        Ok(Self {
            ca_verifier,
            algorithms,
        })
    }
}

impl ClientCertVerifier for AnyKeyVerifier {
    fn client_auth_mandatory(&self) -> bool {
        true
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, TlsFailure> {
        match &self.ca_verifier {
            Some(ca_verifier) => ca_verifier.verify_client_cert(end_entity, intermediates, now),
            None => {
                ParsedCertificate::try_from(end_entity)?;
                Ok(ClientCertVerified::assertion())
            }
        }
    }

    fn verify_tls12_signature(
        &self,
        _message: &[u8],
        _cert: &CertificateDer<'_>,
        _dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, TlsFailure> {
        Err(only_tls13())
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, TlsFailure> {
        verify_tls13_signature(message, cert, dss, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

/// Verifies servers: requires the pinned key, and a chain to the CA if one is configured.
#[derive(Debug)]
struct PinnedKeyVerifier {
    pin: Pin,
    roots: Option<Arc<RootCertStore>>,
    algorithms: WebPkiSupportedAlgorithms,
}

impl ServerCertVerifier for PinnedKeyVerifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _server_name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, TlsFailure> {
        let parsed = ParsedCertificate::try_from(end_entity)?;
        if let Some(roots) = &self.roots {
            verify_server_cert_signed_by_trust_anchor(
                &parsed,
                roots,
                intermediates,
                now,
                self.algorithms.all,
            )?;
        }
        if !self.pin.admits(parsed.subject_public_key_info().as_ref()) {
            return Err(CertificateError::Other(OtherError(Arc::new(KeyMismatch))).into());
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _message: &[u8],
        _cert: &CertificateDer<'_>,
        _dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, TlsFailure> {
        Err(only_tls13())
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, TlsFailure> {
        verify_tls13_signature(message, cert, dss, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}
