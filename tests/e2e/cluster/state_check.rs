//! `tenure operator raft verify`, the automatic checks, and bugs in the check itself.

use std::fs;

use tenure_client::Health;
use tenure_client::proto::StateCheck;
use tenure_tests::Scenario;
use tenure_tests::server_cluster::{
    ServerCluster, ServerOptions, Traffic, WAIT_TIMEOUT, wait_until,
};

use crate::http_client::Http;
use crate::operations::monitoring::{wait_for_metric, wait_for_problem, wait_until_resolved};
use crate::{ALL_NODES, TestResult, other_nodes_of, run, single_node, start, three_nodes};

/// Runs the command against a node, and returns its exit code and output.
pub(super) async fn verify(cluster: &ServerCluster, index: usize) -> TestResult<(i32, String)> {
    let node = cluster.node(index)?;
    let ca = node.dir.join("verify-ca.pem");
    fs::write(&ca, cluster.ca.pem())?;

    let mut command = tenure_tests::command(&cluster.options.binary);
    command
        .args(["operator", "raft", "verify"])
        .env("TENURE_ADDR", node.url())
        .env("TENURE_CACERT", ca)
        .env("TENURE_TOKEN", cluster.root().expose());
    let output = tokio::task::spawn_blocking(move || command.output()).await??;

    let text = String::from_utf8([output.stdout, output.stderr].concat())?;
    Ok((output.status.code().ok_or("the command was killed")?, text))
}

pub(super) async fn expect_verdict(
    cluster: &ServerCluster,
    index: usize,
    code: i32,
    part: &str,
) -> TestResult {
    let (found, text) = verify(cluster, index).await?;

    ensure!(found == code, "exit code {found}: {text}");
    ensure!(text.contains(part), "{part:?} is not in {text}");
    Ok(())
}

pub(super) async fn ensure_withdrawn(cluster: &ServerCluster, index: usize) -> TestResult {
    wait_until("a healthy node is active", WAIT_TIMEOUT, async || {
        for (_, node) in cluster.nodes.iter().enumerate().filter(|(other, _)| *other != index) {
            if matches!(node.health("tenure.active").await, Ok(Health::Serving)) {
                return Ok(());
            }
        }
        Err("none is active")
    })
    .await?;

    let node = cluster.node(index)?;
    wait_for_metric(node, "tenure_state_withdrawn", Some(1)).await?;
    node.wait_health("tenure.ready", Health::NotServing).await?;

    for (path, status) in [
        ("auth/token/lookup-self", 503),
        ("sys/storage/raft/snapshot", 503),
        ("sys/storage/raft/configuration", 200),
        ("sys/metrics", 200),
    ] {
        let mut http = Http::connect(cluster, index, cluster.root().expose()).await?;
        http.request("GET", path, "").await?.must_be(status)?;
    }

    Ok(())
}

/// Restarts and unseals a node that is not expected to become ready.
pub(super) async fn restart_suspect(cluster: &mut ServerCluster, index: usize) -> TestResult {
    cluster.restart(index).await?;

    let client = cluster.node(index)?.client();
    for share in cluster.keys()?.quorum() {
        client.unseal(share).await?;
    }

    Ok(())
}

async fn ensure_all_serve(cluster: &ServerCluster) -> TestResult {
    for node in &cluster.nodes {
        node.wait_health("tenure.ready", Health::Serving).await?;
        node.ensure_accepts(&cluster.root()).await?;
    }

    Ok(())
}

/// Starts three nodes, the first of them active, with a failpoint on some.
async fn cluster_with_bug(
    scenario: &Scenario,
    nodes: &[usize],
    failpoint: &str,
) -> TestResult<ServerCluster> {
    let options = ServerOptions::new(3)?.with_elections();
    let mut cluster = ServerCluster::spawn(scenario.dir(), &scenario.logs(), options).await?;

    for index in nodes {
        let variable = ("FAILPOINTS".to_owned(), failpoint.to_owned());
        cluster.node_mut(*index)?.environment.push(variable);
        cluster.restart(*index).await?;
    }

    cluster.init(1, 1).await?;
    cluster.unseal_all().await?;
    cluster.wait_converged().await?;
    Ok(cluster)
}

