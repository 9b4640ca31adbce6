//! Barrier key rotation, rekeying and root token generation in a running cluster.

use std::time::Duration;

use base64::{Engine, engine::general_purpose::STANDARD_NO_PAD};
use tenure_client::proto::{RekeyTarget, StartRekeyRequest};
use tenure_client::{Client, Code, Error, Secret};
use tenure_tests::server_cluster::{Keys, ServerCluster, ServerOptions, Traffic, wait_until};

use crate::cluster::fence::operator;
use crate::http_client::Http;
use crate::{
    ALL_NODES, TestResult, create_token, other_nodes_of, run, start, three_nodes, token_request,
};

/// The timeout for operations on a cluster under load.
const SLOW_TIMEOUT: Duration = Duration::from_secs(40);

fn ensure_code<T>(label: &str, result: Result<T, Error>, expected: Code) -> TestResult {
    let code = result.err().map(|error| error.code());
    ensure!(code == Some(expected), "{label}: {code:?}");
    Ok(())
}

fn rekey_request(shares: u32, threshold: u32, require_verification: bool) -> StartRekeyRequest {
    StartRekeyRequest { shares, threshold, require_verification, ..StartRekeyRequest::default() }
}

/// Rekeys the cluster and returns the new keys.
pub async fn rekey(client: &Client, keys: &Keys, shares: u32, threshold: u32) -> TestResult<Keys> {
    let root = RekeyTarget::Root;
    let started = client.start_rekey(rekey_request(shares, threshold, false)).await;
    let nonce = started?.nonce;
    for share in keys.quorum() {
        let result = client.update_rekey(root, &nonce, share).await?;
        if result.complete {
            ensure!(!result.in_doubt, "the outcome of the rekey is unknown");
            return Ok(Keys {
                shares: result.shares,
                threshold: threshold as usize,
                root: keys.root.clone(),
            });
        }
    }
    Err(failure!("a quorum of shares did not complete the rekey"))
}

async fn key_term(client: &Client) -> TestResult<u32> {
    Ok(client.key_status().await?.term)
}

/// The barrier key is rotated under load. One standby is paused through two rotations and a rekey,
/// and another is down for a rotation. Both then serve everything written since. The restarted one
/// unseals only with the new shares.
///
/// Fails if a standby keeps its old keys when it applies a key change.
#[test]
#[ignore = "system: elections"]
fn standbys_follow_rotations_and_rekeys() {
    run(async |scenario| {
        let mut cluster = three_nodes(scenario).await?;
        let traffic = Traffic::start(&cluster, &ALL_NODES, 4)?;
        traffic.wait_acked(50).await?;
        let active = cluster.wait_active().await?;
        let [paused, killed] = other_nodes_of(active);
        let client = cluster.client_for_nodes(&[active, killed])?;
        let (before, _) = create_token(&client, token_request("before")).await?;
        client.rotate().await?;
        traffic.wait_acked(50).await?;
        for index in ALL_NODES {
            cluster.node(index)?.ensure_accepts(&before).await?;
        }
        ensure!(key_term(&client).await? == 2, "not term 2");

        cluster.node_mut(paused)?.process()?.pause();
        client.rotate().await?;
        client.rotate().await?;
        let old = cluster.keys()?.clone();
        let new = rekey(&client, &old, 4, 2).await?;
        cluster.keys = Some(new.clone());
        let (after_rekey, _) = create_token(&client, token_request("since")).await?;
        cluster.node_mut(paused)?.process()?.resume();
        cluster.node(paused)?.ensure_accepts(&after_rekey).await?;
        cluster.node(paused)?.ensure_accepts(&before).await?;
        scenario.log("the paused node followed the key changes");

        cluster.node_mut(killed)?.kill();
        let client = cluster.client_for_nodes(&[active, paused])?;
        client.rotate().await?;
        let (last, _) = create_token(&client, token_request("last")).await?;
        cluster.restart(killed).await?;
        check_old_shares_are_rejected(&cluster, killed, &old).await?;
        cluster.node(killed)?.unseal(new.quorum()).await?;
        for index in ALL_NODES {
            for token in [&before, &after_rekey, &last] {
                cluster.node(index)?.ensure_accepts(token).await?;
            }
            let status = cluster.node(index)?.status().await?;
            ensure!((status.shares, status.threshold) == (4, 2), "{status:?}");
        }
        ensure!(key_term(&cluster.client()?).await? == 5, "not term 5");
        let ledger = traffic.finish().await?;
        Ok(ledger.verify(&cluster, &ALL_NODES).await?)
    });
}

