//! Kubernetes service registration: keeps Vault's state labels on this node's pod up to date, so
//! that Services can select the active node or the standbys. It never delays serving.

use std::{sync::Arc, time::Duration};

use serde_json::{Value, json};
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use super::MONITOR_INTERVAL;
use crate::{config::PodRegistration, effects::kubernetes_api, problems::Problems, state::State};

/// The labels on this node's pod may be out of date.
const FAILING: &str = "service_registration_failing";

/// The delay before the first retry. It doubles up to [`RETRY_DELAY_MAX`].
const RETRY_DELAY_MIN: Duration = Duration::from_millis(250);
const RETRY_DELAY_MAX: Duration = Duration::from_secs(5);
/// Unchanged labels are written again at this interval. That repairs manual edits, and a request
/// that timed out but was applied after a later one.
const REFRESH_INTERVAL: Duration = Duration::from_secs(60);
/// How long shutdown waits for the final labels.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(3);

/// The node's state, as far as the labels show it.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Labels {
    initialized: bool,
    sealed: bool,
    active: bool,
}

impl Labels {
    /// Returns the current labels. A node that is stopping counts as sealed.
    fn current(state: &State, stop: &CancellationToken) -> Self {
        let sealed = stop.is_cancelled() || state.keys.is_sealed();
        Self {
            initialized: state.node.is_initialized(),
            sealed,
            active: !sealed && state.node.is_active(),
        }
    }

    /// Returns a JSON merge patch, which leaves the pod's other labels unchanged.
    fn to_patch(self) -> Value {
        json!({ "metadata": { "labels": {
            "vault-active": self.active.to_string(),
            "vault-initialized": self.initialized.to_string(),
            // Every standby serves reads, like Vault's performance standbys.
            "vault-perf-standby": (!self.sealed && !self.active).to_string(),
            "vault-sealed": self.sealed.to_string(),
            // A label value cannot contain a plus sign.
            "vault-version": env!("CARGO_PKG_VERSION").replace('+', "-"),
        }}})
    }
}

/// Labels the pod until `stop` is cancelled, and then labels it as sealed and not active.
pub async fn run(
    pod: PodRegistration,
    state: State,
    problems: Arc<Problems>,
    stop: CancellationToken,
) {
    let out_of_time = async {
        stop.cancelled().await;
        sleep(SHUTDOWN_TIMEOUT).await;
    };
    tokio::select! {
        () = follow_state(&pod, &state, &problems, &stop) => {}
        () = out_of_time => tracing::warn!("timed out updating the pod's labels during shutdown"),
    }
}

/// Sends one request at a time, so that an older state cannot overwrite a newer one.
async fn follow_state(
    pod: &PodRegistration,
    state: &State,
    problems: &Problems,
    stop: &CancellationToken,
) {
    let mut retry_delay = RETRY_DELAY_MIN;
    loop {
        let is_final = stop.is_cancelled();
        let labels = Labels::current(state, stop);
        let delay = match patch(pod, labels).await {
            Ok(()) => {
                problems.clear(FAILING);
                retry_delay = RETRY_DELAY_MIN;
                REFRESH_INTERVAL
            }
            Err(problem) => {
                let text = format!(
                    "failed to label pod {}/{}, so Services may select the wrong pods: {problem}",
                    pod.namespace, pod.pod_name
                );
                problems.set(FAILING, text);

                let delay = retry_delay;
                retry_delay = (delay * 2).min(RETRY_DELAY_MAX);
                delay
            }
        };
        if is_final {
            return;
        }

        let next = Instant::now() + delay;
        while !stop.is_cancelled() && Instant::now() < next {
            stop.run_until_cancelled(sleep(MONITOR_INTERVAL)).await;
            if Labels::current(state, stop) != labels {
                break;
            }
        }
    }
}

async fn patch(pod: &PodRegistration, labels: Labels) -> Result<(), String> {
    let path = format!("namespaces/{}/pods/{}", pod.namespace, pod.pod_name);
    let (status, _) = kubernetes_api::send(&path, Some(&labels.to_patch())).await?;
    let hint = match status {
        200 => return Ok(()),
        401 => "; the service account token is not valid",
        403 => "; allow the service account to patch this pod",
        404 => "; check namespace and pod_name",
        _ => "",
    };
    Err(format!("the Kubernetes API responded {status}{hint}"))
}
