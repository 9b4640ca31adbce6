//! The settings that a seed chooses for its run. Each run enables only some of the faults, workloads
//! and pause points, so that those occur densely and no other one masks them.

use std::{ops::Range, time::Duration};

use crate::{
    failover::FAST_ELECTION_MAX_MS,
    faults::Fault,
    limits::SmallLimits,
    liveness::{Liveness, Loss, Traffic},
    random::Random,
    workloads::Workload,
};

/// One seed in this many is a liveness run.
const LIVENESS_PERIOD: u64 = 7;

/// From this seed on, one in [`HISTORY_PERIOD`] is a recovery history, and one in [`FAILOVER_PERIOD`]
/// a failover run. The lower seeds take unbroken turns through the faults.
const FIRST_MIXED_SEED: u64 = 1_000;
const HISTORY_PERIOD: u64 = 5;
const FAILOVER_PERIOD: u64 = 25;

/// The server's defaults.
const HEARTBEAT_MS: u64 = 50;
const ELECTION_MAX_MS: u64 = 1_000;

/// One seed in this many adds tenants to its workloads.
const TENANTS_PERIOD: u64 = 4;

/// The round trip to a distant non-voter.
const DISTANT_ROUND_TRIP: Duration = Duration::from_millis(100);

/// One seed in this many starts with a single voter.
const SINGLE_VOTER_PERIOD: u64 = 29;

/// Up to one seed in this many starts at the minimum cluster version.
const RAISE_PERIOD: u64 = 6;

/// The settings of one run.
#[derive(Debug)]
pub struct Plan {
    pub nodes: usize,
    /// How many of the nodes, the last ones, join as non-voters. A single one is in another region.
    pub non_voters: usize,
    /// The simulated time of one step.
    pub tick: Duration,
    pub heartbeat_ms: u64,
    pub election_max_ms: u64,
    pub snapshot_threshold_bytes: u64,
    pub trailing_logs: u64,
    /// The longest delay of a message on a healthy link.
    pub latency_max: Duration,
    /// The longest operation of a healthy disk.
    pub disk_ms_max: u64,
    /// The share of writes to a connection that stall it, as a lost packet does.
    pub stalls_per_thousand: u64,
    /// The share of the pause points that are enabled.
    pub pause_points_percent: u64,
    /// The longest time that a task takes to run after another one has woken it.
    pub wakeup_ms_max: u64,
    /// Whether one standby is degraded throughout the faults.
    pub has_degraded_standby: bool,
    /// How long faults are injected, or how long a failover run is quiet.
    pub length: Duration,
    /// The longest time between the start of two faults.
    pub fault_gap_ms_max: u64,
    /// The kinds of fault. The first one is injected first.
    pub faults: Vec<Fault>,
    pub workloads: Vec<Workload>,
    /// Whether the cluster starts at the minimum version, without tails, and is raised during the faults.
    pub raises_version: bool,
    /// Whether the run ends by restoring a snapshot.
    pub restores: bool,
    /// Whether the run ends with a quorum recovery.
    pub recovers: bool,
    /// Whether the run ends with a recovery from a non-voter, and a fence.
    pub loses_region: bool,
    /// How long all nodes are down at the end, if they are. It outlasts the retention times.
    pub outage: Option<Duration>,
    pub is_audited: bool,
    /// Whether one state check follows another throughout the run.
    pub checks_states_often: bool,
    pub confirms_reads_by_quorum: bool,
    pub limits: SmallLimits,
    /// Set in a liveness run, which injects none of the `faults`.
    pub liveness: Option<Liveness>,
    pub script: Script,
}

/// The script of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Script {
    /// The workloads, under faults or in a liveness run.
    Workloads,
    /// A recovery history, which chooses its members and faults as it goes.
    History,
    Failover,
}

