//! Parses an OpenPGP public key, selects its currently valid encryption key, and encrypts to it.

use pgp::{
    composed::{Deserializable, MessageBuilder, SignedPublicKey, SignedPublicSubKey},
    crypto::sym::SymmetricKeyAlgorithm,
    packet::{PublicKey, PublicSubkey, Signature, SignatureType},
    types::{EncryptionKey, KeyDetails, Tag},
};
use rand::{rand_core::UnwrapErr, rngs::SysRng};
use zeroize::Zeroizing;

use crate::{PGP_KEY_BYTES_MAX, PGP_SIGNATURES_MAX, PgpError};

/// An OpenPGP public key that is valid for encryption.
pub struct PgpKey {
    recipient: Recipient,
    /// The primary key's fingerprint, in hex.
    fingerprint: String,
}

/// The primary key or subkey that messages are encrypted to.
enum Recipient {
    Primary(PublicKey),
    Subkey(PublicSubkey),
}

impl PgpKey {
    /// Parses a key and selects its newest encryption subkey that is valid at `now` (Unix seconds),
    /// or else the primary key.
    ///
    /// # Errors
    /// The input is not a valid public key, or contains no valid encryption key.
    pub fn parse(bytes: &[u8], now: u64) -> Result<Self, PgpError> {
        if bytes.len() > PGP_KEY_BYTES_MAX {
            return Err(PgpError::TooLong);
        }

        let (key, _) =
            SignedPublicKey::from_reader_single(bytes).map_err(|_| PgpError::Malformed)?;
        if signature_count(&key) > PGP_SIGNATURES_MAX {
            return Err(PgpError::TooManySignatures);
        }
        let self_signature = newest_self_signature(&key, now)
            .filter(|self_signature| !is_key_expired(self_signature, &key, now))
            .ok_or(PgpError::NotValid)?;

        let subkey = key
            .public_subkeys
            .iter()
            .filter(|subkey| is_valid_encryption_subkey(&key, subkey, now))
            .max_by_key(|subkey| subkey.created_at().as_secs());
        let recipient = match subkey {
            Some(subkey) => Recipient::Subkey(subkey.key.clone()),
            None if allows_encryption(self_signature) && key.algorithm().can_encrypt() => {
                Recipient::Primary(key.primary_key.clone())
            }
            None => return Err(PgpError::NoEncryption),
        };

        let fingerprint = hex::encode(key.fingerprint().as_bytes());
        let key = Self {
            recipient,
            fingerprint,
        };

        // Try encrypting now, so that an unusable key is reported before any shares are submitted.
        key.encrypt(b"a trial")?;
        Ok(key)
    }

    /// Returns the key's fingerprint, in hex.
    pub fn fingerprint(&self) -> &str {
        &self.fingerprint
    }

    /// Encrypts the plaintext into an OpenPGP message.
    ///
    /// # Errors
    /// Encryption fails.
    pub fn encrypt(&self, plaintext: &[u8]) -> Result<Vec<u8>, PgpError> {
        match &self.recipient {
            Recipient::Primary(key) => encrypt_to(key, plaintext),
            Recipient::Subkey(key) => encrypt_to(key, plaintext),
        }
    }
}

fn encrypt_to(key: &impl EncryptionKey, plaintext: &[u8]) -> Result<Vec<u8>, PgpError> {
    // This copy is zeroized once the message has been built.
    let plaintext = bytes::Bytes::from_owner(Zeroizing::new(plaintext.to_vec()));
    let random = &mut UnwrapErr(SysRng);
    let mut message =
        MessageBuilder::from_bytes("", plaintext).seipd_v1(random, SymmetricKeyAlgorithm::AES256);
    message
        .encrypt_to_key(random, key)
        .map_err(|_| PgpError::Failed)?;
    message.to_vec(random).map_err(|_| PgpError::Failed)
}

