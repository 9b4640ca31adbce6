//! Round-trip and encoding stability tests for the mount and secret tables.

use super::*;
use crate::{
    barrier::NameHash,
    types::{MountId, limits::TTL_SECONDS_MAX},
};

fn id(byte: u8) -> MountId {
    MountId::from_slice(&[byte; 16]).unwrap()
}

fn name(byte: u8) -> NameHash {
    NameHash::from_slice(&[byte; 16]).unwrap()
}

fn mount() -> MountRecord {
    MountRecord {
        path: Path::parse("a/b").unwrap(),
        id: id(1),
        accessor: "kv_1".into(),
        description: "d".into(),
        default_ttl: Ttl::from_seconds(2).ok(),
        max_ttl: Ttl::from_seconds(3).ok(),
        created: UnixMillis::new(4),
        backend: "kv".into(),
        options: [("version".into(), "2".into())].into(),
        token_type: RoleTokenType::default(),
        moved_from: Path::parse("c").ok(),
        user_lockout: None,
        audit: AuditNonHmacKeys::default(),
        attributes: Default::default(),
        closing: false,
        case_insensitive_aliases: false,
    }
}

fn metadata() -> KvMetadataRecord {
    KvMetadataRecord {
        created: UnixMillis::new(1),
        updated: UnixMillis::new(2),
        current: 4,
        oldest: 3,
        versions: vec![KvVersionInfo {
            version: 4,
            created: UnixMillis::new(5),
            deletion: Some(UnixMillis::new(6)),
            destroyed: true,
        }],
        max_versions: Some(7),
        cas_required: true,
        delete_after: Ttl::from_seconds(8).ok(),
        custom: Meta::new([("k".into(), "v".into())]).unwrap(),
        metadata_version: 0,
        metadata_cas_required: false,
    }
}

fn config() -> KvConfigRecord {
    KvConfigRecord {
        max_versions: Some(1),
        cas_required: true,
        delete_after: Ttl::from_seconds(2).ok(),
        keeps_versions: false,
        metadata_cas_required: false,
    }
}

fn cubbyhole() -> CubbyholeRecord {
    let secret = ("a/b".to_owned(), Secret::new(b"{}".to_vec()));
    CubbyholeRecord {
        secrets: [secret].into(),
        rows: 0,
        bytes: 0,
    }
}

fn cubbyhole_secret() -> CubbyholeSecretRecord {
    CubbyholeSecretRecord {
        path: "a/b".into(),
        data: Secret::new(b"{}".to_vec()),
    }
}

fn secret() -> SecretRecord {
    SecretRecord {
        data: Secret::new(b"{}".to_vec()),
        written: UnixMillis::new(1),
    }
}

fn secret_name() -> SecretNameRecord {
    SecretNameRecord {
        name: "n".into(),
        secret: true,
        is_directory: true,
    }
}

fn name_key() -> SecretNameKey {
    SecretNameKey {
        mount: id(1),
        directory: name(2),
        name: name(3),
    }
}

#[test]
fn rows_round_trip() {
    let token = TokenHash::from_slice(&[9; 32]).unwrap();
    assert_round_trip::<Mounts>(&(), &vec![mount()]);
    assert_round_trip::<Mounts>(&(), &Vec::new());
    assert_round_trip::<SecretNames>(&name_key(), &secret_name());
    assert_round_trip::<Secrets>(&(id(1), name(2)), &secret());
    assert_round_trip::<KvMetadatas>(&(id(1), name(2)), &metadata());
    assert_round_trip::<KvVersions>(&((id(1), name(2)), u64::MAX), &secret().data);
    assert_round_trip::<KvConfigs>(&id(1), &config());
    assert_round_trip::<KvConfigs>(&id(1), &KvConfigRecord::default());
    assert_round_trip::<Cubbyholes>(&token, &cubbyhole());
    let counted = CubbyholeRecord {
        rows: 7,
        bytes: 8,
        ..CubbyholeRecord::default()
    };
    assert_round_trip::<Cubbyholes>(&token, &counted);
    let key = CubbyholeSecretKey {
        token,
        name: name(2),
    };
    assert_round_trip::<CubbyholeSecrets>(&key, &cubbyhole_secret());
}

