//! Tests of the cubbyhole and its stored rows.

use std::num::NonZeroU32;

use tenure_core::{
    random::Random,
    refusal::Refusal,
    state::{CleanupQueue, CleanupTask, CubbyholeRecord, CubbyholeSecrets, Cubbyholes, Row, Txn},
    token::{self, Context, CreateRequest, Revoke, Target, authorize, identify},
    types::{PolicySet, Secret, TokenId},
};

use crate::testing::*;

fn write(world: &mut TestCluster, token: &TokenId, path: &str, data: &str) -> Result<(), Refusal> {
    world
        .ask_as(token, path, TestRequest::Write(data.as_bytes()))
        .map(drop)
}

fn read(world: &mut TestCluster, token: &TokenId, path: &str) -> Result<Value, Refusal> {
    world.ask_as(token, path, TestRequest::Read(b"")).map(shown)
}

/// Returns the number of secret rows and summary rows.
fn kept(world: &TestCluster) -> (usize, usize) {
    let secrets = world.rows::<CubbyholeSecrets>().len();
    (secrets, world.rows::<Cubbyholes>().len())
}

/// Cleans up the cubbyholes of removed tokens, one secret per step.
fn clean_up(world: &mut TestCluster) {
    while let Some(left) = world.rows::<CleanupQueue>().pop() {
        let CleanupTask::Cubbyhole(token) = left.key else {
            panic!("{:?}", left.key);
        };
        let step = |context: Context<'_>, _: &mut dyn Random| {
            token::clean_up_cubbyhole(context, &token, 1)
        };
        while world.commit(step).unwrap() {}
    }
}

fn revoke(world: &mut TestCluster, token: &TokenId) {
    let root = world.root.clone();
    world
        .commit(|context, random| {
            let caller = identify(context, &root)?;
            let action = Revoke(Target::Id(token.clone()));
            token::revoke(&authorize(context, &caller, action)?, random)
        })
        .unwrap();
}