async fn wait_for_check(
    cluster: &ServerCluster,
    is_wanted: impl Fn(&StateCheck) -> bool,
) -> TestResult {
    Ok(wait_until("an automatic check passes", WAIT_TIMEOUT * 2, async || {
        let last = cluster.members().await?.last_state_check.ok_or("none has run")?;
        ensure!(last.verdict == "passed" && is_wanted(&last), "{last:?}");
        Ok(())
    })
    .await?)
}

#[test]
fn a_single_node_passes_and_reports_it() {
    run(async |scenario| {
        let cluster = single_node(scenario).await?;

        expect_verdict(&cluster, 0, 0, "Success").await?;

        let mut http = Http::connect(&cluster, 0, cluster.root().expose()).await?;
        let checks = http.read("sys/storage/raft/verify").await?.must_be(200)?;
        ensure!(checks.text("/data/last/members/0/result")? == "agrees", "{}", checks.json());
        wait_for_metric(cluster.node(0)?, "tenure_state_check_verdict{verdict=\"passed\"}", Some(1))
            .await
    });
}

#[test]
#[ignore = "system: elections"]
fn sealed_nodes_and_replicas_take_part_and_a_missing_one_is_no_pass() {
    run(async |scenario| {
        let mut cluster = three_nodes(scenario).await?;
        let active = cluster.wait_active().await?;
        let [sealed, standby] = other_nodes_of(active);
        cluster.restart(sealed).await?;

        cluster.options.storage = "retry_join_as_non_voter = true\n".to_owned();
        let replica = cluster.add_node().await?;
        cluster.unseal(replica).await?;
        wait_for_check(&cluster, |check| check.members.len() == 4).await?;

        let traffic = Traffic::start(&cluster, &[active, standby], 4)?;
        expect_verdict(&cluster, standby, 0, "Success").await?;
        traffic.finish().await?;

        cluster.node_mut(replica)?.kill();
        let missing = format!("no result from {}.", cluster.node(replica)?.name);
        expect_verdict(&cluster, standby, 1, &missing).await
    });
}

#[test]
#[ignore = "system: elections"]
fn checks_repeat_and_become_overdue_without_a_member() {
    run(async |scenario| {
        let mut options = ServerOptions::new(3)?;
        options.storage = "state_check_interval = \"1s\"\n".to_owned();
        let mut cluster = start(scenario, options).await?;
        let active = cluster.wait_active().await?;
        let requested = cluster.client()?.start_state_check().await?;
        wait_for_check(&cluster, |check| check.id > requested).await?;

        let standby = cluster.standby().await?;
        cluster.node_mut(standby)?.kill();
        wait_for_problem(cluster.node(active)?, "state_check_overdue", "verify").await?;

        cluster.restart(standby).await?;
        wait_until_resolved(cluster.node(active)?, "state_check_overdue").await
    });
}

#[test]
#[ignore = "system: elections"]
fn a_random_hash_raises_a_problem_and_withdraws_no_node() {
    run(async |scenario| {
        let mut cluster =
            cluster_with_bug(scenario, &ALL_NODES, "state_check::digest=return").await?;
        let active = cluster.wait_active().await?;

        for _ in 0..2 {
            expect_verdict(&cluster, 1, 2, "differs in tag 0").await?;
        }

        wait_for_problem(cluster.node(active)?, "state_check_failed", "verify").await?;
        ensure_all_serve(&cluster).await
    });
}

