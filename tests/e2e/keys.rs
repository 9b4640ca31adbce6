//! Barrier key rotation, rekeying and root token generation in a running cluster.

use std::time::Duration;

use base64::{Engine, engine::general_purpose::STANDARD_NO_PAD};
use tenure_client::proto::{RekeyTarget, StartRekeyRequest};
use tenure_client::{Client, Code, Error, Secret};
use tenure_tests::server_cluster::{Keys, Outcome, ServerCluster, ServerOptions, Traffic, until};

use crate::http_client::Http;
use crate::{ALL, ensure, make, others, run, start, text, three, wish};

/// The timeout for operations on a cluster under load.
const LATE: Duration = Duration::from_secs(40);

fn refused<T>(what: &str, answer: Result<T, Error>, wanted: Code) -> Outcome<()> {
    let code = answer.err().map(|error| error.code());
    ensure(code == Some(wanted), || format!("{what}: {code:?}"))
}

fn plan(shares: u32, threshold: u32, require_verification: bool) -> StartRekeyRequest {
    StartRekeyRequest {
        shares,
        threshold,
        require_verification,
        ..StartRekeyRequest::default()
    }
}

/// Rekeys the cluster and returns the new keys.
pub async fn rekey(client: &Client, keys: &Keys, shares: u32, threshold: u32) -> Outcome<Keys> {
    let root = RekeyTarget::Root;
    let begun = client.start_rekey(plan(shares, threshold, false)).await;
    let nonce = begun.map_err(text)?.nonce;
    for share in keys.quorum() {
        let answer = client.update_rekey(root, &nonce, share).await;
        let answer = answer.map_err(text)?;
        if answer.complete {
            ensure(!answer.in_doubt, || "in doubt".into())?;
            return Ok(Keys {
                shares: answer.shares,
                threshold: threshold as usize,
                root: keys.root.clone(),
            });
        }
    }
    Err("a quorum of shares did not complete the rekey".into())
}

async fn term(client: &Client) -> Outcome<u32> {
    Ok(client.key_status().await.map_err(text)?.term)
}

/// The barrier key is rotated under load. One standby is paused through two rotations and a rekey,
/// and another is down for a rotation. Both then serve everything written since. The restarted one
/// unseals only with the new shares.
///
/// Fails if a standby keeps its old keys when it applies a key change.
#[test]
fn standbys_follow_rotations_and_rekeys() {
    run(
        "keys::standbys_follow_rotations_and_rekeys",
        async |scenario| {
            let mut cluster = three(scenario).await?;
            let traffic = Traffic::start(&cluster, &ALL, 4)?;
            traffic.wait_acked(50).await?;
            let active = cluster.wait_active().await?;
            let [paused, killed] = others(active);
            let client = cluster.client_of(&[active, killed])?;
            let (before, _) = make(&client, wish("before")).await?;
            client.rotate().await.map_err(text)?;
            traffic.wait_acked(50).await?;
            for index in ALL {
                cluster.node(index)?.accepts(&before).await?;
            }
            ensure(term(&client).await? == 2, || "not term 2".into())?;

            cluster.node_mut(paused)?.process()?.pause();
            client.rotate().await.map_err(text)?;
            client.rotate().await.map_err(text)?;
            let old = cluster.keys()?.clone();
            let new = rekey(&client, &old, 4, 2).await?;
            cluster.keys = Some(new.clone());
            let (since, _) = make(&client, wish("since")).await?;
            cluster.node_mut(paused)?.process()?.resume();
            cluster.node(paused)?.accepts(&since).await?;
            cluster.node(paused)?.accepts(&before).await?;
            scenario.say("the paused node followed the key changes");

            cluster.node_mut(killed)?.kill();
            let client = cluster.client_of(&[active, paused])?;
            client.rotate().await.map_err(text)?;
            let (last, _) = make(&client, wish("last")).await?;
            cluster.restart(killed).await?;
            old_shares_are_refused(&cluster, killed, &old).await?;
            cluster.node(killed)?.unseal(new.quorum()).await?;
            for index in ALL {
                for token in [&before, &since, &last] {
                    cluster.node(index)?.accepts(token).await?;
                }
                let status = cluster.node(index)?.status().await.map_err(text)?;
                ensure((status.shares, status.threshold) == (4, 2), || {
                    format!("{status:?}")
                })?;
            }
            ensure(term(&cluster.client()?).await? == 5, || "not term 5".into())?;
            let notes = traffic.finish().await?;
            notes.verify(&cluster, &ALL).await
        },
    );
}

