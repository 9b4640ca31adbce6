//! Scheduled snapshots. The active node writes each snapshot to a directory or to S3, reads it back,
//! decodes every record, and only then deletes older ones. The file names at the destination are the
//! only record of the schedule, so it continues across restarts and failovers.

mod destination;
mod directory;
mod history;
mod names;
mod report;
mod runner;
mod s3;

use std::sync::Arc;

use futures_util::future::join_all;
use tenure_edge::telemetry::Metrics;
use tenure_raft::node::Node;
use tokio_util::sync::CancellationToken;

use self::{report::Reporter, runner::Runner};
use crate::{config::SnapshotSchedule, problems::Problems, state::Keys};

/// A node's snapshot schedules.
#[derive(Clone)]
pub struct Scheduler {
    node: Node,
    keys: Arc<Keys>,
    schedules: Vec<SnapshotSchedule>,
    reporter: Reporter,
}

impl Scheduler {
    /// Creates the scheduler and registers its metrics.
    pub fn new(
        node: Node,
        keys: Arc<Keys>,
        schedules: Vec<SnapshotSchedule>,
        metrics: &Metrics,
        problems: Arc<Problems>,
    ) -> Self {
        let reporter = Reporter::new(&schedules, metrics, problems);
        let names = schedules.iter().map(|schedule| schedule.name.clone());
        node.announce_snapshot_schedules(names.collect());
        Self {
            node,
            keys,
            schedules,
            reporter,
        }
    }

    /// Runs the schedules until `deactivated` is cancelled, which abandons any snapshot in progress.
    pub fn start(&self, deactivated: CancellationToken) {
        let Some(cluster_id) = self.node.cluster_id() else {
            return;
        };
        let node = self.node.clone();
        let reporter = self.reporter.clone();
        let runner = |schedule: &SnapshotSchedule| {
            let failures = reporter.failures(schedule);
            Runner::new(
                self.node.clone(),
                Arc::clone(&self.keys),
                cluster_id,
                schedule.clone(),
                failures,
            )
        };
        let runners: Vec<_> = self.schedules.iter().map(runner).collect();
        tokio::spawn(async move {
            // The reporter runs concurrently with the schedules, so that it also notices a schedule
            // that hangs. It runs even without schedules, to notice those that this node lacks.
            let schedules = join_all(runners.iter().map(Runner::run));
            let work = async { tokio::join!(schedules, reporter.follow(&node, &runners)) };
            deactivated.run_until_cancelled(work).await;
            reporter.withdraw();
        });
    }
}
