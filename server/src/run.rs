//! Server startup and shutdown. Startup loads the configuration, then starts the store, the
//! pipeline and the listeners. Shutdown transfers leadership, drains requests and drops the keys.

mod client_listener;
mod dev;
mod reload;
mod signals;

use std::{
    path::PathBuf,
    sync::{Arc, OnceLock},
    time::Duration,
};

use arc_swap::ArcSwap;
use tenure_core::{
    token::{TtlConfig, TtlConfigError},
    types::{Ttl, TtlError},
};
use tenure_edge::{
    config::{ConfigError, Environment},
    listen::{
        BodyBudget, BoxedService, ClientListener, Edge, HealthListener, ListenError, Methods,
        OperatorMatcher, serve_health,
    },
    process,
    signals::Signals,
    telemetry::{LogHandle, Metrics, MetricsListener, install_logs, serve_metrics},
};
use tenure_proto::v1;
use tenure_raft::{
    clock::SystemClock,
    node::{Node, NodeConfig, StartError},
    options::Timing,
    tls::PeerTlsOptions,
};
use tokio::{sync::watch, task::JoinSet, time::timeout};
use tokio_util::sync::CancellationToken;
use tonic::service::Routes;

pub use self::dev::{Dev, DevReady};
use self::{client_listener::RunningListener, reload::Reloader, signals::until_stopped};
use crate::{
    api::{ApiRouter, ForwardReceiver, Services, grpc, http},
    audit::Audit,
    backup::SnapshotSaver,
    config::{Config, TemporaryData},
    effects::{
        credentials::{self, CredentialManager},
        orphans, passwords,
    },
    expiration::{self, Expiration},
    ha::{
        health::{DiskProbe, HealthService, HealthState},
        leadership, monitor_node, versions,
    },
    instance::Instance,
    limits, periodic,
    pipeline::{ExternalWork, Pipeline},
    problems::Problems,
    seal::{Attempts, SealJoinGate, Sealer, ShareRateLimiter, provider_from_config, rotation},
    state::{ExpirationWakeup, Keys, RateLimiter, SharedRevocations, State, StateObserver},
    streams::Streams,
    telemetry::NodeMetrics,
};

/// The timeout for the leadership transfer on shutdown.
const LEADERSHIP_TRANSFER_TIMEOUT: Duration =
    Duration::from_millis(limits::LEADERSHIP_TRANSFER_MS_MAX);

