//! Reloads the configuration and certificates on SIGHUP. Reloadable settings take effect
//! immediately, and changed settings that need a restart are logged. An invalid configuration
//! changes nothing.

use std::{path::PathBuf, sync::Arc};

use super::{RunError, bound_connections, client_listener::ServedListener, ttl_config};
use tenure_core::token::TtlConfig;
use tenure_edge::{
    config::{Environment, ListenerTls},
    telemetry::LogHandle,
};

use crate::{
    audit::Audit,
    config::{Config, needs_restart, pairs},
    state::State,
};

/// The parts of a running server that a reload updates.
pub(super) struct Reload {
    /// The configuration paths. Empty in dev mode.
    pub paths: Vec<PathBuf>,
    /// The configuration currently in effect.
    pub config: Config,
    pub logs: Arc<LogHandle>,
    pub state: State,
    pub listeners: Vec<ServedListener>,
    pub audit: Arc<Audit>,
}

impl Reload {
    /// Reloads everything and logs the result.
    pub async fn run(&mut self) {
        let read = match self.paths.is_empty() {
            true => Ok(None),
            false => self.read().await.map(Some),
        };
        match read {
            Ok(Some((config, ttl))) => self.take(config, ttl).await,
            // Reopen the audit files in any case, because they may have been rotated.
            Ok(None) => self.audit.reopen().await,
            Err(error) => {
                tracing::error!(%error, "failed to reload the configuration; keeping the previous one");
                self.audit.reopen().await;
            }
        }
        for listener in &self.listeners {
            let Some(tls) = listener.tls() else { continue };
            let configured = self.config.listeners.iter();
            let files = configured
                .filter(|known| known.edge.address == listener.address)
                .find_map(|known| match &known.edge.tls {
                    ListenerTls::Files(files) => Some(files.clone()),
                    ListenerTls::Disabled => None,
                });
            let address = &listener.address;
            match tls.reload(files).await {
                Ok(()) => tracing::info!(%address, "reloaded TLS certificates"),
                Err(error) => {
                    tracing::error!(%address, %error, "failed to reload TLS certificates; keeping the previous ones")
                }
            }
        }
    }

    async fn read(&self) -> Result<(Config, TtlConfig), RunError> {
        let paths = self.paths.clone();
        let loaded =
            tokio::task::spawn_blocking(move || Config::load(&paths, &Environment::of_process()));
        let broken = |_| RunError::Build("the task that reads the configuration failed".to_owned());
        let config = loaded.await.map_err(broken)?;
        let mut config = config?;
        bound_connections(&mut config);
        let ttl = ttl_config(&config)?;
        Ok((config, ttl))
    }

    async fn take(&mut self, new: Config, ttl: TtlConfig) {
        for warning in &new.warnings {
            tracing::warn!("{warning}");
        }
        for key in needs_restart(&self.config, &new) {
            tracing::warn!(
                key,
                "this setting changed, but takes effect only after a restart"
            );
        }
        self.logs.set_level(new.log.level);
        self.state.ttl.store(Arc::new(ttl));
        self.audit.configure(new.audit.clone()).await;
        // Keep the old values of settings that need a restart, so that the next reload compares
        // against what is in effect.
        let (old, mut now) = (&self.config, self.config.clone());
        now.log.level = new.log.level;
        now.audit = new.audit.clone();
        (now.default_lease_ttl, now.max_lease_ttl) = (new.default_lease_ttl, new.max_lease_ttl);
        for (kept, new) in pairs(&old.listeners, &new.listeners) {
            for listener in &mut now.listeners {
                if listener.edge.address != kept.edge.address {
                    continue;
                }
                listener.edge.limits = new.edge.limits.clone();
                if let (ListenerTls::Files(_), ListenerTls::Files(_)) =
                    (&listener.edge.tls, &new.edge.tls)
                {
                    listener.edge.tls = new.edge.tls.clone();
                }
            }
        }
        for served in &mut self.listeners {
            let configured = now.listeners.iter();
            let mut configured = configured.filter(|known| known.edge.address == served.address);
            let Some(listener) = configured.next() else {
                continue;
            };
            if let Err(error) = served.limit(&listener.edge.limits) {
                let address = &served.address;
                tracing::error!(%address, %error, "failed to apply the new listener limits; keeping the previous ones");
            }
        }
        self.config = now;
        tracing::info!("reloaded the configuration");
    }
}
