//! KV watch tests with much data: a failover during 10,000 writes, which only `make suite S=slow` runs,
//! and a client that stops reading.

use std::time::Duration;

use serde_json::json;

use super::{RawWatch, failover::follow_writes, mount_kv, read_events, request, write};
use crate::support::raw_grpc;
use crate::{run, single_node};

#[test]
#[ignore = "system: elections"]
fn each_of_ten_thousand_writes_is_seen_once_across_a_failover() {
    run(async |scenario| follow_writes(scenario, 10_000).await);
}

#[test]
#[ignore = "system: heavy load"]
fn a_client_that_stops_reading_is_disconnected_and_can_resume() {
    const WRITES: usize = 100;
    run(async |scenario| {
        let cluster = single_node(scenario).await?;
        let root = cluster.client()?;
        mount_kv(&root, "kv", 1).await?;
        let (unread, _) = RawWatch::start(&cluster, 0, request("kv", "", None)).await?;
        // Far more than the buffers between the node and the client can hold.
        let value = json!({"value": "x".repeat(256 << 10)});
        for n in 0..WRITES {
            write(&root, &format!("kv/{n}"), value.clone()).await?;
        }
        // Sleep until the node stops waiting for buffer space and closes the stream.
        tokio::time::sleep(Duration::from_secs(13)).await;
        let (messages, status) = unread.read_to_end().await?;
        ensure!(raw_grpc::details(&status)?.0 == "SLOW_CONSUMER", "{status}");

        let revision = messages.last().ok_or("nothing was delivered")?.revision;
        let mut events: Vec<_> = messages.into_iter().flat_map(|one| one.events).collect();
        let mut resumed = root.kv_watch(request("kv", "", Some(revision + 1)));
        events.extend(read_events(&mut resumed, WRITES - events.len()).await?);
        let paths: Vec<_> = events.into_iter().map(|event| event.path).collect();
        let expected: Vec<_> = (0..WRITES).map(|n| n.to_string()).collect();
        ensure!(paths == expected, "{paths:?}");
        Ok(())
    });
}
