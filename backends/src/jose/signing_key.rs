//! A key that signs JWTs: its generation, its JSON Web Key and its signatures.

use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use prost::Message;
use serde_json::{Value, json};
use tenure_core::{request_error::RequestError, token::ErrorKind, types::RecordId};
use zeroize::Zeroizing;

use crate::{
    external_call::Computation,
    request::Request,
    x509::{
        asn1::{self, INTEGER},
        private_key::KeyPair,
        public_key::{Algorithm, Hash, KeyKind},
    },
};

/// The names of the signature algorithms (RFC 7518 and RFC 8037).
pub(crate) const ALGORITHMS: &[&str] = &[
    "RS256", "RS384", "RS512", "ES256", "ES384", "ES512", "EdDSA",
];

const GENERATE: Computation = Computation {
    name: "identity: generate signing keys",
    run: generate,
};

pub(crate) const MALFORMED: RequestError = RequestError::new(
    ErrorKind::Storage,
    "STORAGE",
    "failed to decode a stored signing key",
);

/// A key pair with its ID and algorithm.
#[derive(Clone, prost::Message)]
#[prost(skip_debug)]
pub(crate) struct SigningKey {
    #[prost(string, tag = "1")]
    id: String,
    #[prost(string, tag = "2")]
    pub algorithm: String,
    #[prost(message, required, tag = "3")]
    pub pair: KeyPair,
}

/// The output of [`GENERATE`].
#[derive(prost::Message)]
#[prost(skip_debug)]
struct Generated {
    #[prost(message, repeated, tag = "1")]
    pairs: Vec<KeyPair>,
}

fn parameters(algorithm: &str) -> Option<(KeyKind, Algorithm)> {
    let rsa = |hash| (KeyKind::Rsa(2048), Algorithm::RsaPkcs1(hash));
    Some(match algorithm {
        "RS256" => rsa(Hash::Sha256),
        "RS384" => rsa(Hash::Sha384),
        "RS512" => rsa(Hash::Sha512),
        "ES256" => (KeyKind::P256, Algorithm::Ecdsa(Hash::Sha256)),
        "ES384" => (KeyKind::P384, Algorithm::Ecdsa(Hash::Sha384)),
        "ES512" => (KeyKind::P521, Algorithm::Ecdsa(Hash::Sha512)),
        "EdDSA" => (KeyKind::Ed25519, Algorithm::Ed25519),
        _ => return None,
    })
}

/// Generates key pairs. The input is their number in one byte, and the algorithm's name.
fn generate(input: &[u8]) -> Option<Zeroizing<Vec<u8>>> {
    let (count, algorithm) = input.split_first()?;
    let (kind, _) = parameters(std::str::from_utf8(algorithm).ok()?)?;
    let pairs = (0..*count)
        .map(|_| KeyPair::generate_now(kind))
        .collect::<Option<_>>()?;
    Some(Zeroizing::new(Generated { pairs }.encode_to_vec()))
}

fn encode(bytes: impl AsRef<[u8]>) -> String {
    URL_SAFE_NO_PAD.encode(bytes)
}

/// Returns the two integers of an RSA public key or an ECDSA signature, without leading zeros.
fn integer_pair(der: &[u8]) -> Option<[&[u8]; 2]> {
    let [first, second] = asn1::parse_sequence(der)?[..] else {
        return None;
    };
    Some([first.content_of(INTEGER)?, second.content_of(INTEGER)?].map(asn1::without_leading_zeros))
}

/// Converts an ECDSA signature from DER to the fixed width that JWS requires.
fn fixed_width(der: &[u8], kind: KeyKind) -> Option<Vec<u8>> {
    let mut signature = Vec::new();
    for number in integer_pair(der)? {
        let padding = kind.bits().div_ceil(8).checked_sub(number.len())?;
        signature.extend(std::iter::repeat_n(0, padding));
        signature.extend_from_slice(number);
    }
    Some(signature)
}

impl SigningKey {
    /// Generates keys in the compute pool. A request must call this only once, because an equal
    /// computation returns the same keys. In a rehearsal, it returns none.
    pub fn generate(
        request: &mut Request<'_>,
        algorithm: &str,
        count: u8,
    ) -> Result<Vec<Self>, RequestError> {
        let input = [[count].as_slice(), algorithm.as_bytes()].concat();
        let pairs = Generated::decode(request.compute(GENERATE, input.into())?)
            .map_err(|_| MALFORMED)?
            .pairs
            .into_iter();
        Ok(pairs
            .map(|pair| Self::new(request, algorithm, pair))
            .collect())
    }

    /// Gives a key pair a new ID.
    pub fn new(request: &mut Request<'_>, algorithm: &str, pair: KeyPair) -> Self {
        Self {
            id: RecordId::issue(request.random).to_string(),
            algorithm: algorithm.to_owned(),
            pair,
        }
    }

    /// Returns the public key as a JSON Web Key.
    pub fn jwk(&self) -> Result<Value, RequestError> {
        let key = self.pair.public_key()?;
        let mut jwk = match key.kind {
            KeyKind::Rsa(_) => {
                let [modulus, exponent] = integer_pair(key.bytes).ok_or(MALFORMED)?;
                json!({"kty": "RSA", "n": encode(modulus), "e": encode(exponent)})
            }
            KeyKind::Ed25519 => json!({"kty": "OKP", "crv": "Ed25519", "x": encode(key.bytes)}),
            curve => {
                // The first byte marks an uncompressed point.
                let (_, point) = key.bytes.split_first().ok_or(MALFORMED)?;
                let (x, y) = point.split_at(point.len() / 2);
                let name = format!("P-{}", curve.bits());
                json!({"kty": "EC", "crv": name, "x": encode(x), "y": encode(y)})
            }
        };

        jwk["use"] = json!("sig");
        jwk["kid"] = json!(self.id);
        jwk["alg"] = json!(self.algorithm);
        Ok(jwk)
    }

    /// Returns a JWT with these claims, which must be the same each time the request is planned.
    /// `media_type` is its `typ` header.
    pub fn sign(
        &self,
        request: &Request<'_>,
        media_type: Option<&str>,
        claims: &str,
    ) -> Result<String, RequestError> {
        let (kind, algorithm) = parameters(&self.algorithm).ok_or(MALFORMED)?;
        let mut header = json!({"alg": self.algorithm, "kid": self.id});
        if let Some(media_type) = media_type {
            header["typ"] = json!(media_type);
        }
        let message = format!("{}.{}", encode(header.to_string()), encode(claims));
        let mut signature = self.pair.sign(request, algorithm, message.as_bytes())?;
        if matches!(algorithm, Algorithm::Ecdsa(_)) {
            signature = fixed_width(&signature, kind).ok_or(MALFORMED)?;
        }
        Ok(format!("{message}.{}", encode(signature)))
    }
}
