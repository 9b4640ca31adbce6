//! Requests that meet writes which are sequenced but not committed. The tests hold commits back by
//! hanging the followers' disks, which leaves heartbeats and reads working.

use std::time::Duration;

use futures_util::{StreamExt, future::try_join_all, stream::FuturesUnordered};
use serde_json::json;
use tenure_tests::Scenario;
use tenure_tests::server_cluster::{ServerCluster, ServerOptions, WAIT_TIMEOUT, wait_until};
use tokio::{task::JoinHandle, time::timeout};

use crate::http_client::{Http, HttpResponse};
use crate::operations::monitoring::{metric, wait_for_metric, wait_for_problem};
use crate::{TestResult, other_nodes_of, run, start};

const PROPOSED_OPERATIONS: &str = "tenure_raft_proposed_operations_total";

struct Setup {
    cluster: ServerCluster,
    leader: usize,
    root: Http,
}

impl Setup {
    async fn start(scenario: &Scenario) -> TestResult<Self> {
        Self::with_listener(scenario, "").await
    }

    async fn with_listener(scenario: &Scenario, settings: &str) -> TestResult<Self> {
        let options = ServerOptions {
            slow_hardware: true,
            listener: settings.to_owned(),
            ..ServerOptions::new(3)?.with_stable_leader()
        };
        let mut cluster = start(scenario, options).await?;
        let leader = cluster.wait_active().await?;
        let mut root = Http::connect(&cluster, leader, cluster.root().expose()).await?;
        let mounted = root.request("POST", "sys/mounts/kv", r#"{"type":"kv"}"#);
        mounted.await?.must_be(204)?;
        Ok(Self { cluster, leader, root })
    }

    async fn create_token(&mut self, settings: &str) -> TestResult<String> {
        let created = self.root.request("POST", "auth/token/create", settings);
        created.await?.text("/auth/client_token")
    }

    fn hold_commits(&self, is_held: bool) -> TestResult {
        let delay = Duration::from_secs(if is_held { 3_600 } else { 0 });
        for follower in other_nodes_of(self.leader) {
            self.cluster.hardware(follower)?.set_sync_delay(delay);
        }
        Ok(())
    }

    /// Sends a request to a node in the background.
    async fn send(
        &self,
        (node, token): (usize, &str),
        (method, path): (&'static str, &'static str),
        body: String,
    ) -> TestResult<JoinHandle<TestResult<HttpResponse>>> {
        let mut http = Http::connect(&self.cluster, node, token).await?;
        Ok(tokio::spawn(async move { http.request(method, path, &body).await }))
    }

    /// Sends a request that writes, and waits until the leader has proposed it.
    async fn propose(
        &self,
        caller: (usize, &str),
        request: (&'static str, &'static str),
    ) -> TestResult<JoinHandle<TestResult<HttpResponse>>> {
        let leader = self.cluster.node(self.leader)?;
        let before = metric(leader, PROPOSED_OPERATIONS).await?;
        let response = self.send(caller, request, String::new()).await?;
        wait_until("the proposal", WAIT_TIMEOUT, async || {
            let proposed = metric(leader, PROPOSED_OPERATIONS).await?;
            ensure!(proposed > before, "{proposed:?}");
            Ok(())
        })
        .await?;
        Ok(response)
    }
}

fn ensure_applied(response: &HttpResponse, outcome: &str) -> TestResult {
    let header = format!("x-tenure-applied: {outcome}");
    ensure!(response.head.contains(&header), "{response:?}");
    Ok(())
}

#[test]
#[ignore = "system: real time"]
fn a_token_is_not_called_expired_while_its_renewal_may_commit() {
    run(async |scenario| {
        let mut setup = Setup::start(scenario).await?;
        let token = setup.create_token(r#"{"ttl":"5s"}"#).await?;
        let mut holder = Http::connect(&setup.cluster, setup.leader, &token).await?;
        setup.hold_commits(true)?;
        let leader = setup.cluster.node(setup.leader)?;
        let before = metric(leader, PROPOSED_OPERATIONS).await?;
        let (renew, increment) = (("POST", "auth/token/renew-self"), json!({"increment": "1h"}));
        let renewal = setup.send((setup.leader, &token), renew, increment.to_string());
        let renewal = renewal.await?;

        let after_expiry = wait_until("the expiry time", WAIT_TIMEOUT, async || {
            let response = holder.request("GET", "auth/token/lookup-self", "").await?;
            ensure!(response.status != 200, "still valid");
            TestResult::Ok(response)
        });
        ensure_applied(&after_expiry.await?.must_be(503)?, "no")?;
        let proposed = metric(leader, PROPOSED_OPERATIONS).await?;
        ensure!(proposed > before, "no renewal was proposed");

        // The renewal is the last commit, so only that can wake this request.
        let lookup = ("GET", "auth/token/lookup-self");
        let mut waiting = setup.send((setup.leader, &token), lookup, String::new()).await?;
        let early = timeout(Duration::from_millis(200), &mut waiting).await;
        ensure!(early.is_err(), "the lookup did not wait: {early:?}");
        setup.hold_commits(false)?;
        renewal.await??.must_be(200)?;
        waiting.await??.must_be(200).map(drop)
    });
}

#[test]
#[ignore = "system: real time"]
fn a_backlog_rejects_writes_and_leaves_room_for_revocations_and_renewals() {
    run(async |scenario| {
        let mut setup = Setup::start(scenario).await?;
        let revoked = setup.create_token(r#"{"ttl":"1h"}"#).await?;
        let renewed = setup.create_token(r#"{"ttl":"1h"}"#).await?;
        let (leader, root) = (setup.leader, setup.cluster.root());
        setup.hold_commits(true)?;
        let secret = json!({"value": "x".repeat(900_000)}).to_string();
        let mut writes = Vec::new();
        for _ in 0..8 {
            let write = setup.send((leader, root.expose()), ("POST", "kv/large"), secret.clone());
            writes.push(write.await?);
        }
        wait_for_problem(setup.cluster.node(leader)?, "write_backlog", "faster").await?;
        let revoke = ("POST", "auth/token/revoke-self");
        let revocation = setup.send((leader, &revoked), revoke, String::new()).await?;
        let renew = ("POST", "auth/token/renew-self");
        let renewal = setup.send((leader, &renewed), renew, String::new()).await?;
        // This write was sent after those two, so they have waited at least as long.
        let excess = setup.root.request("POST", "kv/excess", r#"{"a":"b"}"#);
        ensure_applied(&excess.await?.must_be(503)?, "no")?;

        setup.hold_commits(false)?;
        revocation.await??.must_be(204)?;
        renewal.await??.must_be(200)?;
        let mut accepted = 0;
        for response in try_join_all(writes).await? {
            accepted += usize::from(response?.status == 204);
        }
        ensure!((1..8).contains(&accepted), "{accepted} writes");
        let read = setup.root.request("GET", "kv/excess", "");
        read.await?.must_be(404)?;
        let problem = r#"tenure_problem{kind="write_backlog"}"#;
        wait_for_metric(setup.cluster.node(leader)?, problem, Some(0)).await
    });
}

/// Of 16 request slots, one is reserved for operators, and ordinary writes may hold twelve.
#[test]
#[ignore = "system: real time"]
fn waiting_writes_leave_request_slots_for_revocations_renewals_and_reads() {
    run(async |scenario| {
        let mut setup = Setup::with_listener(scenario, "  max_inflight_requests = 16\n").await?;
        let rules =
            json!({"policy": r#"path "*" { capabilities = ["create", "read", "update"] }"#});
        let rules = rules.to_string();
        setup.root.request("PUT", "sys/policies/acl/app", &rules).await?.must_be(204)?;
        let app = setup.create_token(r#"{"policies":["app"],"ttl":"1h"}"#).await?;
        let revoked = setup.create_token(r#"{"policies":["app"]}"#).await?;
        let standby = setup.cluster.standby().await?;
        for (node, token, withdrawal, body) in [
            (setup.leader, &revoked, ("POST", "auth/token/revoke-self"), ""),
            // Only its plan shows that this write is urgent.
            (standby, &app, ("PUT", "sys/policies/acl/other"), &rules),
        ] {
            setup.cluster.wait_converged().await?;
            setup.hold_commits(true)?;
            let mut writes = FuturesUnordered::new();
            for _ in 0..14 {
                let secret = r#"{"a":"b"}"#.to_owned();
                writes.push(setup.send((node, &app), ("POST", "kv/crowd"), secret).await?);
            }
            for _ in 0..2 {
                let rejected = timeout(WAIT_TIMEOUT, writes.next()).await?.ok_or("no response")?;
                ensure_applied(&rejected??.must_be(503)?, "no")?;
            }
            let renew = ("POST", "auth/token/renew-self");
            let renewal = setup.send((node, &app), renew, String::new()).await?;
            let withdrawal = setup.send((node, token), withdrawal, body.to_owned()).await?;
            let mut reader = Http::connect(&setup.cluster, node, &app).await?;
            reader.request("GET", "kv/missing", "").await?.must_be(404)?;

            setup.hold_commits(false)?;
            renewal.await??.must_be(200)?;
            withdrawal.await??.must_be(204)?;
            for response in try_join_all(writes).await? {
                response?.must_be(204)?;
            }
            let shed = r#"tenure_requests_shed_total{reason="writes"}"#;
            wait_for_metric(setup.cluster.node(node)?, shed, Some(2)).await?;
        }
        Ok(())
    });
}

#[test]
#[ignore = "system: real time"]
fn errors_after_a_spent_use_do_not_claim_that_nothing_was_applied() {
    run(async |scenario| {
        let mut setup = Setup::start(scenario).await?;
        let settings = r#"{"policies":["default"],"num_uses":2}"#;
        let token = setup.create_token(settings).await?;
        let standby = setup.cluster.standby().await?;
        let mut holder = Http::connect(&setup.cluster, standby, &token).await?;
        let denied = holder.request("GET", "kv/secret", "").await?;
        ensure_applied(&denied.must_be(403)?, "maybe")?;

        // The standby forwards a read, and loses the response.
        setup.cluster.wait_converged().await?;
        setup.hold_commits(true)?;
        let lookup = setup.propose((standby, &token), ("GET", "auth/token/lookup-self"));
        let lookup = lookup.await?;
        setup.cluster.node_mut(setup.leader)?.kill();
        ensure_applied(&lookup.await??.must_be(503)?, "maybe")
    });
}

#[test]
#[ignore = "system: real time"]
fn a_list_that_commits_does_not_conflict_with_writes_in_its_directory() {
    run(async |scenario| {
        let mut setup = Setup::start(scenario).await?;
        let (leader, root) = (setup.leader, setup.cluster.root());
        let written = setup.root.request("POST", "kv/jobs/one", r#"{"a":"b"}"#);
        written.await?.must_be(204)?;
        let limited = setup.create_token(r#"{"num_uses":10}"#).await?;
        setup.hold_commits(true)?;
        let deletion = setup.propose((leader, root.expose()), ("DELETE", "kv/jobs/one"));
        let deletion = deletion.await?;
        // A list that conflicted with the deletion could be proposed only after it.
        let list = setup.propose((leader, &limited), ("LIST", "kv/jobs")).await?;

        setup.hold_commits(false)?;
        deletion.await??.must_be(204)?;
        let first = list.await??.text("/data/keys/0")?;
        ensure!(first == "one", "{first}");
        Ok(())
    });
}