#[test]
#[ignore = "system: elections"]
fn a_scan_that_panics_is_a_missing_result() {
    run(async |scenario| {
        let mut cluster =
            cluster_with_bug(scenario, &ALL_NODES, "state_check::step=1*panic").await?;

        expect_verdict(&cluster, 1, 1, "failed unexpectedly").await?;
        ensure_all_serve(&cluster).await?;
        expect_verdict(&cluster, 1, 0, "Success").await?;

        // The scenario fails if a log has a panic.
        for node in &mut cluster.nodes {
            fs::remove_file(node.process()?.stderr())?;
        }
        Ok(())
    });
}

#[test]
#[ignore = "system: elections"]
fn an_outvoted_leader_withdraws_only_while_a_healthy_voter_can_serve() {
    run(async |scenario| {
        let mut cluster =
            cluster_with_bug(scenario, &[0], "state_check::digest=return(other)").await?;
        let traffic = Traffic::start(&cluster, &[1, 2], 2)?;

        expect_verdict(&cluster, 0, 2, "diverged").await?;
        cluster.wait_active_except(&[0]).await?;
        ensure_withdrawn(&cluster, 0).await?;

        // Otherwise it would serve again once an operator has sealed the others.
        cluster.root_at(0)?.seal().await?;

        restart_suspect(&mut cluster, 0).await?;
        wait_for_problem(cluster.node(0)?, "state_diverged", "stopped serving").await?;

        // Writes now need its vote.
        cluster.node_mut(1)?.kill();
        traffic.wait_acked(20).await?;
        ensure_withdrawn(&cluster, 0).await?;
        let ledger = traffic.finish().await?;

        // It is now the only unsealed node.
        cluster.root_at(2)?.seal().await?;
        ledger.verify(&cluster, &[0]).await?;

        cluster.unseal(2).await?;
        ensure_withdrawn(&cluster, 0).await?;

        cluster.node_mut(0)?.environment.retain(|(name, _)| name != "FAILPOINTS");
        cluster.restart(1).await?;
        cluster.unseal(1).await?;
        restart_suspect(&mut cluster, 0).await?;
        expect_verdict(&cluster, 1, 0, "Success").await?;
        ensure_all_serve(&cluster).await
    });
}

#[test]
#[ignore = "system: elections"]
fn a_node_that_withdraws_during_a_cluster_call_forwards_it() {
    run(async |scenario| {
        // Nearly all of each call's time passes between the node's two checks for a withdrawal.
        let failpoints = "state_check::digest=return(other);execution::pinned=sleep(500)";
        let cluster = cluster_with_bug(scenario, &[1], failpoints).await?;
        let node = cluster.node(1)?;

        let calls = async {
            while node.health("tenure.ready").await? == Health::Serving {
                let mut http = Http::connect(&cluster, 1, cluster.root().expose()).await?;
                http.read("sys/storage/raft/configuration").await?.must_be(200)?;
            }
            Ok(())
        };

        tokio::try_join!(calls, expect_verdict(&cluster, 0, 2, "diverged"))?;
        Ok(())
    });
}

#[test]
#[ignore = "system: elections"]
fn a_reload_returns_an_outvoted_node_to_service() {
    run(async |scenario| {
        let mut cluster =
            cluster_with_bug(scenario, &[1], "state_check::digest=return(other)").await?;
        expect_verdict(&cluster, 0, 2, "diverged").await?;
        ensure_withdrawn(&cluster, 1).await?;

        let rejection = super::non_voters::tenure(&cluster, 1, &["token", "lookup"])?;
        ensure!(rejection.contains("use another node"), "{rejection}");
        ensure!(!rejection.contains("quorum"), "{rejection}");

        let node = cluster.node_mut(1)?;
        let config = fs::read_to_string(node.config())?;
        fs::write(
            node.config(),
            config.replace("  node_id", "  state_check = \"report\"\n  node_id"),
        )?;
        node.reload().await?;

        ensure_all_serve(&cluster).await?;
        wait_for_problem(cluster.node(1)?, "state_diverged", "not been taken out").await?;

        cluster.node_mut(1)?.kill();
        super::fence::operator(&cluster, 1, "raft recover DATA", "has diverged")
    });
}
