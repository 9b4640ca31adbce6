//! The causes that the Rust SDK reports for a lost lease. `tests/sdk` covers failovers.

use std::time::Duration;

use futures_util::future::try_join_all;
use tenure_client::{Client, LeaseLoss, MaintainedLease, Secret, proto, proto_duration};
use tenure_tests::server_cluster::{WAIT_TIMEOUT, wait_until};
use tokio::time::timeout;

use super::CALL_TIMEOUT;
use crate::{TestResult, run, single_node};

const HOUR: Duration = Duration::from_secs(3_600);

/// Returns a client with a new token, and its maintained lease of an hour.
async fn maintain(root: &Client, token_ttl: Duration) -> TestResult<(Client, MaintainedLease)> {
    let request =
        proto::CreateTokenRequest { ttl: proto_duration(token_ttl), ..Default::default() };
    let client = root.with_token(Secret::new(root.create_token(request).await?.client_token))?;

    let request = proto::GrantLeaseRequest {
        path: "workers".into(),
        ttl: proto_duration(HOUR),
        ..Default::default()
    };
    let lease = client.maintain_lease(&client.grant_lease(request).await?.lease_id).await?;
    ensure!(lease.loss().is_none(), "a new lease is lost");

    Ok((client, lease))
}

async fn expect_loss(lease: &MaintainedLease, expected: LeaseLoss) -> TestResult {
    let loss = timeout(CALL_TIMEOUT, lease.lost()).await?;
    ensure!(loss == expected, "the loss is {loss:?} instead of {expected:?}");
    Ok(())
}

#[test]
fn a_revocation_is_reported_before_the_next_renewal() {
    run(async |scenario| {
        let cluster = single_node(scenario).await?;

        let (client, lease) = maintain(&cluster.client()?, HOUR).await?;
        client.revoke_lease(lease.id()).await?;
        expect_loss(&lease, LeaseLoss::Revoked).await?;

        let (client, lease) = maintain(&cluster.client()?, HOUR).await?;
        client.revoke_self().await?;
        expect_loss(&lease, LeaseLoss::TokenInvalid).await
    });
}

#[test]
fn more_tokens_than_a_connection_has_streams_share_a_watch() {
    run(async |scenario| {
        let cluster = single_node(scenario).await?;
        let root = cluster.client()?;

        let mut jobs = Vec::new();
        for _ in 0..15 {
            jobs.extend(try_join_all((0..20).map(|_| maintain(&root, HOUR))).await?);
        }

        // The newest token has opened the stream, which must continue without it.
        let (newest, lease) = jobs.pop().ok_or("no job")?;
        newest.revoke_self().await?;
        expect_loss(&lease, LeaseLoss::TokenInvalid).await?;

        let (oldest, lease) = jobs.remove(0);
        oldest.revoke_lease(lease.id()).await?;
        expect_loss(&lease, LeaseLoss::Revoked).await?;

        ensure!(jobs.iter().all(|(_, lease)| lease.loss().is_none()), "another lease is lost");

        root.revoke_self().await?;
        for (_, lease) in &jobs {
            expect_loss(lease, LeaseLoss::TokenInvalid).await?;
        }
        Ok(())
    });
}

#[test]
#[ignore = "system: real time"]
fn every_lease_of_a_token_that_may_not_watch_is_polled() {
    run(async |scenario| {
        let cluster = single_node(scenario).await?;
        let root = cluster.client()?;
        let _keeps_the_watch_open = maintain(&root, HOUR).await?;

        root.write_policy("blind", r#"path "sys/leases/*" { capabilities = ["update"] }"#).await?;
        let request = proto::CreateTokenRequest {
            policies: vec!["blind".into()],
            no_default_policy: true,
            ..Default::default()
        };
        let client =
            root.with_token(Secret::new(root.create_token(request).await?.client_token))?;

        for _ in 0..2 {
            let request = proto::GrantLeaseRequest { path: "workers".into(), ..Default::default() };
            let lease = client.maintain_lease(&client.grant_lease(request).await?.lease_id).await?;

            // The renewal that follows the watch's report must not be the one to find the revocation.
            let renewed_at =
                async || TestResult::Ok(root.lookup_lease(lease.id()).await?.last_renewal_time);
            let first = renewed_at().await?;
            wait_until("the lease is renewed again", WAIT_TIMEOUT, async || {
                ensure!(renewed_at().await? != first, "not yet");
                Ok(())
            })
            .await?;

            root.revoke_lease(lease.id()).await?;
            expect_loss(&lease, LeaseLoss::Revoked).await?;
        }
        Ok(())
    });
}

#[test]
fn a_loss_cancels_running_work_and_starts_no_more() {
    run(async |scenario| {
        let cluster = single_node(scenario).await?;
        let (client, lease) = maintain(&cluster.client()?, HOUR).await?;
        ensure!(lease.run(async { 1 }).await == Ok(1), "the work did not run");

        let work = async {
            client.revoke_lease(lease.id()).await?;
            std::future::pending::<TestResult>().await
        };
        let cancelled = timeout(CALL_TIMEOUT, lease.run(work)).await?;
        ensure!(matches!(cancelled, Err(LeaseLoss::Revoked)), "the work was not cancelled");

        ensure!(lease.run(async { 1 }).await == Err(LeaseLoss::Revoked), "more work has started");
        Ok(())
    });
}

#[test]
#[ignore = "system: real time"]
fn without_a_server_a_lease_is_lost_when_its_token_expires() {
    run(async |scenario| {
        let mut cluster = single_node(scenario).await?;
        let (_, lease) = maintain(&cluster.client()?, Duration::from_secs(10)).await?;

        cluster.node_mut(0)?.kill();

        expect_loss(&lease, LeaseLoss::Expired).await
    });
}
