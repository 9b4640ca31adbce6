//! Server startup and shutdown. Startup loads the configuration, then starts the store, the
//! pipeline and the listeners. Shutdown transfers leadership, drains requests and drops the keys.

mod client_listener;
mod components;
mod dev;
mod error;
mod listen;
mod reload;
mod runtimes;
mod settings;
mod signals;
mod snapshot;
mod tasks;
#[cfg(test)]
mod twins;

use std::{sync::Arc, time::Duration};

use futures_util::future::{LocalBoxFuture, join};
use tenure_edge::{
    process,
    telemetry::{Metrics, install_logs},
};
use tokio::{runtime::Handle, time::timeout};
use tokio_util::sync::CancellationToken;

use self::{
    client_listener::RunningListener, components::Components, listen::listen,
    runtimes::with_runtimes, settings::cap_connections, signals::Control, tasks::Tasks,
};
pub use self::{
    dev::{Dev, DevReady},
    error::RunError,
    snapshot::{OpenSnapshot, SnapshotReady, open_snapshot},
};
use crate::{
    config::{Config, ConfigSources},
    limits,
    self_init::{Applier, FileApplier},
    state::State,
};

/// The timeout for the leadership transfer on shutdown.
const LEADERSHIP_TRANSFER_TIMEOUT: Duration =
    Duration::from_millis(limits::LEADERSHIP_TRANSFER_MS_MAX);

/// The kind of server, which decides the last step of its startup.
enum Mode {
    Regular { on_started: fn() },
    Dev(Box<Dev>),
}

/// Runs a server with this configuration until SIGTERM or SIGINT. `applier`
/// applies the files of a `self_init` stanza. `on_started` is called once clients can connect.
///
/// # Errors
/// See [`RunError`].
pub fn serve(
    sources: ConfigSources,
    applier: Arc<dyn FileApplier>,
    on_started: fn(),
) -> Result<(), RunError> {
    // Only test builds have failpoints.
    let _failpoints = fail::has_failpoints().then(fail::FailScenario::setup);
    let config = sources.load()?;
    let temporary_data = config.storage.temporary.clone();
    with_runtimes(temporary_data, async |raft| {
        run_as_process(
            config,
            sources,
            Mode::Regular { on_started },
            Some(applier),
            raft,
        )
        .await
    })
}

/// Runs a development server until SIGTERM or SIGINT.
///
/// # Errors
/// See [`RunError`].
pub fn dev(dev: Dev) -> Result<(), RunError> {
    let config = Config::dev(&dev.options).map_err(|source| RunError::Io {
        what: "create the dev mode data directory (set TMPDIR to move it)",
        source,
    })?;
    let config = dev.config.load_dev(config, dev.is_lenient)?;
    let temporary_data = config.storage.temporary.clone();
    with_runtimes(temporary_data, async |raft| {
        run_as_process(
            config,
            ConfigSources::default(),
            Mode::Dev(Box::new(dev)),
            None,
            raft,
        )
        .await
    })
}

/// Runs a server on the caller's runtime until `stop` is cancelled. It installs no signal handlers
/// or logger, so several can share a process, as in the simulator. The future is boxed so that it is
/// compiled once, in this crate.
pub fn serve_until(
    config: Config,
    stop: CancellationToken,
) -> LocalBoxFuture<'static, Result<(), RunError>> {
    let metrics = Arc::new(Metrics::new());
    Box::pin(async {
        run_server(
            config,
            Mode::Regular { on_started: || () },
            None,
            metrics,
            Control::Token(stop),
            Handle::current(),
        )
        .await
    })
}

/// Sets up logging and hardening, and runs the server until a stop signal.
async fn run_as_process(
    mut config: Config,
    sources: ConfigSources,
    mode: Mode,
    applier: Applier,
    raft_runtime: Handle,
) -> Result<(), RunError> {
    let metrics = Arc::new(Metrics::new());
    let logs = install_logs(config.log, &metrics).map_err(|source| RunError::Io {
        what: "set up logging",
        source,
    })?;

    process::harden();
    cap_connections(&mut config);
    for warning in &config.warnings {
        tracing::warn!("{warning}");
    }

    let logs = Arc::new(logs);
    let control = Control::Signals {
        sources,
        logs: Arc::clone(&logs),
    };
    let result = run_server(config, mode, applier, metrics, control, raft_runtime).await;
    if let Err(error) = &result {
        tracing::error!(%error, "server is exiting with an error");
    }

    logs.flush();
    result
}

async fn run_server(
    config: Config,
    mode: Mode,
    applier: Applier,
    metrics: Arc<Metrics>,
    control: Control,
    raft_runtime: Handle,
) -> Result<(), RunError> {
    if matches!(mode, Mode::Dev(_)) {
        dev::check_uninitialized(&config)?;
    }
    let server = Components::start(&config, applier.clone(), metrics, raft_runtime).await?;

    // From here on, a signal triggers a graceful shutdown.
    let control = control.install_handlers()?;

    let mut tasks = Tasks::default();
    let mut listeners = listen(&config, &server, &mut tasks).await?;
    tasks.start_background_work(&config, &server, applier, &listeners);
    tracing::info!(
        version = env!("CARGO_PKG_VERSION"),
        node = config.storage.node_id.as_str(),
        "server started"
    );

    match mode {
        Mode::Regular { on_started } => on_started(),
        // A dev server must not report healthy before `secret/` is mounted.
        Mode::Dev(dev) => {
            dev::set_up(
                &server.instance.sealer,
                &server.services.pipeline,
                &config,
                *dev,
            )
            .await?
        }
    }
    accept_clients(&mut listeners)?;

    let (result, listeners) = control.wait(config, &server.instance, listeners).await;

    shut_down(&server, listeners, tasks).await;
    result
}

fn accept_clients(listeners: &mut [RunningListener]) -> Result<(), RunError> {
    for listener in listeners {
        listener.start().map_err(|source| RunError::Io {
            what: "start the client listener",
            source,
        })?;
    }
    Ok(())
}

async fn shut_down(server: &Components, listeners: Vec<RunningListener>, mut tasks: Tasks) {
    let State { node, keys, .. } = &server.instance.state;
    tracing::info!("server is shutting down");

    // Transfer leadership first, while peers and clients are still served. Then drain requests.
    let _ = timeout(LEADERSHIP_TRANSFER_TIMEOUT, node.transfer_leadership(None)).await;

    server.services.streams.close();
    let listeners: Vec<_> = listeners.into_iter().map(RunningListener::close).collect();
    tasks.stop.cancel();

    for listener in listeners {
        listener.wait().await;
    }
    while tasks.running.join_next().await.is_some() {}

    keys.close();
    let close_store = async {
        node.check_for_removal().await;
        node.shutdown().await;
    };
    let flush_timeout = Duration::from_millis(limits::TRACE_FLUSH_MS_MAX);
    let flush_traces = timeout(flush_timeout, server.instance.tracer.flush());
    let _ = join(close_store, flush_traces).await;

    server.instance.audit.flush().await;
}
