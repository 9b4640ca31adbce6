//! Raises the data of an earlier release to the minimum cluster version, before anything else is
//! written. It never raises further, because that is the operator's decision.

use std::time::Duration;

use tenure_core::{event, state::View};
use tenure_raft::node::{MinimumVersionError, Node};
use tokio::time::Instant;
use tonic::Code;

use crate::{
    error::Error,
    state::{StateView, Unsealed, transaction},
};

/// The deadline for polling the members and committing the raise.
const RAISE_TIMEOUT: Duration = Duration::from_secs(30);

/// Commits the raise on an activated leader, unless the cluster has the minimum version already.
///
/// # Errors
/// A member's release is too old, or the raise was not committed.
pub async fn raise(node: &Node, keys: &Unsealed) -> Result<(), Error> {
    if !node.is_below_minimum_version() {
        return Ok(());
    }

    let writes = {
        let state = StateView(node.view()?);
        let view = View::root(&state, &keys.barrier);
        let txn = event::start_recording(&view);
        transaction(view.into_reads(), txn, &keys.barrier)?
    };

    let raised = node.raise_to_minimum(writes, Instant::now() + RAISE_TIMEOUT);
    raised.await.map_err(|error| match error {
        MinimumVersionError::Submit(error) => error.into(),
        MinimumVersionError::Outdated(_) | MinimumVersionError::Unconfirmed => {
            Error::new(Code::Unavailable, "MEMBERS_NOT_READY", error.to_string())
        }
    })
}
