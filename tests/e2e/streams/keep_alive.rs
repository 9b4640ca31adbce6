//! `KeepAlive`: renewing thousands of leases on one stream across a failover, per-lease errors, and
//! token use counts.

use std::time::Duration;

use tenure_client::Secret;
use tenure_client::proto::{CreateTokenRequest, GrantLeaseRequest, LeaseRenewal};
use tenure_tests::server_cluster::{ServerCluster, in_parallel};
use tokio::time::Instant;

use super::grant_lease;
use crate::{TestResult, create_token, run, seconds, stable_cluster, three_nodes, token_request};

const LEASES: usize = 2_000;
/// The TTL that each renewal grants. Leases start with twice this, and would expire during the test
/// without renewal.
const TTL: i64 = 15;

fn renewals(ids: &[String], ttl: i64) -> Vec<LeaseRenewal> {
    let renewal = |id: &String| LeaseRenewal { lease_id: id.clone(), increment: seconds(ttl) };
    ids.iter().map(renewal).collect()
}

async fn grant_leases(cluster: &ServerCluster, token: &Secret) -> TestResult<Vec<String>> {
    let ids = std::sync::Arc::new(std::sync::Mutex::new(Vec::new()));
    let client = cluster.client()?.with_token(token.clone())?;
    in_parallel((0..LEASES).collect(), 32, |number| {
        let (client, ids) = (client.clone(), std::sync::Arc::clone(&ids));
        async move {
            let id = grant_lease(&client, &format!("fleet/{number}"), 2 * TTL).await?;
            ids.lock().unwrap().push(id);
            TestResult::Ok(())
        }
    })
    .await?;
    let ids = ids.lock().unwrap().clone();
    Ok(ids)
}

/// One stream keeps 2,000 leases alive past their TTL while the active node is killed. Fails if
/// renewals are acknowledged without being committed.
#[test]
#[ignore = "system: elections"]
fn thousands_of_leases_survive_failover() {
    run(async |scenario| {
        let mut cluster = three_nodes(scenario).await?;
        let (token, _) = create_token(&cluster.client()?, token_request("fleet")).await?;
        let ids = grant_leases(&cluster, &token).await?;
        let active = cluster.wait_active().await?;
        let client = cluster.client()?.with_token(token.clone())?;
        let mut keep_alive = client.with_deadline(Duration::from_secs(30)).keep_alive();
        let (mut killed_at, mut rounds, mut longest) = (None::<Instant>, 0, Duration::ZERO);
        // Continue until the renewals that the killed node acknowledged have run out.
        while killed_at.is_none_or(|at| at.elapsed().as_secs() <= TTL.unsigned_abs()) {
            if rounds == 2 {
                cluster.node_mut(active)?.kill();
                killed_at = Some(Instant::now());
                scenario.log("the active node is killed");
            }
            let started = Instant::now();
            let results = keep_alive.renew(renewals(&ids, TTL)).await?;
            longest = longest.max(started.elapsed());
            let bad = results.iter().find(|result| !result.reason.is_empty());
            ensure!(bad.is_none() && results.len() == LEASES, "{bad:?}");
            rounds += 1;
            tokio::time::sleep(Duration::from_millis(500)).await;
        }
        scenario.log(format!("{rounds} rounds of {LEASES}, the longest took {longest:?}"));
        let count = cluster.client()?.count_leases("fleet").await?;
        ensure!(count == LEASES as u64, "{count} leases remain");
        let (mut rows, mut page_token) = (Vec::new(), String::new());
        loop {
            let page = cluster.client()?.list_leases("fleet", 500, &page_token).await?;
            rows.extend(page.leases);
            page_token = page.next_page_token;
            if page_token.is_empty() {
                break;
            }
        }
        let unrenewed = rows.iter().find(|row| {
            row.last_renewal_time.is_none() || row.ttl.is_none_or(|ttl| ttl.seconds > TTL)
        });
        ensure!(rows.len() == LEASES && unrenewed.is_none(), "{}: {unrenewed:?}", rows.len());
        Ok(())
    });
}

/// Revoked, foreign, non-renewable, malformed and duplicate lease IDs each get their own error, in
/// order, and the others are renewed. Each message consumes one use of the token.
#[test]
fn errors_are_reported_per_lease() {
    run(async |scenario| {
        let cluster = stable_cluster(scenario).await?;
        let root = cluster.client()?;
        let (owner, _) = create_token(&root, token_request("owner")).await?;
        let owner_client = cluster.node(1)?.client_with_token(&owner);
        let valid = grant_lease(&owner_client, "one/good", 3600).await?;
        let revoked = grant_lease(&owner_client, "one/over", 3600).await?;
        owner_client.revoke_lease(&revoked).await?;
        let foreign = grant_lease(&root, "one/foreign", 3600).await?;
        let non_renewable = GrantLeaseRequest {
            path: "one/fixed".into(),
            renewable: Some(false),
            ..GrantLeaseRequest::default()
        };
        let non_renewable = owner_client.grant_lease(non_renewable).await?.lease_id;
        let ids = [valid.clone(), revoked, foreign, non_renewable, "nothing".into(), valid.clone()];
        for index in 0..3 {
            let mut keep_alive = cluster.node(index)?.client_with_token(&owner).keep_alive();
            let results = keep_alive.renew(renewals(&ids, 600)).await?;
            let reasons: Vec<_> = results.iter().map(|result| result.reason.as_str()).collect();
            let expected = [
                "",
                "LEASE_NOT_FOUND",
                "LEASE_NOT_FOUND",
                "LEASE_NOT_RENEWABLE",
                "INVALID_ARGUMENT",
                "INVALID_ARGUMENT",
            ];
            ensure!(reasons == expected, "node {index}: {reasons:?}");
            let ttl = results[0].lease_duration.map(|ttl| ttl.seconds);
            ensure!(ttl == Some(600), "{ttl:?}");
        }
        let limited = CreateTokenRequest { num_uses: Some(3), ..token_request("few") };
        let (limited, _) = create_token(&root, limited).await?;
        let limited = cluster.node(2)?.client_with_token(&limited);
        let id = grant_lease(&limited, "one/few", 3600).await?;
        let mut keep_alive = limited.keep_alive();
        keep_alive.renew(renewals(std::slice::from_ref(&id), 600)).await?;
        // This is the token's third and last use, which revokes the token and its lease, so the
        // renewal itself may fail.
        let _ = keep_alive.renew(renewals(std::slice::from_ref(&id), 600)).await;
        let error = keep_alive
            .renew(renewals(&[id], 600))
            .await
            .err()
            .ok_or("a token was used beyond its limit")?;
        ensure!(error.reason() == Some("INVALID_TOKEN"), "{error}");
        Ok(())
    });
}
