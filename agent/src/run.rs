//! The agent's main loop: loads the configuration, starts auto-auth, sinks, listeners and
//! templates, and runs until it is stopped.

mod banner;
mod pid_file;
mod reload;

use std::sync::Arc;
use std::time::Duration;

use tenure_edge::config::{ConfigError, Environment};
use tenure_edge::listen::ListenError;
use tenure_edge::process;
use tenure_edge::signals::{Signal, Signals};
use tenure_edge::systemd;
use tenure_edge::telemetry::{LogHandle, Metrics, install_logs};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::interval;
use tokio_util::sync::CancellationToken;

use self::pid_file::PidFile;
use self::reload::Reloader;
use crate::auth::AuthHandler;
use crate::config::{AgentConfig, Options};
use crate::limits::{CERTIFICATES_RELOAD_MS, EXEC_STOP_MS_MAX, SHUTDOWN_MS_MAX};
use crate::proxy::{Listeners, Proxy};
use crate::session::Sessions;
use crate::sink::SinkServer;
use crate::spiffe;
use crate::template::{self, config::TemplateConfig};

/// An error that prevented the agent from starting, or stopped it.
#[derive(Debug, thiserror::Error)]
pub enum RunError {
    /// The configuration is invalid.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// The cluster client cannot be created.
    #[error("vault: {0}")]
    Cluster(String),
    /// A login failed, and `exit_on_err` is set.
    #[error("auto_auth: {0}")]
    Auth(String),
    /// A sink is not writable.
    #[error("error creating file sink: {0}")]
    Sink(String),
    /// A listener failed.
    #[error(transparent)]
    Listen(#[from] ListenError),
    /// A task panicked.
    #[error("an agent task failed unexpectedly; see the log")]
    TaskFailed,
    /// Rendering a template or reading its secrets failed.
    #[error("template: {0}")]
    Template(template::TemplateError),
    /// With `exit_after_auth`, the workload identity was not written in time.
    #[error("spiffe: failed to write an identity within a minute of the login; see the log")]
    NoIdentity,
    /// The `exec` child process exited with this code, which stops the agent.
    #[error("exec: the child process exited with code {0}")]
    Exited(i32),
    /// An operating system error.
    #[error("{what}: {source}")]
    Io {
        /// The operation that failed.
        what: String,
        /// The underlying error.
        source: std::io::Error,
    },
}

/// The agent's running tasks.
struct Tasks {
    /// Tasks that run until the agent stops.
    serving: JoinSet<Result<(), RunError>>,
    /// Tasks that write sinks, templates and the identity. With `exit_after_auth`, the agent exits
    /// when they have all finished.
    writing: JoinSet<Result<(), RunError>>,
    /// Cancelled to stop all tasks.
    stop: CancellationToken,
    exit_after_auth: bool,
}

/// Runs the agent until it is stopped or its work is done. Returns the exit code, which is that of
/// the `exec` child process if there is one.
///
/// # Errors
/// See [`RunError`].
pub fn serve(options: &Options) -> Result<u8, RunError> {
    let config = AgentConfig::load(options, &Environment::from_process())?;
    config.require_work()?;
    template::validate(&config.template).map_err(RunError::Template)?;
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build()
        .map_err(|source| RunError::Io {
            what: "failed to start the async runtime".to_owned(),
            source,
        })?;
    let result = runtime.block_on(run(config, options));
    runtime.shutdown_timeout(Duration::from_millis(SHUTDOWN_MS_MAX));
    match result {
        Ok(()) => Ok(0),
        Err(RunError::Exited(code)) => Ok(u8::try_from(code).unwrap_or(1)),
        Err(error) => Err(error),
    }
}

async fn run(config: AgentConfig, options: &Options) -> Result<(), RunError> {
    let metrics = Arc::new(Metrics::new());
    let logs = install_logs(config.log, &metrics).map_err(|source| RunError::Io {
        what: "failed to set up logging".to_owned(),
        source,
    })?;
    process::harden();
    for warning in &config.warnings {
        tracing::warn!(target: "tenure_agent::config", "{warning}");
    }
    let logs = Arc::new(logs);
    let result = run_logged(config, options, Arc::clone(&logs), &metrics).await;
    if let Err(error) = &result
        && !matches!(error, RunError::Exited(_))
    {
        tracing::error!(target: "tenure_agent::agent", %error, "the agent failed");
    }
    logs.flush();
    result
}

async fn run_logged(
    config: AgentConfig,
    options: &Options,
    logs: Arc<LogHandle>,
    metrics: &Arc<Metrics>,
) -> Result<(), RunError> {
    // From here on, a signal causes a graceful shutdown.
    let mut signals = Signals::listen().map_err(|source| RunError::Io {
        what: "failed to install signal handlers".to_owned(),
        source,
    })?;

    let client = config.cluster.client().map_err(RunError::Cluster)?;
    let _pid_file = config.pid_file.as_deref().map(PidFile::write).transpose()?;
    banner::print(&config);

    let (publish_client, clients) = watch::channel(client);
    let (publish_session, sessions) = watch::channel(None);
    let (publish_sink_token, sink_tokens) = watch::channel(None);
    let mut tasks = Tasks::new(config.exit_after_auth);

    let proxy = Proxy::new(&config.proxy, clients.clone(), sessions.clone(), metrics);
    let proxy = proxy.map_err(|source| RunError::Io {
        what: "failed to create the cache".to_owned(),
        source,
    })?;

    // Cancelled by a request to the quit endpoint.
    let quit = CancellationToken::new();
    let listeners = Listeners::bind(&config.proxy, &proxy, metrics, &quit).await?;
    let certificates = listeners.tls_reloads();
    tasks.spawn_listeners(listeners);

    let once = config.exit_after_auth;
    if let Some(spiffe) = config
        .spiffe
        .clone()
        .filter(|spiffe| !once || spiffe.directory.is_some())
    {
        let task = spiffe::start(spiffe, sessions.clone(), proxy.relogin(), once).await?;
        tasks
            .writing
            .spawn(run_until_stopped(tasks.stop.clone(), task));
    }

    let reloads = watch::Sender::new(());
    // Bind before logging in, so that a failed bind does not waste a secret ID, and the listeners
    // are ready by the time a token is visible.
    if let Some(auto_auth) = &config.auto_auth {
        let sinks = SinkServer::new(&auto_auth.sinks, sink_tokens).map_err(RunError::Sink)?;
        tasks.spawn_sinks(sinks);

        tasks.spawn_auth(AuthHandler {
            method: auto_auth.method.clone(),
            login_namespace: config.cluster.login_namespace.clone(),
            sinks: auto_auth.sinks.clone(),
            clients,
            sessions: publish_session.clone(),
            // If a failed login closed the channel, the sinks would finish as if they were written.
            sink_tokens: publish_sink_token.clone(),
            relogin: proxy.relogin(),
            requires_first_login: false,
            reloads: reloads.subscribe(),
        });
    }

    let has_exec = config.template.exec.is_some();
    let (publish_templates, templates) = watch::channel(config.template.clone());
    // Start the renderer even without templates, because SIGHUP may add some.
    if !config.template.is_empty() || config.auto_auth.is_some() && !config.exit_after_auth {
        tasks.spawn_renderer(templates, proxy, sessions);
    }

    let mut reload = Reloader {
        certificates,
        certificate_mtimes: config.cluster.certificate_mtimes(),
        options: options.clone(),
        config,
        logs,
        clients: publish_client,
        templates: publish_templates,
        reloads,
    };
    systemd::notify_ready();
    let result = tasks.until_stopped(&mut signals, &quit, &mut reload).await;

    tasks.shut_down(result, has_exec).await
}

/// Runs a task until it finishes or the agent stops.
async fn run_until_stopped(
    stop: CancellationToken,
    task: impl Future<Output = Result<(), RunError>>,
) -> Result<(), RunError> {
    stop.run_until_cancelled(task).await.unwrap_or(Ok(()))
}

impl Tasks {
    fn new(exit_after_auth: bool) -> Self {
        Self {
            serving: JoinSet::new(),
            writing: JoinSet::new(),
            stop: CancellationToken::new(),
            exit_after_auth,
        }
    }

