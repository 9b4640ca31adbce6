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
    sealed::{CiphertextHeader, ROOT_TERM},
};
use crate::{
    random::{Random, array},
    types::{Secret, UnixMillis},
};

const JOIN_CONTEXT: &[u8] = b"tenure join v1";
const CHALLENGE_CONTEXT: &[u8] = b"tenure join challenge v1";
const PROOF_CONTEXT: &[u8] = b"tenure join proof v1";
const WRAPPED_KEY_CONTEXT: &[u8] = b"tenure join kept key v1";
/// The message that `has_same_root` signs with the proof key to compare two keys. It is shorter
/// than any input to a proof, so its HMAC cannot serve as a proof. That HMAC never leaves the
/// process.
const SAME_ROOT_CONTEXT: &[u8] = b"tenure same root v1";

/// The length of a challenge's secret in bytes.
pub const CHALLENGE_SECRET_BYTES: usize = 32;
/// The length of the cluster's proof in bytes.
pub const PROOF_BYTES: usize = 32;

/// The random secret inside a challenge, which is also the correct response. Only a holder of the
/// root key can recover it.
pub type ChallengeSecret = Secret<[u8; CHALLENGE_SECRET_BYTES]>;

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
    WrongResponse,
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
    pub fn has_same_root(&self, other: &Self) -> bool {
        let fingerprint = |key: &Self| hmac::sign(&key.proof, SAME_ROOT_CONTEXT);
        fingerprint(self)
            .as_ref()
            .ct_eq(fingerprint(other).as_ref())
            .into()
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
        let response = Secret::new(array(random));
        self.seal(
            &response,
            &challenge_associated_data(joiner_key),
            expires,
            random,
        )
    }

    /// Encrypts a random key that replaces the root key for one exchange. Only this cluster can
    /// decrypt it. The joining node sends it back, so the cluster stores nothing.
    ///
    /// # Errors
    /// Fails if encryption fails.
    pub fn wrap_key(
        &self,
        key: &RootKey,
        expires: UnixMillis,
        random: &mut dyn Random,
    ) -> Result<Vec<u8>, JoinError> {
        let mut bytes = [0; CHALLENGE_SECRET_BYTES];
        bytes.copy_from_slice(key.expose());
        self.seal(&Secret::new(bytes), WRAPPED_KEY_CONTEXT, expires, random)
    }

    /// Decrypts a key that [`JoinKey::wrap_key`] encrypted.
    ///
    /// # Errors
    /// The key was encrypted by another cluster, or has expired.
    pub fn unwrap_key(&self, sealed: &[u8], now: UnixMillis) -> Result<RootKey, JoinError> {
        let (key, expires) = self.open(WRAPPED_KEY_CONTEXT, sealed)?;
        if now >= expires {
            return Err(JoinError::Expired);
        }
        RootKey::from_slice(key.expose()).ok_or(JoinError::Challenge)
    }

    fn seal(
        &self,
        secret: &ChallengeSecret,
        associated: &[u8],
        expires: UnixMillis,
        random: &mut dyn Random,
    ) -> Result<Vec<u8>, JoinError> {
        let mut plaintext = Zeroizing::new([0; CHALLENGE_SECRET_BYTES + 8]);
        plaintext[..CHALLENGE_SECRET_BYTES].copy_from_slice(secret.expose());
        plaintext[CHALLENGE_SECRET_BYTES..].copy_from_slice(&expires.get().to_be_bytes());
        let nonce: [u8; NONCE_BYTES] = array(random);
        let mut out = CiphertextHeader {
            term: ROOT_TERM,
            nonce: &nonce,
        }
        .start_buffer(plaintext.len());
        self.challenge
            .seal(&nonce, associated, plaintext.as_slice(), &mut out)
            .map_err(|_| JoinError::Challenge)?;
        Ok(out)
    }

    /// On the joining node: decrypts a challenge issued for its public key and returns the
    /// response.
    pub fn respond(
        &self,
        joiner_key: &[u8],
        challenge: &[u8],
    ) -> Result<ChallengeSecret, JoinError> {
        Ok(self
            .open(&challenge_associated_data(joiner_key), challenge)?
            .0)
    }

    /// On the cluster: checks that it issued the challenge, that the challenge has not expired, and
    /// that the response matches.
    pub fn verify(
        &self,
        joiner_key: &[u8],
        challenge: &[u8],
        response: &[u8],
        now: UnixMillis,
    ) -> Result<ChallengeSecret, JoinError> {
        let (expected, expires) = self.open(&challenge_associated_data(joiner_key), challenge)?;
        if now >= expires {
            return Err(JoinError::Expired);
        }
        if bool::from(expected.expose().as_slice().ct_eq(response)) {
            Ok(expected)
        } else {
            Err(JoinError::WrongResponse)
        }
    }

    /// On the cluster: returns a proof that it holds the root key. The proof also authenticates the
    /// cluster ID and membership.
    pub fn prove(
        &self,
        response: &ChallengeSecret,
        cluster_id: &[u8],
        membership: &[u8],
    ) -> [u8; PROOF_BYTES] {
        let mut proof = [0; PROOF_BYTES];
        proof.copy_from_slice(
            self.proof_context(response, cluster_id, membership)
                .sign()
                .as_ref(),
        );
        proof
    }

    /// On the joining node: verifies the proof from [`JoinKey::prove`].
    pub fn verify_proof(
        &self,
        response: &ChallengeSecret,
        cluster_id: &[u8],
        membership: &[u8],
        proof: &[u8],
    ) -> Result<(), JoinError> {
        let expected = self.prove(response, cluster_id, membership);
        if expected.as_slice().ct_eq(proof).into() {
            Ok(())
        } else {
            Err(JoinError::Proof)
        }
    }

    fn proof_context(
        &self,
        response: &ChallengeSecret,
        cluster_id: &[u8],
        membership: &[u8],
    ) -> hmac::Context {
        let mut context = hmac::Context::with_key(&self.proof);
        for part in [response.expose().as_slice(), cluster_id, membership] {
            context.update(&(part.len() as u64).to_be_bytes());
            context.update(part);
        }
        context
    }

    fn open(
        &self,
        associated: &[u8],
        challenge: &[u8],
    ) -> Result<(ChallengeSecret, UnixMillis), JoinError> {
        let (layout, ciphertext) =
            CiphertextHeader::parse_root(challenge).ok_or(JoinError::Challenge)?;
        let plaintext = self
            .challenge
            .open(layout.nonce, associated, ciphertext)
            .map_err(|_| JoinError::Challenge)?;
        let (response, expires) = plaintext
            .split_first_chunk::<CHALLENGE_SECRET_BYTES>()
            .ok_or(JoinError::Challenge)?;
        let expires = expires.try_into().map_err(|_| JoinError::Challenge)?;
        Ok((
            Secret::new(*response),
            UnixMillis::new(u64::from_be_bytes(expires)),
        ))
    }
}

