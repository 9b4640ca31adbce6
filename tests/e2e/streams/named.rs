//! Streams that act for other tokens named in their requests, as the agent does for its services.

use std::time::Duration;

use tenure_client::proto::{
    CreateTokenRequest, GrantLeaseRequest, KeepAliveRequest, LeaseEvent, LeaseRenewal,
    TokenRenewal, TokenType, WatchRequest, WatchResponse,
};
use tenure_client::{Client, Secret, Watch};
use tenure_tests::server_cluster::WAIT_TIMEOUT;
use tenure_tests::{is_slow_run, time_bound, time_limit};
use tokio::time::{Instant, timeout};

use super::{grant_lease, open_watch, summaries};
use crate::operations::audit;
use crate::security::secrecy::{Canaries, ensure_not_leaked};
use crate::{TestResult, create_token, run, stable_cluster, start, token_request};

/// A revocation is reported within this time.
const REPORT_TIMEOUT: Duration = Duration::from_secs(1);

/// Allows granting leases. The `default` policy allows everything else that the tests need.
const GRANTER_POLICY: &str = r#"path "sys/leases/grant/*" { capabilities = ["update"] }"#;

fn granter_request() -> CreateTokenRequest {
    CreateTokenRequest { policies: vec!["granter".into()], ..token_request("named") }
}

fn watch_request_for(tokens: &[&Secret]) -> WatchRequest {
    WatchRequest {
        tokens: tokens.iter().map(|token| token.expose().to_owned()).collect(),
        ..WatchRequest::default()
    }
}

/// Reads until a message matches `predicate`, and returns all events and token reports up to it.
async fn read_until(
    watch: &mut Watch,
    label: &str,
    predicate: impl Fn(&WatchResponse) -> bool,
) -> TestResult<(Vec<LeaseEvent>, Vec<(u32, String)>)> {
    let (mut events, mut tokens) = (Vec::new(), Vec::new());
    let reading = async {
        loop {
            let message = watch.next().await?;
            let found = predicate(&message);
            events.extend(message.events);
            let named = message.tokens.into_iter();
            tokens.extend(named.map(|token| (token.position, token.reason)));
            if found {
                return TestResult::Ok(());
            }
        }
    };
    let limit = time_bound(REPORT_TIMEOUT);
    let read = timeout(limit, reading).await;
    read.map_err(|_| format!("{label}: not reported within {limit:?}"))??;
    Ok((events, tokens))
}

/// Matches a message that reports the token at `position` as invalid.
fn reports_invalid(position: u32) -> impl Fn(&WatchResponse) -> bool {
    move |message| {
        let mut tokens = message.tokens.iter();
        tokens.any(|token| token.position == position && token.reason == "INVALID_TOKEN")
    }
}

