//! Tests that a subscription reports each change once across a failover, and closes when its node
//! cannot continue.

use tenure_tests::server_cluster::{ServerOptions, WAIT_TIMEOUT, wait_until};

use super::{Socket, mount_kv, put, set_up};
use crate::operations::backup::{restore, save};
use crate::{other_nodes_of, run, single_node, start, three_nodes};

/// A node may also close its streams during a slow election. It must never skip an event.
#[test]
#[ignore = "system: elections"]
fn a_failover_skips_no_event() {
    run(async |scenario| {
        let mut cluster = three_nodes(scenario).await?;
        let token = set_up(&cluster).await?;
        let active = cluster.wait_active().await?;
        let [first, second] = other_nodes_of(active);
        let mut on_active = Socket::open(&cluster, active, &token).await?;
        let mut on_standby = Socket::open(&cluster, first, &token).await?;
        let names: Vec<_> = (0..40).map(|n| format!("app/{n}")).collect();
        for (n, name) in names.iter().enumerate() {
            if n == names.len() / 2 {
                on_active.expect_event(&names[0]).await?;
                cluster.node_mut(active)?.kill();
                cluster.wait_active_except(&[active]).await?;
            }
            put(&cluster, name).await?;
        }
        for name in &names {
            let message = on_standby.next().await?;
            let text = message.to_text()?;
            // The listener closes a subscription that is waiting for the election.
            let reasons = ["NO_ACTIVE_NODE", "the node is closing this connection"];
            if message.is_close() && reasons.iter().any(|reason| text.starts_with(reason)) {
                scenario.log(format!("the standby closed the subscription before {name}"));
                break;
            }
            ensure!(text.contains(&format!("\"kv/data/{name}\"")), "expected {name}: {text}");
        }

        let mut reopened = Socket::open(&cluster, first, &token).await?;
        put(&cluster, "app/late").await?;
        reopened.expect_event("app/late").await?;
        // Without a quorum, silence would wrongly suggest that nothing changes.
        cluster.node_mut(second)?.kill();
        reopened.expect_close(1013, "NO_ACTIVE_NODE").await
    });
}

#[test]
#[ignore = "system: real time"]
fn a_remount_a_restore_a_seal_and_a_shutdown_close_subscriptions() {
    run(async |scenario| {
        let mut cluster = single_node(scenario).await?;
        let (root, token) = (cluster.client()?, set_up(&cluster).await?);
        // Only a mount that the token has access to interrupts its subscription.
        let mut socket = Socket::open(&cluster, 0, &token).await?;
        mount_kv(&root, "other", 1).await?;
        root.unmount("other").await?;
        put(&cluster, "app/a").await?;
        socket.expect_event("app/a").await?;
        root.remount("kv", "moved").await?;
        socket.expect_close(1013, "COMPACTED").await?;

        let snapshot = save(&root).await?;
        let socket = Socket::open(&cluster, 0, &token).await?;
        restore(&root, &snapshot, false).await?;
        socket.expect_close(1013, "").await?;

        let reopen = async || Socket::open(&cluster, 0, &token).await;
        let socket = wait_until("the node serves", WAIT_TIMEOUT, reopen).await?;
        root.seal().await?;
        socket.expect_close(1013, "SEALED").await?;
        ensure!(reopen().await.is_err(), "a sealed node accepted a subscription");

        cluster.unseal(0).await?;
        let socket = wait_until("the node serves", WAIT_TIMEOUT, reopen).await?;
        // This client never completes the closing handshake, and must not delay the exit.
        let _unread = reopen().await?;
        let process = cluster.node_mut(0)?.process()?;
        process.terminate();
        socket.expect_close(1001, "").await?;
        let status = process.wait_exit(WAIT_TIMEOUT)?;
        ensure!(status.success(), "{status}");
        Ok(())
    });
}

#[test]
#[ignore = "system: real time"]
fn the_maximum_connection_age_applies() {
    run(async |scenario| {
        let listener = "  max_connection_age = \"3s\"\n".to_owned();
        let cluster = start(scenario, ServerOptions { listener, ..ServerOptions::new(1)? }).await?;
        let socket = Socket::open(&cluster, 0, &cluster.root()).await?;
        socket.expect_close(1001, "the node is closing this connection").await
    });
}
