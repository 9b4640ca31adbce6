//! Runs the backends' periodic tasks, such as scheduled key rotation, on the active node. The tasks
//! read only replicated state, so the next active node continues where this one stopped.

mod schedule;
mod slots;
mod task;

use std::sync::Arc;

use futures_util::FutureExt;
use tenure_backends::periodic_backends;
use tenure_core::{
    mount,
    state::View,
    types::{MountId, split_first_segment},
};
use tokio_util::sync::CancellationToken;

use self::{slots::Slots, task::MountTask};
use crate::{
    effects::credentials::CredentialManager,
    state::{State, StateView},
};

/// Spawns the periodic loop. Cancelling `deactivated` stops it and every task that it has started.
pub fn start(state: State, credentials: Arc<CredentialManager>, deactivated: CancellationToken) {
    tokio::spawn(deactivated.run_until_cancelled_owned(async move {
        let slots = Slots::new();

        schedule::run(
            || list_mounts(&state),
            |mount| run_mount(&state, &credentials, &slots, mount).map(drop),
        )
        .await;
    }));
}

/// Runs a mount's periodic task immediately, without waiting for the scheduled tasks' slots.
/// Returns whether it succeeded.
pub async fn run_now(state: &State, credentials: &CredentialManager, mount: MountId) -> bool {
    run_mount(state, credentials, &Slots::new(), mount).await
}

async fn list_mounts(state: &State) -> Vec<MountId> {
    let mounts = state.all_mounts(periodic_backends()).await;

    mounts.unwrap_or_else(|error| {
        tracing::warn!(
            reason = error.reason,
            "periodic mount task failed; retrying in one minute"
        );
        Vec::new()
    })
}

/// Returns whether the task succeeded.
async fn run_mount(
    state: &State,
    credentials: &CredentialManager,
    slots: &Slots,
    mount: MountId,
) -> bool {
    let task = MountTask {
        state,
        drivers: &credentials.drivers,
        // If the state is unreadable, the task's first step reports it.
        slots: slots.for_tenant(top_level_namespace(state, mount).unwrap_or_default()),
        mount,
    };

    let result = task.run().await;
    if let Err(error) = &result {
        tracing::warn!(
            reason = error.reason,
            mount_id = %mount,
            namespace_id = state.namespace_label(mount),
            "periodic mount task failed; retrying in one minute"
        );
    }
    result.is_ok()
}

/// Returns the first name in the path of a mount's namespace. It is empty for the root.
fn top_level_namespace(state: &State, mount: MountId) -> Option<String> {
    let store = StateView(state.node.view().ok()?);
    let keys = state.keys.get()?;

    let namespace = mount::namespace_of(&View::root(&store, &keys.barrier), mount).ok()?;
    Some(split_first_segment(namespace.path()).0.to_owned())
}
