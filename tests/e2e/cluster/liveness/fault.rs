//! The faults, and what the cluster must do during each.

use std::time::{Duration, Instant};

use tenure_tests::is_slow_run;
use tenure_tests::server_cluster::{Link, WAIT_TIMEOUT, wait_until};

use super::check::{Checker, wait_for_problem};
use crate::{ALL_NODES, TestResult, other_nodes_of};

/// The fsync delay of a disk that hangs.
pub const HANG: Duration = Duration::MAX;
const SMALL_BYTES: usize = 100;
const LARGE_BYTES: usize = 900_000;

#[derive(Clone, Copy, Debug)]
pub enum Target {
    Leader,
    Follower,
    All,
}

#[derive(Clone, Copy, Debug)]
pub enum Fault {
    /// A round trip of 100 ms.
    Latency,
    /// 250 ms for each fsync.
    SlowDisk,
    /// 10 Mbit/s.
    Bandwidth,
    HungDisk,
    /// Heartbeats pass, but log data does not.
    LargePacketLoss,
    Pause,
    Seal,
    StepDown,
    /// A step-down to a node that has just died, while the third node is sealed.
    FailedTransfer,
}

impl Fault {
    pub const ALL: [Self; 9] = [
        Self::Latency,
        Self::SlowDisk,
        Self::Bandwidth,
        Self::HungDisk,
        Self::LargePacketLoss,
        Self::Pause,
        Self::Seal,
        Self::StepDown,
        Self::FailedTransfer,
    ];

    /// Returns the targets that leave a healthy majority.
    pub fn targets(self) -> &'static [Target] {
        match self {
            Self::Latency | Self::SlowDisk | Self::Bandwidth => {
                &[Target::Leader, Target::Follower, Target::All]
            }
            Self::HungDisk | Self::Pause | Self::Seal => &[Target::Leader, Target::Follower],
            Self::LargePacketLoss | Self::StepDown | Self::FailedTransfer => &[Target::Leader],
        }
    }

    /// Applies the fault, checks that the healthy nodes serve, and repairs it. For the faults that
    /// stop a leader, returns how long it took until a node served again.
    pub async fn apply_and_check(
        self,
        checker: &mut Checker<'_>,
        target: Target,
    ) -> TestResult<Duration> {
        let leader = checker.cluster.wait_active().await?;
        let victims = match target {
            Target::Leader => vec![leader],
            Target::Follower => vec![other_nodes_of(leader)[0]],
            Target::All => ALL_NODES.to_vec(),
        };
        let (victim, cluster) = (victims[0], &mut checker.cluster);
        let (link, sync_delay) = self.link_and_sync_delay();
        for index in &victims {
            cluster.hardware(*index)?.set_link(link);
            cluster.hardware(*index)?.set_sync_delay(sync_delay);
        }
        let mut began = Instant::now();
        match self {
            Self::Latency => {
                checker.check_serves_while_idle().await?;
                serve_elect_and_catch_up(checker, leader, SMALL_BYTES).await?;
            }
            Self::SlowDisk => serve_elect_and_catch_up(checker, leader, SMALL_BYTES).await?,
            Self::Bandwidth => serve_elect_and_catch_up(checker, leader, LARGE_BYTES).await?,
            Self::HungDisk => {
                wait_for_problem(cluster, victim, "disk_stalled").await?;
                checker.check_serves(&other_nodes_of(victim), SMALL_BYTES).await?;
            }
            Self::LargePacketLoss => {
                let term = cluster.members().await?.term;
                checker.check_serves(&other_nodes_of(victim), 100_000).await?;
                // A split vote may take an extra term, but the faulty leader must not win any later
                // term.
                let leader_log = checker.cluster.node_mut(victim)?.process()?.stderr().to_owned();
                let log = std::fs::read_to_string(leader_log)?;
                let reelected = (term + 1..term + 9)
                    .any(|term| log.contains(&format!("this node is active term={term}\n")));
                ensure!(!reelected, "the broken leader was elected again");
            }
            Self::Pause => {
                cluster.node_mut(victim)?.process()?.pause();
                checker.check_serves(&other_nodes_of(victim), SMALL_BYTES).await?;
                checker.cluster.node_mut(victim)?.process()?.resume();
            }
            Self::Seal => {
                let client = cluster.root_at(victim)?;
                wait_until("the node is sealed", WAIT_TIMEOUT, async || client.seal().await)
                    .await?;
                checker.check_serves(&other_nodes_of(victim), SMALL_BYTES).await?;
                checker.cluster.unseal(victim).await?;
            }
            Self::StepDown => {
                let client = cluster.client()?;
                wait_until("a step-down", WAIT_TIMEOUT, async || client.step_down().await).await?;
            }
            Self::FailedTransfer => began = fail_a_transfer(checker, leader).await?,
        }
        let outage = checker.first_served.saturating_duration_since(began);
        for index in victims {
            let hardware = checker.cluster.hardware(index)?;
            hardware.set_link(Link::default());
            hardware.set_sync_delay(Duration::ZERO);
        }
        checker.check_serves(&ALL_NODES, SMALL_BYTES).await?;
        Ok(outage)
    }

    fn link_and_sync_delay(self) -> (Link, Duration) {
        let (mut link, mut sync_delay) = (Link::default(), Duration::ZERO);
        match self {
            Self::Latency => link.round_trip = Duration::from_millis(100),
            Self::Bandwidth => link.bits_per_second = Some(10_000_000),
            Self::LargePacketLoss => link.drops_large_packets = true,
            Self::SlowDisk => sync_delay = Duration::from_millis(250),
            Self::HungDisk => sync_delay = HANG,
            Self::Pause | Self::Seal | Self::StepDown | Self::FailedTransfer => {}
        }
        (link, sync_delay)
    }
}

