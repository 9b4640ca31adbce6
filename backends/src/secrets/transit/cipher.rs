//! Encryption, decryption and key derivation. The output is byte-compatible with Vault and OpenBao.

use aws_lc_rs::{
    aead::{Aad, Algorithm, LessSafeKey, NONCE_LEN, Nonce, UnboundKey},
    hkdf::{HKDF_SHA256, KeyType as OkmLength, Salt},
    hmac, rand,
    rsa::{
        OAEP_SHA256_MGF1SHA256, OaepPrivateDecryptingKey, OaepPublicEncryptingKey,
        Pkcs1PrivateDecryptingKey, PrivateDecryptingKey, PublicEncryptingKey,
    },
};
use chacha20::{R20, hchacha};
use tenure_core::cache::PrivateKeyCache;
use zeroize::Zeroizing;

use super::{job::Job, key_type::KeyType, material::SecretBytes};

/// The size of the key that derives nonces for convergent encryption.
const NONCE_KEY_BYTES: usize = 32;
/// The size of an XChaCha20 nonce.
const EXTENDED_NONCE_BYTES: usize = 24;

/// Returns the nonce, ciphertext and tag, or the RSA-OAEP ciphertext. Returns `None` if the
/// plaintext is too long.
pub(super) fn encrypt(job: &Job) -> Option<SecretBytes> {
    let plaintext = job.input.expose();
    let Some(algorithm) = job.key_type().aead() else {
        let key = PublicEncryptingKey::from_der(job.key.expose()).ok()?;
        let key = OaepPublicEncryptingKey::new(key).ok()?;
        let mut out = vec![0; key.ciphertext_size()];
        key.encrypt(&OAEP_SHA256_MGF1SHA256, plaintext, &mut out, None)
            .ok()?;
        return Some(SecretBytes::new(out));
    };

    let (key, nonce_key) = encryption_keys(job, algorithm)?;
    let nonce_bytes = nonce_bytes(job);
    let mut out = Vec::with_capacity(nonce_bytes + plaintext.len() + algorithm.tag_len());
    out.resize(nonce_bytes, 0);
    if job.convergent {
        let tag = convergent_nonce(&nonce_key, plaintext, &job.associated_data);
        out.copy_from_slice(tag.as_ref().get(..nonce_bytes)?);
    } else {
        rand::fill(&mut out).ok()?;
    }

    let (key, nonce) = aead_inputs(algorithm, &key, &out)?;
    out.extend_from_slice(plaintext);
    let (_, text) = out.split_at_mut_checked(nonce_bytes)?;
    let associated_data = Aad::from(job.associated_data.as_slice());
    let tag = key.seal_in_place_separate_tag(nonce, associated_data, text);
    out.extend_from_slice(tag.ok()?.as_ref());
    Some(SecretBytes::new(out))
}

/// Returns the plaintext, or `None` if the ciphertext, key and associated data do not match.
pub(super) fn decrypt(job: &Job, keys: &PrivateKeyCache) -> Option<SecretBytes> {
    let Some(algorithm) = job.key_type().aead() else {
        return decrypt_rsa(job, keys);
    };
    let (key, _) = encryption_keys(job, algorithm)?;
    let (nonce, text) = job.input.expose().split_at_checked(nonce_bytes(job))?;
    let (key, nonce) = aead_inputs(algorithm, &key, nonce)?;
    let mut out = SecretBytes::new(text.to_vec());
    let associated_data = Aad::from(job.associated_data.as_slice());
    let length = key
        .open_in_place(nonce, associated_data, out.expose_mut())
        .ok()?
        .len();
    out.truncate(length);
    Some(out)
}

