//! Parses a signed message: a JSON Web Signature in the flattened JSON form (RFC 8555, 6.2).

use aws_lc_rs::{hmac, signature::VerificationAlgorithm};
use serde_json::Value;

use super::problem::{BAD_PUBLIC_KEY, BAD_SIGNATURE_ALGORITHM, MALFORMED, Problem};
use crate::jose::jws::{self, PublicKey};

/// A message whose signature has not been verified.
pub(super) struct Message {
    header: Value,
    /// An object, or null if the payload is empty.
    pub payload: Value,
    /// The header and payload, as they were signed.
    signed_text: String,
    signature: Vec<u8>,
}

/// A key that came with a request.
pub(super) struct WebKey {
    pub key: PublicKey,
    pub thumbprint: String,
}

impl WebKey {
    pub fn parse(jwk: &Value) -> Result<Self, Problem> {
        let key = PublicKey::from_jwk(jwk).filter(PublicKey::is_supported);
        let (key, thumbprint) = key.zip(jws::thumbprint(jwk)).ok_or_else(|| {
            BAD_PUBLIC_KEY.because(
                "the key must be RSA with 2048 to 8192 bits, P-256, P-384, P-521 or Ed25519",
            )
        })?;
        Ok(Self { key, thumbprint })
    }
}

impl Message {
    /// Decodes the three parts, which are in base64url.
    pub fn parse(protected: &str, payload: &str, signature: &str) -> Result<Self, Problem> {
        let object = |name: &str, text: &str| {
            jws::decode_object(text).ok_or_else(|| {
                MALFORMED.because(format!("{name}: must be a JSON object in base64url"))
            })
        };

        let header = object("protected", protected)?;
        if !header["crit"].is_null() {
            return Err(MALFORMED.because("critical header extensions (crit) are not supported"));
        }

        Ok(Self {
            header,
            payload: match payload {
                "" => Value::Null,
                text => object("payload", text)?,
            },
            signed_text: [protected, ".", payload].concat(),
            signature: jws::decode(signature)
                .ok_or_else(|| MALFORMED.because("signature: must be in base64url"))?,
        })
    }

    /// Parses a message that is a JSON object.
    pub fn from_json(object: &Value) -> Result<Self, Problem> {
        let part = |name: &str| object[name].as_str().unwrap_or_default();
        Self::parse(part("protected"), part("payload"), part("signature"))
    }

    /// Returns a string of the header, or an empty one.
    pub fn header(&self, name: &str) -> &str {
        self.header[name].as_str().unwrap_or_default()
    }

    /// Returns the key in the header, or `None` if the header names an account instead.
    pub fn key(&self) -> Result<Option<WebKey>, Problem> {
        match (&self.header["jwk"], self.header("kid")) {
            (jwk @ Value::Object(_), "") => WebKey::parse(jwk).map(Some),
            (Value::Null, id) if !id.is_empty() => Ok(None),
            _ => Err(MALFORMED.because("the header must have exactly one of jwk and kid")),
        }
    }

    pub fn algorithm(&self) -> Result<&'static dyn VerificationAlgorithm, Problem> {
        let found = jws::algorithm(&self.header).map(|(_, algorithm)| algorithm);
        found.ok_or_else(|| BAD_SIGNATURE_ALGORITHM.because("the algorithm (alg) is not supported"))
    }

    pub fn is_signed_by(&self, key: &PublicKey) -> bool {
        self.algorithm()
            .is_ok_and(|algorithm| key.verifies(algorithm, &self.signed_text, &self.signature))
    }

    /// Returns whether the signature is an HMAC with this key.
    pub fn has_mac_of(&self, key: &[u8]) -> bool {
        let algorithm = match self.header("alg") {
            "HS256" => hmac::HMAC_SHA256,
            "HS384" => hmac::HMAC_SHA384,
            "HS512" => hmac::HMAC_SHA512,
            _ => return false,
        };
        let key = hmac::Key::new(algorithm, key);
        hmac::verify(&key, self.signed_text.as_bytes(), &self.signature).is_ok()
    }
}
