//! Seal migration on one node. A threshold of key shares, submitted with `migrate`, unseals the
//! node with the old seal and approves the migration. The node commits the migration once it is
//! active.
//!
//! **Invariant:** the migration is one transaction, and nothing else about it is stored. After a
//! crash, a node's state has either the old seal or the new one. A configuration with both seals
//! can unseal the node in either case.

use std::{
    sync::{MutexGuard, PoisonError},
    time::Duration,
};

use tenure_core::{
    barrier::{RootKey, shamir::Share},
    seal::{NewSeal, ShareQuorum, migrate},
    state::{SealConfig, View},
    types::UnixMillis,
};
use tokio::time::{Instant, sleep};
use tonic::Code;

use super::{
    CATCH_UP_WAIT, Sealer,
    auto_unseal::{POLL_INTERVAL, PROVIDER_BACKOFF},
    configured::SealMatch,
    provider::{decrypt_stored_key, encrypt_and_verify},
};
use crate::{
    error::Error,
    problems::Problems,
    random::SystemRandom,
    state::{SealInfo, StateView, transaction},
};

/// Kind of health problem: the configured seal is not the cluster's, and this node cannot migrate
/// to it.
const PROBLEM: &str = "seal_mismatch";
/// Deadline for committing a migration.
pub(super) const COMMIT_TIMEOUT: Duration = Duration::from_secs(30);

/// The key holders' approval of a migration. It holds no secret.
#[derive(Clone, Copy)]
pub(super) struct MigrationApproval {
    quorum: ShareQuorum,
    /// The cluster's share configuration when the approval was given. If a rekey or a migration
    /// changes that configuration, the approval is void.
    config: SealConfig,
}

impl Sealer {
    /// Compares the configuration with the seal in this node's state.
    pub(super) fn seal_match(&self) -> Result<SealMatch, Error> {
        let info = self.seal_info()?;
        Ok(info.map_or(SealMatch::Same, |info| self.seals.compare(&info)))
    }

    /// Checks the `migrate` flag of a share that is submitted to this sealed node.
    pub(super) fn check_migrate_flag(&self, migrate: bool) -> Result<(), Error> {
        let message = match (self.seal_match()?, migrate, &self.seals.provider) {
            (SealMatch::Migration, true, _) => return Ok(()),
            // Another node may commit the migration while the key holders are entering shares.
            (SealMatch::Same, true, None) if self.seals.disabled.is_some() => return Ok(()),
            (SealMatch::Same, true, None) => {
                "no seal migration is pending on this node; submit the key share without -migrate, \
                 or add the new seal stanza and restart the node"
            }
            (SealMatch::Same, true, Some(_)) => {
                "no seal migration is pending on this node: the cluster already uses the \
                 configured seal, which unseals the node without key shares"
            }
            (other, ..) => return other.require_same(),
        };
        Err(no_migration(message))
    }

    /// As [`Sealer::check_migrate_flag`], but catches up with a leader before it fails, because
    /// this node may have been down during a migration.
    pub(super) async fn catch_up_and_check_migrate_flag(&self, migrate: bool) -> Result<(), Error> {
        let is_allowed = || self.check_migrate_flag(migrate).is_ok();
        self.catch_up_until(CATCH_UP_WAIT, is_allowed).await;
        if self.keys.is_sealed() {
            self.check_migrate_flag(migrate)
        } else {
            Ok(())
        }
    }

    /// Rejects `migrate` on an unsealed node whose configured seal differs from the cluster's,
    /// unless a migration is already approved. The caller would otherwise expect a migration that
    /// never happens.
    pub(super) fn check_migrate_flag_when_unsealed(&self) -> Result<(), Error> {
        let Some(info) = self.seal_info()? else {
            return Ok(());
        };
        match self.seals.compare(&info) {
            SealMatch::Same => Ok(()),
            _ if self.valid_approval(&info).is_some() => Ok(()),
            _ => Err(no_migration(
                "this node is already unsealed; restart it with the configuration for the seal \
                 migration, then submit the key shares again",
            )),
        }
    }

