//! Tests of the entity tables: round trips, encoding stability and corrupt records.

use super::*;
use crate::types::{AliasId, GroupId};

fn entity() -> EntityRecord {
    let meta = |value: &str| Meta::new([("k".to_owned(), value.to_owned())]).unwrap();
    EntityRecord {
        id: EntityId::from_slice(&[1; 16]).unwrap(),
        name: "n".into(),
        disabled: true,
        metadata: meta("a"),
        policies: PolicySet::parse(["p"]).unwrap().into(),
        aliases: vec![AliasRecord {
            id: AliasId::from_slice(&[2; 16]).unwrap(),
            mount: "m".into(),
            name: "x".into(),
            metadata: meta("b"),
            custom_metadata: meta("c"),
            created: UnixMillis::new(3),
            updated: UnixMillis::new(4),
        }],
        merged_ids: Vec::new(),
        alias_history: AliasHistory::default(),
        created: UnixMillis::new(5),
        updated: UnixMillis::new(6),
    }
}

#[test]
fn entities_round_trip() {
    let plain = EntityRecord {
        disabled: false,
        metadata: Meta::default(),
        policies: PolicySet::default().into(),
        aliases: Vec::new(),
        merged_ids: vec![EntityId::from_slice(&[4; 16]).unwrap()],
        ..entity()
    };
    for entity in [entity(), plain] {
        assert_round_trip::<Entities>(&entity.id, &entity);
    }
    let key = NameHash::from_slice(&[3; 16]).unwrap();
    assert_round_trip::<EntityKeys>(&key, &entity().id);
}

#[test]
fn entity_encoding_is_stable() {
    let alias = format!(
        "0a10{}12016d1a017822060a016b1201622a060a016b12016330033804",
        "02".repeat(16)
    );
    let expected = format!(
        "08011210{}1a016e20012a060a016b1201613201703a{:02x}{alias}40054806",
        "01".repeat(16),
        alias.len() / 2
    );
    assert_eq!(hex::encode(&*Entities::encode(&entity())), expected);
    let key = key_of::<Entities>(&entity().id);
    assert_eq!(hex::encode(key), format!("0248{}", "01".repeat(16)));
    let key = key_of::<EntityKeys>(&NameHash::from_slice(&[3; 16]).unwrap());
    assert_eq!(hex::encode(key), format!("0249{}", "03".repeat(16)));
    let value = EntityKeys::encode(&entity().id);
    assert_eq!(hex::encode(&*value), format!("08011210{}", "01".repeat(16)));
}

#[test]
fn alias_history_encoding_is_stable() {
    let alias = AliasId::from_slice(&[2; 16]).unwrap();
    let with_history = EntityRecord {
        alias_history: AliasHistory {
            origins: vec![AliasOrigin {
                alias,
                entity: EntityId::from_slice(&[8; 16]).unwrap(),
            }],
            has_all_origins: true,
            former_aliases: vec![FormerAlias {
                id: alias,
                mount: "m".into(),
                name: "y".into(),
                moved: true,
            }],
            has_all_former_aliases: true,
        },
        ..entity()
    };

    let expected = format!(
        "{}5a460a240a10{alias}1210{}10011a1a0a10{alias}12016d1a017920012001",
        hex::encode(&*Entities::encode(&entity())),
        "08".repeat(16),
        alias = "02".repeat(16),
    );
    assert_eq!(hex::encode(&*Entities::encode(&with_history)), expected);
    assert_round_trip::<Entities>(&with_history.id, &with_history);

    let key = (NameHash::from_slice(&[3; 16]).unwrap(), with_history.id);
    let expected = format!("0262{}{}", "03".repeat(16), "01".repeat(16));
    assert_eq!(hex::encode(key_of::<FormerAliases>(&key)), expected);
    assert_round_trip::<FormerAliases>(&key, &());
}

/// An entity must never grant `root` to its tokens, however the record was written.
#[test]
fn an_entity_with_root_is_corrupt() {
    let root = EntityRecord {
        policies: PolicySet::root().into(),
        ..entity()
    };
    assert!(Entities::decode(&Entities::encode(&root)).is_none());
    for newer in [&[8, 2][..], &[]] {
        assert!(Entities::decode(newer).is_none() && EntityKeys::decode(newer).is_none());
    }
}

fn group() -> GroupRecord {
    let entity = entity();
    GroupRecord {
        id: GroupId::from_slice(&[7; 16]).unwrap(),
        name: "g".into(),
        external: true,
        metadata: entity.metadata,
        policies: entity.policies,
        alias: entity.aliases.into_iter().next(),
        generation: 1,
        modify_index: 2,
        created: UnixMillis::new(3),
        updated: UnixMillis::new(4),
    }
}

#[test]
fn groups_and_memberships_round_trip() {
    let id = group().id;
    assert_round_trip::<Groups>(&id, &group());
    assert_round_trip::<GroupKeys>(&NameHash::from_slice(&[3; 16]).unwrap(), &id);
    for member in [Member::Entity(entity().id), Member::Group(id)] {
        assert_round_trip::<Memberships>(&(member, id), &5);
        assert_round_trip::<MembershipCounts>(&member, &6);
        assert_round_trip::<GroupMembers>(&(id, member), &());
    }
}

#[test]
fn a_group_with_root_is_corrupt() {
    let root = GroupRecord {
        policies: PolicySet::root().into(),
        ..group()
    };
    assert!(Groups::decode(&Groups::encode(&root)).is_none());
}

proptest! {
    #[test]
    fn no_bytes_of_entities_panic(bytes: Vec<u8>) {
        let _ = (Entities::decode(&bytes), Entities::read_key(&bytes));
        let _ = (EntityKeys::decode(&bytes), EntityKeys::read_key(&bytes));
        let _ = (Groups::decode(&bytes), GroupKeys::decode(&bytes));
        let _ = (Memberships::decode(&bytes), Memberships::read_key(&bytes));
        let _ = (GroupMembers::read_key(&bytes), MembershipCounts::read_key(&bytes));
    }
}

#[test]
fn barred_login_encoding_is_stable() {
    let [mount, name] = [3, 4].map(|byte| NameHash::from_slice(&[byte; 16]).unwrap());
    let id = BarId { mount, name };
    let bar = BarredLogin {
        mount: "m".into(),
        names: ["n".to_owned()].into(),
        entity: entity().id,
        disabled: true,
        enforcements: ["e".to_owned()].into(),
        group_enforcements: ["g".to_owned()].into(),
        created: UnixMillis::new(5),
    };

    let expected = format!(
        "080112016d1a016e2210{}28013201653a01674005",
        "01".repeat(16)
    );
    assert_eq!(hex::encode(&*BarredLogins::encode(&bar)), expected);
    assert_eq!(
        hex::encode(key_of::<BarredLogins>(&id)),
        format!("0269{id}")
    );
    assert_eq!(BarId::parse(&id.to_string()), Some(id));
    assert_round_trip::<BarredLogins>(&id, &bar);
}
