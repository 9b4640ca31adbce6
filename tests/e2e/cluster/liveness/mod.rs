//! A healthy majority always serves: slow, hung and paused nodes, with default settings.

mod check;
mod fault;

use std::time::Duration;

use tenure_tests::server_cluster::{Link, ServerOptions, WAIT_TIMEOUT, wait_until};
use tenure_tests::{Random, Scenario};

use self::check::{Checker, wait_for_problem};
use self::fault::{Fault, HANG, Target};
use crate::{TestResult, create_token, run, start, token_request};

/// Applies each fault in turn to one cluster, and checks liveness during it and safety at the end.
async fn survive(scenario: &Scenario, rounds: &[(Fault, Target)]) -> TestResult {
    let mut checker = Checker::start(scenario).await?;
    for (fault, target) in rounds {
        scenario.log(format!("{fault:?} on {target:?}"));
        fault.apply_and_check(&mut checker, *target).await?;
    }
    checker.finish().await
}

#[test]
#[ignore = "system: elections"]
fn a_slow_link_serves_and_elects() {
    run(async |scenario| {
        let rounds = [(Fault::Latency, Target::Leader), (Fault::Latency, Target::All)];
        survive(scenario, &rounds).await
    });
}

#[test]
#[ignore = "system: elections"]
fn slow_disks_serve_and_elect() {
    run(async |scenario| survive(scenario, &[(Fault::SlowDisk, Target::All)]).await);
}

#[test]
#[ignore = "system: elections"]
fn a_narrow_link_carries_large_writes() {
    run(async |scenario| survive(scenario, &[(Fault::Bandwidth, Target::All)]).await);
}

#[test]
#[ignore = "system: elections"]
fn a_leader_with_a_hung_disk_is_replaced() {
    run(async |scenario| survive(scenario, &[(Fault::HungDisk, Target::Leader)]).await);
}

#[test]
#[ignore = "system: elections"]
fn a_leader_that_moves_no_data_is_replaced() {
    run(async |scenario| survive(scenario, &[(Fault::LargePacketLoss, Target::Leader)]).await);
}

#[test]
#[ignore = "system: elections"]
fn a_leader_recovers_from_a_failed_transfer() {
    run(async |scenario| survive(scenario, &[(Fault::FailedTransfer, Target::Leader)]).await);
}

#[test]
#[ignore = "make suite S=liveness"]
fn a_failed_leader_causes_an_outage_of_at_most_five_seconds() {
    run(async |scenario| {
        let mut checker = Checker::start(scenario).await?;
        for fault in [Fault::FailedTransfer, Fault::HungDisk, Fault::LargePacketLoss] {
            let outage = fault.apply_and_check(&mut checker, Target::Leader).await?;
            let report = format!("{fault:?}: an outage of {} ms", outage.as_millis());
            scenario.log(report.clone());
            ensure!(outage <= Duration::from_secs(5), "{report}");
        }
        checker.finish().await
    });
}

#[test]
#[ignore = "system: elections"]
fn a_single_node_reports_its_hung_disk() {
    run(async |scenario| {
        let options = ServerOptions { slow_hardware: true, ..ServerOptions::new(1)? };
        let mut cluster = start(scenario, options).await?;
        let client =
            cluster.client()?.with_retry_window(Duration::ZERO).with_deadline(WAIT_TIMEOUT);
        cluster.hardware(0)?.set_sync_delay(HANG);
        let error = client.create_token(token_request("hung")).await.err();
        let error = error.ok_or("a write succeeded without an fsync")?;
        let is_prompt = error.code() == tonic::Code::Unavailable;
        ensure!(is_prompt && error.applied() == tenure_client::Applied::Maybe, "{error}");
        wait_for_problem(&cluster, 0, "disk_stalled").await?;
        // The node recovers, and it also becomes active again after a restart on a slow disk.
        cluster.hardware(0)?.set_sync_delay(Duration::ZERO);
        cluster.wait_writable(WAIT_TIMEOUT).await?;
        cluster.restart(0).await?;
        cluster.hardware(0)?.set_sync_delay(Duration::from_millis(250));
        cluster.unseal(0).await?;
        Ok(cluster.wait_writable(WAIT_TIMEOUT).await?)
    });
}

/// The old leader keeps its connections open, so only the change of leader can end the wait.
#[test]
#[ignore = "system: elections"]
fn a_forwarded_write_fails_when_its_leader_is_replaced() {
    run(async |scenario| {
        let mut checker = Checker::start(scenario).await?;
        let cluster = &mut checker.cluster;
        let (leader, standby) = (cluster.wait_active().await?, cluster.standby().await?);
        let client =
            cluster.root_at(standby)?.with_retry_window(Duration::ZERO).with_deadline(WAIT_TIMEOUT);
        create_token(&client, token_request("opens the connection")).await?;
        cluster.node_mut(leader)?.process()?.pause();
        // The keepalive of the connection would take 15 seconds.
        let write = tokio::time::timeout(
            Duration::from_secs(12),
            client.create_token(token_request("lost")),
        );
        let error = write.await?.err().ok_or("a paused leader responded")?;
        ensure!(error.applied() == tenure_client::Applied::Maybe, "{error}");
        Ok(())
    });
}

/// Regression test: a standby must not restart a read whenever it applies a revocation during the
/// read's round trip to the leader.
#[test]
#[ignore = "system: elections"]
fn a_distant_standby_reads_beside_revocations() {
    run(async |scenario| {
        let options = ServerOptions { slow_hardware: true, ..ServerOptions::new(3)? };
        let mut cluster = start(scenario, options).await?;
        let (leader, standby) = (cluster.wait_active().await?, cluster.standby().await?);
        let round_trip = Duration::from_millis(300);
        cluster.hardware(standby)?.set_link(Link { round_trip, ..Link::default() });
        let (writer, reader) = (cluster.root_at(leader)?, cluster.root_at(standby)?);
        let revoke = async {
            loop {
                let (parent, _) = create_token(&writer, token_request("parent")).await?;
                create_token(&writer.with_token(parent.clone())?, token_request("child")).await?;
                writer.revoke_token(&parent).await?;
            }
        };
        let read = async {
            for _ in 0..5 {
                wait_until("a read", WAIT_TIMEOUT, async || reader.lookup_self().await).await?;
            }
            Ok(())
        };
        tokio::select! {
            outcome = revoke => outcome,
            outcome = read => outcome,
        }
    });
}

fn random_rounds(random: &mut Random) -> Vec<(Fault, Target)> {
    let mut pick = |count: usize| random.below(count as u64) as usize;
    let round = |_| {
        let fault = Fault::ALL[pick(Fault::ALL.len())];
        (fault, fault.targets()[pick(fault.targets().len())])
    };
    (0..3).map(round).collect()
}

macro_rules! seeded {
    ($($name:ident)*) => {$(
        #[test]
        #[ignore = "make suite S=liveness"]
        fn $name() {
            run(async |scenario| {
                survive(scenario, &random_rounds(&mut scenario.random())).await
            });
        }
    )*};
}

seeded! {
    seed_01 seed_02 seed_03 seed_04 seed_05 seed_06 seed_07 seed_08 seed_09 seed_10
    seed_11 seed_12 seed_13 seed_14 seed_15 seed_16 seed_17 seed_18 seed_19 seed_20
}
