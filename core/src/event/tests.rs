//! Tests of event retention by age and size.

use super::*;
use crate::{
    state::{About, Event, EventKind, EventMarks, Events, Op, RestoreMarks, Txn, View},
    token::tests::TestCluster,
    types::{
        Path, UnixMillis,
        limits::{EVENT_AGE_MS_MAX, EVENT_STRETCH_MS},
    },
};

fn tell(world: &mut TestCluster, bytes: usize) {
    let mut txn = Txn::default();
    let path = Path::parse("a").unwrap();
    for _ in 0..=bytes / 10 {
        txn.tell(Event {
            kind: EventKind::Revoked,
            about: About::Prefix(path.clone()),
            at: world.now,
            token: None,
            owner: None,
            expires: None,
        });
    }
    world.apply(txn);
}

/// Runs one cleanup step.
fn step(world: &mut TestCluster, tidy: &mut Tidy) -> Option<Tidied> {
    let planned = {
        let view = View::new(&world.store, &world.barrier);
        tidy.step(&view, world.now, &mut world.random).unwrap()
    };
    let (txn, done) = planned?;
    world.apply(txn);
    tidy.settle(done);
    Some(done)
}

fn now(world: &TestCluster) -> (u64, usize, usize) {
    let view = View::new(&world.store, &world.barrier);
    let floor = floor(&view).unwrap();
    (
        floor,
        world.rows::<Events>().len(),
        world.rows::<EventMarks>().len(),
    )
}

#[test]
fn old_events_go_in_stretches_and_the_floor_says_so() {
    let (mut world, mut tidy) = (TestCluster::new(1), Tidy::default());
    tell(&mut world, 10);
    tell(&mut world, 10);
    assert_eq!(step(&mut world, &mut tidy), None);
    world.now = UnixMillis::new(world.now.get() + EVENT_STRETCH_MS);
    assert!(matches!(
        step(&mut world, &mut tidy),
        Some(Tidied::Closed(2, _))
    ));
    tell(&mut world, 10);
    assert_eq!(step(&mut world, &mut tidy), None);
    assert_eq!(now(&world), (0, 3, 1));
    world.now = UnixMillis::new(world.now.get() + EVENT_AGE_MS_MAX);
    // The first segment is exactly at the age limit, so it is retained.
    assert!(matches!(
        step(&mut world, &mut tidy),
        Some(Tidied::Closed(4, _))
    ));
    assert_eq!(step(&mut world, &mut tidy), None);
    world.now = UnixMillis::new(world.now.get() + 1);
    assert_eq!(step(&mut world, &mut tidy), Some(Tidied::Deleted(2)));
    assert_eq!(now(&world), (2, 1, 1));
    assert_eq!(step(&mut world, &mut tidy), None);
    let view = View::new(&world.store, &world.barrier);
    assert_eq!(page(&view, 2, 9).unwrap().len(), 1);
    assert_eq!(page(&view, 4, 9).unwrap().len(), 0);
}

/// A new active node loads the closed segments from the marks, and counts the events written since.
#[test]
fn bytes_are_bounded_across_a_change_of_the_active_node() {
    const BYTES_MAX: u64 = 20_000;
    let fresh = || Tidy::within(BYTES_MAX, 1_000);
    let (mut world, mut tidy) = (TestCluster::new(2), fresh());
    let mut deleted = false;
    for round in 0..60 {
        tell(&mut world, 900);
        if round % 3 == 0 {
            tidy = fresh();
        }
        while let Some(done) = step(&mut world, &mut tidy) {
            deleted |= matches!(done, Tidied::Deleted(_));
        }
        let bytes: usize = world
            .store
            .records()
            .iter()
            .filter(|(key, _)| key.starts_with(&[2, 60]))
            .map(|(_, stored)| stored.value.len())
            .sum();
        assert!(u64::try_from(bytes).unwrap() <= BYTES_MAX, "round {round}");
    }
    assert!(deleted);
    let (floor, rows, _) = now(&world);
    assert!(floor > 0 && rows > 0);
}

/// Events from before a restore are below the floor, including any emitted while it was in
/// progress.
#[test]
fn a_restore_is_a_floor_at_its_own_revision() {
    let (mut world, mut tidy) = (TestCluster::new(3), Tidy::default());
    tell(&mut world, 10);
    let mut txn = Txn::default();
    txn.insert_plain::<RestoreMarks>(&(), &()).unwrap();
    tell(&mut world, 10);
    world.apply(txn);
    assert_eq!(now(&world).0, 3);
    tell(&mut world, 10);
    // The floor advances only once events newer than the restore are deleted.
    for _ in 0..3 {
        world.now = UnixMillis::new(world.now.get() + EVENT_AGE_MS_MAX + EVENT_STRETCH_MS);
        while step(&mut world, &mut tidy).is_some() {}
    }
    assert_eq!(now(&world).0, 4);
}

#[test]
fn event_deletions_never_overlap() {
    let mut world = TestCluster::new(4);
    let mut ranges = Vec::new();
    for _ in 0..5 {
        // A new active node must continue from the stored floor.
        let mut tidy = Tidy::default();
        tell(&mut world, 10);
        for _ in 0..3 {
            world.now = UnixMillis::new(world.now.get() + EVENT_AGE_MS_MAX + 1);
            let view = View::new(&world.store, &world.barrier);
            let step = tidy.step(&view, world.now, &mut world.random).unwrap();
            let Some((txn, done)) = step else { continue };
            ranges.extend(txn.ops().iter().filter_map(|op| match op {
                Op::DeleteRange(start, end) => Some((start.clone(), end.clone())),
                _ => None,
            }));
            world.apply(txn);
            tidy.settle(done);
        }
    }
    assert_eq!(ranges.len(), 5);
    assert!(ranges.windows(2).all(|pair| pair[0].1 == pair[1].0));
    assert_eq!(world.rows::<Events>().len(), 0);
}
