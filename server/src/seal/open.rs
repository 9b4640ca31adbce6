//! Unseals a node with key shares. The node joins its cluster first if necessary, and verifies the
//! root key against its state. If that state may be stale, the key is verified again later.

use std::{
    sync::{Arc, PoisonError},
    time::Duration,
};

use tenure_core::{
    barrier::{
        Keyring, KeyringError, RootKey,
        shamir::{self, Share},
    },
    seal::shared_key,
    state::{Keyrings, Store, View, read_plain},
};
use tenure_raft::{
    node::{ChallengeSolver, JoinCredential, JoinError, Node, Quorum},
    reads::Consistency,
    types::Role,
};
use tokio::{
    task::AbortHandle,
    time::{Instant, sleep, timeout},
};
use tonic::Code;

use super::{
    CATCH_UP_WAIT, Keys, SealInfo, Sealer, Unsealed, gate::SharesSolver,
    migration::MigrationApproval, seal, unseal::CLUSTER_WAIT, wrong_shares,
};
use crate::{error::Error, ha::fencing, state::StateView};

/// How long an unseal request waits for the key to be verified again, if the node reached no
/// leader. The request cannot wait indefinitely: nodes are unsealed one at a time, and no leader
/// may appear until more of them are unsealed.
const REVERIFY_WAIT: Duration = Duration::from_secs(5);
/// The interval between attempts to reach a leader.
const LEADER_POLL_INTERVAL: Duration = Duration::from_millis(100);
/// How long a new node waits for the keyring to be replicated to it.
const REPLICATION_WAIT: Duration = Duration::from_secs(30);
/// How long after its unseal the only voter is expected to be active.
const ACTIVATION_WAIT: Duration = Duration::from_secs(10);
const ACTIVATION_POLL_INTERVAL: Duration = Duration::from_millis(10);

/// A root key that decrypts this node's keyring.
pub(super) struct VerifiedRootKey {
    root: RootKey,
    /// Whether the state that it was verified against was known to be current.
    is_current: bool,
    /// The key that the shares reconstruct. When migrating from auto-unseal, it is the recovery
    /// key.
    combined_key: RootKey,
    approval: Option<MigrationApproval>,
}

impl Sealer {
    /// Reconstructs the root key from shares and verifies it. This may wait for a leader, a join
    /// and the keyring. It does not unseal the node, so it can run without blocking other requests.
    pub(super) async fn verify_shares(
        &self,
        shares: &[Share],
        migrate: bool,
    ) -> Result<VerifiedRootKey, Error> {
        let secret = shamir::combine(shares).map_err(|_| wrong_shares())?;
        let combined_key = RootKey::from_slice(secret.expose()).ok_or_else(wrong_shares)?;

        let mut is_current = true;
        if self.node.is_initialized() {
            // Verify against the current keyring, if a leader is reachable.
            let deadline = Instant::now() + CATCH_UP_WAIT;
            is_current = self.node.read(Consistency::Quorum, deadline).await.is_ok();
            // A node that is still catching up may hold the keyring from before a rekey.
            if !is_current
                && self.node.quorum() == Quorum::Held
                && self.decrypt_keyring(&combined_key).is_err()
            {
                self.catch_up_after_join().await?;
                is_current = true;
            }
        } else {
            let join_target = self.join_target().ok_or_else(Error::not_initialized)?;
            let solver = SharesSolver::new(&combined_key).map_err(|_| wrong_shares())?;
            self.join_with(&join_target.addresses, Arc::new(solver), join_target.role)
                .await?;
            self.catch_up_after_join().await?;
        }

        // Catching up may have applied a seal migration.
        self.check_migrate_flag(migrate)?;
        let (root, approval) = if migrate {
            self.approve_migration(combined_key.clone(), shares).await?
        } else {
            (combined_key.clone(), None)
        };
        self.decrypt_keyring_until_accepted(&root, |_, _| true)
            .await?;

        Ok(VerifiedRootKey {
            root,
            is_current,
            combined_key,
            approval,
        })
    }

    /// Waits until a node that has just joined is up to date. Until then it replays the log, and
    /// its keyring may predate a rekey or a restore.
    async fn catch_up_after_join(&self) -> Result<(), Error> {
        let deadline = Instant::now() + REPLICATION_WAIT;
        while self.node.read(Consistency::Quorum, deadline).await.is_err() {
            if Instant::now() >= deadline {
                let message = "this node has joined but has not caught up yet; submit the shares \
                     again later";
                return Err(Error::new(Code::Unavailable, "NOT_REPLICATED", message));
            }
            sleep(LEADER_POLL_INTERVAL).await;
        }
        Ok(())
    }

