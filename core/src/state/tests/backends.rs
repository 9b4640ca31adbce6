//! Round-trip and encoding stability tests for the backend table.

use super::*;
use crate::types::MountId;

fn key() -> BackendKey {
    BackendKey {
        mount: MountId::from_slice(&[1; 16]).unwrap(),
        kind: 2,
        name: NameHash::from_slice(&[3; 16]).unwrap(),
        member: None,
    }
}

fn record() -> BackendRecord {
    BackendRecord {
        name: "n".into(),
        data: Secret::new(vec![4, 5]),
    }
}

#[test]
fn backend_records_round_trip() {
    let empty = BackendRecord {
        name: String::new(),
        data: Secret::new(Vec::new()),
    };
    let member = BackendKey {
        member: NameHash::from_slice(&[4; 16]),
        ..key()
    };
    for (key, record) in [(key(), record()), (key(), empty), (member, record())] {
        let row = round_trip::<BackendRows>(&key, &record);
        assert!(row.value == record);
    }
}

#[test]
fn keys_differ_by_mount_kind_and_name() {
    let barrier = barrier();
    let mount = |byte| MountId::from_slice(&[byte; 16]).unwrap();
    let key = |mount_byte, kind, name| BackendKey::new(&barrier, mount(mount_byte), kind, name);
    assert_eq!(key(1, 1, "a"), key(1, 1, "a"));
    assert_ne!(key(1, 1, "a").name, key(2, 1, "a").name);
    assert_ne!(key(1, 1, "a"), key(1, 2, "a"));
    assert_ne!(key(1, 1, "a"), key(1, 1, "b"));
    let member = |mount_byte| key(1, 1, mount_byte).member(&barrier, "x");
    assert_eq!(member("a").name, key(1, 1, "a").name);
    assert_ne!(member("a").member, member("b").member);
}

#[test]
fn backend_encoding_is_stable() {
    let encoded = BackendRows::encode(&record());
    assert_eq!(hex::encode(encoded.as_slice()), "080112016e1a020405");
    let expected = format!("0247{}02{}", "01".repeat(16), "03".repeat(16));
    assert_eq!(hex::encode(key_of::<BackendRows>(&key())), expected);
    let member = BackendKey {
        member: NameHash::from_slice(&[4; 16]),
        ..key()
    };
    let expected = expected + &"04".repeat(16);
    assert_eq!(hex::encode(key_of::<BackendRows>(&member)), expected);
    for newer in [vec![8, 2], Vec::new()] {
        assert!(BackendRows::decode(&newer).is_none());
    }
}

proptest! {
    #[test]
    fn no_bytes_of_backends_panic(bytes: Vec<u8>) {
        let _ = (BackendRows::decode(&bytes), BackendRows::read_key(&bytes));
    }
}
