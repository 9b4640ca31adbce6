//! The challenge-response exchange with which a joining node proves that it may join, using either
//! key shares or the cluster's seal provider.
//!
//! The cluster stores no state for an exchange and reveals no long-term secret in it. With a
//! provider, the joining node decrypts a short-lived random key that is only good for joining. The
//! stored root key is replicated only to members.

use std::{
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

use bytes::Bytes;
use prost::Message;
use tenure_core::{
    barrier::{
        RootKey,
        join::{ChallengeSecret, JoinKey},
    },
    state::{ShareDigests, StoredRootKey},
    types::{Secret, UnixMillis, limits::CHALLENGE_WINDOW_MS},
};
use tenure_proto::internal::{
    ChallengeProof, InitStatusRequest, InitStatusResponse, JoinChallenge,
};
use tenure_raft::{
    fence::FenceKey,
    node::{ChallengeSolver, INVALID_CHALLENGE_RESPONSE, JoinError, JoinGate},
    peer_server::async_trait,
    types::Member,
};
use tokio::{sync::watch, time::Instant};
use tonic::Status;

use super::{
    Keys, Unsealed,
    configured::ConfiguredSeals,
    peer_check::UninitializedProver,
    provider::{SealProvider, decrypt_stored_key},
};
use crate::random::SystemRandom;

/// How long a provider-encrypted random key is reused, so that unauthenticated clients cannot flood
/// the provider with requests.
const PROVIDER_KEY_AGE_MAX: Duration = Duration::from_millis(CHALLENGE_WINDOW_MS);
/// How long a provider failure is cached, for the same reason.
const PROVIDER_FAILURE_AGE_MAX: Duration = Duration::from_secs(2);

/// The first byte of a challenge, which identifies its format.
const CHALLENGE_FORMAT: u8 = 1;

/// The error for a challenge in an unknown layout.
pub(super) const UNREADABLE_CHALLENGE: &str = "the cluster's join challenge is malformed or from an \
    incompatible release: run the same release on the cluster and on this node";

/// Decodes a challenge. Returns `None` if it is malformed or has another format.
fn decode_challenge(challenge: &[u8]) -> Option<JoinChallenge> {
    let (format, rest) = challenge.split_first()?;
    (*format == CHALLENGE_FORMAT).then(|| JoinChallenge::decode(rest).ok())?
}

/// The cluster's side of the join exchange.
pub struct SealJoinGate {
    keys: Arc<Keys>,
    seals: Arc<ConfiguredSeals>,
    join_token_required: bool,
    /// The most recent request to the provider.
    last_request: Mutex<Option<ProviderRequest>>,
    uninitialized: UninitializedProver,
}

/// A request to the provider, which all callers share. Its value is `None` while it is in progress.
type ProviderRequest = watch::Receiver<Option<ProviderResult>>;

/// The result of a provider request, and when it completed.
#[derive(Clone)]
struct ProviderResult {
    completed_at: Instant,
    key: Result<ProviderKey, Status>,
}

/// A random key, and its encryption by the provider.
#[derive(Clone)]
struct ProviderKey {
    key: RootKey,
    sealed: Bytes,
}

/// Encrypts a new random key with the provider. This runs in its own task, so that it completes
/// even if the caller disconnects.
fn request_provider_key(provider: Arc<dyn SealProvider>) -> ProviderRequest {
    let (sender, request) = watch::channel(None);
    tokio::spawn(async move {
        let key = RootKey::generate(&mut SystemRandom);
        let key = match provider.encrypt_key(&key).await {
            Ok(stored) => Ok(ProviderKey {
                key,
                sealed: stored.to_bytes().into(),
            }),
            Err(error) => Err(Status::unavailable(error.to_string())),
        };
        let at = Instant::now();
        sender.send_replace(Some(ProviderResult {
            completed_at: at,
            key,
        }));
    });
    request
}

/// Returns whether a provider request is still in progress, or recent enough to reuse.
fn is_reusable(request: &ProviderRequest) -> bool {
    match &*request.borrow() {
        Some(ProviderResult {
            completed_at: at,
            key: Ok(_),
        }) => at.elapsed() < PROVIDER_KEY_AGE_MAX,
        Some(ProviderResult {
            completed_at: at,
            key: Err(_),
        }) => at.elapsed() < PROVIDER_FAILURE_AGE_MAX,
        // In progress, unless its task has died.
        None => request.has_changed().is_ok(),
    }
}

fn token_required() -> Status {
    Status::failed_precondition(
        "this cluster requires a join token (join_token_required); create one with `tenure \
         operator raft join-token`",
    )
}

fn sealed_error() -> Status {
    Status::unavailable("this node is sealed")
}

impl SealJoinGate {
    /// Creates a gate that uses these keys. If `join_token_required` is set, it rejects every
    /// challenge.
    pub fn new(keys: Arc<Keys>, seals: Arc<ConfiguredSeals>, join_token_required: bool) -> Self {
        Self {
            keys,
            seals,
            join_token_required,
            last_request: Mutex::default(),
            uninitialized: UninitializedProver::default(),
        }
    }

    /// Sets the founder that this node reports to a peer that is about to initialize a cluster.
    pub fn set_founder(&mut self, founder: &str) {
        founder.clone_into(&mut self.uninitialized.founder);
    }

    async fn provider_key(&self) -> Result<ProviderKey, Status> {
        let provider = self.seals.provider.as_ref();
        let provider =
            provider.ok_or_else(|| Status::internal("this node has no seal provider"))?;

        let mut request = {
            let mut last_request = self
                .last_request
                .lock()
                .unwrap_or_else(PoisonError::into_inner);
            let cached = last_request
                .as_ref()
                .filter(|request| is_reusable(request))
                .cloned();
            cached.unwrap_or_else(|| {
                last_request
                    .insert(request_provider_key(Arc::clone(provider)))
                    .clone()
            })
        };

        let result = request.wait_for(Option::is_some).await;
        let result = result.ok().and_then(|result| result.clone());
        result.map_or_else(
            || {
                Err(Status::unavailable(
                    "the request to the seal provider failed unexpectedly",
                ))
            },
            |result| result.key,
        )
    }
}

/// Returns the join key, which encrypts an exchange's challenge and authenticates the cluster's
/// reply. With key shares, it is derived from the root key. With a provider, it is derived from a
/// random key, which the challenge carries in encrypted form so that the cluster need not store it.
fn exchange_key(
    keys: &Unsealed,
    challenge: &JoinChallenge,
    now: UnixMillis,
) -> Option<Arc<JoinKey>> {
    if challenge.kept_key.is_empty() {
        return Some(Arc::clone(&keys.join));
    }
    let random_key = keys.join.unwrap_key(&challenge.kept_key, now).ok()?;
    JoinKey::derive(&random_key).ok().map(Arc::new)
}

#[async_trait]
impl JoinGate for SealJoinGate {
    fn fence_key(&self) -> Option<FenceKey> {
        self.keys.get().map(|keys| keys.fence_key())
    }

    async fn challenge(&self, public_key: &[u8], now_ms: u64) -> Result<Bytes, Status> {
        if self.join_token_required {
            return Err(token_required());
        }

        let failed = |_| Status::internal("failed to create the join challenge");
        let keys = self.keys.get().ok_or_else(sealed_error)?;
        let expires = UnixMillis::new(now_ms.saturating_add(CHALLENGE_WINDOW_MS));

        let challenge = if keys.seal_info.stored.is_some() {
            if !self.seals.is_confirmed(&keys.seal_info) {
                return Err(Status::unavailable(
                    "this member is not configured with the cluster's seal, as during a seal \
                     migration; retry later, or use a join token",
                ));
            }

            let exchange_secret = self.provider_key().await?;
            let join_key = JoinKey::derive(&exchange_secret.key).map_err(failed)?;
            let wrapped_key = keys
                .join
                .wrap_key(&exchange_secret.key, expires, &mut SystemRandom);
            let sealed = join_key.challenge(public_key, expires, &mut SystemRandom);
            JoinChallenge {
                provider_key: exchange_secret.sealed,
                kept_key: wrapped_key.map_err(failed)?.into(),
                sealed: sealed.map_err(failed)?.into(),
                ..JoinChallenge::default()
            }
        } else {
            let config = &keys.seal_info.config;
            let digests = &keys.seal_info.digests;
            let sealed = keys.join.challenge(public_key, expires, &mut SystemRandom);
            JoinChallenge {
                shares: config.shares.into(),
                threshold: config.threshold.into(),
                share_digests: digests
                    .as_ref()
                    .map_or_else(Bytes::new, |digests| digests.to_bytes().into()),
                sealed: sealed.map_err(failed)?.into(),
                ..JoinChallenge::default()
            }
        };

        let mut bytes = vec![CHALLENGE_FORMAT];
        bytes.extend(challenge.encode_to_vec());
        Ok(bytes.into())
    }

    fn verify(&self, public_key: &[u8], proof: &ChallengeProof, now_ms: u64) -> Result<(), Status> {
        if self.join_token_required {
            return Err(token_required());
        }
        let keys = self.keys.get().ok_or_else(sealed_error)?;
        let now = UnixMillis::new(now_ms);
        let challenge = decode_challenge(&proof.challenge);
        let verified = challenge.and_then(|challenge| {
            let join_key = exchange_key(&keys, &challenge, now)?;
            join_key
                .verify(public_key, &challenge.sealed, &proof.answer, now)
                .ok()
        });
        verified
            .map(drop)
            .ok_or_else(|| Status::permission_denied(INVALID_CHALLENGE_RESPONSE))
    }

    fn prove(
        &self,
        proof: &ChallengeProof,
        cluster_id: &[u8; 16],
        membership: &[u8],
        now_ms: u64,
    ) -> Option<Bytes> {
        let keys = self.keys.get()?;
        let challenge = decode_challenge(&proof.challenge)?;
        let join_key = exchange_key(&keys, &challenge, UnixMillis::new(now_ms))?;
        let response = parse_response(&proof.answer)?;
        let proof = join_key.prove(&response, cluster_id, membership);
        Some(Bytes::copy_from_slice(&proof))
    }

    async fn prove_uninitialized(
        &self,
        caller_key: &[u8],
        own_key: &[u8],
        name: &str,
        request: &InitStatusRequest,
    ) -> Result<InitStatusResponse, Status> {
        let provider = self.seals.provider.as_deref();
        let keys = (caller_key, own_key);
        self.uninitialized
            .prove(provider, keys, name, request)
            .await
    }

    fn admitted(&self, member: &Member, proof: &ChallengeProof) {
        let challenge = decode_challenge(&proof.challenge);
        let name = &member.name;
        let address = &member.peer_address;
        if challenge.is_some_and(|challenge| !challenge.provider_key.is_empty()) {
            tracing::warn!(
                name,
                address,
                "admitted a new node that has access to the seal provider; to allow only \
                 joins with a join token, set join_token_required"
            );
        } else {
            tracing::info!(
                name,
                address,
                "admitted a new node that was given a threshold of key shares"
            );
        }
    }
}

fn parse_response(bytes: &[u8]) -> Option<ChallengeSecret> {
    bytes.try_into().ok().map(Secret::new)
}

/// What a cluster requires from a joining node.
pub(super) enum JoinRequirement {
    /// Key shares: their count, the threshold and their digests.
    Shares(u8, u8, Option<ShareDigests>),
    /// Decrypting this key with the node's provider.
    Provider(StoredRootKey),
}

impl JoinRequirement {
    /// Returns what a challenge requires, or `None` if it is malformed.
    pub(super) fn from_challenge(challenge: &Bytes) -> Option<Self> {
        let challenge = decode_challenge(challenge)?;
        if !challenge.provider_key.is_empty() {
            return StoredRootKey::from_bytes(&challenge.provider_key).map(Self::Provider);
        }
        let digests = if challenge.share_digests.is_empty() {
            None
        } else {
            Some(ShareDigests::from_bytes(&challenge.share_digests)?)
        };
        let shares = challenge.shares;
        let threshold = challenge.threshold;
        Some(Self::Shares(
            shares.try_into().ok()?,
            threshold.try_into().ok()?,
            digests,
        ))
    }
}

fn solve(
    join_key: &JoinKey,
    public_key: &[u8],
    challenge: &JoinChallenge,
) -> Result<Bytes, JoinError> {
    let response = join_key
        .respond(public_key, &challenge.sealed)
        .map_err(|_| JoinError::WrongQuorum)?;
    Ok(Bytes::copy_from_slice(response.expose()))
}

fn verify_cluster_proof(
    join_key: &JoinKey,
    response: &[u8],
    cluster_id: &[u8],
    membership: &[u8],
    proof: &[u8],
) -> bool {
    let response = parse_response(response);
    response.is_some_and(|response| {
        join_key
            .verify_proof(&response, cluster_id, membership, proof)
            .is_ok()
    })
}

fn parse_challenge(challenge: &[u8]) -> Result<JoinChallenge, JoinError> {
    let unknown = || JoinError::Refused(UNREADABLE_CHALLENGE.to_owned());
    decode_challenge(challenge).ok_or_else(unknown)
}

/// The joining side, using the root key reconstructed from key shares.
pub(super) struct SharesSolver(JoinKey);

impl SharesSolver {
    /// Derives the join key from the root key.
    ///
    /// # Errors
    /// Key derivation fails.
    pub(super) fn new(root: &RootKey) -> Result<Self, tenure_core::barrier::join::JoinError> {
        JoinKey::derive(root).map(Self)
    }
}

#[async_trait]
impl ChallengeSolver for SharesSolver {
    async fn solve(&self, public_key: &[u8], challenge: &[u8]) -> Result<Bytes, JoinError> {
        solve(&self.0, public_key, &parse_challenge(challenge)?)
    }

    fn verify_cluster_proof(
        &self,
        response: &[u8],
        cluster_id: &[u8; 16],
        membership: &[u8],
        proof: &[u8],
    ) -> bool {
        verify_cluster_proof(&self.0, response, cluster_id, membership, proof)
    }
}

/// The joining side, using the seal provider.
pub(super) struct ProviderSolver {
    provider: Arc<dyn SealProvider>,
    /// The join key of the current exchange.
    join_key: Mutex<Option<JoinKey>>,
}

impl ProviderSolver {
    pub(super) fn new(provider: Arc<dyn SealProvider>) -> Self {
        Self {
            provider,
            join_key: Mutex::default(),
        }
    }
}

#[async_trait]
impl ChallengeSolver for ProviderSolver {
    async fn solve(&self, public_key: &[u8], challenge: &[u8]) -> Result<Bytes, JoinError> {
        let challenge = parse_challenge(challenge)?;
        let stored =
            StoredRootKey::from_bytes(&challenge.provider_key).ok_or(JoinError::WrongQuorum)?;
        let decrypted = decrypt_stored_key(self.provider.as_ref(), &stored)
            .await
            .map_err(|error| JoinError::Provider(error.message))?;
        let join_key = JoinKey::derive(&decrypted).map_err(|_| JoinError::WrongQuorum)?;
        let response = solve(&join_key, public_key, &challenge)?;
        *self.join_key.lock().unwrap_or_else(PoisonError::into_inner) = Some(join_key);
        Ok(response)
    }

    fn verify_cluster_proof(
        &self,
        response: &[u8],
        cluster_id: &[u8; 16],
        membership: &[u8],
        proof: &[u8],
    ) -> bool {
        let join_key = self.join_key.lock().unwrap_or_else(PoisonError::into_inner);
        join_key.as_ref().is_some_and(|join_key| {
            verify_cluster_proof(join_key, response, cluster_id, membership, proof)
        })
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

    use super::*;
    use crate::seal::provider::ProviderError;

    /// A provider that takes a second to respond and counts its calls.
    #[derive(Default)]
    struct SlowProvider {
        calls: AtomicUsize,
        is_down: AtomicBool,
    }

    #[async_trait]
    impl SealProvider for SlowProvider {
        fn kind(&self) -> &'static str {
            "slow"
        }

        async fn encrypt_key(&self, _root: &RootKey) -> Result<StoredRootKey, ProviderError> {
            self.calls.fetch_add(1, Ordering::SeqCst);
            tokio::time::sleep(Duration::from_secs(1)).await;
            if self.is_down.load(Ordering::SeqCst) {
                return Err(ProviderError {
                    kind: "slow",
                    problem: "away".to_owned(),
                });
            }
            Ok(StoredRootKey {
                provider: "slow".to_owned(),
                key_id: String::new(),
                sealed: vec![7],
            })
        }

        async fn decrypt_key(&self, _stored: &StoredRootKey) -> Result<RootKey, ProviderError> {
            unreachable!("the gate never decrypts")
        }

        async fn is_outdated(&self, _stored: &StoredRootKey) -> Result<bool, ProviderError> {
            unreachable!("the gate never rewraps")
        }

        async fn renew(&self) -> Result<Duration, ProviderError> {
            unreachable!("the gate never renews credentials")
        }
    }

    /// However many clients request a challenge, and however soon they disconnect, there is at most
    /// one provider request at a time, and its result is cached even if it fails.
    #[tokio::test(start_paused = true)]
    async fn unauthenticated_clients_cannot_flood_the_provider() {
        let provider = Arc::new(SlowProvider::default());
        let seals = Arc::new(ConfiguredSeals::with_provider(provider.clone()));
        let gate = SealJoinGate::new(Arc::default(), seals, false);
        let calls = || provider.calls.load(Ordering::SeqCst);
        let flood = async || {
            let abandoned = tokio::time::timeout(Duration::from_millis(1), gate.provider_key());
            assert!(abandoned.await.is_err());
            let all = (0..100).map(|_| gate.provider_key());
            futures_util::future::join_all(all).await
        };

        provider.is_down.store(true, Ordering::SeqCst);
        assert!(flood().await.iter().all(Result::is_err));
        assert!(gate.provider_key().await.is_err());
        assert_eq!(calls(), 1);

        provider.is_down.store(false, Ordering::SeqCst);
        tokio::time::advance(PROVIDER_FAILURE_AGE_MAX).await;
        assert!(flood().await.iter().all(Result::is_ok));
        assert_eq!(calls(), 2);
        tokio::time::advance(PROVIDER_KEY_AGE_MAX).await;
        assert!(flood().await.iter().all(Result::is_ok));
        assert_eq!(calls(), 3);
    }
}
