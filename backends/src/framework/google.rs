//! Google credentials: the node's own identity, and the JWT with which a service account requests
//! an access token (RFC 7523).

use aws_lc_rs::{
    rand::SystemRandom,
    signature::{RSA_PKCS1_SHA256, RsaKeyPair},
};
use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use rustls_pki_types::PrivateKeyDer;
use serde_json::{Value, json};
use zeroize::Zeroizing;

/// Google's OAuth token endpoint.
pub const TOKEN_URI: &str = "https://oauth2.googleapis.com/token";
/// The grant type of a signed assertion.
pub const ASSERTION_GRANT: &str = "urn:ietf:params:oauth:grant-type:jwt-bearer";
/// The scope that impersonating a service account needs.
pub const PLATFORM_SCOPE: &str = "https://www.googleapis.com/auth/cloud-platform";

/// The node's Google Cloud identity. Does not implement `Debug` because it holds a secret.
///
/// The token may also open the cluster's seal, so it must never go to a URL that a request chose.
#[derive(Clone)]
pub struct GoogleIdentity {
    /// An access token.
    pub token: Zeroizing<String>,
    /// The origin that replaces those of Google's APIs, if the node's environment names one.
    pub api_endpoint: Option<String>,
}

/// Parses the `private_key` of a service account's key file.
pub fn parse_private_key(pem: &str) -> Option<RsaKeyPair> {
    match tenure_pem::private_key(pem.as_bytes()).ok()? {
        PrivateKeyDer::Pkcs8(key) => RsaKeyPair::from_pkcs8(key.secret_pkcs8_der()).ok(),
        PrivateKeyDer::Pkcs1(key) => RsaKeyPair::from_der(key.secret_pkcs1_der()).ok(),
        _ => None,
    }
}

/// Signs an assertion. Returns `None` unless `private_key` is an RSA key in PEM.
pub fn sign_assertion(
    private_key: &str,
    key_id: &str,
    claims: &Value,
) -> Option<Zeroizing<String>> {
    let key = parse_private_key(private_key)?;
    let header = json!({"alg": "RS256", "typ": "JWT", "kid": key_id});
    let signed = [&header, claims].map(|part| URL_SAFE_NO_PAD.encode(part.to_string()));
    let signed = signed.join(".");
    let mut signature = vec![0; key.public_modulus_len()];
    let padding = &RSA_PKCS1_SHA256;
    let random = SystemRandom::new();
    key.sign(padding, &random, signed.as_bytes(), &mut signature)
        .ok()?;
    let signature = URL_SAFE_NO_PAD.encode(signature);
    Some(Zeroizing::new(format!("{signed}.{signature}")))
}
