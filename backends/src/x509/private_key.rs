//! Private keys: generation, import, export and signing.

use std::num::NonZero;

use aws_lc_rs::{
    encoding::{AsDer, Pkcs8V1Der, PublicKeyX509Der},
    rand::SystemRandom,
    rsa,
    signature::{self as lc, EcdsaKeyPair, EcdsaSigningAlgorithm, Ed25519KeyPair, KeyPair as _},
};
use der::oid::db::rfc5912;
use prost::Message;
use tenure_core::{cache::PrivateKeyCache, request_error::RequestError};
use zeroize::Zeroizing;

use super::{
    MALFORMED,
    asn1::{self, OCTET_STRING, constructed, element},
    public_key::{Algorithm, Hash, KeyKind, PublicKey},
};
use crate::{
    external_call::{Computation, KeyComputation},
    request::Request,
    secret_bytes::SecretBytes,
};

const GENERATE: Computation = Computation {
    name: "pki: generate a key",
    run: generate,
};
/// Like [`GENERATE`], but the node may have run it in advance. See [`key_pool_capacity`].
const GENERATE_LEAF: Computation = Computation {
    name: "pki: generate a leaf key",
    run: generate,
};
const SIGN: KeyComputation = KeyComputation {
    name: "pki: sign",
    run: sign,
};
/// The kinds of key that can be generated.
pub(crate) const GENERATED_KINDS: [KeyKind; 8] = [
    KeyKind::Rsa(2048),
    KeyKind::Rsa(3072),
    KeyKind::Rsa(4096),
    KeyKind::Rsa(8192),
    KeyKind::P256,
    KeyKind::P384,
    KeyKind::P521,
    KeyKind::Ed25519,
];

/// A private key with its public key.
#[derive(Clone, prost::Message)]
#[prost(skip_debug)]
pub(crate) struct KeyPair {
    /// The private key, in PKCS #8.
    #[prost(message, required, tag = "1")]
    pub private: SecretBytes,
    /// The encoded SubjectPublicKeyInfo.
    #[prost(bytes = "vec", tag = "2")]
    pub public: Vec<u8>,
}

#[derive(Clone, prost::Message)]
#[prost(skip_debug)]
struct SignInput {
    #[prost(message, required, tag = "1")]
    key: KeyPair,
    #[prost(string, tag = "2")]
    algorithm: String,
    #[prost(bytes = "vec", tag = "3")]
    message: Vec<u8>,
}

fn curve(kind: KeyKind) -> Option<&'static EcdsaSigningAlgorithm> {
    match kind {
        KeyKind::P256 => Some(&lc::ECDSA_P256_SHA256_ASN1_SIGNING),
        KeyKind::P384 => Some(&lc::ECDSA_P384_SHA384_ASN1_SIGNING),
        KeyKind::P521 => Some(&lc::ECDSA_P521_SHA512_ASN1_SIGNING),
        KeyKind::Rsa(_) | KeyKind::Ed25519 => None,
    }
}

impl KeyPair {
    /// Generates a key. The result is the same each time the request is planned.
    pub fn generate(request: &Request<'_>, kind: KeyKind) -> Result<Self, RequestError> {
        if kind.is_slow() {
            return Self::generate_off_thread(request, kind);
        }
        let generated = request.remember(kind.name(), || generate(&generation_input(kind)));
        Self::decode(generated.ok_or(MALFORMED)?.as_slice()).map_err(|_| MALFORMED)
    }

    /// Like [`Self::generate`], but an RSA key may come from the node's key pool. Use it only for a
    /// key that is returned to a client: CA keys and transit keys must not come from the key pool.
    pub fn generate_leaf(request: &Request<'_>, kind: KeyKind) -> Result<Self, RequestError> {
        if !matches!(kind, KeyKind::Rsa(_)) {
            return Self::generate(request, kind);
        }

        Self::decode(request.compute(GENERATE_LEAF, generation_input(kind))?).map_err(|_| MALFORMED)
    }

    /// Like [`Self::generate`], but always in the compute pool, so that a rehearsal skips it.
    pub fn generate_off_thread(request: &Request<'_>, kind: KeyKind) -> Result<Self, RequestError> {
        Self::decode(request.compute(GENERATE, generation_input(kind))?).map_err(|_| MALFORMED)
    }

    /// Generates a key on the calling thread, for use inside a computation.
    pub fn generate_now(kind: KeyKind) -> Option<Self> {
        Self::decode(generate(&generation_input(kind))?.as_slice()).ok()
    }

