//! Opening a node by its shares: joined if need be, judged against the state, and judged again
//! when the state wasn't known to be current.

use std::{
    sync::{Arc, PoisonError},
    time::Duration,
};

use tenure_core::{
    barrier::{
        Keyring, KeyringError, RootKey,
        shamir::{self, Share},
    },
    state::{Keyrings, read_plain},
};
use tenure_raft::{
    node::{ChallengeSolver, JoinCredential, JoinError, Node, Quorum},
    reads::Consistency,
};
use tokio::{
    task::AbortHandle,
    time::{Instant, sleep, timeout},
};
use tonic::Code;

use super::{
    CATCH_UP_WAIT, Guard, Keys, Sealer, Unsealed, gate::SharesSolver, seal, unseal::CLUSTER_WAIT,
    wrong_shares,
};
use crate::{error::Error, state::StateView};

/// How long a call waits for shares to be judged again, after they opened a node that reached no
/// leader. A cluster that has none yet must be opened node by node.
const JUDGE_AGAIN_WAIT: Duration = Duration::from_secs(5);
/// How often it is looked whether there is a leader.
const LOOK_AGAIN_AFTER: Duration = Duration::from_millis(100);
/// How long a new node waits for the keyring to reach it.
const REPLICATION_WAIT: Duration = Duration::from_secs(30);

/// A root key that opens the keyring of this node.
pub(super) struct Found {
    root: RootKey,
    /// Whether the state that says so was known to be current.
    is_current: bool,
}

impl Sealer {
    /// Finds out whether shares give the key. It may wait long: for a leader, for the cluster that this node
    /// joins by them, for its keyring. Nothing is opened yet, so that nobody else has to wait for it.
    pub(super) async fn try_out(&self, shares: &[Share]) -> Result<Found, Error> {
        let combined = shamir::combine(shares).map_err(|_| wrong_shares())?;
        let root = RootKey::from_slice(combined.expose()).ok_or_else(wrong_shares)?;
        let mut is_current = true;
        if self.node.is_initialized() {
            // Shares are judged against the current keys, if a leader can be reached.
            let deadline = Instant::now() + CATCH_UP_WAIT;
            is_current = self.node.read(Consistency::Quorum, deadline).await.is_ok();
            // A node that is still catching up may hold the keyring from before a rekey.
            if !is_current
                && self.node.quorum() == Quorum::Held
                && self.keys_of_state(&root).is_err()
            {
                self.catch_up_after_join().await?;
                is_current = true;
            }
        } else {
            let candidate = self.candidate().ok_or_else(Error::not_initialized)?;
            let solver = SharesSolver::new(&root).map_err(|_| wrong_shares())?;
            self.join_with(&candidate.addresses, Arc::new(solver))
                .await?;
            self.catch_up_after_join().await?;
        }
        self.offer_keys(&root, |_, _| true).await?;
        Ok(Found { root, is_current })
    }

    /// Waits until a node that has just joined is up to date. Until then it replays the log, and its
    /// keyring may predate a rekey or a restore.
    async fn catch_up_after_join(&self) -> Result<(), Error> {
        let deadline = Instant::now() + REPLICATION_WAIT;
        while self.node.read(Consistency::Quorum, deadline).await.is_err() {
            if Instant::now() >= deadline {
                let message = "this node has joined but has not caught up yet; provide the shares again later";
                return Err(Error::new(Code::Unavailable, "NOT_REPLICATED", message));
            }
            sleep(LOOK_AGAIN_AFTER).await;
        }
        Ok(())
    }

    /// Opens this node by a key that was found.
    pub(super) async fn open(&self, found: Found) -> Result<(), Error> {
        // Of an opening before this one.
        if let Some(judging) = self.judging().take() {
            judging.abort();
        }
        self.open_with(&found.root).await?;
        if found.is_current {
            return Ok(());
        }
        self.judge_again(found.root).await
    }

    /// Judges the key that opened this node once more, when its state is known to be current:
    /// the end of its log may have made the shares anew. Waits a while for that; where no leader
    /// comes meanwhile, it is judged as soon as there is one.
    async fn judge_again(&self, root: RootKey) -> Result<(), Error> {
        let (node, keys) = (self.node.clone(), self.keys.clone());
        let judged = tokio::spawn(async move { opens_for_good(&node, &keys, &root).await });
        *self.judging() = Some(judged.abort_handle());
        match timeout(JUDGE_AGAIN_WAIT, judged).await {
            Ok(Ok(false)) => Err(wrong_shares()),
            Ok(Ok(true)) | Err(_) => Ok(()),
            Ok(Err(_)) => Err(Error::internal("the shares could not be judged")),
        }
    }

