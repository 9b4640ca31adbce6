//! Queries openraft's in-memory state.

use openraft::{Raft, RaftState, errors::Fatal};
use tokio::sync::oneshot;

use crate::{state::StateMachine, types::TypeConfig};

/// Runs `read` on openraft's task, and returns its result. Use this instead of
/// `Raft::with_raft_state`, which logs an error if its caller is cancelled.
pub(crate) async fn query<T: Send + 'static>(
    raft: &Raft<TypeConfig, StateMachine>,
    read: impl FnOnce(&RaftState<TypeConfig>) -> T + Send + 'static,
) -> Result<T, Fatal<TypeConfig>> {
    let (sender, result) = oneshot::channel();
    raft.external_request(move |state| {
        let _ = sender.send(read(state));
    })
    .await?;

    result.await.map_err(|_| Fatal::Stopped)
}
