//! Recovery unseal: a quorum of recovery shares migrates a cluster whose seal key is lost to the
//! seal in this node's configuration.
//!
//! **Invariant:** the node stays sealed until the migration is committed. The recovered keys exist
//! only inside the request that brought the last share. They are used for that one transaction,
//! and for the raise that old data needs first.

use std::{net::IpAddr, time::Duration};

use tenure_core::{
    barrier::{
        RootKey,
        shamir::{self, Share},
    },
    seal::{NewSeal, SealError, ShareQuorum, migrate, recovery},
    state::View,
    types::UnixMillis,
};
use tokio::time::{Instant, sleep};
use tonic::Code;

use super::{
    SealStatus, Sealer, Unsealed,
    migration::{COMMIT_TIMEOUT, no_migration},
    provider::decrypt_stored_key,
    wrong_shares,
};
use crate::{
    error::Error,
    ha::{fencing, minimum_version},
    random::SystemRandom,
    state::{StateView, transaction},
};

/// How long the node tries to become the leader. A sealed node with a longer log may have to be
/// elected first, and then transfers leadership.
const ELECTION_WAIT: Duration = Duration::from_secs(25);
/// The polling interval during that wait.
const ELECTION_POLL_INTERVAL: Duration = Duration::from_millis(50);
/// How long a node that has just restarted may need to elect itself and apply its log.
const RESTART_WAIT: Duration = Duration::from_secs(8);

impl Sealer {
    /// Returns whether recovery unseal is enabled in this node's state.
    pub(super) fn has_recovery_unseal(&self) -> Result<bool, Error> {
        Ok(self.node.is_initialized() && recovery::is_enabled(&StateView(self.node.view()?))?)
    }

    /// Submits one recovery share. The share that reaches the threshold migrates the cluster to the
    /// configured seal, and then unseals this node.
    ///
    /// # Errors
    /// FAILED_PRECONDITION if recovery unseal is not enabled or not needed. INVALID_ARGUMENT for
    /// invalid shares. After UNAVAILABLE, submitting any of the shares again retries the migration.
    pub async fn recover(&self, share: Share, source: Option<IpAddr>) -> Result<SealStatus, Error> {
        // This node's state may be from before recovery unseal was enabled.
        let is_allowed = || self.check_can_recover().is_ok();
        self.catch_up_until(RESTART_WAIT, is_allowed).await;
        self.check_can_recover()?;
        self.explain_rejection(self.recover_with_share(share, source))
            .await?;
        self.status()
    }

    async fn recover_with_share(&self, share: Share, source: Option<IpAddr>) -> Result<(), Error> {
        let Some((shares, validity)) = self.collect_share(share, source).await? else {
            return Ok(());
        };
        // The lock keeps auto-unseal and other requests from unsealing the node meanwhile.
        let mut attempt = self.submitted_shares.lock().await;
        if self.keys.is_sealed() {
            let result = self.migrate_without_old_seal(&shares).await;
            attempt.finish(&shares, validity, &result);
            self.publish_progress(&attempt);
            result?;
        }
        Ok(())
    }

    fn check_can_recover(&self) -> Result<(), Error> {
        fencing::check_not_fenced(&self.node)?;

        let info = self.seal_info()?.ok_or_else(|| {
            let message = "this node has no data to recover; use a node of the cluster, or restore \
                 a snapshot with -recover";
            Error::new(Code::FailedPrecondition, "NOT_INITIALIZED", message)
        })?;
        if !self.keys.is_sealed() {
            return Err(no_migration(
                "this node is already unsealed; if the seal's key is lost, restart every node with \
                 the new seal's configuration first",
            ));
        }
        if info.stored.is_none() {
            return Err(no_migration(
                "the cluster is sealed with key shares; submit them without -recover",
            ));
        }

        if self.has_recovery_unseal()? {
            Ok(())
        } else {
            Err(SealError::RecoveryUnsealDisabled.into())
        }
    }