/// Leases and tokens revoked through another node are reported within a second, tokens by their
/// position in the watch request. The watch stays open and sends no more events for a revoked
/// token. An already invalid token is reported in the first message.
#[test]
#[ignore = "system: real time"]
fn revocations_of_named_tokens_are_reported() {
    run(async |scenario| {
        let cluster = stable_cluster(scenario).await?;
        let root = cluster.client()?;
        root.write_policy("granter", GRANTER_POLICY).await?;
        for index in 0..3 {
            let client_at = |token: &Secret, node: usize| -> TestResult<Client> {
                Ok(cluster.node((index + node) % 3)?.client_with_token(token))
            };
            let (stream_token, _) = create_token(&root, granter_request()).await?;
            let (revoked, _) = create_token(&root, granter_request()).await?;
            let (one, _) = create_token(&root, granter_request()).await?;
            let (two, _) = create_token(&root, granter_request()).await?;
            let without_watch_permission =
                CreateTokenRequest { no_default_policy: true, ..granter_request() };
            let (without_watch_permission, _) =
                create_token(&root, without_watch_permission).await?;
            let (child, _) = create_token(
                &root,
                CreateTokenRequest { policies: vec!["service".into()], ..token_request("parent") },
            )
            .await?;
            let (parent, child) = (
                child.clone(),
                create_token(&client_at(&child, 1)?, token_request("child")).await?.0,
            );
            root.revoke_token(&revoked).await?;
            let prefix = format!("named/{index}");
            let mut leases = Vec::new();
            for (owner, name) in
                [(&one, "one"), (&two, "two"), (&two, "other"), (&stream_token, "no")]
            {
                leases.push(
                    grant_lease(&client_at(owner, 0)?, &format!("{prefix}/{name}"), 3600).await?,
                );
            }

            let watched_tokens = [&revoked, &one, &two, &without_watch_permission, &child];
            let mut watch = client_at(&stream_token, 0)?.watch(watch_request_for(&watched_tokens));
            let (_, first) = read_until(&mut watch, "the first message", |_| true).await?;
            let expected = [(0, "INVALID_TOKEN".to_owned()), (3, "PERMISSION_DENIED".to_owned())];
            ensure!(first == expected, "{first:?}");

            // The leases of the token that opened the stream are not reported.
            root.revoke_lease(&leases[3]).await?;
            cluster.root_at((index + 1) % 3)?.revoke_lease(&leases[1]).await?;
            let (events, _) =
                read_until(&mut watch, "a lease", |message| !message.events.is_empty()).await?;
            ensure!(
                summaries(&events) == [format!("revoked {}", leases[1])],
                "{:?}",
                summaries(&events)
            );
            let revoker = cluster.root_at((index + 2) % 3)?;
            revoker.revoke_token(&one).await?;
            let (events, _) = read_until(&mut watch, "a token", reports_invalid(1)).await?;
            ensure!(events.is_empty(), "{:?}", summaries(&events));
            revoker.revoke_token(&without_watch_permission).await?;
            read_until(&mut watch, "a token that may not watch", reports_invalid(3)).await?;
            revoker.revoke_token(&parent).await?;
            read_until(&mut watch, "a child", reports_invalid(4)).await?;

            // The watch continues for the remaining token.
            let last = grant_lease(&client_at(&two, 1)?, &format!("{prefix}/last"), 3600).await?;
            let is_last = |message: &WatchResponse| {
                summaries(&message.events).contains(&format!("granted {last}"))
            };
            let (events, tokens) = read_until(&mut watch, "a grant", is_last).await?;
            ensure!(events.len() == 1 && tokens.is_empty(), "{:?} {tokens:?}", summaries(&events));
            revoker.revoke_prefix(&prefix).await?;
            let deadline = Instant::now() + WAIT_TIMEOUT;
            let mut revocations = Vec::new();
            while revocations.len() < 2 && Instant::now() < deadline {
                revocations.extend(watch.next().await?.events);
            }
            let mut revocations = summaries(&revocations);
            revocations.sort();
            let mut expected = [format!("revoked {last}"), format!("revoked {}", leases[2])];
            expected.sort();
            ensure!(revocations == expected, "{revocations:?}");
        }
        Ok(())
    });
}

fn acting_for(token: &Secret, leases: &[&String]) -> TokenRenewal {
    let renewal = |id: &&String| LeaseRenewal { lease_id: (*id).clone(), increment: None };
    TokenRenewal {
        token: token.expose().to_owned(),
        renewals: leases.iter().map(renewal).collect(),
        ..TokenRenewal::default()
    }
}

