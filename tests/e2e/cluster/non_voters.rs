//! Non-voting members (read replicas) on real processes. The simulator covers them under faults.

use std::time::Duration;

use tenure_client::{Applied, Code, Peer, proto::MemberRole};
use tenure_tests::server_cluster::{
    Link, ServerCluster, ServerOptions, WAIT_TIMEOUT, is_invalid_token, wait_until,
};

use crate::support::http_client::Http;
use crate::{TestResult, create_token, run, single_node, start, token_request};

fn peer(cluster: &ServerCluster, index: usize) -> TestResult<Peer> {
    Ok(Peer::Name(cluster.node(index)?.name.clone()))
}

/// Runs the CLI as root against a node, and returns all of its output.
pub(crate) fn tenure(
    cluster: &ServerCluster,
    index: usize,
    arguments: &[&str],
) -> TestResult<String> {
    let node = cluster.node(index)?;
    let ca_file = node.dir.join("cluster-ca.pem");
    std::fs::write(&ca_file, cluster.ca.pem())?;
    let mut command = tenure_tests::command(&cluster.options.binary);
    command.args(arguments).stdin(std::process::Stdio::null());
    command.env("TENURE_ADDR", node.url()).env("TENURE_CACERT", ca_file);
    let output = command.env("TENURE_TOKEN", cluster.root().expose()).output()?;
    Ok(String::from_utf8([output.stdout, output.stderr].concat())?)
}

#[test]
#[ignore = "system: elections"]
fn a_distant_non_voter_serves_current_reads_and_is_not_needed_for_writes() {
    run(async |scenario| {
        let options = ServerOptions { slow_hardware: true, ..ServerOptions::new(4)? };
        let mut cluster = start(scenario, options).await?;
        let leader = cluster.wait_active().await?;
        let [replica, voter] = [1, 2].map(|offset| (leader + offset) % 4);
        let root = cluster.root_at(leader)?;
        root.demote_peer(peer(&cluster, replica)?).await?;
        let link = Link { round_trip: Duration::from_millis(100), ..Link::default() };
        cluster.hardware(replica)?.set_link(link);

        for round in 0..10 {
            // Every other round, the replica forwards the writes.
            let writer = cluster.root_at([leader, replica][round % 2])?;
            let (token, _) = create_token(&writer, token_request("brief")).await?;
            let reader = cluster.node(replica)?.client_with_token(&token);
            reader.lookup_self().await?;
            writer.revoke_token(&token).await?;
            let lookup = reader.lookup_self().await;
            ensure!(lookup.as_ref().is_err_and(is_invalid_token), "{lookup:?}");
        }
        let metrics = cluster.root_at(replica)?.metrics().await?;
        let mut forwarded =
            metrics.lines().filter(|line| line.starts_with("tenure_requests_forwarded"));
        ensure!(forwarded.clone().any(|line| line.contains("CreateToken")), "{metrics}");
        ensure!(!forwarded.any(|line| line.contains("LookupSelf")), "a read was forwarded");

        // Two nodes are a quorum of the three voters, but would not be one of four.
        cluster.node_mut(replica)?.kill();
        cluster.node_mut(voter)?.kill();
        let root = root.with_retry_window(Duration::ZERO);
        for _ in 0..20 {
            create_token(&root, token_request("without replicas")).await?;
        }
        let error = root.promote_peer(peer(&cluster, replica)?).await.err();
        let error = error.ok_or("a dead member was promoted")?;
        ensure!(error.to_string().contains("has not caught up"), "{error}");
        let error = root.demote_peer(peer(&cluster, (leader + 3) % 4)?).await.err();
        let error = error.ok_or("a voter that the quorum needs was demoted")?;
        let names_cause = error.to_string().contains(&cluster.node(voter)?.name);
        ensure!(names_cause && error.applied() == Applied::No, "{error}");
        let error = root.demote_peer(peer(&cluster, leader)?).await.err();
        ensure!(error.is_some_and(|error| error.to_string().contains("step it down")), "leader");
        Ok(())
    });
}