/// Checks that a quorum of old shares does not unseal the node.
async fn check_old_shares_are_rejected(
    cluster: &ServerCluster,
    index: usize,
    old: &Keys,
) -> TestResult {
    let error = submit_invalid_shares(cluster, index, old.quorum()).await?;
    ensure!(error == Some(Code::InvalidArgument), "{error:?}");
    Ok(())
}

/// Submits shares that must not unseal the node. Returns the last error code, if any.
async fn submit_invalid_shares(
    cluster: &ServerCluster,
    index: usize,
    shares: &[Vec<u8>],
) -> TestResult<Option<Code>> {
    let client = cluster.node(index)?.client();
    let mut last = None;
    for share in shares {
        match client.unseal(share).await {
            Ok(status) => ensure!(status.sealed, "old shares unsealed a node"),
            Err(error) => last = Some(error.code()),
        }
    }
    client.reset_unseal().await?;
    Ok(last)
}

/// After a rekey, all nodes are killed at once. Only the new shares unseal them, and a new node
/// joins with the new shares.
#[test]
#[ignore = "system: elections"]
fn only_new_shares_unseal_after_a_restart() {
    run(async |scenario| {
        let mut cluster = three_nodes(scenario).await?;
        let client = cluster.client()?;
        let (token, _) = create_token(&client, token_request("kept")).await?;
        let old = cluster.keys()?.clone();
        let new = rekey(&client, &old, 5, 3).await?;
        client.rotate().await?;
        cluster.keys = Some(new.clone());
        for node in &mut cluster.nodes {
            node.kill();
        }
        for index in ALL_NODES {
            cluster.restart(index).await?;
        }
        for index in ALL_NODES {
            check_old_shares_are_rejected(&cluster, index, &old).await?;
            let mixed = [&old.shares[..1], &new.shares[1..3]].concat();
            // Without a Raft quorum, a node cannot tell an outdated share from one issued by a
            // rekey that it has not applied yet. It therefore keeps the unrecognized share, apart
            // from the verified ones, and may return no error.
            submit_invalid_shares(&cluster, index, &mixed).await?;
        }
        cluster.unseal_all().await?;
        cluster.wait_converged().await?;
        for node in &cluster.nodes {
            node.ensure_accepts(&token).await?;
        }
        scenario.log("the new shares unsealed every node");
        let fourth = cluster.add_node().await?;
        cluster.unseal(fourth).await?;
        cluster.node(fourth)?.ensure_accepts(&token).await?;
        Ok(())
    });
}

/// A single node is killed right after acknowledging a rekey, possibly before it has applied the
/// end of its log. Only the new shares unseal it. The call that completed the rekey can be repeated
/// with the same share, but not with the nonce alone.
#[test]
#[ignore = "system: elections"]
fn rekey_survives_an_immediate_crash() {
    run(async |scenario| {
        let mut cluster = start(scenario, ServerOptions::new(1)?).await?;
        for round in 0..3 {
            let client = cluster.client()?;
            let old = cluster.keys()?.clone();
            let target = RekeyTarget::Root;
            let started = client.start_rekey(rekey_request(5, 3, false)).await?;
            let mut last_update = None;
            for share in old.quorum() {
                last_update = client.update_rekey(target, &started.nonce, share).await.ok();
            }
            let last_update = last_update
                .filter(|response| response.complete)
                .ok_or("the rekey did not complete")?;
            if round == 0 {
                let [first, .., last] = old.quorum() else {
                    bail!("no quorum");
                };
                let again = client.update_rekey(target, &started.nonce, last).await?;
                ensure!(
                    again.shares == last_update.shares,
                    "the repeated call returned different shares"
                );
                let other = client.update_rekey(target, &started.nonce, first).await;
                ensure_code("another share", other, Code::FailedPrecondition)?;
            }
            cluster.keys = Some(Keys { shares: last_update.shares, ..old.clone() });
            cluster.node_mut(0)?.kill();
            cluster.restart(0).await?;
            check_old_shares_are_rejected(&cluster, 0, &old).await?;
            cluster.unseal(0).await?;
            cluster.wait_active().await?;
        }
        Ok(())
    });
}

