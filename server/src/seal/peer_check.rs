//! Establishes that a node's peers are uninitialized, before that node initializes a cluster.
//!
//! The caller sends a nonce, and a random key that the seal provider encrypted. The peer decrypts
//! the key, and returns an HMAC of the nonce and of the public keys at both ends of the connection.
//! The response therefore cannot be forged without the provider, replayed or relayed.
//!
//! **Invariant:** the peer never returns what it decrypted. A caller that sends a cluster's stored
//! root key receives only an HMAC under a key that has no other use.

use std::{collections::BTreeMap, time::Duration};

use aws_lc_rs::hmac;
use bytes::Bytes;
use futures_util::future::join_all;
use tenure_core::{barrier::RootKey, random, state::StoredRootKey};
use tenure_edge::config::HostPort;
use tenure_proto::internal::{InitState, InitStatusRequest, InitStatusResponse};
use tokio::{
    sync::Mutex,
    time::{Instant, sleep_until},
};
use tonic::Status;

use super::{
    Sealer,
    provider::{SealProvider, decrypt_stored_key},
};
use crate::random::SystemRandom;

const PROOF_CONTEXT: &[u8] = b"tenure uninitialized proof v1";
/// The shortest interval between decryptions, so that unauthenticated callers cannot flood the
/// provider.
const DECRYPT_INTERVAL_MIN: Duration = Duration::from_millis(100);

/// What an uninitialized node asserts.
#[derive(Clone, Copy)]
struct Statement<'a> {
    nonce: &'a [u8],
    caller_key: &'a [u8],
    peer_key: &'a [u8],
    name: &'a str,
    founder: &'a str,
}

impl Statement<'_> {
    fn encode(self) -> Vec<u8> {
        let name = self.name.as_bytes();
        let founder = self.founder.as_bytes();
        let parts = [self.nonce, self.caller_key, self.peer_key, name, founder];
        let with_length = |part: &[u8]| [&(part.len() as u64).to_be_bytes(), part].concat();
        parts.map(with_length).concat()
    }

    fn sign(self, key: &RootKey) -> Bytes {
        Bytes::copy_from_slice(hmac::sign(&proof_key(key), &self.encode()).as_ref())
    }

    fn is_proven_by(self, key: &RootKey, proof: &[u8]) -> bool {
        hmac::verify(&proof_key(key), &self.encode(), proof).is_ok()
    }
}

fn proof_key(key: &RootKey) -> hmac::Key {
    let key = hmac::Key::new(hmac::HMAC_SHA256, key.expose());
    hmac::Key::new(hmac::HMAC_SHA256, hmac::sign(&key, PROOF_CONTEXT).as_ref())
}

/// The peer's side of the exchange.
#[derive(Default)]
pub(super) struct UninitializedProver {
    /// The founder that this node's configuration names, or an empty string.
    pub founder: String,
    next_decryption: Mutex<Option<Instant>>,
}

impl UninitializedProver {
    /// Returns the response of the uninitialized node `name`, whose public key is `peer_key`.
    pub async fn prove(
        &self,
        provider: Option<&dyn SealProvider>,
        (caller_key, peer_key): (&[u8], &[u8]),
        name: &str,
        request: &InitStatusRequest,
    ) -> Result<InitStatusResponse, Status> {
        let provider =
            provider.ok_or_else(|| Status::failed_precondition("it has no seal stanza"))?;

        // Every cause gets the same error, which reveals nothing about the ciphertext.
        let failed = || {
            Status::failed_precondition(
                "its seal provider failed to decrypt the challenge; all nodes need the same seal",
            )
        };
        let stored = StoredRootKey::from_bytes(&request.provider_key).ok_or_else(failed)?;

        let mut next_decryption = self.next_decryption.lock().await;
        if let Some(at) = *next_decryption {
            sleep_until(at).await;
        }
        *next_decryption = Some(Instant::now() + DECRYPT_INTERVAL_MIN);

        let key = decrypt_stored_key(provider, &stored).await;
        let key = key.map_err(|error| {
            tracing::debug!("failed to decrypt a peer's challenge: {}", error.message);
            failed()
        })?;

        let statement = Statement {
            nonce: &request.nonce,
            caller_key,
            peer_key,
            name,
            founder: &self.founder,
        };
        Ok(InitStatusResponse {
            state: InitState::Uninitialized.into(),
            founder: self.founder.clone(),
            name: name.to_owned(),
            proof: statement.sign(&key),
        })
    }
}

/// The caller's side of one exchange with all peers.
struct Challenge<'a> {
    key: RootKey,
    nonce: [u8; 32],
    own_key: Bytes,
    own_name: &'a str,
    founder: &'a str,
}