    /// Handles `shares` that were submitted with `migrate`. `combined_key` is the key reconstructed
    /// from them. Returns the root key and, if the migration is still pending, an approval. When
    /// migrating from auto-unseal, the shares are recovery shares, so the old provider decrypts the
    /// root key.
    pub(super) async fn approve_migration(
        &self,
        combined_key: RootKey,
        shares: &[Share],
    ) -> Result<(RootKey, Option<MigrationApproval>), Error> {
        let info = self.seal_info()?.ok_or_else(Error::not_initialized)?;
        if self.seals.compare(&info) != SealMatch::Migration {
            return Ok((combined_key, None));
        }

        let root = match (&info.stored, &self.seals.disabled) {
            (Some(stored), Some(old)) => decrypt_stored_key(old.as_ref(), stored)
                .await
                .map_err(|error| with_context(self.old_seal_failure(), error))?,
            _ => combined_key,
        };

        let quorum = {
            let (keys, _) = self
                .decrypt_keyring(&root)?
                .ok_or_else(Error::not_initialized)?;
            let state = StateView(self.node.view()?);
            let view = View::root(&state, &keys.barrier);
            ShareQuorum::verify(&view, shares)?
        };

        // Report a broken new seal to the operator now, while the old configuration still works.
        self.new_seal().await?;
        let config = info.config;
        Ok((root, Some(MigrationApproval { quorum, config })))
    }

    fn old_seal_failure(&self) -> &'static str {
        match self.has_recovery_unseal() {
            Ok(true) => {
                "the old seal failed (if its key is lost, use -recover instead of -migrate)"
            }
            _ => "the old seal failed",
        }
    }

    /// Prepares the configured seal. A provider must prove that it decrypts what it encrypted.
    pub(super) async fn new_seal(&self) -> Result<NewSeal, Error> {
        let Some(provider) = &self.seals.provider else {
            return Ok(NewSeal::Shamir);
        };
        let root = RootKey::generate(&mut SystemRandom);
        let stored = encrypt_and_verify(provider.as_ref(), &root)
            .await
            .map_err(|error| with_context("the new seal failed", error))?;
        Ok(NewSeal::Provider(root, stored))
    }

    pub(super) fn approval(&self) -> MutexGuard<'_, Option<MigrationApproval>> {
        self.approval.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn valid_approval(&self, info: &SealInfo) -> Option<MigrationApproval> {
        let mut approval = self.approval();
        approval.take_if(|approval| approval.config != info.config);
        *approval
    }

    /// Commits an approved migration when this node is active, and reports a configuration that no
    /// longer matches the cluster's seal. Never returns.
    pub(super) async fn watch_migration(&self, problems: &Problems) {
        let mut backoff = PROVIDER_BACKOFF;
        loop {
            let delay = match self.advance_migration().await {
                Ok(()) => {
                    problems.clear(PROBLEM);
                    backoff.reset();
                    POLL_INTERVAL
                }
                Err(error) => {
                    let text = format!(
                        "This node's seal configuration is not in effect ({}). Keep both seals, \
                         and restart only one node at a time, until this is fixed.",
                        error.message
                    );
                    problems.set(PROBLEM, text);
                    backoff.next_delay()
                }
            };

            sleep(delay).await;
        }
    }

    async fn advance_migration(&self) -> Result<(), Error> {
        let Some(info) = self.keys.get().map(|keys| keys.seal_info.clone()) else {
            return Ok(());
        };
        match self.valid_approval(&info) {
            Some(approval) if self.node.is_active() => self.commit_migration(approval).await,
            Some(_) => Ok(()),
            None => self.seals.confirm(&info).await,
        }
    }

    async fn commit_migration(&self, approval: MigrationApproval) -> Result<(), Error> {
        fail::fail_point!("seal_migration::approved", |_| std::process::abort());
        let seal = self.new_seal().await?;
        let txn = {
            let state = StateView(self.node.view()?);
            let keys = self.keys.get().ok_or_else(Error::sealed)?;
            let view = View::root(&state, &keys.barrier);
            let now = UnixMillis::new(self.node.cluster_time_ms());
            let txn = migrate(&view, &approval.quorum, &seal, now, &mut SystemRandom)?;
            transaction(view.into_reads(), txn, &keys.barrier)?
        };
        fail::fail_point!("seal_migration::before_commit", |_| std::process::abort());
        let deadline = Instant::now() + COMMIT_TIMEOUT;
        self.node.submit(txn, deadline).await?;
        fail::fail_point!("seal_migration::after_commit", |_| std::process::abort());
        tracing::info!("seal migration complete");
        Ok(())
    }
}

pub(super) fn no_migration(message: &str) -> Error {
    Error::new(Code::FailedPrecondition, "NO_SEAL_MIGRATION", message)
}

fn with_context(context: &str, error: Error) -> Error {
    let message = format!("{context}: {}", error.message);
    Error::new(error.code, error.reason, message)
}