/// Checks that a quorum of old shares does not unseal the node.
async fn old_shares_are_refused(cluster: &ServerCluster, index: usize, old: &Keys) -> Outcome<()> {
    let refusal = open_nothing(cluster, index, old.quorum()).await?;
    ensure(refusal == Some(Code::InvalidArgument), || {
        format!("{refusal:?}")
    })
}

/// Submits shares that must not unseal the node. Returns the last error code, if any.
async fn open_nothing(
    cluster: &ServerCluster,
    index: usize,
    shares: &[Vec<u8>],
) -> Outcome<Option<Code>> {
    let client = cluster.node(index)?.client();
    let mut last = None;
    for share in shares {
        match client.unseal(share).await {
            Ok(status) => ensure(status.sealed, || "old shares unsealed a node".into())?,
            Err(error) => last = Some(error.code()),
        }
    }
    client.reset_unseal().await.map_err(text)?;
    Ok(last)
}

/// After a rekey, all nodes are killed at once. Only the new shares unseal them, and a new node
/// joins with the new shares.
#[test]
fn new_shares_open_what_was_killed() {
    run("keys::only_new_shares_unseal_after_a_restart", async |scenario| {
        let mut cluster = three(scenario).await?;
        let client = cluster.client()?;
        let (token, _) = make(&client, wish("kept")).await?;
        let old = cluster.keys()?.clone();
        let new = rekey(&client, &old, 5, 3).await?;
        client.rotate().await.map_err(text)?;
        cluster.keys = Some(new.clone());
        for node in &mut cluster.nodes {
            node.kill();
        }
        for index in ALL {
            cluster.restart(index).await?;
        }
        for index in ALL {
            old_shares_are_refused(&cluster, index, &old).await?;
            let mixed = [&old.shares[..1], &new.shares[1..3]].concat();
            // Without a Raft quorum, a node cannot tell an old share from one that is newer than
            // its state. It stores such a share separately from the known valid ones.
            open_nothing(&cluster, index, &mixed).await?;
        }
        cluster.unseal_all().await?;
        cluster.wait_complete().await?;
        for node in &cluster.nodes {
            node.accepts(&token).await?;
        }
        scenario.say("the new shares unsealed every node");
        let fourth = cluster.add_node().await?;
        cluster.unseal(fourth).await?;
        cluster.node(fourth)?.accepts(&token).await
    });
}

/// A single node is killed right after acknowledging a rekey, possibly before it has applied the
/// end of its log. Only the new shares unseal it. The call that completed the rekey can be repeated
/// with the same share, but not with the nonce alone.
#[test]
fn a_lone_node_forgets_no_rekey() {
    run("keys::rekey_survives_an_immediate_crash", async |scenario| {
        let mut cluster = start(scenario, ServerOptions::new(1)?).await?;
        for round in 0..3 {
            let client = cluster.client()?;
            let old = cluster.keys()?.clone();
            let target = RekeyTarget::Root;
            let begun = client.start_rekey(plan(5, 3, false)).await.map_err(text)?;
            let mut made = None;
            for share in old.quorum() {
                made = client.update_rekey(target, &begun.nonce, share).await.ok();
            }
            let made = made.filter(|answer| answer.complete).ok_or("the rekey did not complete")?;
            if round == 0 {
                let [first, .., last] = old.quorum() else {
                    return Err("no quorum".into());
                };
                let again = client.update_rekey(target, &begun.nonce, last).await;
                let again = again.map_err(text)?;
                ensure(again.shares == made.shares, || "other shares".into())?;
                let other = client.update_rekey(target, &begun.nonce, first).await;
                refused("another share", other, Code::FailedPrecondition)?;
            }
            cluster.keys = Some(Keys {
                shares: made.shares,
                ..old.clone()
            });
            cluster.node_mut(0)?.kill();
            cluster.restart(0).await?;
            old_shares_are_refused(&cluster, 0, &old).await?;
            cluster.unseal(0).await?;
            cluster.wait_active().await?;
        }
        Ok(())
    });
}

