//! Tests of event retention by age and size. Events are deleted in segments, and a stored "mark"
//! records each closed segment. The "floor" is the revision up to which events are no longer
//! available.

use super::*;
use crate::{
    state::{
        Event, EventKind, EventMarks, EventSubject, Events, Op, RestoreMarks, SecretEvent,
        SecretEvents, Txn, View,
    },
    token::tests::TestCluster,
    types::{
        Namespace, Path, UnixMillis,
        limits::{EVENT_AGE_MS_MAX, EVENT_SEGMENT_MS},
    },
};

fn emit_events(cluster: &mut TestCluster, bytes: usize) {
    let mut txn = Txn::default();
    let path = Path::parse("a").unwrap();
    for _ in 0..=bytes / 10 {
        txn.emit(Event {
            namespace: Namespace::ROOT,
            kind: EventKind::Revoked,
            subject: EventSubject::Prefix(path.clone()),
            at: cluster.now,
            token: None,
            owner: None,
            expires: None,
        });
    }
    cluster.apply(txn);
}

/// Runs one cleanup step.
fn step(cluster: &mut TestCluster, tidy: &mut EventTidy) -> Option<EventTidyStep> {
    let planned = {
        let view = View::root(&cluster.store, &cluster.barrier);
        tidy.step(&view, cluster.now, &mut cluster.random).unwrap()
    };
    let (txn, outcome) = planned?;
    cluster.apply(txn);
    tidy.record_commit(outcome);
    Some(outcome)
}

fn floor_and_row_counts(cluster: &TestCluster) -> (u64, usize, usize) {
    let view = View::root(&cluster.store, &cluster.barrier);
    let floor = floor(&view).unwrap();
    (
        floor,
        cluster.rows::<Events>().len(),
        cluster.rows::<EventMarks>().len(),
    )
}

#[test]
fn old_events_are_deleted_by_segment_and_raise_the_floor() {
    let (mut cluster, mut tidy) = (TestCluster::new(1), EventTidy::default());
    emit_events(&mut cluster, 10);
    emit_events(&mut cluster, 10);
    assert_eq!(step(&mut cluster, &mut tidy), None);
    cluster.now = UnixMillis::new(cluster.now.get() + EVENT_SEGMENT_MS);
    assert!(matches!(
        step(&mut cluster, &mut tidy),
        Some(EventTidyStep::Closed(2, _))
    ));
    emit_events(&mut cluster, 10);
    assert_eq!(step(&mut cluster, &mut tidy), None);
    assert_eq!(floor_and_row_counts(&cluster), (0, 3, 1));
    cluster.now = UnixMillis::new(cluster.now.get() + EVENT_AGE_MS_MAX);
    // The first segment is exactly at the age limit, so it is retained.
    assert!(matches!(
        step(&mut cluster, &mut tidy),
        Some(EventTidyStep::Closed(4, _))
    ));
    assert_eq!(step(&mut cluster, &mut tidy), None);
    cluster.now = UnixMillis::new(cluster.now.get() + 1);
    assert_eq!(
        step(&mut cluster, &mut tidy),
        Some(EventTidyStep::Deleted(2))
    );
    assert_eq!(floor_and_row_counts(&cluster), (2, 1, 1));
    assert_eq!(step(&mut cluster, &mut tidy), None);
    let view = View::root(&cluster.store, &cluster.barrier);
    assert_eq!(page(&view, 2, 9).unwrap().len(), 1);
    assert_eq!(page(&view, 4, 9).unwrap().len(), 0);
}

