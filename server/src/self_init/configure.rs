//! Configures a cluster that has the pending marker. Every node tries when it becomes active, so
//! the work continues after a crash or a failover.

use std::{sync::Arc, time::Duration};

use serde_json::Value;
use tenure_core::{
    state::{PendingSelfInit, SelfInitRequest, SelfInits, Txn},
    token::{self, Context},
    types::TokenId,
};
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use super::{
    Applier, LocalApi, NO_APPLIER, Obstacle, PendingCheck, Retries, recording, requests::Runner,
};
use crate::{
    api::Services,
    config::{ClaimLocation, Config, SelfInitConfig},
    error::Error,
    random::SystemRandom,
    state::State,
};

/// The new cluster cannot be configured.
const FAILING: &str = "self_init_failing";
/// The interval at which the active node checks whether a restored snapshot has the marker.
const RESTORE_POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The timeout for one change of the marker.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(30);

/// Completes a self-initialization on the active node.
pub struct Configurator {
    config: Option<SelfInitConfig>,
    claim: Option<ClaimLocation>,
    services: Arc<Services>,
    applier: Applier,
}

impl Configurator {
    /// Creates the configurator. A node without `self_init` needs one too, to report a pending
    /// marker.
    pub fn new(config: &Config, services: Arc<Services>, applier: Applier) -> Arc<Self> {
        Arc::new(Self {
            config: config.self_init.clone(),
            claim: config.claim.clone(),
            services,
            applier,
        })
    }

    /// Spawns a task that configures the cluster whenever it has the marker, until `deactivated` is
    /// cancelled.
    pub fn start(self: &Arc<Self>, deactivated: CancellationToken) {
        let this = Arc::clone(self);
        tokio::spawn(deactivated.run_until_cancelled_owned(async move {
            let pipeline = &this.services.pipeline;
            let mut check = PendingCheck::default();
            loop {
                if check.is_pending(&pipeline.state.node) == Some(true) {
                    let prefix = "failed to configure the new cluster";
                    let mut retries = Retries::new(&pipeline.instance.problems, FAILING, prefix);
                    while let Err(obstacle) = this.configure().await {
                        retries.wait_after(obstacle).await;
                    }
                }
                sleep(RESTORE_POLL_INTERVAL).await;
            }
        }));
    }

    async fn configure(&self) -> Result<(), Obstacle> {
        let state = &self.services.pipeline.state;
        let marker = Marker(state);
        let Some((root, started)) = marker.root_token().await? else {
            return Ok(());
        };
        let config = self.config.as_ref().ok_or_else(|| {
            "its self-initialization is incomplete, but this node has no self_init stanza"
                .to_owned()
        })?;

        let api = LocalApi::new(Arc::clone(&self.services), root);
        Runner::new(&api, &marker, started)
            .run(&config.initialize)
            .await?;

        fail::fail_point!("self_init::before_apply", |_| std::process::abort());
        if let Some(files) = &config.files {
            let applier = self.applier.as_ref().ok_or_else(|| NO_APPLIER.to_owned())?;
            let progress = |line: &str| match line.trim_start().strip_prefix("warning: ") {
                Some(warning) => tracing::warn!("self-initialization: {warning}"),
                None => tracing::info!("self-initialization: {line}"),
            };
            applier
                .apply(files, &api, progress)
                .await
                .map_err(|detail| {
                    let directory = files.directory.display();
                    let summary = format!("the files in {directory} cannot be applied");
                    Obstacle::with_detail(summary, &detail)
                })?;
        }

        if let Some(claim) = &self.claim {
            let recorded = recording::record(claim, state).await;
            // Without shares, nothing depends on the claim, and `record_claim` reports a failure.
            if config.recovery.is_some() && recorded?.is_none() {
                return Err("the recovery shares cannot be read".to_owned().into());
            }
        }

        let methods = api.send("GET", "/v1/sys/auth", b"").await?;
        let methods: Value = serde_json::from_slice(&methods.body).unwrap_or_default();
        if methods["data"]
            .as_object()
            .is_some_and(|methods| methods.len() < 2)
        {
            tracing::warn!(
                "the configuration enables no auth method, so nobody can log in to the root namespace"
            );
        }

        fail::fail_point!("self_init::before_revoke", |_| std::process::abort());
        let revoked = api.send("POST", "/v1/auth/token/revoke-self", b"").await?;
        fail::fail_point!("self_init::after_revoke", |_| std::process::abort());
        if !marker.delete().await? {
            let summary = "the root token cannot be revoked".to_owned();
            return Err(Obstacle::with_detail(summary, &revoked.errors()));
        }

        tracing::info!("self-initialization is complete, and the root token is revoked");
        Ok(())
    }
}

/// The pending marker in the replicated state.
pub(super) struct Marker<'a>(&'a State);

impl Marker<'_> {
    /// Returns the root token and the requests that have been started, or `None` if the cluster is
    /// configured. Creates a token if the previous one was revoked before the marker was deleted.
    async fn root_token(&self) -> Result<Option<(TokenId, Vec<SelfInitRequest>)>, Error> {
        self.change(|context, pending| {
            let started = pending.requests.clone();
            let plan = token::self_init_root(context, pending, &mut SystemRandom)?;
            Ok((plan.txn, (plan.response, started)))
        })
        .await
    }

    /// Stores the progress of the `initialize` stanzas.
    pub async fn save(&self, started: &[SelfInitRequest]) -> Result<(), Error> {
        let saved = self.change(|context, mut pending| {
            pending.requests = started.to_vec();
            let mut txn = Txn::default();
            txn.insert::<SelfInits>(context.view.barrier(), &(), &pending, &mut SystemRandom)?;
            Ok((txn, ()))
        });
        let missing = || Error::internal("the pending marker no longer exists");
        saved.await?.ok_or_else(missing)
    }

    /// Deletes the marker, unless the root token is still valid. Returns whether the marker is gone.
    async fn delete(&self) -> Result<bool, Error> {
        let deleted = self.change(|context, pending| {
            let is_revoked = !token::has_self_init_root(context, &pending)?;
            let mut txn = Txn::default();
            if is_revoked {
                txn.delete::<SelfInits>(&());
            }
            Ok((txn, is_revoked))
        });
        Ok(deleted.await?.unwrap_or(true))
    }

    /// Commits the transaction that `plan` returns for the marker. Returns `None` if there is no
    /// marker.
    async fn change<T>(
        &self,
        plan: impl Fn(Context<'_>, PendingSelfInit) -> Result<(Txn, T), Error>,
    ) -> Result<Option<T>, Error> {
        let state = self.0;
        let mut result = None;
        let committed = state.commit(Instant::now() + COMMIT_TIMEOUT, |context| {
            result = None;
            let Some(row) = context.view.get::<SelfInits>(&())? else {
                return Ok(None);
            };
            let (txn, value) = plan(context, row.value)?;
            result = Some(value);
            Ok((!txn.is_empty()).then_some(txn))
        });
        committed.await?;
        Ok(result)
    }
}
