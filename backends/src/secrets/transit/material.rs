//! Key material and its generation.

use aws_lc_rs::{
    encoding::{AsBigEndian, AsDer, Curve25519SeedBin, Pkcs8V1Der, PublicKeyX509Der},
    rand, rsa,
    signature::{EcdsaKeyPair, Ed25519KeyPair, KeyPair},
};
use prost::Message;
use tenure_core::{
    request_error::RequestError,
    state::{BackendRows, ReadError, Table},
};
use zeroize::Zeroizing;

use super::{key::Key, key_type::KeyType};
pub(super) use crate::secret_bytes::SecretBytes;
use crate::{external_call::Computation, request::Request};

const GENERATE: Computation = Computation {
    name: "transit: make a key",
    run: generate,
};
/// The size of the HMAC key that every key type has.
const HMAC_KEY_BYTES: usize = 32;

/// The key material of one version.
#[derive(Clone, prost::Message)]
#[prost(skip_debug)]
pub(super) struct Material {
    /// PKCS#8 for ECDSA and RSA, the seed and public key for Ed25519, and the raw key for other
    /// types.
    #[prost(message, required, tag = "1")]
    pub private: SecretBytes,
    /// The HMAC key.
    #[prost(message, required, tag = "2")]
    pub hmac: SecretBytes,
    /// SubjectPublicKeyInfo for ECDSA and RSA, and the 32 raw bytes for Ed25519.
    #[prost(bytes = "vec", tag = "3")]
    pub public: Vec<u8>,
}

/// Describes the key to generate.
#[derive(Clone, prost::Message)]
struct KeySpec {
    #[prost(enumeration = "KeyType", tag = "1")]
    key_type: i32,
    /// The key size, for the type `hmac`.
    #[prost(uint32, tag = "2")]
    key_bytes: u32,
    /// The key's name. It keeps the external calls distinct when one request generates several
    /// keys.
    #[prost(string, tag = "3")]
    name: String,
}

impl Material {
    /// Generates material for the named key. The result is the same each time the request is
    /// planned, so external calls that use it are not repeated.
    pub fn new(request: &Request<'_>, name: &str, key: &Key) -> Result<Self, RequestError> {
        let spec = KeySpec {
            key_type: key.key_type,
            key_bytes: key.key_bytes,
            name: name.to_owned(),
        };
        let generated = request.compute(GENERATE, Zeroizing::new(spec.encode_to_vec()))?;
        let malformed = ReadError::Malformed {
            table: BackendRows::NAME,
        };
        Ok(Self::decode(generated).map_err(|_| malformed)?)
    }

    /// Creates material from a private key in its stored form. Returns `None` if the key is invalid
    /// for the type.
    pub fn from_private(
        key_type: KeyType,
        private: SecretBytes,
        hmac: SecretBytes,
    ) -> Option<Self> {
        let public = derive_public_key(key_type, private.expose())?;
        Some(Self {
            private,
            hmac,
            public,
        })
    }

    /// Like [`Self::from_private`], with a random HMAC key. A key of type `hmac` is its own.
    pub fn with_new_hmac_key(key_type: KeyType, private: SecretBytes) -> Option<Self> {
        let hmac = match key_type {
            KeyType::Hmac => private.clone(),
            _ => random(HMAC_KEY_BYTES)?,
        };
        Self::from_private(key_type, private, hmac)
    }
}

fn generate(spec: &[u8]) -> Option<Zeroizing<Vec<u8>>> {
    let spec = KeySpec::decode(spec).ok()?;
    let key_type = KeyType::try_from(spec.key_type).ok()?;

    let private = match key_type {
        KeyType::Hmac => random(usize::try_from(spec.key_bytes).ok()?)?,
        KeyType::Ed25519 => ed25519_private_key(&Ed25519KeyPair::generate().ok()?)?,
        _ => match (key_type.aead(), key_type.curve(), key_type.rsa()) {
            (Some(aead), ..) => random(aead.key_len())?,
            (_, Some(curve), _) => {
                let pair = EcdsaKeyPair::generate(curve.sign_asn1).ok()?;
                SecretBytes::new(pair.to_pkcs8v1().ok()?.as_ref().to_vec())
            }
            (.., size) => {
                let pair = rsa::KeyPair::generate(size?).ok()?;
                let der: Pkcs8V1Der<'_> = pair.as_der().ok()?;
                SecretBytes::new(der.as_ref().to_vec())
            }
        },
    };

    let material = Material::with_new_hmac_key(key_type, private)?;
    Some(Zeroizing::new(material.encode_to_vec()))
}

/// Returns the stored form of an Ed25519 key.
pub(super) fn ed25519_private_key(pair: &Ed25519KeyPair) -> Option<SecretBytes> {
    let seed: Curve25519SeedBin<'_> = pair.seed().ok()?.as_be_bytes().ok()?;
    Some(SecretBytes::new(
        [seed.as_ref(), pair.public_key().as_ref()].concat(),
    ))
}

/// Returns `count` random bytes.
pub(super) fn random(count: usize) -> Option<SecretBytes> {
    let mut bytes = vec![0; count];
    rand::fill(&mut bytes).ok()?;
    Some(SecretBytes::new(bytes))
}

/// Returns the public key for a private key, or `None` if the key is invalid for the type.
fn derive_public_key(key_type: KeyType, private: &[u8]) -> Option<Vec<u8>> {
    if key_type == KeyType::Ed25519 {
        let (seed, public) = private.split_at_checked(32)?;
        let pair = Ed25519KeyPair::from_seed_and_public_key(seed, public).ok()?;
        return Some(pair.public_key().as_ref().to_vec());
    }

    let der: PublicKeyX509Der<'_> = match (key_type.aead(), key_type.curve(), key_type.rsa()) {
        (None, Some(curve), None) => {
            let pair = EcdsaKeyPair::from_pkcs8(curve.sign_asn1, private).ok()?;
            pair.public_key().as_der().ok()?
        }
        (None, None, Some(size)) => {
            let pair = rsa::KeyPair::from_pkcs8(private).ok()?;
            if pair.public_modulus_len() != size.len() {
                return None;
            }
            pair.public_key().as_der().ok()?
        }
        (Some(aead), ..) => return (private.len() == aead.key_len()).then(Vec::new),
        _ => return Some(Vec::new()),
    };

    Some(der.as_ref().to_vec())
}
