//! Tests that expired and revoked tokens and leases are cleaned up even if they do not fit in one
//! transaction, and that one tenant's load does not affect the others.

use std::time::Duration;

use futures_util::future::try_join_all;
use tenure_client::proto::{CreateTokenRequest, GrantLeaseRequest, TokenType, WriteRequest};
use tenure_client::{Client, Secret};
use tenure_tests::server_cluster::{
    ServerCluster, ServerOptions, WAIT_TIMEOUT, in_parallel, is_invalid_token, wait_until,
};

use crate::cluster::readiness::metric_value;
use crate::{TestResult, create_token, run, seconds, start, token_request};

/// More tokens than one cleanup transaction removes.
const TOKENS: usize = 280;
/// Leases per token: the most that cleanup removes in the same transaction as their token.
const LEASES: usize = 4;
/// A TTL long enough to create all tokens on a slow machine.
const TTL_SECONDS: i64 = 25;
/// Number of small secrets to write.
const SMALL_SECRETS: u64 = 50;
/// Number of concurrent calls.
const WORKERS: usize = 24;

/// Returns a lease path of maximum length and depth. Storage keys contain one hash per path
/// segment, so this path produces the longest keys.
fn long_path() -> String {
    let segments: Vec<_> = (10..26).map(|n| format!("s{n}{}", "x".repeat(28))).collect();
    segments.join("/")
}

async fn quota_count(root: &Client) -> TestResult<u64> {
    let quota = root.read_lease_count("all").await?;
    Ok(quota.count)
}

