//! Verifies TLS servers for the SDK, outbound HTTP requests and database connections.

#![forbid(unsafe_code)]

use std::sync::Arc;

use rustls::{
    CertificateError, ClientConfig, ConfigBuilder, DigitallySignedStruct, Error, RootCertStore,
    SignatureScheme,
    client::{
        WantsClientCert, WebPkiServerVerifier,
        danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
        verify_server_name,
    },
    crypto::{
        WebPkiSupportedAlgorithms, aws_lc_rs::default_provider, verify_tls12_signature,
        verify_tls13_signature,
    },
    pki_types::{CertificateDer, ServerName, UnixTime},
    server::ParsedCertificate,
};

/// Verifies a server's certificate chain and name. Like OpenSSL and Go, and unlike rustls, it also
/// accepts a server that presents one of the trusted CA certificates as its own, which is what
/// `openssl req -x509` produces. Like Go, it accepts a trusted certificate whatever its issuer.
#[derive(Clone, Debug)]
pub struct ServerVerifier {
    /// `None` accepts any certificate.
    standard: Option<Arc<WebPkiServerVerifier>>,
    algorithms: WebPkiSupportedAlgorithms,
    trusted: Vec<CertificateDer<'static>>,
    verifies_name: bool,
}

impl ServerVerifier {
    /// Creates a verifier that trusts the CA certificates in `pem`, or the system's if it is empty.
    ///
    /// # Errors
    /// A certificate is damaged, or there is none.
    pub fn new(pem: &[u8]) -> Result<Self, String> {
        if pem.is_empty() {
            return Self::trusting(rustls_native_certs::load_native_certs().certs);
        }

        let trusted = tenure_pem::certificates(pem)
            .map_err(|error| format!("invalid CA certificate: {error}"))?;
        for (certificate, number) in trusted.iter().zip(1_usize..) {
            webpki::anchor_from_trusted_cert(certificate).map_err(|error| {
                format!("invalid CA certificate: PEM certificate {number} is malformed: {error}")
            })?;
        }

        Self::trusting(trusted)
    }

    /// Like [`Self::new`], for a mount's stored configuration, in which a damaged certificate must
    /// not disable the others.
    ///
    /// # Errors
    /// There is no usable certificate.
    pub fn from_stored(pem: &str) -> Result<Self, String> {
        Self::new(pem.as_bytes()).or_else(|error| {
            Self::trusting(tenure_pem::intact_certificates(pem.as_bytes())).or(Err(error))
        })
    }

    fn trusting(trusted: Vec<CertificateDer<'static>>) -> Result<Self, String> {
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(trusted.iter().cloned());
        let provider = Arc::new(default_provider());
        let algorithms = provider.signature_verification_algorithms;
        let standard = WebPkiServerVerifier::builder_with_provider(Arc::new(roots), provider);
        let standard = standard
            .build()
            .map_err(|_| "no CA certificates are available to verify the server")?;

        Ok(Self {
            standard: Some(standard),
            algorithms,
            trusted,
            verifies_name: true,
        })
    }

    /// Creates a verifier that accepts any certificate. Only the `vault` command may use it, for a
    /// direct connection to its own machine.
    pub fn accepting_any_certificate() -> Self {
        Self {
            standard: None,
            algorithms: default_provider().signature_verification_algorithms,
            trusted: Vec::new(),
            verifies_name: false,
        }
    }

    /// Accepts a certificate for any name. Use this only with a private CA.
    pub fn without_name_check(self) -> Self {
        Self {
            verifies_name: false,
            ..self
        }
    }
}

/// Starts a TLS client configuration. The caller adds a client certificate, if any.
///
/// # Errors
/// The cryptography provider supports no TLS version.
pub fn client_config_builder(
    verifier: ServerVerifier,
) -> Result<ConfigBuilder<ClientConfig, WantsClientCert>, String> {
    client_config_builder_with_versions(verifier, rustls::DEFAULT_VERSIONS)
}

/// Like [`client_config_builder`], but allows only these TLS versions.
///
/// # Errors
/// The cryptography provider supports none of them.
pub fn client_config_builder_with_versions(
    verifier: ServerVerifier,
    versions: &[&'static rustls::SupportedProtocolVersion],
) -> Result<ConfigBuilder<ClientConfig, WantsClientCert>, String> {
    let builder = ClientConfig::builder_with_provider(Arc::new(default_provider()))
        .with_protocol_versions(versions)
        .map_err(|error| error.to_string())?;
    Ok(builder
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(verifier)))
}

