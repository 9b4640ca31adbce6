//! Hash algorithms and their API names.

use aws_lc_rs::{digest, hmac as aws_hmac};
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
}

const SHA2: [&str; 4] = ["sha2-256", "sha2-224", "sha2-384", "sha2-512"];
const SHA3: [&str; 3] = ["sha3-256", "sha3-384", "sha3-512"];

/// The algorithms for `hash`.
pub(super) const HASHES: [&str; 7] = [
    SHA2[0], SHA2[1], SHA2[2], SHA2[3], SHA3[0], SHA3[1], SHA3[2],
];
/// The algorithms for HMAC.
pub(super) const HMAC_HASHES: [&str; 5] = [SHA2[0], SHA2[1], SHA2[2], SHA2[3], "sha1"];
/// The algorithms for signatures. "none" is valid only for Ed25519, which has its own hash.
pub(super) const SIGNED_HASHES: [&str; 9] = [
    SHA2[0], SHA2[1], SHA2[2], SHA2[3], SHA3[0], SHA3[1], SHA3[2], "sha1", "none",
];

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
            "sha3-256" => Self::Sha3With256,
            "sha3-384" => Self::Sha3With384,
            "sha3-512" => Self::Sha3With512,
            "none" => Self::Sha512,
            _ => Self::Sha256,
        })
    }

    /// Returns the digest implementation.
    pub fn algorithm(self) -> &'static digest::Algorithm {
        match self {
            Self::Sha1 => &digest::SHA1_FOR_LEGACY_USE_ONLY,
            Self::Sha224 => &digest::SHA224,
            Self::Sha256 => &digest::SHA256,
            Self::Sha384 => &digest::SHA384,
            Self::Sha512 => &digest::SHA512,
            Self::Sha3With256 => &digest::SHA3_256,
            Self::Sha3With384 => &digest::SHA3_384,
            Self::Sha3With512 => &digest::SHA3_512,
        }
    }

    /// Returns the digest of `bytes`.
    pub fn digest(self, bytes: &[u8]) -> digest::Digest {
        digest::digest(self.algorithm(), bytes)
    }

    /// Returns the HMAC implementation. SHA-3 is not available for HMAC.
    pub fn hmac(self) -> aws_hmac::Algorithm {
        match self {
            Self::Sha1 => aws_hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY,
            Self::Sha224 => aws_hmac::HMAC_SHA224,
            Self::Sha384 => aws_hmac::HMAC_SHA384,
            Self::Sha512 => aws_hmac::HMAC_SHA512,
            _ => aws_hmac::HMAC_SHA256,
        }
    }
}
