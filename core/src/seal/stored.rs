//! The cipher of the `static` seal provider, which encrypts the root key with a 32-byte key that is
//! available to the node. The caller supplies that key. Recovery unseal uses the same cipher with
//! another context.

use zeroize::Zeroizing;

use crate::{
    barrier::{
        RootKey,
        aead::{AeadKey, KEY_BYTES, NONCE_BYTES},
    },
    random::{Random, array},
    types::Secret,
};

const CONTEXT: &[u8] = b"tenure stored root key v1";

/// The static seal key failed to encrypt or decrypt the root key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("failed to decrypt the stored root key with this key")]
pub struct StaticSealError;

/// Encrypts a root key as nonce, ciphertext and tag.
///
/// # Errors
/// The cipher rejects the key.
pub fn seal_stored(
    key: &Secret<[u8; KEY_BYTES]>,
    root: &RootKey,
    random: &mut dyn Random,
) -> Result<Vec<u8>, StaticSealError> {
    encrypt_root_key(key.expose(), CONTEXT, root, random)
}

pub(super) fn encrypt_root_key(
    key: &[u8; KEY_BYTES],
    context: &[u8],
    root: &RootKey,
    random: &mut dyn Random,
) -> Result<Vec<u8>, StaticSealError> {
    let nonce: [u8; NONCE_BYTES] = array(random);
    let mut out = nonce.to_vec();
    AeadKey::new(key)
        .and_then(|key| key.seal(&nonce, context, root.expose(), &mut out))
        .map_err(|_| StaticSealError)?;
    Ok(out)
}

/// Decrypts a root key from [`seal_stored`].
///
/// # Errors
/// The key is wrong, or the ciphertext was modified.
pub fn open_stored(
    key: &Secret<[u8; KEY_BYTES]>,
    sealed: &[u8],
) -> Result<RootKey, StaticSealError> {
    decrypt_root_key(key.expose(), CONTEXT, sealed)
}

pub(super) fn decrypt_root_key(
    key: &[u8; KEY_BYTES],
    context: &[u8],
    sealed: &[u8],
) -> Result<RootKey, StaticSealError> {
    let (nonce, ciphertext) = sealed
        .split_first_chunk::<NONCE_BYTES>()
        .ok_or(StaticSealError)?;
    let opened: Zeroizing<Vec<u8>> = AeadKey::new(key)
        .and_then(|key| key.open(nonce, context, ciphertext))
        .map_err(|_| StaticSealError)?;
    RootKey::from_slice(&opened).ok_or(StaticSealError)
}
