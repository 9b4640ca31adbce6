//! Targets for the parsers of ACME requests, which anyone can send. The keys that signed the seeds
//! were discarded.

use std::{collections::BTreeSet, net::IpAddr};

use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use serde_json::{Value, json};
use tenure_backends::{fuzz, limits::ACME_ORDER_NAMES_MAX};

/// The targets by name.
pub const TARGETS: &[super::Target] = &[("acme_request", request), ("acme_payload", payload)];

const SIGNED: &[&[u8]] = &[
    include_bytes!("../corpus/acme_request/ec"),
    include_bytes!("../corpus/acme_request/ed25519"),
    include_bytes!("../corpus/acme_request/rsa"),
];
const ORDERS: &[&[u8]] = &[
    include_bytes!("../corpus/acme_payload/order"),
    include_bytes!("../corpus/acme_payload/renewal"),
];

/// A seed's header verifies only the seed's payload, and only signed members have an effect. An input
/// is also tried as a header, which reaches the key's parser without base64.
fn request(bytes: &[u8]) {
    let header = URL_SAFE_NO_PAD.encode(bytes);
    let _ = fuzz::verify_acme_request(json!({"protected": header}).to_string().as_bytes());

    let Some(verified) = fuzz::verify_acme_request(bytes) else {
        return assert!(!SIGNED.contains(&bytes));
    };
    let mut body: Value = serde_json::from_slice(bytes).unwrap();
    let signed_payload = |body: &Value| body["payload"].as_str().unwrap_or_default().to_owned();
    for seed in SIGNED {
        let seed: Value = serde_json::from_slice(seed).unwrap();
        if body["protected"] == seed["protected"] {
            assert_eq!(signed_payload(&body), signed_payload(&seed));
            let json = URL_SAFE_NO_PAD.decode(signed_payload(&seed)).unwrap();
            assert_eq!(
                verified,
                serde_json::from_slice::<Value>(&json).unwrap_or_default()
            );
        }
    }

    body["identifiers"] = json!([{"type": "dns", "value": "unsigned.test"}]);
    assert_eq!(
        fuzz::verify_acme_request(body.to_string().as_bytes()),
        Some(verified)
    );
}

/// An order has each of its identifiers once, and only host names. Unknown members change nothing.
fn payload(bytes: &[u8]) {
    let Ok(mut object @ Value::Object(_)) = serde_json::from_slice(bytes) else {
        return;
    };
    let names = fuzz::acme_order_names(&object);
    object["alt_names"] = "unproven.test".into();
    assert_eq!(fuzz::acme_order_names(&object), names);
    let Some(names) = names else {
        return assert!(!ORDERS.contains(&bytes));
    };

    let identifiers = object["identifiers"].as_array().unwrap();
    assert!(identifiers.iter().all(|one| one["type"] == "dns"));
    let requested = identifiers
        .iter()
        .map(|one| one["value"].as_str().unwrap().to_lowercase());
    let distinct = BTreeSet::from_iter(names.iter().map(|name| name.to_lowercase()));
    assert_eq!(distinct, BTreeSet::from_iter(requested));
    assert_eq!(distinct.len(), names.len());
    assert!((1..=ACME_ORDER_NAMES_MAX).contains(&names.len()));

    // The host becomes part of a URL and of a DNS query.
    for name in distinct {
        let host = name.strip_prefix("*.").unwrap_or(&name);
        let is_label = |label: &str| {
            (1..=63).contains(&label.len())
                && label
                    .bytes()
                    .all(|byte| byte.is_ascii_alphanumeric() || byte == b'-')
        };
        assert!(name.len() <= 253 && host.split('.').all(is_label), "{name}");
        assert!(host.parse::<IpAddr>().is_err(), "{name}");
        assert_ne!(host.rsplit('.').next(), Some("localhost"));
    }
}
