//! Encrypts a token to the reader's public key. The format is Vault Agent's, for compatibility with
//! existing readers: X25519, optional HKDF-SHA256, and AES-256-GCM.

use std::path::Path;

use aws_lc_rs::{
    aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey},
    agreement::{EphemeralPrivateKey, UnparsedPublicKey, X25519, agree_ephemeral},
    hkdf::{HKDF_SHA256, Salt},
    rand::{SystemRandom, fill},
};
use base64::{Engine, engine::general_purpose::STANDARD};
use serde::Deserialize;
use serde_json::json;
use tenure_client::Secret;
use zeroize::Zeroizing;

use super::config::EncryptionConfig;

const KEY_BYTES: usize = 32;

/// The content of the reader's public key file.
#[derive(Deserialize)]
struct PublicKey {
    curve25519_public_key: String,
}

/// Encrypts `text` to the public key in the configured file.
pub(super) fn encrypt(config: &EncryptionConfig, text: &Secret) -> Result<Secret, String> {
    let reader_public = public_key(&config.public_key)
        .map_err(|problem| format!("{}: {problem}", config.public_key.display()))?;
    let failed = |_| "failed to encrypt the token".to_owned();

    // Use a new ephemeral key each time, so that a later compromise of the agent cannot decrypt
    // earlier files.
    let private = EphemeralPrivateKey::generate(&X25519, &SystemRandom::new()).map_err(failed)?;
    let public = private.compute_public_key().map_err(failed)?;
    let public = public.as_ref();

    let peer = UnparsedPublicKey::new(&X25519, reader_public.as_slice());
    let key = agree_ephemeral(private, peer, "invalid public key", |secret| {
        let key = if config.derives_key {
            derive(secret, public, &reader_public)
        } else {
            Zeroizing::new(<[u8; KEY_BYTES]>::try_from(secret).unwrap_or_default())
        };
        Ok(key)
    })
    .map_err(|problem| format!("{}: {problem}", config.public_key.display()))?;

    let mut nonce = [0; NONCE_LEN];
    fill(&mut nonce).map_err(failed)?;
    let cipher = LessSafeKey::new(UnboundKey::new(&AES_256_GCM, key.as_slice()).map_err(failed)?);
    let mut payload = Zeroizing::new(text.expose().as_bytes().to_vec());
    let aad = Aad::from(config.aad.as_bytes());
    let aead_nonce = Nonce::from(&nonce);
    cipher
        .seal_in_place_append_tag(aead_nonce, aad, &mut *payload)
        .map_err(failed)?;

    let envelope = json!({
        "curve25519_public_key": STANDARD.encode(public),
        "nonce": STANDARD.encode(nonce),
        "encrypted_payload": STANDARD.encode(payload.as_slice()),
    });
    Ok(Secret::new(envelope.to_string()))
}

fn public_key(path: &Path) -> Result<Vec<u8>, String> {
    let text = std::fs::read(path).map_err(|error| error.to_string())?;
    let shape = "must contain {\"curve25519_public_key\": \"…\"} with a base64-encoded 32-byte key";
    let key: PublicKey = serde_json::from_slice(&text).map_err(|_| shape)?;
    let bytes = STANDARD.decode(key.curve25519_public_key).ok();
    let bytes = bytes.filter(|bytes| bytes.len() == KEY_BYTES);
    Ok(bytes.ok_or(shape)?)
}

/// Derives the key from the shared secret and both public keys. They are sorted, so that both sides
/// get the same result.
fn derive(secret: &[u8], one: &[u8], other: &[u8]) -> Zeroizing<[u8; KEY_BYTES]> {
    let (first, second) = if one < other {
        (one, other)
    } else {
        (other, one)
    };
    let mut key = Zeroizing::new([0; KEY_BYTES]);
    let derived = Salt::new(HKDF_SHA256, first).extract(secret);
    let info = [second];
    let filled = derived
        .expand(&info, HKDF_SHA256)
        .and_then(|derived| derived.fill(key.as_mut_slice()));
    // The output is one hash long, so HKDF cannot fail.
    debug_assert!(filled.is_ok());
    key
}

#[cfg(test)]
mod tests {
    use aws_lc_rs::agreement::{PrivateKey, agree};

    use super::*;

    /// Decrypts as a reader that follows Vault's documentation would.
    fn decrypt(reader: &PrivateKey, derives_key: bool, aad: &str, text: &str) -> Option<String> {
        let envelope: serde_json::Value = serde_json::from_str(text).unwrap();
        let part = |name: &str| STANDARD.decode(envelope[name].as_str().unwrap()).unwrap();
        let agent_public = part("curve25519_public_key");
        let reader_public = reader.compute_public_key().unwrap();
        let peer = UnparsedPublicKey::new(&X25519, &agent_public);
        let key = agree(reader, peer, (), |secret| {
            Ok(if derives_key {
                derive(secret, reader_public.as_ref(), &agent_public).to_vec()
            } else {
                secret.to_vec()
            })
        });
        let cipher = LessSafeKey::new(UnboundKey::new(&AES_256_GCM, &key.unwrap()).unwrap());
        let nonce = Nonce::try_assume_unique_for_key(&part("nonce")).unwrap();
        let mut payload = part("encrypted_payload");
        let decrypted = cipher.open_in_place(nonce, Aad::from(aad.as_bytes()), &mut payload);
        Some(String::from_utf8(decrypted.ok()?.to_vec()).unwrap())
    }

    #[test]
    fn only_the_intended_reader_can_decrypt() {
        let dir = tempfile::tempdir().unwrap();
        let (reader, other) = (
            PrivateKey::generate(&X25519).unwrap(),
            PrivateKey::generate(&X25519).unwrap(),
        );
        let path = dir.path().join("key.json");
        let public = STANDARD.encode(reader.compute_public_key().unwrap());
        std::fs::write(&path, json!({"curve25519_public_key": public}).to_string()).unwrap();
        for derives_key in [false, true] {
            let config = EncryptionConfig {
                public_key: path.clone(),
                derives_key,
                aad: "app".to_owned(),
            };
            let text = encrypt(&config, &Secret::new("hvs.canary")).unwrap();
            assert!(!text.expose().contains("canary"));
            let decrypted = |key, aad| decrypt(key, derives_key, aad, text.expose());
            assert_eq!(decrypted(&reader, "app").as_deref(), Some("hvs.canary"));
            assert_eq!(decrypted(&reader, "web"), None);
            assert_eq!(decrypted(&other, "app"), None);
        }
        for bad in ["", "{}", r#"{"curve25519_public_key": "AAAA"}"#] {
            std::fs::write(&path, bad).unwrap();
            let config = EncryptionConfig {
                public_key: path.clone(),
                derives_key: false,
                aad: String::new(),
            };
            assert!(encrypt(&config, &Secret::new("x")).is_err(), "{bad}");
        }
    }
}