impl Script {
    pub fn for_seed(seed: u64) -> Self {
        if seed < FIRST_MIXED_SEED {
            Self::Workloads
        } else if seed.is_multiple_of(HISTORY_PERIOD) {
            Self::History
        } else if seed % FAILOVER_PERIOD == 1 {
            Self::Failover
        } else {
            Self::Workloads
        }
    }
}

impl Plan {
    /// Chooses the settings. Consecutive seeds take turns through all faults and workloads, so that
    /// a short range of seeds covers every one.
    pub fn new(seed: u64, random: &Random, length: Duration) -> Self {
        let liveness_runs = seed / LIVENESS_PERIOD;
        let plan = Self::with_faults(seed - liveness_runs, random, length);
        match Script::for_seed(seed) {
            Script::History => return plan.with_history(random),
            Script::Failover => return plan.with_failovers(seed / FAILOVER_PERIOD, random),
            Script::Workloads => {}
        }

        let mut plan = if seed % LIVENESS_PERIOD == LIVENESS_PERIOD - 1 {
            plan.with_liveness(Liveness::new(liveness_runs, random), random)
        } else if seed % SINGLE_VOTER_PERIOD == SINGLE_VOTER_PERIOD - 1 {
            plan.with_single_voter()
        } else if random.chance(30) {
            plan.with_degraded_standby()
        } else {
            plan
        };

        if plan.liveness.is_none() && plan.workloads.contains(&Workload::Fleets) {
            plan.limits.shorten_cleanup_steps(random);
        }

        // Few runs would otherwise fill a tail between two checkpoints.
        if plan.liveness.is_none() && random.chance(30) {
            plan.limits.shorten_tails(random);
        }

        // A restore's corrections and the revocation of an entity need the newest version.
        plan.raises_version = seed % RAISE_PERIOD == 2
            && plan.liveness.is_none()
            && !plan.restores
            && !plan.workloads.contains(&Workload::Entities);

        // The other kinds of traffic need silence, or fill the write queues.
        let has_room = matches!(plan.traffic(), None | Some(Traffic::Steady(_)));
        if seed % TENANTS_PERIOD == 1 && has_room {
            plan.workloads.push(Workload::Tenants);
        }
        plan
    }

    pub fn is_history(&self) -> bool {
        self.script == Script::History
    }

    /// Returns the load of a liveness run.
    pub fn traffic(&self) -> Option<Traffic> {
        self.liveness.map(|liveness| liveness.traffic)
    }

    /// Returns the nodes that join as non-voters.
    pub fn non_voter_nodes(&self) -> Range<usize> {
        self.voters()..self.nodes
    }

    /// Returns the number of nodes that join as voters.
    pub fn voters(&self) -> usize {
        self.nodes - self.non_voters
    }

    /// Returns the shortest one-way delay between two nodes.
    pub fn latency_min(&self, one: usize, other: usize) -> Duration {
        if self.non_voters == 1 && one.max(other) == self.voters() {
            DISTANT_ROUND_TRIP / 2
        } else {
            Duration::ZERO
        }
    }