#[test]
#[ignore = "system: elections"]
fn a_survivor_that_lost_a_rekey_asks_for_the_previous_shares() {
    run(async |scenario| {
        let mut cluster = start(scenario, ServerOptions::new(3)?).await?;
        let (leader, survivor) = (cluster.wait_active().await?, cluster.standby().await?);
        cluster.node_mut(survivor)?.kill();
        let new = rekey(&cluster.root_at(leader)?, cluster.keys()?, 5, 3).await?;

        cluster.nodes.iter_mut().for_each(|node| node.kill());
        operator(&cluster, survivor, "raft recover -yes DATA", "")?;

        for stage in ["the first start", "a restart"] {
            cluster.restart(survivor).await?;
            let client = cluster.node(survivor)?.client();
            let mut error = String::new();
            for share in new.quorum() {
                error = client.unseal(share).await.err().map_or(error, |e| e.to_string());
            }

            ensure!(error.contains("the shares from before the rekey"), "{stage}: {error}");
            ensure!(!error.contains("other nodes"), "{stage}: {error}");

            cluster.unseal(survivor).await?;
            cluster.wait_active().await?;
            cluster.node_mut(survivor)?.kill();
        }

        Ok(())
    });
}

/// All nodes are killed after a rekey that one of them missed, and are started one at a time.
#[test]
#[ignore = "system: elections"]
fn nodes_without_a_quorum_remember_a_rekey_or_report_that_they_may_not() {
    run(async |scenario| {
        let mut cluster = start(scenario, ServerOptions::new(3)?).await?;
        let (leader, absent) = (cluster.wait_active().await?, cluster.standby().await?);
        let old = cluster.keys()?.clone();
        cluster.node_mut(absent)?.kill();
        let new = rekey(&cluster.root_at(leader)?, &old, 5, 3).await?;
        // Nodes that outlive the leader could elect another one and commit.
        for index in other_nodes_of(leader).into_iter().chain([leader]) {
            cluster.node_mut(index)?.kill();
        }

        cluster.restart(absent).await?;
        let client = cluster.node(absent)?.client();
        let mut last_error = String::new();
        for share in new.quorum() {
            last_error = client.unseal(share).await.err().map_or(last_error, |e| e.to_string());
        }
        ensure!(last_error.contains("may have missed a rekey"), "{last_error}");
        cluster.node_mut(absent)?.kill();

        cluster.restart(leader).await?;
        check_old_shares_are_rejected(&cluster, leader, &old).await?;
        let (client, mut is_sealed) = (cluster.node(leader)?.client(), true);
        for share in new.quorum() {
            is_sealed = client.unseal(share).await?.sealed;
        }
        ensure!(!is_sealed, "the new shares did not unseal the node");
        Ok(())
    });
}

/// With verification required, the old shares stay in effect until the new ones are verified. Wrong
/// shares do not count, and verification can be restarted.
#[test]
#[ignore = "system: elections"]
fn new_shares_take_effect_once_verified() {
    run(async |scenario| {
        let mut cluster = start(scenario, ServerOptions::new(1)?).await?;
        let client = cluster.client()?;
        let target = RekeyTarget::Root;
        let old = cluster.keys()?.clone();
        for (shares, threshold) in [(0, 0), (5, 1), (3, 4), (256, 3), (1, 0), (u32::MAX, 2)] {
            let started = client.start_rekey(rekey_request(shares, threshold, true)).await;
            ensure_code("an impossible split", started, Code::InvalidArgument)?;
        }
        let started = client.start_rekey(rekey_request(3, 2, true)).await?;
        let again = client.start_rekey(rekey_request(3, 2, true)).await;
        ensure_code("a second concurrent rekey", again, Code::FailedPrecondition)?;
        let wrong = client.update_rekey(target, "00", &old.shares[0]).await;
        ensure_code("another nonce", wrong, Code::InvalidArgument)?;
        let mut bad = old.shares[0].clone();
        bad[3] ^= 1;
        let submitted = client.update_rekey(target, &started.nonce, &old.shares[1]);
        ensure!(!submitted.await?.complete, "one share completed the rekey");
        let wrong = client.update_rekey(target, &started.nonce, &bad).await;
        ensure_code("a wrong share", wrong, Code::InvalidArgument)?;
        let status = client.rekey_status(target).await?;
        ensure!(status.started && status.progress == 1, "{status:?}");
        let mut new = None;
        for share in old.quorum() {
            let submitted = client.update_rekey(target, &started.nonce, share).await;
            new = Some(submitted?);
        }
        let new = new.filter(|response| response.complete).ok_or("not complete")?;
        ensure!(new.shares.len() == 3, "not three shares");

        let verification = client.rekey_verification(target).await?;
        let verify =
            async |nonce: &str, share: &[u8]| client.verify_rekey(target, nonce, share).await;
        verify(&verification.nonce, &new.shares[0]).await?;
        let reset = client.reset_rekey_verification(target, "").await?;
        ensure!(reset.progress == 0 && reset.nonce != verification.nonce, "{reset:?}");
        let stale = verify(&verification.nonce, &new.shares[1]).await;
        ensure_code("the previous nonce", stale, Code::InvalidArgument)?;
        let wrong = verify(&reset.nonce, &old.shares[0]).await;
        ensure_code("an old share for verification", wrong, Code::InvalidArgument)?;
        let one = verify(&reset.nonce, &new.shares[1]).await?;
        ensure!(!one.complete, "one share completed verification");

        // The new shares are not in effect yet.
        cluster.node_mut(0)?.kill();
        cluster.restart(0).await?;
        cluster.unseal(0).await?;
        let client = cluster.client()?;
        let lost_attempt = client.verify_rekey(target, &reset.nonce, &new.shares[0]).await;
        ensure_code("the attempt from before the restart", lost_attempt, Code::FailedPrecondition)?;

        let started = client.start_rekey(rekey_request(3, 2, true)).await?;
        let mut new = None;
        for share in old.quorum() {
            new = client.update_rekey(target, &started.nonce, share).await.ok();
        }
        let new = new.ok_or("not complete")?;
        let verification = new.status.ok_or("no status")?.verification_nonce;
        for share in &new.shares[1..] {
            client.verify_rekey(target, &verification, share).await?;
        }
        cluster.node_mut(0)?.kill();
        cluster.restart(0).await?;
        check_old_shares_are_rejected(&cluster, 0, &old).await?;
        let verified = Keys { shares: new.shares, threshold: 2, root: old.root };
        Ok(cluster.node(0)?.unseal(verified.quorum()).await?)
    });
}