/// A new active node loads the closed segments from the marks, and counts the events written since.
#[test]
fn bytes_are_bounded_across_a_change_of_the_active_node() {
    const BYTES_MAX: u64 = 20_000;
    let fresh = || EventTidy::with_limits(BYTES_MAX, 1_000);
    let (mut cluster, mut tidy) = (TestCluster::new(2), fresh());
    let mut deleted = false;
    for round in 0..60 {
        emit_events(&mut cluster, 900);
        if round % 3 == 0 {
            tidy = fresh();
        }
        while let Some(outcome) = step(&mut cluster, &mut tidy) {
            deleted |= matches!(outcome, EventTidyStep::Deleted(_));
        }
        let bytes: usize = cluster
            .store
            .records()
            .iter()
            .filter(|(key, _)| key.starts_with(&[2, 60]))
            .map(|(_, stored)| stored.value.len())
            .sum();
        assert!(u64::try_from(bytes).unwrap() <= BYTES_MAX, "round {round}");
    }
    assert!(deleted);
    let (floor, rows, _) = floor_and_row_counts(&cluster);
    assert!(floor > 0 && rows > 0);
}

#[test]
fn secret_events_count_against_the_limits_and_are_deleted() {
    let (mut cluster, mut tidy) = (TestCluster::new(5), EventTidy::with_limits(2_000, 500));
    for round in 0..100 {
        let mut txn = Txn::default();
        txn.emit_secret_event(SecretEvent::RecordingStarted);
        cluster.apply(txn);
        if round % 20 == 0 {
            emit_events(&mut cluster, 10);
        }
        while step(&mut cluster, &mut tidy).is_some() {}
        assert!(cluster.rows::<SecretEvents>().len() < 50, "round {round}");
    }
    let (floor, ..) = floor_and_row_counts(&cluster);
    let rows = cluster.rows::<SecretEvents>();
    assert!(!rows.is_empty() && rows.iter().all(|row| row.key > floor));
    for _ in 0..3 {
        cluster.now = UnixMillis::new(cluster.now.get() + EVENT_AGE_MS_MAX + 1);
        while step(&mut cluster, &mut tidy).is_some() {}
    }
    assert!(cluster.rows::<SecretEvents>().is_empty());
}

/// Events from before a restore are below the floor, including any emitted while it was in
/// progress.
#[test]
fn restore_raises_the_floor_to_its_revision() {
    let (mut cluster, mut tidy) = (TestCluster::new(3), EventTidy::default());
    emit_events(&mut cluster, 10);
    let mut txn = Txn::default();
    txn.insert_plain::<RestoreMarks>(&(), &()).unwrap();
    emit_events(&mut cluster, 10);
    cluster.apply(txn);
    assert_eq!(floor_and_row_counts(&cluster).0, 3);
    emit_events(&mut cluster, 10);
    // The floor advances only once events newer than the restore are deleted.
    for _ in 0..3 {
        cluster.now = UnixMillis::new(cluster.now.get() + EVENT_AGE_MS_MAX + EVENT_SEGMENT_MS);
        while step(&mut cluster, &mut tidy).is_some() {}
    }
    assert_eq!(floor_and_row_counts(&cluster).0, 4);
}

#[test]
fn event_deletions_never_overlap() {
    let mut cluster = TestCluster::new(4);
    let mut ranges = Vec::new();
    for _ in 0..5 {
        // A new active node must continue from the stored floor.
        let mut tidy = EventTidy::default();
        emit_events(&mut cluster, 10);
        for _ in 0..3 {
            cluster.now = UnixMillis::new(cluster.now.get() + EVENT_AGE_MS_MAX + 1);
            let view = View::root(&cluster.store, &cluster.barrier);
            let step = tidy.step(&view, cluster.now, &mut cluster.random).unwrap();
            let Some((txn, outcome)) = step else { continue };
            ranges.extend(txn.ops().iter().filter_map(|op| match op {
                Op::DeleteRange(start, end) => Some((start.clone(), end.clone())),
                _ => None,
            }));
            cluster.apply(txn);
            tidy.record_commit(outcome);
        }
    }
    assert_eq!(ranges.len(), 5);
    assert!(ranges.windows(2).all(|pair| pair[0].1 == pair[1].0));
    assert_eq!(cluster.rows::<Events>().len(), 0);
}
