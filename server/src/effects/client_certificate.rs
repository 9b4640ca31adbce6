//! Parses the client certificate of a database or LDAP connection.

use rustls::{Error, crypto::aws_lc_rs::sign::any_supported_type, sign::CertifiedKey};

/// Parses a certificate chain and its key. Unlike rustls, this accepts X.509 version 1, which
/// `openssl x509 -req` issues without extensions: only the database has to verify the certificate.
pub(super) fn parse(pem: &[u8]) -> Result<CertifiedKey, &'static str> {
    let (chain, key) = Some(tenure_pem::intact_certificates(pem))
        .filter(|chain| !chain.is_empty())
        .zip(tenure_pem::private_key(pem).ok())
        .ok_or("expected a certificate and its key in PEM")?;
    let key = any_supported_type(&key)
        .map_err(|_| "the key must be an RSA key of at least 2048 bits, ECDSA or Ed25519")?;
    let identity = CertifiedKey::new(chain, key);
    match identity.keys_match() {
        Err(Error::InconsistentKeys(_)) => Err("the key does not belong to the first certificate"),
        Err(_) if !is_old_version(&identity) => Err("the certificate is malformed"),
        _ => Ok(identity),
    }
}

/// Returns whether the certificate's X.509 version is below 3.
pub(super) fn is_old_version(identity: &CertifiedKey) -> bool {
    // rustls has no variant of its own for this error.
    let checked = identity.keys_match();
    checked.is_err_and(|error| error.to_string().contains("UnsupportedCertVersion"))
}
