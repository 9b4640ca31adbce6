//! Server startup and shutdown. Startup loads the configuration, then starts the store, the
//! pipeline and the listeners. Shutdown transfers leadership, drains requests and drops the keys.

mod client_listener;
mod dev;
mod error;
mod listen;
mod reload;
mod runtimes;
mod settings;
mod signals;

use std::{
    path::PathBuf,
    sync::{Arc, OnceLock},
    time::Duration,
};

use arc_swap::ArcSwap;
use futures_util::future::LocalBoxFuture;
use tenure_edge::{
    config::Environment,
    process,
    telemetry::{Metrics, install_logs},
};
use tenure_raft::node::Node;
use tokio::{runtime::Handle, task::JoinSet, time::timeout};
use tokio_util::sync::CancellationToken;
use tonic::service::Routes;

use self::{
    client_listener::RunningListener,
    listen::listen,
    reload::Reloader,
    runtimes::with_runtimes,
    settings::{cap_connections, node_config, ttl_config},
    signals::{Control, Listening, until_stopped},
};
pub use self::{
    dev::{Dev, DevReady},
    error::RunError,
};
use crate::{
    api::{ForwardReceiver, Services, http},
    audit::Audit,
    backup::{Scheduler, SnapshotSaver},
    config::Config,
    effects::{
        credentials::{self, CredentialManager},
        orphans, passwords,
    },
    expiration::{self, Expiration},
    ha::{leadership, registration, versions},
    instance::Instance,
    limits, monitor, periodic,
    pipeline::{ExternalWork, Pipeline, forward::Forwarder},
    problems::Problems,
    seal::{
        Attempts, ConfiguredSeals, ProviderHealth, SealJoinGate, Sealer, ShareRateLimiter, rotation,
    },
    self_init::{self, Applier, Configurator, FileApplier, Founding},
    state::{ExpirationWakeup, Keys, RateLimiter, RecordChanges, State, StateObserver, WatchIndex},
    streams::Streams,
    telemetry::NodeMetrics,
};

/// The timeout for the leadership transfer on shutdown.
const LEADERSHIP_TRANSFER_TIMEOUT: Duration =
    Duration::from_millis(limits::LEADERSHIP_TRANSFER_MS_MAX);

/// Runs a server with these configuration files or directories until SIGTERM or SIGINT. `applier`
/// applies the files of a `self_init` stanza.
///
/// # Errors
/// See [`RunError`].
pub fn serve(paths: &[PathBuf], applier: Arc<dyn FileApplier>) -> Result<(), RunError> {
    // Only test builds have failpoints.
    let _failpoints = fail::has_failpoints().then(fail::FailScenario::setup);
    let config = Config::load(paths, &Environment::from_process())?;
    let temporary_data = config.storage.temporary.clone();
    with_runtimes(temporary_data, async |raft| {
        run(config, paths.to_vec(), None, Some(applier), raft).await
    })
}

/// Runs a development server until SIGTERM or SIGINT.
///
/// # Errors
/// See [`RunError`].
pub fn dev(dev: Dev) -> Result<(), RunError> {
    let config = Config::dev(&dev.options).map_err(|source| RunError::Io {
        what: "create the dev mode data directory",
        source,
    })?;
    let config = config.dev_with(&dev.config)?;
    let temporary_data = config.storage.temporary.clone();
    with_runtimes(temporary_data, async |raft| {
        run(config, Vec::new(), Some(dev), None, raft).await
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
            None,
            None,
            metrics,
            Control::Token(stop),
            Handle::current(),
        )
        .await
    })
}

async fn run(
    mut config: Config,
    paths: Vec<PathBuf>,
    dev: Option<Dev>,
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
        paths,
        logs: Arc::clone(&logs),
    };
    let result = run_server(config, dev, applier, metrics, control, raft_runtime).await;
    if let Err(error) = &result {
        tracing::error!(%error, "server is exiting with an error");
    }

    logs.flush();
    result
}