/// Decodes a root token with its one-time password.
fn decode_root_token(encoded: &str, otp: &str) -> TestResult<Secret> {
    let bytes = STANDARD_NO_PAD.decode(encoded)?;
    let token = bytes.iter().zip(otp.bytes()).map(|(a, b)| a ^ b).collect();
    Ok(Secret::new(String::from_utf8(token)?))
}

/// A quorum generates a root token through a standby. An attempt is lost when the active node is
/// killed, and a new one works on the next active node.
#[test]
#[ignore = "system: elections"]
fn root_token_is_generated_through_a_standby() {
    run(async |scenario| {
        let mut cluster = three_nodes(scenario).await?;
        let standby = cluster.standby().await?;
        let keys = cluster.keys()?.clone();
        let client = cluster.root_at(standby)?;
        let short = client.start_generate_root("short").await;
        ensure_code("a short one-time password", short, Code::InvalidArgument)?;
        let started = client.start_generate_root("").await?;
        let status = started.status.ok_or("no status")?;
        let again = client.start_generate_root("").await;
        ensure_code("a second concurrent attempt", again, Code::FailedPrecondition)?;
        let actual = client.generate_root_status().await?;
        ensure!(actual.nonce == status.nonce && actual.required == 3, "{actual:?}");
        client.update_generate_root(&status.nonce, &keys.shares[0]).await?;

        let active = cluster.wait_active().await?;
        cluster.node_mut(active)?.kill();
        let next = cluster.wait_active_except(&[active]).await?;
        let client =
            cluster.client_for_nodes(&[other_nodes_of(active)[0], other_nodes_of(active)[1]])?;
        let lost_attempt = client.update_generate_root(&status.nonce, &keys.shares[1]).await;
        ensure_code("the killed node's attempt", lost_attempt, Code::FailedPrecondition)?;
        scenario.log("the attempt was lost with its node");

        let standby = other_nodes_of(active).into_iter().find(|index| *index != next);
        let client = cluster.root_at(standby.ok_or("no standby")?)?;
        let started = wait_until("an attempt begins", SLOW_TIMEOUT, async || {
            client.start_generate_root("").await
        });
        let started = started.await?;
        let nonce = started.status.ok_or("no status")?.nonce;
        let mut last_update = None;
        for share in keys.quorum() {
            last_update = Some(client.update_generate_root(&nonce, share).await?);
        }
        let last_update = last_update.filter(|response| response.complete).ok_or("not complete")?;
        let token = decode_root_token(&last_update.encoded_token, &started.otp)?;
        for index in other_nodes_of(active) {
            cluster.node(index)?.ensure_accepts(&token).await?;
        }
        let root = cluster.node(next)?.client_with_token(&token);
        let token_info = root.lookup_self().await?;
        ensure!(
            token_info.path == "auth/token/root"
                && token_info.expire_time.is_none()
                && token_info.policies == ["root"],
            "{token_info:?}"
        );
        root.revoke_self().await?;
        for index in other_nodes_of(active) {
            cluster.node(index)?.ensure_rejects(&token).await?;
        }
        Ok(())
    });
}

