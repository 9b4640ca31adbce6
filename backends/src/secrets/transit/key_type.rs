//! Transit key types and their capabilities.

use aws_lc_rs::{
    aead::{self, AES_128_GCM, AES_256_GCM, CHACHA20_POLY1305},
    digest,
    rsa::KeySize,
    signature::{
        ECDSA_P256_SHA256_ASN1, ECDSA_P256_SHA256_ASN1_SIGNING, ECDSA_P256_SHA256_FIXED,
        ECDSA_P256_SHA256_FIXED_SIGNING, ECDSA_P384_SHA384_ASN1, ECDSA_P384_SHA384_ASN1_SIGNING,
        ECDSA_P384_SHA384_FIXED, ECDSA_P384_SHA384_FIXED_SIGNING, ECDSA_P521_SHA512_ASN1,
        ECDSA_P521_SHA512_ASN1_SIGNING, ECDSA_P521_SHA512_FIXED, ECDSA_P521_SHA512_FIXED_SIGNING,
        EcdsaSigningAlgorithm, EcdsaVerificationAlgorithm,
    },
};

/// A key type. The numbers match OpenBao's, because they appear in backups.
#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub(super) enum KeyType {
    Aes256Gcm = 0,
    EcdsaP256 = 1,
    Ed25519 = 2,
    Rsa2048 = 3,
    Rsa4096 = 4,
    ChaCha20Poly1305 = 5,
    EcdsaP384 = 6,
    EcdsaP521 = 7,
    Aes128Gcm = 8,
    Rsa3072 = 9,
    Hmac = 10,
    XChaCha20Poly1305 = 11,
}

/// The API name of each type.
const NAMES: [(KeyType, &str); 12] = [
    (KeyType::Aes256Gcm, "aes256-gcm96"),
    (KeyType::Aes128Gcm, "aes128-gcm96"),
    (KeyType::ChaCha20Poly1305, "chacha20-poly1305"),
    (KeyType::XChaCha20Poly1305, "xchacha20-poly1305"),
    (KeyType::Ed25519, "ed25519"),
    (KeyType::EcdsaP256, "ecdsa-p256"),
    (KeyType::EcdsaP384, "ecdsa-p384"),
    (KeyType::EcdsaP521, "ecdsa-p521"),
    (KeyType::Rsa2048, "rsa-2048"),
    (KeyType::Rsa3072, "rsa-3072"),
    (KeyType::Rsa4096, "rsa-4096"),
    (KeyType::Hmac, "hmac"),
];

/// All type names, for the `type` field.
pub(super) const TYPES: [&str; NAMES.len()] = {
    let mut names = [""; NAMES.len()];
    let mut index = 0;
    while index < NAMES.len() {
        names[index] = NAMES[index].1;
        index += 1;
    }
    names
};

/// An ECDSA curve, with the digest that matches its size.
pub(super) struct Curve {
    pub name: &'static str,
    pub digest: &'static digest::Algorithm,
    /// The size of a coordinate, in bytes.
    pub bytes: usize,
    pub sign_asn1: &'static EcdsaSigningAlgorithm,
    pub sign_fixed: &'static EcdsaSigningAlgorithm,
    pub verify_asn1: &'static EcdsaVerificationAlgorithm,
    pub verify_fixed: &'static EcdsaVerificationAlgorithm,
}

static P256: Curve = Curve {
    name: "P-256",
    digest: &digest::SHA256,
    bytes: 32,
    sign_asn1: &ECDSA_P256_SHA256_ASN1_SIGNING,
    sign_fixed: &ECDSA_P256_SHA256_FIXED_SIGNING,
    verify_asn1: &ECDSA_P256_SHA256_ASN1,
    verify_fixed: &ECDSA_P256_SHA256_FIXED,
};

static P384: Curve = Curve {
    name: "P-384",
    digest: &digest::SHA384,
    bytes: 48,
    sign_asn1: &ECDSA_P384_SHA384_ASN1_SIGNING,
    sign_fixed: &ECDSA_P384_SHA384_FIXED_SIGNING,
    verify_asn1: &ECDSA_P384_SHA384_ASN1,
    verify_fixed: &ECDSA_P384_SHA384_FIXED,
};

static P521: Curve = Curve {
    name: "P-521",
    digest: &digest::SHA512,
    bytes: 66,
    sign_asn1: &ECDSA_P521_SHA512_ASN1_SIGNING,
    sign_fixed: &ECDSA_P521_SHA512_FIXED_SIGNING,
    verify_asn1: &ECDSA_P521_SHA512_ASN1,
    verify_fixed: &ECDSA_P521_SHA512_FIXED,
};

impl KeyType {
    /// Returns the type with this API name.
    pub fn parse(name: &str) -> Option<Self> {
        let mut names = NAMES.into_iter();
        names
            .find(|(_, known)| *known == name)
            .map(|(key_type, _)| key_type)
    }

    /// Returns the type's API name.
    pub fn name(self) -> &'static str {
        let mut names = NAMES.into_iter();
        names
            .find(|(key_type, _)| *key_type == self)
            .map_or("", |(_, name)| name)
    }

    /// Returns the AEAD cipher, for symmetric encryption keys. XChaCha20 uses it with a subkey.
    pub fn aead(self) -> Option<&'static aead::Algorithm> {
        match self {
            Self::Aes128Gcm => Some(&AES_128_GCM),
            Self::Aes256Gcm => Some(&AES_256_GCM),
            Self::ChaCha20Poly1305 | Self::XChaCha20Poly1305 => Some(&CHACHA20_POLY1305),
            _ => None,
        }
    }

    /// Returns the curve, for ECDSA keys.
    pub fn curve(self) -> Option<&'static Curve> {
        match self {
            Self::EcdsaP256 => Some(&P256),
            Self::EcdsaP384 => Some(&P384),
            Self::EcdsaP521 => Some(&P521),
            _ => None,
        }
    }

    /// Returns the key size, for RSA keys.
    pub fn rsa(self) -> Option<KeySize> {
        match self {
            Self::Rsa2048 => Some(KeySize::Rsa2048),
            Self::Rsa3072 => Some(KeySize::Rsa3072),
            Self::Rsa4096 => Some(KeySize::Rsa4096),
            _ => None,
        }
    }

    /// Returns whether the type supports encryption.
    pub fn encrypts(self) -> bool {
        self.aead().is_some() || self.rsa().is_some()
    }

    /// Returns whether the type supports signing.
    pub fn signs(self) -> bool {
        self == Self::Ed25519 || self.curve().is_some() || self.rsa().is_some()
    }

    /// Returns whether the type supports key derivation.
    pub fn derives(self) -> bool {
        self == Self::Ed25519 || self.aead().is_some()
    }

    /// Returns the estimated CPU time of one private key operation, in microseconds.
    pub fn cpu_us(self) -> u64 {
        match self {
            Self::Aes128Gcm | Self::Aes256Gcm | Self::ChaCha20Poly1305 | Self::Hmac => 5,
            Self::XChaCha20Poly1305 => 6,
            Self::Ed25519 => 60,
            Self::EcdsaP256 => 100,
            Self::EcdsaP384 => 500,
            Self::EcdsaP521 => 800,
            Self::Rsa2048 => 700,
            Self::Rsa3072 => 3_000,
            Self::Rsa4096 => 6_000,
        }
    }
}
