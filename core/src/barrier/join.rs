//! The join exchange. A joining node proves that its operator holds a quorum of unseal shares by
//! decrypting a challenge, and the cluster proves the same to the node. The challenge carries its
//! own state, so unauthenticated clients cannot make the cluster store anything.
//!
//! The exchange proves only knowledge of the root key. The caller decides who may join, and the
//! connection must already be bound to the joining node's public key.

use aws_lc_rs::hmac;
use subtle::ConstantTimeEq;
use zeroize::Zeroizing;

use super::{
    aead::{AeadKey, NONCE_BYTES},
    keyring::RootKey,
    sealed::{Layout, ROOT_TERM},
};
use crate::{
    random::{Random, array},
    types::{Secret, UnixMillis},
};

const JOIN_CONTEXT: &[u8] = b"tenure join v1";
const CHALLENGE_CONTEXT: &[u8] = b"tenure join challenge v1";
const PROOF_CONTEXT: &[u8] = b"tenure join proof v1";
const KEPT_CONTEXT: &[u8] = b"tenure join kept key v1";
/// Shorter than any input to a proof, so the two cannot collide. Its HMAC never leaves the process.
const SAME_ROOT_CONTEXT: &[u8] = b"tenure same root v1";

/// The length of a challenge's secret in bytes.
pub const ANSWER_BYTES: usize = 32;
/// The length of the cluster's proof in bytes.
pub const PROOF_BYTES: usize = 32;

/// The random secret inside a challenge, which is also the correct response. Only a holder of the
/// root key can recover it.
pub type Answer = Secret<[u8; ANSWER_BYTES]>;

/// An error in the join exchange.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum JoinError {
    /// The challenge was issued for another public key, by another cluster, or under another root
    /// key.
    #[error("failed to decrypt the join challenge: the keys do not match")]
    Challenge,
    /// The response arrived after the challenge expired.
    #[error("the join challenge has expired")]
    Expired,
    /// The response does not match the challenge.
    #[error("incorrect response to the join challenge")]
    Answer,
    /// The cluster failed to prove that it holds the same root key.
    #[error("the cluster failed to prove that it holds the same key")]
    Proof,
}

/// The keys of the join exchange, derived from the root key.
pub struct JoinKey {
    challenge: AeadKey,
    proof: hmac::Key,
}

impl JoinKey {
    /// Returns whether both were derived from the same root key.
    pub fn is_of_root_of(&self, other: &Self) -> bool {
        let mark = |key: &Self| hmac::sign(&key.proof, SAME_ROOT_CONTEXT);
        mark(self).as_ref().ct_eq(mark(other).as_ref()).into()
    }

    /// Derives the join keys from `root`.
    pub fn derive(root: &RootKey) -> Result<Self, JoinError> {
        let join = derive(root.expose(), JOIN_CONTEXT);
        let challenge = derive(&join, CHALLENGE_CONTEXT);
        let proof = derive(&join, PROOF_CONTEXT);
        Ok(Self {
            challenge: AeadKey::new(&challenge).map_err(|_| JoinError::Challenge)?,
            proof: hmac::Key::new(hmac::HMAC_SHA256, proof.as_slice()),
        })
    }

    /// Creates a challenge for the node whose public key is `joiner_key`.
    pub fn challenge(
        &self,
        joiner_key: &[u8],
        expires: UnixMillis,
        random: &mut dyn Random,
    ) -> Result<Vec<u8>, JoinError> {
        let answer = Secret::new(array(random));
        self.seal(&answer, &associated(joiner_key), expires, random)
    }

    /// Encrypts a random key that replaces the root key for one exchange. Only this cluster can
    /// decrypt it. The joining node sends it back, so the cluster stores nothing.
    ///
    /// # Errors
    /// Fails if encryption fails.
    pub fn keep(
        &self,
        key: &RootKey,
        expires: UnixMillis,
        random: &mut dyn Random,
    ) -> Result<Vec<u8>, JoinError> {
        let mut bytes = [0; ANSWER_BYTES];
        bytes.copy_from_slice(key.expose());
        self.seal(&Secret::new(bytes), KEPT_CONTEXT, expires, random)
    }