impl Challenge<'_> {
    /// Returns why a response does not allow this node to initialize, if it does not.
    fn check(&self, response: &InitStatusResponse, peer_key: &[u8]) -> Result<(), String> {
        let statement = Statement {
            nonce: &self.nonce,
            caller_key: &self.own_key,
            peer_key,
            name: &response.name,
            founder: &response.founder,
        };

        let problem = match response.state() {
            InitState::Caller if peer_key == self.own_key => return Ok(()),
            InitState::Member => "belongs to a cluster",
            InitState::Joining => "is joining a cluster; if that cluster is gone, restart the peer",
            InitState::Caller | InitState::Unspecified => "reported an unknown state",
            InitState::Uninitialized if !statement.is_proven_by(&self.key, &response.proof) => {
                "failed to prove that it has access to the seal provider"
            }
            InitState::Uninitialized if response.name == self.own_name => {
                "has the same node_id as this node"
            }
            InitState::Uninitialized if !["", self.founder].contains(&statement.founder) => {
                return Err(format!("names another founder, {:?}", response.founder));
            }
            InitState::Uninitialized => return Ok(()),
        };
        Err(problem.to_owned())
    }
}

impl Sealer {
    /// Checks that every address leads to a different node, and that each of them is either this
    /// node or an uninitialized one with access to the same seal provider.
    ///
    /// # Errors
    /// Returns the first obstacle, as a message for the operator.
    pub async fn check_peers_uninitialized(
        &self,
        peers: &[HostPort],
        own_name: &str,
        founder: &str,
    ) -> Result<(), String> {
        if peers.is_empty() {
            return Ok(());
        }

        let provider = self.seals.provider.as_ref();
        let provider = provider.ok_or("this node has no seal provider")?;
        let challenge = Challenge {
            key: RootKey::generate(&mut SystemRandom),
            nonce: random::array(&mut SystemRandom),
            own_key: self.node.public_key(),
            own_name,
            founder,
        };
        let encrypted = provider.encrypt_key(&challenge.key).await;
        let encrypted = Bytes::from(encrypted.map_err(|error| error.to_string())?.to_bytes());
        let nonce = Bytes::copy_from_slice(&challenge.nonce);

        let addresses: Vec<String> = peers.iter().map(ToString::to_string).collect();
        let requests = addresses.iter().map(|address| {
            self.node
                .request_init_status(address, nonce.clone(), encrypted.clone())
        });

        let mut reached = BTreeMap::new();
        for (address, result) in addresses.iter().zip(join_all(requests).await) {
            let (response, peer_key) = result.map_err(|status| {
                format!(
                    "peer {address} did not confirm that it is uninitialized: {}",
                    status.message()
                )
            })?;

            challenge
                .check(&response, &peer_key)
                .map_err(|problem| format!("peer {address} {problem}"))?;
            if let Some(other) = reached.insert(peer_key, address) {
                return Err(format!(
                    "peer {address} is the same node as {other}; list each node once in `peers`"
                ));
            }
        }

        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        config::{KeySource, SealStanza, StaticSeal},
        seal::provider::provider_from_config,
    };

    fn challenge(nonce: u8) -> Challenge<'static> {
        Challenge {
            key: RootKey::from_slice(&[1; 32]).unwrap(),
            nonce: [nonce; 32],
            own_key: Bytes::from_static(b"caller"),
            own_name: "a",
            founder: "a",
        }
    }

    /// Returns the response of node `b` to the first challenge, if the caller had `caller_key`.
    async fn respond(caller_key: &[u8]) -> InitStatusResponse {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("key");
        std::fs::write(&file, "ab".repeat(32)).unwrap();
        let provider = provider_from_config(&SealStanza::Static(StaticSeal {
            current_key_id: "one".to_owned(),
            current_key: KeySource::File(file),
            previous: None,
        }));
        let encrypted = provider.encrypt_key(&challenge(1).key).await.unwrap();
        let request = InitStatusRequest {
            nonce: challenge(1).nonce.to_vec().into(),
            provider_key: encrypted.to_bytes().into(),
            started_ns: 0,
        };
        let prover = UninitializedProver::default();
        let response = prover.prove(Some(&*provider), (caller_key, b"peer"), "b", &request);
        response.await.unwrap()
    }

    #[tokio::test]
    async fn a_proof_is_bound_to_its_nonce_connection_and_key() {
        let response = respond(b"caller").await;
        assert_eq!(challenge(1).check(&response, b"peer"), Ok(()));
        assert_ne!(response.proof.as_ref(), challenge(1).key.expose());

        assert!(challenge(2).check(&response, b"peer").is_err());
        assert!(challenge(1).check(&response, b"other peer").is_err());
        let for_another_caller = respond(b"other caller").await;
        assert!(challenge(1).check(&for_another_caller, b"peer").is_err());
        let other_key = Challenge {
            key: RootKey::from_slice(&[2; 32]).unwrap(),
            ..challenge(1)
        };
        assert!(other_key.check(&response, b"peer").is_err());
        let renamed = InitStatusResponse {
            name: "c".to_owned(),
            ..response
        };
        assert!(challenge(1).check(&renamed, b"peer").is_err());
    }

    #[test]
    fn only_the_caller_itself_passes_without_a_proof() {
        for state in 0..6 {
            let response = InitStatusResponse {
                state,
                ..InitStatusResponse::default()
            };
            assert!(challenge(1).check(&response, b"peer").is_err(), "{state}");
            let is_caller = state == i32::from(InitState::Caller);
            assert_eq!(challenge(1).check(&response, b"caller").is_ok(), is_caller);
        }
    }
}