fn signature_count(key: &SignedPublicKey) -> usize {
    let details = &key.details;
    let users = details.users.iter().map(|user| user.signatures.len());
    let attributes = details.user_attributes.iter().map(|a| a.signatures.len());
    let subkeys = key.public_subkeys.iter().map(|sub| sub.signatures.len());
    let direct = details.direct_signatures.len() + details.revocation_signatures.len();
    direct + users.chain(attributes).chain(subkeys).sum::<usize>()
}

/// Returns the newest unexpired self-signature, or `None` if there is none or the key is revoked.
fn newest_self_signature(key: &SignedPublicKey, now: u64) -> Option<&Signature> {
    let primary = &key.primary_key;
    let details = &key.details;
    let mut revocations = details.revocation_signatures.iter();
    if revocations.any(|signature| signature.verify_key(primary).is_ok()) {
        return None;
    }

    let direct = details
        .direct_signatures
        .iter()
        .filter(|signature| signature.verify_key(primary).is_ok());
    let user_signatures = details.users.iter().filter_map(|user| {
        let is_self_signed = |signature: &&Signature| {
            let verified = signature.verify_certification(primary, Tag::UserId, &user.id);
            verified.is_ok()
        };
        let newest_matching = |predicate: fn(&Signature) -> bool| {
            let signatures = user
                .signatures
                .iter()
                .filter(move |signature| predicate(signature));
            newest(signatures.filter(is_self_signed))
        };

        let certified = newest_matching(Signature::is_certification)?;
        let revoked =
            newest_matching(|signature| signature.typ() == Some(SignatureType::CertRevocation));
        let is_revoked = revoked.is_some_and(|revoked| signed_at(revoked) >= signed_at(certified));
        (!is_revoked).then_some(certified)
    });

    let all = direct.chain(user_signatures);
    newest(all.filter(|signature| !is_signature_expired(signature, now)))
}

fn signed_at(signature: &Signature) -> Option<u32> {
    signature.created().map(|at| at.as_secs())
}

/// Returns whether the signature itself has expired.
fn is_signature_expired(signature: &Signature, now: u64) -> bool {
    let lifetime = signature
        .signature_expiration_time()
        .and_then(|lifetime| lifetime.as_secs())
        .unwrap_or(0);
    let expiry = u64::from(signed_at(signature).unwrap_or_default()) + u64::from(lifetime);
    lifetime > 0 && expiry <= now
}

fn newest<'a>(signatures: impl Iterator<Item = &'a Signature>) -> Option<&'a Signature> {
    signatures.max_by_key(|signature| signed_at(signature))
}

/// Returns whether the key has expired according to this signature.
fn is_key_expired(signature: &Signature, key: &impl KeyDetails, now: u64) -> bool {
    let lifetime = signature
        .key_expiration_time()
        .and_then(|lifetime| lifetime.as_secs())
        .unwrap_or(0);
    let expiry = u64::from(key.created_at().as_secs()) + u64::from(lifetime);
    lifetime > 0 && expiry <= now
}

fn allows_encryption(signature: &Signature) -> bool {
    let flags = signature.key_flags();
    flags.encrypt_comms() || flags.encrypt_storage()
}

fn is_valid_encryption_subkey(
    key: &SignedPublicKey,
    subkey: &SignedPublicSubKey,
    now: u64,
) -> bool {
    let is_valid = |signature: &&Signature| {
        let binds = signature.verify_subkey_binding(&key.primary_key, &subkey.key);
        binds.is_ok()
    };
    let signatures_of_type = |kind| {
        subkey
            .signatures
            .iter()
            .filter(move |signature| signature.typ() == Some(kind))
    };
    if !subkey.algorithm().can_encrypt()
        || signatures_of_type(SignatureType::SubkeyRevocation).any(|signature| is_valid(&signature))
    {
        return false;
    }
    let bindings = signatures_of_type(SignatureType::SubkeyBinding).filter(is_valid);
    let binding = newest(bindings.filter(|binding| !is_signature_expired(binding, now)));
    binding
        .is_some_and(|binding| allows_encryption(binding) && !is_key_expired(binding, subkey, now))
}

#[cfg(test)]
mod tests;
