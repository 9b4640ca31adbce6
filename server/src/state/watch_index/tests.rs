//! Tests of which streams the index wakes, and when.

use tenure_core::{
    barrier::{Keyring, TokenHash},
    state::{Event, EventKind, EventSubject, Op, SecretChange, SecretEvent, SecretOperation, Txn},
    testing::TestRandom,
    types::{LeaseId, Namespace, Path},
};

use super::*;

fn mount(byte: u8) -> MountId {
    MountId::from_slice(&[byte; 16]).unwrap()
}

/// Subscribes, and discards the first wakeup.
fn subscribe(index: &Arc<WatchIndex>, topic: Option<Topic<'_>>) -> Subscription {
    let subscription = index.subscribe(topic);
    let first = subscription.take();
    assert!(first.must_recheck && first.events == Some(0..=first.revision));
    subscription
}

fn row(byte: u8) -> Bytes {
    Bytes::from(vec![TAG, byte / 2 * 200, byte])
}

fn delete_row(index: &WatchIndex, byte: u8, revision: u64) {
    let key = row(byte);
    index.applied(&[Change::Delete { key, revision }], revision, None);
}

/// Records an authorization that read one row at this revision and time.
fn authorize(stream: &mut Subscription, byte: u8, revision: u64, now: u64, expires: Option<u64>) {
    let reads = ViewReadSet {
        revision,
        keys: [row(byte)].into(),
        ..ViewReadSet::default()
    };
    stream.authorized(&reads, UnixMillis::new(now), expires.map(UnixMillis::new));
}

fn is_due_at(index: &WatchIndex, stream: &Subscription, now_ms: u64) -> bool {
    index.advance_time(now_ms);
    stream.take().must_recheck
}

#[test]
fn a_change_wakes_only_the_watches_of_its_secret_and_directories() {
    let index = Arc::new(WatchIndex::default());
    let watches = [
        (1, "a/b/c", false, true),
        (1, "a/b", true, true),
        (1, "a", true, true),
        (1, "", true, true),
        (1, "a/b/c", true, false),
        (1, "a/b", false, false),
        (1, "a/bb", true, false),
        (2, "", true, false),
    ]
    .map(|(id, name, is_prefix, wakes)| {
        let topic = Topic::Secrets {
            mount: mount(id),
            name,
            is_prefix,
        };
        (subscribe(&index, Some(topic)), wakes)
    });
    let event = SecretEvent::Changed(SecretChange {
        namespace: Namespace::ROOT.id(),
        mount: mount(1),
        name: Path::parse("a/b/c").unwrap(),
        operation: SecretOperation::Write,
        versions: Vec::new(),
        latest_version: 0,
        at: UnixMillis::default(),
    });
    let events = vec![event];
    for revision in [5, 7] {
        index.lock().row_emitted::<SecretEvents>(&events, revision);
    }
    for (watch, wakes) in &watches {
        assert_eq!(watch.take().events, wakes.then_some(5..=7));
        assert_eq!(watch.take().events, None);
    }
    index.reset(9);
    let mut wakeups = watches.iter().map(|(watch, _)| watch.take());
    assert!(wakeups.all(|wakeup| wakeup.must_recheck && wakeup.events == Some(0..=9)));
}