/// Each token in a message is authorized separately and consumes its own uses. An error for one
/// does not affect the others or the stream. Requests with too many tokens are rejected.
///
/// Fails if the leases are renewed as the stream's own token.
#[test]
fn keep_alive_acts_for_named_tokens() {
    run(async |scenario| {
        let cluster = stable_cluster(scenario).await?;
        let root = cluster.client()?;
        root.write_policy("granter", GRANTER_POLICY).await?;
        for index in 0..3 {
            let node = cluster.node(index)?;
            let (stream_token, _) = create_token(&root, granter_request()).await?;
            let (revoked, _) = create_token(&root, granter_request()).await?;
            root.revoke_token(&revoked).await?;
            let (good, _) = create_token(&root, granter_request()).await?;
            let lease = grant_lease(&node.client_with_token(&good), "acts/good", 3600).await?;
            let limited = CreateTokenRequest { num_uses: Some(4), ..granter_request() };
            let (limited, _) = create_token(&root, limited).await?;
            let non_renewable = GrantLeaseRequest {
                path: "acts/fixed".into(),
                renewable: Some(false),
                ..GrantLeaseRequest::default()
            };
            let non_renewable = node.client_with_token(&limited).grant_lease(non_renewable).await?;
            let batch = CreateTokenRequest { r#type: TokenType::Batch.into(), ..granter_request() };
            let (batch, _) = create_token(&root, batch).await?;
            let batch_lease =
                grant_lease(&node.client_with_token(&batch), "acts/batch", 600).await?;
            let malformed = Secret::new("no token\n");
            let message = KeepAliveRequest {
                renewals: Vec::new(),
                tokens: vec![
                    acting_for(&revoked, &[&lease]),
                    acting_for(&good, &[&lease]),
                    acting_for(&limited, &[&non_renewable.lease_id, &lease]),
                    acting_for(&batch, &[&batch_lease]),
                    acting_for(&malformed, &[]),
                    acting_for(&good, &[]),
                ],
            };
            let mut stream = node.client_with_token(&stream_token).keep_alive();
            let response = stream.exchange(&message, time_limit(WAIT_TIMEOUT)).await?;
            let reasons = |response: &tenure_client::proto::KeepAliveResponse| {
                let reasons = response.tokens.iter().map(|token| {
                    let leases = token.results.iter().map(|lease| lease.reason.as_str());
                    format!("{}:{}", token.reason, leases.collect::<Vec<_>>().join(","))
                });
                reasons.collect::<Vec<_>>()
            };
            let expected = [
                "INVALID_TOKEN:INVALID_TOKEN",
                ":",
                ":LEASE_NOT_RENEWABLE,LEASE_NOT_FOUND",
                "BATCH_TOKEN:",
                "INVALID_TOKEN:",
                ":",
            ];
            ensure!(reasons(&response) == expected, "{:?}", reasons(&response));
            let ttl = response.tokens[1].lease_duration.map(|ttl| ttl.seconds);
            ensure!(ttl.is_some_and(|ttl| ttl > 3500), "{ttl:?}");
            // The grant consumed one use and the previous message two, which leaves one for this
            // message.
            let again = KeepAliveRequest {
                renewals: Vec::new(),
                tokens: vec![acting_for(&limited, &[]), acting_for(&limited, &[])],
            };
            let response = stream.exchange(&again, time_limit(WAIT_TIMEOUT)).await?;
            let mut sorted_reasons = reasons(&response);
            sorted_reasons.sort();
            ensure!(sorted_reasons == ["INVALID_TOKEN:", "LAST_USE:"], "{sorted_reasons:?}");

            let many = KeepAliveRequest {
                renewals: Vec::new(),
                tokens: vec![acting_for(&good, &[]); 257],
            };
            let rejection = stream.exchange(&many, time_limit(WAIT_TIMEOUT)).await.err();
            let reason = rejection.as_ref().and_then(|error| error.reason());
            ensure!(reason == Some("INVALID_ARGUMENT"), "{rejection:?}");
            let many =
                node.client_with_token(&stream_token).watch(watch_request_for(&vec![&good; 1_001]));
            let rejection = open_watch(many).await.err();
            ensure!(
                rejection.is_some_and(|error| error.message.contains("at most 1000")),
                "a watch of 1,001 tokens was not rejected"
            );
        }
        Ok(())
    });
}

/// Tokens named in streams appear in no log, audit record or data file, even at trace level.
#[test]
fn no_named_token_is_written_anywhere() {
    run(async |scenario| {
        let options = tenure_tests::server_cluster::ServerOptions {
            log_level: "trace".to_owned(),
            ..audit::options_with_file_device(3)?
        };
        let mut cluster = start(scenario, options).await?;
        let root = cluster.client()?;
        let (stream_token, _) = create_token(&root, token_request("opener")).await?;
        let (named, _) = create_token(&root, token_request("named")).await?;
        let unknown = Secret::new("hvs.QZJXKunknownVWPTGH");
        for index in 0..3 {
            let client = cluster.node(index)?.client_with_token(&stream_token);
            let lease =
                grant_lease(&cluster.node(index)?.client_with_token(&named), "named/a", 600)
                    .await?;
            open_watch(client.watch(watch_request_for(&[&named, &unknown]))).await?;
            let message = KeepAliveRequest {
                renewals: Vec::new(),
                tokens: vec![acting_for(&named, &[&lease]), acting_for(&unknown, &[])],
            };
            let result = client.keep_alive().exchange(&message, time_limit(WAIT_TIMEOUT)).await?;
            ensure!(result.tokens[0].reason.is_empty(), "{result:?}");
        }
        let canary = |token: &Secret| ("a token", token.expose().as_bytes().to_vec());
        let canaries = [canary(&named), canary(&unknown), canary(&stream_token)];
        let (mut renewed, searched) = (0, Canaries::new(&canaries));
        for index in 0..3 {
            let log = audit::audit_log_path(&cluster, index)?;
            searched.scan(&log)?;
            let is_named_renewal = |record: &&serde_json::Value| {
                record["type"] == "response"
                    && record["auth"]["display_name"] == "token-named"
                    && record["request"]["path"] == "auth/token/renew-self"
            };
            renewed += audit::read_records(&log)?.iter().filter(is_named_renewal).count();
        }
        // Each renewal is audited as a call by the named token.
        ensure!(renewed == 3, "{renewed} records of renewals");
        ensure_not_leaked(&mut cluster, scenario, &canaries)
    });
}

/// Returns a node's CPU time in hundredths of a second.
fn cpu_time(
    cluster: &mut tenure_tests::server_cluster::ServerCluster,
    index: usize,
) -> TestResult<u64> {
    let time = cluster.node_mut(index)?.process()?.cpu_time()?;
    Ok(time.as_millis() as u64 / 10)
}

/// Ten idle watches of 1,000 tokens each use little CPU. Fails if every token is rechecked four
/// times per second.
#[test]
#[ignore = "system: heavy load"]
fn a_watch_of_a_thousand_tokens_is_cheap() {
    const WATCHES: u64 = 10;
    run(async |scenario| {
        let mut cluster = stable_cluster(scenario).await?;
        let standby = cluster.standby().await?;
        let root = cluster.client()?;
        let tokens = std::sync::Arc::new(std::sync::Mutex::new(Vec::new()));
        tenure_tests::server_cluster::in_parallel((0..1_000).collect(), 32, |_| {
            let (root, tokens) = (root.clone(), std::sync::Arc::clone(&tokens));
            async move {
                let (token, _) = create_token(&root, token_request("many")).await?;
                tokens.lock().unwrap().push(token);
                TestResult::Ok(())
            }
        })
        .await?;
        let tokens = tokens.lock().unwrap().clone();
        let (stream_token, _) = create_token(&root, token_request("opener")).await?;
        let stream_token = cluster.node(standby)?.client_with_token(&stream_token);
        let period = Duration::from_secs(if is_slow_run() { 10 } else { 1 });
        let mut cpu_used = Vec::new();
        let mut watches = tokio::task::JoinSet::new();
        for round in 0..2 {
            let before = cpu_time(&mut cluster, standby)?;
            tokio::time::sleep(period).await;
            cpu_used.push(cpu_time(&mut cluster, standby)? - before);
            for _ in 0..WATCHES * (1 - round) {
                let mut watch = open_watch(
                    stream_token.watch(watch_request_for(&tokens.iter().collect::<Vec<_>>())),
                )
                .await?;
                watches.spawn(async move { while watch.next().await.is_ok() {} });
            }
        }
        let extra_cpu = cpu_used[1].saturating_sub(cpu_used[0]);
        scenario.log(format!(
            "{cpu_used:?}: {WATCHES} watches take {extra_cpu}0 ms of CPU in {period:?}"
        ));
        ensure!(
            watches.len() == WATCHES as usize && watches.try_join_next().is_none(),
            "a watch was closed"
        );
        ensure!(extra_cpu < 30 * WATCHES || !is_slow_run(), "{cpu_used:?}");
        Ok(())
    });
}