    /// Parses and validates a key in PKCS #1, SEC 1 or PKCS #8. This is slow for RSA.
    pub fn parse(der: &[u8]) -> Option<Self> {
        if let Ok(pair) = rsa::KeyPair::from_pkcs8(der).or_else(|_| rsa::KeyPair::from_der(der)) {
            return Self::from_rsa(&pair);
        }
        if let Ok(pair) = Ed25519KeyPair::from_pkcs8_maybe_unchecked(der) {
            return Self::from_ed25519(&pair);
        }
        let mut curves = GENERATED_KINDS.into_iter().filter_map(curve);
        let pair = curves.find_map(|curve| EcdsaKeyPair::from_private_key_der(curve, der).ok())?;
        Self::from_ecdsa(&pair)
    }

    fn new(private: &[u8], public: &PublicKeyX509Der<'_>) -> Self {
        Self {
            private: SecretBytes::new(private.to_vec()),
            public: public.as_ref().to_vec(),
        }
    }

    fn from_rsa(pair: &rsa::KeyPair) -> Option<Self> {
        let private: Pkcs8V1Der<'_> = pair.as_der().ok()?;
        Some(Self::new(
            private.as_ref(),
            &pair.public_key().as_der().ok()?,
        ))
    }

    fn from_ecdsa(pair: &EcdsaKeyPair) -> Option<Self> {
        let private = pair.to_pkcs8v1().ok()?;
        let public = pair.public_key().as_ref();
        // Encoded here, because the library would parse and validate the point again.
        let algorithm = asn1::parse_sequence(private.as_ref())?.get(1)?.der;
        Some(Self {
            private: SecretBytes::new(private.as_ref().to_vec()),
            public: asn1::sequence(&[algorithm, &asn1::bit_string(public)]),
        })
    }

    fn from_ed25519(pair: &Ed25519KeyPair) -> Option<Self> {
        let private = pair.to_pkcs8v1().ok()?;
        Some(Self::new(
            private.as_ref(),
            &pair.public_key().as_der().ok()?,
        ))
    }

    pub fn public_key(&self) -> Result<PublicKey<'_>, RequestError> {
        PublicKey::parse(&self.public).ok_or(MALFORMED)
    }

    /// Returns the PEM label and encoding of the key in its traditional format: PKCS #1 for RSA,
    /// SEC 1 for EC and PKCS #8 for Ed25519.
    pub fn traditional(&self) -> Option<(&'static str, Zeroizing<Vec<u8>>)> {
        let pkcs8 = self.private.expose();
        let [_, algorithm, key, ..] = asn1::parse_sequence(pkcs8)?[..] else {
            return None;
        };
        let key = key.content_of(OCTET_STRING)?;
        let algorithm = asn1::parse_sequence(algorithm.der)?;

        let (label, der) = match algorithm.first()?.oid()? {
            rfc5912::RSA_ENCRYPTION => ("RSA PRIVATE KEY", key.to_vec()),
            rfc5912::ID_EC_PUBLIC_KEY => {
                // Outside PKCS #8, the key has to name its curve itself.
                let [version, number, ..] = asn1::parse_sequence(key)?[..] else {
                    return None;
                };
                let curve = element(constructed(0), &[algorithm.get(1)?.der]);
                let point = asn1::parse_sequence(&self.public)?.get(1)?.der;
                let point = element(constructed(1), &[point]);
                let der = asn1::sequence(&[version.der, number.der, &curve, &point]);
                ("EC PRIVATE KEY", der)
            }
            _ => ("PRIVATE KEY", pkcs8.to_vec()),
        };

        Some((label, Zeroizing::new(der)))
    }

    /// Signs on the calling thread. Returns `None` if the algorithm does not fit the key.
    pub fn sign_now(
        &self,
        keys: &PrivateKeyCache,
        algorithm: Algorithm,
        message: &[u8],
    ) -> Option<Vec<u8>> {
        let key = self.private.expose();
        let random = SystemRandom::new();
        let padding = match algorithm {
            Algorithm::RsaPkcs1(Hash::Sha256) => &lc::RSA_PKCS1_SHA256,
            Algorithm::RsaPkcs1(Hash::Sha384) => &lc::RSA_PKCS1_SHA384,
            Algorithm::RsaPkcs1(Hash::Sha512) => &lc::RSA_PKCS1_SHA512,
            Algorithm::RsaPss(Hash::Sha256) => &lc::RSA_PSS_SHA256,
            Algorithm::RsaPss(Hash::Sha384) => &lc::RSA_PSS_SHA384,
            Algorithm::RsaPss(Hash::Sha512) => &lc::RSA_PSS_SHA512,
            Algorithm::Ecdsa(hash) => {
                let curve = curve(match hash {
                    Hash::Sha256 => KeyKind::P256,
                    Hash::Sha384 => KeyKind::P384,
                    Hash::Sha512 => KeyKind::P521,
                })?;
                let pair = keys.parsed(algorithm.name(), key, |key| {
                    EcdsaKeyPair::from_pkcs8(curve, key)
                })?;
                return Some(pair.sign(&random, message).ok()?.as_ref().to_vec());
            }
            Algorithm::Ed25519 => {
                let pair = keys.parsed("pkcs8", key, Ed25519KeyPair::from_pkcs8_maybe_unchecked)?;
                return Some(pair.try_sign(message).ok()?.as_ref().to_vec());
            }
        };

        let pair = keys.parsed("pkcs8", key, rsa::KeyPair::from_pkcs8)?;
        let mut signature = vec![0; pair.public_modulus_len()];
        pair.sign(padding, &random, message, &mut signature).ok()?;
        Some(signature)
    }

    /// Signs a message, in the compute pool if the key is slow. The message must therefore be the
    /// same each time the request is planned: see [`Request::remember`].
    pub fn sign(
        &self,
        request: &Request<'_>,
        algorithm: Algorithm,
        message: &[u8],
    ) -> Result<Vec<u8>, RequestError> {
        if !self.public_key()?.kind.is_slow() {
            return self
                .sign_now(&request.context.cache.private_keys, algorithm, message)
                .ok_or(MALFORMED);
        }
        let input = SignInput {
            key: self.clone(),
            algorithm: algorithm.name().to_owned(),
            message: message.to_vec(),
        };
        let outputs = request.compute_parts(SIGN, vec![Zeroizing::new(input.encode_to_vec())])?;
        Ok(outputs.concat())
    }

    /// Signs the body of a certificate, CSR or CRL, and returns the whole structure. See
    /// [`Self::sign`].
    pub fn sign_structure(
        &self,
        request: &Request<'_>,
        algorithm: Algorithm,
        body: &[u8],
    ) -> Result<Vec<u8>, RequestError> {
        let signature = asn1::bit_string(&self.sign(request, algorithm, body)?);
        Ok(asn1::sequence(&[body, &algorithm.identifier(), &signature]))
    }
}

