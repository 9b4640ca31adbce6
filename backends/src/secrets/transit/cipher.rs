//! Encryption, decryption and key derivation. The output is byte-compatible with Vault and OpenBao.

use aws_lc_rs::{
    aead::{Aad, Algorithm, LessSafeKey, NONCE_LEN, Nonce, UnboundKey},
    hkdf::{HKDF_SHA256, KeyType as OkmLength, Salt},
    hmac, rand,
    rsa::{
        OAEP_SHA256_MGF1SHA256, OaepPrivateDecryptingKey, OaepPublicEncryptingKey,
        PrivateDecryptingKey, PublicEncryptingKey,
    },
};

use super::{job::Job, material::SecretBytes};

/// The size of the key that derives nonces for convergent encryption.
const NONCE_KEY_BYTES: usize = 32;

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
    let mut nonce = [0; NONCE_LEN];
    match job.convergent {
        true => nonce = convergent_nonce(&nonce_key, plaintext, &job.associated_data)?,
        false => rand::fill(&mut nonce).ok()?,
    }
    let mut out = Vec::with_capacity(NONCE_LEN + plaintext.len() + algorithm.tag_len());
    out.extend_from_slice(&nonce);
    out.extend_from_slice(plaintext);
    let (_, text) = out.split_at_mut_checked(NONCE_LEN)?;
    let nonce = Nonce::assume_unique_for_key(nonce);
    let associated_data = Aad::from(job.associated_data.as_slice());
    let tag = key.seal_in_place_separate_tag(nonce, associated_data, text);
    out.extend_from_slice(tag.ok()?.as_ref());
    Some(SecretBytes::new(out))
}

/// Returns the plaintext, or `None` if the ciphertext, key and associated data do not match.
pub(super) fn decrypt(job: &Job) -> Option<SecretBytes> {
    let ciphertext = job.input.expose();
    let Some(algorithm) = job.key_type().aead() else {
        let key = PrivateDecryptingKey::from_pkcs8(job.key.expose()).ok()?;
        let key = OaepPrivateDecryptingKey::new(key).ok()?;
        let mut out = SecretBytes::new(vec![0; key.min_output_size()]);
        let length = key.decrypt(&OAEP_SHA256_MGF1SHA256, ciphertext, out.expose_mut(), None);
        let length = length.ok()?.len();
        out.truncate(length);
        return Some(out);
    };
    let (key, _) = encryption_keys(job, algorithm)?;
    let (nonce, text) = ciphertext.split_at_checked(NONCE_LEN)?;
    let nonce = Nonce::try_assume_unique_for_key(nonce).ok()?;
    let mut out = SecretBytes::new(text.to_vec());
    let associated_data = Aad::from(job.associated_data.as_slice());
    let opened = key.open_in_place(nonce, associated_data, out.expose_mut());
    let length = opened.ok()?.len();
    out.truncate(length);
    Some(out)
}

/// Returns the encryption key and, for convergent encryption, the nonce key. One derivation
/// produces both.
fn encryption_keys(job: &Job, algorithm: &'static Algorithm) -> Option<(LessSafeKey, SecretBytes)> {
    let aead_key = |key: &[u8]| Some(LessSafeKey::new(UnboundKey::new(algorithm, key).ok()?));
    if job.context.is_empty() {
        return Some((aead_key(job.key.expose())?, SecretBytes::default()));
    }
    let nonce_key_bytes = if job.convergent { NONCE_KEY_BYTES } else { 0 };
    let derived = derive(job, algorithm.key_len() + nonce_key_bytes)?;
    let (key, nonce_key) = derived.expose().split_at_checked(algorithm.key_len())?;
    Some((aead_key(key)?, SecretBytes::new(nonce_key.to_vec())))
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

/// Returns the deterministic nonce for a plaintext. It also depends on the associated data, because
/// reusing a nonce with different associated data would reveal the AES-GCM authentication key.
/// Without associated data, it matches OpenBao's nonce.
fn convergent_nonce(
    key: &SecretBytes,
    plaintext: &[u8],
    associated_data: &[u8],
) -> Option<[u8; NONCE_LEN]> {
    let mut key = hmac::Key::new(hmac::HMAC_SHA256, key.expose());
    if !associated_data.is_empty() {
        let tag = hmac::sign(&key, associated_data);
        key = hmac::Key::new(hmac::HMAC_SHA256, tag.as_ref());
    }
    let tag = hmac::sign(&key, plaintext);
    tag.as_ref().first_chunk().copied()
}