/// Returns whether an error is about a certificate's issuer or CA flag. webpki verifies the validity
/// period first, so these errors imply that the certificate is within it.
fn concerns_only_the_chain(error: &CertificateError) -> bool {
    match error {
        CertificateError::UnknownIssuer
        | CertificateError::BadSignature
        | CertificateError::UnsupportedSignatureAlgorithmContext { .. }
        | CertificateError::UnsupportedSignatureAlgorithmForPublicKeyContext { .. } => true,
        CertificateError::Other(cause) => matches!(
            cause.0.downcast_ref(),
            Some(webpki::Error::CaUsedAsEndEntity)
        ),
        _ => false,
    }
}

impl ServerCertVerifier for ServerVerifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let Some(standard) = &self.standard else {
            return Ok(ServerCertVerified::assertion());
        };

        let is_pinned = self.trusted.iter().any(|trusted| trusted == certificate);
        let intermediates = if is_pinned { &[] } else { intermediates };
        let verified = standard.verify_server_cert(certificate, intermediates, name, ocsp, now);

        match &verified {
            // webpki verifies the name after the chain, so a name error implies that the chain is
            // valid.
            Err(Error::InvalidCertificate(
                CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. },
            )) if !self.verifies_name => Ok(ServerCertVerified::assertion()),
            Err(Error::InvalidCertificate(error))
                if is_pinned && concerns_only_the_chain(error) =>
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
        verify_tls12_signature(message, certificate, signature, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, certificate, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

#[cfg(test)]
mod tests {
    use rcgen::{
        BasicConstraints, Certificate, CertificateParams, DnType, IsCa, Issuer, KeyPair,
        date_time_ymd,
    };

    use super::*;

    /// Returns a certificate for `server.test` like those of `openssl req -x509`.
    fn self_signed(expiry_year: i32) -> Certificate {
        let mut params = CertificateParams::new(["server.test".to_owned()]).unwrap();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.not_after = date_time_ymd(expiry_year, 1, 1);
        params.self_signed(&KeyPair::generate().unwrap()).unwrap()
    }

    fn accepts(pem: &str, presented: &Certificate, name: &'static str) -> bool {
        let verifier = ServerVerifier::new(pem.as_bytes()).unwrap();
        let name = ServerName::try_from(name).unwrap();
        let verified =
            verifier.verify_server_cert(presented.der(), &[], &name, &[], UnixTime::now());
        verified.is_ok()
    }

    #[test]
    fn a_self_signed_certificate_must_be_trusted_unexpired_and_for_the_name() {
        let (valid, other, expired) = (self_signed(4000), self_signed(4000), self_signed(2000));
        let bundle = format!("\u{feff}{}\u{feff}{}", expired.pem(), valid.pem());
        assert!(accepts(&bundle, &valid, "server.test"));
        assert!(!accepts(&bundle, &valid, "other.test"));
        assert!(!accepts(&bundle, &other, "server.test"));
        assert!(!accepts(&bundle, &expired, "server.test"));
    }

    #[test]
    fn a_pinned_certificate_needs_no_issuer_but_must_be_unexpired_and_for_the_name() {
        // By default, the issuer has the same name as the subject.
        let mut named = CertificateParams::default();
        named.distinguished_name.push(DnType::CommonName, "CA");
        for params in [named, CertificateParams::default()] {
            let issuer = Issuer::new(params, KeyPair::generate().unwrap());
            let [valid, other, expired] = [4000, 4000, 2000].map(|expiry_year| {
                let mut params = CertificateParams::new(["server.test".to_owned()]).unwrap();
                params.not_after = date_time_ymd(expiry_year, 1, 1);
                (params.signed_by(&KeyPair::generate().unwrap(), &issuer)).unwrap()
            });
            let bundle = expired.pem() + &valid.pem();
            assert!(accepts(&bundle, &valid, "server.test"));
            assert!(!accepts(&bundle, &valid, "other.test"));
            assert!(!accepts(&bundle, &other, "server.test"));
            assert!(!accepts(&bundle, &expired, "server.test"));
        }
    }

    #[test]
    fn text_without_certificates_does_not_select_the_system_store() {
        assert!(ServerVerifier::new(b"/etc/ca.crt").is_err());
    }

    #[test]
    fn every_ca_of_a_joined_file_is_trusted_and_a_damaged_one_is_reported() {
        let (first, second) = (self_signed(4000), self_signed(4000));
        let joined = first.pem().trim_end().to_owned() + &second.pem();
        assert!(accepts(&joined, &first, "server.test"));
        assert!(accepts(&joined, &second, "server.test"));

        let not_x509 = tenure_pem::encode(tenure_pem::CERTIFICATE, &[0x30, 0]);
        for damaged in [joined.replacen("-----", "", 1), not_x509 + &joined] {
            assert!(ServerVerifier::new(damaged.as_bytes()).is_err());
            assert!(ServerVerifier::from_stored(&damaged).is_ok());
        }
        assert!(ServerVerifier::from_stored("/etc/ca.crt").is_err());
    }
}