    fn spawn_listeners(&mut self, listeners: Listeners) {
        let serving = listeners.serve(self.stop.clone());
        self.serving.spawn(async move {
            serving.await;
            Ok(())
        });
    }

    fn spawn_sinks(&mut self, sinks: SinkServer) {
        let exit_after_auth = self.exit_after_auth;
        let task = run_until_stopped(self.stop.clone(), async move {
            sinks.run(exit_after_auth).await;
            Ok(())
        });
        self.writing.spawn(task);
    }

    fn spawn_auth(&mut self, handler: AuthHandler) {
        let task = run_until_stopped(self.stop.clone(), async move {
            match handler.run().await {
                Ok(never) => match never {},
                Err(problem) => Err(RunError::Auth(problem)),
            }
        });
        self.serving.spawn(task);
    }

    fn spawn_renderer(
        &mut self,
        templates: watch::Receiver<TemplateConfig>,
        proxy: Proxy,
        sessions: Sessions,
    ) {
        let lease_terminations = proxy.lease_terminations();
        let rendering = template::run(
            templates,
            proxy,
            sessions,
            lease_terminations,
            self.exit_after_auth,
            self.stop.clone(),
        );
        self.writing.spawn(async move {
            match rendering.await {
                Ok(template::RenderExit::Exited(code)) => Err(RunError::Exited(code)),
                Ok(template::RenderExit::Stopped | template::RenderExit::Rendered) => Ok(()),
                Err(error) => Err(RunError::Template(error)),
            }
        });
    }

