//! Demonstrates a token tree, renewal, token and lease expiry, and revocation.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use tenure_client::proto::{Auth, CreateTokenRequest, GrantLeaseRequest};
use tenure_client::{Client, Secret};
use tenure_tests::server_cluster::{Outcome, ServerCluster, ServerNode, WAIT_TIMEOUT, wait_until};
use tonic::Code;

use crate::stage::{Stage, abbreviate, detail};

/// The TTL of the token and the lease that are left to expire.
const SHORT_SECONDS: i64 = 2;

/// A small tree of tokens.
pub struct TokenTree {
    tokens: BTreeMap<&'static str, Secret>,
}

impl TokenTree {
    pub async fn create(stage: &mut Stage, cluster: &mut ServerCluster) -> Outcome<Self> {
        let standby = cluster.standby().await?;
        write_policy(stage, cluster).await?;
        stage.step(&format!(
            "Create a token tree through server {}, a standby",
            standby + 1
        ));
        let node = cluster.node(standby)?;
        let mut tree = Self {
            tokens: BTreeMap::new(),
        };
        let root = cluster.root();
        for (name, parent, minutes, line) in [
            ("team", "root", 60, "root ── team"),
            ("build", "team", 30, "        ├─ build"),
            ("job", "build", 10, "        │   └─ job"),
            ("deploy", "team", 30, "        └─ deploy"),
        ] {
            let parent = tree.tokens.get(parent).unwrap_or(&root);
            let auth = create_token(&node.client_with_token(parent), name, minutes * 60).await?;
            detail(format!(
                "{line:<24} {}  {minutes} minutes",
                abbreviate(&auth.client_token)
            ));
            tree.tokens.insert(name, Secret::new(auth.client_token));
        }
        for node in &cluster.nodes {
            for token in tree.tokens.values() {
                node.ensure_accepts(token).await?;
            }
        }
        detail("every server accepts each token immediately");
        Ok(tree)
    }

    pub fn get(&self, name: &str) -> Outcome<&Secret> {
        self.tokens
            .get(name)
            .ok_or_else(|| format!("unknown token {name}"))
    }
}

/// The policy of the tree's tokens, in addition to `default`.
const POLICY: &str = r#"path "auth/token/create" { capabilities = ["update"] }"#;

async fn write_policy(stage: &mut Stage, cluster: &ServerCluster) -> Outcome<()> {
    stage.step("Write a policy");
    let client = cluster.client()?;
    let written = client.write_policy("builder", POLICY).await;
    written.map_err(|error| format!("failed to write the policy: {error}"))?;
    detail(format!("policy \"builder\": {POLICY}"));
    detail("a token with this policy can create child tokens with a subset of its own policies;");
    detail("anything that no policy grants is denied");
    Ok(())
}

async fn create_token(client: &Client, name: &str, seconds: i64) -> Outcome<Auth> {
    let request = CreateTokenRequest {
        policies: vec!["builder".to_owned()],
        display_name: name.to_owned(),
        ttl: Some(prost_types::Duration { seconds, nanos: 0 }),
        ..CreateTokenRequest::default()
    };
    client
        .create_token(request)
        .await
        .map_err(|error| format!("failed to create token {name}: {error}"))
}

async fn remaining_ttl(node: &ServerNode, token: &Secret) -> Outcome<i64> {
    let info = node
        .client_with_token(token)
        .lookup_self()
        .await
        .map_err(|error| error.to_string())?;
    Ok(info.ttl.map_or(0, |ttl| ttl.seconds))
}

pub async fn renew(
    stage: &mut Stage,
    cluster: &mut ServerCluster,
    tree: &TokenTree,
) -> Outcome<()> {
    stage.step("Renew a token");
    let build = tree.get("build")?;
    let active = cluster.wait_active().await?;
    let before = remaining_ttl(cluster.node(active)?, build).await?;
    let longer = Duration::from_secs(3600);
    let renewed = cluster
        .node(active)?
        .client_with_token(build)
        .renew_self(Some(longer))
        .await;
    renewed.map_err(|error| format!("failed to renew the token: {error}"))?;
    detail(format!(
        "\"build\" has {before} s left, and is renewed for an hour through server {}",
        active + 1
    ));
    for (index, node) in cluster.nodes.iter().enumerate() {
        let ttl_seconds = remaining_ttl(node, build).await?;
        if !(3500..=3600).contains(&ttl_seconds) {
            return Err(format!(
                "server {} reports a TTL of {ttl_seconds} s after the renewal",
                index + 1
            ));
        }
        detail(format!(
            "server {} reports a TTL of {ttl_seconds} s",
            index + 1
        ));
    }
    Ok(())
}

