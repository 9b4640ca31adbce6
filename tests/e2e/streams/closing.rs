//! Streams close when their token expires or is revoked, when they lose their permission, and when
//! their node is sealed.

use std::time::Duration;

use tenure_client::proto::{
    CreateTokenRequest, LeaseRenewal, RevokeEntityRequest, Texts, WriteTokenRoleRequest,
};
use tenure_client::{Client, KeepAlive, Secret, Watch};
use tenure_tests::server_cluster::ServerCluster;
use tenure_tests::time_bound;
use tokio::time::{Instant, timeout};

use super::{
    CLOSE_TIMEOUT, grant_lease, open_watch, read_events, summaries, wait_for_close, watch,
};
use crate::{TestResult, create_token, run, seconds, stable_cluster, token_request};

const WATCHER_POLICY: &str = r#"path "sys/leases/*" { capabilities = ["read", "update"] }
path "auth/token/create" { capabilities = ["update"] }"#;

struct Streams {
    node: usize,
    watch: Watch,
    keep_alive: KeepAlive,
    lease: String,
}

async fn open_streams(cluster: &ServerCluster, node: usize, token: &Secret) -> TestResult<Streams> {
    let client = cluster.node(node)?.client_with_token(token);
    let lease = grant_lease(&client, &format!("ends/{node}"), 3600).await?;
    let mut keep_alive = client.keep_alive();
    renew(&mut keep_alive, &lease)
        .await
        .map_err(|reason| format!("keep-alive with a valid token: {reason}"))?;
    Ok(Streams { node, watch: open_watch(watch(&client, "ends", None)).await?, keep_alive, lease })
}

async fn renew(keep_alive: &mut KeepAlive, lease: &str) -> Result<(), tenure_client::Error> {
    let renewal = LeaseRenewal { lease_id: lease.to_owned(), increment: None };
    keep_alive.renew(vec![renewal]).await.map(drop)
}

/// Checks that the token's streams on every node close promptly with `reason`.
async fn check_all_close(streams: Vec<Streams>, root: &Client, reason: &str) -> TestResult {
    let started = Instant::now();
    // Emit an event so that the streams have work to do. It belongs to another token, so they may
    // not be allowed to see it.
    grant_lease(root, "ends/after", 60).await?;
    for mut node_streams in streams {
        let node = node_streams.node;
        let error = wait_for_close(&mut node_streams.watch, time_bound(CLOSE_TIMEOUT)).await;
        let error = error.map_err(|cause| format!("node {node}: {cause}"))?;
        ensure!(error.reason() == Some(reason), "node {node}: {error}");
        if reason == "INVALID_TOKEN" {
            let error = renew(&mut node_streams.keep_alive, &node_streams.lease).await.err();
            let error =
                error.ok_or_else(|| format!("node {node}: a keep-alive stream is still open"))?;
            ensure!(error.reason() == Some(reason), "node {node}: {error}");
        }
    }
    ensure!(started.elapsed() < time_bound(3 * CLOSE_TIMEOUT), "{:?}", started.elapsed());
    Ok(())
}

/// Covers a revoked token, a child of a revoked token, an expired token and a deleted policy. Fails
/// if a watch rechecks its caller only when it has events to deliver.
#[test]
#[ignore = "system: real time"]
fn streams_close_with_their_token() {
    run(async |scenario| {
        let cluster = stable_cluster(scenario).await?;
        let root = cluster.client()?;
        root.write_policy("ends", WATCHER_POLICY).await?;
        let request = |ttl| CreateTokenRequest {
            policies: vec!["ends".into()],
            ttl: seconds(ttl),
            ..token_request("ends")
        };
        let open_on_all_nodes = async |token: &Secret| -> TestResult<Vec<Streams>> {
            let mut streams = Vec::new();
            for node in 0..3 {
                streams.push(open_streams(&cluster, node, token).await?);
            }
            Ok(streams)
        };
        let (leaf, _) = create_token(&root, request(3600)).await?;
        let streams = open_on_all_nodes(&leaf).await?;
        root.revoke_token(&leaf).await?;
        check_all_close(streams, &root, "INVALID_TOKEN")
            .await
            .map_err(|reason| format!("leaf: {reason}"))?;

        let (parent, _) = create_token(&root, request(3600)).await?;
        let (child, _) =
            create_token(&cluster.node(1)?.client_with_token(&parent), request(3600)).await?;
        let streams = open_on_all_nodes(&child).await?;
        root.revoke_token(&parent).await?;
        check_all_close(streams, &root, "INVALID_TOKEN")
            .await
            .map_err(|reason| format!("tree: {reason}"))?;

        // The TTL is long enough to open all streams on a busy machine.
        let (short_lived, _) = create_token(&root, request(15)).await?;
        let streams = open_on_all_nodes(&short_lived).await?;
        tokio::time::sleep(Duration::from_secs(15)).await;
        check_all_close(streams, &root, "INVALID_TOKEN")
            .await
            .map_err(|reason| format!("expiry: {reason}"))?;

        // The `default` policy would still allow watching the token's own leases.
        let no_default_request = CreateTokenRequest { no_default_policy: true, ..request(3600) };
        let (restricted, _) = create_token(&root, no_default_request).await?;
        let streams = open_on_all_nodes(&restricted).await?;
        root.delete_policy("ends").await?;
        check_all_close(streams, &root, "PERMISSION_DENIED")
            .await
            .map_err(|reason| failure!("policy: {reason}"))
    });
}