    /// Decrypts a key that [`JoinKey::wrap_key`] encrypted.
    ///
    /// # Errors
    /// The key was encrypted by another cluster, or has expired.
    pub fn kept(&self, sealed: &[u8], now: UnixMillis) -> Result<RootKey, JoinError> {
        let (key, expires) = self.open(KEPT_CONTEXT, sealed)?;
        if now >= expires {
            return Err(JoinError::Expired);
        }
        RootKey::from_slice(key.expose()).ok_or(JoinError::Challenge)
    }

    fn seal(
        &self,
        secret: &Answer,
        associated: &[u8],
        expires: UnixMillis,
        random: &mut dyn Random,
    ) -> Result<Vec<u8>, JoinError> {
        let mut plain = Zeroizing::new([0; ANSWER_BYTES + 8]);
        plain[..ANSWER_BYTES].copy_from_slice(secret.expose());
        plain[ANSWER_BYTES..].copy_from_slice(&expires.get().to_be_bytes());
        let nonce: [u8; NONCE_BYTES] = array(random);
        let mut out = Layout {
            term: ROOT_TERM,
            nonce: &nonce,
        }
        .start(plain.len());
        self.challenge
            .seal(&nonce, associated, plain.as_slice(), &mut out)
            .map_err(|_| JoinError::Challenge)?;
        Ok(out)
    }

    /// On the joining node: decrypts a challenge issued for its public key and returns the
    /// response.
    pub fn answer(&self, joiner_key: &[u8], challenge: &[u8]) -> Result<Answer, JoinError> {
        Ok(self.open(&associated(joiner_key), challenge)?.0)
    }

    /// On the cluster: checks that it issued the challenge, that the challenge has not expired, and
    /// that the response matches.
    pub fn verify(
        &self,
        joiner_key: &[u8],
        challenge: &[u8],
        answer: &[u8],
        now: UnixMillis,
    ) -> Result<Answer, JoinError> {
        let (expected, expires) = self.open(&associated(joiner_key), challenge)?;
        if now >= expires {
            return Err(JoinError::Expired);
        }
        if bool::from(expected.expose().as_slice().ct_eq(answer)) {
            Ok(expected)
        } else {
            Err(JoinError::Answer)
        }
    }

    /// On the cluster: returns a proof that it holds the root key. The proof also authenticates the
    /// cluster ID and membership.
    pub fn prove(
        &self,
        answer: &Answer,
        cluster_id: &[u8],
        membership: &[u8],
    ) -> [u8; PROOF_BYTES] {
        let mut proof = [0; PROOF_BYTES];
        proof.copy_from_slice(
            self.proof_context(answer, cluster_id, membership)
                .sign()
                .as_ref(),
        );
        proof
    }

    /// On the joining node: verifies the proof from [`JoinKey::prove`].
    pub fn verify_proof(
        &self,
        answer: &Answer,
        cluster_id: &[u8],
        membership: &[u8],
        proof: &[u8],
    ) -> Result<(), JoinError> {
        let expected = self.prove(answer, cluster_id, membership);
        if expected.as_slice().ct_eq(proof).into() {
            Ok(())
        } else {
            Err(JoinError::Proof)
        }
    }

    fn proof_context(
        &self,
        answer: &Answer,
        cluster_id: &[u8],
        membership: &[u8],
    ) -> hmac::Context {
        let mut context = hmac::Context::with_key(&self.proof);
        for part in [answer.expose().as_slice(), cluster_id, membership] {
            context.update(&(part.len() as u64).to_be_bytes());
            context.update(part);
        }
        context
    }

    fn open(&self, associated: &[u8], challenge: &[u8]) -> Result<(Answer, UnixMillis), JoinError> {
        let (layout, ciphertext) = Layout::parse_root(challenge).ok_or(JoinError::Challenge)?;
        let plain = self
            .challenge
            .open(layout.nonce, associated, ciphertext)
            .map_err(|_| JoinError::Challenge)?;
        let (answer, expires) = plain
            .split_first_chunk::<ANSWER_BYTES>()
            .ok_or(JoinError::Challenge)?;
        let expires = expires.try_into().map_err(|_| JoinError::Challenge)?;
        Ok((
            Secret::new(*answer),
            UnixMillis::new(u64::from_be_bytes(expires)),
        ))
    }
}

