//! `make demo`: a tour of Tenure on three real server processes, in a temporary directory. The demo
//! verifies each claim before printing it, and exits with 0 only if every check passes.
#![allow(clippy::print_stdout, clippy::print_stderr)]

mod database;
mod failover;
mod stage;
mod tokens;
mod watch;

use std::process::ExitCode;
use std::time::Duration;

use tenure_client::Secret;
use tenure_tests::server_cluster::{
    Keys, Outcome, ServerCluster, ServerOptions, WAIT_TIMEOUT, wait_until,
};

use crate::stage::{Stage, abbreviate, detail};
use crate::tokens::TokenTree;

fn main() -> ExitCode {
    stage::run(demo)
}

async fn demo(stage: &mut Stage) -> Outcome<()> {
    let temp_dir = tempfile::Builder::new().prefix("tenure-demo-").tempdir();
    let temp_dir =
        temp_dir.map_err(|error| format!("failed to create a temporary directory: {error}"))?;
    println!("Tenure issues tokens and secrets that expire on time, even when a server fails.");
    println!("This demo runs three servers on this machine, with TLS and on-disk storage.");

    stage.step("Start three servers");
    let options = ServerOptions::new(3)?.with_elections();
    let mut cluster =
        ServerCluster::spawn(temp_dir.path(), &temp_dir.path().join("logs"), options).await?;
    for (index, node) in cluster.nodes.iter_mut().enumerate() {
        let (url, pid) = (node.url(), node.process()?.pid());
        detail(format!(
            "server {}: PID {pid}, listening on {url}",
            index + 1
        ));
    }
    detail(format!(
        "data, logs and certificates: {}",
        temp_dir.path().display()
    ));

    let keys = init(stage, &mut cluster).await?;
    unseal(stage, &mut cluster, &keys).await?;
    let tree = TokenTree::create(stage, &mut cluster).await?;
    tokens::renew(stage, &mut cluster, &tree).await?;
    tokens::expire(stage, &cluster).await?;
    tokens::revoke(stage, &cluster, &tree).await?;
    watch::push_change(stage, &mut cluster).await?;
    let database_user = database::issue(stage, &mut cluster, &temp_dir.path().join("logs")).await?;
    let killed = failover::kill(stage, &mut cluster, &tree).await?;
    if let Some(database_user) = database_user {
        database_user
            .renew_and_revoke(stage, &cluster, killed)
            .await?;
    }
    failover::rejoin(stage, &mut cluster, &keys, killed, &tree).await?;

    stage.step("Clean up");
    stop(&mut cluster).await?;
    drop(cluster);
    let path = temp_dir.path().to_owned();
    temp_dir
        .close()
        .map_err(|error| format!("failed to delete {}: {error}", path.display()))?;
    detail("all servers exited with code 0, and their data was deleted");
    Ok(())
}

async fn init(stage: &mut Stage, cluster: &mut ServerCluster) -> Outcome<Keys> {
    stage.step("Initialize the cluster with five key shares");
    let early = cluster.node(0)?.client_with_token(&Secret::new("hvs.none"));
    let early = early.with_retry_window(Duration::ZERO).lookup_self().await;
    match early {
        Err(error) => detail(format!(
            "before initialization, requests fail: {}",
            error.message()
        )),
        Ok(_) => return Err("an uninitialized server served a token lookup".to_owned()),
    }
    let keys = cluster.init(5, 3).await?;
    detail("data is encrypted under a root key that no server stores. It is split into 5 shares,");
    detail("and any 3 of them unseal a server. The shares are shown only once:");
    for (index, share) in keys.shares.iter().enumerate() {
        let start: String = share
            .iter()
            .take(3)
            .map(|byte| format!("{byte:02x}"))
            .collect();
        detail(format!(
            "  share {}: {start}… ({} bytes)",
            index + 1,
            share.len()
        ));
    }
    detail(format!(
        "  initial root token: {}",
        abbreviate(keys.root.expose())
    ));
    Ok(keys)
}

async fn unseal(stage: &mut Stage, cluster: &mut ServerCluster, keys: &Keys) -> Outcome<()> {
    stage.step("Unseal each server with three shares");
    for index in 0..cluster.nodes.len() {
        let progress = unseal_node(cluster, keys, index).await?;
        let outcome = if index == 0 {
            "unsealed"
        } else {
            "joined the cluster and unsealed"
        };
        detail(format!("server {}: {progress}; {outcome}", index + 1));
    }
    let active = cluster.wait_active().await?;
    cluster.wait_converged().await?;
    detail(format!(
        "server {} is active. The others are standbys, which replicate the data,",
        active + 1
    ));
    detail("serve reads and forward writes. A write commits once a majority has stored it.");
    Ok(())
}

/// Submits shares to a server one at a time, and returns a description of the progress.
async fn unseal_node(cluster: &ServerCluster, keys: &Keys, index: usize) -> Outcome<String> {
    let node = cluster.node(index)?;
    // A new server must find the cluster before it can accept shares.
    let threshold = wait_until(
        "the server reports its unseal threshold",
        WAIT_TIMEOUT,
        async || {
            let status = node.status().await.map_err(|error| error.to_string())?;
            if status.threshold > 0 {
                Ok(status.threshold)
            } else {
                Err("not yet".to_owned())
            }
        },
    );
    let threshold = threshold.await?;
    let mut progress = Vec::new();
    // Any three shares work, so use a different set on each server.
    for number in (0..keys.threshold).map(|step| (index + 2 * step) % keys.shares.len()) {
        let share = keys.shares.get(number).ok_or("too few shares")?;
        let status = node.client().unseal(share).await;
        let status = status.map_err(|error| {
            format!(
                "server {} rejected a share: {error}\n{}",
                index + 1,
                node.log_tail()
            )
        })?;
        progress.push(if status.sealed {
            format!("share {} ({} of {threshold})", number + 1, status.progress)
        } else {
            format!("share {} (threshold reached)", number + 1)
        });
        if !status.sealed {
            node.wait_health("tenure.ready", tenure_client::Health::Serving)
                .await?;
            return Ok(progress.join(", "));
        }
    }
    Err(format!(
        "server {} is still sealed after {}",
        index + 1,
        progress.join(", ")
    ))
}

async fn stop(cluster: &mut ServerCluster) -> Outcome<()> {
    for node in &mut cluster.nodes {
        node.process()?.terminate();
    }
    for node in &mut cluster.nodes {
        let name = node.name.clone();
        let exit = wait_until(&format!("{name} exits"), WAIT_TIMEOUT, async || {
            node.process()?
                .exited()
                .ok_or_else(|| "still running".to_owned())
        })
        .await?;
        if !exit.success() {
            return Err(format!("{name} exited with {exit}"));
        }
    }
    Ok(())
}
