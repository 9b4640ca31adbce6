//! Creates and verifies signatures according to a [`Scheme`]. All key types except Ed25519 sign a
//! digest of the input.

use std::sync::LazyLock;

use aws_lc_rs::{
    digest::{self, Digest},
    rsa,
    signature::{
        ED25519, EcdsaKeyPair, Ed25519KeyPair, KeyPair, RSA_PKCS1_2048_8192_SHA256,
        RSA_PKCS1_2048_8192_SHA384, RSA_PKCS1_2048_8192_SHA512, RSA_PKCS1_SHA256, RSA_PKCS1_SHA384,
        RSA_PKCS1_SHA512, RSA_PSS_2048_8192_SHA256, RSA_PSS_2048_8192_SHA384,
        RSA_PSS_2048_8192_SHA512, RSA_PSS_SHA256, RSA_PSS_SHA384, RSA_PSS_SHA512, RsaParameters,
        RsaPssSaltLength, RsaSignatureEncoding, UnparsedPublicKey,
    },
};
use tenure_core::cache::PrivateKeyCache;

use super::{
    cipher::derive,
    hash::Hash,
    job::{Job, Scheme},
    key_type::{Curve, KeyType},
    material::SecretBytes,
    rsa_fallback,
};

/// The size of an Ed25519 seed.
const SEED_BYTES: usize = 32;

/// Returns the bytes to sign: the input or its digest.
fn message(job: &Job) -> SecretBytes {
    if job.key_type() == KeyType::Ed25519 || job.scheme.prehashed {
        job.input.clone()
    } else {
        SecretBytes::new(job.scheme.hash().digest(job.input.expose()))
    }
}

fn ed25519_key_pair(job: &Job) -> Option<Ed25519KeyPair> {
    if job.context.is_empty() {
        Ed25519KeyPair::from_seed_unchecked(job.key.expose().get(..SEED_BYTES)?).ok()
    } else {
        Ed25519KeyPair::from_seed_unchecked(derive(job, SEED_BYTES)?.expose()).ok()
    }
}

/// Returns the public key that an Ed25519 key derives for this context.
pub(super) fn derived_public_key(private: &SecretBytes, context: &[u8]) -> Option<Vec<u8>> {
    let job = Job {
        key: private.clone(),
        context: context.to_vec(),
        ..Job::default()
    };
    Some(ed25519_key_pair(&job)?.public_key().as_ref().to_vec())
}

/// Signs the job's input. Returns `None` if the key type does not support the digest. For a derived
/// key, also sets `public_key`.
pub(super) fn sign(
    job: &Job,
    keys: &PrivateKeyCache,
    public_key: &mut Vec<u8>,
) -> Option<SecretBytes> {
    let key = job.key.expose();
    let message = message(job);
    let scheme = &job.scheme;
    let input = message.expose();

    let signature = match (job.key_type().curve(), job.key_type().rsa()) {
        (Some(curve), _) => {
            let (encoding, algorithm) = if scheme.jws_encoding {
                ("fixed", curve.sign_fixed)
            } else {
                ("asn1", curve.sign_asn1)
            };
            let key = keys.parsed(encoding, key, |key| {
                EcdsaKeyPair::from_pkcs8(algorithm, key)
            })?;
            let signature = key.sign_digest(&fit_digest_to_curve(input, curve)?).ok()?;
            signature.as_ref().to_vec()
        }
        (_, Some(_)) => {
            let key = keys.parsed("pkcs8", key, rsa::KeyPair::from_pkcs8)?;
            let (encoding, algorithm) = rsa_signing_encoding(scheme)?;
            let digest = Digest::import_less_safe(input, algorithm).ok()?;
            let mut signature = vec![0; key.public_modulus_len()];
            key.sign_digest(encoding, &digest, &mut signature).ok()?;
            signature
        }
        _ => {
            let key = ed25519_key_pair(job)?;
            if !job.context.is_empty() {
                *public_key = key.public_key().as_ref().to_vec();
            }
            key.sign(input).as_ref().to_vec()
        }
    };

    Some(SecretBytes::new(signature))
}

/// Verifies the job's signature. Returns `None` if the key type does not support the digest.
pub(super) fn verify(job: &Job) -> Option<bool> {
    let key = job.key.expose();
    let message = message(job);
    let scheme = &job.scheme;
    let input = message.expose();
    let signature = job.signature.as_slice();

    Some(match (job.key_type().curve(), job.key_type().rsa()) {
        (Some(curve), _) => {
            let algorithm = if scheme.jws_encoding {
                curve.verify_fixed
            } else {
                curve.verify_asn1
            };
            let key = UnparsedPublicKey::new(algorithm, key);
            key.verify_digest(&fit_digest_to_curve(input, curve)?, signature)
                .is_ok()
        }
        (_, Some(_)) => {
            let fallback = || rsa_fallback::verify(key, scheme, input, signature);
            let parameters = rsa_verification_parameters(scheme);
            let Some((parameters, algorithm)) = parameters else {
                return Some(fallback());
            };
            let Ok(digest) = Digest::import_less_safe(input, algorithm) else {
                return Some(false);
            };

            // A signature does not state its salt length, so try the usual ones first.
            let is_valid = parameters.iter().any(|parameters| {
                let key = UnparsedPublicKey::new(*parameters, key);
                key.verify_digest(&digest, signature).is_ok()
            });
            is_valid || !scheme.pkcs1 && fallback()
        }
        _ => {
            let key = if job.context.is_empty() {
                key.to_vec()
            } else {
                ed25519_key_pair(job)?.public_key().as_ref().to_vec()
            };
            let key = UnparsedPublicKey::new(&ED25519, key);
            key.verify(input, signature).is_ok()
        }
    })
}