#[test]
fn it_is_the_tokens_own() {
    let mut world = TestCluster::new(1);
    let (one, other, root) = (world.child(), world.child(), world.root.clone());
    write(&mut world, &one, "cubbyhole/a/b", r#"{"k":"v"}"#).unwrap();
    write(&mut world, &one, "cubbyhole/c", r#"{"k":"v"}"#).unwrap();
    assert_eq!(
        read(&mut world, &one, "cubbyhole/a/b").unwrap(),
        json!({"k": "v"})
    );
    for stranger in [&other, &root] {
        let seen = read(&mut world, stranger, "cubbyhole/a/b");
        assert_eq!(reason(seen), "SECRET_NOT_FOUND");
        let listed = world.ask_as(stranger, "cubbyhole/", TestRequest::List("", 10));
        assert_eq!(reason(listed), "SECRET_NOT_FOUND");
    }
    let page = world
        .ask_as(&one, "cubbyhole/", TestRequest::List("", 1))
        .unwrap();
    assert_eq!(page.keys, ["a/"]);
    let page = world
        .ask_as(&one, "cubbyhole", TestRequest::List(&page.next_page, 1))
        .unwrap();
    assert_eq!(
        (page.keys, page.next_page),
        (vec!["c".to_owned()], String::new())
    );
    // A write replaces the whole secret.
    write(&mut world, &one, "cubbyhole/c", r#"{"z":1}"#).unwrap();
    assert_eq!(
        read(&mut world, &one, "cubbyhole/c").unwrap(),
        json!({"z": 1})
    );
    for path in ["cubbyhole/a/b", "cubbyhole/c", "cubbyhole/c"] {
        world.ask_as(&one, path, TestRequest::Delete).unwrap();
    }
    assert_eq!(kept(&world), (0, 0));
    assert_eq!(
        reason(write(&mut world, &one, "cubbyhole/c", "{}")),
        "INVALID_ARGUMENT"
    );
    assert_eq!(
        reason(write(&mut world, &one, "cubbyhole", r#"{"k":1}"#)),
        "PERMISSION_DENIED"
    );
}

#[test]
fn it_dies_with_the_token() {
    let mut world = TestCluster::new(2);
    let (token, other) = (world.child(), world.child());
    for path in ["cubbyhole/a", "cubbyhole/a/b", "cubbyhole/c"] {
        write(&mut world, &token, path, r#"{"k":"v"}"#).unwrap();
    }
    write(&mut world, &other, "cubbyhole/a", r#"{"k":"v"}"#).unwrap();
    revoke(&mut world, &token);
    assert_eq!(kept(&world), (4, 1));
    clean_up(&mut world);
    assert_eq!(kept(&world), (1, 1));
    revoke(&mut world, &other);
    clean_up(&mut world);
    // If the token has children, the tombstone's cleanup removes the cubbyhole.
    let token = world.child();
    let parent = token.clone();
    world
        .commit(|context, random| {
            let caller = identify(context, &parent)?;
            let permit = authorize(context, &caller, token::Create::default())?;
            token::create(&permit, CreateRequest::default(), random)
        })
        .unwrap();
    write(&mut world, &token, "cubbyhole/a", r#"{"k":"v"}"#).unwrap();
    revoke(&mut world, &token);
    assert_eq!(
        reason(read(&mut world, &token, "cubbyhole/a")),
        "INVALID_TOKEN"
    );
    let mut cursor = token::Cursor::default();
    let hash = world.barrier.token_hash(&token);
    for _ in 0..10 {
        let progress = world.commit(|context, _| token::clean_up(context, &hash, cursor, 100));
        match progress.unwrap() {
            token::Progress::More(next) => cursor = next,
            token::Progress::Done => break,
        }
    }
    clean_up(&mut world);
    assert_eq!(kept(&world), (0, 0));
}

/// The size of a write's transaction does not depend on the cubbyhole's other secrets.
#[test]
fn a_small_write_is_small() {
    let mut world = TestCluster::new(6);
    let token = world.child();
    let large = format!(r#"{{"k":"{}"}}"#, "x".repeat(1_000_000));
    write(&mut world, &token, "cubbyhole/large", &large).unwrap();
    for (path, ask) in [
        ("cubbyhole/s", TestRequest::Write(br#"{"k":"small"}"#)),
        ("cubbyhole/s", TestRequest::Write(br#"{"k":"again"}"#)),
        ("cubbyhole/s", TestRequest::Delete),
    ] {
        let mut bytes = 0;
        world
            .commit(|context, random| {
                let caller = identify(context, &token)?;
                let planned = plan(context, &caller, path, ask, random)?;
                bytes = planned.txn.size_bytes();
                Ok::<_, Refusal>(planned)
            })
            .unwrap();
        assert!((1..500).contains(&bytes), "{bytes} bytes");
    }
}

/// A cubbyhole in the old single-record format is readable, and the next write gives each secret a
/// row.
#[test]
fn one_of_an_older_version_is_taken_over() {
    let mut world = TestCluster::new(7);
    let token = world.child();
    let secrets = ["a", "b/c", "d"].map(|path| {
        let data = format!(r#"{{"is":"{path}"}}"#);
        (path.to_owned(), Secret::new(data.into_bytes()))
    });
    let old = CubbyholeRecord {
        secrets: secrets.into(),
        ..CubbyholeRecord::default()
    };
    let (hash, mut txn) = (world.barrier.token_hash(&token), Txn::default());
    txn.insert::<Cubbyholes>(&world.barrier, &hash, &old, &mut world.random)
        .unwrap();
    world.store.commit(txn.into_ops());
    let names = |world: &mut TestCluster| {
        let page = world.ask_as(&token, "cubbyhole", TestRequest::List("", 10));
        page.unwrap().keys
    };
    let is = |path: &str| json!({ "is": path });
    assert_eq!(
        read(&mut world, &token, "cubbyhole/b/c").unwrap(),
        is("b/c")
    );
    assert_eq!(names(&mut world), ["a", "b/", "d"]);

    write(&mut world, &token, "cubbyhole/a", r#"{"is":"new"}"#).unwrap();
    assert_eq!(kept(&world), (3, 1));
    let count = &world.rows::<Cubbyholes>()[0].value;
    assert_eq!((count.secrets.len(), count.rows), (0, 3));
    assert_eq!(read(&mut world, &token, "cubbyhole/a").unwrap(), is("new"));
    assert_eq!(
        read(&mut world, &token, "cubbyhole/b/c").unwrap(),
        is("b/c")
    );
    assert_eq!(names(&mut world), ["a", "b/", "d"]);
    for path in ["a", "b/c", "d"] {
        let path = format!("cubbyhole/{path}");
        world.ask_as(&token, &path, TestRequest::Delete).unwrap();
    }
    assert_eq!(kept(&world), (0, 0));
}

/// Rows that are older than the token must be ignored.
#[test]
fn a_token_made_anew_does_not_see_the_old_ones() {
    let mut world = TestCluster::new(3);
    let token = world.child();
    write(&mut world, &token, "cubbyhole/a", r#"{"k":"v"}"#).unwrap();
    // Simulate rows left behind by an earlier token with the same custom ID.
    let mut txn = Txn::default();
    for row in world.rows::<Cubbyholes>() {
        let row = Row {
            create_revision: 1,
            ..row
        };
        txn.update::<Cubbyholes>(&world.barrier, &row, &mut world.random)
            .unwrap();
    }
    for row in world.rows::<CubbyholeSecrets>() {
        let row = Row {
            create_revision: 1,
            ..row
        };
        txn.update::<CubbyholeSecrets>(&world.barrier, &row, &mut world.random)
            .unwrap();
    }
    world.store.commit(txn.into_ops());
    let listed = world.ask_as(&token, "cubbyhole", TestRequest::List("", 10));
    assert_eq!(reason(listed), "SECRET_NOT_FOUND");
    assert_eq!(
        reason(read(&mut world, &token, "cubbyhole/a")),
        "SECRET_NOT_FOUND"
    );
    write(&mut world, &token, "cubbyhole/b", r#"{"k":1}"#).unwrap();
    assert_eq!(
        reason(read(&mut world, &token, "cubbyhole/a")),
        "SECRET_NOT_FOUND"
    );
    assert_eq!(
        read(&mut world, &token, "cubbyhole/b").unwrap(),
        json!({"k": 1})
    );
}

#[test]
fn nothing_is_written_behind_the_last_use() {
    let mut world = TestCluster::new(4);
    let root = world.root.clone();
    let token = world
        .commit(|context, random| {
            let caller = identify(context, &root)?;
            let permit = authorize(context, &caller, token::Create::default())?;
            let request = CreateRequest {
                policies: PolicySet::parse(["default"]).unwrap(),
                num_uses: NonZeroU32::new(1),
                ..CreateRequest::default()
            };
            token::create(&permit, request, random)
        })
        .unwrap()
        .id;
    let written = world.commit(|context, random| {
        let caller = identify(context, &token)?;
        let spent = token::spend_use(context, &caller, random)?;
        plan(
            context,
            &spent.response,
            "cubbyhole/a",
            TestRequest::Write(br#"{"k":1}"#),
            random,
        )
    });
    assert_eq!(reason(written), "LAST_USE");
}

#[test]
fn it_is_bounded() {
    let mut world = TestCluster::new(5);
    let token = world.child();
    let half = format!(r#"{{"k":"{}"}}"#, "x".repeat(600_000));
    write(&mut world, &token, "cubbyhole/a", &half).unwrap();
    assert_eq!(
        reason(write(&mut world, &token, "cubbyhole/b", &half)),
        "CUBBYHOLE_FULL"
    );
    write(&mut world, &token, "cubbyhole/a", r#"{"k":1}"#).unwrap();
    for index in 1..256 {
        write(
            &mut world,
            &token,
            &format!("cubbyhole/{index}"),
            r#"{"k":1}"#,
        )
        .unwrap();
    }
    assert_eq!(
        reason(write(&mut world, &token, "cubbyhole/more", r#"{"k":1}"#)),
        "CUBBYHOLE_FULL"
    );
}