/// With verification required, the old shares stay in effect until the new ones are verified. Wrong
/// shares do not count, and verification can be restarted.
#[test]
fn new_shares_count_once_they_are_proven() {
    run(
        "keys::new_shares_take_effect_once_verified",
        async |scenario| {
            let mut cluster = start(scenario, ServerOptions::new(1)?).await?;
            let client = cluster.client()?;
            let target = RekeyTarget::Root;
            let old = cluster.keys()?.clone();
            for (shares, threshold) in [(0, 0), (5, 1), (3, 4), (256, 3), (1, 0), (u32::MAX, 2)] {
                let begun = client.start_rekey(plan(shares, threshold, true)).await;
                refused("an impossible split", begun, Code::InvalidArgument)?;
            }
            let begun = client.start_rekey(plan(3, 2, true)).await.map_err(text)?;
            let again = client.start_rekey(plan(3, 2, true)).await;
            refused("a second one", again, Code::FailedPrecondition)?;
            let wrong = client.update_rekey(target, "00", &old.shares[0]).await;
            refused("another nonce", wrong, Code::InvalidArgument)?;
            let mut bad = old.shares[0].clone();
            bad[3] ^= 1;
            let given = client.update_rekey(target, &begun.nonce, &old.shares[1]);
            ensure(!given.await.map_err(text)?.complete, || "complete".into())?;
            let wrong = client.update_rekey(target, &begun.nonce, &bad).await;
            refused("a wrong share", wrong, Code::InvalidArgument)?;
            let status = client.rekey_status(target).await.map_err(text)?;
            ensure(status.started && status.progress == 1, || {
                format!("{status:?}")
            })?;
            let mut new = None;
            for share in old.quorum() {
                let given = client.update_rekey(target, &begun.nonce, share).await;
                new = Some(given.map_err(text)?);
            }
            let new = new.filter(|answer| answer.complete).ok_or("not complete")?;
            ensure(new.shares.len() == 3, || "not three shares".into())?;

            let proof = client.rekey_verification(target).await.map_err(text)?;
            let prove =
                async |nonce: &str, share: &[u8]| client.verify_rekey(target, nonce, share).await;
            prove(&proof.nonce, &new.shares[0]).await.map_err(text)?;
            let reset = client
                .reset_rekey_verification(target, "")
                .await
                .map_err(text)?;
            ensure(reset.progress == 0 && reset.nonce != proof.nonce, || {
                format!("{reset:?}")
            })?;
            let stale = prove(&proof.nonce, &new.shares[1]).await;
            refused("the previous nonce", stale, Code::InvalidArgument)?;
            let wrong = prove(&reset.nonce, &old.shares[0]).await;
            refused("an old share for verification", wrong, Code::InvalidArgument)?;
            let one = prove(&reset.nonce, &new.shares[1]).await.map_err(text)?;
            ensure(!one.complete, || "one share completed verification".into())?;

            // The new shares are not in effect yet.
            cluster.node_mut(0)?.kill();
            cluster.restart(0).await?;
            cluster.unseal(0).await?;
            let client = cluster.client()?;
            let gone = client
                .verify_rekey(target, &reset.nonce, &new.shares[0])
                .await;
            refused("the attempt from before the restart", gone, Code::FailedPrecondition)?;

            let begun = client.start_rekey(plan(3, 2, true)).await.map_err(text)?;
            let mut new = None;
            for share in old.quorum() {
                new = client.update_rekey(target, &begun.nonce, share).await.ok();
            }
            let new = new.ok_or("not complete")?;
            let proof = new.status.ok_or("no status")?.verification_nonce;
            for share in &new.shares[1..] {
                let given = client.verify_rekey(target, &proof, share).await;
                given.map_err(text)?;
            }
            cluster.node_mut(0)?.kill();
            cluster.restart(0).await?;
            old_shares_are_refused(&cluster, 0, &old).await?;
            let proven = Keys {
                shares: new.shares,
                threshold: 2,
                root: old.root,
            };
            cluster.node(0)?.unseal(proven.quorum()).await
        },
    );
}

