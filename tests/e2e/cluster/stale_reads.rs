//! A node with stale state never reports a valid token as invalid.

use std::time::Duration;

use tenure_client::proto::{CreateTokenRequest, WatchRequest, lease_event::Subject};
use tenure_tests::server_cluster::WAIT_TIMEOUT;
use tokio::time::{Instant, sleep, timeout};

use crate::streams::grant_lease;
use crate::{create_token, other_nodes_of, run, seconds, three_nodes, token_request};

const PERIOD_SECONDS: i64 = 6;

#[test]
#[ignore = "system: elections"]
fn a_watch_survives_a_pause_that_outlasts_its_token() {
    run(async |scenario| {
        let mut cluster = three_nodes(scenario).await?;
        let leader = cluster.wait_active().await?;
        let [paused, _] = other_nodes_of(leader);
        let periodic = || CreateTokenRequest {
            ttl: None,
            period: seconds(PERIOD_SECONDS),
            ..token_request("watcher")
        };
        let (token, _) = create_token(&cluster.root_at(leader)?, periodic()).await?;
        let renewer = cluster.node(leader)?.client_with_token(&token);
        let paused_client = cluster.node(paused)?.client_with_token(&token);
        let mut own_watch = paused_client.watch(WatchRequest::default());
        // Like an agent, also watch this token from another token's stream.
        let mut watch_by_token = cluster.root_at(paused)?.watch(WatchRequest {
            tokens: vec![token.expose().to_owned()],
            ..WatchRequest::default()
        });
        for watch in [&mut own_watch, &mut watch_by_token] {
            watch.next().await?;
        }

        cluster.node_mut(paused)?.process()?.pause();
        let resume = Instant::now() + Duration::from_secs(PERIOD_SECONDS.unsigned_abs() + 1);
        while Instant::now() < resume {
            renewer.renew_self(None).await?;
            sleep(Duration::from_millis(200)).await;
        }
        cluster.node_mut(paused)?.process()?.resume();
        let lease = Subject::LeaseId(grant_lease(&renewer, "after", 60).await?);
        let wait_for_lease_event = async {
            for watch in [&mut own_watch, &mut watch_by_token] {
                loop {
                    let message = watch.next().await?;
                    ensure!(message.tokens.is_empty(), "{:?}", message.tokens);
                    if message.events.iter().any(|event| event.subject.as_ref() == Some(&lease)) {
                        break;
                    }
                }
            }
            Ok(())
        };
        let renew = async {
            loop {
                renewer.renew_self(None).await?;
                sleep(Duration::from_millis(200)).await;
            }
        };
        tokio::select! {
            outcome = timeout(WAIT_TIMEOUT, wait_for_lease_event) => outcome?,
            outcome = renew => outcome,
        }
    });
}
