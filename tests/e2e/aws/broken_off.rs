//! An interrupted credential request leaves no IAM user behind.

use tokio::time::timeout;

use super::*;
use crate::run;

/// Pauses AWS, requests credentials, and disconnects before the response.
async fn begin(cluster: &ServerCluster, moto: &mut Moto, index: usize) -> Outcome<()> {
    moto.process.pause();
    let root = cluster.root();
    let mut caller = Http::to(cluster, index, root.expose()).await?;
    let asked = timeout(
        Duration::from_secs(2),
        caller.ask("GET", "aws/creds/reader", ""),
    );
    ensure(asked.await.is_err(), || "the request finished while AWS was paused".into())
}

/// AWS completes a request even after the client has disconnected.
#[test]
fn who_goes_away_leaves_no_user() {
    run("aws::interrupted::disconnected_client_leaves_no_user", async |scenario| {
        let (cluster, mut moto, mut http) = with_aws(scenario).await?;
        begin(&cluster, &mut moto, 1).await?;
        moto.process.resume();
        // AWS now creates the user, but no client receives it.
        until("the lease is gone", BOUND, async || {
            let counted = http
                .ask("GET", "sys/leases/count?prefix=aws", "")
                .await?
                .must_be(200)?;
            ensure(counted.json()["data"]["lease_count"] == 0, || {
                format!("{counted:?}")
            })
        })
        .await?;
        no_user_is_left(&moto).await
    });
}

#[test]
fn a_node_that_dies_leaves_no_user() {
    run("aws::interrupted::a_node_that_dies", async |scenario| {
        let (mut cluster, mut moto, _http) = with_aws(scenario).await?;
        let active = cluster.wait_active().await?;
        begin(&cluster, &mut moto, active).await?;
        cluster.node_mut(active)?.kill();
        let next = cluster.wait_active_but(&[active]).await?;
        moto.process.resume();
        scenario.say("AWS resumed the dead node's request");
        // The next active node deletes the user and keeps serving.
        no_user_is_left(&moto).await?;
        let root = cluster.root();
        let mut http = Http::to(&cluster, next, root.expose()).await?;
        let (own, lease) = key(&http
            .ask("GET", "aws/creds/reader", "")
            .await?
            .must_be(200)?)?;
        ensure(moto.lets_read(&own)?, || "the key doesn't work".into())?;
        let revoke = json!({ "lease_id": lease }).to_string();
        http.ask("POST", "sys/leases/revoke", &revoke)
            .await?
            .must_be(204)
            .map(drop)
    });
}
