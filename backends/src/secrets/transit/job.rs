//! A cryptographic job: one operation with its key and inputs, which can run without the request.

use super::{hash::Hash, key_type::KeyType, material::SecretBytes};

/// A cryptographic operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub(super) enum Task {
    Encrypt = 0,
    Decrypt = 1,
    Sign = 2,
    Verify = 3,
    Hmac = 4,
    VerifyHmac = 5,
    Hash = 6,
}

/// The parameters of a signature or of RSA decryption.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub(super) struct Scheme {
    #[prost(enumeration = "Hash", tag = "1")]
    pub hash: i32,
    /// For RSA: use PKCS #1 v1.5 instead of PSS or OAEP.
    #[prost(bool, tag = "2")]
    pub pkcs1: bool,
    /// For PSS: use a salt of the digest's length instead of the maximum length.
    #[prost(bool, tag = "3")]
    pub short_salt: bool,
    /// For ECDSA: use the fixed-length JWS encoding instead of ASN.1.
    #[prost(bool, tag = "4")]
    pub jws_encoding: bool,
    /// Whether the input is already a digest.
    #[prost(bool, tag = "5")]
    pub prehashed: bool,
    /// For PSS: the exact salt length. If 0, `short_salt` applies to signing, and verification
    /// accepts any length.
    #[prost(uint32, tag = "6")]
    pub salt_bytes: u32,
}

/// One operation with all of its inputs.
#[derive(Clone, prost::Message)]
#[prost(skip_debug)]
pub(super) struct Job {
    #[prost(enumeration = "Task", tag = "1")]
    pub task: i32,
    #[prost(enumeration = "KeyType", tag = "2")]
    pub key_type: i32,
    /// The private key, or the public key if the operation needs only that.
    #[prost(message, required, tag = "3")]
    pub key: SecretBytes,
    /// The derivation context. If empty, the key is used directly.
    #[prost(bytes = "vec", tag = "4")]
    pub context: Vec<u8>,
    /// The data to encrypt, decrypt, sign, verify or hash.
    #[prost(message, required, tag = "5")]
    pub input: SecretBytes,
    #[prost(bytes = "vec", tag = "6")]
    pub associated_data: Vec<u8>,
    /// Whether equal plaintexts produce equal ciphertexts.
    #[prost(bool, tag = "7")]
    pub convergent: bool,
    /// The signature or HMAC to verify.
    #[prost(bytes = "vec", tag = "8")]
    pub signature: Vec<u8>,
    #[prost(message, required, tag = "9")]
    pub scheme: Scheme,
    /// The key version, which is copied to the output.
    #[prost(uint32, tag = "10")]
    pub version: u32,
}

impl Job {
    /// Returns the total size of the input, context and associated data.
    pub fn bytes(&self) -> usize {
        self.input.expose().len() + self.context.len() + self.associated_data.len()
    }
}
