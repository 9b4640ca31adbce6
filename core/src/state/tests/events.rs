//! Tests of the event tables: round trips under a key assigned at commit, encoding stability and
//! invalid records.

use super::*;

fn accessor() -> Accessor {
    Accessor::parse("ABCDEFGHIJKLMNOPQRSTUVWX").unwrap()
}

fn all_kinds() -> Vec<Event> {
    let lease = LeaseId::from_parts(Path::parse("canary/b").unwrap(), &"x".repeat(24)).unwrap();
    let event = |kind, subject| Event {
        namespace: Namespace::ROOT,
        kind,
        subject,
        at: UnixMillis::new(7),
        token: None,
        owner: None,
        expires: None,
    };
    let hash = TokenHash::from_slice(&[3; 32]).unwrap();
    let granted = Event {
        token: Some(hash),
        owner: Some(accessor()),
        expires: Some(UnixMillis::new(9)),
        ..event(EventKind::Granted, EventSubject::Lease(lease.clone()))
    };
    vec![
        granted.clone(),
        Event {
            kind: EventKind::Renewed,
            ..granted
        },
        event(EventKind::Expired, EventSubject::Lease(lease)),
        event(
            EventKind::Revoked,
            EventSubject::Prefix(Path::parse("canary").unwrap()),
        ),
        event(EventKind::Revoked, EventSubject::Token(accessor())),
    ]
}

/// Commits the events in one transaction, after `before` empty transactions.
fn commit_events(events: &[Event], before: u64) -> (MemoryStore, Barrier) {
    let (mut store, barrier) = (MemoryStore::default(), barrier());
    for _ in 0..before {
        store.commit(Vec::new());
    }
    let mut txn = Txn::default();
    events.iter().cloned().for_each(|event| txn.emit(event));
    assert!(!txn.is_empty());
    txn.seal_events(&barrier, &mut TestRandom::new(2)).unwrap();
    store.commit(txn.into_ops());
    (store, barrier)
}

#[test]
fn a_transaction_has_one_row_under_its_own_revision() {
    let events = all_kinds();
    let (store, barrier) = commit_events(&events, 41);
    assert_eq!(store.records().len(), 1);
    let view = View::root(&store, &barrier);
    let row = view.get::<Events>(&42).unwrap().unwrap();
    assert_eq!(
        (row.value, row.create_revision, row.mod_revision),
        (events, 42, 42)
    );
    let count_in_range = |range| view.peek::<Events>(range, 9).unwrap().len();
    assert_eq!(count_in_range(Events::range_after(41)), 1);
    assert_eq!(count_in_range(Events::range_after(42)), 0);
    assert_eq!(count_in_range(Events::range_after(u64::MAX)), 0);
    assert_eq!(count_in_range(Events::range_between(0, 42)), 1);
    assert_eq!(count_in_range(Events::range_between(0, 41)), 0);
    assert_eq!(count_in_range(Events::range_between(42, 43)), 0);
    assert_eq!(count_in_range(Events::range_between(0, u64::MAX)), 1);
    for stored in store.records().values() {
        for canary in ["canary", accessor().as_str()] {
            let mut windows = stored.value.windows(canary.len());
            assert!(!windows.any(|window| window == canary.as_bytes()));
        }
    }
}

/// The ciphertext is bound only to the table, so the row's revision must match its key.
#[test]
fn row_moved_to_another_revision_is_rejected() {
    let (mut store, barrier) = commit_events(&all_kinds(), 0);
    let row = store.records()[&key_of::<Events>(&1)].clone();
    store.tamper(key_of::<Events>(&2), row);
    let view = View::root(&store, &barrier);
    assert!(matches!(
        view.get::<Events>(&2),
        Err(ReadError::Malformed { .. })
    ));
}

#[test]
fn event_marks_and_floor_round_trip() {
    let mark = EventMark {
        bytes: 5,
        closed: UnixMillis::new(6),
    };
    assert_round_trip::<EventMarks>(&7, &mark);
    assert_round_trip::<EventFloor>(&(), &8);
    assert_eq!(hex::encode(EventMarks::encode(&mark)), "080110051806");
    assert_eq!(hex::encode(EventFloor::encode(&8)), "08011008");
    assert_eq!(
        hex::encode(key_of::<EventMarks>(&0x0102)),
        "023d0000000000000102"
    );
    assert_eq!(hex::encode(key_of::<EventFloor>(&())), "023e");
    for length in [0, 7, 9] {
        assert_eq!(Events::read_key(&vec![0; length]), None);
        assert_eq!(EventMarks::read_key(&vec![0; length]), None);
    }
}

#[test]
fn event_encoding_is_stable() {
    assert_eq!(
        hex::encode(key_of::<Events>(&0x0102)),
        "023c0000000000000102"
    );
    assert_eq!(hex::encode(Events::encode(&all_kinds())), EXPECTED_ENCODING);
    assert!(Events::decode(&[0xff; 9]).is_none());
    // An unknown format, an event without a subject, and an event of an unknown kind.
    for bytes in ["0802", "08011200", "0801120408091007"] {
        assert!(
            Events::decode(&hex::decode(bytes).unwrap()).is_none(),
            "{bytes}"
        );
    }
}

const EXPECTED_ENCODING: &str = "08011268080110071a240a0863616e6172792f621218787878787878787878787878787878787878787878787878322003030303030303030303030303030303030303030303030303030303030303033a184142434445464748494a4b4c4d4e4f50515253545556575840091268080210071a240a0863616e6172792f621218787878787878787878787878787878787878787878787878322003030303030303030303030303030303030303030303030303030303030303033a184142434445464748494a4b4c4d4e4f5051525354555657584009122a080310071a240a0863616e6172792f621218787878787878787878787878787878787878787878787878120c08041007220663616e617279121e080410072a184142434445464748494a4b4c4d4e4f505152535455565758";

#[test]
fn tenant_event_encoding_is_stable() {
    let expected = format!("0801121f0804100722016b4a160a10{}1202612f", "01".repeat(16));

    let events = Events::decode(&hex::decode(&expected).unwrap()).unwrap();

    assert_eq!(events[0].namespace.path(), "a/");
    assert_eq!(hex::encode(Events::encode(&events)), expected);
}
