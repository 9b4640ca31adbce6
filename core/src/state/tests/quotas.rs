//! Tests of the quota tables: round trips, encoding stability and corrupt records.

use bytes::Bytes;

use super::*;
use crate::{
    quota::QuotaPath,
    state::{
        LeaseQuotaCreations, LeaseQuotaRecord, LeaseQuotaRemovalRecord, LeaseQuotaRemovals,
        LeaseQuotas, LeaseQuotasRecord, QuotaScan, RateLimitRecord, RateLimits, RateLimitsRecord,
    },
};

fn rate_limits() -> RateLimitsRecord {
    RateLimitsRecord {
        limits: vec![RateLimitRecord {
            name: Path::parse("n").unwrap(),
            path: QuotaPath::parse("a/*").unwrap(),
            inheritable: false,
            rate: 2,
            interval: Ttl::from_seconds(3).unwrap(),
            block: Ttl::from_seconds(4).ok(),
            id: 5,
        }],
        exempt: vec![QuotaPath::parse("b").unwrap()],
        headers: true,
        next_id: 6,
    }
}

fn lease_quotas() -> LeaseQuotasRecord {
    LeaseQuotasRecord {
        quotas: vec![LeaseQuotaRecord {
            name: Path::parse("n").unwrap(),
            path: QuotaPath::parse("a/").unwrap(),
            chain: NameChain::from_slice(&[7; 16]).unwrap(),
            username_segment: None,
            inheritable: false,
            max: 2,
            id: 3,
            counting: true,
        }],
        next_id: 4,
        ..LeaseQuotasRecord::default()
    }
}

fn removal_record(scan: QuotaScan) -> LeaseQuotaRemovalRecord {
    LeaseQuotaRemovalRecord {
        found: 1,
        removed: 2,
        scan,
    }
}

#[test]
fn quotas_round_trip() {
    assert_round_trip::<RateLimits>(&(), &rate_limits());
    assert_round_trip::<LeaseQuotas>(&(), &lease_quotas());
    assert_round_trip::<LeaseQuotaCreations>(&7, &u64::MAX);
    let at = Bytes::from_static(b"at");
    for scan in [
        QuotaScan::Leases(at.clone()),
        QuotaScan::Tokens(at),
        QuotaScan::Done,
    ] {
        assert_round_trip::<LeaseQuotaRemovals>(&u64::MAX, &removal_record(scan));
    }
}

/// Every later version must be able to read stored data, so these bytes must never change.
#[test]
fn quota_encoding_is_stable() {
    let to_hex = |bytes: zeroize::Zeroizing<Vec<u8>>| hex::encode(&*bytes);
    let actual = [
        hex::encode(key_of::<RateLimits>(&())),
        to_hex(RateLimits::encode(&rate_limits())),
        hex::encode(key_of::<LeaseQuotas>(&())),
        to_hex(LeaseQuotas::encode(&lease_quotas())),
        hex::encode(key_of::<LeaseQuotaCreations>(&3)),
        to_hex(LeaseQuotaCreations::encode(&9)),
        hex::encode(key_of::<LeaseQuotaRemovals>(&3)),
        to_hex(LeaseQuotaRemovals::encode(&removal_record(
            QuotaScan::Tokens(Bytes::from_static(b"k")),
        ))),
    ];
    let expected = [
        "0242",
        "080112100a016e1203612f2a18022003280430051a0162200128 06",
        "0243",
        "080112 1f0a016e1202612f18022003280132100707070707070707070707070707070718 04",
        "02440000000000000003",
        "08011009",
        "02450000000000000003",
        "08011001180220022a016b",
    ]
    .map(|text| text.replace(' ', ""));
    assert_eq!(actual, expected);
}

#[test]
fn the_encoding_of_a_username_segment_is_stable() {
    let mut record = lease_quotas();
    record.quotas[0].username_segment = Some(3);

    let expected = format!(
        "080112210a016e1202612f1802200328013210{}38031804",
        "07".repeat(16)
    );
    assert_eq!(hex::encode(&*LeaseQuotas::encode(&record)), expected);
    assert_round_trip::<LeaseQuotas>(&(), &record);
}

#[test]
fn the_encoding_of_inheritance_is_stable() {
    let mut limits = rate_limits();
    limits.limits[0].inheritable = true;

    assert_eq!(
        hex::encode(&*RateLimits::encode(&limits)),
        "080112120a016e1203612f2a180220032804300538011a016220012806"
    );
    assert_round_trip::<RateLimits>(&(), &limits);

    let mut quotas = lease_quotas();
    quotas.quotas[0].path = QuotaPath::parse("").unwrap();
    quotas.quotas[0].chain = NameChain::default();

    // A global quota of an earlier release has no field, and is inheritable.
    for (inheritable, expected) in [
        (true, "080112090a016e1802200328011804"),
        (false, "0801120b0a016e18022003280140001804"),
    ] {
        quotas.quotas[0].inheritable = inheritable;

        assert_eq!(hex::encode(&*LeaseQuotas::encode(&quotas)), expected);
        assert_round_trip::<LeaseQuotas>(&(), &quotas);
    }
}

/// A rate of 0 would reject every request, and an unknown scan stage would count nothing.
#[test]
fn corrupt_quotas_are_not_read() {
    let corrupt = "080112040a016e";
    assert!(RateLimits::decode(&hex::decode(format!("{corrupt}1800")).unwrap()).is_none());
    assert!(LeaseQuotaRemovals::decode(&hex::decode("08011001180220052a016b").unwrap()).is_none());
    assert!(LeaseQuotas::decode(b"\x08\x02").is_none());
    assert!(LeaseQuotaCreations::read_key(b"1234567").is_none());
}
