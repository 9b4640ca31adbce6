use super::*;
use crate::limits::SPIFFE_AUTHORITIES_MAX;

const HOUR: u64 = 3600;

fn counts(trust: &Value) -> [usize; 2] {
    ["x509_authorities", "jwt_authorities"].map(|name| list(&trust[name]).len())
}

#[test]
fn scheduled_rotations_never_reject_a_valid_identity() {
    let mut fixture = Fixture::new();
    let short = json!({"ca_lifetime": "20h", "key_lifetime": "10h", "bundle_refresh_hint": "30m"});
    fixture.write("spiffe/config", short);
    fixture.write("spiffe/role/app", json!({"ttl": "1h"}));
    let orders = fixture.log_in("orders");

    let mut bundles = vec![fixture.trust(); 3];
    let mut signers = std::collections::BTreeSet::new();
    for _ in 0..130 {
        let (svid, token) = (fixture.x509(&orders), fixture.jwt(&orders));
        assert_eq!(svid["expiration"], fixture.cluster.now.as_seconds() + HOUR);
        signers.insert(header(&token)["kid"].to_string());

        // A verifier that has missed two refreshes accepts a new identity.
        assert!(fixture.is_trusted(&svid, &bundles[bundles.len() - 3]));

        fixture.wait(HOUR / 2);
        let trust = fixture.trust();
        assert!(fixture.is_trusted(&svid, &trust) && fixture.verify(&token).is_some());
        assert!(counts(&trust).iter().all(|count| *count <= 2));
        bundles.push(trust);
    }
    assert_eq!(signers.len(), 7);
}

#[test]
fn next_authority_signs_after_three_hints_and_the_old_one_outlasts_its_identities() {
    let mut fixture = Fixture::new();
    let orders = fixture.log_in("orders");
    let old = fixture.trust();

    let first = fixture.write("spiffe/rotate", json!({}));
    fixture.cluster.advance_seconds(3 * HOUR - 1);
    assert_eq!(fixture.write("spiffe/rotate", json!({})), first);
    let last_of_old = fixture.x509(&orders);
    assert!(fixture.is_trusted(&last_of_old, &old));

    fixture.cluster.advance_seconds(1);
    let first_of_new = fixture.x509(&orders);
    assert!(!fixture.is_trusted(&first_of_new, &old));

    // Shortening the TTL does not shorten the identities that exist.
    fixture.write("spiffe/role/app", json!({"x509_ttl": "1m"}));
    fixture.wait(HOUR - 1);
    let trust = fixture.trust();
    assert!(fixture.is_trusted(&last_of_old, &trust) && fixture.is_trusted(&first_of_new, &trust));

    fixture.wait(HOUR);
    assert_eq!(counts(&fixture.trust()), [1, 1]);
}

#[test]
fn compromised_authorities_are_replaced_at_once() {
    let mut fixture = Fixture::new();
    let orders = fixture.log_in("orders");
    fixture.write("spiffe/rotate", json!({}));
    let (svid, token) = (fixture.x509(&orders), fixture.jwt(&orders));

    fixture.write("spiffe/rotate", json!({"compromised": true}));
    let trust = fixture.trust();
    assert_eq!(counts(&trust), [1, 1]);
    assert!(!fixture.is_trusted(&svid, &trust) && fixture.verify(&token).is_none());

    let next = fixture.x509(&orders);
    assert!(fixture.is_trusted(&next, &trust));
}

#[test]
fn identity_never_outlives_its_ca_and_an_expired_ca_is_replaced() {
    let mut fixture = Fixture::new();
    fixture.write("spiffe/config", json!({"ca_lifetime": "10h"}));
    fixture.write("spiffe/rotate", json!({"compromised": true}));
    fixture.write("spiffe/role/app", json!({"x509_ttl": "100h"}));
    let orders = fixture.log_in("orders");
    assert_eq!(
        fixture.x509(&orders)["expiration"],
        fixture.cluster.now.as_seconds() + 10 * HOUR
    );

    fixture.cluster.advance_seconds(10 * HOUR);
    assert_eq!(
        reason(fixture.mint(&orders, "x509", json!({}))),
        "AUTHORITY_EXPIRED"
    );
    fixture.wait(0);
    let (svid, trust) = (fixture.x509(&orders), fixture.trust());
    assert!(fixture.is_trusted(&svid, &trust));
}

#[test]
fn successor_signs_before_its_predecessor_expires() {
    let mut fixture = Fixture::new();
    let orders = fixture.log_in("orders");

    // The periodic task has not run, as in a stopped cluster.
    fixture.cluster.advance_seconds(47 * HOUR);
    fixture.wait(0);
    fixture.wait(HOUR - 60);

    let token = fixture.jwt(&orders);
    assert_eq!(
        fixture.verify(&token).unwrap()["exp"],
        fixture.cluster.now.as_seconds() + 300
    );
}

#[test]
fn manual_rotations_are_limited() {
    let mut fixture = Fixture::new();
    fixture.write("spiffe/config", json!({"bundle_refresh_hint": 1}));

    for _ in 2..SPIFFE_AUTHORITIES_MAX {
        fixture.write("spiffe/rotate", json!({}));
        fixture.wait(3);
    }
    let refusal = fixture.refusal("spiffe/rotate", json!({}));
    assert!(
        refusal.starts_with("the bundle already has 15 keys"),
        "{refusal}"
    );
}

#[test]
fn public_bundle_has_both_kinds_of_key() {
    let mut fixture = Fixture::new();
    let (bundle, trust) = (fixture.public("spiffe/trust_bundle/web"), fixture.trust());

    assert_eq!(bundle["keys"][0], trust["jwt_authorities"][0]);
    assert_eq!(bundle["keys"][1]["use"], "x509-svid");
    let ca = base64::engine::general_purpose::STANDARD.encode(der(&trust["x509_authorities"][0]));
    assert_eq!(bundle["keys"][1]["x5c"], json!([ca]));
    assert_eq!(bundle["spiffe_sequence"], trust["sequence"]);
}
