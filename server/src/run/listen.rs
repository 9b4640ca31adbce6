//! Starts the client, health and metrics listeners.

use std::{sync::Arc, time::Duration};

use futures_util::FutureExt;
use tenure_edge::{
    listen::{
        BodyBudget, BoxedService, ClientListener, Edge, HealthListener, Methods, OperatorMatcher,
        serve_health,
    },
    telemetry::{MetricsListener, serve_metrics},
};
use tenure_proto::v1;
use tenure_raft::node::Node;
use tokio_util::context::TokioContext;
use tonic::service::Routes;

use super::{RunError, client_listener::RunningListener, components::Components, tasks::Tasks};
use crate::{
    api::{ApiRouter, console, grpc, grpc_web, http},
    config::Config,
    ha::{
        Readiness,
        health::{DiskProbe, HealthService},
        monitor_node,
    },
    limits::REQUESTS_BLOCKED_MS_MAX,
};

/// Binds the listeners, and serves health checks and metrics until `tasks` are stopped. The caller
/// starts the client listeners.
pub(super) async fn listen(
    config: &Config,
    server: &Components,
    tasks: &mut Tasks,
) -> Result<Vec<RunningListener>, RunError> {
    let Components {
        services, metrics, ..
    } = server;
    let node = &server.instance.state.node;
    let stop = &tasks.stop;

    let edge = Edge {
        metrics: Arc::clone(metrics),
        methods: Arc::new(known_methods()?),
        bodies: BodyBudget::default(),
        operators: OperatorMatcher::new({
            let pipeline = Arc::clone(&services.pipeline);
            move |headers, extensions| pipeline.has_root_token(headers, extensions)
        }),
        http_error: http::error_response,
    };

    let readiness = Readiness::new(services.pipeline.state.clone(), services.streams.clone());
    let health_status = readiness.health();
    let health = HealthService::new(
        health_status,
        Arc::new(NodeDiskProbe(node.clone())),
        stop.clone(),
    );
    let health = health.map_err(|source| RunError::Io {
        what: "start the disk probe",
        source,
    })?;

    let mut listeners = Vec::new();
    for listener in &config.listeners {
        let bound = ClientListener::bind(&listener.edge).await?;
        let bound = bound
            .with_shedding(readiness.shedding())
            .with_grpc_web(grpc_web::translate);
        tracing::info!(address = %bound.address(), "listening for client requests");

        let extra_services = grpc::reflection().map_err(build_error)?;
        let extra_services = extra_services.add_service(health.clone().into_server());
        let router = ApiRouter::new(
            Arc::clone(services),
            extra_services,
            listener.unauthenticated_access,
            config.ui,
        );
        let address = listener.edge.address.clone();
        let client = RunningListener::new(address, bound, router, edge.clone(), stop.clone());
        listeners.push(client);

        if let Some(address) = listener.edge.health_address {
            // Probes must not wait behind requests, or an overloaded node would be restarted.
            let bound =
                TokioContext::new(HealthListener::bind(address), node.runtime().clone()).await?;
            tracing::info!(address = %bound.address(), "listening for health checks without TLS");
            let health = BoxedService::new(Routes::new(health.clone().into_server()));
            let serving = serve_health(bound, health, edge.clone(), stop.clone());
            tasks.running.spawn_on(serving.map(drop), node.runtime());
        }
    }

    if let Some(address) = config.telemetry.prometheus_address {
        let bound = MetricsListener::bind(address)
            .await
            .map_err(|source| RunError::Io {
                what: "bind the metrics listener",
                source,
            })?;
        tasks
            .running
            .spawn(serve_metrics(bound, Arc::clone(metrics), stop.clone()));
    }

    let monitor = monitor_node(Arc::clone(&services.pipeline.instance), readiness);
    let stop = stop.clone();
    tasks.running.spawn_on(
        stop.run_until_cancelled_owned(monitor).map(drop),
        node.runtime(),
    );

    Ok(listeners)
}

/// Returns the gRPC methods and HTTP routes that this server has.
fn known_methods() -> Result<Methods, RunError> {
    let mut methods = Methods::default();
    for set in [
        v1::FILE_DESCRIPTOR_SET,
        tonic_health::pb::FILE_DESCRIPTOR_SET,
        tonic_reflection::pb::v1::FILE_DESCRIPTOR_SET,
        tonic_reflection::pb::v1alpha::FILE_DESCRIPTOR_SET,
    ] {
        methods.add_descriptors(set).map_err(build_error)?;
    }

    methods.add(console::ROOT);
    methods.add_patterns(http::patterns(), |path| {
        if console::serves(path) {
            console::ROOT
        } else {
            http::pattern_of(path)
        }
    });

    Ok(methods)
}

fn build_error(error: impl std::fmt::Display) -> RunError {
    RunError::Build(error.to_string())
}

struct NodeDiskProbe(Node);

impl DiskProbe for NodeDiskProbe {
    fn probe(&self) -> Result<(), String> {
        // Requests can hang on a part of the disk that the probe does not read.
        if self.0.watchdog().requests_blocked_for() > Duration::from_millis(REQUESTS_BLOCKED_MS_MAX)
        {
            return Err("all threads for requests are blocked".to_owned());
        }

        self.0.probe_disk().map_err(|error| error.to_string())
    }
}
