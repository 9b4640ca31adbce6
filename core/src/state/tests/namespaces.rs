//! The stored bytes of the tables of namespaces, and of scoped keys.

use super::*;
use crate::{mount::built_in_id, namespace::name_key};

const ID: &str = "07070707070707070707070707070707";

fn shop() -> Namespace {
    Namespace::ROOT.new_child("shop", &mut Sevens).unwrap()
}

#[test]
fn keys_are_frozen() {
    let id = shop().id();
    let mount = MountId::from_slice(&[7; 16]).unwrap();
    let hash = NameHash::from_slice(&[1; 16]).unwrap();
    let ones = "01".repeat(16);

    for (key, expected) in [
        (key_of::<Namespaces>(&id), format!("0264{ID}")),
        (key_of::<NamespaceNames>(&hash), format!("0265{ones}")),
        (key_of::<MountNamespaces>(&mount), format!("0266{ID}")),
        (
            key_of::<MountsByType>(&(hash, mount)),
            format!("0267{ones}{ID}"),
        ),
        (
            key_of::<DeletionQueue>(&PendingDeletion::Namespace(id)),
            format!("026801{ID}"),
        ),
        (
            key_of::<DeletionQueue>(&PendingDeletion::Mount(mount)),
            format!("026802{ID}"),
        ),
        (table::key_in::<Mounts>(id, &()), format!("02f0{ID}28")),
        (
            table::key_in::<NamespaceNames>(id, &hash),
            format!("02f0{ID}65{ones}"),
        ),
        (
            table::key_in::<MountNamespaces>(id, &mount),
            format!("0266{ID}"),
        ),
        (scoped_range(id).0, format!("02f0{ID}")),
    ] {
        assert_eq!(hex::encode(key), expected);
    }

    assert_round_trip::<MountsByType>(&(hash, mount), &());
    assert_round_trip::<DeletionQueue>(&PendingDeletion::Namespace(id), &());
    assert_round_trip::<DeletionQueue>(&PendingDeletion::Mount(mount), &());
}

#[test]
fn the_inputs_of_hashed_keys_are_frozen() {
    let (store, barrier) = (MemoryStore::default(), barrier());
    let view = View::new(&store, &barrier, shop());
    let parent = NameHash::from_slice(&[7; 16]).unwrap();

    let children = barrier.name_hash(&parent, "\0namespace");
    assert_eq!(name_key(&view, "eu"), barrier.name_hash(&children, "eu"));

    let identity = MountId::from_name_hash(&barrier.name_hash(&parent, "identity/"));
    assert_eq!(built_in_id(&view, "identity"), identity);

    let mut txn = Txn::default();
    crate::mount::index_identity_mount(&view, &mut txn, &mut Sevens).unwrap();
    let expected = key_of::<MountsByType>(&(
        barrier.name_hash(&NameHash::ROOT, "\0backend/identity"),
        identity,
    ));
    assert!(matches!(&txn.ops()[0], Op::Put { key, .. } if *key == expected));
}

#[test]
fn values_are_frozen() {
    let record = NamespaceRecord {
        namespace: shop(),
        custom_metadata: Meta::new([("a".to_owned(), "b".to_owned())]).unwrap(),
        created: UnixMillis::new(9),
        closing: true,
    };
    let reference = format!("080112190a10{ID}120573686f702f");

    assert_eq!(hex::encode(&*NamespaceNames::encode(&shop())), reference);
    assert_eq!(hex::encode(&*MountNamespaces::encode(&shop())), reference);
    assert_eq!(
        hex::encode(&*Namespaces::encode(&record)),
        format!("{reference}1a060a016112016220092801")
    );

    assert_round_trip::<Namespaces>(&shop().id(), &record);
    assert_round_trip::<NamespaceNames>(&NameHash::ROOT, &shop());
}

#[test]
fn a_row_without_a_namespace_or_in_a_newer_format_is_malformed() {
    for text in ["0801".to_owned(), format!("080212190a10{ID}120573686f702f")] {
        let bytes = hex::decode(text).unwrap();

        assert_eq!(Namespaces::decode(&bytes), None);
        assert_eq!(MountNamespaces::decode(&bytes), None);
    }
}
