//! An idle stream does not poll, but still closes when its authorization ends.

use std::time::{SystemTime, UNIX_EPOCH};

use tenure_client::proto::{CreateTokenRequest, KeepAliveResponse, TokenType, WatchRequest};
use tenure_client::{Client, Secret};
use tenure_tests::server_cluster::{WAIT_TIMEOUT, wait_until};
use tokio::time::timeout;
use tonic::Streaming;
use tonic::transport::Channel;

use super::{open_watch, wait_for_close};
use crate::load::exhaustion::open_idle_stream;
use crate::support::raw_grpc;
use crate::{TestResult, create_token, run, seconds, single_node, token_request};

/// The lifetime of the tokens and policy rules that expire, in seconds.
const SHORT_TTL: u64 = 2;

/// The deadlines here are far shorter than the interval at which a stream checks its token without
/// a reason.
#[test]
#[ignore = "system: real time"]
fn idle_streams_close_when_their_authorization_ends() {
    run(async |scenario| {
        let cluster = single_node(scenario).await?;
        let (root, channel) = (cluster.client()?, raw_grpc::channel(&cluster, 0)?);
        // A slow machine may miss the short lifetimes, or the deadline for confirming that a token
        // is invalid, so each check is repeated until it passes.
        let revocation = async || check_revocations(&root, &channel).await;
        let batch = async || check_batch_token_expiry(&root, &channel).await;
        let rule = async || check_rule_expiry(&root).await;
        tokio::try_join!(
            wait_until("a parent token is revoked", WAIT_TIMEOUT, revocation),
            wait_until("a batch token expires", WAIT_TIMEOUT, batch),
            wait_until("a policy rule expires", WAIT_TIMEOUT, rule),
        )?;
        let mut stream = open_idle_stream(&channel, cluster.root().expose()).await?;
        root.seal().await?;
        expect_end(&mut stream, "SEALED").await
    });
}

async fn expect_end(stream: &mut Streaming<KeepAliveResponse>, reason: &str) -> TestResult {
    let ended = timeout(WAIT_TIMEOUT, stream.message()).await;
    let ended = ended.map_err(|_| format!("the stream is still open, expected {reason}"))?;
    let status = ended.err().ok_or("the stream ended without an error")?;
    ensure!(raw_grpc::details(&status)?.0 == reason, "{status}");
    Ok(())
}

/// Opens both streams with a token, and a watch that names it. Checks that all three notice its end
/// after `end_token`.
async fn check_streams_end(
    (root, channel): (&Client, &Channel),
    token: &Secret,
    end_token: impl AsyncFnOnce() -> TestResult,
) -> TestResult {
    let client = root.with_token(token.clone())?;
    let mut watch = open_watch(client.watch(WatchRequest::default())).await?;
    let mut keep_alive = open_idle_stream(channel, token.expose()).await?;
    let mut naming = root
        .watch(WatchRequest { tokens: vec![token.expose().to_owned()], ..WatchRequest::default() });
    let first = naming.next().await?;
    ensure!(first.tokens.is_empty(), "{first:?}");
    end_token().await?;
    let error = wait_for_close(&mut watch, WAIT_TIMEOUT).await?;
    ensure!(error.reason() == Some("INVALID_TOKEN"), "{error}");
    expect_end(&mut keep_alive, "INVALID_TOKEN").await?;
    wait_until("the named token is reported", WAIT_TIMEOUT, async || {
        let message = naming.next().await?;
        let reasons: Vec<_> = message.tokens.iter().map(|one| &one.reason).collect();
        ensure!(reasons == ["INVALID_TOKEN"], "{reasons:?}");
        Ok(())
    })
    .await?;
    Ok(())
}

async fn check_revocations(root: &Client, channel: &Channel) -> TestResult {
    let (parent, _) = create_token(root, token_request("parent")).await?;
    let as_parent = root.with_token(parent.clone())?;
    let (child, _) = create_token(&as_parent, token_request("child")).await?;
    let revoke = async || Ok(root.revoke_token(&parent).await.map(drop)?);
    check_streams_end((root, channel), &child, revoke).await
}

/// A batch token is not stored, so no write accompanies its expiry.
async fn check_batch_token_expiry(root: &Client, channel: &Channel) -> TestResult {
    let request = CreateTokenRequest {
        r#type: TokenType::Batch.into(),
        ttl: seconds(SHORT_TTL as i64),
        ..token_request("batch")
    };
    let (token, _) = create_token(root, request).await?;
    check_streams_end((root, channel), &token, async || Ok(())).await
}

async fn check_rule_expiry(root: &Client) -> TestResult {
    let now = SystemTime::now().duration_since(UNIX_EPOCH)?;
    let policy = format!(
        "path \"sys/leases/watch-self\" {{\n capabilities = [\"read\"]\n expiration = \"{}\"\n}}",
        now.as_secs() + SHORT_TTL + 1
    );
    root.write_policy("expiring", &policy).await?;
    let request = CreateTokenRequest {
        policies: vec!["expiring".to_owned()],
        no_default_policy: true,
        ..token_request("rule")
    };
    let (token, _) = create_token(root, request).await?;
    let client = root.with_token(token)?;
    let mut watch = open_watch(client.watch(WatchRequest::default())).await?;
    let error = wait_for_close(&mut watch, WAIT_TIMEOUT).await?;
    ensure!(error.reason() == Some("PERMISSION_DENIED"), "{error}");
    Ok(())
}
