//! The hash and padding of a signature with an RSA key.

use tenure_core::request_error::RequestError;

use super::{
    private_key::KeyPair,
    public_key::{Algorithm, Hash},
};
use crate::{
    fields::{Field, FieldKind},
    request::Request,
};

const SIGNATURE_BITS: Field = Field::new(
    "signature_bits",
    FieldKind::Number,
    "The hash size if the signing key is RSA: 256 (the default), 384 or 512.",
);
const USE_PSS: Field = Field::new(
    "use_pss",
    FieldKind::Bool,
    "Use PSS if the signing key is RSA.",
);
pub(super) const SIGNATURE_FIELDS: &[Field] = &[SIGNATURE_BITS, USE_PSS];

/// The choices for a signature with an RSA key.
#[derive(Clone, Copy)]
pub(super) struct SignatureOptions {
    hash: Hash,
    use_pss: bool,
}

impl SignatureOptions {
    pub fn new(bits: u64, use_pss: bool) -> Result<Self, RequestError> {
        let hash = match bits {
            0 | 256 => Hash::Sha256,
            384 => Hash::Sha384,
            512 => Hash::Sha512,
            _ => {
                return Err(RequestError::argument(
                    SIGNATURE_BITS.name,
                    "must be 256, 384 or 512",
                ));
            }
        };
        Ok(Self { hash, use_pss })
    }

    /// Returns the options of an existing signature, given its encoded algorithm identifier.
    pub fn from_identifier(identifier: &[u8]) -> Self {
        let (hash, use_pss) = match Algorithm::parse(identifier) {
            Some(Algorithm::RsaPkcs1(hash)) => (hash, false),
            Some(Algorithm::RsaPss(hash)) => (hash, true),
            _ => (Hash::Sha256, false),
        };
        Self { hash, use_pss }
    }

    /// Reads [`SIGNATURE_FIELDS`].
    pub fn read(request: &Request<'_>) -> Result<Self, RequestError> {
        let bits = request.number(&SIGNATURE_BITS)?.unwrap_or(0);
        Self::new(bits, request.boolean(&USE_PSS)?.unwrap_or(false))
    }

    pub fn algorithm(self, key: &KeyPair) -> Result<Algorithm, RequestError> {
        Ok(Algorithm::for_key(
            key.public_key()?.kind,
            self.hash,
            self.use_pss,
        ))
    }
}