fn challenge_associated_data(joiner_key: &[u8]) -> Vec<u8> {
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
    const EXPIRY: UnixMillis = UnixMillis::new(2_000);

    #[test]
    fn both_sides_prove_the_root_key() {
        let mut random = TestRandom::new(1);
        let root = RootKey::generate(&mut random);
        let (cluster, joiner) = (
            JoinKey::derive(&root).unwrap(),
            JoinKey::derive(&root).unwrap(),
        );
        let challenge = cluster.challenge(b"joiner", EXPIRY, &mut random).unwrap();
        let response = joiner.respond(b"joiner", &challenge).unwrap();
        let verified = cluster
            .verify(b"joiner", &challenge, response.expose(), NOW)
            .unwrap();
        let proof = cluster.prove(&verified, b"cluster", b"members");
        assert_eq!(
            joiner.verify_proof(&response, b"cluster", b"members", &proof),
            Ok(())
        );
        assert_eq!(
            joiner.verify_proof(&response, b"other", b"members", &proof),
            Err(JoinError::Proof)
        );
        assert_eq!(
            joiner.verify_proof(&response, b"cluster", b"more", &proof),
            Err(JoinError::Proof)
        );
        assert_eq!(
            joiner.verify_proof(&response, b"clusterm", b"embers", &proof),
            Err(JoinError::Proof)
        );
    }

    #[test]
    fn wrapped_key_is_bound_to_the_cluster_and_expires() {
        let mut random = TestRandom::new(3);
        let cluster = JoinKey::derive(&RootKey::generate(&mut random)).unwrap();
        let other = JoinKey::derive(&RootKey::generate(&mut random)).unwrap();
        let key = RootKey::generate(&mut random);
        let wrapped = cluster.wrap_key(&key, EXPIRY, &mut random).unwrap();
        assert!(cluster.unwrap_key(&wrapped, NOW).unwrap() == key);
        assert_eq!(
            cluster.unwrap_key(&wrapped, EXPIRY).err(),
            Some(JoinError::Expired)
        );
        assert_eq!(
            other.unwrap_key(&wrapped, NOW).err(),
            Some(JoinError::Challenge)
        );
        // A wrapped key and a challenge are not interchangeable.
        assert!(cluster.respond(b"joiner", &wrapped).is_err());
        let challenge = cluster.challenge(b"joiner", EXPIRY, &mut random).unwrap();
        assert!(cluster.unwrap_key(&challenge, NOW).is_err());
    }

    #[test]
    fn wrong_keys_and_responses_are_rejected() {
        let mut random = TestRandom::new(2);
        let cluster = JoinKey::derive(&RootKey::generate(&mut random)).unwrap();
        let outsider = JoinKey::derive(&RootKey::generate(&mut random)).unwrap();
        let challenge = cluster.challenge(b"joiner", EXPIRY, &mut random).unwrap();
        assert_eq!(
            outsider.respond(b"joiner", &challenge).err(),
            Some(JoinError::Challenge)
        );
        assert_eq!(
            cluster.respond(b"another", &challenge).err(),
            Some(JoinError::Challenge)
        );
        let response = cluster.respond(b"joiner", &challenge).unwrap();
        let verify =
            |key: &[u8], response: &[u8], now| cluster.verify(key, &challenge, response, now).err();
        assert_eq!(
            verify(b"joiner", &[0; 32], NOW),
            Some(JoinError::WrongResponse)
        );
        assert_eq!(verify(b"joiner", b"", NOW), Some(JoinError::WrongResponse));
        assert_eq!(
            verify(b"another", response.expose(), NOW),
            Some(JoinError::Challenge)
        );
        assert_eq!(
            verify(b"joiner", response.expose(), EXPIRY),
            Some(JoinError::Expired)
        );
        assert_eq!(verify(b"joiner", response.expose(), NOW), None);
    }
}
