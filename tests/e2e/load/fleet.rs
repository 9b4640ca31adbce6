//! A small version of `tenure-bench fleet`: clients with their own connections and streams cost
//! nothing while they are idle, and resume when the active node is killed.

use std::time::Duration;

use tenure_client::Secret;
use tenure_tests::server_cluster::{Fleet, ServerCluster, ServerOptions, WAIT_TIMEOUT, wait_until};
use tokio::time::{Instant, sleep};

use crate::cluster::readiness::metric_value;
use crate::{TestResult, run, start};

const CLIENTS: usize = 90;
const ROWS_READ: &str = "tenure_state_rows_read_total";
/// An idle node reads fewer rows per second than this. Streams that check their tokens four times
/// per second would read about a thousand.
const IDLE_ROWS_PER_SECOND: f64 = 200.0;

#[test]
#[ignore = "system: elections"]
fn idle_clients_read_nothing_and_resume_after_a_failover() {
    run(async |scenario| {
        let options = ServerOptions::new(3)?.with_elections().with_debug_logs();
        let mut cluster = start(scenario, options).await?;
        let fleet = Fleet::start(&cluster, CLIENTS, Duration::from_secs(3600)).await?;
        fleet.set_renewing(false);
        let standby = cluster.standby().await?;
        wait_until("the standby is idle", WAIT_TIMEOUT, async || {
            let (node, started) = (cluster.node(standby)?, Instant::now());
            let before = metric_value(node, ROWS_READ).await?;
            sleep(Duration::from_millis(600)).await;
            let rows = metric_value(node, ROWS_READ).await? - before;
            let rate = rows as f64 / started.elapsed().as_secs_f64();
            ensure!(
                before > 0 && rate < IDLE_ROWS_PER_SECOND,
                "{rate} rows per second, after {before}"
            );
            Ok(())
        })
        .await?;
        check_long_messages_are_forwarded(&cluster, standby).await?;

        let active = cluster.wait_active().await?;
        cluster.node_mut(active)?.kill();
        fleet.wait_connected(Some(active), WAIT_TIMEOUT).await?;
        fleet.renew_all(WAIT_TIMEOUT).await?;
        let lost = fleet.lost_leases();
        ensure!(lost == 0, "{lost} leases were lost");
        Ok(())
    });
}

/// Wraps and unwraps data that is too long for one message of the standby's stream to the active
/// node.
async fn check_long_messages_are_forwarded(cluster: &ServerCluster, standby: usize) -> TestResult {
    let client = cluster.root_at(standby)?;
    let digits: String = (0..30_000).map(|number| number.to_string()).collect();
    let data = format!(r#"{{"value":"{digits}"}}"#).into_bytes();
    // An election can interrupt either call.
    let unwrapped = wait_until("the data is unwrapped", WAIT_TIMEOUT, async || {
        let wrapped = client.wrap_data(Duration::from_secs(600), data.clone());
        let token = Secret::new(wrapped.await?.token.clone());
        client.open_wrapped(token).await
    })
    .await?;
    let unwrapped = String::from_utf8(unwrapped.data.clone())?;
    ensure!(unwrapped.contains(&digits), "the unwrapped data differs");
    let batches = "forwarding requests to the active node in batches";
    cluster.node(standby)?.wait_for_log(batches).await?;
    Ok(())
}
