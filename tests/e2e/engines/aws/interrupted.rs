//! An interrupted credential request leaves no IAM user behind.

use tokio::time::timeout;

use super::*;
use crate::{TestResult, run};

/// Pauses AWS, requests credentials, and disconnects before the response.
async fn start_and_abandon_request(
    cluster: &ServerCluster,
    moto: &mut Moto,
    index: usize,
) -> TestResult {
    moto.process.pause();
    let root = cluster.root();
    let mut caller = Http::connect(cluster, index, root.expose()).await?;
    let result = timeout(Duration::from_secs(2), caller.request("GET", "aws/creds/reader", ""));
    ensure!(result.await.is_err(), "the request finished while AWS was paused");
    Ok(())
}

/// AWS completes a request even after the client has disconnected.
#[test]
#[ignore = "system: other programs"]
fn disconnected_client_leaves_no_user() {
    run(async |scenario| {
        let (cluster, mut moto, mut http) = start_with_aws_engine(scenario).await?;
        start_and_abandon_request(&cluster, &mut moto, 1).await?;
        moto.process.resume();
        // AWS now creates the user, but no client receives it.
        wait_until("the lease is gone", AWS_TIMEOUT, async || {
            let counted =
                http.request("GET", "sys/leases/count?prefix=aws", "").await?.must_be(200)?;
            ensure!(counted.json()["data"]["lease_count"] == 0, "{counted:?}");
            Ok(())
        })
        .await?;
        wait_for_no_users(&moto).await
    });
}

#[test]
#[ignore = "system: other programs"]
fn a_node_that_dies_leaves_no_user() {
    run(async |scenario| {
        let options = ServerOptions::new(3)?.with_elections();
        let (mut cluster, mut moto, _http) = start_with_aws_engine_on(scenario, options).await?;
        let active = cluster.wait_active().await?;
        start_and_abandon_request(&cluster, &mut moto, active).await?;
        cluster.node_mut(active)?.kill();
        let next = cluster.wait_active_except(&[active]).await?;
        moto.process.resume();
        scenario.log("AWS resumed the dead node's request");
        // The next active node deletes the user and keeps serving.
        wait_for_no_users(&moto).await?;
        let root = cluster.root();
        let mut http = Http::connect(&cluster, next, root.expose()).await?;
        let (credentials, lease) =
            parse_credentials(&http.request("GET", "aws/creds/reader", "").await?.must_be(200)?)?;
        ensure!(moto.grants_read_access(&credentials)?, "the key doesn't work");
        let revoke = json!({ "lease_id": lease }).to_string();
        http.request("POST", "sys/leases/revoke", &revoke).await?.must_be(204).map(drop)
    });
}