/// Checks that a slow link or disk within the supported range is tolerated: every node serves
/// without a leader change, the followers replace the leader when it is killed, and the killed node
/// catches up afterwards.
async fn serve_elect_and_catch_up(
    checker: &mut Checker<'_>,
    leader: usize,
    bytes: usize,
) -> TestResult {
    checker.check_serves(&ALL_NODES, bytes).await?;
    let active = checker.cluster.wait_active().await?;
    // A busy machine adds delays of its own, which can exceed the election timeout.
    ensure!(active == leader || !is_slow_run(), "node {active} replaced a healthy leader");
    checker.cluster.node_mut(active)?.kill();
    checker.check_serves(&other_nodes_of(active), bytes).await?;
    checker.cluster.restart(active).await?;
    checker.cluster.unseal(active).await?;
    checker.check_serves(&[active], SMALL_BYTES).await
}

/// Kills the target of a leadership transfer during the transfer, and checks that the leader serves
/// again. Returns the time of the kill.
async fn fail_a_transfer(checker: &mut Checker<'_>, leader: usize) -> TestResult<Instant> {
    let ([dead, sealed], cluster) = (other_nodes_of(leader), &mut checker.cluster);
    cluster.restart(sealed).await?;
    let name = cluster.node(sealed)?.name.clone();
    wait_until("the leader sees the sealed node", WAIT_TIMEOUT, async || {
        let state = cluster.member(sealed).await?.state;
        ensure!(state.is_some_and(|state| state.sealed), "{name} is not sealed");
        Ok(())
    })
    .await?;
    // The target looks healthy and caught up until the transfer reaches it.
    cluster
        .hardware(dead)?
        .set_link(Link { round_trip: Duration::from_millis(400), ..Link::default() });
    let client = cluster.root_at(leader)?.with_retry_window(Duration::ZERO);
    let log = cluster.node_mut(leader)?.process()?.stderr().to_owned();
    let transfers = || {
        std::fs::read_to_string(&log)
            .map_or(0, |log| log.matches("transferring leadership to=").count())
    };
    let before = transfers();
    let step_down = tokio::spawn(async move { client.step_down().await });
    wait_until("the transfer begins", WAIT_TIMEOUT, async || {
        ensure!(transfers() > before || step_down.is_finished(), "not yet");
        Ok(())
    })
    .await?;
    cluster.node_mut(dead)?.kill();
    let killed = Instant::now();
    cluster.hardware(dead)?.set_link(Link::default());
    checker.check_serves(&[leader], SMALL_BYTES).await?;
    checker.cluster.restart(dead).await?;
    checker.cluster.unseal(dead).await?;
    checker.cluster.unseal(sealed).await?;
    Ok(killed)
}
