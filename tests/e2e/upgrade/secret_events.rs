//! Subscriptions and kv watches work on data from before cluster version 3, which has no secret
//! events.

use serde_json::json;
use tenure_tests::server_cluster::ServerCluster;

use super::fixture::Fixture;
use crate::engines::events::{Socket, put, set_up};
use crate::engines::kv_watch::{describe, expect_events, expect_failure, open, request, write};
use crate::http_client::Http;
use crate::{TestResult, run};

/// The fixtures of cluster versions 1 and 2.
const FIXTURES: [&str; 3] = ["82242ea-shamir", "e46b3b3-shamir", "v2-shamir"];

#[test]
fn events_start_at_the_first_unseal() {
    run(async |scenario| {
        for name in FIXTURES {
            scenario.log(name);
            let cluster = Fixture::load(name).open_data_directory(scenario).await?;

            check_events(&cluster).await?;
        }

        Ok(())
    });
}

#[test]
fn events_start_at_a_restore() {
    run(async |scenario| {
        let cluster = Fixture::load("e46b3b3-shamir").restore_snapshot(scenario).await?;

        check_events(&cluster).await
    });
}

async fn check_events(cluster: &ServerCluster) -> TestResult {
    let root = cluster.client()?;

    let (mut watch, state) = open(&root, "upgraded", "old").await?;
    let has_value = matches!(&state[..], [event] if event.version == 1 && event.data.is_some());
    ensure!(has_value, "{:?}", describe(&state));
    write(&root, "upgraded/data/old", json!({"data": {"n": 2}})).await?;
    expect_events(&mut watch, &[r#"Write old 2 {"n":2}"#]).await?;

    // A watch must not skip the changes that have no event.
    let mut from_start = root.kv_watch(request("upgraded", "old", Some(1)));
    expect_failure(&mut from_start, "COMPACTED").await?;

    let token = set_up(cluster).await?;
    let mut socket = Socket::upgrade(Http::plain(cluster.node(0)?.api, "").await?, &token).await?;
    put(cluster, "app/a").await?;
    socket.expect_event("app/a").await.map(drop)
}
