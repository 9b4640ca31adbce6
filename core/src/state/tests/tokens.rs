//! Encoding stability and corruption tests for token roles, token leases, path tombstones, tunings
//! and related tables.

use super::*;
use crate::types::NamespaceId;

fn role() -> TokenRoleRecord {
    let names = |text: &str| vec![PolicyName::parse(text).unwrap()];
    TokenRoleRecord {
        name: RoleName::parse("r").unwrap(),
        allowed: names("a"),
        disallowed: names("b"),
        allowed_globs: names("c*"),
        disallowed_globs: names("d*"),
        orphan: true,
        renewable: true,
        path_suffix: RoleName::parse("s").ok(),
        period: Ttl::from_seconds(1).ok(),
        explicit_max_ttl: Ttl::from_seconds(2).ok(),
        num_uses: NonZeroU32::new(3),
        bound_cidrs: Cidrs::parse(["10.0.0.0/8"]).unwrap().into(),
        token_type: RoleTokenType::DefaultBatch,
        no_default_policy: true,
        allowed_entity_aliases: Vec::new(),
    }
}

/// Every later version must be able to read stored data, so these bytes must never change.
#[test]
fn role_path_and_tuning_encodings_are_stable() {
    let chain = NameChain::from_slice(&[[7; 16], [8; 16]].concat()).unwrap();
    let names = ["07".repeat(16), "08".repeat(16)].concat();
    let hash = TokenHash::from_slice(&[3; 32]).unwrap();
    let hashes = "03".repeat(32);
    let tuning = TokenTuning {
        default_ttl: Ttl::from_seconds(1).ok(),
        max_ttl: Ttl::from_seconds(2).ok(),
    };
    let to_hex = |bytes: zeroize::Zeroizing<Vec<u8>>| hex::encode(&*bytes);
    let batch = BatchOwner {
        namespace: Namespace::ROOT,
        entity: None,
        parent: Some(hash),
        path: "p".into(),
        display_name: DisplayName::from_record("n".into()),
        expires: UnixMillis::new(8),
        created_revision: 9,
        role: RoleName::parse("r").ok(),
    };
    let lease = LeaseRecord {
        namespace: Namespace::ROOT,
        id: LeaseId::from_parts(Path::parse("a").unwrap(), &"x".repeat(24)).unwrap(),
        payload: Secret::new(Vec::new()),
        token: hash,
        created: UnixMillis::new(4),
        expires: UnixMillis::new(5),
        creation_ttl: Ttl::from_seconds(6).unwrap(),
        renewable: false,
        last_renewal: None,
        last_increment: None,
        batch: Some(batch),
        credential: None,
    };
    let name = NameHash::from_slice(&[7; 16]).unwrap();
    for (actual, expected) in [
        (
            hex::encode(key_of::<TokenRoles>(&name)),
            format!("0231{}", "07".repeat(16)),
        ),
        (to_hex(TokenRoles::encode(&role())), "08011201721a01612201622a02632a3202642a380140014a01735001580260036a0a31302e302e302e302f3870047801".to_owned()),
        (
            hex::encode(key_of::<TokenLeases>(&chain)),
            format!("0232{names}"),
        ),
        (
            to_hex(TokenLeases::encode(&hash)),
            format!("08011220{hashes}"),
        ),
        (
            hex::encode(key_of::<TokenPathTombstones>(&chain)),
            format!("0233{names}"),
        ),
        (
            to_hex(TokenPathTombstones::encode(&UnixMillis::new(9))),
            "08011009".to_owned(),
        ),
        (
            hex::encode(key_of::<CleanupQueue>(&CleanupTask::Path(chain.clone()))),
            format!("023501{names}"),
        ),
        (
            hex::encode(key_of::<CleanupQueue>(&CleanupTask::Cubbyhole(hash))),
            format!("023502{hashes}"),
        ),
        (hex::encode(key_of::<TokenTunings>(&())), "0234".to_owned()),
        (
            to_hex(TokenTunings::encode(&tuning)),
            "080110011802".to_owned(),
        ),
        (to_hex(Leases::encode(&lease)), format!(
                "08011201611a18{}2a20{hashes}300438054006a2012f0a20{hashes}1201701a016e20082809320172",
                "78".repeat(24)
            )),
        (
            hex::encode(key_of::<BatchLeases>(&(chain.clone(), chain.clone()))),
            format!("023f{names}{}{names}", "00".repeat(16)),
        ),
        (hex::encode(key_of::<RestoreMarks>(&())), "0240".to_owned()),
        (hex::encode(key_of::<RowCounts>(&49)), "024131".to_owned()),
        (to_hex(RowCounts::encode(&9)), "08011009".to_owned()),
    ] {
        assert_eq!(actual, expected);
    }
    assert_eq!(
        TokenRoles::decode(&TokenRoles::encode(&role())),
        Some(role())
    );
    assert_eq!(Leases::decode(&Leases::encode(&lease)), Some(lease));
}

#[test]
fn restore_marks_and_row_counts_round_trip() {
    assert_round_trip::<RestoreMarks>(&(), &());
    assert_round_trip::<RowCounts>(&49, &u64::MAX);
    assert!(RowCounts::read_key(b"").is_none() && RowCounts::decode(b"\x08\x02").is_none());
    assert!(RestoreMarks::decode(b"x").is_none() && RestoreMarks::read_key(b"x").is_none());
    assert!(BatchLeases::decode(b"x").is_none());
}

#[test]
fn revocation_keys_of_namespaces_are_stable() {
    let entity = EntityId::from_slice(&[6; 16]).unwrap();
    let tenant = NamespaceId::from_slice(&[7; 16]).unwrap();

    for (namespace, entity_suffix, revision_suffix) in [
        (NamespaceId::ROOT, String::new(), String::new()),
        (tenant, "07".repeat(16), "00".repeat(16) + &"07".repeat(16)),
    ] {
        let key = RevokedEntity::new(entity, namespace);
        let stored = key_of::<EntityTombstones>(&key);
        assert_eq!(
            hex::encode(&stored),
            format!("025f{}{entity_suffix}", "06".repeat(16))
        );
        assert_eq!(EntityTombstones::read_key(&stored[2..]), Some(key));

        let stored = key_of::<TokenPathTombstones>(&TokenPathTombstones::revision_key(namespace));
        assert_eq!(hex::encode(&stored), format!("0233{revision_suffix}"));
        assert_eq!(
            TokenPathTombstones::revision_owner(&stored[2..]),
            Some(namespace)
        );
    }

    assert_eq!(
        EntityTombstones::read_key(&[[6; 16], [0; 16]].concat()),
        None
    );
}