#[test]
#[ignore = "system: elections"]
fn a_configured_non_voter_stays_one_until_it_is_promoted() {
    run(async |scenario| {
        let mut cluster = single_node(scenario).await?;
        let (token, _) = create_token(&cluster.client()?, token_request("plain")).await?;
        cluster.options.storage = "retry_join_as_non_voter = true\n".to_owned();
        let replica = cluster.add_node().await?;
        let name = cluster.node(replica)?.name.clone();
        cluster.unseal(replica).await?;
        cluster.node(replica)?.ensure_accepts(&token).await?;

        let status = tenure(&cluster, replica, &["status"])?;
        ensure!(status.contains("non-voter (read replica)"), "{status}");
        let mut http = Http::connect(&cluster, replica, token.expose()).await?;
        let health = http.request("GET", "sys/health", "").await?.json();
        ensure!(health["non_voter"] == true, "{health}");
        let body = format!(r#"{{"server_id":"{name}"}}"#);
        http.request("POST", "sys/storage/raft/promote", &body).await?.must_be(403)?;
        http.request("POST", "sys/storage/raft/demote", &body).await?.must_be(403)?;
        wait_until("list-peers shows the replica", WAIT_TIMEOUT, async || {
            let peers = tenure(&cluster, 0, &["operator", "raft", "list-peers"])?;
            ensure!(peers.contains("replica"), "{peers}");
            Ok(())
        })
        .await?;

        cluster.node_mut(replica)?.kill();
        let data = cluster.node(replica)?.data.display().to_string();
        let prompt = tenure(&cluster, 0, &["operator", "raft", "recover", &data])?;
        ensure!(prompt.contains("Complete up to") && prompt.contains("drill"), "{prompt}");
        wait_until("the leader reports the replica", WAIT_TIMEOUT, async || {
            let problems = cluster.node(0)?.status().await?.problems;
            let kinds: Vec<_> = problems.iter().map(|problem| problem.kind.as_str()).collect();
            ensure!(
                kinds.contains(&"dead_non_voter") && !kinds.contains(&"dead_voter"),
                "{kinds:?}"
            );
            Ok(())
        })
        .await?;

        cluster.restart(replica).await?;
        cluster.unseal(replica).await?;
        ensure!(cluster.member(replica).await?.role() == MemberRole::NonVoter, "it was promoted");
        for (command, role) in [("promote", MemberRole::Voter), ("demote", MemberRole::NonVoter)] {
            // Repeating a change succeeds too.
            for _ in 0..2 {
                let output = tenure(&cluster, replica, &["operator", "raft", command, &name])?;
                ensure!(output.contains("successfully"), "{output}");
                ensure!(cluster.member(replica).await?.role() == role, "{command} had no effect");
            }
        }
        Ok(())
    });
}

/// The join waits for key shares, while `retry_join` keeps trying with the configured role.
#[test]
#[ignore = "system: real time"]
fn a_node_joins_as_a_non_voter_on_request() {
    run(async |scenario| {
        let mut cluster = single_node(scenario).await?;
        let replica = cluster.add_node().await?;
        let address = cluster.node(0)?.peer.to_string();
        let output =
            tenure(&cluster, replica, &["operator", "raft", "join", "-non-voter", &address])?;
        ensure!(output.contains("will join"), "{output}");
        // Longer than the interval of `retry_join`, which has no effect to wait for.
        tokio::time::sleep(Duration::from_millis(1_500)).await;
        cluster.unseal(replica).await?;
        let role = cluster.member(replica).await?.role();
        ensure!(role == MemberRole::NonVoter, "{role:?}");
        Ok(())
    });
}

#[test]
fn a_non_voter_does_not_initialize_a_cluster() {
    run(async |scenario| {
        let options =
            ServerOptions { storage: "non_voter = true\n".into(), ..ServerOptions::new(1)? };
        let cluster = ServerCluster::spawn(scenario.dir(), &scenario.logs(), options).await?;
        let error = cluster.node(0)?.client().init(1, 1).await.err().ok_or("it initialized")?;
        let is_explained = error.to_string().contains("configured as a non-voter");
        ensure!(is_explained && error.code() == Code::FailedPrecondition, "{error}");
        Ok(())
    });
}