/// Decodes a root token with its one-time password.
fn decode(encoded: &str, otp: &str) -> Outcome<Secret> {
    let bytes = STANDARD_NO_PAD.decode(encoded).map_err(text)?;
    let token = bytes.iter().zip(otp.bytes()).map(|(a, b)| a ^ b).collect();
    Ok(Secret::new(String::from_utf8(token).map_err(text)?))
}

/// A quorum generates a root token through a standby. An attempt is lost when the active node is
/// killed, and a new one works on the next active node.
#[test]
fn a_root_token_is_made_through_a_standby() {
    run(
        "keys::root_token_is_generated_through_a_standby",
        async |scenario| {
            let mut cluster = three(scenario).await?;
            let standby = cluster.standby().await?;
            let keys = cluster.keys()?.clone();
            let client = cluster.root_at(standby)?;
            let short = client.start_generate_root("short").await;
            refused("a short password", short, Code::InvalidArgument)?;
            let begun = client.start_generate_root("").await.map_err(text)?;
            let status = begun.status.ok_or("no status")?;
            let again = client.start_generate_root("").await;
            refused("a second one", again, Code::FailedPrecondition)?;
            let shown = client.generate_root_status().await.map_err(text)?;
            ensure(shown.nonce == status.nonce && shown.required == 3, || {
                format!("{shown:?}")
            })?;
            client
                .update_generate_root(&status.nonce, &keys.shares[0])
                .await
                .map_err(text)?;

            let active = cluster.wait_active().await?;
            cluster.node_mut(active)?.kill();
            let next = cluster.wait_active_but(&[active]).await?;
            let client = cluster.client_of(&[others(active)[0], others(active)[1]])?;
            let gone = client
                .update_generate_root(&status.nonce, &keys.shares[1])
                .await;
            refused(
                "the killed node's attempt",
                gone,
                Code::FailedPrecondition,
            )?;
            scenario.say("the attempt was lost with its node");

            let standby = others(active).into_iter().find(|index| *index != next);
            let client = cluster.root_at(standby.ok_or("no standby")?)?;
            let begun = until("an attempt begins", LATE, async || {
                client.start_generate_root("").await
            });
            let begun = begun.await?;
            let nonce = begun.status.ok_or("no status")?.nonce;
            let mut made = None;
            for share in keys.quorum() {
                made = Some(
                    client
                        .update_generate_root(&nonce, share)
                        .await
                        .map_err(text)?,
                );
            }
            let made = made
                .filter(|answer| answer.complete)
                .ok_or("not complete")?;
            let token = decode(&made.encoded_token, &begun.otp)?;
            for index in others(active) {
                cluster.node(index)?.accepts(&token).await?;
            }
            let root = cluster.node(next)?.client_of(&token);
            let own = root.lookup_self().await.map_err(text)?;
            ensure(
                own.path == "auth/token/root"
                    && own.expire_time.is_none()
                    && own.policies == ["root"],
                || format!("{own:?}"),
            )?;
            root.revoke_self().await.map_err(text)?;
            for index in others(active) {
                cluster.node(index)?.refuses(&token).await?;
            }
            Ok(())
        },
    );
}

