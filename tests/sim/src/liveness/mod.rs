//! Liveness runs. One condition from the supported range lasts for the whole run, and the cluster
//! must serve all the same: no call fails or takes long, and no backlog grows.

mod loss;
mod promise;

use std::time::Duration;

use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

pub use self::{loss::Loss, promise::Promise};
use crate::{
    client::Client,
    faults::Injector,
    health,
    machine::Disk,
    random::Random,
    simulation::Action,
    world::{random, world},
};

/// The longest that a call may take, and the most that a node may be behind.
pub const CALL_TIME_MAX: Duration = Duration::from_secs(5);
/// The longest that a record may outlast its expiry time.
const EXPIRY_DELAY_MAX: Duration = Duration::from_secs(6);
const CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// The edge of the supported range, as `docs/reference/consistency.md` states it.
const FSYNC_MS: u64 = 250;
const ROUND_TRIP: Duration = Duration::from_millis(100);
const LINK_BYTES_PER_SECOND: u32 = 1_250_000;

/// A condition that the cluster supports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Condition {
    SlowStandbyDisk,
    SlowLeaderDisk,
    SlowDisks,
    SlowLinks,
    NarrowLinks,
}

/// The load of a liveness run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Traffic {
    /// One round of one workload at a time, so that no other write helps a waiting request.
    Quiet,
    /// Bursts of writes that overfill small queues. Silence follows each, so that no later write
    /// makes up for a lost wake-up.
    Bursts,
    /// The workloads, and this many writes per second.
    Steady(u64),
    /// A stream of tokens that are each renewed just before they expire.
    LateRenewals,
    /// This many clients that write as fast as they can. Their writes may be rejected.
    Heavy(usize),
}

/// The settings of a liveness run.
#[derive(Clone, Copy, Debug)]
pub struct Liveness {
    pub condition: Condition,
    pub traffic: Traffic,
    pub loss: Loss,
}

impl Liveness {
    /// Chooses the settings of the `turn`th liveness run.
    pub fn new(turn: u64, random: &Random) -> Self {
        use Condition::{NarrowLinks, SlowDisks, SlowLeaderDisk, SlowLinks, SlowStandbyDisk};
        const SLOW_COMMITS: &[Condition] = &[SlowDisks, SlowDisks, SlowLeaderDisk, SlowLinks];
        const FAST_COMMITS: &[Condition] = &[SlowStandbyDisk, SlowLinks, NarrowLinks];
        const ANY: &[Condition] = &[
            SlowStandbyDisk,
            SlowStandbyDisk,
            SlowLeaderDisk,
            SlowDisks,
            SlowLinks,
            NarrowLinks,
        ];

        let any_loss = [Loss::Leader, Loss::Standby, Loss::Nothing][turn as usize % 3];
        let steady = Traffic::Steady(random.pick(&[20, 100, 100]));
        let heavy = Traffic::Heavy(random.between(600..=1_400) as usize);
        let run = |traffic, conditions: &[Condition], loss| Self {
            condition: random.pick(conditions),
            traffic,
            loss,
        };

        match turn % 11 {
            0 | 5 | 9 => run(Traffic::Quiet, SLOW_COMMITS, any_loss),
            // Small queues drain too slowly if each commit waits for a slow disk.
            2 | 8 => run(Traffic::Bursts, FAST_COMMITS, Loss::Nothing),
            3 => run(Traffic::LateRenewals, &[SlowDisks], any_loss),
            4 => run(Traffic::Steady(50), &[SlowLinks, NarrowLinks], Loss::Disk),
            // On fast disks, these clients would write more than a run can afford.
            7 => run(heavy, &[SlowDisks], any_loss),
            _ => run(steady, ANY, any_loss),
        }
    }

    /// Keeps the condition on for the length of the run, and enforces the promise. Lost nodes return
    /// when `heal` is cancelled.
    pub async fn run(self, client: &Client, injector: &Injector, heal: &CancellationToken) {
        let world = world();
        world.count("liveness", &format!("{:?}", self.condition));
        let standby = world.any_standby();
        self.condition.set(standby, true);
        world.promise.since.set(Some(Duration::ZERO));

        let script = async {
            let before_loss = random().millis(0..=world.plan.length.as_millis() as u64 / 4);
            sleep(before_loss).await;
            self.loss.cause(client, injector, heal).await;
            // The condition applies to a new leader too.
            self.condition.set(standby, true);

            sleep(world.plan.length - before_loss).await;
            health::check_reports(client).await;
        };
        tokio::select! {
            () = script => {}
            () = watch_backlogs() => {}
        }

        world.promise.since.set(None);
        world.promise.disabled_nodes.take();
        self.condition.set(standby, false);
    }
}

impl Condition {
    fn set(self, standby: usize, is_on: bool) {
        let (world, nodes) = (world(), 0..world().plan.nodes);
        let set_disk = |node: usize| {
            let slow = Disk::Slow(FSYNC_MS, FSYNC_MS);
            (world.machines[node].disk).send_replace(if is_on { slow } else { Disk::Healthy });
        };
        let pairs = (nodes.clone()).flat_map(|one| (0..one).map(move |other| (one, other)));
        match self {
            Self::SlowStandbyDisk => set_disk(standby),
            Self::SlowLeaderDisk if is_on => set_disk(world.last_active.get()),
            Self::SlowLeaderDisk | Self::SlowDisks => nodes.for_each(set_disk),
            Self::SlowLinks => pairs.for_each(|(one, other)| {
                let latency = is_on.then_some(ROUND_TRIP / 2 - world.plan.tick);
                world.request(Action::SetLatency(one, other, latency));
            }),
            Self::NarrowLinks => {
                pairs
                    .flat_map(|(a, b)| [(a, b), (b, a)])
                    .for_each(|(from, to)| {
                        let rate = is_on.then_some(LINK_BYTES_PER_SECOND);
                        world.network.link(from, to).bytes_per_second.set(rate);
                    })
            }
        }
    }
}

/// Ends the run if a node or the deletion of expired records falls behind. After a failover, the
/// delays count from its end.
async fn watch_backlogs() {
    let world = world();
    loop {
        sleep(CHECK_INTERVAL).await;
        let Some(since) = world.promise.since.get() else {
            continue;
        };
        let promised_for = world.elapsed.get() - since;

        for node in 0..world.plan.nodes {
            let Some(node_since) = world.promise.since_for(node) else {
                continue;
            };

            let lag = world.replicas.lag(node).unwrap_or_default();
            if lag.min(world.elapsed.get() - node_since) > CALL_TIME_MAX {
                world.fail(format_args!(
                    "n{node} is more than {CALL_TIME_MAX:?} behind"
                ));
            }
        }

        let now_ms = world.replicas.cluster_time_ms();
        let expiry_ms = world.replicas.earliest_expiry_ms().unwrap_or(now_ms);
        let delay = Duration::from_millis(now_ms.saturating_sub(expiry_ms));
        if delay.min(promised_for) > EXPIRY_DELAY_MAX {
            world.fail(format_args!(
                "a record was not deleted within {EXPIRY_DELAY_MAX:?} of its expiry"
            ));
        }
    }
}
