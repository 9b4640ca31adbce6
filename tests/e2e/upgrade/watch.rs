//! KV watches need cluster version 3. A watch that starts at a revision from before the version was
//! raised fails with `COMPACTED`.

use serde_json::json;

use super::fixture::Fixture;
use crate::agent::{Agent, wait_for_new_content};
use crate::engines::kv_watch::{describe, expect_events, expect_failure, open, request, write};
use crate::run;

/// Renders the secret's version, and polls too rarely to notice a change.
const AGENT: &str = r#"
auto_auth {
  method "token_file" { config = { token_file_path = "agent-token" } }
}
template_config { static_secret_render_interval = "24h" }
template {
  contents = "{{ (secret `upgraded/old`).Data.metadata.version }}"
  destination = "version"
}
"#;

#[test]
fn watches_start_with_the_raise() {
    run(async |scenario| {
        let fixture = Fixture::load("e46b3b3-shamir");
        let cluster = fixture.open_data_directory(scenario).await?;
        let root = cluster.client()?;
        let mut early = root.kv_watch(request("upgraded", "old", None));
        expect_failure(&mut early, "CLUSTER_VERSION_TOO_LOW").await?;
        let dir = scenario.dir();
        std::fs::write(dir.join("agent-token"), cluster.root().expose())?;
        let agent = Agent::start(scenario, &cluster, "agent", AGENT)?;
        agent.wait_for_log("cannot watch the secret", 1).await?;
        let rendered = wait_for_new_content(&dir.join("version"), "").await?;
        root.raise_cluster_version().await?;

        let (mut watch, state) = open(&root, "upgraded", "old").await?;
        let has_value = matches!(&state[..], [event] if event.version == 1 && event.data.is_some());
        ensure!(has_value, "{:?}", describe(&state));
        write(&root, "upgraded/data/old", json!({"data": {"n": 2}})).await?;
        expect_events(&mut watch, &[r#"Write old 2 {"n":2}"#]).await?;
        // The agent retries its watch.
        wait_for_new_content(&dir.join("version"), &rendered).await?;
        agent.stop()?;
        let mut from_start = root.kv_watch(request("upgraded", "old", Some(1)));
        expect_failure(&mut from_start, "COMPACTED").await
    });
}
