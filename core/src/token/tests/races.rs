//! Plans two requests on the same state, and checks that their read and write sets conflict
//! whenever one must observe the other.

use super::*;
use crate::{
    state::{Op, Reads, Txn},
    types::limits::CLEANUP_ROWS_MAX,
};

/// Mirrors the resolver: returns whether any write touches the read set.
pub(crate) fn conflict(reads: &Reads, txn: Txn) -> bool {
    let inside = |key: &[u8]| {
        reads.keys.iter().any(|read| read == key)
            || reads
                .ranges
                .iter()
                .any(|(start, end)| **start <= *key && key < end)
    };
    txn.into_ops().iter().any(|op| match op {
        Op::Put { key, .. } | Op::Delete(key) => inside(key),
        // No plan reads events.
        Op::PutAtRevision { .. } => false,
        Op::DeleteRange(..) => true,
    })
}

/// Plans an operation without committing it.
pub(crate) fn plan<T, E: std::fmt::Debug>(
    world: &mut TestCluster,
    operation: impl FnOnce(Context<'_>, &mut dyn Random) -> Result<Plan<T>, E>,
) -> (Reads, Txn) {
    let view = View::new(&world.store, &world.barrier);
    let (ttl, now) = (&world.ttl, world.now);
    let context = Context {
        view: &view,
        revocations: &world.revocations,
        cache: &world.cache,
        ttl,
        now,
        sent: &(),
        remote: None,
        wrap_ttl: None,
    };
    let txn = operation(context, &mut world.random).unwrap().txn;
    (view.into_reads(), txn)
}

fn plan_create(world: &mut TestCluster, caller: &TokenId) -> (Reads, Txn) {
    plan(world, |context, random| {
        let caller = identify(context, caller)?;
        create(
            &authorize(context, &caller, Create::default())?,
            CreateRequest::default(),
            random,
        )
    })
}

fn plan_revoke(world: &mut TestCluster, caller: &TokenId, target: &TokenId) -> (Reads, Txn) {
    plan(world, |context, random| {
        let caller = identify(context, caller)?;
        revoke(
            &authorize(context, &caller, Revoke(Target::Id(target.clone())))?,
            random,
        )
    })
}

#[test]
fn a_child_and_the_revocation_of_an_ancestor_collide() {
    let (mut world, root) = TestCluster::with_root(1);
    let top = world.create(&root, CreateRequest::default()).unwrap().id;
    let middle = world.create(&top, CreateRequest::default()).unwrap().id;
    let leaf = world.create(&middle, CreateRequest::default()).unwrap().id;
    // Creation conflicts with a tombstone on any ancestor, and with direct deletion of the parent.
    for revoked in [&top, &middle, &leaf] {
        let (create_reads, create) = plan_create(&mut world, &leaf);
        let (revoke_reads, revoke) = plan_revoke(&mut world, &root, revoked);
        assert!(conflict(&create_reads, revoke));
        // In the other order, a tombstone needs no conflict, because it also revokes the new child.
        if revoked == &leaf {
            assert!(conflict(&revoke_reads, create));
        }
    }
}

#[test]
fn a_child_and_revoke_orphan_collide() {
    let (mut world, root) = TestCluster::with_root(2);
    let parent = world.create(&root, CreateRequest::default()).unwrap().id;
    world.child(&parent, "a");
    let (create_reads, _) = plan_create(&mut world, &parent);
    let (_, cut) = plan(&mut world, |context, random| {
        let caller = identify(context, &root)?;
        let action = RevokeOrphan(Target::Id(parent.clone()));
        revoke_orphan(&authorize(context, &caller, action)?, random)
    });
    assert!(conflict(&create_reads, cut));
}

#[test]
fn two_uses_collide_and_two_children_do_not() {
    let (mut world, root) = TestCluster::with_root(3);
    let request = CreateRequest {
        num_uses: std::num::NonZeroU32::new(5),
        ..CreateRequest::default()
    };
    let limited = world.create(&root, request).unwrap().id;
    let spend = |world: &mut TestCluster| {
        plan(world, |context, random| {
            let caller = identify(context, &limited)?;
            spend_use(context, &caller, random)
        })
    };
    let (reads, _) = spend(&mut world);
    let (_, txn) = spend(&mut world);
    assert!(conflict(&reads, txn));

    let (reads, _) = plan_create(&mut world, &root);
    let (_, txn) = plan_create(&mut world, &root);
    assert!(!conflict(&reads, txn));
}

#[test]
fn one_chosen_id_is_given_once() {
    let (mut world, root) = TestCluster::with_root(4);
    let chosen = |world: &mut TestCluster| {
        plan(world, |context, random| {
            let caller = identify(context, &root)?;
            let id = Some(TokenId::custom("chosen-id").unwrap());
            create(
                &authorize(context, &caller, Create::default())?,
                CreateRequest {
                    id,
                    ..CreateRequest::default()
                },
                random,
            )
        })
    };
    let (reads, _) = chosen(&mut world);
    let (_, txn) = chosen(&mut world);
    assert!(conflict(&reads, txn));
}

#[test]
fn a_renewal_and_the_end_of_the_same_token_collide() {
    let (mut world, root) = TestCluster::with_root(5);
    let id = world.child(&root, "a");
    let (renew_reads, renewal) = plan(&mut world, |context, random| {
        let caller = identify(context, &id)?;
        renew(
            &authorize(context, &caller, Renew(Target::Caller, of("1h")))?,
            None,
            random,
        )
    });
    let row = world.rows::<TimeIndex>()[0].key.clone();
    world.now = row.at;
    let (expire_reads, end) = plan(&mut world, |context, random| {
        expire(context, std::slice::from_ref(&row), random)
    });
    assert!(conflict(&renew_reads, end));
    assert!(conflict(&expire_reads, renewal));
}

/// While a cleanup is paused below a token, that token is deleted by other means and recreated with
/// the same custom ID. The resumed cleanup must not delete the new token.
#[test]
fn a_token_made_anew_outlives_the_clean_up_of_the_old_one() {
    let (mut world, root) = TestCluster::with_root(6);
    let ask = |id, ttl| CreateRequest {
        id,
        ttl,
        policies: policies(&["root"]),
        ..CreateRequest::default()
    };
    let top = world.create(&root, ask(None, of("1000h"))).unwrap().id;
    let chosen = || Some(TokenId::custom("chosen-id").unwrap());
    let old = world.create(&top, ask(chosen(), of("1h"))).unwrap().id;
    for _ in 0..CLEANUP_ROWS_MAX {
        world.child(&old, "a");
    }
    world.revoke(&root, Target::Id(top.clone())).unwrap();
    let hash = world.barrier.token_hash(&top);
    let step = |world: &mut TestCluster, cursor| {
        world
            .commit(|context, _| clean_up(context, &hash, cursor, CLEANUP_ROWS_MAX))
            .unwrap()
    };
    let Progress::More(mut cursor) = step(&mut world, Cursor::default()) else {
        panic!("cleanup of this many children must take more than one step");
    };
    world.wait("2h");
    while world.expire(64) {}
    let again = world.create(&root, ask(chosen(), of("1h")));
    assert!(
        again.is_err(),
        "the old token's record must keep its ID taken"
    );
    world.clean_up(&world.barrier.token_hash(&old));
    world.create(&root, ask(chosen(), of("1h"))).unwrap();
    while let Progress::More(next) = step(&mut world, cursor) {
        cursor = next;
    }
    assert!(world.alive(&old));
    // Only root and the new token remain.
    assert_eq!(world.counts(), [2, 2, 1, 1]);
}

/// Each of the last two root tokens can revoke itself without a warning while the other is valid.
/// The second to commit must conflict, so that it is planned again and warned.
#[test]
fn the_ends_of_the_last_two_root_tokens_collide() {
    let (mut world, root) = TestCluster::with_root(7);
    let orphan = |world: &mut TestCluster, ttl| {
        let wish = CreateRequest {
            policies: policies(&["root"]),
            ttl,
            ..CreateRequest::default()
        };
        let made = world.create_at(&root, CreatePath::Orphan, wish);
        made.unwrap().id
    };
    let other = orphan(&mut world, TtlRequest::default());
    let (reads, end) = plan_revoke(&mut world, &root, &root);
    let (reads_of_other, end_of_other) = plan_revoke(&mut world, &other, &other);
    assert!(conflict(&reads, end_of_other));
    assert!(conflict(&reads_of_other, end));

    // Cleanup of a terminated root token causes no conflict.
    world.revoke(&root, Target::Id(other)).unwrap();
    orphan(&mut world, of("1h"));
    world.wait("2h");
    let (reads, _) = plan_revoke(&mut world, &root, &root);
    let rows = world.rows::<TimeIndex>().into_iter().map(|row| row.key);
    let rows: Vec<_> = rows.collect();
    assert_eq!(rows.len(), 1);
    let (_, clean_up) = plan(&mut world, |context, random| expire(context, &rows, random));
    assert!(!conflict(&reads, clean_up));
}

fn for_an_hour() -> CreateRequest {
    CreateRequest {
        ttl: of("1h"),
        ..CreateRequest::default()
    }
}

#[test]
fn a_caller_of_an_older_view_is_looked_at_again() {
    let (mut world, root) = TestCluster::with_root(5);
    let token = world.create(&root, for_an_hour()).unwrap().id;
    let seen = world.read(|context| identify(context, &token)).unwrap();
    let asks = |world: &TestCluster| {
        world.read(|context| authorize(context, &seen, Lookup(Target::Caller)).map(drop))
    };
    assert_eq!(reason(asks(&world)), "OK");
    // On a new view, the plan depends on everything that the caller's validity does, as if it had
    // been identified there.
    let (reads, _) = plan(&mut world, |context, random| {
        renew(
            &authorize(context, &seen, Renew(Target::Caller, of("1h")))?,
            None,
            random,
        )
    });
    let (_, revoked) = plan_revoke(&mut world, &root, &token);
    assert!(conflict(&reads, revoked));
    world.revoke(&root, Target::Id(token)).unwrap();
    assert_eq!(reason(asks(&world)), "INVALID_TOKEN");
}

#[test]
fn a_caller_is_looked_at_again_when_time_went_on() {
    let (mut world, root) = TestCluster::with_root(6);
    let token = world.create(&root, for_an_hour()).unwrap().id;
    let view = View::new(&world.store, &world.barrier);
    let at = |now| Context {
        view: &view,
        revocations: &world.revocations,
        cache: &world.cache,
        ttl: &world.ttl,
        now,
        sent: &(),
        remote: None,
        wrap_ttl: None,
    };
    let seen = identify(at(world.now), &token).unwrap();
    let later = world.now.saturating_add("1h".parse().unwrap());
    let asked = |now| authorize(at(now), &seen, Lookup(Target::Caller)).map(drop);
    assert_eq!(reason(asked(world.now)), "OK");
    assert_eq!(reason(asked(later)), "INVALID_TOKEN");
}