    fn with_faults(turn: u64, random: &Random, length: Duration) -> Self {
        let mut faults = vec![Fault::ALL[turn as usize % Fault::ALL.len()]];
        let repeatable: Vec<_> = Fault::ALL.iter().filter(|one| !one.is_costly()).collect();
        faults.extend((0..random.between(2..=5)).map(|_| *random.pick(&repeatable)));
        // A delayed demotion can leave two voters, which tolerate no lost disk and no wrong clock.
        let needs_three_voters = |fault: &Fault| {
            matches!(
                fault,
                Fault::ReplaceMember | Fault::LoseDisk | Fault::ClockJump
            )
        };
        if needs_three_voters(&faults[0]) {
            faults.retain(|fault| *fault != Fault::ChangeRole);
        } else if faults.contains(&Fault::ChangeRole) {
            faults.retain(|fault| !needs_three_voters(fault));
        }
        if faults.len() == 1 {
            faults.push(Fault::Crash);
        }
        let (nodes, non_voters) = match turn % 10 {
            2 | 7 => (4, 1),
            4 => (5, 2),
            9 => (5, 0),
            _ => (3, 0),
        };

        let mut workloads = vec![Workload::ROTATION[turn as usize % Workload::ROTATION.len()]];
        for _ in 0..2 {
            let workload = random.pick(Workload::ROTATION);
            if !workloads.contains(&workload) {
                workloads.push(workload);
            }
        }
        // A snapshot from before a rekey would bring the old share back.
        let restores = turn % 6 == 1 && !faults.contains(&Fault::Rekey);
        // A restore is checked by the secrets that it brings back.
        if restores && !workloads.contains(&Workload::Secrets) {
            workloads.push(Workload::Secrets);
        }
        let (snapshot_threshold_bytes, trailing_logs) = if random.chance(40) {
            (random.between(4_000..=24_000), random.between(1..=5))
        } else {
            (64 << 20, 10_000)
        };
        let outage = Duration::from_secs(3_600 * random.pick(&[2, 48]));
        Self {
            nodes,
            non_voters,
            tick: Duration::from_millis(random.pick(&[2, 5, 5, 5, 5, 10])),
            heartbeat_ms: random.pick(&[50, 100, 200, 200, 200, 200]),
            election_max_ms: ELECTION_MAX_MS,
            snapshot_threshold_bytes,
            trailing_logs,
            latency_max: Duration::from_millis(random.pick(&[1, 10, 40])),
            disk_ms_max: random.pick(&[0, 5, 20, 40]),
            stalls_per_thousand: random.pick(&[0, 0, 5, 20]),
            pause_points_percent: random.pick(&[0, 20, 40, 40, 70]),
            wakeup_ms_max: random.pick(&[0, 0, 0, 100, 300]),
            has_degraded_standby: false,
            length,
            fault_gap_ms_max: random.pick(&[1_000, 2_500, 6_000]),
            outage: (!restores && random.chance(15)).then_some(outage),
            is_audited: random.chance(40),
            checks_states_often: random.chance(60),
            // A read lease relies on a clock that keeps running.
            confirms_reads_by_quorum: faults.contains(&Fault::Freeze) || random.chance(75),
            limits: if random.chance(40) {
                SmallLimits::choose(random, non_voters == 1)
            } else {
                SmallLimits::default()
            },
            // The survivors are chosen among the nodes that joined as voters.
            recovers: turn.is_multiple_of(3) && !faults.contains(&Fault::ChangeRole),
            loses_region: non_voters > 0 && !faults.contains(&Fault::ChangeRole),
            raises_version: false,
            liveness: None,
            script: Script::Workloads,
            faults,
            workloads,
            restores,
        }
    }

    /// A liveness run has the default limits unless it tests them, and nothing slows it but its one
    /// condition.
    fn with_liveness(self, liveness: Liveness, random: &Random) -> Self {
        // These seeds' turns are evenly spaced, and would select only some of the workloads.
        let any = random.pick(Workload::ROTATION);
        let (workloads, length) = match liveness.traffic {
            Traffic::Quiet => {
                let workload = random.pick(&[Workload::Expiry, Workload::Expiry, any]);
                (vec![workload], self.length * 4)
            }
            // The time that the node takes to rejoin is added to this length.
            Traffic::Steady(_) if liveness.loss == Loss::Disk => (vec![any], self.length),
            Traffic::Steady(_) => (vec![any], self.length * 2),
            Traffic::LateRenewals | Traffic::Bursts | Traffic::Heavy(_) => {
                (Vec::new(), self.length * 3)
            }
        };
        let limits = match liveness.traffic {
            Traffic::Bursts => SmallLimits::choose_write_queues(random, liveness.condition),
            _ => SmallLimits::default(),
        };
        let purges_often = liveness.loss == Loss::Disk;

        Self {
            liveness: Some(liveness),
            // The writes of a check would break the silence that other traffic needs.
            checks_states_often: matches!(liveness.traffic, Traffic::Steady(_)),
            tick: Duration::from_millis(5),
            snapshot_threshold_bytes: if purges_often { 12_000 } else { 64 << 20 },
            trailing_logs: if purges_often { 5 } else { 10_000 },
            latency_max: Duration::from_millis(1),
            disk_ms_max: 2,
            stalls_per_thousand: 0,
            pause_points_percent: 0,
            wakeup_ms_max: 0,
            limits,
            recovers: false,
            loses_region: false,
            faults: Vec::new(),
            restores: false,
            outage: None,
            workloads,
            length,
            ..self
        }
    }

