//! The settings that a seed chooses for its run. Each run enables only some of the faults, workloads
//! and pause points, so that those occur densely and no other one masks them.

use std::time::Duration;

use crate::{faults::Fault, random::Random, workloads::Workload};

/// The settings of one run.
#[derive(Debug)]
pub struct Plan {
    pub nodes: usize,
    /// The simulated time of one step.
    pub tick: Duration,
    pub heartbeat_ms: u64,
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
    /// How long faults are injected.
    pub length: Duration,
    /// The longest time between the start of two faults.
    pub fault_gap_ms_max: u64,
    /// The kinds of fault. The first one is injected first.
    pub faults: Vec<Fault>,
    pub workloads: Vec<Workload>,
    /// Whether the run ends by restoring a snapshot.
    pub restores: bool,
}

impl Plan {
    /// Chooses the settings. Consecutive seeds take turns through all faults and workloads, so that
    /// a short range of seeds covers every one.
    pub fn new(seed: u64, random: &Random, length: Duration) -> Self {
        let mut faults = vec![Fault::ALL[seed as usize % Fault::ALL.len()]];
        let repeatable: Vec<_> = Fault::ALL.iter().filter(|one| !one.is_costly()).collect();
        faults.extend((0..random.between(2..=5)).map(|_| *random.pick(&repeatable)));

        let mut workloads = vec![Workload::ALL[seed as usize % Workload::ALL.len()]];
        for _ in 0..2 {
            let workload = random.pick(Workload::ALL);
            if !workloads.contains(&workload) {
                workloads.push(workload);
            }
        }
        // A restore is checked by the secrets that it brings back.
        let restores = seed % 6 == 1;
        if restores && !workloads.contains(&Workload::Secrets) {
            workloads.push(Workload::Secrets);
        }
        let (snapshot_threshold_bytes, trailing_logs) = match random.chance(40) {
            true => (random.between(4_000..=24_000), random.between(1..=5)),
            false => (64 << 20, 10_000),
        };
        let plan = Self {
            nodes: if seed % 5 == 4 { 5 } else { 3 },
            tick: Duration::from_millis(random.pick(&[2, 5, 5, 5, 5, 10])),
            heartbeat_ms: random.pick(&[50, 100, 200, 200, 200, 200]),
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
            faults,
            workloads,
            restores,
        };
        match random.chance(30) {
            true => plan.with_degraded_standby(),
            false => plan,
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
