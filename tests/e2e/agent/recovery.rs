//! The agent replaces a token that was revoked or used up, without an operator.

use std::time::Duration;

use serde_json::json;
use tenure_client::Secret;
use tenure_tests::Scenario;

use super::auth::{APPROLE, setup_approle};
use super::{Agent, wait_for_new_content};
use crate::http_client::Http;
use crate::{TestResult, other_nodes_of, run, single_node, stable_cluster};

const PROXY: &str = r#"
cache { use_auto_auth_token = true }
listener "unix" { address = "agent.sock" }
"#;

async fn next_token(scenario: &Scenario, old: &str) -> TestResult<String> {
    wait_for_new_content(&scenario.dir().join("token"), old).await
}

#[test]
#[ignore = "system: real time"]
fn a_use_limited_token_is_replaced_through_a_standby() {
    run(async |scenario| {
        let mut cluster = stable_cluster(scenario).await?;
        setup_approle(&cluster, scenario.dir(), json!({"token_num_uses": 10})).await?;

        let [standby, _] = other_nodes_of(cluster.wait_active().await?);
        let address = format!("-address={}", cluster.node(standby)?.url());
        let config = format!("{APPROLE}{PROXY}");
        let _agent = Agent::start_with(scenario, &cluster, "agent", &config, |command| {
            command.arg(address);
        })?;

        // No request passes through the agent here.
        let first = next_token(scenario, "").await?;
        cluster.client()?.revoke_token(&Secret::new(first.as_str())).await?;
        next_token(scenario, &first).await?;

        let mut proxy = Http::unix(&scenario.dir().join("agent.sock"), "").await?;
        for _ in 0..25 {
            proxy.read("auth/token/lookup-self").await?;
        }
        Ok(())
    });
}

#[test]
#[ignore = "system: real time"]
fn a_token_that_was_usable_is_replaced_without_a_backoff() {
    run(async |scenario| {
        let cluster = single_node(scenario).await?;
        setup_approle(&cluster, scenario.dir(), json!({})).await?;

        let config = APPROLE.replace("\"100ms\"", "\"1h\"\n    max_backoff = \"1h\"");
        let agent = Agent::start(scenario, &cluster, "agent", &config)?;

        let mut token = next_token(scenario, "").await?;
        for login in 1..=2 {
            // The test is about the token's age.
            agent.wait_for_log("starting renewal process", login).await?;
            tokio::time::sleep(Duration::from_secs(1)).await;

            cluster.client()?.revoke_token(&Secret::new(token.as_str())).await?;
            token = next_token(scenario, &token).await?;
        }
        Ok(())
    });
}
