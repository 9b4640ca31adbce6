//! Requests a TLS client certificate without a fixed CA. The cert auth method's CAs change at
//! runtime, so it validates the chain at login.
//!
//! **Invariant:** a connection has a client certificate only if the client proved that it holds the
//! private key. The handshake fails otherwise, unless the key is too weak to verify. Then it
//! succeeds, so that the client can use a token, and [`verified_chain`] discards the certificate.

use std::sync::Arc;

use bytes::Bytes;
use rustls::client::danger::HandshakeSignatureValid;
use rustls::crypto::{self, WebPkiSupportedAlgorithms};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{CertificateError, DigitallySignedStruct, DistinguishedName, Error, SignatureScheme};
use rustls_pki_types::{CertificateDer, SubjectPublicKeyInfoDer, UnixTime};
use webpki::RawPublicKeyEntity;
use x509_cert::der::asn1::{AnyRef, UintRef};
use x509_cert::der::oid::db::rfc5912::RSA_ENCRYPTION;
use x509_cert::der::{Decode, Encode, Tag, Tagged};
use x509_cert::spki::SubjectPublicKeyInfoRef;

/// The size of the smallest RSA modulus whose signatures can be verified.
const RSA_MODULUS_BYTES_MIN: usize = 2048 / 8;

/// Returns the certificates of a completed handshake, unless the client's key was not verified.
pub(super) fn verified_chain(chain: &[CertificateDer<'_>]) -> Option<Arc<[Bytes]>> {
    let copies = chain.iter().map(|der| Bytes::copy_from_slice(der));
    (!has_weak_key(chain.first()?)).then(|| copies.collect())
}

/// Accepts a chain from any issuer, or none.
#[derive(Debug)]
pub(super) struct AnyIssuer(pub WebPkiSupportedAlgorithms);

impl ClientCertVerifier for AnyIssuer {
    fn client_auth_mandatory(&self) -> bool {
        false
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        _certificate: &CertificateDer<'_>,
        _intermediates: &[CertificateDer<'_>],
        _now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        if has_weak_key(certificate) {
            return Ok(HandshakeSignatureValid::assertion());
        }

        let Some(key) = public_key(certificate) else {
            return crypto::verify_tls12_signature(message, certificate, signed, &self.0);
        };
        let key = RawPublicKeyEntity::try_from(&key).map_err(|_| CertificateError::BadEncoding)?;

        // In TLS 1.2, an ECDSA scheme does not name the curve, so it has several algorithms.
        let is_valid = self
            .0
            .mapping
            .iter()
            .filter(|(scheme, _)| *scheme == signed.scheme)
            .flat_map(|(_, algorithms)| algorithms.iter())
            .any(|algorithm| {
                key.verify_signature(*algorithm, message, signed.signature())
                    .is_ok()
            });
        if is_valid {
            Ok(HandshakeSignatureValid::assertion())
        } else {
            Err(CertificateError::BadSignature.into())
        }
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        if has_weak_key(certificate) {
            return Ok(HandshakeSignatureValid::assertion());
        }
        match public_key(certificate) {
            Some(key) => {
                crypto::verify_tls13_signature_with_raw_key(message, &key, signed, &self.0)
            }
            None => crypto::verify_tls13_signature(message, certificate, signed, &self.0),
        }
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.supported_schemes()
    }
}

/// Returns a certificate's public key. rustls's own parser rejects X.509 version 1, which
/// `openssl x509 -req` issues, and unknown critical extensions, and `x509-cert` rejects some valid
/// OIDs. None of these should fail a handshake.
fn public_key(certificate: &[u8]) -> Option<SubjectPublicKeyInfoDer<'static>> {
    let [signed_part, _, _] = <[AnyRef<'_>; 3]>::from_der(certificate).ok()?;
    let fields: Vec<AnyRef<'_>> = signed_part.decode_as().ok()?;
    // The key is the fifth field after the serial number, which an optional version precedes.
    let has_version = fields.first()?.tag() != Tag::Integer;
    let key = fields.get(5 + usize::from(has_version))?;
    key.to_der().ok().map(Into::into)
}

/// Returns whether a certificate has an RSA key that is too small to verify signatures with.
fn has_weak_key(certificate: &[u8]) -> bool {
    let modulus_bytes = public_key(certificate).and_then(|key| {
        let key = SubjectPublicKeyInfoRef::from_der(&key).ok();
        let key = key.filter(|key| key.algorithm.oid == RSA_ENCRYPTION)?;
        <[UintRef<'_>; 2]>::from_der(key.subject_public_key.raw_bytes())
            .ok()
            .map(|[modulus, _]| modulus.as_bytes().len())
    });
    modulus_bytes.is_some_and(|bytes| bytes < RSA_MODULUS_BYTES_MIN)
}