#[test]
fn incomplete_records_are_rejected() {
    use prost::Message;
    use tenure_proto::state as proto;
    // A mount must name its backend.
    let without_backend = proto::Mounts {
        format: 1,
        mounts: vec![proto::Mount {
            path: "a".into(),
            id: vec![1; 16],
            ..Default::default()
        }],
    };
    assert!(Mounts::decode(&without_backend.encode_to_vec()).is_none());
    let neither_secret_nor_directory = proto::SecretName {
        format: 1,
        name: "n".into(),
        ..Default::default()
    };
    assert!(SecretNames::decode(&neither_secret_nor_directory.encode_to_vec()).is_none());
    let ttl_too_long = proto::KvConfig {
        format: 1,
        delete_version_after_s: Some(TTL_SECONDS_MAX + 1),
        ..Default::default()
    };
    assert!(KvConfigs::decode(&ttl_too_long.encode_to_vec()).is_none());
    for newer in [vec![8, 2], Vec::new()] {
        assert!(Mounts::decode(&newer).is_none() && Secrets::decode(&newer).is_none());
        assert!(KvMetadatas::decode(&newer).is_none() && KvVersions::decode(&newer).is_none());
        assert!(KvConfigs::decode(&newer).is_none() && Cubbyholes::decode(&newer).is_none());
    }
}

/// Mounts written before the backend was stored as a string must still decode.
#[test]
fn mounts_of_older_versions_are_read() {
    let never_moved = MountRecord {
        moved_from: None,
        ..mount()
    };
    for (bytes, expected) in [
        (
            "0801122d0a03612f621210010101010101010101010101010101011a046b765f31220164280230033804420208024a0163",
            mount(),
        ),
        (
            "0801122a0a03612f621210010101010101010101010101010101011a046b765f3122016428023003380442020802",
            never_moved,
        ),
    ] {
        let decoded = Mounts::decode(&hex::decode(bytes).unwrap());
        assert_eq!(decoded, Some(vec![expected]));
    }
}

/// The layout of cluster version 2.
#[test]
fn mount_attributes_encoding_is_stable() {
    let record = vec![MountRecord {
        attributes: crate::state::MountAttributes {
            seal_wrap: true,
            local: true,
            external_entropy_access: true,
            force_no_cache: true,
            listing_visibility: "unauth".into(),
            passthrough_request_headers: vec!["A".into()],
            allowed_response_headers: vec!["B".into()],
            generic_alias: true,
        },
        ..mount()
    }];
    let bytes = "080112580a03612f621210010101010101010101010101010101011a046b765f312201642802300338044a016352026b765a0c0a0776657273696f6e1201326003\
                 82011808011001180120012a06756e617574683201413a01424001";
    assert_eq!(hex::encode(&*Mounts::encode(&record)), bytes);
    assert_eq!(Mounts::decode(&hex::decode(bytes).unwrap()), Some(record));
}

#[test]
fn backend_version_defaults_to_1() {
    let version = |text: &str| {
        let options = [("version".to_owned(), text.to_owned())].into();
        MountRecord { options, ..mount() }.version()
    };
    assert_eq!([version("1"), version("2"), version("30")], [1, 2, 30]);
    // No backend has version 0.
    assert_eq!([version(""), version("2b"), version("-1")], [0; 3]);
    let options = [("other".to_owned(), "2".to_owned())].into();
    assert_eq!(MountRecord { options, ..mount() }.version(), 1);
}