async fn run_server(
    config: Config,
    dev: Option<Dev>,
    applier: Applier,
    metrics: Arc<Metrics>,
    control: Control,
    raft_runtime: Handle,
) -> Result<(), RunError> {
    let ttl = ttl_config(&config)?;
    let keys = Arc::new(Keys::default());
    let wakeup = Arc::new(ExpirationWakeup::default());
    let rates = Arc::new(RateLimiter::default());
    let record_changes = Arc::new(RecordChanges::default());
    let watches = Arc::new(WatchIndex::default());
    let credentials = Arc::new(CredentialManager::default());
    let shared_handle = Arc::clone(&credentials);

    // The peer port starts before the pipeline exists, so the receiver of forwarded requests gets a
    // slot that is filled later.
    let pipeline_slot: Arc<OnceLock<Arc<Pipeline>>> = Arc::default();
    let receiver = ForwardReceiver::new(Arc::clone(&pipeline_slot)).service();

    let seals = Arc::new(ConfiguredSeals::from_config(&config.seal));
    let mut gate = SealJoinGate::new(
        Arc::clone(&keys),
        Arc::clone(&seals),
        config.storage.join_token_required,
    );
    if let Some(self_init) = &config.self_init {
        gate.set_founder(self_init.founder.as_str());
    }

    let node = Node::start_on(
        raft_runtime,
        node_config(&config),
        Arc::new(StateObserver {
            keys: Arc::clone(&keys),
            wakeup: Arc::clone(&wakeup),
            rates: Arc::clone(&rates),
            records: Arc::clone(&record_changes),
            watches: Arc::clone(&watches),
            on_revocation_queued: Box::new(move || shared_handle.notify_queued()),
        }),
        Arc::new(gate),
        Routes::new(receiver),
    )
    .await?;

    let cluster_name = config
        .cluster_name
        .clone()
        .unwrap_or_else(|| "tenure".to_owned());
    let problems = Arc::new(Problems::new(&metrics));
    let seal_problems = Arc::clone(&problems);
    let seal_health = ProviderHealth::new(&metrics, Arc::clone(&problems));
    let state = State {
        node: node.clone(),
        keys: Arc::clone(&keys),
        ttl: Arc::new(ArcSwap::from_pointee(ttl)),
        waiting: Arc::default(),
        contention: Arc::default(),
    };

    let sealer = Arc::new(Sealer::new(
        node.clone(),
        Arc::clone(&keys),
        cluster_name.clone(),
        config.storage.retry_join.clone(),
        config.storage.role,
        Arc::clone(&seals),
    ));
    sealer
        .validate_seal_config()
        .await
        .map_err(RunError::Seal)?;

    let share_rate = Arc::new(ShareRateLimiter::default());
    let audit = Arc::new(Audit::default());
    audit.configure(config.audit.clone()).await;
    let attempts = Attempts::new(state.clone(), seals, Arc::clone(&share_rate));
    let founding = Founding::new(&config, node.clone(), Arc::clone(&sealer), applier.clone());
    let founding = founding.map(Arc::new);

    let instance = Arc::new(Instance {
        founding: founding.clone(),
        state: state.clone(),
        sealer: Arc::clone(&sealer),
        attempts: attempts.clone(),
        share_rate,
        cluster_name,
        metrics: NodeMetrics::new(Arc::clone(&metrics)),
        audit: Arc::clone(&audit),
        problems: Arc::clone(&problems),
    });

    let pipeline = Arc::new(Pipeline {
        state: state.clone(),
        instance,
        rates,
        external_work: ExternalWork::new(Arc::clone(&credentials)),
        render: http::render,
        declared_fields: http::declared_fields,
        forwarder: Forwarder::default(),
        audit: Arc::clone(&audit),
    });
    let _ = pipeline_slot.set(Arc::clone(&pipeline));

    let connections_max = config
        .listeners
        .iter()
        .map(|one| one.edge.limits.connections_max);
    let services = Arc::new(Services {
        pipeline: Arc::clone(&pipeline),
        streams: Streams::new(watches, connections_max.max().unwrap_or_default()),
        snapshot_saver: SnapshotSaver::default(),
    });

    // From here on, a signal triggers a graceful shutdown.
    let control = control.listen()?;
    let stop = CancellationToken::new();
    let mut tasks = JoinSet::new();
    let mut listeners = listen(&config, &services, &node, &metrics, &stop, &mut tasks).await?;

    if let Some(pod) = config.service_registration.clone() {
        let problems = Arc::clone(&problems);
        tasks.spawn(registration::run(
            pod,
            state.clone(),
            problems,
            stop.clone(),
        ));
    }

    if let Some(founding) = founding {
        let problems = Arc::clone(&problems);
        let stopped = stop.clone();
        tasks.spawn(async move {
            stopped.run_until_cancelled(founding.run(&problems)).await;
        });
    }

    if let Some(claim) = config.claim.clone() {
        let record = self_init::record_claim(claim, state.clone(), Arc::clone(&problems));
        let stopped = stop.clone();
        tasks.spawn(async move {
            stopped.run_until_cancelled(record).await;
        });
    }

    let configurator = Configurator::new(&config, Arc::clone(&services), applier);
    let certificates = listeners
        .iter()
        .filter_map(|listener| Some((listener.address.to_string(), listener.tls()?)))
        .collect();
    let monitor_task = monitor::run(Arc::clone(&pipeline.instance), record_changes, certificates);
    let stopped = stop.clone();
    tasks.spawn(async move {
        stopped.run_until_cancelled(monitor_task).await;
    });

    tasks.spawn(leadership::run(
        node.clone(),
        Arc::clone(&keys),
        {
            let expiration = Expiration {
                state: state.clone(),
                wakeup,
                metrics: pipeline.instance.metrics.expiration.clone(),
                problems: Arc::clone(&problems),
            };
            let schedules = config.snapshot_schedules.clone();
            let snapshots =
                Scheduler::new(node.clone(), schedules, &metrics, Arc::clone(&problems));
            let state = state.clone();

            move |deactivated| {
                // Rekey and generate-root attempts are discarded when this node stops being active.
                let attempts = attempts.clone();
                let shared_handle = deactivated.clone();
                tokio::spawn(async move {
                    shared_handle.cancelled().await;
                    attempts.clear();
                });

                configurator.start(deactivated.clone());
                versions::start(state.clone(), deactivated.clone());
                rotation::start(state.clone(), Arc::clone(&problems), deactivated.clone());
                credentials::start(state.clone(), Arc::clone(&credentials), deactivated.clone());
                orphans::start(
                    state.clone(),
                    Arc::clone(&credentials),
                    Arc::clone(&problems),
                    deactivated.clone(),
                );
                passwords::start(state.clone(), Arc::clone(&credentials), deactivated.clone());
                periodic::start(state.clone(), Arc::clone(&credentials), deactivated.clone());
                snapshots.start(deactivated.clone());
                expiration::start(expiration.clone(), deactivated);
            }
        },
        stop.clone(),
    ));

    let watched_keys = Arc::clone(&keys);
    let watched_node = node.clone();
    let stopped = stop.clone();
    tasks.spawn(async move {
        // When the keys are lost, the store keeps running as on any sealed node.
        let report_key_loss = async {
            loop {
                watched_keys.lost().await;
                // The node may have been unsealed with other keys in the meantime.
                if watched_keys.is_sealed() {
                    watched_node.set_unsealed(false).await;
                }
            }
        };

        let persist = crate::seal::persist_each_key_change(watched_node.clone(), &watched_keys);
        stopped
            .run_until_cancelled(futures_util::future::join(report_key_loss, persist))
            .await;
    });

    let unsealer = Arc::clone(&sealer);
    let stopped = stop.clone();
    tasks.spawn(async move {
        stopped
            .run_until_cancelled(unsealer.run_background_tasks(&seal_problems, &seal_health))
            .await;
    });

    let joiner = Arc::clone(&sealer);
    let stopped = stop.clone();
    tasks.spawn(async move {
        stopped.run_until_cancelled(joiner.retry_join()).await;
    });

    tracing::info!(
        version = env!("CARGO_PKG_VERSION"),
        node = config.storage.node_id.as_str(),
        "server started"
    );
    if let Some(dev) = dev {
        dev::set_up(&sealer, &pipeline, &config, dev).await?;
    }

    // Only now, so that a dev server does not report healthy before `secret/` is mounted.
    for listener in &mut listeners {
        listener.start().map_err(|source| RunError::Io {
            what: "start the client listener",
            source,
        })?;
    }

    let (result, listeners) = match control {
        Listening::Signals(signals, paths, logs) => {
            let mut reload = Reloader {
                paths,
                config,
                logs,
                state,
                listeners,
                audit,
            };
            let result = until_stopped(signals, &node, &mut reload).await;
            (result, reload.listeners)
        }
        Listening::Token(token) => {
            let failed = token.run_until_cancelled(node.stopped()).await;
            (
                failed.map_or(Ok(()), |()| Err(RunError::Stopped)),
                listeners,
            )
        }
    };

    tracing::info!("server is shutting down");
    // Transfer leadership first, while peers and clients are still served. Then drain requests.
    let _ = timeout(LEADERSHIP_TRANSFER_TIMEOUT, node.transfer_leadership(None)).await;

    services.streams.close();
    let listeners = listeners.into_iter().map(RunningListener::close);
    let listeners: Vec<_> = listeners.collect();
    stop.cancel();
    for listener in listeners {
        listener.wait().await;
    }
    while tasks.join_next().await.is_some() {}

    keys.close();
    node.shutdown().await;
    result
}
