//! Looks up TLS 1.2 cipher suites by name.

use rustls::SupportedCipherSuite;

/// Returns whether `name` is the suite's IANA name, as Vault configurations use. Go omits the hash
/// suffix of the ChaCha20 suites, so that form matches too.
pub fn suite_has_name(suite: &SupportedCipherSuite, name: &str) -> bool {
    let iana_name = suite.suite().as_str().unwrap_or_default();
    iana_name == name || iana_name.strip_suffix("_SHA256") == Some(name)
}

/// Returns whether a TLS 1.2 suite with this name is supported.
pub fn is_supported(name: &str) -> bool {
    rustls::crypto::aws_lc_rs::DEFAULT_CIPHER_SUITES
        .iter()
        .filter(|suite| suite.tls13().is_none())
        .any(|suite| suite_has_name(suite, name))
}

/// Returns the names of the supported TLS 1.2 suites.
pub fn supported_suites() -> Vec<&'static str> {
    rustls::crypto::aws_lc_rs::DEFAULT_CIPHER_SUITES
        .iter()
        .filter(|suite| suite.tls13().is_none())
        .filter_map(|suite| suite.suite().as_str())
        .collect()
}
