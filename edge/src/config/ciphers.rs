//! Looks up TLS 1.2 cipher suites by name.

use rustls::SupportedCipherSuite;

/// Returns whether `name` is the suite's IANA name, as Vault configurations use. Go omits the hash
/// suffix of the ChaCha20 suites, so that form matches too.
pub fn is_named(suite: &SupportedCipherSuite, name: &str) -> bool {
    let known = suite.suite().as_str().unwrap_or_default();
    known == name || known.strip_suffix("_SHA256") == Some(name)
}

/// Returns whether a TLS 1.2 suite with this name is supported.
pub fn is_offered(name: &str) -> bool {
    let known = rustls::crypto::aws_lc_rs::DEFAULT_CIPHER_SUITES.iter();
    known
        .filter(|suite| suite.tls13().is_none())
        .any(|suite| is_named(suite, name))
}

/// Returns the names of the supported TLS 1.2 suites.
pub fn offered_suites() -> Vec<&'static str> {
    let known = rustls::crypto::aws_lc_rs::DEFAULT_CIPHER_SUITES.iter();
    known
        .filter(|suite| suite.tls13().is_none())
        .filter_map(|suite| suite.suite().as_str())
        .collect()
}
