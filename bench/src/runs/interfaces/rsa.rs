//! Certificates with new RSA-2048 keys on three nodes, beside Vault. Tenure's key pool lowers only
//! the latency of occasional requests, so the sustained rate is reported with it.

use std::{
    cell::Cell,
    path::Path,
    time::{Duration, Instant},
};

use futures_util::future::try_join_all;
use serde_json::json;
use tenure_tests::server_cluster::Outcome;
use tokio::time::{MissedTickBehavior, interval};

use super::{
    Arguments,
    arguments::medians_in_turn,
    ratio::{Figure, Ratio, Target},
    server::Server,
};
use crate::{
    http_cluster::{NODES, Product},
    limits::RSA_WARM_UP_KEYS,
    operation::TargetNode,
    request::{Connection, Request},
};

/// The number of requests for each median latency.
const TIMED_REQUESTS: usize = 21;
/// The time between two requests to one server.
const REQUEST_INTERVAL: Duration = Duration::from_secs(1);
const LATENCY_TARGET: f64 = 0.1;

/// The CPU time of one key varies by 50%, so a rate needs many.
const SUSTAINED_KEYS: usize = 300;
const CLIENTS: usize = 6;

pub async fn measure(arguments: &Arguments, dir: &Path) -> Outcome<Vec<Ratio>> {
    let Some(vault) = &arguments.vault else {
        return Ok(Vec::new());
    };

    let servers = Server::start_beside(Product::Vault, vault, dir, NODES).await?;
    for server in &servers {
        server.set_up_pki("rsa").await?;
    }

    let mut ratios = Vec::new();
    for node in [TargetNode::Active, TargetNode::Standby] {
        let [tenure, vault] = latencies_ms(&servers, node, arguments.size(TIMED_REQUESTS)).await?;

        ratios.push(Ratio {
            label: format!("Latency of an RSA certificate, one a second, {node} / Vault"),
            measured: Figure::Millis(tenure),
            baseline: Figure::Millis(vault),
            target: Target::Required(LATENCY_TARGET),
        });
    }

    // Tenure is last, because it refills its pool afterwards.
    let keys = arguments.size(SUSTAINED_KEYS);
    let vault = sustained_rate(&servers[1], keys).await?;
    let tenure = sustained_rate(&servers[0], keys).await?;

    ratios.push(Ratio {
        label: format!("Sustained rate over {keys} RSA certificates / Vault"),
        measured: Figure::Rate(tenure),
        baseline: Figure::Rate(vault),
        target: Target::None,
    });
    Ok(ratios)
}

/// Returns each server's median latency. Their requests alternate, half an interval apart.
async fn latencies_ms(
    servers: &[Server; 2],
    node: TargetNode,
    requests: usize,
) -> Outcome<[f64; 2]> {
    let mut connections = Vec::new();
    for server in servers {
        connections.push(Connection::open(&server.cluster.node(node).await?.api).await?);
    }

    let mut turns = interval(REQUEST_INTERVAL / 2);
    turns.set_missed_tick_behavior(MissedTickBehavior::Delay);

    medians_in_turn(requests, async |index| {
        let request = issue_request(&servers[index]);
        turns.tick().await;

        let started = Instant::now();
        connections[index].send(&request).await?;
        Ok(started.elapsed().as_secs_f64() * 1_000.0)
    })
    .await
}

/// Returns the certificates per second that the active node issues to concurrent clients.
async fn sustained_rate(server: &Server, keys: usize) -> Outcome<f64> {
    issue_concurrently(server, RSA_WARM_UP_KEYS).await?;

    let started = Instant::now();
    issue_concurrently(server, keys).await?;

    Ok(keys as f64 / started.elapsed().as_secs_f64())
}

async fn issue_concurrently(server: &Server, count: usize) -> Outcome<()> {
    let endpoint = &server.cluster.active().await?.api;
    let request = issue_request(server);
    let remaining = Cell::new(count);

    let client = async |_| -> Outcome<()> {
        let mut connection = Connection::open(endpoint).await?;
        while let Some(rest) = remaining.get().checked_sub(1) {
            remaining.set(rest);
            connection.send(&request).await?;
        }
        Ok(())
    };

    try_join_all((0..CLIENTS).map(client)).await.map(drop)
}

fn issue_request(server: &Server) -> Request<'_> {
    let body = json!({ "common_name": "a.example.com" });
    Request::post("pki/issue/web", &server.cluster.root, &body).expecting("RSA PRIVATE KEY")
}