    fn judging(&self) -> std::sync::MutexGuard<'_, Option<AbortHandle>> {
        self.judging.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Joins the cluster that was found, by proof of the quorum. A cluster that was opened just now may
    /// have no leader yet: that is waited for.
    pub(super) async fn join_with(
        &self,
        addresses: &[String],
        solver: Arc<dyn ChallengeSolver>,
    ) -> Result<(), Error> {
        let credential = JoinCredential::Quorum(solver);
        let deadline = Instant::now() + CLUSTER_WAIT;
        loop {
            match self.node.join(addresses, &credential).await {
                // A join token may have been faster.
                Ok(()) | Err(JoinError::Initialized) => {
                    self.show_join_error("");
                    return Ok(());
                }
                Err(JoinError::Unreachable(_)) if Instant::now() < deadline => {
                    sleep(LOOK_AGAIN_AFTER).await;
                }
                Err(error) => {
                    let error = Error::from(&error);
                    self.show_join_error(&error.message);
                    return Err(error);
                }
            }
        }
    }

    /// Opens the keyring of the own state; a new node waits until it has come.
    pub(super) async fn open_with(&self, root: &RootKey) -> Result<(), Error> {
        let open = |keys, revision| self.keys.open(keys, revision);
        self.offer_keys(root, open).await?;
        self.node.set_unsealed(true).await;
        tracing::info!("this node is unsealed");
        Ok(())
    }

    /// Offers the keys that the root key opens in the own state, with its revision, until they are taken. A
    /// new node waits until they have come.
    async fn offer_keys(
        &self,
        root: &RootKey,
        take: impl Fn(Unsealed, u64) -> bool,
    ) -> Result<(), Error> {
        let deadline = Instant::now() + REPLICATION_WAIT;
        loop {
            if let Some((keys, revision)) = self.keys_of_state(root)?
                && take(keys, revision)
            {
                return Ok(());
            }
            if Instant::now() >= deadline {
                let message = "the keyring has not been replicated to this node yet";
                return Err(Error::new(Code::Unavailable, "NOT_REPLICATED", message));
            }
            sleep(Duration::from_millis(20)).await;
        }
    }

    /// The keys that the root key opens in the own state, and its revision. `None` until they
    /// have come.
    fn keys_of_state(&self, root: &RootKey) -> Result<Option<(Unsealed, u64)>, Error> {
        let state = StateView(self.node.view()?);
        let sealed = read_plain::<Keyrings>(&state, &())?;
        let (Some(sealed), Some(guard)) = (sealed, Guard::of(&state)?) else {
            return Ok(None);
        };
        let keyring = Keyring::open(root, &sealed).map_err(|error| match error {
            KeyringError::WrongKey => wrong_shares(),
            other => Error::new(Code::FailedPrecondition, "KEYRING", other.to_string()),
        })?;
        let keys = Unsealed::new(root, &keyring, guard)
            .map_err(|error| Error::internal(error.to_string()))?;
        Ok(Some((keys, state.0.revision())))
    }
}

/// Waits for a state that is known to be current, and seals the node if the key doesn't open it.
/// `false` then. Ends when the node is sealed.
async fn opens_for_good(node: &Node, keys: &Keys, root: &RootKey) -> bool {
    while !keys.is_sealed() {
        let deadline = Instant::now() + CATCH_UP_WAIT;
        let read = node.read(Consistency::Quorum, deadline).await;
        let Ok((view, _)) = read else {
            sleep(LOOK_AGAIN_AFTER).await;
            continue;
        };
        match read_plain::<Keyrings>(&StateView(view), &()) {
            Ok(Some(sealed)) if Keyring::open(root, &sealed).is_ok() => return true,
            Ok(Some(_)) => {
                tracing::warn!("the shares that opened this node are no longer in force");
                seal(node, keys).await;
                return false;
            }
            // It can't be told yet.
            Ok(None) | Err(_) => sleep(LOOK_AGAIN_AFTER).await,
        }
    }
    true
}
