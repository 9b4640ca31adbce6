//! A restore pauses expiration, which the API calls a hold. Expired records are not cleaned up
//! until an operator resumes expiration, but they cannot be used in the meantime.

use std::time::Duration;

use tenure_client::proto::GrantLeaseRequest;
use tenure_tests::server_cluster::{WAIT_TIMEOUT, wait_until};

use super::{Record, read_state, restore, save};
use crate::{TestResult, create_token, run, seconds, three_nodes, token_request};

/// Plaintext key prefixes of the lease and token tables.
const LEASE_PREFIX: [u8; 2] = [2, 23];
const TOKEN_PREFIX: [u8; 2] = [2, 16];
/// Long enough to save a snapshot on a busy machine.
const TTL_SECONDS: i64 = 8;
/// Longer than cleanup would take if expiration were not paused.
const CLEANUP_WAIT: Duration = Duration::from_secs(3);

fn count_rows(state: &std::collections::BTreeMap<Vec<u8>, Record>, table: [u8; 2]) -> usize {
    state.keys().filter(|key| key.starts_with(&table)).count()
}

/// A lease and a token expire between save and restore. Their records are restored but rejected,
/// and remain across a leader change until expiration is resumed.
#[test]
#[ignore = "system: elections"]
fn expired_records_remain_until_expiration_resumes() {
    run(async |scenario| {
        let mut cluster = three_nodes(scenario).await?;
        let root = cluster.client()?;
        let request = GrantLeaseRequest {
            path: "held/one".to_owned(),
            ttl: seconds(TTL_SECONDS),
            ..GrantLeaseRequest::default()
        };
        let id = root.grant_lease(request).await?.lease_id;
        let mut short = token_request("short");
        short.ttl = seconds(TTL_SECONDS);
        let (token, _) = create_token(&root, short).await?;
        let file = save(&root).await?;
        let saved = super::snapshot_records(&file)?;
        wait_until("the lease and the token are cleaned up", WAIT_TIMEOUT, async || {
            let current_state = read_state(&root).await?;
            ensure!(
                count_rows(&current_state, LEASE_PREFIX) < count_rows(&saved, LEASE_PREFIX),
                "the lease record remains"
            );
            ensure!(
                count_rows(&current_state, TOKEN_PREFIX) < count_rows(&saved, TOKEN_PREFIX),
                "the token record remains"
            );
            Ok(())
        })
        .await?;

        restore(&root, &file, false).await?;
        cluster.wait_active().await?;
        let check_rejected = async || -> TestResult {
            for index in 0..3 {
                cluster.node(index)?.ensure_rejects(&token).await?;
                let found = cluster.root_at(index)?.lookup_lease(&id).await;
                let reason = found.err().and_then(|e| e.reason().map(str::to_owned));
                ensure!(reason.as_deref() == Some("LEASE_NOT_FOUND"), "node {index}: {reason:?}");
            }
            Ok(())
        };
        check_rejected().await?;
        root.step_down().await?;
        tokio::time::sleep(CLEANUP_WAIT).await;
        ensure!(read_state(&root).await? == saved, "records were cleaned up during the hold");
        check_rejected().await?;
        for node in &cluster.nodes {
            let status = node.status().await?;
            let held = status.ha.is_some_and(|ha| ha.expiration_held);
            ensure!(held, "the status does not report the hold");
        }

        // Background work that deletes nothing continues: a new quota counts existing leases.
        let quota = root.write_lease_count("held", "held", 10).await;
        quota?;
        wait_until("the quota has finished counting", WAIT_TIMEOUT, async || {
            let quota = root.read_lease_count("held").await?;
            ensure!(!quota.counting, "{quota:?}");
            Ok(())
        })
        .await?;

        let active = cluster.wait_active().await?;
        let standby = cluster.root_at((active + 1) % 3)?;
        standby.resume_expiration().await?;
        wait_until("the lease and the token are cleaned up", WAIT_TIMEOUT, async || {
            let current_state = read_state(&root).await?;
            ensure!(
                count_rows(&current_state, LEASE_PREFIX) < count_rows(&saved, LEASE_PREFIX),
                "the lease record remains"
            );
            ensure!(
                count_rows(&current_state, TOKEN_PREFIX) < count_rows(&saved, TOKEN_PREFIX),
                "the token record remains"
            );
            Ok(())
        })
        .await?;
        let again = root.resume_expiration().await.err();
        let reason = again.as_ref().and_then(|error| error.reason());
        ensure!(reason == Some("NOT_HELD"), "{again:?}");
        let status = root.cluster_status().await?;
        ensure!(status.expiration_held_since.is_none(), "expiration is still paused");
        Ok(())
    });
}
