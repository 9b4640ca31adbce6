//! Public keys, and the verification of JSON Web Signatures. Each backend checks the payload itself.
//! This uses aws-lc-rs directly, because jsonwebtoken lacks ES512.

use std::fmt::Display;

use aws_lc_rs::{
    digest::{SHA256, SHA384, SHA512, digest},
    encoding::AsDer,
    rsa::PublicEncryptingKey,
    signature::{self, ParsedPublicKey, UnparsedPublicKey, VerificationAlgorithm},
};
use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use serde_json::Value;
use tenure_core::request_error::RequestError;

use crate::{
    limits::JWT_KEYS_MAX,
    x509::{asn1, certificate::Certificate, pem},
};

/// The supported signature algorithms. All are asymmetric, and each accepts only its own type of
/// key, so a token's header cannot change how a key is interpreted.
static ALGORITHMS: [(&str, &dyn VerificationAlgorithm); 10] = [
    ("RS256", &signature::RSA_PKCS1_2048_8192_SHA256),
    ("RS384", &signature::RSA_PKCS1_2048_8192_SHA384),
    ("RS512", &signature::RSA_PKCS1_2048_8192_SHA512),
    ("PS256", &signature::RSA_PSS_2048_8192_SHA256),
    ("PS384", &signature::RSA_PSS_2048_8192_SHA384),
    ("PS512", &signature::RSA_PSS_2048_8192_SHA512),
    ("ES256", &signature::ECDSA_P256_SHA256_FIXED),
    ("ES384", &signature::ECDSA_P384_SHA384_FIXED),
    ("ES512", &signature::ECDSA_P521_SHA512_FIXED),
    ("EdDSA", &signature::ED25519),
];

/// Returns the error for a token that is malformed, forged, expired or meant for another party.
pub(crate) fn invalid_token(problem: impl Display) -> RequestError {
    RequestError::invalid(format!("error validating token: {problem}"))
}

/// Returns the names of the supported signature algorithms.
pub(crate) fn algorithm_names() -> Vec<&'static str> {
    ALGORITHMS.iter().map(|(name, _)| *name).collect()
}

/// Returns the name and the implementation of a header's algorithm, if it is supported.
pub(crate) fn algorithm(
    header: &Value,
) -> Option<(&'static str, &'static dyn VerificationAlgorithm)> {
    let mut algorithms = ALGORITHMS.iter().copied();
    algorithms.find(|(name, _)| header["alg"] == *name)
}

/// Returns the SHA-256 thumbprint of a JSON Web Key (RFC 7638), in base64url.
pub(crate) fn thumbprint(jwk: &Value) -> Option<String> {
    let required: &[&str] = match jwk["kty"].as_str()? {
        "RSA" => &["e", "kty", "n"],
        "EC" => &["crv", "kty", "x", "y"],
        "OKP" => &["crv", "kty", "x"],
        _ => return None,
    };
    let members = Value::from_iter(required.iter().map(|name| (*name, jwk[name].clone())));
    Some(encoded_digest(&members.to_string()))
}

/// Returns the SHA-256 hash of a string, in base64url.
pub(crate) fn encoded_digest(text: &str) -> String {
    URL_SAFE_NO_PAD.encode(digest(&SHA256, text.as_bytes()))
}

/// A public key, in an encoding that aws-lc-rs reads.
pub(crate) struct PublicKey(pub Vec<u8>);

impl PublicKey {
    /// Returns the keys in PEM-encoded public keys and certificates, or `None` if the text has no
    /// PEM block, or one of another kind.
    pub fn from_pem(text: &str) -> Option<Vec<Self>> {
        let blocks = pem::read_stored(text, |_| true).filter(|all| !all.is_empty())?;
        let keys = blocks.iter().map(|block| match block.label.as_str() {
            "PUBLIC KEY" | "RSA PUBLIC KEY" => Some(Self(block.der.to_vec())),
            "CERTIFICATE" => Some(Self(Certificate::parse(&block.der)?.public_key.to_vec())),
            _ => None,
        });
        keys.collect()
    }

    /// Returns the key in a JSON Web Key, or `None` if it is not a supported signing key.
    pub fn from_jwk(jwk: &Value) -> Option<Self> {
        // SPIFFE bundles mark the keys that sign JWTs with `jwt-svid`.
        if !matches!(jwk["use"].as_str(), None | Some("" | "sig" | "jwt-svid")) {
            return None;
        }

        let bytes = |name: &str| decode(jwk[name].as_str()?);
        let key = match (jwk["kty"].as_str()?, jwk["crv"].as_str()) {
            ("RSA", _) => {
                let modulus = bytes("n")?;
                let exponent = bytes("e")?;
                asn1::sequence(&[&asn1::integer(&modulus), &asn1::integer(&exponent)])
            }
            // An uncompressed curve point.
            ("EC", Some("P-256" | "P-384" | "P-521")) => {
                [vec![4], bytes("x")?, bytes("y")?].concat()
            }
            ("OKP", Some("Ed25519")) => bytes("x")?,
            _ => return None,
        };

        Some(Self(key))
    }

    /// Returns whether this key made the signature.
    pub fn verifies(
        &self,
        algorithm: &'static dyn VerificationAlgorithm,
        signed_text: &str,
        signature: &[u8],
    ) -> bool {
        let key = UnparsedPublicKey::new(algorithm, &self.0);
        key.verify(signed_text.as_bytes(), signature).is_ok()
    }

