//! Records the Tenure versions that have run the cluster. A node adds its version, once, when it
//! becomes active. The history is informational only.

use std::time::Duration;

use tenure_core::{
    state::{RunVersion, RunVersions, Txn, View},
    types::UnixMillis,
};
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use crate::{error::Error, random::SystemRandom, state::State};

/// The timeout for one attempt.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(5);
/// The delay between attempts.
const RETRY_AFTER: Duration = Duration::from_secs(1);

/// Spawns a task that adds this binary's version to the history, retrying until `deactivated` is
/// cancelled.
pub fn start(state: State, deactivated: CancellationToken) {
    tokio::spawn(deactivated.run_until_cancelled_owned(async move {
        while let Err(error) = record_version(&state).await {
            tracing::debug!(
                reason = error.reason,
                "failed to record this version in the version history; retrying"
            );
            sleep(RETRY_AFTER).await;
        }
    }));
}

async fn record_version(state: &State) -> Result<(), Error> {
    let deadline = Instant::now() + ATTEMPT_TIMEOUT;
    let added = state.commit(deadline, |root| {
        plan(root.view, env!("CARGO_PKG_VERSION"), root.now)
    });
    added.await?;
    Ok(())
}

fn plan(view: &View<'_>, version: &str, now: UnixMillis) -> Result<Option<Txn>, Error> {
    let row = view.get::<RunVersions>(&())?;
    let mut history = row.map(|row| row.value).unwrap_or_default();
    if history.iter().any(|entry| entry.version == version) {
        return Ok(None);
    }
    history.push(RunVersion {
        version: version.to_owned(),
        first_active: now,
    });
    let mut txn = Txn::default();
    txn.insert::<RunVersions>(view.barrier(), &(), &history, &mut SystemRandom)?;
    Ok(Some(txn))
}

#[cfg(test)]
mod tests {
    use tenure_core::{
        barrier::{Barrier, Keyring},
        testing::{MemoryStore, TestRandom},
    };

    use super::*;

    #[test]
    fn each_version_is_recorded_once_with_first_active_time() {
        let keyring = Keyring::generate(UnixMillis::new(0), &mut TestRandom::new(1));
        let barrier = Barrier::new(&keyring).unwrap();
        let mut store = MemoryStore::default();
        // An upgrade that is rolled back and then repeated.
        for (at, version) in ["1.0.0", "1.0.0", "1.1.0", "1.0.0", "1.1.0"]
            .into_iter()
            .enumerate()
        {
            let now = UnixMillis::new(at as u64);
            let planned = plan(&View::root(&store, &barrier), version, now);
            if let Some(txn) = planned.ok().unwrap() {
                store.commit(txn.into_ops());
            }
        }
        let stored = View::root(&store, &barrier).get::<RunVersions>(&());
        let history = stored.unwrap().unwrap().value.into_iter();
        let history: Vec<_> = history
            .map(|entry| (entry.version, entry.first_active.get()))
            .collect();
        assert_eq!(history, [("1.0.0".to_owned(), 0), ("1.1.0".to_owned(), 2)]);
    }
}
