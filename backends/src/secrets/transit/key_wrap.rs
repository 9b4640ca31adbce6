//! The format in which a key is imported: an ephemeral AES-256 key encrypted with RSA-OAEP, followed
//! by the key itself, wrapped with the ephemeral key (RFC 5649). PKCS #11 calls this mechanism
//! `CKM_RSA_AES_KEY_WRAP`.

use aws_lc_rs::{
    key_wrap::{AES_256, AesKek, KeyWrapPadded},
    rsa::{
        OAEP_SHA1_MGF1SHA1, OAEP_SHA256_MGF1SHA256, OAEP_SHA384_MGF1SHA384, OAEP_SHA512_MGF1SHA512,
        OaepAlgorithm, OaepPrivateDecryptingKey, OaepPublicEncryptingKey, PrivateDecryptingKey,
        PublicEncryptingKey,
    },
};

use super::material::{SecretBytes, random};
use crate::x509::pem;

/// The size of the encrypted ephemeral key, which is that of the wrapping key's modulus.
const ENCRYPTED_KEY_BYTES: usize = 512;
const EPHEMERAL_KEY_BYTES: usize = 32;
/// RFC 5649 pads a key to whole blocks of this size, and adds one block.
const BLOCK_BYTES: usize = 8;

/// The hash function of RSA-OAEP and of its mask generation function.
#[derive(Clone, Copy)]
pub struct OaepHash(&'static OaepAlgorithm);

impl OaepHash {
    /// Returns the hash function with this case-insensitive name. An empty name selects SHA-256.
    ///
    /// # Errors
    /// Returns a phrase that follows the name of the field `hash_function`.
    pub fn parse(name: &str) -> Result<Self, &'static str> {
        Ok(Self(match name.to_ascii_uppercase().as_str() {
            "SHA1" => &OAEP_SHA1_MGF1SHA1,
            "SHA256" | "" => &OAEP_SHA256_MGF1SHA256,
            "SHA384" => &OAEP_SHA384_MGF1SHA384,
            "SHA512" => &OAEP_SHA512_MGF1SHA512,
            // aws-lc-rs has no OAEP with SHA-224, and no raw RSA operation to build it on.
            "SHA224" => return Err("SHA224 is not supported; wrap the key with SHA256"),
            _ => return Err("must be one of SHA1, SHA256, SHA384, SHA512"),
        }))
    }
}

/// Wraps `key` for a mount. Returns `None` if `key` is empty, or if `wrapping_key` is not an RSA
/// public key in PEM.
pub fn wrap(wrapping_key: &str, hash: OaepHash, key: &[u8]) -> Option<Vec<u8>> {
    let block = pem::decode(wrapping_key).ok()?.into_iter().next()?;
    let rsa = OaepPublicEncryptingKey::new(PublicEncryptingKey::from_der(&block.der).ok()?).ok()?;
    let ephemeral = random(EPHEMERAL_KEY_BYTES)?;

    let wrapped_bytes = key.len().next_multiple_of(BLOCK_BYTES) + BLOCK_BYTES;
    let mut out = vec![0; rsa.ciphertext_size() + wrapped_bytes];
    let (encrypted, wrapped) = out.split_at_mut_checked(rsa.ciphertext_size())?;
    rsa.encrypt(hash.0, ephemeral.expose(), encrypted, None)
        .ok()?;
    let aes = AesKek::new(&AES_256, ephemeral.expose()).ok()?;
    aes.wrap_with_padding(key, wrapped).ok()?;

    Some(out)
}

/// Returns whether a wrapped key can have this many bytes.
pub(super) fn is_valid_length(bytes: usize) -> bool {
    bytes >= ENCRYPTED_KEY_BYTES + 2 * BLOCK_BYTES && bytes.is_multiple_of(BLOCK_BYTES)
}

/// Unwraps a key with the wrapping key's PKCS #8. A failure deliberately has no cause, because the
/// step that failed would be an oracle.
pub(super) fn unwrap(private: &[u8], hash: OaepHash, ciphertext: &[u8]) -> Option<SecretBytes> {
    let (encrypted, wrapped) = ciphertext.split_at_checked(ENCRYPTED_KEY_BYTES)?;
    let rsa =
        OaepPrivateDecryptingKey::new(PrivateDecryptingKey::from_pkcs8(private).ok()?).ok()?;
    let mut buffer = SecretBytes::new(vec![0; rsa.min_output_size()]);
    let ephemeral = rsa
        .decrypt(hash.0, encrypted, buffer.expose_mut(), None)
        .ok()?;

    let aes = AesKek::new(&AES_256, ephemeral).ok()?;
    let mut key = SecretBytes::new(vec![0; wrapped.len()]);
    let length = aes
        .unwrap_with_padding(wrapped, key.expose_mut())
        .ok()?
        .len();
    key.truncate(length);

    Some(key)
}
