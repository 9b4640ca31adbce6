//! Watches need cluster version 3, and do not pretend to know the changes before it.

use serde_json::json;

use super::fixture::Fixture;
use crate::kv_watch::{describe, expect_events, expect_failure, open, request, write};
use crate::{ensure, run, text};

#[test]
fn watches_start_with_the_raise() {
    run("upgrade::watch", async |scenario| {
        let fixture = Fixture::load("e46b3b3-shamir");
        let cluster = fixture.open_data_directory(scenario).await?;
        let root = cluster.client()?;
        let mut early = root.kv_watch(request("upgraded", "old", None));
        expect_failure(&mut early, "CLUSTER_VERSION_TOO_LOW").await?;
        root.raise_cluster_version().await.map_err(text)?;

        let (mut watch, state) = open(&root, "upgraded", "old").await?;
        let has_value = matches!(&state[..], [event] if event.version == 1 && event.data.is_some());
        ensure(has_value, || format!("{:?}", describe(&state)))?;
        write(&root, "upgraded/data/old", json!({"data": {"n": 2}})).await?;
        expect_events(&mut watch, &[r#"Write old 2 {"n":2}"#]).await?;
        let mut from_start = root.kv_watch(request("upgraded", "old", Some(1)));
        expect_failure(&mut from_start, "COMPACTED").await
    });
}