    /// Waits up to `wait` for a state that passes `check`, or is known to be current. A node that
    /// was killed applies the end of its log again only once a leader has been elected.
    pub(super) async fn catch_up_until(&self, wait: Duration, check: impl Fn() -> bool) {
        let deadline = Instant::now() + wait;
        while !check()
            && self.node.is_initialized()
            && self.keys.is_sealed()
            && !self.node.is_current(deadline).await
            && Instant::now() < deadline
        {
            sleep(LEADER_POLL_INTERVAL).await;
        }
    }

    /// Unseals this node with a verified root key.
    pub(super) async fn unseal_verified(&self, verified: VerifiedRootKey) -> Result<(), Error> {
        // Cancel the pending verification from an earlier unseal.
        if let Some(task) = self.reverify_task().take() {
            task.abort();
        }
        *self.approval() = verified.approval;
        self.unseal_with_root_key(&verified.root).await?;
        if verified.is_current {
            return Ok(());
        }

        self.reverify(verified.root, verified.combined_key).await?;
        fencing::check_not_fenced(&self.node)
    }

    /// Verifies the shares' key again once the state is known to be current, because the unapplied
    /// end of the log may contain a rekey. Waits briefly for the result. If no leader appears in
    /// that time, verification continues in the background.
    async fn reverify(&self, root: RootKey, combined_key: RootKey) -> Result<(), Error> {
        let node = self.node.clone();
        let keys = self.keys.clone();
        let task = tokio::spawn(async move {
            verify_on_current_state(&node, &keys, &root, &combined_key).await
        });
        *self.reverify_task() = Some(task.abort_handle());
        match timeout(REVERIFY_WAIT, task).await {
            Ok(Ok(false)) => Err(wrong_shares()),
            Ok(Ok(true)) | Err(_) => Ok(()),
            Ok(Err(_)) => Err(Error::internal("failed to verify the key shares")),
        }
    }

    fn reverify_task(&self) -> std::sync::MutexGuard<'_, Option<AbortHandle>> {
        self.reverify_task
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    /// Joins a cluster by solving its challenge. Retries for a while, because a newly unsealed
    /// cluster may have no leader yet.
    pub(super) async fn join_with(
        &self,
        addresses: &[String],
        solver: Arc<dyn ChallengeSolver>,
        role: Role,
    ) -> Result<(), Error> {
        let credential = JoinCredential::Quorum(solver);
        let deadline = Instant::now() + CLUSTER_WAIT;

        loop {
            match self.node.join(addresses, &credential, role).await {
                // `retry_join` may have joined in the meantime, in the configured role.
                Err(error @ JoinError::Initialized) if role != self.configured_role => {
                    return Err(Error::from(&error));
                }
                Ok(()) | Err(JoinError::Initialized) => {
                    self.set_join_error("");
                    return Ok(());
                }
                Err(JoinError::Unreachable(_)) if Instant::now() < deadline => {
                    sleep(LEADER_POLL_INTERVAL).await;
                }
                Err(error) => {
                    let error = Error::from(&error);
                    self.set_join_error(&error.message);
                    return Err(error);
                }
            }
        }
    }

    /// Decrypts the keyring in this node's state and installs the keys. A new node first waits for
    /// the keyring to be replicated.
    pub(super) async fn unseal_with_root_key(&self, root: &RootKey) -> Result<(), Error> {
        if let Some((keys, _)) = self.decrypt_keyring(root)? {
            self.node.poll_for_fence(&keys.fence_key()).await;
        }
        fencing::check_not_fenced(&self.node)?;

        *self.unsealed_at() = Some(Instant::now());
        let open = |keys, revision| self.keys.open(keys, revision);
        self.decrypt_keyring_until_accepted(root, open).await?;
        self.node.set_unsealed(true).await;
        tracing::info!("this node is unsealed");
        Ok(())
    }

    /// Waits for the only voter to become active, if it has just been unsealed. Scripts for a single
    /// server do not expect a standby. Later on, an inactive node is reported without delay.
    pub async fn wait_until_active(&self) {
        let Some(deadline) = self.unsealed_at().map(|at| at + ACTIVATION_WAIT) else {
            return;
        };

        while Instant::now() < deadline
            && !self.keys.is_sealed()
            && !self.node.is_active()
            && self.is_only_voter()
        {
            sleep(ACTIVATION_POLL_INTERVAL).await;
        }
    }

