//! Table `share_digests`: salted digests for recognizing valid key shares.
//!
//! - Key: fixed.
//! - Value (plaintext): a salt, and one digest per share. It is not encrypted, because sealed nodes
//!   use it to validate submitted shares.
//! - Lifetime: from init, replaced with each new set of shares. A cluster initialized before this
//!   table existed has no row until its next rekey.

use aws_lc_rs::hmac;
use prost::Message;
use subtle::{Choice, ConstantTimeEq};
use tenure_proto::state as proto;
use zeroize::Zeroizing;

use super::table::{FORMAT, Table, known_format};
use crate::{
    barrier::shamir::Share,
    random::{Random, array},
};

/// The table that holds the share digests.
pub enum ShareDigestSets {}

const SALT_BYTES: usize = 32;
const DIGEST_BYTES: usize = 32;

/// Salted digests of a set of shares.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShareDigests {
    salt: [u8; SALT_BYTES],
    digests: Vec<[u8; DIGEST_BYTES]>,
}

impl ShareDigests {
    /// Computes the digests of these shares with a new salt.
    pub fn from_shares(shares: &[Share], random: &mut dyn Random) -> Self {
        let salt = array(random);
        let mut digests: Vec<_> = shares.iter().map(|share| digest(&salt, share)).collect();
        // Sort, so that the order does not reveal which holder has which share.
        digests.sort_unstable();
        Self { salt, digests }
    }

    /// Returns whether `share` is one of the shares, in constant time.
    pub fn contains(&self, share: &Share) -> bool {
        let given = digest(&self.salt, share);
        let found = self.digests.iter().fold(Choice::from(0), |found, known| {
            found | known.as_slice().ct_eq(&given)
        });
        found.into()
    }

    /// Encodes the digests for storage, or for sending to a joining node.
    pub fn to_bytes(&self) -> Vec<u8> {
        let plain = proto::ShareDigests {
            format: FORMAT,
            salt: self.salt.to_vec(),
            digests: self.digests.iter().map(|digest| digest.to_vec()).collect(),
        };
        plain.encode_to_vec()
    }

    /// Decodes the digests. Returns `None` if the bytes are malformed or in an unknown format.
    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        let plain = proto::ShareDigests::decode(bytes)
            .ok()
            .filter(|p| known_format(p.format))?;
        let digests = plain.digests.into_iter();
        Some(Self {
            salt: plain.salt.try_into().ok()?,
            digests: digests
                .map(|digest| digest.try_into().ok())
                .collect::<Option<_>>()?,
        })
    }
}

fn digest(salt: &[u8], share: &Share) -> [u8; DIGEST_BYTES] {
    let key = hmac::Key::new(hmac::HMAC_SHA256, salt);
    let mut digest = [0; DIGEST_BYTES];
    digest.copy_from_slice(hmac::sign(&key, share.expose()).as_ref());
    digest
}

impl Table for ShareDigestSets {
    const ID: u8 = 6;
    const NAME: &'static str = "share_digests";
    const ENCRYPTED: bool = false;
    type Key = ();
    type Value = ShareDigests;

    fn write_key((): &(), _out: &mut Vec<u8>) {}

    fn read_key(bytes: &[u8]) -> Option<()> {
        bytes.is_empty().then_some(())
    }

    fn encode(value: &ShareDigests) -> Zeroizing<Vec<u8>> {
        Zeroizing::new(value.to_bytes())
    }

    fn decode(bytes: &[u8]) -> Option<ShareDigests> {
        ShareDigests::from_bytes(bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{testing::TestRandom, types::Secret};

    #[test]
    fn only_the_original_shares_match() {
        let mut random = TestRandom::new(1);
        let shares = crate::barrier::shamir::split(&[7; 32], 5, 3, &mut random).unwrap();
        let digests = ShareDigests::from_shares(&shares, &mut random);
        assert!(shares.iter().all(|share| digests.contains(share)));
        for share in &shares {
            let mut other = share.expose().clone();
            other[5] ^= 1;
            assert!(!digests.contains(&Secret::new(other)));
        }
        assert!(!digests.contains(&Secret::new(Vec::new())));
        assert_ne!(
            digests,
            ShareDigests::from_shares(&shares, &mut random),
            "salted"
        );
        assert_eq!(ShareDigests::from_bytes(&digests.to_bytes()), Some(digests));
    }
}
