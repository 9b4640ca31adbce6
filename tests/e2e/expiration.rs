//! Expired and revoked records are cleaned up regardless of their size, and one tenant's load does
//! not affect the others.

use std::time::Duration;

use tenure_client::proto::{CreateTokenRequest, GrantLeaseRequest, TokenType, WriteRequest};
use tenure_client::{Client, Secret};
use tenure_tests::server_cluster::{
    Outcome, SOON, ServerCluster, ServerOptions, in_parallel, refused_token, until,
};

use crate::ready::shown;
use crate::{ensure, make, run, seconds, start, text, wish};

/// More tokens than one cleanup step handles.
const TOKENS: usize = 280;
/// The most leases that are removed in the same step as their token.
const LEASES: usize = 4;
/// A TTL long enough to create all tokens on a slow machine.
const LIFE: i64 = 25;
/// Number of small secrets to write.
const SMALL: u64 = 50;
/// Number of concurrent calls.
const WORKERS: usize = 24;

/// Returns a path of maximum length and depth. Each segment adds a hash to every key.
fn long_path() -> String {
    let segments: Vec<_> = (10..26)
        .map(|n| format!("s{n}{}", "x".repeat(28)))
        .collect();
    segments.join("/")
}

async fn counted(root: &Client) -> Outcome<u64> {
    let quota = root.read_lease_count("all").await.map_err(text)?;
    Ok(quota.count)
}

/// Creates tokens whose batch children hold leases, so that removing each token touches many long
/// keys.
async fn fill(cluster: &ServerCluster, life: i64) -> Outcome<()> {
    let (path, root) = (long_path(), cluster.root_at(0)?);
    in_parallel((0..TOKENS).collect(), WORKERS, |number| {
        let (path, root) = (path.clone(), root.clone());
        async move {
            let request = CreateTokenRequest {
                ttl: seconds(life),
                ..wish(&format!("parent-{number}"))
            };
            let (parent, _) = make(&root, request).await?;
            let parent = root.with_token(parent).map_err(text)?;
            let request = CreateTokenRequest {
                r#type: TokenType::Batch.into(),
                ..wish("child")
            };
            let (child, _) = make(&parent, request).await?;
            let child = root.with_token(child).map_err(text)?;
            for _ in 0..LEASES {
                let request = GrantLeaseRequest {
                    path: path.clone(),
                    ttl: seconds(3600),
                    ..GrantLeaseRequest::default()
                };
                child.grant_lease(request).await.map_err(text)?;
            }
            Ok(())
        }
    })
    .await
}

/// Hundreds of tokens are revoked by path, and then hundreds expire together. Their cleanup does
/// not fit in one transaction.
#[test]
fn clean_up_that_is_too_large_is_done_in_parts() {
    run(
        "expiration::oversized_cleanup_is_split_into_batches",
        async |scenario| {
            let mut cluster = start(scenario, ServerOptions::new(1)?).await?;
            let root = cluster.client()?;
            root.write_lease_count("all", "auth/token/create", 100_000)
                .await
                .map_err(text)?;
            fill(&cluster, 3600).await?;
            root.revoke_prefix("auth/token/create")
                .await
                .map_err(text)?;
            nothing_left(&root).await?;
            scenario.say("revoked tokens were cleaned up");

            fill(&cluster, LIFE).await?;
            // Let them expire while the node is down, so that all are due at once.
            cluster.node_mut(0)?.kill();
            tokio::time::sleep(Duration::from_secs(LIFE.unsigned_abs() + 1)).await;
            cluster.restart(0).await?;
            cluster.unseal(0).await?;
            cluster.wait_active().await?;
            nothing_left(&cluster.client()?).await?;
            scenario.say("expired tokens were cleaned up");
            Ok(())
        },
    );
}

async fn nothing_left(root: &Client) -> Outcome<()> {
    until(
        "all tokens and leases are cleaned up",
        SOON,
        async || match counted(root).await? {
            0 => Ok(()),
            count => Err(format!("{count} are left")),
        },
    )
    .await
}

