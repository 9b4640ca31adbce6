//! Keeps the stored root key wrapped by the provider's current key, so that operators can retire
//! older key versions while the cluster runs. Only the active node does this.
//!
//! The root key is read from its copy behind the barrier, not decrypted from the old ciphertext.
//! Rewrapping therefore also repairs a cluster whose old key version was retired too early, as long
//! as one node is still unsealed.

use std::time::Duration;

use tenure_core::{
    barrier::RootKey,
    state::{RootKeys, StoredRootKey, StoredRootKeys, Txn, View},
};
use tokio::time::{Instant, sleep};
use tonic::Code;

use super::{
    Sealer,
    auto_unseal::{POLL_INTERVAL, PROVIDER_BACKOFF},
    configured::SealMatch,
    provider::{SealProvider, decrypt_stored_key, encrypt_and_verify, provider_failed},
    provider_health::{CHECK, FAILURES_BEFORE_PROBLEM, ProviderHealth},
};
use crate::{
    error::Error,
    limits::SEAL_DECRYPT_CHECK_MS,
    problems::Problems,
    state::{StateView, transaction},
};

/// Kind of health problem: the stored root key could not be checked or rewrapped.
const PROBLEM: &str = "seal_check_failed";
/// Deadline for committing a rewrapped root key.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(10);

impl Sealer {
    /// Checks the stored root key when this node becomes active, and periodically after that.
    /// Never returns.
    pub(super) async fn rewrap_periodically(
        &self,
        provider: &dyn SealProvider,
        problems: &Problems,
        health: &ProviderHealth,
    ) {
        let is_active = || self.node.is_active() && !self.keys.is_sealed();
        loop {
            let mut backoff = PROVIDER_BACKOFF;
            let mut failures = 0_u32;
            let mut check_at = Instant::now();
            let mut decrypt_at = Instant::now();

            while is_active() {
                if Instant::now() < check_at {
                    sleep(POLL_INTERVAL).await;
                    continue;
                }

                let decrypt = Instant::now() >= decrypt_at;
                let delay = match self.check_stored_key(provider, decrypt).await {
                    Ok(()) => {
                        backoff.reset();
                        failures = 0;
                        problems.clear(PROBLEM);
                        if decrypt {
                            decrypt_at =
                                Instant::now() + Duration::from_millis(SEAL_DECRYPT_CHECK_MS);
                        }
                        provider.check_interval()
                    }
                    Err(error) => {
                        failures = failures.saturating_add(1);
                        health.count_failure(CHECK);
                        report(problems, failures, &error);
                        backoff.next_delay()
                    }
                };
                check_at = Instant::now() + delay;
            }

            problems.clear(PROBLEM);
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Rewraps the stored root key if the provider has a newer key. Otherwise, if `decrypt` is set,
    /// verifies that the provider can still decrypt it.
    async fn check_stored_key(
        &self,
        provider: &dyn SealProvider,
        decrypt: bool,
    ) -> Result<(), Error> {
        let Some((root, stored)) = self.root_key()? else {
            return Ok(());
        };

        // Read the cluster's seal after the stored key, so that a migration between the two reads
        // is noticed.
        let info = self.seal_info()?.ok_or_else(Error::not_initialized)?;
        if self.seals.compare(&info) != SealMatch::Same {
            return Ok(());
        }

        self.seals.confirm(&info).await?;
        let is_outdated = provider.is_outdated(&stored).await;
        if is_outdated.map_err(provider_failed)? {
            let rewrapped = encrypt_and_verify(provider, &root).await?;
            return self.replace_stored_key(&stored, &rewrapped).await;
        }

        // A key that fails to decrypt is not replaced: this node may be the misconfigured one, and
        // the other nodes could not decrypt a root key that its provider has wrapped.
        if decrypt && decrypt_stored_key(provider, &stored).await? != root {
            let message = "the provider decrypts the stored root key to a different key";
            return Err(Error::new(Code::Unavailable, "SEAL_PROVIDER", message));
        }

        Ok(())
    }

    /// Returns the root key and its wrapped form, both from the same revision.
    pub(super) fn root_key(&self) -> Result<Option<(RootKey, StoredRootKey)>, Error> {
        let state = StateView(self.node.view()?);
        let keys = self.keys.get().ok_or_else(Error::sealed)?;
        let view = View::root(&state, &keys.barrier);
        let root = view.get::<RootKeys>(&())?.map(|row| row.value);
        let stored = view.get::<StoredRootKeys>(&())?.map(|row| row.value);
        Ok(root.zip(stored))
    }

    /// Commits `new` unless a rekey or a restore has replaced `old` in the meantime.
    async fn replace_stored_key(
        &self,
        old: &StoredRootKey,
        new: &StoredRootKey,
    ) -> Result<(), Error> {
        let txn = {
            let state = StateView(self.node.view()?);
            let keys = self.keys.get().ok_or_else(Error::sealed)?;
            let view = View::root(&state, &keys.barrier);
            let current = view.get::<StoredRootKeys>(&())?;
            if current.is_none_or(|row| row.value != *old) {
                let message = "the stored root key changed while it was being rewrapped";
                return Err(Error::new(Code::Aborted, "CONFLICT", message));
            }

            let mut txn = Txn::default();
            txn.insert_plain::<StoredRootKeys>(&(), new)?;
            transaction(view.into_reads(), txn, &keys.barrier)?
        };

        let deadline = Instant::now() + COMMIT_TIMEOUT;
        self.node.submit(txn, deadline).await?;

        // The documentation tells operators to wait for this line.
        tracing::info!(
            key_id = new.key_id,
            "rewrapped the root key with the seal provider's current key"
        );
        Ok(())
    }
}

fn report(problems: &Problems, failures: u32, error: &Error) {
    let reason = error.reason;
    let error = error.message.as_str();
    tracing::warn!(
        reason,
        error,
        "failed to check the stored root key; retrying"
    );
    if failures < FAILURES_BEFORE_PROBLEM {
        return;
    }
    let text = "Failed to check or rewrap the stored root key; see the log for the cause. A node that \
                restarts may stay sealed. Do not retire old seal keys until this is fixed.";
    problems.set(PROBLEM, text);
}