/// Checks that, while a rekey awaits verification, unauthenticated clients see neither the rekey
/// nonce nor the verification nonce, and cannot restart the verification or cancel the rekey. An
/// authorized token can cancel without a nonce.
async fn check_verification_is_protected(
    anonymous: &Client,
    root: &Client,
    keys: &Keys,
    nonce: &str,
) -> TestResult {
    let target = RekeyTarget::Root;
    for share in keys.quorum() {
        anonymous.update_rekey(target, nonce, share).await?;
    }
    let status = anonymous.rekey_status(target).await?;
    let verification = anonymous.rekey_verification(target).await?;
    ensure!(
        status.started && verification.started && verification.shares == 1,
        "{status:?} {verification:?}"
    );
    let actual = [status.nonce, status.verification_nonce, verification.nonce];
    ensure!(actual.iter().all(String::is_empty), "{actual:?}");
    ensure_code(
        "restarting another client's verification",
        anonymous.reset_rekey_verification(target, "").await,
        Code::InvalidArgument,
    )?;
    ensure_code(
        "cancelling another client's rekey",
        anonymous.cancel_rekey(target, "").await,
        Code::InvalidArgument,
    )?;
    Ok(root.cancel_rekey(target, "").await?)
}

/// The barrier key is rotated once per interval of cluster time, and all nodes follow.
#[test]
#[ignore = "system: elections"]
fn barrier_key_rotates_automatically() {
    run(async |scenario| {
        let options =
            ServerOptions { adjustable_clocks: true, ..ServerOptions::new(3)?.with_elections() };
        let mut cluster = start(scenario, options).await?;
        let client = cluster.client()?;
        let root = cluster.root();
        let mut http = Http::connect(&cluster, 0, root.expose()).await?;
        let path = "sys/rotate/config";
        let response = http.request("GET", path, "").await?.must_be(200)?.json();
        let expected = serde_json::json!(
            {"enabled": true, "interval": 0, "max_operations": 3_865_470_566_u64}
        );
        ensure!(response["data"] == expected, "{response}");
        for bad in [
            r#"{"interval":"23h"}"#,
            r#"{"interval":"-24h"}"#,
            r#"{"max_operations":999999}"#,
            r#"{"max_operations":3865470567}"#,
            r#"{"max_operations":-1}"#,
            r#"{"enabled":"perhaps"}"#,
        ] {
            http.request("POST", path, bad).await?.must_be(400)?;
        }
        http.request("POST", path, r#"{"interval":"24h"}"#).await?.must_be(204)?;
        let response = http.request("GET", path, "").await?.must_be(200)?.json();
        ensure!(response["data"]["interval"] == "24h0m0s", "{response}");
        for expected in [2, 3] {
            let hours = 25 * (i64::from(expected) - 1);
            cluster.simulate_outage(hours * 3_600_000).await?;
            wait_until("the key is rotated", SLOW_TIMEOUT, async || {
                let term = key_term(&client).await?;
                ensure!(term == expected, "term {term}");
                Ok(())
            })
            .await?;
            for index in ALL_NODES {
                cluster.node(index)?.ensure_accepts(&root).await?;
            }
            // The next active node continues the schedule.
            client.step_down().await?;
            cluster.wait_active().await?;
        }
        ensure!(key_term(&client).await? == 3, "not term 3");
        Ok(())
    });
}

/// Rekey and generate-root need a token unless the listener allows unauthenticated access. In that
/// case, cancelling requires an authorized token or the nonce, which other clients cannot see.
#[test]
#[ignore = "system: elections"]
fn unauthenticated_endpoints_follow_the_listener_setting() {
    run(async |scenario| {
        let default_cluster = start(scenario, ServerOptions::new(1)?).await?;
        let anonymous = default_cluster.node(0)?.client();
        ensure_code(
            "rekey",
            anonymous.start_rekey(rekey_request(1, 1, false)).await,
            Code::Unauthenticated,
        )?;
        ensure_code("root", anonymous.start_generate_root("").await, Code::Unauthenticated)?;
        ensure_code("rotate", anonymous.rotate().await, Code::Unauthenticated)?;
        let (unprivileged, _) =
            create_token(&default_cluster.client()?, token_request("weak")).await?;
        let unprivileged = default_cluster.node(0)?.client_with_token(&unprivileged);
        ensure_code(
            "rekey",
            unprivileged.start_rekey(rekey_request(1, 1, false)).await,
            Code::PermissionDenied,
        )?;
        ensure_code("root", unprivileged.start_generate_root("").await, Code::PermissionDenied)?;
        ensure_code("rotate", unprivileged.rotate().await, Code::PermissionDenied)?;
        let mut http = Http::connect(&default_cluster, 0, "").await?;
        for path in ["sys/rekey/init", "sys/generate-root/attempt", "sys/rotate"] {
            http.request("PUT", path, "{}").await?.must_be(403)?;
        }
        drop(default_cluster);

        let mut options = ServerOptions::new(1)?;
        options.listener = "  disable_unauthed_rekey_endpoints = false\n  \
             disable_unauthed_generate_root_endpoints = false\n"
            .to_owned();
        let dir = scenario.dir().join("open");
        std::fs::create_dir_all(&dir)?;
        let permissive_cluster = ServerCluster::start(&dir, &scenario.logs(), options).await?;
        let anonymous = permissive_cluster.node(0)?.client();
        let keys = permissive_cluster.keys()?.clone();
        ensure_code("rotate", anonymous.rotate().await, Code::Unauthenticated)?;
        let started = anonymous.start_generate_root("").await?;
        let nonce = started.status.ok_or("no status")?.nonce;
        // Other unauthenticated clients look the same as the initiator, so they must not learn
        // the nonce.
        for nonce in ["00", ""] {
            let wrong = anonymous.cancel_generate_root(nonce).await;
            ensure_code("cancel with another nonce", wrong, Code::InvalidArgument)?;
        }
        let status = anonymous.generate_root_status().await?;
        ensure!(status.started && status.nonce.is_empty(), "{status:?}");
        let root = permissive_cluster.client()?;
        let status = root.generate_root_status().await?;
        ensure!(status.nonce == nonce, "{status:?}");
        let mut last_update = None;
        for share in keys.quorum() {
            last_update = Some(anonymous.update_generate_root(&nonce, share).await?);
        }
        let encoded = last_update.ok_or("no share was submitted")?.encoded_token;
        permissive_cluster
            .node(0)?
            .ensure_accepts(&decode_root_token(&encoded, &started.otp)?)
            .await?;

        // An invalid token is treated as no token.
        let invalid = permissive_cluster.node(0)?.client_with_token(&Secret::new("hvs.none"));
        let started = invalid.start_rekey(rekey_request(1, 1, true)).await?;
        check_verification_is_protected(&anonymous, &root, &keys, &started.nonce).await?;
        let started = invalid.start_rekey(rekey_request(1, 1, false)).await?;
        anonymous.cancel_rekey(RekeyTarget::Root, &started.nonce).await?;
        let status = anonymous.rekey_status(RekeyTarget::Root).await?;
        ensure!(!status.started, "{status:?}");
        let recovery = StartRekeyRequest {
            target: RekeyTarget::Recovery.into(),
            ..rekey_request(1, 1, false)
        };
        ensure_code("recovery", anonymous.start_rekey(recovery).await, Code::FailedPrecondition)?;
        let mut http = Http::connect(&permissive_cluster, 0, "").await?;
        for (path, body, status) in [
            ("sys/rekey/init", r#"{"secret_shares":1,"secret_threshold":1,"pgp_keys":["x"]}"#, 400),
            ("sys/rekey/init", r#"{"secret_shares":1,"secret_threshold":1,"backup":true}"#, 400),
            ("sys/rekey/init", r#"{"secret_shares":2,"secret_threshold":3}"#, 400),
            ("sys/rekey-recovery-key/init", r#"{"secret_shares":1,"secret_threshold":1}"#, 400),
            ("sys/rekey/update", r#"{"nonce":"x","key":"zz"}"#, 400),
            ("sys/generate-root/attempt", r#"{"otp":"short"}"#, 400),
            ("sys/generate-root/attempt", r#"{"pgp_key":"x"}"#, 400),
            ("sys/generate-root/update", r#"{"nonce":"x","key":"00"}"#, 400),
        ] {
            http.request("PUT", path, body).await?.must_be(status)?;
        }
        Ok(())
    });
}