    fn unsealed_at(&self) -> std::sync::MutexGuard<'_, Option<Instant>> {
        self.unsealed_at
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    /// Decrypts the keyring and passes the keys and the state's revision to `accept`, retrying
    /// until it returns true. A new node first waits for the keyring to be replicated.
    async fn decrypt_keyring_until_accepted(
        &self,
        root: &RootKey,
        accept: impl Fn(Unsealed, u64) -> bool,
    ) -> Result<(), Error> {
        let deadline = Instant::now() + REPLICATION_WAIT;
        loop {
            if let Some((keys, revision)) = self.decrypt_keyring(root)?
                && accept(keys, revision)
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

    /// Returns the keys that the root key decrypts in this node's state, and the state's revision.
    /// Returns `None` if the keyring has not been replicated yet.
    pub(super) fn decrypt_keyring(&self, root: &RootKey) -> Result<Option<(Unsealed, u64)>, Error> {
        let state = StateView(self.node.view()?);
        let sealed = read_plain::<Keyrings>(&state, &())?;
        let (Some(sealed), Some(seal_info)) = (sealed, SealInfo::from_state(&state)?) else {
            return Ok(None);
        };
        let keyring = Keyring::open(root, &sealed).map_err(|error| match error {
            KeyringError::WrongKey => wrong_shares(),
            other => Error::new(Code::FailedPrecondition, "KEYRING", other.to_string()),
        })?;
        let keys = Unsealed::new(root, &keyring, seal_info)
            .map_err(|error| Error::internal(error.to_string()))?;
        Ok(Some((keys, state.0.revision())))
    }
}

/// Waits for a state that is known to be current. If `combined_key` is not the current unseal or
/// recovery key, seals the node and returns `false`. Stops waiting if the node is sealed.
async fn verify_on_current_state(
    node: &Node,
    keys: &Keys,
    root: &RootKey,
    combined_key: &RootKey,
) -> bool {
    while !keys.is_sealed() {
        let deadline = Instant::now() + CATCH_UP_WAIT;
        let read = node.read(Consistency::Quorum, deadline).await;
        let Ok((view, _)) = read else {
            sleep(LEADER_POLL_INTERVAL).await;
            continue;
        };

        match matches_current_key(&StateView(view), keys, root, combined_key) {
            Some(true) => return true,
            Some(false) => {
                tracing::warn!(
                    "the key shares that unsealed this node are no longer valid; sealing"
                );
                seal(node, keys).await;
                return false;
            }
            // The key is not readable yet.
            None => sleep(LEADER_POLL_INTERVAL).await,
        }
    }

    true
}

/// Returns whether `combined_key` is the key stored in `state`, or `None` if that cannot be read.
fn matches_current_key(
    state: &dyn Store,
    keys: &Keys,
    root: &RootKey,
    combined_key: &RootKey,
) -> Option<bool> {
    let Some(keys) = keys.get() else {
        // A node seals itself when a newer keyring needs another root key. An operator's seal says
        // nothing about the shares.
        let sealed = read_plain::<Keyrings>(state, &()).ok()??;
        let is_replaced = matches!(Keyring::open(root, &sealed), Err(KeyringError::WrongKey));
        return is_replaced.then_some(false);
    };
    let current = shared_key(&View::root(state, &keys.barrier)).ok()?;
    Some(current == *combined_key)
}

#[cfg(test)]
mod tests {
    use tenure_core::{
        state::Txn,
        testing::{MemoryStore, TestRandom},
        types::UnixMillis,
    };

    use super::*;

    #[test]
    fn a_sealed_node_rejects_only_a_replaced_key() {
        let random = &mut TestRandom::new(1);
        let (old, current) = (RootKey::generate(random), RootKey::generate(random));
        let keyring = Keyring::generate(UnixMillis::new(0), random);
        let sealed = keyring.seal(&current, random).unwrap();
        let (mut store, mut txn) = (MemoryStore::default(), Txn::default());
        txn.insert_plain::<Keyrings>(&(), &sealed.into()).unwrap();
        store.commit(txn.into_ops());

        let matches = |key: &RootKey| matches_current_key(&store, &Keys::default(), key, key);
        assert_eq!(matches(&current), None);
        assert_eq!(matches(&old), Some(false));
    }
}
