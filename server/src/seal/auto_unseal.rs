//! Auto-unseal: the provider unseals the node at startup and whenever it was sealed, retrying while
//! the provider is unavailable. The provider's credentials are renewed in the background.

use std::time::Duration;

use tenure_backoff::Backoff;
use tenure_raft::reads::Consistency;
use tokio::time::{Instant, sleep};

use super::{
    CATCH_UP_WAIT, Sealer,
    configured::SealMatch,
    provider::{SealProvider, decrypt_stored_key},
    provider_health::{ProviderHealth, RENEW, UNSEAL},
};
use crate::{
    error::Error,
    limits::{AUTO_UNSEAL_AFTER_SEAL_MS, SEAL_RETRY_MS_MAX, SEAL_RETRY_MS_MIN},
    problems::Problems,
};

/// Interval at which the node's seal and leadership state is polled.
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// Interval at which an uninitialized node checks whether it has joined a cluster.
const JOIN_POLL_INTERVAL: Duration = Duration::from_millis(50);
/// How long a node waits for newer state from the leader if its configured seal differs from the
/// stored one. If they still differ, the server exits.
const SEAL_MISMATCH_WAIT: Duration = Duration::from_secs(10);

/// The delays between attempts to reach the provider.
pub(super) const PROVIDER_BACKOFF: Backoff = Backoff::new(
    Duration::from_millis(SEAL_RETRY_MS_MIN),
    Duration::from_millis(SEAL_RETRY_MS_MAX),
    50,
);

impl Sealer {
    /// Checks that the configured seal is the one that the cluster uses, or that the configuration
    /// describes a migration away from it. With recovery unseal, that needs no old stanza.
    ///
    /// # Errors
    /// Returns a message for the operator if the seals differ or the state cannot be read.
    pub async fn validate_seal_config(&self) -> Result<(), String> {
        let deadline = Instant::now() + SEAL_MISMATCH_WAIT;
        let mut is_current = false;
        loop {
            match self.seal_match().map_err(|error| error.message) {
                Ok(SealMatch::Same) if self.seals.disabled.is_some() => {
                    tracing::warn!("no seal migration is pending; remove the disabled seal stanza");
                }
                Ok(SealMatch::Same) => {}
                Ok(SealMatch::Migration) => tracing::warn!(
                    "this node is configured for a seal migration; unless the cluster has \
                     completed it, unseal the node with `tenure operator unseal -migrate`"
                ),
                Ok(SealMatch::Mismatch(message))
                    if self.has_recovery_unseal().is_ok_and(|enabled| enabled) =>
                {
                    tracing::warn!(
                        "{message}. This node stays sealed; if the cluster's seal key is lost, \
                         migrate to the configured seal with `tenure operator unseal -recover`"
                    );
                }
                Ok(SealMatch::Mismatch(message)) | Err(message) => {
                    if is_current || Instant::now() >= deadline {
                        return Err(message);
                    }

                    // The seal may have been migrated while this node was down.
                    sleep(JOIN_POLL_INTERVAL).await;
                    is_current = self.node.is_current(deadline).await;
                    continue;
                }
            }

            return Ok(());
        }
    }

    /// Runs the seal's background work for the life of the process: seal migration and, with a
    /// provider, auto-unseal, credential renewal and rewrapping.
    pub async fn run_background_tasks(&self, problems: &Problems, health: &ProviderHealth) {
        tokio::join!(
            self.auto_unseal(problems, health),
            self.watch_migration(problems),
            self.renew_old_seal(),
        );
    }

    async fn auto_unseal(&self, problems: &Problems, health: &ProviderHealth) {
        let Some(provider) = self.seals.provider.as_deref() else {
            return;
        };
        tokio::join!(
            self.unseal_when_sealed(provider, health),
            self.rewrap_periodically(provider, problems, health),
            renew_credentials(provider, |failed| health.record(RENEW, failed)),
        );
    }

    /// Renews the disabled provider's credentials for as long as a migration needs them.
    async fn renew_old_seal(&self) {
        let Some(provider) = self.seals.disabled.as_deref() else {
            return;
        };
        let migrated = async {
            while !matches!(self.seal_match(), Ok(SealMatch::Same)) {
                sleep(POLL_INTERVAL).await;
            }
        };
        tokio::select! {
            biased;
            () = migrated => {}
            () = renew_credentials(provider, drop) => {}
        }
    }

    async fn unseal_when_sealed(&self, provider: &dyn SealProvider, health: &ProviderHealth) {
        let mut backoff = PROVIDER_BACKOFF;
        let mut was_unsealed = false;
        loop {
            if self.node.is_fenced() {
                return health.record(UNSEAL, false);
            }

            if !self.keys.is_sealed() {
                was_unsealed = true;
                health.record(UNSEAL, false);
                backoff.reset();
                sleep(POLL_INTERVAL).await;
                continue;
            }

            if std::mem::take(&mut was_unsealed) {
                tracing::info!("this node was sealed; auto-unseal will unseal it again shortly");
                sleep(Duration::from_millis(AUTO_UNSEAL_AFTER_SEAL_MS)).await;
            }

            match self.unseal_with_provider(provider).await {
                Ok(true) => {}
                Ok(false) => sleep(JOIN_POLL_INTERVAL).await,
                Err(error) => {
                    tracing::warn!(reason = error.reason, "{}", error.message);
                    // Before a migration, the new provider is not expected to decrypt the key.
                    let is_migrating = matches!(self.seal_match(), Ok(SealMatch::Migration));
                    if error.reason == "SEAL_PROVIDER" && !is_migrating {
                        health.record(UNSEAL, true);
                    }
                    sleep(backoff.next_delay()).await;
                }
            }
        }
    }

