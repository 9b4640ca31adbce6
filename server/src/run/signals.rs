//! The main wait loop, which handles signals and an unexpected stop of the store.

use std::{pin::pin, sync::Arc};

use tenure_edge::{
    signals::{Signal, Signals},
    systemd,
    telemetry::LogHandle,
};
use tenure_raft::node::Node;
use tokio_util::sync::CancellationToken;

use super::{RunError, client_listener::RunningListener, reload::Reloader};
use crate::{
    config::{Config, ConfigSources, stop_waiting_for_pipes},
    instance::Instance,
};

/// How a running server is stopped or reloaded.
pub(super) enum Control {
    /// By the process's signals. SIGHUP reads `sources` again.
    Signals {
        sources: ConfigSources,
        logs: Arc<LogHandle>,
    },
    /// By cancelling a token. There is no reload.
    Token(CancellationToken),
}

/// A [`Control`] whose signal handlers, if it has any, are installed.
pub(super) enum Listening {
    Signals(Signals, ConfigSources, Arc<LogHandle>),
    Token(CancellationToken),
}

impl Control {
    pub(super) fn install_handlers(self) -> Result<Listening, RunError> {
        match self {
            Self::Signals { sources, logs } => {
                let signals = Signals::listen().map_err(|source| RunError::Io {
                    what: "install signal handlers",
                    source,
                })?;
                Ok(Listening::Signals(signals, sources, logs))
            }
            Self::Token(token) => Ok(Listening::Token(token)),
        }
    }
}

impl Listening {
    /// Waits until the server must shut down. Also returns the listeners, which a reload updates.
    pub(super) async fn wait(
        self,
        config: Config,
        instance: &Instance,
        listeners: Vec<RunningListener>,
    ) -> (Result<(), RunError>, Vec<RunningListener>) {
        let node = &instance.state.node;

        match self {
            Self::Signals(signals, sources, logs) => {
                let mut reload = Reloader {
                    sources,
                    config,
                    logs,
                    state: instance.state.clone(),
                    listeners,
                    audit: Arc::clone(&instance.audit),
                    tracer: Arc::clone(&instance.tracer),
                };
                let result = until_stopped(signals, node, &mut reload).await;
                (result, reload.listeners)
            }
            Self::Token(token) => match token.run_until_cancelled(failure(node)).await {
                Some(error) => (Err(error), listeners),
                None => (Ok(()), listeners),
            },
        }
    }
}

/// Resolves when the node cannot go on.
async fn failure(node: &Node) -> RunError {
    tokio::select! {
        biased;
        () = node.stopped() => RunError::Stopped,
        outdated = node.outdated_member() => outdated.into(),
    }
}

/// Waits for a stop signal or for a failure. SIGHUP reloads the configuration and
/// certificates.
async fn until_stopped(
    mut signals: Signals,
    node: &Node,
    reload: &mut Reloader,
) -> Result<(), RunError> {
    // Report readiness to systemd even while sealed, because a node must be running before it can
    // be unsealed.
    systemd::notify_ready();
    let mut failure = pin!(failure(node));
    let result = loop {
        tokio::select! {
            error = &mut failure => break Err(error),
            signal = signals.next() => match signal {
                Signal::Stop => break Ok(()),
                Signal::Reload => {
                    systemd::notify_reloading();
                    reload.run().await;
                    systemd::notify_ready();
                }
            },
        }
    };
    systemd::notify_stopping();
    stop_waiting_for_pipes();
    result
}