/// A descendant's streams close too, although it belongs to another entity. That entity's other
/// streams stay open.
#[test]
#[ignore = "system: real time"]
fn revoking_an_entity_closes_its_streams_on_every_node() {
    run(async |scenario| {
        let mut cluster = stable_cluster(scenario).await?;
        let standby = cluster.standby().await?;
        let root = cluster.root_at(standby)?;

        let role_rule = r#"path "auth/token/create/people" { capabilities = ["update"] }"#;
        root.write_policy("people", &format!("{WATCHER_POLICY}\n{role_rule}")).await?;

        let role = WriteTokenRoleRequest {
            name: "people".into(),
            allowed_entity_aliases: Some(Texts { values: vec!["*".into()] }),
            ..Default::default()
        };
        root.write_token_role(role).await?;

        let request = |alias: &str| CreateTokenRequest {
            role: "people".into(),
            entity_alias: alias.into(),
            policies: vec!["people".into()],
            ..token_request(alias)
        };
        let (ann, _) = create_token(&root, request("ann")).await?;
        let (bob, _) = create_token(&root, request("bob")).await?;
        let ann_client = cluster.node(standby)?.client_with_token(&ann);
        let (descendant, _) = create_token(&ann_client, request("bob")).await?;

        let mut revoked = Vec::new();
        let mut unaffected = Vec::new();
        for node in 0..3 {
            revoked.push(open_streams(&cluster, node, &ann).await?);
            revoked.push(open_streams(&cluster, node, &descendant).await?);

            let client = cluster.node(node)?.client_with_token(&bob);
            unaffected.push(open_watch(watch(&client, "bob", None)).await?);
        }

        let revocation = RevokeEntityRequest { entity: "ann".into(), ..Default::default() };
        root.revoke_entity(revocation).await?;
        check_all_close(revoked, &root, "INVALID_TOKEN").await?;

        let bob_client = cluster.node(standby)?.client_with_token(&bob);
        let lease = grant_lease(&bob_client, "bob/after", 3600).await?;
        for (node, stream) in unaffected.iter_mut().enumerate() {
            let events = summaries(&read_events(stream, 1).await?);
            ensure!(events == [format!("granted {lease}")], "node {node}: {events:?}");
        }
        Ok(())
    });
}

/// Sealing a node closes its streams, and clients resume them on another node.
#[test]
#[ignore = "system: real time"]
fn streams_close_when_their_node_is_sealed() {
    run(async |scenario| {
        let mut cluster = stable_cluster(scenario).await?;
        let standby = cluster.standby().await?;
        let third = 3 - standby - cluster.wait_active().await?;
        let mut pinned = open_watch(watch(&cluster.root_at(standby)?, "node", None)).await?;
        let mut failover_watch =
            open_watch(watch(&cluster.client_for_nodes(&[standby, third])?, "node", None)).await?;
        cluster.root_at(standby)?.seal().await?;
        // A client with only this node retries until its deadline.
        let error = wait_for_close(&mut pinned, Duration::from_secs(15)).await?;
        ensure!(error.reason() == Some("SEALED"), "{error}");
        let id = grant_lease(&cluster.root_at(third)?, "node/moved", 60).await?;
        let actual = timeout(Duration::from_secs(10), async {
            loop {
                let message = failover_watch.next().await?;
                if !message.events.is_empty() {
                    return TestResult::Ok(super::summaries(&message.events));
                }
            }
        });
        let actual = actual.await.map_err(|_| "the watch did not resume on another node")??;
        ensure!(actual == [format!("granted {id}")], "{actual:?}");
        Ok(())
    });
}