#[test]
fn a_lease_event_wakes_only_its_watches_unless_it_is_unreadable() {
    let mut random = TestRandom::new(1);
    let barrier = Barrier::new(&Keyring::generate(UnixMillis::new(0), &mut random)).unwrap();
    let token = |byte| TokenHash::from_slice(&[byte; 32]).unwrap();
    let mut txn = Txn::default();
    txn.emit(Event {
        namespace: Namespace::ROOT,
        kind: EventKind::Renewed,
        subject: EventSubject::Lease(LeaseId::issue(Path::parse("a").unwrap(), &mut random)),
        at: UnixMillis::default(),
        token: Some(token(1)),
        owner: None,
        expires: None,
    });
    txn.seal_events(&barrier, &mut random).unwrap();
    let Some(Op::PutAtRevision { prefix, value }) = txn.into_ops().pop() else {
        panic!("the transaction has no event row");
    };
    let entry = [Change::Put {
        key: [&prefix[..], &3_u64.to_be_bytes()].concat().into(),
        value,
        revision: 3,
        created: true,
    }];
    let index = Arc::new(WatchIndex::default());
    let leases_of = |byte, ends_only| {
        let owner = token(byte);
        Some(Topic::Leases(EventTopic::LeasesOfToken {
            owner,
            ends_only,
        }))
    };
    let topics = [
        leases_of(1, false),
        leases_of(1, true),
        leases_of(2, false),
        None,
    ];
    let streams = topics.map(|topic| subscribe(&index, topic));
    let woken = || {
        streams
            .each_ref()
            .map(|one| one.take().events == Some(3..=3))
    };
    index.applied(&entry, 3, Some(&barrier));
    assert_eq!(woken(), [true, false, false, false]);
    index.applied(&entry, 3, None);
    assert_eq!(woken(), [true, true, true, false]);
}

#[test]
fn a_row_wakes_only_the_streams_that_depend_on_it() {
    let index = Arc::new(WatchIndex::default());
    let mut stream = subscribe(
        &index,
        Some(Topic::Leases(EventTopic::AnyToken(Namespace::ROOT.id()))),
    );
    for byte in [1, 2] {
        authorize(&mut stream, byte, 0, 0, None);
    }
    assert!(!is_due_at(&index, &stream, STREAM_RECHECK_MS_MIN));
    for (byte, must_recheck) in [(1, false), (2, true), (3, false)] {
        delete_row(&index, byte, byte.into());
        let expected = Wakeup {
            revision: byte.into(),
            events: None,
            must_recheck,
        };
        assert_eq!(stream.take(), expected);
    }
    authorize(&mut stream, 2, 3, STREAM_RECHECK_MS_MIN, None);
    drop(stream);
    let index = index.lock();
    assert!(index.streams.is_empty() && index.triggers.is_empty() && index.timers.is_empty());
}

#[test]
fn a_change_during_or_soon_after_an_authorization_is_delayed_but_not_lost() {
    let index = Arc::new(WatchIndex::default());
    let mut stream = subscribe(&index, None);
    let check_due_after_pause = |stream: &Subscription, authorized_at: u64| {
        let due_at = authorized_at + STREAM_RECHECK_MS_MIN;
        assert!(!is_due_at(&index, stream, due_at - 1) && is_due_at(&index, stream, due_at));
    };
    // The row changes after it was read, before it is in the index.
    delete_row(&index, 1, 1);
    authorize(&mut stream, 1, 0, 1_000, None);
    check_due_after_pause(&stream, 1_000);
    // The same for a row that is in the index already.
    delete_row(&index, 1, 2);
    authorize(&mut stream, 1, 1, 2_000, None);
    check_due_after_pause(&stream, 2_000);
    // The row changes just after the authorization.
    authorize(&mut stream, 1, 2, 3_000, None);
    delete_row(&index, 1, 3);
    check_due_after_pause(&stream, 3_000);
}

#[test]
fn an_idle_stream_is_woken_only_when_its_authorization_expires() {
    let index = Arc::new(WatchIndex::default());
    let mut stream = subscribe(&index, None);
    let mut now = 0;
    for (valid_ms, due_ms) in [
        (Some(10), 10),
        (Some(20_000), 20_000),
        (Some(0), 1),
        (None, STREAM_RECHECK_MS_MAX),
    ] {
        authorize(
            &mut stream,
            1,
            0,
            now,
            valid_ms.map(|valid_ms| now + valid_ms),
        );
        now += due_ms;
        assert!(!is_due_at(&index, &stream, now - 1), "{valid_ms:?}");
        assert!(is_due_at(&index, &stream, now), "{valid_ms:?}");
    }
}
