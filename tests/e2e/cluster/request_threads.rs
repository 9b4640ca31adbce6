//! Requests that occupy every thread for requests. Raft and the health listener have their own.

use tenure_client::{CapabilitiesOf, Health};
use tenure_tests::Scenario;
use tenure_tests::server_cluster::{ServerCluster, ServerOptions};

use crate::{TestResult, create_token, run, start, token_request};

/// Starts three nodes, each with one thread for requests. A capabilities query blocks it for good.
async fn start_with_blocking_queries(scenario: &Scenario) -> TestResult<ServerCluster> {
    let launcher = ["env", "TOKIO_WORKER_THREADS=1", "FAILPOINTS=capabilities::plan=pause"];
    let options = ServerOptions {
        launcher: launcher.map(str::to_owned).into(),
        ..ServerOptions::new(3)?.with_elections()
    };
    start(scenario, options).await
}

#[test]
#[ignore = "system: elections"]
fn a_node_with_blocked_requests_votes_but_does_not_lead() {
    run(async |scenario| {
        let mut cluster = start_with_blocking_queries(scenario).await?;
        let blocked = cluster.wait_active().await?;

        let client = cluster.root_at(blocked)?;
        tokio::spawn(async move { client.capabilities(CapabilitiesOf::Caller, &["a"]).await });

        cluster.node(blocked)?.wait_health("tenure.ready", Health::NotServing).await?;
        cluster.node(blocked)?.wait_health("tenure.active", Health::NotServing).await?;
        cluster.node(blocked)?.wait_health("", Health::Serving).await?;
        let successor = cluster.wait_active_except(&[blocked]).await?;

        scenario.log("the last node needs the blocked one to win an election and to commit");
        cluster.node_mut(successor)?.kill();
        let last = cluster.wait_active_except(&[blocked, successor]).await?;
        create_token(&cluster.root_at(last)?, token_request("after")).await?;
        Ok(())
    });
}
