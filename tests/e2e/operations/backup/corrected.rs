//! A restore revives no credential that was revoked since its snapshot, unless it is exact.

use std::fs;

use tenure_client::proto::RestoreMode;
use tenure_client::{Client, Code, Secret};
use tenure_tests::server_cluster::ServerOptions;

use super::interfaces::run_cli;
use super::{get_cubbyhole, put_cubbyhole, restore, restore_exact, save, wait_for_draft};
use crate::http_client::Http;
use crate::{TestResult, create_token, run, start, three_nodes, token_request};

async fn new_token(root: &Client) -> TestResult<Secret> {
    Ok(create_token(root, token_request("saved")).await?.0)
}

/// Waits until the node is active again. Just after a restore, its health check can still report the
/// previous activation, but a write waits for the next one.
async fn wait_for_writes(root: &Client) -> TestResult {
    new_token(root).await.map(drop)
}

/// A standby restores while another node is down, and while tokens are being revoked. No revocation
/// that was acknowledged is undone, on any node.
#[test]
#[ignore = "system: elections"]
fn revocations_before_and_during_a_restore_hold_on_every_node() {
    run(async |scenario| {
        let mut cluster = three_nodes(scenario).await?;
        let root = cluster.client()?;
        let kept = new_token(&root).await?;
        let mut revoked = Vec::new();
        for _ in 0..100 {
            revoked.push(new_token(&root).await?);
        }
        put_cubbyhole(&root, "x", "before").await?;
        let file = save(&root).await?;

        put_cubbyhole(&root, "x", "after").await?;
        root.revoke_token(&revoked[0]).await?;
        let active = cluster.wait_active().await?;
        let standby = cluster.root_at((active + 1) % 3)?;
        let killed = (active + 2) % 3;
        cluster.node_mut(killed)?.kill();

        let revoke_all = async {
            for token in &revoked[1..] {
                root.revoke_token(token).await?;
            }
            Ok(())
        };
        let (restored, ()) = tokio::try_join!(restore(&standby, &file, false), revoke_all)?;
        ensure!(restored.mode() == RestoreMode::Corrected, "{restored:?}");

        cluster.restart(killed).await?;
        cluster.unseal(killed).await?;
        cluster.wait_converged().await?;
        for (index, node) in cluster.nodes.iter().enumerate() {
            let value = get_cubbyhole(&cluster.root_at(index)?, "x").await?;
            ensure!(value.contains("before"), "node {index}: {value}");
            node.ensure_accepts(&kept).await?;
            for token in &revoked {
                node.ensure_rejects(token).await?;
            }
        }
        Ok(())
    });
}

/// Building the new state takes time in proportion to the snapshot. Here it never finishes.
#[test]
fn tokens_are_renewed_while_a_restore_builds_its_state() {
    run(async |scenario| {
        let mut cluster = start(scenario, ServerOptions::new(1)?).await?;

        for is_exact in [false, true] {
            super::restart_with_failpoint(&mut cluster, "swap::tables=pause").await?;
            let root = cluster.client()?;
            let token = new_token(&root).await?;
            let file = save(&root).await?;

            let renewing = async {
                wait_for_draft(&cluster).await?;

                let mut http = Http::connect(&cluster, 0, token.expose()).await?;
                http.request("POST", "auth/token/renew-self", "").await?.must_be(200)?;
                TestResult::Ok(())
            };
            tokio::select! {
                renewed = renewing => renewed?,
                ended = restore(&root, &file, false), if !is_exact => ensure!(false, "{ended:?}"),
                ended = restore_exact(&root, &file, false), if is_exact => ensure!(false, "{ended:?}"),
            }
        }
        Ok(())
    });
}

#[test]
fn only_an_exact_restore_revives_a_token_over_http() {
    run(async |scenario| {
        let cluster = start(scenario, ServerOptions::new(1)?).await?;
        let root = cluster.client()?;
        let token = new_token(&root).await?;
        let file = save(&root).await?;
        root.revoke_token(&token).await?;

        for (query, status, is_valid) in [
            ("?exact=perhaps", 400, false),
            ("?exakt=true", 400, false),
            ("", 204, false),
            ("?exact=false", 204, false),
            ("?exact=true", 204, true),
        ] {
            let mut http = Http::connect(&cluster, 0, cluster.root().expose()).await?;
            let target = format!("/v1/sys/storage/raft/snapshot{query}");
            let body = if status == 204 { &file[..] } else { b"" };
            let response = http.upload("POST", &target, body).await?.must_be(status)?;
            ensure!(status == 204 || response.text("/errors/0")?.contains("exa"), "{response:?}");

            wait_for_writes(&root).await?;
            if is_valid {
                cluster.node(0)?.ensure_accepts(&token).await?;
            } else {
                cluster.node(0)?.ensure_rejects(&token).await?;
            }
        }
        Ok(())
    });
}

/// The rejected restore leaves writes unpaused.
#[test]
fn a_snapshot_whose_history_was_discarded_needs_exact() {
    run(async |scenario| {
        let mut cluster = start(scenario, ServerOptions::new(1)?).await?;
        let root = cluster.client()?;
        let older = save(&root).await?;
        let token = new_token(&root).await?;
        let newer = save(&root).await?;

        restore(&root, &older, false).await?;
        wait_for_writes(&root).await?;
        let error = restore(&root, &newer, true).await.err().ok_or("it was restored")?;
        ensure!(error.code() == Code::FailedPrecondition, "{error}");
        ensure!(error.reason() == Some("RESTORE_NEEDS_EXACT"), "{error}");
        ensure!(error.to_string().contains("-exact"), "{error}");
        cluster.node(0)?.ensure_rejects(&token).await?;
        new_token(&root).await?;

        let restored = restore_exact(&root, &newer, false).await?;
        ensure!(restored.mode() == RestoreMode::Exact && restored.report.is_none(), "{restored:?}");
        cluster.wait_active().await?;
        Ok(cluster.node(0)?.ensure_accepts(&token).await?)
    });
}

#[test]
fn the_command_reports_what_stayed_invalid_and_what_returned() {
    run(async |scenario| {
        let cluster = start(scenario, ServerOptions::new(1)?).await?;
        let root = cluster.client()?;
        let token = new_token(&root).await?;
        super::write_large_secrets(&root, 0).await?;
        let file = scenario.dir().join("a.snap");
        fs::write(&file, save(&root).await?)?;
        let file = file.to_str().ok_or("the path is not valid UTF-8")?;

        root.revoke_token(&token).await?;
        let mut http = Http::connect(&cluster, 0, cluster.root().expose()).await?;
        http.request("DELETE", "sys/mounts/large", "").await?.must_be(204)?;

        let corrected = ["spent tokens: 1", "mount large/", "Your token is still valid"];
        let exact = ["WARNING! The restore has undone all revocations"];
        for (flag, expected) in [("-exact=false", &corrected[..]), ("-exact", &exact[..])] {
            let output =
                run_cli(&cluster, 0, &["operator", "raft", "snapshot", "restore", flag, file])?;
            let stderr = String::from_utf8_lossy(&output.stderr);
            ensure!(output.status.success(), "{stderr}");
            ensure!(expected.iter().all(|text| stderr.contains(text)), "{stderr}");
            wait_for_writes(&root).await?;
        }
        Ok(cluster.node(0)?.ensure_accepts(&token).await?)
    });
}
