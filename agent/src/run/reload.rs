//! SIGHUP: the configuration and the certificates are read again. What a running agent can take over is in force at
//! once; what it can't is named in the log. A configuration that is no good changes nothing; a template that
//! can't be read leaves the old templates in force.

use std::sync::Arc;
use std::time::SystemTime;

use tenure_client::Client;
use tenure_edge::config::{ConfigError, Environment};
use tenure_edge::listen::TlsReload;
use tenure_edge::telemetry::LogHandle;
use tokio::sync::watch;

use crate::config::{AgentConfig, Options};
use crate::template::config::TemplateConfig;

/// What a running agent takes over.
pub(super) struct Reload {
    pub options: Options,
    /// The configuration in force. Its templates are those of the start: later ones go to `templates`.
    pub config: AgentConfig,
    pub logs: Arc<LogHandle>,
    pub clients: watch::Sender<Client>,
    pub templates: watch::Sender<TemplateConfig>,
    /// When the files of the certificates by which the cluster is called were written.
    pub written: Vec<Option<SystemTime>>,
    /// Those of the listeners.
    pub certificates: Vec<TlsReload>,
}

impl Reload {
    /// Reads all again, and says in the log what came of it.
    pub(super) async fn run(&mut self) {
        match self.read().await {
            Ok(new) => self.take(new),
            Err(error) => {
                tracing::error!(target: "tenure_agent::agent", %error, "the configuration can't be used: the old one stays in force");
            }
        }
        for certificate in &self.certificates {
            if let Err(error) = certificate.reload(None).await {
                tracing::error!(target: "tenure_agent::agent", %error, "the old certificate of a listener stays");
            }
        }
        self.call_anew();
    }

    /// Certificates are exchanged without a word to the agent, too.
    pub(super) fn look(&mut self) {
        if self.written != self.config.cluster.certificates_written() {
            self.call_anew();
        }
    }

    fn call_anew(&mut self) {
        self.written = self.config.cluster.certificates_written();
        match self.config.cluster.client() {
            Ok(client) => {
                self.clients.send_replace(client);
                tracing::info!(target: "tenure_agent::agent", "certificates were read again");
            }
            Err(error) => {
                tracing::error!(target: "tenure_agent::agent", error, "the old certificates stay");
            }
        }
    }

    async fn read(&self) -> Result<AgentConfig, ConfigError> {
        let options = self.options.clone();
        let read = move || AgentConfig::load(&options, &Environment::of_process());
        let read = tokio::task::spawn_blocking(read).await;
        read.unwrap_or(Err(ConfigError::Missing {
            key: "-config",
            problem: "reading it broke off",
        }))
    }

    fn take(&mut self, new: AgentConfig) {
        for warning in &new.warnings {
            tracing::warn!(target: "tenure_agent::config", "{warning}");
        }
        for key in needs_restart(&self.config, &new) {
            tracing::warn!(target: "tenure_agent::agent", key, "this setting has changed, and counts after a restart");
        }
        self.logs.set_level(new.log.level);
        self.config.log.level = new.log.level;
        self.config.cluster = new.cluster;
        self.templates.send_replace(new.template);
        tracing::info!(target: "tenure_agent::agent", "the configuration was read again");
    }
}

/// The settings that differ, and that a running agent can't take over.
fn needs_restart(old: &AgentConfig, new: &AgentConfig) -> Vec<&'static str> {
    // What they show of themselves is all but secrets.
    let shown = |of: &dyn std::fmt::Debug| format!("{of:?}");
    [
        ("log_format", old.log.format != new.log.format),
        ("pid_file", old.pid_file != new.pid_file),
        (
            "exit_after_auth",
            old.exit_after_auth != new.exit_after_auth,
        ),
        ("auto_auth", old.auto_auth != new.auto_auth),
        (
            "listener, cache, api_proxy",
            shown(&old.proxy) != shown(&new.proxy),
        ),
        (
            "env_template, exec",
            shown(&old.template.variables) != shown(&new.template.variables)
                || old.template.exec != new.template.exec,
        ),
    ]
    .into_iter()
    .filter_map(|(key, differs)| differs.then_some(key))
    .collect()
}
