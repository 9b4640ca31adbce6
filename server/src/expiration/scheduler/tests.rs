use std::collections::BTreeSet;

use super::*;
use crate::expiration::{
    jobs::{expiry, revoked_tokens},
    retry_queue::RetryQueue,
};

/// Returns the next `count` jobs to be scheduled, if only the `busy` jobs have work.
fn schedule(scheduler: &mut Scheduler, busy: &[&str], count: usize) -> Vec<&'static str> {
    let mut scheduled = Vec::new();
    for _ in 0..count {
        let kind = scheduler.order().find(|kind| busy.contains(&kind.name));
        let kind = kind.unwrap();
        scheduler.advance_past(kind);
        scheduled.push(kind.name);
    }
    scheduled
}

#[test]
fn expiry_takes_every_other_step_and_no_job_starves() {
    let count = |scheduled: &[&str], name: &str| scheduled.iter().filter(|n| **n == name).count();
    let mut scheduler = Scheduler::default();
    let busy = ["Expiry", "RevokedTokens", "RevokedPrefixes", "MarkerSweep"];
    let scheduled = schedule(&mut scheduler, &busy, 80);
    assert!(count(&scheduled, "Expiry") >= 40, "{scheduled:?}");
    assert!(busy.into_iter().all(|name| count(&scheduled, name) >= 8));
    let scheduled = schedule(&mut scheduler, &["Expiry", "RevokedTokens"], 40);
    let tokens = count(&scheduled, "RevokedTokens");
    assert!((5..=20).contains(&tokens), "{scheduled:?}");
    assert_eq!(
        schedule(&mut scheduler, &["RevokedTokens"], 3),
        ["RevokedTokens"; 3]
    );
    assert_eq!(schedule(&mut scheduler, &["Expiry"], 3), ["Expiry"; 3]);
}

/// Two jobs with one name would share one state, and the second would never run.
#[test]
fn job_names_are_unique() {
    let mut names = BTreeSet::new();
    for kind in JOB_ORDER.iter().filter(|kind| kind.name != "Expiry") {
        assert!(names.insert(kind.name), "{}", kind.name);
    }
}

/// While expiration is held (suspended) after a restore, only the jobs that delete by expiry time
/// stop. `tests/e2e/operations/backup` checks that the manager really runs the others.
#[test]
fn hold_stops_only_time_based_jobs() {
    let (scheduler, queue) = (Scheduler::default(), RetryQueue::default());
    let running = scheduler.order().filter(|kind| kind.can_run(true, &queue));
    assert_eq!(
        running.map(|kind| kind.name).collect::<Vec<_>>(),
        [
            "RevokedTokens",
            "RevokedPrefixes",
            "CleanupQueue",
            "RevokedCredentials",
            "MarkerSweep",
            "Events",
            "Quotas",
            "KvDeletions",
            "NamespaceDeletions",
            "ExpiredResponses"
        ]
    );
    let idle = scheduler
        .order()
        .filter(|kind| !kind.can_run(false, &queue));
    assert_eq!(
        idle.map(|kind| kind.name).collect::<Vec<_>>(),
        ["ExpiredResponses"]
    );
}

#[test]
fn batch_size_halves_on_rejection_and_grows_again() {
    let (mut scheduler, kind) = (Scheduler::default(), expiry::JOB);
    let mut sizes = Vec::new();
    while scheduler.shrink(kind, scheduler.rows_max(kind, false)) {
        sizes.push(scheduler.rows_max(kind, false));
    }
    assert_eq!(sizes, [128, 64, 32, 16, 8, 4, 2, 1]);
    assert_eq!(
        scheduler.rows_max(revoked_tokens::JOB, false),
        CLEANUP_ROWS_MAX
    );
    for expected in [2, 4, 8, 16, 32, 64, 128, 256, 256] {
        scheduler.grow(kind);
        assert_eq!(scheduler.rows_max(kind, false), expected);
    }
}

#[test]
fn steps_grow_with_the_writes_and_the_time_that_they_wait_for() {
    let (mut scheduler, kind) = (Scheduler::default(), expiry::JOB);
    for (took_ms, transactions, rows) in [
        (5, 10, 256),
        (5, 100, 800),
        (250, 1, 1_000),
        (1_500, 768, 2_048),
        (5, 1, 256),
    ] {
        scheduler.record_load(Duration::from_millis(took_ms), transactions);
        assert_eq!(scheduler.rows_max(kind, false), rows);
        assert_eq!(scheduler.rows_max(kind, true), CREDENTIAL_REVOCATION_BATCH);
    }
}