/// Converts a digest to the integer that ECDSA signs, by keeping its leftmost bits up to the
/// curve's size. This lets a curve accept any hash algorithm.
fn fit_digest_to_curve(digest: &[u8], curve: &Curve) -> Option<Digest> {
    let length = curve.digest.output_len();
    // Anyone can forge a signature for the integer 0.
    if digest.is_empty() {
        return None;
    }
    // P-521 is wider than any digest that the library accepts, so a longer input cannot be
    // truncated correctly.
    if digest.len() > length && curve.bytes > length {
        return None;
    }
    let digest = digest.get(..length).unwrap_or(digest);
    let mut bytes = vec![0; length.saturating_sub(digest.len())];
    bytes.extend_from_slice(digest);
    Digest::import_less_safe(&bytes, curve.digest).ok()
}

/// Returns the digests that the library supports for RSA.
fn rsa_digest(hash: Hash) -> Option<&'static digest::Algorithm> {
    match hash {
        Hash::Sha256 => Some(&digest::SHA256),
        Hash::Sha384 => Some(&digest::SHA384),
        Hash::Sha512 => Some(&digest::SHA512),
        _ => None,
    }
}

type Encoding = (&'static RsaSignatureEncoding, &'static digest::Algorithm);

/// The size of the largest RSA modulus, which no salt can reach.
const MODULUS_BYTES_MAX: u16 = 512;

/// The PSS encodings for SHA-256, SHA-384 and SHA-512, indexed by salt length. The library accepts
/// only a `'static` encoding.
static PSS_BY_SALT_BYTES: LazyLock<Vec<[RsaSignatureEncoding; 3]>> = LazyLock::new(|| {
    let encodings = |bytes| {
        [RSA_PSS_SHA256, RSA_PSS_SHA384, RSA_PSS_SHA512]
            .map(|encoding| encoding.with_pss_salt_length(RsaPssSaltLength::Custom(bytes)))
    };
    (0..MODULUS_BYTES_MAX).map(encodings).collect()
});

fn rsa_signing_encoding(scheme: &Scheme) -> Option<Encoding> {
    const MAX: RsaPssSaltLength = RsaPssSaltLength::Max;

    let hash = scheme.hash();
    let encoding = match (hash, scheme.pkcs1, scheme.short_salt) {
        (Hash::Sha256, true, _) => &RSA_PKCS1_SHA256,
        (Hash::Sha384, true, _) => &RSA_PKCS1_SHA384,
        (Hash::Sha512, true, _) => &RSA_PKCS1_SHA512,
        _ if scheme.salt_bytes > 0 => {
            let [sha256, sha384, sha512] = PSS_BY_SALT_BYTES.get(scheme.salt_bytes as usize)?;
            match hash {
                Hash::Sha256 => sha256,
                Hash::Sha384 => sha384,
                Hash::Sha512 => sha512,
                _ => return None,
            }
        }
        (Hash::Sha256, _, true) => &RSA_PSS_SHA256,
        (Hash::Sha384, _, true) => &RSA_PSS_SHA384,
        (Hash::Sha512, _, true) => &RSA_PSS_SHA512,
        (Hash::Sha256, ..) => &const { RSA_PSS_SHA256.with_pss_salt_length(MAX) },
        (Hash::Sha384, ..) => &const { RSA_PSS_SHA384.with_pss_salt_length(MAX) },
        (Hash::Sha512, ..) => &const { RSA_PSS_SHA512.with_pss_salt_length(MAX) },
        _ => return None,
    };

    Some((encoding, rsa_digest(hash)?))
}

type Parameters = (
    &'static [&'static RsaParameters],
    &'static digest::Algorithm,
);

fn rsa_verification_parameters(scheme: &Scheme) -> Option<Parameters> {
    const MAX: RsaPssSaltLength = RsaPssSaltLength::Max;

    let hash = scheme.hash();
    let parameters: &[&RsaParameters] = match (hash, scheme.pkcs1) {
        (_, false) if scheme.salt_bytes > 0 => return None,
        (Hash::Sha256, true) => &[&RSA_PKCS1_2048_8192_SHA256],
        (Hash::Sha384, true) => &[&RSA_PKCS1_2048_8192_SHA384],
        (Hash::Sha512, true) => &[&RSA_PKCS1_2048_8192_SHA512],
        (Hash::Sha256, false) => &[
            &RSA_PSS_2048_8192_SHA256,
            &const { RSA_PSS_2048_8192_SHA256.with_pss_salt_length(MAX) },
        ],
        (Hash::Sha384, false) => &[
            &RSA_PSS_2048_8192_SHA384,
            &const { RSA_PSS_2048_8192_SHA384.with_pss_salt_length(MAX) },
        ],
        (Hash::Sha512, false) => &[
            &RSA_PSS_2048_8192_SHA512,
            &const { RSA_PSS_2048_8192_SHA512.with_pss_salt_length(MAX) },
        ],
        _ => return None,
    };

    Some((parameters, rsa_digest(hash)?))
}
