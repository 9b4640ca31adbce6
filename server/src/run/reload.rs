//! Reloads the configuration and certificates on SIGHUP. Reloadable settings take effect
//! immediately, and changed settings that need a restart are logged. An invalid configuration
//! changes nothing.

use std::sync::Arc;

use tenure_core::token::TtlConfig;
use tenure_edge::{
    config::{ConfigError, ListenerTls},
    telemetry::LogHandle,
};

use super::{
    RunError,
    client_listener::RunningListener,
    settings::{cap_connections, trace_collector, ttl_config},
};
use crate::{
    audit::Audit,
    config::{Config, ConfigSources, matching_listeners, needs_restart},
    state::State,
    telemetry::{Collector, Tracer},
};

/// The parts of a running server that a reload updates.
pub(super) struct Reloader {
    /// The configuration paths and flags. Empty in dev mode.
    pub sources: ConfigSources,
    /// The configuration currently in effect.
    pub config: Config,
    pub logs: Arc<LogHandle>,
    pub state: State,
    pub listeners: Vec<RunningListener>,
    pub audit: Arc<Audit>,
    pub tracer: Arc<Tracer>,
}

impl Reloader {
    /// Reloads everything and logs the result.
    pub async fn run(&mut self) {
        let read = if self.sources.paths.is_empty() {
            Ok(None)
        } else {
            self.read().await.map(Some)
        };
        match read {
            Ok(Some((config, ttl, collector))) => self.apply(config, ttl, collector).await,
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
                .filter(|configured_listener| configured_listener.edge.address == listener.address)
                .find_map(|configured_listener| match &configured_listener.edge.tls {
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

    async fn read(&self) -> Result<(Config, TtlConfig, Option<Collector>), RunError> {
        let sources = self.sources.clone();
        let loaded = tokio::task::spawn_blocking(move || sources.load());
        let task_failed =
            |_| RunError::Build("the task that reads the configuration failed".to_owned());
        let config = loaded.await.map_err(task_failed)?;
        let mut config = config?;

        // A failed mount must not remove the audit devices that its files define.
        let mut empty = config.empty_directories.iter();
        if let Some(path) = empty.find(|path| !self.config.empty_directories.contains(path)) {
            let problem = "the directory no longer contains a .hcl or .json file".to_owned();
            return Err(ConfigError::File {
                path: path.clone(),
                problem,
            }
            .into());
        }

        cap_connections(&mut config);
        let ttl = ttl_config(&config)?;
        let collector = trace_collector(&config)?;
        Ok((config, ttl, collector))
    }

    async fn apply(&mut self, new: Config, ttl: TtlConfig, collector: Option<Collector>) {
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
        self.state
            .node
            .configure_state_checks(new.storage.state_check);
        self.tracer
            .configure(new.telemetry.slow_request_threshold, collector);
        self.audit.configure(new.audit.clone()).await;

        // Keep the old values of settings that need a restart, so that the next reload compares
        // against what is in effect.
        let old = &self.config;
        let mut effective = self.config.clone();
        effective.log.level = new.log.level;
        effective.storage.state_check = new.storage.state_check;
        effective
            .empty_directories
            .clone_from(&new.empty_directories);
        effective.audit = new.audit.clone();
        effective.telemetry.slow_request_threshold = new.telemetry.slow_request_threshold;
        effective.telemetry.otlp.clone_from(&new.telemetry.otlp);
        (effective.default_lease_ttl, effective.max_lease_ttl) =
            (new.default_lease_ttl, new.max_lease_ttl);

        for (old_listener, new) in matching_listeners(&old.listeners, &new.listeners) {
            for listener in &mut effective.listeners {
                if listener.edge.address != old_listener.edge.address {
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

        for running in &mut self.listeners {
            let mut configured = effective
                .listeners
                .iter()
                .filter(|configured_listener| configured_listener.edge.address == running.address);
            let Some(listener) = configured.next() else {
                continue;
            };
            if let Err(error) = running.set_limits(&listener.edge.limits) {
                let address = &running.address;
                tracing::error!(%address, %error, "failed to apply the new listener limits; keeping the previous ones");
            }
        }

        self.config = effective;
        tracing::info!("reloaded the configuration");
    }
}
