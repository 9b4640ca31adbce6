//! Starting a lease watch from a past revision, or from the revision that a list call returned.

use std::time::Duration;

use tenure_tests::server_cluster::{ServerOptions, wait_until};
use tonic::Code;

use super::{grant_lease, read_events, summaries, watch};
use crate::{TestResult, run, start};

const TWO_MINUTES_MS: i64 = 2 * 60_000;
const TWO_HOURS_MS: i64 = 2 * 3_600_000;
/// Cluster time follows each clock shift within this time.
const CLOCK_TIMEOUT: Duration = Duration::from_secs(60);

/// Events older than an hour are deleted, and a watch for them fails with `COMPACTED`. The client
/// can then list the leases and watch from the list's revision without missing anything.
#[test]
#[ignore = "system: elections"]
fn compacted_watch_restarts_from_a_list() {
    run(async |scenario| {
        let options =
            ServerOptions { adjustable_clocks: true, ..ServerOptions::new(3)?.with_elections() };
        let mut cluster = start(scenario, options).await?;
        let root = cluster.client()?;
        let old_lease = grant_lease(&root, "start/kept", 10 * 3600).await?;
        let first_revision = root.list_leases("start", 0, "").await?.revision;
        let replayed = read_events(&mut watch(&root, "start", Some(1)), 1).await?;
        ensure!(summaries(&replayed) == [format!("granted {old_lease}")], "{replayed:?}");
        // Events are deleted in batches. A batch is closed after a minute and deleted an hour
        // later, so the clock must advance twice.
        for shift in [TWO_MINUTES_MS, TWO_MINUTES_MS + TWO_HOURS_MS] {
            if shift == TWO_MINUTES_MS {
                // Running nodes accept a clock jump only after it has persisted for a while.
                for node in &cluster.nodes {
                    node.shift_clock(shift)?;
                }
            } else {
                cluster.simulate_outage(shift).await?;
            }
            let expected = shift;
            wait_until("cluster time has caught up", CLOCK_TIMEOUT, async || -> TestResult {
                let info = root.lookup_lease(&old_lease).await?;
                let left = info.ttl.map_or(0, |ttl| ttl.seconds);
                ensure!(left < 10 * 3600 - expected / 1000 + 60, "{left} s left");
                Ok(())
            })
            .await?;
            tokio::time::sleep(Duration::from_secs(2)).await;
        }
        for index in 0..3 {
            let client = cluster.root_at(index)?;
            let error = wait_until("the events are gone", CLOCK_TIMEOUT, async || {
                match watch(&client, "start", Some(first_revision)).next().await {
                    Ok(message) => Err(failure!("still there: {message:?}")),
                    Err(error) => Ok(error),
                }
            })
            .await?;
            ensure!(error.is_compacted() && error.code() == Code::OutOfRange, "{error}");
            let oldest = error.metadata().get("oldest_revision").cloned();
            let oldest: u64 = oldest.unwrap_or_default().parse()?;
            ensure!(oldest > first_revision, "oldest {oldest}, asked {first_revision}");
            let listed = client.list_leases("start", 0, "").await?;
            ensure!(
                listed.leases.iter().any(|lease| lease.lease_id == old_lease),
                "the list lacks a lease"
            );
            let granted_after_list = grant_lease(&client, &format!("start/{index}"), 3600).await?;
            let mut resumed_watch = watch(&client, "start", Some(listed.revision + 1));
            let seen = summaries(&read_events(&mut resumed_watch, 1).await?);
            ensure!(seen == [format!("granted {granted_after_list}")], "{seen:?}");
        }
        let zero = watch(&root, "start", Some(0)).next().await.err();
        ensure!(
            zero.is_some_and(|error| error.code() == Code::InvalidArgument),
            "start revision 0 was not rejected"
        );
        Ok(())
    });
}