    async fn migrate_without_old_seal(&self, shares: &[Share]) -> Result<(), Error> {
        let secret = shamir::combine(shares).map_err(|_| wrong_shares())?;
        let recovery_key = RootKey::from_slice(secret.expose()).ok_or_else(wrong_shares)?;

        // Wrong shares must not cause a request to the provider, or an election.
        self.recover_keys(&recovery_key)?;
        self.check_seal_is_new().await?;
        let seal = self.new_seal().await?;

        // Mark the node as unsealed only in Raft, so that it can become the leader.
        self.node.set_unsealed(true).await;
        let committed = self.commit_recovery(&recovery_key, shares, &seal).await;
        self.node.set_unsealed(false).await;
        committed?;
        tracing::warn!("seal migration complete; a quorum of recovery keys replaced the old seal");

        *self.approval() = None;
        let root = match &seal {
            NewSeal::Shamir => &recovery_key,
            NewSeal::Provider(root, stored) => {
                let info = self.seal_info()?;
                if let Some(info) = info.filter(|info| info.stored.as_ref() == Some(stored)) {
                    self.seals.set_confirmed(&info);
                }
                root
            }
        };
        self.unseal_with_root_key(root).await
    }

    /// Decrypts the keys in this node's state with the recovery key, without installing them.
    fn recover_keys(&self, recovery_key: &RootKey) -> Result<Unsealed, Error> {
        let root = recovery::recover_root_key(&StateView(self.node.view()?), recovery_key)?;
        let (keys, _) = self
            .decrypt_keyring(&root)?
            .ok_or_else(Error::not_initialized)?;
        Ok(keys)
    }

    /// Fails if the configured seal already protects the root key, as on the other nodes once one
    /// of them has migrated.
    async fn check_seal_is_new(&self) -> Result<(), Error> {
        let stored = self.seal_info()?.and_then(|info| info.stored);
        let (Some(provider), Some(stored)) = (self.seals.provider.as_deref(), stored) else {
            return Ok(());
        };
        if decrypt_stored_key(provider, &stored).await.is_ok()
            && provider.is_configured_key(&stored).await.unwrap_or(true)
        {
            return Err(no_migration(
                "the configured seal decrypts the root key, so there is nothing to recover; this \
                 node unseals itself shortly",
            ));
        }
        Ok(())
    }

    async fn commit_recovery(
        &self,
        recovery_key: &RootKey,
        shares: &[Share],
        seal: &NewSeal,
    ) -> Result<(), Error> {
        let deadline = Instant::now() + ELECTION_WAIT;
        while self.node.activate().await.is_err() {
            if Instant::now() >= deadline {
                let message = "this node did not become the leader, so the seal was not migrated. A quorum \
                     of nodes must be running, and all of them must be sealed. Then submit one of \
                     the recovery keys again";
                let Error { code, reason, .. } = Error::no_active_node();
                return Err(Error::new(code, reason, message));
            }
            sleep(ELECTION_POLL_INTERVAL).await;
        }
        fail::fail_point!("seal_recovery::elected", |_| std::process::abort());

        // The leader has applied the whole log, which may have replaced the shares or disabled
        // recovery unseal, so verify them again.
        let keys = self.recover_keys(recovery_key)?;
        minimum_version::raise(&self.node, &keys).await?;

        let txn = {
            let state = StateView(self.node.view()?);
            let view = View::root(&state, &keys.barrier);
            let quorum = ShareQuorum::verify(&view, shares)?;
            let now = UnixMillis::new(self.node.cluster_time_ms());
            let txn = migrate(&view, &quorum, seal, now, &mut SystemRandom)?;
            transaction(view.into_reads(), txn, &keys.barrier)?
        };

        fail::fail_point!("seal_recovery::before_commit", |_| std::process::abort());
        let deadline = Instant::now() + COMMIT_TIMEOUT;
        self.node.submit(txn, deadline).await?;
        fail::fail_point!("seal_recovery::after_commit", |_| std::process::abort());
        Ok(())
    }
}