fn associated(joiner_key: &[u8]) -> Vec<u8> {
    [CHALLENGE_CONTEXT, joiner_key].concat()
}

/// Derives a key with HMAC-SHA256. No extract step is needed, because the input is already a
/// full-strength key.
fn derive(key: &[u8; 32], context: &[u8]) -> Zeroizing<[u8; 32]> {
    let key = hmac::Key::new(hmac::HMAC_SHA256, key);
    let mut derived = Zeroizing::new([0; 32]);
    derived.copy_from_slice(hmac::sign(&key, context).as_ref());
    derived
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::TestRandom;

    const NOW: UnixMillis = UnixMillis::new(1_000);
    const END: UnixMillis = UnixMillis::new(2_000);

    #[test]
    fn both_sides_prove_the_root_key() {
        let mut random = TestRandom::new(1);
        let root = RootKey::generate(&mut random);
        let (cluster, joiner) = (
            JoinKey::derive(&root).unwrap(),
            JoinKey::derive(&root).unwrap(),
        );
        let challenge = cluster.challenge(b"joiner", END, &mut random).unwrap();
        let answer = joiner.answer(b"joiner", &challenge).unwrap();
        let seen = cluster
            .verify(b"joiner", &challenge, answer.expose(), NOW)
            .unwrap();
        let proof = cluster.prove(&seen, b"cluster", b"members");
        assert_eq!(
            joiner.verify_proof(&answer, b"cluster", b"members", &proof),
            Ok(())
        );
        assert_eq!(
            joiner.verify_proof(&answer, b"other", b"members", &proof),
            Err(JoinError::Proof)
        );
        assert_eq!(
            joiner.verify_proof(&answer, b"cluster", b"more", &proof),
            Err(JoinError::Proof)
        );
        assert_eq!(
            joiner.verify_proof(&answer, b"clusterm", b"embers", &proof),
            Err(JoinError::Proof)
        );
    }

    #[test]
    fn a_kept_key_is_for_this_cluster_and_a_while() {
        let mut random = TestRandom::new(3);
        let cluster = JoinKey::derive(&RootKey::generate(&mut random)).unwrap();
        let other = JoinKey::derive(&RootKey::generate(&mut random)).unwrap();
        let key = RootKey::generate(&mut random);
        let kept = cluster.keep(&key, END, &mut random).unwrap();
        assert!(cluster.kept(&kept, NOW).unwrap() == key);
        assert_eq!(cluster.kept(&kept, END).err(), Some(JoinError::Expired));
        assert_eq!(other.kept(&kept, NOW).err(), Some(JoinError::Challenge));
        // A wrapped key and a challenge are not interchangeable.
        assert!(cluster.answer(b"joiner", &kept).is_err());
        let challenge = cluster.challenge(b"joiner", END, &mut random).unwrap();
        assert!(cluster.kept(&challenge, NOW).is_err());
    }

    #[test]
    fn strangers_fail() {
        let mut random = TestRandom::new(2);
        let cluster = JoinKey::derive(&RootKey::generate(&mut random)).unwrap();
        let stranger = JoinKey::derive(&RootKey::generate(&mut random)).unwrap();
        let challenge = cluster.challenge(b"joiner", END, &mut random).unwrap();
        assert_eq!(
            stranger.answer(b"joiner", &challenge).err(),
            Some(JoinError::Challenge)
        );
        assert_eq!(
            cluster.answer(b"another", &challenge).err(),
            Some(JoinError::Challenge)
        );
        let answer = cluster.answer(b"joiner", &challenge).unwrap();
        let verify =
            |key: &[u8], answer: &[u8], now| cluster.verify(key, &challenge, answer, now).err();
        assert_eq!(verify(b"joiner", &[0; 32], NOW), Some(JoinError::Answer));
        assert_eq!(verify(b"joiner", b"", NOW), Some(JoinError::Answer));
        assert_eq!(
            verify(b"another", answer.expose(), NOW),
            Some(JoinError::Challenge)
        );
        assert_eq!(
            verify(b"joiner", answer.expose(), END),
            Some(JoinError::Expired)
        );
        assert_eq!(verify(b"joiner", answer.expose(), NOW), None);
    }
}
