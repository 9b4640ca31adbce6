//! Key types, signature algorithms and signature verification.

use aws_lc_rs::{
    digest,
    signature::{self as lc, UnparsedPublicKey, VerificationAlgorithm},
};
use der::{
    asn1::ObjectIdentifier,
    oid::db::{rfc5912, rfc8410},
};

use super::{
    asn1::{self, Element, INTEGER, NULL, SEQUENCE, constructed, element, sequence},
    certificate::Signed,
};

const ECDSA_WITH_SHA_1: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.10045.4.1");

/// The algorithm and size of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum KeyKind {
    /// An RSA key with this number of bits.
    Rsa(usize),
    P256,
    P384,
    P521,
    Ed25519,
}

impl KeyKind {
    /// Returns the value of the `key_type` field.
    pub fn name(self) -> &'static str {
        match self {
            Self::Rsa(_) => "rsa",
            Self::P256 | Self::P384 | Self::P521 => "ec",
            Self::Ed25519 => "ed25519",
        }
    }

    /// Returns the value of the `key_bits` field.
    pub fn bits(self) -> usize {
        match self {
            Self::Rsa(bits) => bits,
            Self::P256 => 256,
            Self::P384 => 384,
            Self::P521 => 521,
            Self::Ed25519 => 0,
        }
    }

    /// Returns whether using a key takes long enough to delay other requests.
    pub fn is_slow(self) -> bool {
        !matches!(self, Self::P256 | Self::Ed25519)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Hash {
    Sha256,
    Sha384,
    Sha512,
}

impl Hash {
    const ALL: [Self; 3] = [Self::Sha256, Self::Sha384, Self::Sha512];

    fn oid(self) -> ObjectIdentifier {
        match self {
            Self::Sha256 => rfc5912::ID_SHA_256,
            Self::Sha384 => rfc5912::ID_SHA_384,
            Self::Sha512 => rfc5912::ID_SHA_512,
        }
    }

    fn bytes(self) -> u8 {
        match self {
            Self::Sha256 => 32,
            Self::Sha384 => 48,
            Self::Sha512 => 64,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Algorithm {
    RsaPkcs1(Hash),
    RsaPss(Hash),
    Ecdsa(Hash),
    Ed25519,
}

impl Algorithm {
    /// The algorithms, with their names in `revocation_signature_algorithm`.
    pub const NAMED: [(&'static str, Self); 10] = [
        ("SHA256WithRSA", Self::RsaPkcs1(Hash::Sha256)),
        ("SHA384WithRSA", Self::RsaPkcs1(Hash::Sha384)),
        ("SHA512WithRSA", Self::RsaPkcs1(Hash::Sha512)),
        ("SHA256WithRSAPSS", Self::RsaPss(Hash::Sha256)),
        ("SHA384WithRSAPSS", Self::RsaPss(Hash::Sha384)),
        ("SHA512WithRSAPSS", Self::RsaPss(Hash::Sha512)),
        ("ECDSAWithSHA256", Self::Ecdsa(Hash::Sha256)),
        ("ECDSAWithSHA384", Self::Ecdsa(Hash::Sha384)),
        ("ECDSAWithSHA512", Self::Ecdsa(Hash::Sha512)),
        ("Ed25519", Self::Ed25519),
    ];

    /// Returns the algorithm for a key. `hash` and `use_pss` apply only to RSA: each curve has its
    /// own hash.
    pub fn for_key(kind: KeyKind, hash: Hash, use_pss: bool) -> Self {
        match kind {
            KeyKind::Rsa(_) if use_pss => Self::RsaPss(hash),
            KeyKind::Rsa(_) => Self::RsaPkcs1(hash),
            KeyKind::P256 => Self::Ecdsa(Hash::Sha256),
            KeyKind::P384 => Self::Ecdsa(Hash::Sha384),
            KeyKind::P521 => Self::Ecdsa(Hash::Sha512),
            KeyKind::Ed25519 => Self::Ed25519,
        }
    }

    pub fn from_name(name: &str) -> Option<Self> {
        let mut named = Self::NAMED.into_iter();
        named
            .find(|(known, _)| known.eq_ignore_ascii_case(name))
            .map(|(_, algorithm)| algorithm)
    }

    pub fn name(self) -> &'static str {
        Self::NAMED
            .into_iter()
            .find(|(_, known)| *known == self)
            .map_or("", |(name, _)| name)
    }

    fn oid(self) -> ObjectIdentifier {
        match self {
            Self::RsaPkcs1(Hash::Sha256) => rfc5912::SHA_256_WITH_RSA_ENCRYPTION,
            Self::RsaPkcs1(Hash::Sha384) => rfc5912::SHA_384_WITH_RSA_ENCRYPTION,
            Self::RsaPkcs1(Hash::Sha512) => rfc5912::SHA_512_WITH_RSA_ENCRYPTION,
            Self::RsaPss(_) => rfc5912::ID_RSASSA_PSS,
            Self::Ecdsa(Hash::Sha256) => rfc5912::ECDSA_WITH_SHA_256,
            Self::Ecdsa(Hash::Sha384) => rfc5912::ECDSA_WITH_SHA_384,
            Self::Ecdsa(Hash::Sha512) => rfc5912::ECDSA_WITH_SHA_512,
            Self::Ed25519 => rfc8410::ID_ED_25519,
        }
    }

    /// Returns the encoded AlgorithmIdentifier.
    pub fn identifier(self) -> Vec<u8> {
        let parameters = match self {
            Self::RsaPkcs1(_) => NULL.to_vec(),
            Self::RsaPss(hash) => {
                let digest = sequence(&[&asn1::oid(&hash.oid()), NULL]);
                let mask = sequence(&[&asn1::oid(&rfc5912::ID_MGF_1), &digest]);
                sequence(&[
                    &element(constructed(0), &[digest]),
                    &element(constructed(1), &[mask]),
                    &element(constructed(2), &[asn1::integer(&[hash.bytes()])]),
                ])
            }
            Self::Ecdsa(_) | Self::Ed25519 => Vec::new(),
        };
        sequence(&[&asn1::oid(&self.oid()), &parameters])
    }

    /// Parses an encoded AlgorithmIdentifier.
    pub fn parse(identifier: &[u8]) -> Option<Self> {
        let fields = asn1::parse_sequence(identifier)?;
        let id = fields.first()?.oid()?;
        if id == rfc5912::ID_RSASSA_PSS {
            let digest = fields.get(1)?.children(SEQUENCE)?.first().copied()?;
            let digest = asn1::parse_sequence(digest.content_of(constructed(0))?)?;
            let id = digest.first()?.oid()?;
            let hash = Hash::ALL.into_iter().find(|hash| hash.oid() == id);
            return hash.map(Self::RsaPss);
        }
        let mut all = Self::NAMED.into_iter().map(|(_, algorithm)| algorithm);
        all.find(|algorithm| algorithm.oid() == id)
    }
}

/// A parsed SubjectPublicKeyInfo of a supported type.
#[derive(Clone, Copy)]
pub(crate) struct PublicKey<'a> {
    pub kind: KeyKind,
    /// The content of the key's bit string.
    pub bytes: &'a [u8],
}

impl<'a> PublicKey<'a> {
    pub fn parse(der: &'a [u8]) -> Option<Self> {
        let [algorithm, key] = asn1::parse_sequence(der)?[..] else {
            return None;
        };
        let algorithm = algorithm.children(SEQUENCE)?;
        let bytes = key.bits()?;

        let curve = algorithm.get(1).copied().and_then(Element::oid);
        let kind = match (algorithm.first()?.oid()?, curve) {
            (rfc5912::RSA_ENCRYPTION, _) => {
                let modulus = asn1::parse_sequence(bytes)?.first()?.content_of(INTEGER)?;
                let modulus = asn1::without_leading_zeros(modulus);
                let unused = usize::try_from(modulus.first()?.leading_zeros()).ok()?;
                KeyKind::Rsa(modulus.len() * 8 - unused)
            }
            (rfc5912::ID_EC_PUBLIC_KEY, Some(rfc5912::SECP_256_R_1)) => KeyKind::P256,
            (rfc5912::ID_EC_PUBLIC_KEY, Some(rfc5912::SECP_384_R_1)) => KeyKind::P384,
            (rfc5912::ID_EC_PUBLIC_KEY, Some(rfc5912::SECP_521_R_1)) => KeyKind::P521,
            (rfc8410::ID_ED_25519, _) => KeyKind::Ed25519,
            _ => return None,
        };

        Some(Self { kind, bytes })
    }

    /// Returns the SHA-1 hash of the key, which is the usual subject key identifier.
    pub fn id(&self) -> Vec<u8> {
        let hash = digest::digest(&digest::SHA1_FOR_LEGACY_USE_ONLY, self.bytes);
        hash.as_ref().to_vec()
    }

    /// Returns whether this key made the signature. SHA-1 is accepted, because older roots and CSRs
    /// use it. Tenure never signs with it.
    pub fn verifies(&self, signed: &Signed<'_>) -> bool {
        self.verifier(signed.algorithm).is_some_and(|algorithm| {
            let key = UnparsedPublicKey::new(algorithm, self.bytes);
            key.verify(signed.body, signed.signature).is_ok()
        })
    }

    fn verifier(&self, identifier: &[u8]) -> Option<&'static dyn VerificationAlgorithm> {
        use {Algorithm::*, Hash::*, KeyKind::*};
        let Some(algorithm) = Algorithm::parse(identifier) else {
            let id = asn1::parse_sequence(identifier)?.first()?.oid()?;
            return match (self.kind, id) {
                (Rsa(_), rfc5912::SHA_1_WITH_RSA_ENCRYPTION) => {
                    Some(&lc::RSA_PKCS1_2048_8192_SHA1_FOR_LEGACY_USE_ONLY)
                }
                (P256, ECDSA_WITH_SHA_1) => Some(&lc::ECDSA_P256_SHA1_ASN1),
                _ => None,
            };
        };

        Some(match (self.kind, algorithm) {
            (Rsa(_), RsaPkcs1(Sha256)) => &lc::RSA_PKCS1_2048_8192_SHA256,
            (Rsa(_), RsaPkcs1(Sha384)) => &lc::RSA_PKCS1_2048_8192_SHA384,
            (Rsa(_), RsaPkcs1(Sha512)) => &lc::RSA_PKCS1_2048_8192_SHA512,
            (Rsa(_), RsaPss(hash)) => pss_verifier(hash, identifier),
            (P256, Ecdsa(Sha256)) => &lc::ECDSA_P256_SHA256_ASN1,
            (P256, Ecdsa(Sha384)) => &lc::ECDSA_P256_SHA384_ASN1,
            (P256, Ecdsa(Sha512)) => &lc::ECDSA_P256_SHA512_ASN1,
            (P384, Ecdsa(Sha256)) => &lc::ECDSA_P384_SHA256_ASN1,
            (P384, Ecdsa(Sha384)) => &lc::ECDSA_P384_SHA384_ASN1,
            (P384, Ecdsa(Sha512)) => &lc::ECDSA_P384_SHA512_ASN1,
            (P521, Ecdsa(Sha256)) => &lc::ECDSA_P521_SHA256_ASN1,
            (P521, Ecdsa(Sha384)) => &lc::ECDSA_P521_SHA384_ASN1,
            (P521, Ecdsa(Sha512)) => &lc::ECDSA_P521_SHA512_ASN1,
            (KeyKind::Ed25519, Algorithm::Ed25519) => &lc::ED25519,
            _ => return None,
        })
    }
}

/// Returns the verifier of a PSS signature. The salt has the digest's length, or the maximum length
/// as in OpenSSL's default.
fn pss_verifier(hash: Hash, identifier: &[u8]) -> &'static lc::RsaParameters {
    const MAX: lc::RsaPssSaltLength = lc::RsaPssSaltLength::Max;
    match (hash, identifier.ends_with(&[INTEGER, 1, hash.bytes()])) {
        (Hash::Sha256, true) => &lc::RSA_PSS_2048_8192_SHA256,
        (Hash::Sha384, true) => &lc::RSA_PSS_2048_8192_SHA384,
        (Hash::Sha512, true) => &lc::RSA_PSS_2048_8192_SHA512,
        (Hash::Sha256, false) => &const { lc::RSA_PSS_2048_8192_SHA256.with_pss_salt_length(MAX) },
        (Hash::Sha384, false) => &const { lc::RSA_PSS_2048_8192_SHA384.with_pss_salt_length(MAX) },
        (Hash::Sha512, false) => &const { lc::RSA_PSS_2048_8192_SHA512.with_pss_salt_length(MAX) },
    }
}
