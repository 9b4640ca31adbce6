//! Hashes passwords as PostgreSQL stores them (RFC 5803). `postgres_protocol` can do that too, but
//! sets up the HMAC key again in each iteration, which doubles the work.

use std::num::NonZeroU32;

use aws_lc_rs::{digest, hmac, pbkdf2};
use base64::{Engine, engine::general_purpose::STANDARD};
use postgres_protocol::password::scram_sha_256;
use tenure_core::random::Random;
use zeroize::Zeroizing;

use crate::random::SystemRandom;

/// The prefix of a password hash.
pub(super) const SCRAM_PREFIX: &str = "SCRAM-SHA-256$";
/// PostgreSQL's default.
const ITERATIONS: NonZeroU32 = NonZeroU32::new(4096).unwrap();

/// Returns a password's hash, with a random salt. It needs no escaping in an SQL string.
pub(super) fn hash_password(password: &str) -> String {
    // Such a password needs SASLprep, which never changes ASCII.
    if !password.is_ascii() {
        return scram_sha_256(password.as_bytes());
    }

    let mut salt = [0; 16];
    SystemRandom.fill(&mut salt);
    hash_with_salt(password.as_bytes(), &salt)
}

fn hash_with_salt(password: &[u8], salt: &[u8]) -> String {
    let mut salted = Zeroizing::new([0; digest::SHA256_OUTPUT_LEN]);
    pbkdf2::derive(
        pbkdf2::PBKDF2_HMAC_SHA256,
        ITERATIONS,
        salt,
        password,
        &mut *salted,
    );

    let key = hmac::Key::new(hmac::HMAC_SHA256, &*salted);
    let stored_key = digest::digest(&digest::SHA256, hmac::sign(&key, b"Client Key").as_ref());
    let server_key = hmac::sign(&key, b"Server Key");

    format!(
        "{SCRAM_PREFIX}{ITERATIONS}:{}${}:{}",
        STANDARD.encode(salt),
        STANDARD.encode(stored_key),
        STANDARD.encode(server_key)
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn salt(hash: &str) -> Vec<u8> {
        STANDARD
            .decode(hash.split([':', '$']).nth(2).unwrap())
            .unwrap()
    }

    #[test]
    fn hashes_match_those_of_the_client_library() {
        for password in ["", "it's a\tpassword\x7f", &"Long -".repeat(20)] {
            let expected = scram_sha_256(password.as_bytes());

            assert_eq!(
                hash_with_salt(password.as_bytes(), &salt(&expected)),
                expected
            );
        }
    }

    #[test]
    fn unicode_is_normalized() {
        let hash = hash_password("\u{2168}");

        assert_eq!(hash, hash_with_salt(b"IX", &salt(&hash)));
    }

    #[test]
    fn each_hash_has_its_own_salt() {
        assert_ne!(hash_password("a"), hash_password("a"));
    }
}