    /// Unseals the node. Returns `false` if it does not belong to a cluster yet, or waits for a
    /// seal migration.
    async fn unseal_with_provider(&self, provider: &dyn SealProvider) -> Result<bool, Error> {
        // A pending migration needs an operator. But if the old and the new seal have the same
        // type, the stored type cannot show whether the migration is still pending, so ask the
        // providers.
        let old_kind = self.seals.disabled.as_ref().map(|old| old.kind());
        if old_kind != Some(provider.kind()) && self.seal_match()? == SealMatch::Migration {
            return Ok(false);
        }

        // The lock excludes a concurrent init, which briefly tells Raft that this node is unsealed.
        let mut shares = self.submitted_shares.lock().await;
        if !self.node.is_initialized() || !self.keys.is_sealed() {
            return Ok(false);
        }

        let deadline = Instant::now() + CATCH_UP_WAIT;
        let _ = self.node.read(Consistency::Quorum, deadline).await;
        let Some(info) = self.seal_info()? else {
            return Ok(false);
        };
        let Some(stored) = &info.stored else {
            return Ok(false);
        };

        if self.seals.has_disabled_key(stored).await? {
            // This is an error, so that the caller backs off before it asks the providers again.
            return SealMatch::Migration.require_same().map(|()| false);
        }

        let root = decrypt_stored_key(provider, stored).await?;
        if old_kind == Some(provider.kind()) {
            tracing::warn!(
                "no seal migration is pending, because the enabled seal already protects the root \
                 key; remove the disabled seal stanza"
            );
        }

        self.seals.set_confirmed(&info);
        *self.approval() = None;
        self.unseal_with_root_key(&root).await?;
        shares.clear();
        self.publish_progress(&shares);
        Ok(true)
    }
}

/// Renews the provider's credentials, also while the node is sealed: it needs them to unseal.
/// `report` receives whether each attempt failed.
async fn renew_credentials(provider: &dyn SealProvider, report: impl Fn(bool)) {
    let mut backoff = PROVIDER_BACKOFF;
    loop {
        let renewed = provider.renew().await;
        report(renewed.is_err());
        let delay = match renewed {
            Ok(delay) => {
                backoff.reset();
                delay
            }
            Err(error) => {
                tracing::warn!(%error, "failed to renew the seal token; retrying");
                backoff.next_delay()
            }
        };
        sleep(delay).await;
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use tenure_core::{barrier::RootKey, state::StoredRootKey};

    use super::*;
    use crate::seal::provider::ProviderError;

    /// Fails every renewal and counts the attempts.
    #[derive(Default)]
    struct Unreachable(AtomicUsize);

    #[tonic::async_trait]
    impl SealProvider for Unreachable {
        fn kind(&self) -> &'static str {
            "unreachable"
        }

        async fn encrypt_key(&self, _: &RootKey) -> Result<StoredRootKey, ProviderError> {
            unreachable!()
        }

        async fn decrypt_key(&self, _: &StoredRootKey) -> Result<RootKey, ProviderError> {
            unreachable!()
        }

        async fn is_outdated(&self, _: &StoredRootKey) -> Result<bool, ProviderError> {
            unreachable!()
        }

        async fn renew(&self) -> Result<Duration, ProviderError> {
            self.0.fetch_add(1, Ordering::Relaxed);
            Err(ProviderError {
                kind: self.kind(),
                problem: "connection refused".to_owned(),
            })
        }
    }

    #[tokio::test]
    async fn failed_renewals_back_off() {
        let provider = Unreachable::default();
        let started = Instant::now();
        tokio::select! {
            () = renew_credentials(&provider, drop) => {}
            () = async {
                while provider.0.load(Ordering::Relaxed) < 5 {
                    sleep(JOIN_POLL_INTERVAL).await;
                }
            } => {}
        }
        // Four delays that double, each at least half of its nominal length.
        let shortest = Duration::from_millis(SEAL_RETRY_MS_MIN * (1 + 2 + 4 + 8) / 2);
        assert!(started.elapsed() >= shortest);
    }

    #[test]
    fn backoff_doubles_up_to_a_limit_with_jitter() {
        let mut backoff = PROVIDER_BACKOFF;
        for round in 0..20 {
            let nominal = (SEAL_RETRY_MS_MIN << round.min(16)).min(SEAL_RETRY_MS_MAX);
            let wait = backoff.next_delay().as_millis() as u64;
            assert!(
                (nominal / 2..=nominal).contains(&wait),
                "{round}: {wait} of {nominal}"
            );
        }
    }
}
