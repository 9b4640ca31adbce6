//! Hash algorithms and their API names.

use aws_lc_rs::{digest, hmac as aws_hmac};
use hmac::{Mac, SimpleHmac, digest::KeyInit};
use sha3::{Digest, Sha3_224, Sha3_256, Sha3_384, Sha3_512};
use tenure_core::request_error::RequestError;

use crate::{fields::Field, request::Request};

/// A hash algorithm. The numbers appear only in external calls and are never stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub(super) enum Hash {
    Sha256 = 0,
    Sha1 = 1,
    Sha224 = 2,
    Sha384 = 3,
    Sha512 = 4,
    Sha3With256 = 5,
    Sha3With384 = 6,
    Sha3With512 = 7,
    Sha3With224 = 8,
    /// For Ed25519, and for RSA signatures of an input that names no hash algorithm.
    None = 9,
}

/// The algorithms for signatures.
pub(super) const SIGNED_HASHES: &[&str] = &[
    "sha2-256", "sha2-224", "sha2-384", "sha2-512", "sha3-224", "sha3-256", "sha3-384", "sha3-512",
    "sha1", "none",
];
/// The algorithms for HMAC: all but "none".
pub(super) const HMAC_HASHES: &[&str] = SIGNED_HASHES.split_at(SIGNED_HASHES.len() - 1).0;
/// The algorithms for `hash`: all but "none" and SHA-1.
pub(super) const HASHES: &[&str] = HMAC_HASHES.split_at(HMAC_HASHES.len() - 1).0;

impl Hash {
    /// Returns the algorithm in the path, or else in the first of `fields` that is set. It must be
    /// in `allowed`.
    pub fn from_request(
        request: &Request<'_>,
        fields: &[&Field],
        allowed: &[&str],
    ) -> Result<Self, RequestError> {
        let mut name = request.segment("algorithm").to_owned();
        for field in fields {
            if name.is_empty() {
                name = request.text(field)?.unwrap_or_default();
            }
        }

        let is_allowed = name.is_empty() || allowed.contains(&name.as_str());
        Ok(match name.as_str() {
            _ if !is_allowed => {
                let problem = format!("must be one of {}", allowed.join(", "));
                return Err(RequestError::argument("algorithm", problem));
            }
            "sha1" => Self::Sha1,
            "sha2-224" => Self::Sha224,
            "sha2-384" => Self::Sha384,
            "sha2-512" => Self::Sha512,
            "sha3-224" => Self::Sha3With224,
            "sha3-256" => Self::Sha3With256,
            "sha3-384" => Self::Sha3With384,
            "sha3-512" => Self::Sha3With512,
            "none" => Self::None,
            _ => Self::Sha256,
        })
    }

    /// Returns the digest of `bytes`.
    pub fn digest(self, bytes: &[u8]) -> Vec<u8> {
        let algorithm = match self {
            Self::Sha1 => &digest::SHA1_FOR_LEGACY_USE_ONLY,
            Self::Sha224 => &digest::SHA224,
            Self::Sha256 => &digest::SHA256,
            Self::Sha384 => &digest::SHA384,
            Self::Sha512 => &digest::SHA512,
            Self::Sha3With224 => return Sha3_224::digest(bytes).to_vec(),
            Self::Sha3With256 => &digest::SHA3_256,
            Self::Sha3With384 => &digest::SHA3_384,
            Self::Sha3With512 => &digest::SHA3_512,
            Self::None => return bytes.to_vec(),
        };
        digest::digest(algorithm, bytes).as_ref().to_vec()
    }

    /// Returns the HMAC of `bytes`, or `None` for [`Hash::None`].
    pub fn hmac(self, key: &[u8], bytes: &[u8]) -> Option<Vec<u8>> {
        let algorithm = match self {
            Self::Sha1 => aws_hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY,
            Self::Sha224 => aws_hmac::HMAC_SHA224,
            Self::Sha256 => aws_hmac::HMAC_SHA256,
            Self::Sha384 => aws_hmac::HMAC_SHA384,
            Self::Sha512 => aws_hmac::HMAC_SHA512,
            Self::Sha3With224 => return mac::<SimpleHmac<Sha3_224>>(key, bytes),
            Self::Sha3With256 => return mac::<SimpleHmac<Sha3_256>>(key, bytes),
            Self::Sha3With384 => return mac::<SimpleHmac<Sha3_384>>(key, bytes),
            Self::Sha3With512 => return mac::<SimpleHmac<Sha3_512>>(key, bytes),
            Self::None => return None,
        };
        let tag = aws_hmac::sign(&aws_hmac::Key::new(algorithm, key), bytes);
        Some(tag.as_ref().to_vec())
    }
}

fn mac<M: Mac + KeyInit>(key: &[u8], bytes: &[u8]) -> Option<Vec<u8>> {
    let mac = <M as KeyInit>::new_from_slice(key).ok()?;
    Some(mac.chain_update(bytes).finalize().into_bytes().to_vec())
}