fn decrypt_rsa(job: &Job, keys: &PrivateKeyCache) -> Option<SecretBytes> {
    let ciphertext = job.input.expose();
    let key = keys.parsed("pkcs8", job.key.expose(), PrivateDecryptingKey::from_pkcs8)?;
    // The clone shares the parsed key.
    let key = PrivateDecryptingKey::clone(&key);

    let mut out = SecretBytes::new(vec![0; key.key_size_bytes()]);
    let plaintext = if job.scheme.pkcs1 {
        let key = Pkcs1PrivateDecryptingKey::new(key).ok()?;
        key.decrypt(ciphertext, out.expose_mut())
    } else {
        let key = OaepPrivateDecryptingKey::new(key).ok()?;
        key.decrypt(&OAEP_SHA256_MGF1SHA256, ciphertext, out.expose_mut(), None)
    };
    let length = plaintext.ok()?.len();
    out.truncate(length);
    Some(out)
}

/// Returns the size of the nonce that a ciphertext starts with.
fn nonce_bytes(job: &Job) -> usize {
    match job.key_type() {
        KeyType::XChaCha20Poly1305 => EXTENDED_NONCE_BYTES,
        _ => NONCE_LEN,
    }
}

/// Returns the AEAD key and nonce for one message. XChaCha20 is ChaCha20 with a subkey that is
/// derived from the first 16 bytes of its longer nonce.
fn aead_inputs(
    algorithm: &'static Algorithm,
    key: &SecretBytes,
    nonce: &[u8],
) -> Option<(LessSafeKey, Nonce)> {
    let aead_key = |key: &[u8]| Some(LessSafeKey::new(UnboundKey::new(algorithm, key).ok()?));
    if nonce.len() == NONCE_LEN {
        let nonce = Nonce::try_assume_unique_for_key(nonce).ok()?;
        return Some((aead_key(key.expose())?, nonce));
    }
    let key: &[u8; 32] = key.expose().first_chunk()?;
    let (head, tail) = nonce.split_first_chunk::<16>()?;
    let subkey = Zeroizing::new(<[u8; 32]>::from(hchacha::<R20>(key.into(), head.into())));
    let nonce = Nonce::try_assume_unique_for_key(&[&[0; 4], tail].concat()).ok()?;
    Some((aead_key(subkey.as_slice())?, nonce))
}

/// Returns the encryption key and, for convergent encryption, the nonce key. One derivation
/// produces both.
fn encryption_keys(job: &Job, algorithm: &'static Algorithm) -> Option<(SecretBytes, SecretBytes)> {
    if job.context.is_empty() {
        return Some((job.key.clone(), SecretBytes::default()));
    }
    let nonce_key_bytes = if job.convergent { NONCE_KEY_BYTES } else { 0 };
    let derived = derive(job, algorithm.key_len() + nonce_key_bytes)?;
    let keys = derived.expose().split_at_checked(algorithm.key_len())?;
    Some((
        SecretBytes::new(keys.0.to_vec()),
        SecretBytes::new(keys.1.to_vec()),
    ))
}

/// An HKDF output length, in bytes.
struct Length(usize);

impl OkmLength for Length {
    fn len(&self) -> usize {
        self.0
    }
}

/// Derives the key for the job's context with HKDF-SHA256.
pub(super) fn derive(job: &Job, bytes: usize) -> Option<SecretBytes> {
    let key = Salt::none(HKDF_SHA256).extract(job.key.expose());
    let mut out = SecretBytes::new(vec![0; bytes]);
    let context = [job.context.as_slice()];
    let okm = key.expand(&context, Length(bytes)).ok()?;
    okm.fill(out.expose_mut()).ok()?;
    Some(out)
}

/// Returns the tag that a plaintext's nonce is cut from. It depends on the associated data, because
/// reusing a nonce with different associated data would reveal the AES-GCM authentication key.
/// Without associated data, it matches OpenBao's nonce.
fn convergent_nonce(key: &SecretBytes, plaintext: &[u8], associated_data: &[u8]) -> hmac::Tag {
    let mut key = hmac::Key::new(hmac::HMAC_SHA256, key.expose());
    if !associated_data.is_empty() {
        let tag = hmac::sign(&key, associated_data);
        key = hmac::Key::new(hmac::HMAC_SHA256, tag.as_ref());
    }
    hmac::sign(&key, plaintext)
}
