//! Liveness runs. One condition from the supported range lasts for the whole run, and the cluster
//! must serve all the same: no call fails or takes long, and no backlog grows.

use std::{
    cell::{Cell, RefCell},
    time::Duration,
};

use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use crate::{
    failure::Target,
    faults::{Fault, Injector},
    machine::Disk,
    random::Random,
    simulation::Action,
    world::{random, world},
};

/// The longest that a call may take, and the most that a node may be behind.
pub const CALL_TIME_MAX: Duration = Duration::from_secs(5);
/// The longest that a record may outlast its expiry time.
const EXPIRY_DELAY_MS_MAX: u64 = 6_000;
const CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// The edge of the supported range, as `docs/concepts/consistency.md` states it.
const FSYNC_MS: u64 = 250;
const ROUND_TRIP: Duration = Duration::from_millis(100);
const LINK_BYTES_PER_SECOND: u32 = 1_250_000;

/// The methods that start with these words must succeed however many other writes there are.
const PROTECTED_METHODS: &[&str] = &["Revoke", "Renew", "Lookup", "Get"];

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
    /// The workloads, and this many writes per second.
    Steady(u64),
    /// This many clients that write as fast as they can. Their writes may be rejected.
    Heavy(usize),
}

/// The settings of a liveness run.
#[derive(Clone, Copy, Debug)]
pub struct Liveness {
    pub condition: Condition,
    pub traffic: Traffic,
    /// Whether a standby goes down at some time, and stays down.
    pub loses_standby: bool,
}

impl Liveness {
    /// Chooses the settings of the `turn`th liveness run.
    pub fn new(turn: u64, random: &Random) -> Self {
        use Condition::{NarrowLinks, SlowDisks, SlowLeaderDisk, SlowLinks, SlowStandbyDisk};
        let (traffic, conditions): (_, &[_]) = match turn % 8 {
            // On fast disks, these clients would write more than a run can afford.
            7 => (
                Traffic::Heavy(random.between(600..=1_400) as usize),
                &[SlowDisks],
            ),
            0 | 2 | 5 => (
                Traffic::Quiet,
                &[SlowDisks, SlowDisks, SlowLeaderDisk, SlowLinks],
            ),
            _ => (
                Traffic::Steady(random.pick(&[20, 100, 100])),
                &[
                    SlowStandbyDisk,
                    SlowStandbyDisk,
                    SlowLeaderDisk,
                    SlowDisks,
                    SlowLinks,
                    NarrowLinks,
                ],
            ),
        };
        Self {
            condition: random.pick(conditions),
            traffic,
            loses_standby: random.chance(40),
        }
    }

    /// Keeps the condition on for the length of the run, and enforces the promise. If there are
    /// several non-voters, all of them go down. Nodes return when `heal` is cancelled.
    pub async fn run(self, injector: &Injector, heal: &CancellationToken) {
        let (world, length) = (world(), world().plan.length);
        world.count("liveness", &format!("{:?}", self.condition));
        let standby = world.any_standby();
        self.condition.set(standby, true);
        world.promise.is_active.set(true);
        let disable = |node| {
            world.promise.disabled_nodes.borrow_mut().push(node);
            injector.start_at(node, random().pick(Fault::DISABLING), length, heal);
        };
        let loses_non_voters = world.plan.non_voters > 1;
        let lose_nodes = async {
            sleep(random().millis(0..=length.as_millis() as u64 / 4)).await;
            if loses_non_voters {
                world.plan.non_voter_nodes().for_each(disable);
            }
            if self.loses_standby {
                disable(world.any_standby());
            }
        };
        tokio::join!(lose_nodes, watch_backlogs(length));
        if loses_non_voters {
            world.count("path", "non-voters lost without a failed call");
        }
        world.promise.is_active.set(false);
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

/// Ends the run if a node or the deletion of expired records falls behind within `length`.
async fn watch_backlogs(length: Duration) {
    let (world, end) = (world(), Instant::now() + length);
    while Instant::now() < end {
        sleep(CHECK_INTERVAL).await;
        for node in (0..world.plan.nodes).filter(|node| world.promise.covers_node(*node)) {
            if world.replicas.lag(node) > Some(CALL_TIME_MAX) {
                world.fail(format_args!(
                    "n{node} is more than {CALL_TIME_MAX:?} behind"
                ));
            }
        }
        let now_ms = world.replicas.cluster_time_ms();
        let expiry_ms = world.replicas.earliest_expiry_ms().unwrap_or(now_ms);
        if now_ms > expiry_ms + EXPIRY_DELAY_MS_MAX {
            world.fail(format_args!(
                "a record was not deleted within {EXPIRY_DELAY_MS_MAX} ms of its expiry"
            ));
        }
    }
}

/// Decides which calls must succeed within [`CALL_TIME_MAX`].
#[derive(Default)]
pub struct Promise {
    is_active: Cell<bool>,
    disabled_nodes: RefCell<Vec<usize>>,
}

impl Promise {
    /// Returns whether the node has been disabled.
    pub fn excludes(&self, node: usize) -> bool {
        self.is_active.get() && self.disabled_nodes.borrow().contains(&node)
    }

    fn covers_node(&self, node: usize) -> bool {
        self.is_active.get() && !self.excludes(node)
    }

    /// Returns whether the call must not fail for a transient reason.
    pub fn covers(&self, call: Target) -> bool {
        let is_protected = || (PROTECTED_METHODS.iter()).any(|word| call.method.starts_with(word));
        let is_overloaded = matches!(world().plan.traffic(), Some(Traffic::Heavy(_)));
        self.covers_node(call.node) && (!is_overloaded || is_protected())
    }
}
