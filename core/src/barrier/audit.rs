//! HMACs that replace sensitive values in audit records. An operator can search a device's records
//! for a known value, but cannot recover a value from them.

use aws_lc_rs::hmac;

/// The prefix of every hash, as in Vault's audit log.
const PREFIX: &str = "hmac-sha256:";
const DIGITS: usize = 64;

/// The HMAC key of one audit device.
pub struct AuditKey(hmac::Key);

impl AuditKey {
    pub(super) fn new(key: &[u8; 32]) -> Self {
        Self(hmac::Key::new(hmac::HMAC_SHA256, key))
    }

    /// Returns the prefixed, hex-encoded HMAC of `value`.
    pub fn hash(&self, value: &str) -> String {
        let mut text = String::with_capacity(PREFIX.len() + DIGITS);
        self.append_hash(value, &mut text);
        text
    }

    /// Appends the result of [`Self::hash`] to `text`.
    pub fn append_hash(&self, value: &str, text: &mut String) {
        let tag = hmac::sign(&self.0, value.as_bytes());
        let mut digits = [0; DIGITS];
        // This cannot fail: a tag has 32 bytes.
        let _ = hex::encode_to_slice(tag, &mut digits);

        text.extend([PREFIX, str::from_utf8(&digits).unwrap_or_default()]);
    }
}

#[cfg(test)]
mod tests {
    use crate::{
        barrier::{Barrier, Keyring},
        testing::TestRandom,
        types::UnixMillis,
    };

    #[test]
    fn hash_is_stable_and_differs_per_device() {
        let mut random = TestRandom::new(1);
        let keyring = Keyring::generate(UnixMillis::new(0), &mut random);
        let barrier = Barrier::new(&keyring).unwrap();
        let hash = barrier.audit_key("file").hash("value");
        let digits = hash.strip_prefix("hmac-sha256:").unwrap();
        assert!(digits.len() == 64 && digits.bytes().all(|digit| digit.is_ascii_hexdigit()));
        assert_ne!(hash, barrier.audit_key("other").hash("value"));
        assert_ne!(hash, barrier.audit_key("file").hash("value "));
        // The hash is stable across rotations, restarts and nodes, because audit logs are searched
        // years later.
        let rotated = keyring.rotated(UnixMillis::new(1), 1, &mut random);
        let rotated = Barrier::new(&rotated).unwrap();
        assert_eq!(hash, rotated.audit_key("file").hash("value"));
    }
}