    /// A history lasts long, so its steps are coarse and its nodes fast. Most keep the whole log, which
    /// a joining node then replays through the earlier recoveries.
    fn with_history(self, random: &Random) -> Self {
        let purges_often = random.chance(15);

        Self {
            script: Script::History,
            nodes: 7,
            non_voters: 0,
            tick: Duration::from_millis(10),
            heartbeat_ms: 200,
            snapshot_threshold_bytes: if purges_often { 12_000 } else { 64 << 20 },
            trailing_logs: if purges_often { 5 } else { 10_000 },
            latency_max: Duration::from_millis(random.pick(&[1, 10])),
            disk_ms_max: random.pick(&[0, 5]),
            stalls_per_thousand: 0,
            pause_points_percent: random.pick(&[0, 0, 0, 10]),
            wakeup_ms_max: 0,
            limits: SmallLimits::short_appends(),
            is_audited: false,
            recovers: false,
            loses_region: false,
            restores: false,
            outage: None,
            faults: Vec::new(),
            workloads: Vec::new(),
            ..self
        }
    }

    /// A failover run has the server's defaults, and healthy disks and links. Every third one has the
    /// election timeout for fast networks.
    fn with_failovers(self, turn: u64, random: &Random) -> Self {
        let is_fast = turn % 3 == 2;
        let (nodes, non_voters) = [(3, 0), (5, 0), (3, 0), (5, 2)][turn as usize % 4];

        Self {
            script: Script::Failover,
            nodes,
            non_voters,
            tick: Duration::from_millis(if is_fast { 2 } else { 5 }),
            heartbeat_ms: HEARTBEAT_MS,
            election_max_ms: if is_fast {
                FAST_ELECTION_MAX_MS
            } else {
                ELECTION_MAX_MS
            },
            snapshot_threshold_bytes: 64 << 20,
            trailing_logs: 10_000,
            latency_max: Duration::from_millis(if is_fast { 1 } else { random.pick(&[1, 5]) }),
            disk_ms_max: if is_fast { 5 } else { random.pick(&[2, 10]) },
            stalls_per_thousand: 0,
            pause_points_percent: 0,
            wakeup_ms_max: 0,
            length: self.length * 5,
            limits: SmallLimits::default(),
            checks_states_often: false,
            confirms_reads_by_quorum: true,
            is_audited: false,
            faults: Vec::new(),
            workloads: Vec::new(),
            ..self
        }
    }

    /// The only voter confirms its reads alone, while machines freeze and a second voter comes and goes.
    fn with_single_voter(self) -> Self {
        Self {
            nodes: 3,
            non_voters: 2,
            faults: vec![Fault::ChangeRole, Fault::Freeze, Fault::Isolate],
            confirms_reads_by_quorum: true,
            recovers: false,
            loses_region: false,
            ..self
        }
    }

    /// A standby falls behind only if the other nodes are fast and mostly healthy.
    fn with_degraded_standby(self) -> Self {
        Self {
            has_degraded_standby: true,
            latency_max: Duration::from_millis(1),
            disk_ms_max: 5,
            pause_points_percent: 0,
            wakeup_ms_max: 150,
            fault_gap_ms_max: 6_000,
            ..self
        }
    }
}
