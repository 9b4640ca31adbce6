//! This node's seal: initialization, unsealing with key shares, sealing, and joining a cluster by
//! proving knowledge of the root key. Submitted shares are held only in memory, and only until the
//! threshold is reached.
//!
//! **Invariant:** a share that the stored digests show to be wrong never counts towards the
//! threshold, and no submitted share survives a restart.

mod attempt;
mod attempts;
mod auto_unseal;
mod configured;
mod durability;
mod gate;
mod init;
mod join;
mod migration;
mod open;
mod peer_check;
mod pgp;
mod provider;
mod provider_health;
mod recovery;
mod rewrap;
pub mod rotation;
mod share_rate;
mod snapshot;
mod unseal;

pub(crate) use durability::persist_each_key_change;
pub(crate) use provider::{Credentials, GoogleCredentials, provider_from_config};

use std::{
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

use tenure_admission::{ClientNetwork, FairLimiter, SlotLimits};
use tenure_core::{
    random::{self},
    state::{SealConfig, SealConfigs, ShareDigests, read_plain},
    types::UnixMillis,
};
use tenure_raft::{
    node::{Node, Quorum},
    types::Role,
};
use tokio::{sync::Semaphore, task::AbortHandle};
use tonic::Code;

use self::{attempt::UnsealAttempt, configured::SealMatch, migration::MigrationApproval};
pub use self::{
    attempts::{
        Attempts, GenerateRootStatus, GenerateRootUpdate, RecoveryUnsealStatus, RekeyPlan,
        RekeyStatus, RekeyUpdate, VerificationStatus,
    },
    configured::ConfiguredSeals,
    gate::SealJoinGate,
    init::{InitGuard, InitKeys, InitPlan},
    join::resolve_peer_addresses,
    provider_health::ProviderHealth,
    share_rate::{ShareRateLimiter, parse_client_ip},
};
use crate::{
    config::RetryJoin,
    error::Error,
    expiration::expiration_hold,
    limits::EARLY_SHARES_MAX,
    random::SystemRandom,
    state::{Keys, SealInfo, StateView, Unsealed},
};

/// How long a node tries to catch up with a leader before it verifies key shares.
const CATCH_UP_WAIT: Duration = Duration::from_secs(2);
/// The maximum number of concurrent unseal requests, counted separately for known shares (those
/// that match a stored digest) and for all others. The limit exists because unsealing needs no
/// token.
const UNSEAL_CALLS_MAX: usize = 8;

/// A node's seal.
pub struct Sealer {
    node: Node,
    keys: Arc<Keys>,
    cluster_name: String,
    retry_join: Vec<RetryJoin>,
    /// The role that the configuration gives this node when it joins.
    configured_role: Role,
    seals: Arc<ConfiguredSeals>,
    /// Set if this node was unsealed with `migrate`, until the migration is committed.
    approval: Mutex<Option<MigrationApproval>>,
    /// The submitted shares. The lock also serializes init, unseal and reset. It is not held while
    /// shares that no stored digest confirms are combined and tested as a key.
    submitted_shares: tokio::sync::Mutex<UnsealAttempt>,
    /// A copy of the unseal progress, so that status requests do not wait for that lock.
    progress_snapshot: Mutex<UnsealProgress>,
    /// The cluster that this node will join. Set once a member has sent the challenge that this
    /// node must answer with the root key.
    join_target: Mutex<Option<JoinTarget>>,
    /// Limits how many unseal requests may wait for this node to find the cluster to join, per
    /// client and in total.
    join_wait_limiter: FairLimiter<ClientNetwork>,
    /// Limits concurrent unseal requests: index 1 for known shares, and index 0 for all others.
    unseal_permits: [Arc<Semaphore>; 2],
    /// The task that verifies the root key again, if this node was unsealed on a possibly stale
    /// state.
    reverify_task: Mutex<Option<AbortHandle>>,
    /// When this node was last unsealed.
    unsealed_at: Mutex<Option<tokio::time::Instant>>,
}

#[derive(Clone, Default)]
struct UnsealProgress {
    progress: u8,
    nonce: String,
    /// Why the cluster rejected this node's join.
    join_error: String,
}

/// A cluster that this node can join with a threshold of key shares.
#[derive(Clone)]
struct JoinTarget {
    addresses: Vec<String>,
    role: Role,
    shares: u8,
    threshold: u8,
    digests: Option<ShareDigests>,
}

/// A node's seal status.
pub struct SealStatus {
    /// Whether the cluster has been initialized.
    pub initialized: bool,
    /// Whether this node is sealed.
    pub sealed: bool,
    /// The number of key shares, or 0 before initialization.
    pub shares: u8,
    /// The number of shares required, or 0 before initialization.
    pub threshold: u8,
    /// The number of distinct shares submitted so far.
    pub progress: u8,
    /// The nonce of the current unseal attempt, or empty if there is none.
    pub nonce: String,
    /// The cluster's display name. Empty while sealed.
    pub cluster_name: String,
    /// The cluster's ID. Empty while sealed.
    pub cluster_id: String,
    /// The auto-unseal provider's type, if any. With a provider, the shares are recovery shares.
    pub provider: Option<String>,
    /// Whether this node is configured to migrate to a seal that the cluster does not use yet.
    pub migration: bool,
    /// Whether a quorum of recovery shares can migrate the cluster without its seal's key.
    pub recovery_unseal: bool,
    /// Why the cluster rejected this node's join. Empty once it has joined.
    pub join_error: String,
    /// The leadership status, once the node belongs to a cluster.
    pub ha: Option<HaStatus>,
}

/// The leadership part of the seal status.
pub struct HaStatus {
    /// Whether this node is active.
    pub active: bool,
    /// When this node became active, if it is.
    pub active_since: Option<UnixMillis>,
    /// The leader's client address.
    pub leader_address: String,
    /// The leader's peer address.
    pub leader_cluster_address: String,
    /// The last log index known to be committed.
    pub committed_index: u64,
    /// The last applied log index.
    pub applied_index: u64,
    /// Whether lease expiration is paused after a restore or a recovery.
    pub expiration_held: bool,
    /// The time before which that recovery lost no write, if it is known.
    pub complete_until: Option<UnixMillis>,
    /// Whether this node is a non-voter.
    pub non_voter: bool,
    /// The quorum's state, as seen by this node.
    pub quorum: Quorum,
    /// The cluster version; `None` until this node has applied the cluster's initialization.
    pub cluster_version: Option<u32>,
}

impl Sealer {
    /// Creates the seal for `node`.
    pub fn new(
        node: Node,
        keys: Arc<Keys>,
        cluster_name: String,
        retry_join: Vec<RetryJoin>,
        configured_role: Role,
        seals: Arc<ConfiguredSeals>,
    ) -> Self {
        Self {
            node,
            keys,
            cluster_name,
            retry_join,
            configured_role,
            seals,
            approval: Mutex::default(),
            unsealed_at: Mutex::default(),
            submitted_shares: tokio::sync::Mutex::default(),
            progress_snapshot: Mutex::default(),
            join_target: Mutex::default(),
            join_wait_limiter: FairLimiter::new(SlotLimits::with_total(EARLY_SHARES_MAX)),
            unseal_permits: [(); 2].map(|()| Arc::new(Semaphore::new(UNSEAL_CALLS_MAX))),
            reverify_task: Mutex::default(),
        }
    }

    /// Returns the share configuration from this node's state, if it is initialized.
    fn config(&self) -> Result<Option<SealConfig>, Error> {
        if !self.node.is_initialized() {
            return Ok(None);
        }
        let state = StateView(self.node.view()?);
        Ok(read_plain::<SealConfigs>(&state, &())?)
    }

    /// Returns the cluster's seal from this node's state, if it is initialized.
    fn seal_info(&self) -> Result<Option<SealInfo>, Error> {
        if !self.node.is_initialized() {
            return Ok(None);
        }
        Ok(SealInfo::from_state(&StateView(self.node.view()?))?)
    }

    fn join_target(&self) -> Option<JoinTarget> {
        self.join_target
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .clone()
    }

    /// Returns the share count and threshold, from this node's state or from the cluster that it
    /// will join.
    fn share_config(&self) -> Result<Option<(u8, u8)>, Error> {
        if let Some(config) = self.config()? {
            return Ok(Some((config.shares, config.threshold)));
        }
        Ok(self
            .join_target()
            .map(|join_target| (join_target.shares, join_target.threshold)))
    }

    /// Returns the seal status, including unseal progress.
    ///
    /// # Errors
    /// The state cannot be read.
    pub fn status(&self) -> Result<SealStatus, Error> {
        let share_config = self.share_config()?;
        let (shares, threshold) = share_config.unwrap_or_default();
        let sealed = self.keys.is_sealed();
        let progress_snapshot = self.progress_snapshot().clone();
        let held_since = if self.node.is_initialized() {
            expiration_hold(&StateView(self.node.view()?))?
        } else {
            None
        };

        let info = self.seal_info()?;
        let has_data = info.is_some();
        let migration = info
            .as_ref()
            .is_some_and(|info| self.seals.compare(info) == SealMatch::Migration);
        let provider = match info {
            Some(info) => info.stored.map(|stored| stored.provider),
            None => self
                .seals
                .provider
                .as_ref()
                .map(|provider| provider.kind().to_owned()),
        };

        let ha = self.node.status().map(|status| {
            let leader = status.members.iter().find(|member| member.leader);
            HaStatus {
                active: status.active,
                active_since: status.active_since_ms.map(UnixMillis::new),
                leader_address: leader
                    .map_or_else(String::new, |leader| leader.member.api_address.clone()),
                leader_cluster_address: leader
                    .map_or_else(String::new, |leader| leader.member.peer_address.clone()),
                committed_index: status.committed_index,
                applied_index: status.applied_index,
                expiration_held: held_since.is_some(),
                complete_until: held_since.and_then(|since| self.complete_until(since)),
                non_voter: status.is_non_voter(),
                quorum: status.quorum,
                cluster_version: has_data.then_some(status.cluster_version),
            }
        });

        let id = self.node.cluster_id().map_or_else(String::new, hex::encode);
        Ok(SealStatus {
            initialized: share_config.is_some(),
            sealed,
            shares,
            threshold,
            progress: progress_snapshot.progress,
            nonce: progress_snapshot.nonce,
            cluster_name: if sealed {
                String::new()
            } else {
                self.cluster_name.clone()
            },
            cluster_id: if sealed { String::new() } else { id },
            provider,
            migration,
            recovery_unseal: self.has_recovery_unseal()?,
            join_error: progress_snapshot.join_error,
            ha,
        })
    }

    /// Returns how current the survivor was, if this expiration hold comes from its recovery.
    fn complete_until(&self, held_since: UnixMillis) -> Option<UnixMillis> {
        let last = self.node.recoveries().ok()?.pop();
        let recovery = last.filter(|recovery| recovery.recovered_ms == held_since.get())?;

        recovery.complete_until_ms.map(UnixMillis::new)
    }

    fn progress_snapshot(&self) -> std::sync::MutexGuard<'_, UnsealProgress> {
        self.progress_snapshot
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    fn set_join_error(&self, message: &str) {
        message.clone_into(&mut self.progress_snapshot().join_error);
    }

    fn publish_progress(&self, attempt: &UnsealAttempt) {
        let progress = attempt.progress();
        let mut progress_snapshot = self.progress_snapshot();
        if progress == 0 {
            progress_snapshot.nonce.clear();
        } else if progress_snapshot.nonce.is_empty() {
            progress_snapshot.nonce = hex::encode(random::array::<16>(&mut SystemRandom));
        }
        progress_snapshot.progress = progress;
    }
}

fn wrong_shares() -> Error {
    Error::new(
        Code::InvalidArgument,
        "WRONG_SHARES",
        "the key shares do not reconstruct the key: at least one is wrong; submit all of \
         them again",
    )
}

/// Seals a node: transfers leadership if possible, and drops the keys.
pub async fn seal(node: &Node, keys: &Keys) {
    let _ = node.transfer_leadership(None).await;
    keys.close();
    node.set_unsealed(false).await;
    tracing::info!("this node is sealed");
}
