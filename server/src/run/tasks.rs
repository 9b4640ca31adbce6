//! Starts the background tasks: those of every node, and those of the active node.

use std::sync::Arc;

use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use super::{client_listener::RunningListener, components::Components};
use crate::{
    backup::Scheduler,
    config::Config,
    effects::{credentials, orphans, passwords},
    expiration::{self, Expiration},
    ha::{fencing, leadership, registration, versions},
    instance::Instance,
    monitor, periodic,
    seal::{ProviderHealth, persist_each_key_change, rotation},
    self_init::{self, Applier, Configurator},
    state::State,
};

/// The tasks that run until the server shuts down.
#[derive(Default)]
pub(super) struct Tasks {
    pub running: JoinSet<()>,
    /// Tells them to exit.
    pub stop: CancellationToken,
}

impl Tasks {
    pub fn start_background_work(
        &mut self,
        config: &Config,
        server: &Components,
        applier: Applier,
        listeners: &[RunningListener],
    ) {
        self.start_registration(config, &server.instance);
        self.start_self_init(config, &server.instance);
        self.start_monitor(server, listeners);
        self.start_leadership(config, server, applier);
        self.start_seal(server);

        let tracer = Arc::clone(&server.instance.tracer);
        self.spawn_until_stopped(async move { tracer.run().await });
    }

    /// Starts a task that needs no cleanup, and is dropped at shutdown.
    fn spawn_until_stopped(&mut self, task: impl Future + Send + 'static) {
        let stop = self.stop.clone();
        self.running.spawn(async move {
            stop.run_until_cancelled(task).await;
        });
    }

    fn start_registration(&mut self, config: &Config, instance: &Instance) {
        if let Some(pod) = config.service_registration.clone() {
            self.running.spawn(registration::run(
                pod,
                instance.state.clone(),
                Arc::clone(&instance.problems),
                self.stop.clone(),
            ));
        }
    }

    fn start_self_init(&mut self, config: &Config, instance: &Instance) {
        if let Some(founding) = instance.founding.clone() {
            let problems = Arc::clone(&instance.problems);
            self.spawn_until_stopped(async move { founding.run(&problems).await });
        }

        if let Some(claim) = config.claim.clone() {
            let state = instance.state.clone();
            let problems = Arc::clone(&instance.problems);
            self.spawn_until_stopped(self_init::record_claim(claim, state, problems));
        }
    }

    fn start_monitor(&mut self, server: &Components, listeners: &[RunningListener]) {
        let certificates = listeners
            .iter()
            .filter_map(|listener| Some((listener.address.to_string(), listener.tls()?)))
            .collect();

        self.spawn_until_stopped(monitor::run(
            Arc::clone(&server.instance),
            Arc::clone(&server.observers.records),
            certificates,
        ));
    }

    fn start_leadership(&mut self, config: &Config, server: &Components, applier: Applier) {
        let State { node, keys, .. } = &server.instance.state;

        self.running.spawn(leadership::run(
            node.clone(),
            Arc::clone(keys),
            on_activation(config, server, applier),
            self.stop.clone(),
        ));
    }

    fn start_seal(&mut self, server: &Components) {
        let instance = &server.instance;
        self.spawn_until_stopped(follow_keys(instance.state.clone()));
        self.spawn_until_stopped(fencing::run(
            instance.state.clone(),
            Arc::clone(&instance.problems),
        ));

        let sealer = Arc::clone(&instance.sealer);
        let problems = Arc::clone(&instance.problems);
        let health = ProviderHealth::new(&server.metrics, Arc::clone(&problems));
        self.spawn_until_stopped(
            async move { sealer.run_background_tasks(&problems, &health).await },
        );

        let sealer = Arc::clone(&instance.sealer);
        self.spawn_until_stopped(async move { sealer.retry_join().await });
    }
}

/// Returns the function that starts the active node's tasks. They run until its token is cancelled.
fn on_activation(
    config: &Config,
    server: &Components,
    applier: Applier,
) -> impl Fn(CancellationToken) + Send + use<> {
    let state = server.instance.state.clone();
    let attempts = server.instance.attempts.clone();
    let problems = Arc::clone(&server.instance.problems);
    let credentials = Arc::clone(&server.observers.credentials);

    let configurator = Configurator::new(config, Arc::clone(&server.services), applier);
    let expiration = Expiration {
        state: state.clone(),
        wakeup: Arc::clone(&server.observers.wakeup),
        metrics: server.instance.metrics.expiration.clone(),
        problems: Arc::clone(&problems),
    };
    let snapshots = Scheduler::new(
        state.node.clone(),
        Arc::clone(&state.keys),
        config.snapshot_schedules.clone(),
        &server.metrics,
        Arc::clone(&problems),
    );

    move |deactivated| {
        // Rekey and generate-root attempts are discarded when this node stops being active.
        let attempts = attempts.clone();
        let deactivation = deactivated.clone().cancelled_owned();
        tokio::spawn(async move {
            deactivation.await;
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
        passwords::start(
            state.clone(),
            Arc::clone(&credentials),
            Arc::clone(&problems),
            deactivated.clone(),
        );
        periodic::start(state.clone(), Arc::clone(&credentials), deactivated.clone());
        snapshots.start(deactivated.clone());
        expiration::start(expiration.clone(), deactivated);
    }
}

/// Persists each change of the keys. When they are lost, the store keeps running as on any sealed
/// node.
async fn follow_keys(State { node, keys, .. }: State) {
    let report_key_loss = async {
        loop {
            keys.lost().await;
            // The node may have been unsealed with other keys in the meantime.
            if keys.is_sealed() {
                node.set_unsealed(false).await;
            }
        }
    };

    let persist = persist_each_key_change(node.clone(), &keys);
    futures_util::future::join(report_key_loss, persist).await;
}