pub async fn expire(stage: &mut Stage, cluster: &ServerCluster) -> Outcome<()> {
    stage.step("Let a token and a lease expire");
    let client = cluster.client()?;
    let requested_at = Instant::now();
    let auth = create_token(&client, "short", SHORT_SECONDS).await?;
    let created_at = Instant::now();
    let token = Secret::new(auth.client_token);
    for node in &cluster.nodes {
        node.ensure_accepts(&token).await?;
    }
    detail(format!(
        "created a token with a TTL of {SHORT_SECONDS} s; every server accepts it"
    ));
    let ttl = Duration::from_secs(SHORT_SECONDS.unsigned_abs());
    for (index, node) in cluster.nodes.iter().enumerate() {
        wait_until(
            "the expired token is rejected",
            WAIT_TIMEOUT,
            async || match node.ensure_accepts(&token).await {
                Ok(()) => Err("it is still accepted".to_owned()),
                Err(_) => Ok(()),
            },
        )
        .await?;
        if requested_at.elapsed() < ttl {
            return Err(format!("server {} expired a token early", index + 1));
        }
        node.ensure_rejects(&token).await?;
    }
    let late = created_at.elapsed().saturating_sub(ttl);
    detail(format!(
        "all three servers reject it within {} ms of its expiry, and none before",
        late.as_millis()
    ));
    expire_lease(cluster).await
}

/// Shows that a leased secret is readable until it expires, and not afterwards.
async fn expire_lease(cluster: &ServerCluster) -> Outcome<()> {
    let client = cluster.client()?;
    let requested_at = Instant::now();
    let granted = client
        .grant_lease(GrantLeaseRequest {
            path: "db/prod/reader".to_owned(),
            payload: b"a password of the demo".to_vec(),
            ttl: Some(prost_types::Duration {
                seconds: SHORT_SECONDS,
                nanos: 0,
            }),
            ..Default::default()
        })
        .await
        .map_err(|error| format!("failed to grant a lease: {error}"))?;
    let id = granted.lease_id;
    for node in &cluster.nodes {
        let lease = node
            .client_with_token(&cluster.root())
            .lookup_lease(&id)
            .await;
        let lease = lease.map_err(|error| format!("failed to look up the lease: {error}"))?;
        if lease.payload.as_deref() != Some(b"a password of the demo".as_slice()) {
            return Err("a server returned the wrong payload".to_owned());
        }
    }
    detail(format!(
        "leased a secret for {SHORT_SECONDS} s under db/prod/reader; every server returns it"
    ));
    for node in &cluster.nodes {
        let client = node.client_with_token(&cluster.root());
        wait_until(
            "the expired lease is gone",
            WAIT_TIMEOUT,
            async || match client.lookup_lease(&id).await {
                Ok(_) => Err("it is still returned".to_owned()),
                Err(error) if error.code() == Code::NotFound => Ok(()),
                Err(error) => Err(error.to_string()),
            },
        )
        .await?;
        if requested_at.elapsed() < Duration::from_secs(SHORT_SECONDS.unsigned_abs()) {
            return Err("a lease expired early".to_owned());
        }
    }
    detail("all three servers stop returning it when it expires, and none before");
    Ok(())
}

pub async fn revoke(stage: &mut Stage, cluster: &ServerCluster, tree: &TokenTree) -> Outcome<()> {
    stage.step("Revoke a token and its children");
    let started = Instant::now();
    let client = cluster.client()?;
    client
        .revoke_token(tree.get("build")?)
        .await
        .map_err(|error| format!("failed to revoke the token: {error}"))?;
    detail(format!(
        "revoked \"build\" in {} ms",
        started.elapsed().as_millis()
    ));
    check_tree(cluster, tree).await?;
    detail("every server rejects \"build\" and its child \"job\",");
    detail("and still accepts its parent \"team\" and its sibling \"deploy\"");
    Ok(())
}

/// Checks that every server rejects the revoked branch and accepts the rest of the tree.
pub async fn check_tree(cluster: &ServerCluster, tree: &TokenTree) -> Outcome<()> {
    for node in &cluster.nodes {
        for name in ["build", "job"] {
            node.ensure_rejects(tree.get(name)?)
                .await
                .map_err(|reason| format!("\"{name}\": {reason}"))?;
        }
        for name in ["team", "deploy"] {
            node.ensure_accepts(tree.get(name)?)
                .await
                .map_err(|reason| format!("\"{name}\": {reason}"))?;
        }
    }
    Ok(())
}