/// Returns the input of [`generate`].
fn generation_input(kind: KeyKind) -> Zeroizing<Vec<u8>> {
    let index = GENERATED_KINDS.iter().position(|known| *known == kind);
    Vec::from_iter(index.and_then(|index| u8::try_from(index).ok())).into()
}

/// Reverses [`generation_input`].
fn generated_kind(input: &[u8]) -> Option<KeyKind> {
    GENERATED_KINDS.get(usize::from(*input.first()?)).copied()
}

/// Returns how many outputs of a computation a node may generate in advance, or `None` if it must
/// run for each request. Larger keys get fewer slots, because they take much longer to generate.
pub fn key_pool_capacity(computation: Computation, input: &[u8]) -> Option<NonZero<usize>> {
    if computation != GENERATE_LEAF {
        return None;
    }

    NonZero::new(match generated_kind(input)? {
        KeyKind::Rsa(2048) => 32,
        KeyKind::Rsa(3072) => 16,
        KeyKind::Rsa(4096) => 8,
        KeyKind::Rsa(8192) => 2,
        _ => 0,
    })
}

/// Generates the kind of key that has the given index in [`GENERATED_KINDS`].
fn generate(index: &[u8]) -> Option<Zeroizing<Vec<u8>>> {
    let pair = match generated_kind(index)? {
        KeyKind::Rsa(bits) => {
            let size = match bits {
                2048 => rsa::KeySize::Rsa2048,
                3072 => rsa::KeySize::Rsa3072,
                4096 => rsa::KeySize::Rsa4096,
                _ => rsa::KeySize::Rsa8192,
            };
            KeyPair::from_rsa(&rsa::KeyPair::generate(size).ok()?)
        }
        KeyKind::Ed25519 => KeyPair::from_ed25519(&Ed25519KeyPair::generate().ok()?),
        kind => KeyPair::from_ecdsa(&EcdsaKeyPair::generate(curve(kind)?).ok()?),
    };
    Some(Zeroizing::new(pair?.encode_to_vec()))
}

fn sign(input: &[u8], keys: &PrivateKeyCache) -> Option<Zeroizing<Vec<u8>>> {
    let input = SignInput::decode(input).ok()?;
    let algorithm = Algorithm::from_name(&input.algorithm)?;
    let signature = input.key.sign_now(keys, algorithm, &input.message)?;
    Some(Zeroizing::new(signature))
}