#[test]
fn secret_encoding_is_stable() {
    let auth_mount = MountRecord {
        moved_from: None,
        backend: "x".into(),
        options: [].into(),
        token_type: RoleTokenType::Batch,
        ..mount()
    };
    let tuned = MountRecord {
        user_lockout: Some(UserLockout {
            disabled: true,
            threshold: std::num::NonZeroU32::new(1),
            duration: Ttl::from_seconds(2).ok(),
            counter_reset: Ttl::from_seconds(3).ok(),
        }),
        ..auth_mount.clone()
    };
    let read = Mounts::decode(&Mounts::encode(&vec![tuned.clone()]));
    assert_eq!(read, Some(vec![tuned.clone()]));
    let expected_encodings = [
        (
            Mounts::encode(&vec![mount()]),
            "0801123d0a03612f621210010101010101010101010101010101011a046b765f312201642802300338044a016352026b765a0c0a0776657273696f6e1201326003",
        ),
        (
            Mounts::encode(&vec![auth_mount]),
            "0801122b0a03612f621210010101010101010101010101010101011a046b765f312201642802300338045201786002",
        ),
        (
            Mounts::encode(&vec![tuned]),
            "080112350a03612f621210010101010101010101010101010101011a046b765f3122016428023003380452017860026a080801100118022003",
        ),
        (SecretNames::encode(&secret_name()), "080112016e18012001"),
        (Secrets::encode(&secret()), "080112027b7d1801"),
        (
            KvMetadatas::encode(&metadata()),
            "080110011802200428033208080410051806200138074001480852060a016b120176",
        ),
        (KvVersions::encode(&secret().data), "080112027b7d"),
        (KvConfigs::encode(&config()), "0801100118012002"),
        (
            Cubbyholes::encode(&cubbyhole()),
            "080112090a03612f6212027b7d",
        ),
        (
            Cubbyholes::encode(&CubbyholeRecord {
                rows: 1,
                bytes: 5,
                ..CubbyholeRecord::default()
            }),
            "080118012005",
        ),
        (
            CubbyholeSecrets::encode(&cubbyhole_secret()),
            "08011203612f621a027b7d",
        ),
    ];
    for (encoded, expected) in expected_encodings {
        assert_eq!(hex::encode(encoded.as_slice()), expected);
    }
    let (one, two, three) = ("01".repeat(16), "02".repeat(16), "03".repeat(16));
    let token = TokenHash::from_slice(&[9; 32]).unwrap();
    let secret = (id(1), name(2));
    let keys = [
        (key_of::<Mounts>(&()), "0228".to_owned()),
        (
            key_of::<SecretNames>(&name_key()),
            format!("0229{one}{two}{three}"),
        ),
        (key_of::<Secrets>(&secret), format!("022a{one}{two}")),
        (key_of::<KvMetadatas>(&secret), format!("022b{one}{two}")),
        (
            key_of::<KvVersions>(&(secret, 5)),
            format!("022c{one}{two}0000000000000005"),
        ),
        (key_of::<KvConfigs>(&id(1)), format!("022d{one}")),
        (
            key_of::<Cubbyholes>(&token),
            format!("022e{}", "09".repeat(32)),
        ),
        (
            key_of::<CubbyholeSecrets>(&CubbyholeSecretKey {
                token,
                name: name(2),
            }),
            format!("022f{}{two}", "09".repeat(32)),
        ),
    ];
    for (key, expected) in keys {
        assert_eq!(hex::encode(key), expected);
    }
}

proptest! {
    #[test]
    fn no_bytes_of_secrets_panic(bytes: Vec<u8>) {
        let _ = (Mounts::decode(&bytes), SecretNames::decode(&bytes), Secrets::decode(&bytes));
        let _ = (KvMetadatas::decode(&bytes), KvVersions::decode(&bytes));
        let _ = (KvConfigs::decode(&bytes), Cubbyholes::decode(&bytes));
        let _ = (SecretNames::read_key(&bytes), Secrets::read_key(&bytes));
        let _ = (CubbyholeSecrets::decode(&bytes), CubbyholeSecrets::read_key(&bytes));
        let _ = (KvVersions::read_key(&bytes), KvConfigs::read_key(&bytes));
    }
}