/// The reason the server failed to start, or stopped.
#[derive(Debug, thiserror::Error)]
pub enum RunError {
    /// The configuration is invalid.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// `default_lease_ttl` or `max_lease_ttl` is invalid.
    #[error("default_lease_ttl, max_lease_ttl: {0}")]
    Ttl(String),
    /// The `seal` stanza does not match the cluster's seal.
    #[error("seal: {0}")]
    Seal(String),
    /// The store failed to start.
    #[error(transparent)]
    Store(#[from] StartError),
    /// A listener failed to start.
    #[error(transparent)]
    Listen(#[from] ListenError),
    /// An operating system call failed.
    #[error("failed to {what}: {source}")]
    Io {
        /// The failed action, as a verb phrase.
        what: &'static str,
        /// The underlying error.
        source: std::io::Error,
    },
    /// A defect in this build, such as an invalid embedded descriptor set.
    #[error("{0}")]
    Build(String),
    /// Dev mode could not be set up.
    #[error("dev mode: {0}")]
    Dev(String),
    /// The store stopped unexpectedly.
    #[error("the replicated store has stopped; see the log")]
    Stopped,
}

/// Runs a server with these configuration files or directories until SIGTERM or SIGINT.
///
/// # Errors
/// See [`RunError`].
pub fn serve(paths: &[PathBuf]) -> Result<(), RunError> {
    let config = Config::load(paths, &Environment::from_process())?;
    let data = config.storage.temporary.clone();
    with_runtime(data, run(config, paths.to_vec(), None))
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
    let data = config.storage.temporary.clone();
    with_runtime(data, run(config, Vec::new(), Some(dev)))
}

/// Runs `main` on a new runtime. `data` is dropped last, because a store that is still closing
/// would report its files as missing.
fn with_runtime(
    data: Option<Arc<TemporaryData>>,
    main: impl Future<Output = Result<(), RunError>>,
) -> Result<(), RunError> {
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build()
        .map_err(|source| RunError::Io {
            what: "start the async runtime",
            source,
        })?;
    let result = runtime.block_on(main);
    runtime.shutdown_timeout(Duration::from_millis(limits::RUNTIME_SHUTDOWN_MS_MAX));
    drop(data);
    result
}

struct NodeDiskProbe(Node);

impl DiskProbe for NodeDiskProbe {
    fn probe(&self) -> Result<(), String> {
        self.0.probe_disk().map_err(|error| error.to_string())
    }
}

fn ttl_config(config: &Config) -> Result<TtlConfig, RunError> {
    let ttl = |duration: Duration| Ttl::from_seconds(duration.as_secs());
    let build = || -> Result<TtlConfig, TtlErrors> {
        Ok(TtlConfig::new(
            ttl(config.default_lease_ttl)?,
            ttl(config.max_lease_ttl)?,
        )?)
    };
    build().map_err(|error| RunError::Ttl(error.to_string()))
}

#[derive(Debug, thiserror::Error)]
enum TtlErrors {
    #[error(transparent)]
    Ttl(#[from] TtlError),
    #[error(transparent)]
    Config(#[from] TtlConfigError),
}

fn node_config(config: &Config) -> NodeConfig {
    let timing = &config.storage.timing;
    NodeConfig {
        data_dir: config.storage.path.clone(),
        name: config.storage.node_id.as_str().to_owned(),
        peer_listen: config.cluster_listen,
        peer_address: config.cluster_addr.to_string(),
        api_address: config.api_addr.to_string(),
        seeds: config
            .storage
            .retry_join
            .iter()
            .map(|target| target.peer_addr.to_string())
            .collect(),
        timing: Timing {
            heartbeat_ms: timing.heartbeat_ms,
            election_min_ms: timing.election_min_ms,
            election_max_ms: timing.election_max_ms,
        },
        snapshot_log_bytes: config.storage.snapshot_threshold_bytes,
        entries_kept: config.storage.trailing_logs,
        clock: Arc::new(SystemClock),
        tls: PeerTlsOptions::default(),
    }
}

async fn run(mut config: Config, paths: Vec<PathBuf>, dev: Option<Dev>) -> Result<(), RunError> {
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
    let result = run_logged(config, paths, dev, metrics, Arc::clone(&logs)).await;
    if let Err(error) = &result {
        tracing::error!(%error, "server is exiting with an error");
    }
    logs.flush();
    result
}

/// Lowers the listeners' connection limits if together they exceed the process's open file limit.
fn cap_connections(config: &mut Config) {
    let allowed = process::connections_allowed(limits::RESERVED_FILE_DESCRIPTORS);
    let limits = config
        .listeners
        .iter_mut()
        .map(|listener| &mut listener.edge.limits);
    let configured: Vec<_> = limits.map(|limits| &mut limits.connections_max).collect();
    let sum = configured
        .iter()
        .fold(0_usize, |sum, max| sum.saturating_add(**max));
    if sum <= allowed {
        return;
    }
    tracing::warn!(
        wanted = sum,
        allowed,
        "open file limit is too low for max_connections, so fewer connections will be \
         accepted; raise LimitNOFILE or ulimit -n"
    );
    let per_listener = (allowed / configured.len().max(1)).max(1);
    for max in configured {
        *max = per_listener.min(*max);
    }
}

async fn run_logged(
    config: Config,
    paths: Vec<PathBuf>,
    dev: Option<Dev>,
    metrics: Arc<Metrics>,
    logs: Arc<LogHandle>,
) -> Result<(), RunError> {
    let ttl = ttl_config(&config)?;
    let keys = Arc::new(Keys::default());
    let revoked = Arc::new(SharedRevocations::default());
    let wakeup = Arc::new(ExpirationWakeup::default());
    let rates = Arc::new(RateLimiter::default());
    let credentials = Arc::new(CredentialManager::default());
    let handle = Arc::clone(&credentials);
    // The peer port starts before the pipeline that forwarded requests go to.
    let slot: Arc<OnceLock<Arc<Pipeline>>> = Arc::default();
    let receiver = ForwardReceiver(Arc::clone(&slot)).service();
    let provider = config.seal.as_ref().map(provider_from_config);
    let gate = SealJoinGate::new(
        Arc::clone(&keys),
        provider.clone(),
        config.storage.join_token_required,
    );
    let node = Node::start(
        node_config(&config),
        Arc::new(StateObserver {
            keys: Arc::clone(&keys),
            revoked: Arc::clone(&revoked),
            wakeup: Arc::clone(&wakeup),
            rates: Arc::clone(&rates),
            on_revocation_queued: Box::new(move || handle.notify_queued()),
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
    let state = State {
        node: node.clone(),
        keys: Arc::clone(&keys),
        revoked,
        ttl: Arc::new(ArcSwap::from_pointee(ttl)),
        waiting: Arc::default(),
    };
    let sealer = Arc::new(Sealer::new(
        node.clone(),
        Arc::clone(&keys),
        cluster_name.clone(),
        config.storage.retry_join.clone(),
        provider.clone(),
    ));
    sealer.check_stanza().map_err(RunError::Seal)?;
    let share_rate = Arc::new(ShareRateLimiter::default());
    let audit = Arc::new(Audit::default());
    audit.configure(config.audit.clone()).await;
    let attempts = Attempts::new(state.clone(), provider, Arc::clone(&share_rate));
    let instance = Arc::new(Instance {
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
        audit: Arc::clone(&audit),
    });
    let _ = slot.set(Arc::clone(&pipeline));
    let services = Arc::new(Services {
        pipeline: Arc::clone(&pipeline),
        streams: Streams::default(),
        saves: SnapshotSaver::default(),
    });

    // From here on, a signal triggers a graceful shutdown.
    let signals = Signals::listen().map_err(|source| RunError::Io {
        what: "install signal handlers",
        source,
    })?;
    let stop = CancellationToken::new();
    let mut tasks = JoinSet::new();
    let listeners = listen(&config, &services, &node, &metrics, &stop, &mut tasks).await?;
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
            let state = state.clone();
            move |deactivated| {
                // Rekey and generate-root attempts are discarded when this node stops being active.
                let (attempts, handle) = (attempts.clone(), deactivated.clone());
                tokio::spawn(async move {
                    handle.cancelled().await;
                    attempts.clear();
                });
                versions::start(state.clone(), deactivated.clone());
                rotation::start(state.clone(), Arc::clone(&problems), deactivated.clone());
                credentials::start(state.clone(), Arc::clone(&credentials), deactivated.clone());
                orphans::start(state.clone(), Arc::clone(&credentials), deactivated.clone());
                passwords::start(state.clone(), Arc::clone(&credentials), deactivated.clone());
                periodic::start(state.clone(), Arc::clone(&credentials), deactivated.clone());
                expiration::start(expiration.clone(), deactivated);
            }
        },
        stop.clone(),
    ));
    let (watched, watched_node) = (Arc::clone(&keys), node.clone());
    let stopped = stop.clone();
    tasks.spawn(async move {
        // When the keys are lost, the store keeps running as on any sealed node.
        let follow = async {
            loop {
                watched.lost().await;
                // The node may have been unsealed with other keys in the meantime.
                if watched.is_sealed() {
                    watched_node.set_unsealed(false).await;
                }
            }
        };
        stopped.run_until_cancelled(follow).await;
    });
    let unsealer = Arc::clone(&sealer);
    let stopped = stop.clone();
    tasks.spawn(async move {
        stopped
            .run_until_cancelled(unsealer.auto_unseal(&seal_problems))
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

    let mut reload = Reloader {
        paths,
        config,
        logs,
        state,
        listeners,
        audit,
    };
    let result = until_stopped(signals, &node, &mut reload).await;
    tracing::info!("server is shutting down");
    // Transfer leadership first, while peers and clients are still served. Then drain requests.
    let _ = timeout(LEADERSHIP_TRANSFER_TIMEOUT, node.hand_over(None)).await;
    services.streams.close();
    let listeners = reload.listeners.into_iter().map(RunningListener::close);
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

/// Binds the listeners and serves them until `stop` is cancelled.
async fn listen(
    config: &Config,
    services: &Arc<Services>,
    node: &Node,
    metrics: &Arc<Metrics>,
    stop: &CancellationToken,
    tasks: &mut JoinSet<()>,
) -> Result<Vec<RunningListener>, RunError> {
    let build = |error: &dyn std::fmt::Display| RunError::Build(error.to_string());
    let mut methods = Methods::default();
    for set in [
        v1::FILE_DESCRIPTOR_SET,
        tonic_health::pb::FILE_DESCRIPTOR_SET,
        tonic_reflection::pb::v1::FILE_DESCRIPTOR_SET,
        tonic_reflection::pb::v1alpha::FILE_DESCRIPTOR_SET,
    ] {
        methods
            .add_descriptors(set)
            .map_err(|error| build(&error))?;
    }
    methods.add_patterns(http::patterns(), http::pattern_of);
    let edge = Edge {
        metrics: Arc::clone(metrics),
        methods: Arc::new(methods),
        bodies: BodyBudget::default(),
        operators: OperatorMatcher::new({
            let pipeline = Arc::clone(&services.pipeline);
            move |headers, extensions| pipeline.has_root_token(headers, extensions)
        }),
        http_error: http::error_response,
    };
    let (state, watched) = watch::channel(HealthState::default());
    let health = HealthService::new(watched, Arc::new(NodeDiskProbe(node.clone())), stop.clone());
    let health = health.map_err(|source| RunError::Io {
        what: "start the disk probe",
        source,
    })?;
    let mut listeners = Vec::new();
    for listener in &config.listeners {
        let bound = ClientListener::bind(&listener.edge).await?;
        tracing::info!(address = %bound.address(), "listening for client requests");
        let extra_services = grpc::reflection().map_err(|error| build(&error))?;
        let extra_services = extra_services.add_service(health.clone().into_server());
        let router = ApiRouter::new(
            Arc::clone(services),
            extra_services,
            listener.unauthenticated_access,
        );
        let address = listener.edge.address.clone();
        let served = RunningListener::start(address, bound, router, edge.clone(), stop.clone());
        listeners.push(served.map_err(|source| RunError::Io {
            what: "start the client listener",
            source,
        })?);
        if let Some(address) = listener.edge.health_address {
            let bound = HealthListener::bind(address).await?;
            tracing::info!(address = %bound.address(), "listening for health checks without TLS");
            let health = BoxedService::new(Routes::new(health.clone().into_server()));
            let serving = serve_health(bound, health, edge.clone(), stop.clone());
            tasks.spawn(async move {
                serving.await;
            });
        }
    }
    if let Some(address) = config.telemetry.prometheus_address {
        let bound = MetricsListener::bind(address)
            .await
            .map_err(|source| RunError::Io {
                what: "bind the metrics listener",
                source,
            })?;
        tasks.spawn(serve_metrics(bound, Arc::clone(metrics), stop.clone()));
    }
    let monitor = monitor_node(Arc::clone(&services.pipeline.instance), state);
    let stop = stop.clone();
    tasks.spawn(async move {
        stop.run_until_cancelled(monitor).await;
    });
    Ok(listeners)
}
