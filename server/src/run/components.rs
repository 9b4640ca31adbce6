//! Builds the parts of a server, from the store up to the services.

use std::sync::{Arc, OnceLock};

use arc_swap::ArcSwap;
use tenure_core::token::TtlConfig;
use tenure_edge::telemetry::Metrics;
use tenure_raft::{node::Node, state::FrozenState};
use tokio::runtime::Handle;
use tonic::service::Routes;

use super::{
    RunError,
    settings::{node_config, trace_collector, ttl_config},
};
use crate::{
    api::{ForwardReceiver, Services, SnapshotGate, http},
    audit::Audit,
    backup::SnapshotSaver,
    config::Config,
    effects::credentials::CredentialManager,
    instance::Instance,
    pipeline::{ExternalWork, Pipeline, forward::Forwarder},
    problems::Problems,
    seal::{Attempts, ConfiguredSeals, SealJoinGate, Sealer, ShareRateLimiter},
    self_init::{Applier, Founding},
    state::{
        ExpirationWakeup, Keys, RateLimiter, RecordChanges, State, StateObserver, Unsealed,
        WatchIndex,
    },
    streams::Streams,
    telemetry::{NodeMetrics, Tracer},
};

/// A server that replicates, but has no client listeners or background tasks.
pub(super) struct Components {
    pub instance: Arc<Instance>,
    pub services: Arc<Services>,
    pub observers: Observers,
    pub metrics: Arc<Metrics>,
}

/// The components that the store notifies of applied entries, and that must exist before it starts.
#[derive(Default)]
pub(super) struct Observers {
    pub wakeup: Arc<ExpirationWakeup>,
    pub records: Arc<RecordChanges>,
    pub credentials: Arc<CredentialManager>,
    keys: Arc<Keys>,
    rates: Arc<RateLimiter>,
    watches: Arc<WatchIndex>,
}

impl Observers {
    pub fn state_observer(&self) -> StateObserver {
        let credentials = Arc::clone(&self.credentials);

        StateObserver {
            keys: Arc::clone(&self.keys),
            wakeup: Arc::clone(&self.wakeup),
            rates: Arc::clone(&self.rates),
            records: Arc::clone(&self.records),
            watches: Arc::clone(&self.watches),
            on_revocation_queued: Box::new(move || credentials.notify_queued()),
        }
    }

    fn state(&self, node: Node, ttl: TtlConfig) -> State {
        State {
            node,
            keys: Arc::clone(&self.keys),
            ttl: Arc::new(ArcSwap::from_pointee(ttl)),
            waiting: Arc::default(),
            contention: Arc::default(),
            pins: Arc::default(),
        }
    }
}

impl Components {
    pub async fn start(
        config: &Config,
        applier: Applier,
        metrics: Arc<Metrics>,
        raft_runtime: Handle,
    ) -> Result<Self, RunError> {
        let tracer = build_tracer(config, &metrics)?;
        let observers = Observers::default();
        observers.credentials.rotations.register(&metrics);
        let seals = Arc::new(ConfiguredSeals::from_config(&config.seal));

        // The peer port starts before the pipeline exists, so the receiver of forwarded requests
        // gets a slot that is filled later.
        let pipeline_slot = Arc::new(OnceLock::new());
        let receiver = ForwardReceiver::new(Arc::clone(&pipeline_slot));

        let state = start_store(config, &observers, &seals, receiver, raft_runtime).await?;
        let instance = build_instance(config, state, seals, applier, tracer, &metrics).await?;
        let services = build_services(config, &instance, &observers, None);
        let _ = pipeline_slot.set(Arc::clone(&services.pipeline));

        Ok(Self {
            instance,
            services,
            observers,
            metrics,
        })
    }

    /// Builds an unsealed server without Raft, on a state that `observers` have loaded.
    pub async fn frozen(
        config: &Config,
        observers: Observers,
        state: FrozenState,
        keys: Unsealed,
        gate: SnapshotGate,
        metrics: Arc<Metrics>,
    ) -> Result<Self, RunError> {
        let node = Node::frozen(node_config(config), state)?;
        let state = observers.state(node, ttl_config(config)?);
        // The keys of a frozen state are current at every revision.
        state.keys.open(keys, u64::MAX);

        let seals = Arc::new(ConfiguredSeals::from_config(&config.seal));
        let tracer = build_tracer(config, &metrics)?;
        let instance = build_instance(config, state, seals, None, tracer, &metrics).await?;
        let services = build_services(config, &instance, &observers, Some(gate));

        Ok(Self {
            instance,
            services,
            observers,
            metrics,
        })
    }
}

