//! Background checks that export metrics and report problems to operators. They read only this
//! node's state, and never affect its readiness.

mod backlog;
mod caches;
mod certificates;
mod compaction;
mod integrity;
mod non_voters;
mod quotas;
mod record_counts;
mod recovery_point;
mod replication;
mod silence;
mod sustained;
mod voters;
mod write_backlog;

use std::{sync::Arc, time::Duration};

use tenure_edge::listen::TlsReload;
use tenure_platform::blocking::spawn_blocking;
use tokio::time::sleep;

pub(crate) use self::sustained::SustainedCondition;
use self::{
    backlog::BacklogCheck, caches::CacheMonitor, certificates::CertificateCheck,
    compaction::CompactionCheck, integrity::IntegrityCheck, non_voters::NonVoterCheck,
    quotas::QuotaGauges, record_counts::RecordCounter, recovery_point::RecoveryPointCheck,
    replication::ReplicationCheck, voters::VoterCheck, write_backlog::WriteBacklogCheck,
};
use crate::{
    instance::Instance,
    limits::MONITOR_CHECK_MS,
    state::{RecordChanges, StateView},
};

const CHECK_INTERVAL: Duration = Duration::from_millis(MONITOR_CHECK_MS);

/// Runs the checks until the task is cancelled. `certificates` holds the address and the TLS
/// configuration of each listener that has one.
pub async fn run(
    instance: Arc<Instance>,
    changes: Arc<RecordChanges>,
    certificates: Vec<(String, TlsReload)>,
) {
    // These are separate loops, so that a hung disk does not stop the checks that do not read from
    // it, and a long count of the records does not hide a write stall.
    tokio::join!(
        run_in_memory_checks(&instance, certificates),
        run_storage_checks(&instance, changes),
        run_compaction_check(&instance),
        run_cleanup_check(&instance),
    );
}

async fn run_in_memory_checks(instance: &Instance, listeners: Vec<(String, TlsReload)>) {
    let metrics = &instance.metrics.edge;
    let problems = &instance.problems;
    let certificates = CertificateCheck::new(metrics, listeners);
    let mut voters = VoterCheck::new(metrics);
    let mut non_voters = NonVoterCheck::new(metrics, instance.sealer.join_role(false));
    let replication = ReplicationCheck::new(metrics);
    let recovery_point = RecoveryPointCheck::new(metrics);
    let mut writes = WriteBacklogCheck::default();
    let mut integrity = IntegrityCheck::new(metrics);
    let caches = CacheMonitor::new(metrics);

    loop {
        caches.update(instance.state.keys.get());
        certificates.check(problems);
        writes.check(instance.state.node.has_write_backlog(), problems);
        if let Some(status) = instance.state.node.status() {
            voters.check(&status, problems);
            non_voters.check(&status, problems);
            replication.check(&status, problems);
        }

        let age = instance.state.node.recovery_point_age();
        recovery_point.check(age.unwrap_or_default(), problems);

        integrity.check(&instance.state.node, problems);

        sleep(CHECK_INTERVAL).await;
    }
}

async fn run_storage_checks(instance: &Arc<Instance>, changes: Arc<RecordChanges>) {
    let metrics = &instance.metrics.edge;
    let mut records = RecordCounter::new(metrics, changes);
    let mut checks = (BacklogCheck::new(metrics), QuotaGauges::new(metrics));
    loop {
        let counts = records.update(&instance.state.node).await;
        let instance = Arc::clone(instance);
        let checked = spawn_blocking(move || {
            let (backlog, quotas) = &mut checks;
            backlog.check(&instance.state, counts, &instance.problems);
            quotas.update(&instance.state);
            checks
        });
        // The task fails only when the runtime shuts down.
        let Ok(checked) = checked.await else { return };
        checks = checked;
        sleep(CHECK_INTERVAL).await;
    }
}

async fn run_cleanup_check(instance: &Instance) {
    loop {
        if let Ok(view) = instance.state.node.view() {
            let metrics = instance.metrics.expiration.clone();
            // A failed read is reported as a problem of its own.
            let _ = spawn_blocking(move || metrics.read_pending(&StateView(view))).await;
        }

        sleep(CHECK_INTERVAL).await;
    }
}

async fn run_compaction_check(instance: &Instance) {
    let mut compactions = CompactionCheck::new(&instance.metrics.edge);

    loop {
        let node = instance.state.node.clone();
        if let Ok(Some(sample)) = spawn_blocking(move || node.database_stats()).await {
            compactions.check(&sample, &instance.problems);
        }

        sleep(CHECK_INTERVAL).await;
    }
}
