//! Encrypts key shares and root tokens to OpenPGP public keys, so that only the holder of the
//! private key can read them.

use std::sync::Arc;

use tenure_core::{
    barrier::shamir::Share,
    types::{Secret, UnixMillis},
};
use tenure_pgp::PgpError;
pub use tenure_pgp::PgpKey;
use tokio::sync::Semaphore;
use zeroize::Zeroizing;

use crate::{error::Error, limits::PGP_CHECKS_MAX};

/// Limits concurrent signature verification, which unauthenticated clients can trigger.
static CHECKS: Semaphore = Semaphore::const_new(PGP_CHECKS_MAX);

/// Checks that there is one key per share, or none at all.
///
/// # Errors
/// The number of keys is wrong.
pub fn check_count(field: &str, encoded: &[Vec<u8>], shares: u8) -> Result<(), Error> {
    if encoded.is_empty() || encoded.len() == usize::from(shares) {
        return Ok(());
    }
    let message = format!("{field} must contain one key for each share");
    Err(Error::invalid_argument(message))
}

/// Parses the keys from the request field `field`: one per share, or none.
///
/// # Errors
/// The number of keys is wrong, or a key is unusable. The message identifies the key.
pub async fn parse_keys(
    field: &'static str,
    encoded: Vec<Vec<u8>>,
    shares: u8,
    now: UnixMillis,
) -> Result<Arc<[PgpKey]>, Error> {
    check_count(field, &encoded, shares)?;
    if encoded.is_empty() {
        return Ok(Arc::default());
    }
    let _checking = CHECKS.acquire().await;
    // Verifying signatures is slow, so keep it off the async runtime.
    let parsed = tokio::task::spawn_blocking(move || {
        let keys = encoded.iter().enumerate().map(|(index, key)| {
            PgpKey::parse(key, now.as_seconds()).map_err(|error| {
                Error::invalid_argument(format!("{field}: key number {}: {error}", index + 1))
            })
        });
        keys.collect()
    });
    // The task fails only if the parser panics.
    let malformed = || Error::invalid_argument(format!("{field}: {}", PgpError::Malformed));
    parsed.await.unwrap_or_else(|_| Err(malformed()))
}

/// Parses the single key from the request field `field`. Returns `None` if it is empty.
///
/// # Errors
/// The key is unusable.
pub async fn parse_key(
    field: &'static str,
    encoded: Vec<u8>,
    now: UnixMillis,
) -> Result<Option<PgpKey>, Error> {
    if encoded.is_empty() {
        return Ok(None);
    }
    let _checking = CHECKS.acquire().await;
    let parsed = tokio::task::spawn_blocking(move || PgpKey::parse(&encoded, now.as_seconds()));
    let key = parsed
        .await
        .unwrap_or(Err(PgpError::Malformed))
        .map_err(|error| Error::invalid_argument(format!("{field}: {error}")))?;
    Ok(Some(key))
}

/// Encrypts each share, as hex digits, to its key. Returns the shares unchanged if there are no
/// keys.
///
/// # Errors
/// Encryption fails.
pub fn encrypt_shares(keys: &[PgpKey], shares: Vec<Share>) -> Result<Vec<Share>, Error> {
    if keys.is_empty() {
        return Ok(shares);
    }
    let pairs = keys.iter().zip(&shares);
    pairs
        .map(|(key, share)| {
            let digits = Zeroizing::new(hex::encode(share.expose()));
            key.encrypt(digits.as_bytes())
                .map(Secret::new)
                .map_err(|error| Error::internal(error.to_string()))
        })
        .collect()
}

/// Returns the keys' fingerprints, in hex.
pub fn fingerprints(keys: &[PgpKey]) -> Vec<String> {
    keys.iter()
        .map(|key| key.fingerprint().to_owned())
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const RSA: &[u8] = include_bytes!("../../../support/pgp/keys/rsa.asc");
    /// The fixture's creation time.
    const CREATED_MS: u64 = 1_795_340_000_000;

    #[tokio::test]
    async fn requires_one_valid_key_per_share() {
        let keys = |count| vec![RSA.to_vec(); count];
        let parse = async |count, shares| {
            parse_keys("pgp_keys", keys(count), shares, UnixMillis::new(CREATED_MS)).await
        };
        assert_eq!(parse(2, 2).await.unwrap().len(), 2);
        assert!(parse(0, 2).await.unwrap().is_empty());
        for (count, shares) in [(1, 2), (3, 2), (1, 0)] {
            let error = parse(count, shares).await.err().unwrap();
            assert_eq!(error.code, tonic::Code::InvalidArgument);
        }
        let mixed = vec![RSA.to_vec(), b"garbage".to_vec()];
        let error = parse_keys("pgp_keys", mixed, 2, UnixMillis::new(CREATED_MS))
            .await
            .err()
            .unwrap();
        assert!(error.message.contains("number 2"), "{}", error.message);
    }

    #[test]
    fn shares_are_unchanged_without_keys() {
        let shares = vec![Secret::new(vec![0x0a, 1]), Secret::new(vec![0xff, 2])];
        let bare = encrypt_shares(&[], shares).unwrap();
        assert_eq!(bare[0].expose(), &[0x0a, 1]);
    }
}