    /// Returns whether the key is well-formed and of a supported type, whatever its size.
    pub fn is_well_formed(&self) -> bool {
        ALGORITHMS
            .iter()
            .any(|(_, algorithm)| ParsedPublicKey::new(*algorithm, &self.0).is_ok())
    }

    /// Returns whether one of the algorithms can use the key.
    pub fn is_supported(&self) -> bool {
        match ParsedPublicKey::new(&signature::RSA_PKCS1_2048_8192_SHA256, &self.0) {
            // Unlike a verification key, an encryption key has its size checked when it is parsed.
            Ok(rsa) => rsa
                .as_der()
                .is_ok_and(|der| PublicEncryptingKey::from_der(der.as_ref()).is_ok()),
            Err(_) => self.is_well_formed(),
        }
    }
}

/// Decodes base64url. Some issuers, such as AWS load balancers, add padding.
pub(crate) fn decode(text: &str) -> Option<Vec<u8>> {
    URL_SAFE_NO_PAD.decode(text.trim_end_matches('=')).ok()
}

pub(crate) fn decode_object(text: &str) -> Option<Value> {
    let value: Value = serde_json::from_slice(&decode(text)?).ok()?;
    value.is_object().then_some(value)
}

/// Returns a token's claims without verifying anything, for a token that its issuer will review.
pub(crate) fn unverified_claims(token: &str) -> Option<Value> {
    match token.split('.').collect::<Vec<_>>()[..] {
        [_, payload, _] => decode_object(payload),
        _ => None,
    }
}

/// A JWT whose signature has not been verified. Its claims are available only from
/// [`Self::verify`].
pub(crate) struct UnverifiedToken<'a> {
    header: Value,
    algorithm: &'static dyn VerificationAlgorithm,
    /// The header and payload, as they were signed.
    signed_text: &'a str,
    payload: Value,
    signature: Vec<u8>,
}

impl<'a> UnverifiedToken<'a> {
    /// Parses a token in compact form. An empty `allowed_algorithms` allows all supported ones.
    pub fn parse(text: &'a str, allowed_algorithms: &[String]) -> Result<Self, RequestError> {
        let parts = text.trim().rsplit_once('.');
        let parts = parts.and_then(|(signed_text, signature)| {
            let (header, payload) = signed_text.split_once('.')?;
            let header = decode_object(header)?;
            let payload = decode_object(payload)?;
            Some((signed_text, header, payload, decode(signature)?))
        });
        let (signed_text, header, payload, signature) = parts.ok_or_else(|| {
            invalid_token("malformed JWT: expected a header, claims and a signature in base64url")
        })?;

        if !header["crit"].is_null() {
            return Err(invalid_token(
                "critical header extensions (crit) are not supported",
            ));
        }

        let Some((name, algorithm)) = algorithm(&header) else {
            let names = algorithm_names().join(", ");
            return Err(invalid_token(format!(
                "the signature algorithm (alg) must be one of {names}"
            )));
        };
        if !allowed_algorithms.is_empty() && !allowed_algorithms.iter().any(|one| one == name) {
            return Err(invalid_token(format!(
                "the signature algorithm {name} is not in jwt_supported_algs"
            )));
        }

        Ok(Self {
            header,
            algorithm,
            signed_text,
            payload,
            signature,
        })
    }

    /// Returns the claims if one of the keys signed the token.
    pub fn verify(&self, keys: impl Iterator<Item = PublicKey>) -> Option<Value> {
        let is_signer =
            |key: PublicKey| key.verifies(self.algorithm, self.signed_text, &self.signature);
        let is_signed = keys.take(JWT_KEYS_MAX).any(is_signer);
        is_signed.then(|| self.payload.clone())
    }

    /// Checks that an ID token's `at_hash` claim, if it has one, is the hash of the access token
    /// (OpenID Connect Core, section 3.1.3.8).
    pub fn check_at_hash(&self, access_token: &str) -> Result<(), RequestError> {
        let claim = &self.payload["at_hash"];
        let algorithm = match self.header["alg"].as_str().and_then(|name| name.get(2..)) {
            _ if claim.is_null() || claim == "" => return Ok(()),
            Some("256") => &SHA256,
            Some("384") => &SHA384,
            Some("512") => &SHA512,
            // The specification names no hash function for EdDSA.
            _ => return Ok(()),
        };
        let hash = digest(algorithm, access_token.as_bytes());
        let (left_half, _) = hash.as_ref().split_at(algorithm.output_len() / 2);
        match claim.as_str().and_then(decode) {
            Some(expected) if expected == left_half => Ok(()),
            _ => Err(invalid_token(
                "the at_hash claim does not match the access token",
            )),
        }
    }

    /// Like [`Self::verify`], with those JSON Web Keys that fit the token's key ID and algorithm.
    pub fn verify_with_jwks(&self, jwks: &[Value]) -> Option<Value> {
        self.verify(self.candidates(jwks))
    }

    /// Returns whether more keys fit the token than [`Self::verify_with_jwks`] tries.
    pub fn has_untried_keys(&self, jwks: &[Value]) -> bool {
        self.candidates(jwks).nth(JWT_KEYS_MAX).is_some()
    }

    fn candidates(&self, jwks: &[Value]) -> impl Iterator<Item = PublicKey> {
        let fits = |jwk: &Value, name: &str| match (jwk[name].as_str(), self.header[name].as_str())
        {
            (None | Some(""), _) | (_, None | Some("")) => true,
            (in_key, in_token) => in_key == in_token,
        };
        let candidates = jwks
            .iter()
            .filter(move |jwk| fits(jwk, "kid") && fits(jwk, "alg"));
        candidates.filter_map(PublicKey::from_jwk)
    }
}