/// During verification, unauthenticated clients see neither nonce and cannot restart or cancel it.
/// An authorized token can cancel without a nonce.
async fn proofs_are_hidden_too(
    anyone: &Client,
    root: &Client,
    keys: &Keys,
    nonce: &str,
) -> Outcome<()> {
    let target = RekeyTarget::Root;
    for share in keys.quorum() {
        let given = anyone.update_rekey(target, nonce, share).await;
        given.map_err(text)?;
    }
    let status = anyone.rekey_status(target).await.map_err(text)?;
    let proof = anyone.rekey_verification(target).await.map_err(text)?;
    ensure(status.started && proof.started && proof.shares == 1, || {
        format!("{status:?} {proof:?}")
    })?;
    let shown = [status.nonce, status.verification_nonce, proof.nonce];
    ensure(shown.iter().all(String::is_empty), || format!("{shown:?}"))?;
    refused(
        "restarting another client's verification",
        anyone.reset_rekey_verification(target, "").await,
        Code::InvalidArgument,
    )?;
    refused(
        "cancelling another client's rekey",
        anyone.cancel_rekey(target, "").await,
        Code::InvalidArgument,
    )?;
    root.cancel_rekey(target, "").await.map_err(text)
}

/// The barrier key is rotated once per interval of cluster time, and all nodes follow.
#[test]
fn a_barrier_key_is_rotated_when_it_is_old() {
    run(
        "keys::barrier_key_rotates_automatically",
        async |scenario| {
            let options = ServerOptions {
                clocks: true,
                ..ServerOptions::new(3)?
            };
            let mut cluster = start(scenario, options).await?;
            let client = cluster.client()?;
            let root = cluster.root();
            let mut http = Http::to(&cluster, 0, root.expose()).await?;
            let path = "sys/rotate/config";
            let shown = http.ask("GET", path, "").await?.must_be(200)?.json();
            let wanted = serde_json::json!(
                {"enabled": true, "interval": 0, "max_operations": 3_865_470_566_u64}
            );
            ensure(shown["data"] == wanted, || shown.to_string())?;
            for bad in [
                r#"{"interval":"23h"}"#,
                r#"{"interval":"-24h"}"#,
                r#"{"max_operations":999999}"#,
                r#"{"max_operations":3865470567}"#,
                r#"{"max_operations":-1}"#,
                r#"{"enabled":"perhaps"}"#,
            ] {
                http.ask("POST", path, bad).await?.must_be(400)?;
            }
            http.ask("POST", path, r#"{"interval":"24h"}"#)
                .await?
                .must_be(204)?;
            let shown = http.ask("GET", path, "").await?.must_be(200)?.json();
            ensure(shown["data"]["interval"] == "24h0m0s", || shown.to_string())?;
            for wanted in [2, 3] {
                let hours = 25 * (i64::from(wanted) - 1);
                cluster.sleep_until(hours * 3_600_000).await?;
                until("the key is rotated", LATE, async || {
                    let term = term(&client).await?;
                    ensure(term == wanted, || format!("term {term}"))
                })
                .await?;
                for index in ALL {
                    cluster.node(index)?.accepts(&root).await?;
                }
                // The next active node continues the schedule.
                client.step_down().await.map_err(text)?;
                cluster.wait_active().await?;
            }
            ensure(term(&client).await? == 3, || "not term 3".into())
        },
    );
}

/// Rekey and generate-root need a token unless the listener allows unauthenticated access. In that
/// case, cancelling requires an authorized token or the nonce, which other clients cannot see.
#[test]
fn open_calls_are_open_where_the_listener_says_so() {
    run(
        "keys::unauthenticated_endpoints_follow_the_listener_setting",
        async |scenario| {
            let closed = start(scenario, ServerOptions::new(1)?).await?;
            let anyone = closed.node(0)?.client();
            refused(
                "rekey",
                anyone.start_rekey(plan(1, 1, false)).await,
                Code::Unauthenticated,
            )?;
            refused(
                "root",
                anyone.start_generate_root("").await,
                Code::Unauthenticated,
            )?;
            refused("rotate", anyone.rotate().await, Code::Unauthenticated)?;
            let (weak, _) = make(&closed.client()?, wish("weak")).await?;
            let weak = closed.node(0)?.client_of(&weak);
            refused(
                "rekey",
                weak.start_rekey(plan(1, 1, false)).await,
                Code::PermissionDenied,
            )?;
            refused(
                "root",
                weak.start_generate_root("").await,
                Code::PermissionDenied,
            )?;
            refused("rotate", weak.rotate().await, Code::PermissionDenied)?;
            let mut http = Http::to(&closed, 0, "").await?;
            for path in ["sys/rekey/init", "sys/generate-root/attempt", "sys/rotate"] {
                http.ask("PUT", path, "{}").await?.must_be(403)?;
            }
            drop(closed);

            let mut options = ServerOptions::new(1)?;
            options.listener = "  disable_unauthed_rekey_endpoints = false\n  \
             disable_unauthed_generate_root_endpoints = false\n"
                .to_owned();
            let dir = scenario.dir().join("open");
            std::fs::create_dir_all(&dir).map_err(text)?;
            let open = ServerCluster::start(&dir, &scenario.logs(), options).await?;
            let anyone = open.node(0)?.client();
            let keys = open.keys()?.clone();
            refused("rotate", anyone.rotate().await, Code::Unauthenticated)?;
            let begun = anyone.start_generate_root("").await.map_err(text)?;
            let nonce = begun.status.ok_or("no status")?.nonce;
            // Other unauthenticated clients look the same as the initiator, so they must not learn
            // the nonce.
            for nonce in ["00", ""] {
                let wrong = anyone.cancel_generate_root(nonce).await;
                refused("cancel with another nonce", wrong, Code::InvalidArgument)?;
            }
            let status = anyone.generate_root_status().await.map_err(text)?;
            ensure(status.started && status.nonce.is_empty(), || {
                format!("{status:?}")
            })?;
            let root = open.client()?;
            let status = root.generate_root_status().await.map_err(text)?;
            ensure(status.nonce == nonce, || format!("{status:?}"))?;
            let mut made = None;
            for share in keys.quorum() {
                made = Some(
                    anyone
                        .update_generate_root(&nonce, share)
                        .await
                        .map_err(text)?,
                );
            }
            let encoded = made.ok_or("nothing")?.encoded_token;
            open.node(0)?
                .accepts(&decode(&encoded, &begun.otp)?)
                .await?;

            // An invalid token is treated as no token.
            let strange = open.node(0)?.client_of(&Secret::new("hvs.none"));
            let begun = strange.start_rekey(plan(1, 1, true)).await.map_err(text)?;
            proofs_are_hidden_too(&anyone, &root, &keys, &begun.nonce).await?;
            let begun = strange.start_rekey(plan(1, 1, false)).await.map_err(text)?;
            anyone
                .cancel_rekey(RekeyTarget::Root, &begun.nonce)
                .await
                .map_err(text)?;
            let status = anyone.rekey_status(RekeyTarget::Root).await.map_err(text)?;
            ensure(!status.started, || format!("{status:?}"))?;
            let recovery = StartRekeyRequest {
                target: RekeyTarget::Recovery.into(),
                ..plan(1, 1, false)
            };
            refused(
                "recovery",
                anyone.start_rekey(recovery).await,
                Code::FailedPrecondition,
            )?;
            let mut http = Http::to(&open, 0, "").await?;
            for (path, body, status) in [
                (
                    "sys/rekey/init",
                    r#"{"secret_shares":1,"secret_threshold":1,"pgp_keys":["x"]}"#,
                    400,
                ),
                (
                    "sys/rekey/init",
                    r#"{"secret_shares":1,"secret_threshold":1,"backup":true}"#,
                    400,
                ),
                (
                    "sys/rekey/init",
                    r#"{"secret_shares":2,"secret_threshold":3}"#,
                    400,
                ),
                (
                    "sys/rekey-recovery-key/init",
                    r#"{"secret_shares":1,"secret_threshold":1}"#,
                    400,
                ),
                ("sys/rekey/update", r#"{"nonce":"x","key":"zz"}"#, 400),
                ("sys/generate-root/attempt", r#"{"otp":"short"}"#, 400),
                ("sys/generate-root/attempt", r#"{"pgp_key":"x"}"#, 400),
                (
                    "sys/generate-root/update",
                    r#"{"nonce":"x","key":"00"}"#,
                    400,
                ),
            ] {
                http.ask("PUT", path, body).await?.must_be(status)?;
            }
            Ok(())
        },
    );
}