    /// Waits for a stop signal, a failed task or, if `exit_after_auth` is set, all writing tasks to
    /// finish.
    async fn until_stopped(
        &mut self,
        signals: &mut Signals,
        quit: &CancellationToken,
        reload: &mut Reloader,
    ) -> Result<(), RunError> {
        let mut certificate_ticks = interval(Duration::from_millis(CERTIFICATES_RELOAD_MS));
        loop {
            if self.exit_after_auth && self.writing.is_empty() {
                tracing::info!(target: "tenure_agent::agent", "all sinks and templates are written; exiting because exit_after_auth is set");
                return Ok(());
            }

            tokio::select! {
                () = quit.cancelled() => return Ok(()),
                _ = certificate_ticks.tick() => reload.check_certificates(),
                signal = signals.next() => match signal {
                    Signal::Stop => return Ok(()),
                    Signal::Reload => {
                        systemd::notify_reloading();
                        reload.run().await;
                        systemd::notify_ready();
                    }
                },
                Some(finished) = self.serving.join_next() => finished.unwrap_or(Err(RunError::TaskFailed))?,
                Some(finished) = self.writing.join_next() => finished.unwrap_or(Err(RunError::TaskFailed))?,
            }
        }
    }

    /// Stops all tasks and waits a limited time for them. Returns `result`, unless the `exec` child
    /// process exits meanwhile: its exit code takes precedence.
    async fn shut_down(
        &mut self,
        mut result: Result<(), RunError>,
        has_exec: bool,
    ) -> Result<(), RunError> {
        tracing::info!(target: "tenure_agent::agent", "shutting down");
        self.stop.cancel();
        systemd::notify_stopping();

        let finished = async {
            while let Some(finished) = self.writing.join_next().await {
                if let Ok(Err(error @ RunError::Exited(_))) = finished {
                    result = Err(error);
                }
            }
            while self.serving.join_next().await.is_some() {}
        };
        let exec_stop_ms = if has_exec { EXEC_STOP_MS_MAX } else { 0 };
        let limit = Duration::from_millis(SHUTDOWN_MS_MAX + exec_stop_ms);
        if tokio::time::timeout(limit, finished).await.is_err() {
            tracing::warn!(target: "tenure_agent::agent", "an agent task did not stop in time; exiting anyway");
        }

        result
    }
}