/// Creates tokens whose batch children hold leases, so that removing each token touches many long
/// keys.
async fn create_tokens_with_leases(cluster: &ServerCluster, ttl: i64) -> TestResult {
    let (path, root) = (long_path(), cluster.root_at(0)?);
    in_parallel((0..TOKENS).collect(), WORKERS, |number| {
        let (path, root) = (path.clone(), root.clone());
        async move {
            let request = CreateTokenRequest {
                ttl: seconds(ttl),
                ..token_request(&format!("parent-{number}"))
            };
            let (parent, _) = create_token(&root, request).await?;
            let parent = root.with_token(parent)?;
            let request =
                CreateTokenRequest { r#type: TokenType::Batch.into(), ..token_request("child") };
            let (child, _) = create_token(&parent, request).await?;
            let child = root.with_token(child)?;
            for _ in 0..LEASES {
                let request = GrantLeaseRequest {
                    path: path.clone(),
                    ttl: seconds(3600),
                    ..GrantLeaseRequest::default()
                };
                child.grant_lease(request).await?;
            }
            TestResult::Ok(())
        }
    })
    .await
}

/// Hundreds of tokens are revoked by path, and then hundreds expire together. Their cleanup does
/// not fit in one transaction.
#[test]
#[ignore = "system: heavy load"]
fn oversized_cleanup_is_split_into_batches() {
    run(async |scenario| {
        let mut cluster = start(scenario, ServerOptions::new(1)?).await?;
        let root = cluster.client()?;
        root.write_lease_count("all", "auth/token/create", 100_000).await?;
        create_tokens_with_leases(&cluster, 3600).await?;
        root.revoke_prefix("auth/token/create").await?;
        wait_for_cleanup(&root).await?;
        scenario.log("revoked tokens were cleaned up");

        create_tokens_with_leases(&cluster, TTL_SECONDS).await?;
        // Let them expire while the node is down, so that all are due at once.
        cluster.node_mut(0)?.kill();
        tokio::time::sleep(Duration::from_secs(TTL_SECONDS.unsigned_abs() + 1)).await;
        cluster.restart(0).await?;
        cluster.unseal(0).await?;
        cluster.wait_active().await?;
        wait_for_cleanup(&cluster.client()?).await?;
        scenario.log("expired tokens were cleaned up");
        Ok(())
    });
}

async fn wait_for_cleanup(root: &Client) -> TestResult {
    wait_until("all tokens and leases are cleaned up", WAIT_TIMEOUT, async || {
        match quota_count(root).await? {
            0 => Ok(()),
            count => Err(failure!("{count} are left")),
        }
    })
    .await?;
    Ok(())
}

/// On a slow disk, a commit for each token would fall behind the revocations.
#[test]
#[ignore = "system: heavy load"]
fn the_leases_of_many_orphaning_revocations_are_deleted_together() {
    run(async |scenario| {
        let options = ServerOptions::new(1)?.with_stable_leader();
        let cluster = start(scenario, ServerOptions { slow_hardware: true, ..options }).await?;
        let root = cluster.client()?;
        root.write_lease_count("all", "jobs", 100).await?;
        let mut tokens = Vec::new();
        for _ in 0..WORKERS {
            let (token, _) = create_token(&root, token_request("job")).await?;
            let request = GrantLeaseRequest { path: "jobs/a".to_owned(), ..Default::default() };
            root.with_token(token.clone())?.grant_lease(request).await?;
            tokens.push(token);
        }
        let applied = async || {
            let status = cluster.members().await?;
            let node = status.members.first().and_then(|member| member.state.as_ref());
            TestResult::Ok(node.ok_or("the applied index is unknown")?.applied_index)
        };
        let before = applied().await?;
        cluster.hardware(0)?.set_sync_delay(Duration::from_millis(100));
        try_join_all(tokens.iter().map(|token| root.revoke_orphan(token))).await?;
        wait_for_cleanup(&root).await?;
        let commits = usize::try_from(applied().await? - before)?;
        ensure!(commits < WORKERS, "{commits} commits");
        Ok(())
    });
}

/// One team's many `revoke-prefix` calls do not prevent other callers from revoking by prefix. The
/// initial root token survives the revocation of all tokens, but a root token that it created does
/// not.
#[test]
#[ignore = "system: heavy load"]
fn path_revocations_are_unlimited() {
    run(async |scenario| {
        let cluster = start(scenario, ServerOptions::new(1)?).await?;
        let root = cluster.client()?;
        let policy =
            r#"path "sys/leases/revoke-prefix/auth/team/*" { capabilities = ["update", "sudo"] }"#;
        root.write_policy("team", policy).await?;
        let request =
            CreateTokenRequest { policies: vec!["team".to_owned()], ..token_request("team") };
        let (team, _) = create_token(&root, request).await?;
        let team = cluster.node(0)?.client_with_token(&team);
        in_parallel((0..1_100).collect(), WORKERS, |user| {
            let team = team.clone();
            async move {
                let path = format!("auth/team/login/u{user}");
                TestResult::Ok(team.revoke_prefix(&path).await?)
            }
        })
        .await?;
        let (child_root_token, _) = create_token(&root, root_token_request()).await?;
        root.revoke_prefix("auth/other/login").await?;
        root.revoke_force("auth/token").await?;
        match cluster.node(0)?.client_with_token(&child_root_token).lookup_self().await {
            Err(error) if is_invalid_token(&error) => {}
            other => bail!("a child root token was not revoked: {other:?}"),
        }
        root.lookup_self().await?;
        Ok(())
    });
}

fn root_token_request() -> CreateTokenRequest {
    CreateTokenRequest { policies: vec!["root".to_owned()], ..CreateTokenRequest::default() }
}

/// A write replicates only the new secret, not the whole cubbyhole.
#[test]
#[ignore = "system: heavy load"]
fn a_small_write_to_a_full_cubbyhole_is_small() {
    run(async |scenario| {
        let cluster = start(scenario, ServerOptions::new(1)?).await?;
        let (token, _) = create_token(&cluster.client()?, token_request("owner")).await?;
        let owner = cluster.node(0)?.client_with_token(&token);
        let put = async |path: &str, size: usize| -> TestResult {
            let request = WriteRequest {
                path: format!("cubbyhole/{path}"),
                data: format!(r#"{{"x":"{}"}}"#, "a".repeat(size)).into_bytes(),
                ..WriteRequest::default()
            };
            owner.write(request).await?;
            Ok(())
        };
        put("large", 1_000_000).await?;
        let proposed_bytes = async || {
            // The metrics update asynchronously.
            tokio::time::sleep(Duration::from_millis(200)).await;
            metric_value(cluster.node(0)?, "tenure_raft_proposed_bytes_total").await
        };
        let before = proposed_bytes().await?;
        for number in 0..SMALL_SECRETS {
            put(&format!("small/{number}"), 12).await?;
        }
        let bytes = proposed_bytes().await? - before;
        scenario.log(format!("{bytes} bytes proposed for 50 writes of 20 bytes"));
        ensure!((1..50_000).contains(&bytes), "{bytes} bytes");
        let read = owner.read("cubbyhole/large", b"").await?;
        ensure!(read.data.len() > 1_000_000, "the large secret was truncated");
        check_cubbyhole_is_deleted(&cluster, &token).await
    });
}

/// Checks that revoking a token deletes its cubbyhole in the background.
async fn check_cubbyhole_is_deleted(cluster: &ServerCluster, token: &Secret) -> TestResult {
    let node = cluster.node(0)?;
    let operations = async || metric_value(node, "tenure_raft_proposed_operations_total").await;
    let before = operations().await?;
    let root = cluster.client()?;
    root.revoke_token(token).await?;
    wait_until("the cubbyhole's secrets are deleted", WAIT_TIMEOUT, async || {
        let count = operations().await? - before;
        ensure!(count > SMALL_SECRETS, "{count} operations");
        Ok(())
    })
    .await?;
    Ok(())
}