fn build_tracer(config: &Config, metrics: &Metrics) -> Result<Tracer, RunError> {
    Ok(Tracer::new(
        metrics,
        config.storage.node_id.as_str(),
        config.telemetry.slow_request_threshold,
        trace_collector(config)?,
    ))
}

/// Opens the data directory, and starts Raft and the peer port.
async fn start_store(
    config: &Config,
    observers: &Observers,
    seals: &Arc<ConfiguredSeals>,
    receiver: ForwardReceiver,
    raft_runtime: Handle,
) -> Result<State, RunError> {
    let ttl = ttl_config(config)?;

    let mut gate = SealJoinGate::new(
        Arc::clone(&observers.keys),
        Arc::clone(seals),
        config.storage.join_token_required,
    );
    if let Some(self_init) = &config.self_init {
        gate.set_founder(self_init.founder.as_str());
    }

    let node = Node::start_on(
        raft_runtime,
        node_config(config),
        Arc::new(observers.state_observer()),
        Arc::new(gate),
        Routes::new(receiver.service()),
    )
    .await?;
    node.configure_state_checks(config.storage.state_check);

    Ok(observers.state(node, ttl))
}

/// Checks the seal against the stored one, and opens the audit devices.
async fn build_instance(
    config: &Config,
    state: State,
    seals: Arc<ConfiguredSeals>,
    applier: Applier,
    tracer: Tracer,
    metrics: &Arc<Metrics>,
) -> Result<Arc<Instance>, RunError> {
    let cluster_name = config.cluster_name.as_deref().unwrap_or("tenure");

    let sealer = Arc::new(Sealer::new(
        state.node.clone(),
        Arc::clone(&state.keys),
        cluster_name.to_owned(),
        config.storage.retry_join.clone(),
        config.storage.role,
        Arc::clone(&seals),
    ));
    // A frozen node starts unsealed, and has no seal provider.
    if !state.node.is_frozen() {
        sealer
            .validate_seal_config()
            .await
            .map_err(RunError::Seal)?;
    }
    if sealer.is_initialized() {
        state.node.mark_initialized().await;
    }

    let audit = Arc::new(Audit::default());
    audit.configure(config.audit.clone()).await;

    let share_rate = Arc::new(ShareRateLimiter::default());
    let attempts = Attempts::new(state.clone(), seals, Arc::clone(&share_rate));
    let founding = Founding::new(config, state.node.clone(), Arc::clone(&sealer), applier);

    Ok(Arc::new(Instance {
        founding: founding.map(Arc::new),
        state,
        sealer,
        attempts,
        share_rate,
        cluster_name: cluster_name.to_owned(),
        problems: Arc::new(Problems::new(metrics)),
        metrics: NodeMetrics::new(Arc::clone(metrics)),
        tracer: Arc::new(tracer),
        audit,
    }))
}

fn build_services(
    config: &Config,
    instance: &Arc<Instance>,
    observers: &Observers,
    snapshot_gate: Option<SnapshotGate>,
) -> Arc<Services> {
    let pipeline = Pipeline {
        state: instance.state.clone(),
        instance: Arc::clone(instance),
        rates: Arc::clone(&observers.rates),
        external_work: ExternalWork::new(Arc::clone(&observers.credentials)),
        render: http::render,
        declared_fields: http::declared_fields,
        forwarder: Forwarder::default(),
        audit: Arc::clone(&instance.audit),
    };

    let connections_max = config
        .listeners
        .iter()
        .map(|listener| listener.edge.limits.connections_max)
        .max()
        .unwrap_or_default();

    Arc::new(Services {
        pipeline: Arc::new(pipeline),
        streams: Streams::new(Arc::clone(&observers.watches), connections_max),
        snapshot_saver: SnapshotSaver::default(),
        snapshot_gate,
    })
}
