//! Reloads the configuration and certificates on SIGHUP. Reloadable settings take effect
//! immediately, and changes to the others are logged. An invalid configuration changes nothing, and
//! an unreadable template leaves the old templates in effect.

use std::sync::Arc;
use std::time::SystemTime;

use tenure_client::Client;
use tenure_edge::config::{ConfigError, Environment};
use tenure_edge::listen::TlsReload;
use tenure_edge::telemetry::LogHandle;
use tokio::sync::watch;

use crate::config::{AgentConfig, Options};
use crate::template::config::TemplateConfig;

/// The state needed for reloading.
pub(super) struct Reloader {
    pub options: Options,
    /// The current configuration. Its templates are those from startup; reloaded ones go to
    /// `templates`.
    pub config: AgentConfig,
    pub logs: Arc<LogHandle>,
    pub clients: watch::Sender<Client>,
    pub templates: watch::Sender<TemplateConfig>,
    /// Modification times of the cluster client's certificate files.
    pub certificate_mtimes: Vec<Option<SystemTime>>,
    /// The listeners' certificates.
    pub certificates: Vec<TlsReload>,
    /// Notifies the auth handler of each reload.
    pub reloads: watch::Sender<()>,
}

impl Reloader {
    /// Reloads everything and logs the result.
    pub(super) async fn run(&mut self) {
        match self.read().await {
            Ok(new) => self.apply(new),
            Err(error) => {
                tracing::error!(target: "tenure_agent::agent", %error, "failed to reload the configuration; keeping the previous one");
            }
        }
        for certificate in &self.certificates {
            if let Err(error) = certificate.reload(None).await {
                tracing::error!(target: "tenure_agent::agent", %error, "failed to reload a listener's certificate; keeping the previous one");
            }
        }
        self.rebuild_client();
        self.reloads.send_replace(());
    }

    /// Rebuilds the client if its certificate files changed, since they can be rotated without a
    /// SIGHUP.
    pub(super) fn check_certificates(&mut self) {
        if self.certificate_mtimes != self.config.cluster.certificate_mtimes() {
            self.rebuild_client();
        }
    }

    fn rebuild_client(&mut self) {
        self.certificate_mtimes = self.config.cluster.certificate_mtimes();
        match self.config.cluster.client() {
            Ok(client) => {
                self.clients.send_replace(client);
                tracing::info!(target: "tenure_agent::agent", "reloaded the certificates");
            }
            Err(error) => {
                tracing::error!(target: "tenure_agent::agent", error, "failed to reload the certificates; keeping the previous ones");
            }
        }
    }

    async fn read(&self) -> Result<AgentConfig, ConfigError> {
        let options = self.options.clone();
        let read = move || AgentConfig::load(&options, &Environment::from_process());
        let read = tokio::task::spawn_blocking(read).await;
        read.unwrap_or(Err(ConfigError::Missing {
            key: "-config",
            problem: "loading the configuration was interrupted",
        }))
    }

    fn apply(&mut self, mut new: AgentConfig) {
        for warning in &new.warnings {
            tracing::warn!(target: "tenure_agent::config", "{warning}");
        }
        for key in needs_restart(&self.config, &new) {
            tracing::warn!(target: "tenure_agent::agent", key, "this setting changed, but takes effect only after a restart");
        }

        // The token and the rendered secrets belong to the namespaces that the agent started in.
        new.cluster
            .namespace
            .clone_from(&self.config.cluster.namespace);
        new.cluster
            .login_namespace
            .clone_from(&self.config.cluster.login_namespace);
        new.template
            .set_command_environment(&new.cluster.environment());

        self.logs.set_level(new.log.level);
        self.config.log.level = new.log.level;
        self.config.cluster = new.cluster;
        self.templates.send_replace(new.template);
        tracing::info!(target: "tenure_agent::agent", "reloaded the configuration");
    }
}

/// Returns the changed settings that require a restart.
fn needs_restart(old: &AgentConfig, new: &AgentConfig) -> Vec<&'static str> {
    // Compare the `Debug` output, which covers everything except secrets.
    let debug = |value: &dyn std::fmt::Debug| format!("{value:?}");
    [
        ("log_format", old.log.format != new.log.format),
        ("pid_file", old.pid_file != new.pid_file),
        (
            "exit_after_auth",
            old.exit_after_auth != new.exit_after_auth,
        ),
        ("namespace", old.cluster.namespace != new.cluster.namespace),
        ("auto_auth", old.auto_auth != new.auto_auth),
        ("spiffe", old.spiffe != new.spiffe),
        (
            "listener, cache, api_proxy",
            debug(&old.proxy) != debug(&new.proxy),
        ),
        (
            "env_template, exec",
            debug(&old.template.variables) != debug(&new.template.variables)
                || old.template.exec != new.template.exec,
        ),
    ]
    .into_iter()
    .filter_map(|(key, differs)| differs.then_some(key))
    .collect()
}