/// One team's many path revocations do not prevent those of others. The initial root token survives
/// the revocation of all tokens, but a root token that it created does not.
#[test]
fn nobody_uses_up_the_revocations_by_path() {
    run(
        "expiration::path_revocations_are_unlimited",
        async |scenario| {
            let cluster = start(scenario, ServerOptions::new(1)?).await?;
            let root = cluster.client()?;
            let policy = r#"path "sys/leases/revoke-prefix/auth/team/*" { capabilities = ["update", "sudo"] }"#;
            root.write_policy("team", policy).await.map_err(text)?;
            let request = CreateTokenRequest {
                policies: vec!["team".to_owned()],
                ..wish("team")
            };
            let (team, _) = make(&root, request).await?;
            let team = cluster.node(0)?.client_of(&team);
            in_parallel((0..1_100).collect(), WORKERS, |user| {
                let team = team.clone();
                async move {
                    let path = format!("auth/team/login/u{user}");
                    team.revoke_prefix(&path).await.map_err(text)
                }
            })
            .await?;
            let (second, _) = make(&root, root_wish()).await?;
            root.revoke_prefix("auth/other/login").await.map_err(text)?;
            root.revoke_force("auth/token").await.map_err(text)?;
            match cluster.node(0)?.client_of(&second).lookup_self().await {
                Err(error) if refused_token(&error) => {}
                other => return Err(format!("a child root token was not revoked: {other:?}")),
            }
            root.lookup_self().await.map(drop).map_err(text)
        },
    );
}

fn root_wish() -> CreateTokenRequest {
    CreateTokenRequest {
        policies: vec!["root".to_owned()],
        ..CreateTokenRequest::default()
    }
}

/// A write replicates only the new secret, not the whole cubbyhole.
#[test]
fn a_small_write_to_a_full_cubbyhole_is_small() {
    run(
        "expiration::a_small_write_to_a_full_cubbyhole_is_small",
        async |scenario| {
            let cluster = start(scenario, ServerOptions::new(1)?).await?;
            let (token, _) = make(&cluster.client()?, wish("owner")).await?;
            let owner = cluster.node(0)?.client_of(&token);
            let put = async |path: &str, size: usize| -> Outcome<()> {
                let request = WriteRequest {
                    path: format!("cubbyhole/{path}"),
                    data: format!(r#"{{"x":"{}"}}"#, "a".repeat(size)).into_bytes(),
                    ..WriteRequest::default()
                };
                owner.write(request).await.map(drop).map_err(text)
            };
            put("large", 1_000_000).await?;
            let proposed = async || {
                // The metrics update asynchronously.
                tokio::time::sleep(Duration::from_millis(200)).await;
                shown(cluster.node(0)?, "tenure_raft_proposed_bytes_total").await
            };
            let before = proposed().await?;
            for number in 0..SMALL {
                put(&format!("small/{number}"), 12).await?;
            }
            let bytes = proposed().await? - before;
            scenario.say(format!("{bytes} bytes proposed for 50 writes of 20 bytes"));
            ensure((1..50_000).contains(&bytes), || format!("{bytes} bytes"))?;
            let read = owner.read("cubbyhole/large", b"").await.map_err(text)?;
            ensure(read.data.len() > 1_000_000, || "the large secret was truncated".into())?;
            ends_with_its_token(&cluster, &token).await
        },
    );
}

/// Checks that revoking a token deletes its cubbyhole in the background.
async fn ends_with_its_token(cluster: &ServerCluster, token: &Secret) -> Outcome<()> {
    let node = cluster.node(0)?;
    let operations = async || shown(node, "tenure_raft_proposed_operations_total").await;
    let before = operations().await?;
    let root = cluster.client()?;
    root.revoke_token(token).await.map_err(text)?;
    until("its secrets are deleted", SOON, async || {
        let count = operations().await? - before;
        ensure(count > SMALL, || format!("{count} operations"))
    })
    .await
}
