//! The seal of this node: init, unseal with progress and nonce, seal, and the join of a node
//! whose operator holds the quorum. Shares are kept in memory alone, and only until there
//! are enough of them.
//!
//! **Invariant:** what isn't a share of the cluster counts for nothing, as far as the cluster can
//! tell, and nothing here survives a restart.

mod attempt;
mod attempts;
mod auto_unseal;
mod gate;
mod init;
mod join;
mod open;
mod pgp;
mod provider;
mod rewrap;
pub mod rotation;
mod share_rate;
mod snapshot;
mod unseal;

use std::{
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

use tenure_core::{
    random::{self},
    state::{SealConfig, SealConfigs, ShareDigests, read_plain},
    types::UnixMillis,
};
use tenure_places::{Bounds, Network, Places};
use tenure_raft::node::{Node, Quorum};
use tokio::{sync::Semaphore, task::AbortHandle};
use tonic::Code;

use self::{attempt::Attempt, unseal::UNSEAL_CALLS_MAX};
pub use self::{
    attempts::{
        Attempts, GenerateRootStatus, Generated, RekeyPlan, RekeyStatus, Rekeyed,
        VerificationStatus,
    },
    gate::Gate,
    init::{InitKeys, InitPlan},
    join::peer_address_of,
    provider::{Provider, provider_of},
    share_rate::{ShareRate, address_of},
};
use crate::{
    config::RetryJoin,
    error::Error,
    expiration::hold_of,
    limits::EARLY_SHARES_MAX,
    random::SystemRandom,
    state::{Guard, Keys, StateView, Unsealed},
};

/// Bytes of an unsplit root key.
const ROOT_KEY_BYTES: usize = 32;
/// How long a node that may reach a leader tries to catch up before it judges the shares.
const CATCH_UP_WAIT: Duration = Duration::from_secs(2);

/// The seal of one node.
pub struct Sealer {
    node: Node,
    keys: Arc<Keys>,
    cluster_name: String,
    retry_join: Vec<RetryJoin>,
    /// Who opens this node, if shares don't.
    provider: Option<Arc<dyn Provider>>,
    /// One init, opening or reset at a time. Nobody holds it while shares are tried out that may be made up.
    attempt: tokio::sync::Mutex<Attempt>,
    /// What a status shows of the attempt, without waiting for it.
    shown: Mutex<Shown>,
    /// The cluster that this node is to join, once it has been asked.
    candidate: Mutex<Option<Candidate>>,
    /// Shares that wait for that cluster.
    early_shares: Places<Network>,
    /// Calls that unseal now: by who holds a share, and by others.
    turns: [Arc<Semaphore>; 2],
    /// Judges again what opened this node before its state was known to be current.
    judging: Mutex<Option<AbortHandle>>,
}

#[derive(Clone, Default)]
struct Shown {
    progress: u8,
    nonce: String,
    /// Why the cluster didn't let this node in.
    join_error: String,
}

/// A cluster that can be joined by proof of the quorum.
#[derive(Clone)]
struct Candidate {
    addresses: Vec<String>,
    shares: u8,
    threshold: u8,
    digests: Option<ShareDigests>,
}

/// What a status shows.
pub struct Status {
    /// Whether the cluster has been initialised.
    pub initialized: bool,
    /// Whether this node is sealed.
    pub sealed: bool,
    /// Number of shares; 0 until there are any.
    pub shares: u8,
    /// Shares needed; 0 until there are any.
    pub threshold: u8,
    /// Distinct shares given so far.
    pub progress: u8,
    /// Of the attempt under way; empty when none is.
    pub nonce: String,
    /// For people; shown by an unsealed node.
    pub cluster_name: String,
    /// Shown by an unsealed node.
    pub cluster_id: String,
    /// Kind of the provider that opens this node, if shares don't: theirs are recovery shares.
    pub provider: Option<&'static str>,
    /// Why the cluster didn't let this node in, if it said no; empty once it did.
    pub join_error: String,
    /// Once the node belongs to a cluster.
    pub ha: Option<HaStatus>,
}

/// What a status shows of leadership.
pub struct HaStatus {
    /// Whether this node is active.
    pub active: bool,
    /// Since when it is, if it is.
    pub active_since: Option<UnixMillis>,
    /// Client address of the leader.
    pub leader_address: String,
    /// Peer address of the leader.
    pub leader_cluster_address: String,
    /// Last index known to be committed.
    pub committed_index: u64,
    /// Last index applied.
    pub applied_index: u64,
    /// Whether the expiration manager is held after a restore.
    pub expiration_held: bool,
    /// What this node knows of the quorum.
    pub quorum: Quorum,
    /// The cluster version; `None` until this node has applied the cluster's initialization.
    pub cluster_version: Option<u32>,
}

impl Sealer {
    /// The seal of `node`.
    pub fn new(
        node: Node,
        keys: Arc<Keys>,
        cluster_name: String,
        retry_join: Vec<RetryJoin>,
        provider: Option<Arc<dyn Provider>>,
    ) -> Self {
        Self {
            node,
            keys,
            cluster_name,
            retry_join,
            provider,
            attempt: tokio::sync::Mutex::default(),
            shown: Mutex::default(),
            candidate: Mutex::default(),
            early_shares: Places::new(Bounds::shared(EARLY_SHARES_MAX)),
            turns: [(); 2].map(|()| Arc::new(Semaphore::new(UNSEAL_CALLS_MAX))),
            judging: Mutex::default(),
        }
    }

    /// How the root key is split, as this node's state has it.
    fn config(&self) -> Result<Option<SealConfig>, Error> {
        if !self.node.is_initialized() {
            return Ok(None);
        }
        let state = StateView(self.node.view()?);
        Ok(read_plain::<SealConfigs>(&state, &())?)
    }

    fn candidate(&self) -> Option<Candidate> {
        self.candidate
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .clone()
    }

    /// Shares and threshold: of the own state, or of the cluster that is to be joined.
    fn split(&self) -> Result<Option<(u8, u8)>, Error> {
        if let Some(config) = self.config()? {
            return Ok(Some((config.shares, config.threshold)));
        }
        Ok(self
            .candidate()
            .map(|candidate| (candidate.shares, candidate.threshold)))
    }

    /// Initialised or not, sealed or not, and how far unsealing is.
    ///
    /// # Errors
    /// The state can't be read.
    pub fn status(&self) -> Result<Status, Error> {
        let split = self.split()?;
        let (shares, threshold) = split.unwrap_or_default();
        let sealed = self.keys.is_sealed();
        let shown = self.shown().clone();
        let held = match self.node.is_initialized() {
            true => hold_of(&StateView(self.node.view()?))?.is_some(),
            false => false,
        };
        let has_data = self.config()?.is_some();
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
                expiration_held: held,
                quorum: status.quorum,
                cluster_version: has_data.then_some(status.cluster_version),
            }
        });
        let id = self.node.cluster_id().map_or_else(String::new, hex::encode);
        Ok(Status {
            initialized: split.is_some(),
            sealed,
            shares,
            threshold,
            progress: shown.progress,
            nonce: shown.nonce,
            cluster_name: if sealed {
                String::new()
            } else {
                self.cluster_name.clone()
            },
            cluster_id: if sealed { String::new() } else { id },
            provider: self.provider.as_ref().map(|provider| provider.kind()),
            join_error: shown.join_error,
            ha,
        })
    }

    fn shown(&self) -> std::sync::MutexGuard<'_, Shown> {
        self.shown.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn show_join_error(&self, message: &str) {
        message.clone_into(&mut self.shown().join_error);
    }

    fn show(&self, attempt: &Attempt) {
        let progress = attempt.progress();
        let mut shown = self.shown();
        if progress == 0 {
            shown.nonce.clear();
        } else if shown.nonce.is_empty() {
            shown.nonce = hex::encode(random::array::<16>(&mut SystemRandom));
        }
        shown.progress = progress;
    }
}

fn wrong_shares() -> Error {
    Error::new(
        Code::InvalidArgument,
        "WRONG_SHARES",
        "the shares do not give the key; at least one of them is wrong. Give them all again",
    )
}

/// Closes a node: hands leadership over if it can, and forgets the keys.
pub async fn seal(node: &Node, keys: &Keys) {
    let _ = node.hand_over(None).await;
    keys.close();
    node.set_unsealed(false).await;
    tracing::info!("this node is sealed");
}
