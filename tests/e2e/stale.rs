//! A node with stale state never reports a valid token as invalid.

use std::time::Duration;

use tenure_client::proto::{CreateTokenRequest, WatchRequest, lease_event::Subject};
use tenure_tests::server_cluster::WAIT_TIMEOUT;
use tokio::time::{Instant, sleep, timeout};

use crate::streams::grant_lease;
use crate::{create_token, ensure, others, run, seconds, text, three_nodes, token_request};

const PERIOD_SECONDS: i64 = 6;

#[test]
fn a_watch_survives_a_pause_that_outlasts_its_token() {
    run("stale::a_watch_survives_a_pause", async |scenario| {
        let mut cluster = three_nodes(scenario).await?;
        let leader = cluster.wait_active().await?;
        let [paused, _] = others(leader);
        let periodic = || CreateTokenRequest {
            ttl: None,
            period: seconds(PERIOD_SECONDS),
            ..token_request("watcher")
        };
        let (token, _) = create_token(&cluster.root_at(leader)?, periodic()).await?;
        let renewer = cluster.node(leader)?.client_with_token(&token);
        let at_paused = cluster.node(paused)?.client_with_token(&token);
        let mut own = at_paused.watch(WatchRequest::default());
        // Like an agent, also watch this token from another token's stream.
        let mut named = cluster.root_at(paused)?.watch(WatchRequest {
            tokens: vec![token.expose().to_owned()],
            ..WatchRequest::default()
        });
        for watch in [&mut own, &mut named] {
            watch.next().await.map_err(text)?;
        }

        cluster.node_mut(paused)?.process()?.pause();
        let resume = Instant::now() + Duration::from_secs(PERIOD_SECONDS.unsigned_abs() + 1);
        while Instant::now() < resume {
            renewer.renew_self(None).await.map_err(text)?;
            sleep(Duration::from_millis(200)).await;
        }
        cluster.node_mut(paused)?.process()?.resume();
        let lease = Subject::LeaseId(grant_lease(&renewer, "after", 60).await?);
        let follow = async {
            for watch in [&mut own, &mut named] {
                loop {
                    let message = watch.next().await.map_err(text)?;
                    ensure(message.tokens.is_empty(), || {
                        format!("{:?}", message.tokens)
                    })?;
                    if message
                        .events
                        .iter()
                        .any(|event| event.subject.as_ref() == Some(&lease))
                    {
                        break;
                    }
                }
            }
            Ok(())
        };
        let renew = async {
            loop {
                renewer.renew_self(None).await.map_err(text)?;
                sleep(Duration::from_millis(200)).await;
            }
        };
        tokio::select! {
            outcome = timeout(WAIT_TIMEOUT, follow) => outcome.map_err(text)?,
            outcome = renew => outcome,
        }
    });
}
