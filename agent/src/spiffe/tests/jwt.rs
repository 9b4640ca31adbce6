use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, KeyPair};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde_json::{Value, json};

use super::{Ca, ENTITY, ID, SEQUENCE};
use crate::spiffe::jwt::Jwt;

fn encode(bytes: impl AsRef<[u8]>) -> String {
    URL_SAFE_NO_PAD.encode(bytes)
}

fn generate() -> EcdsaKeyPair {
    EcdsaKeyPair::generate(&ECDSA_P256_SHA256_FIXED_SIGNING).unwrap()
}

/// Returns a token in which the header field or claim `name` is `value`.
fn token(key: &EcdsaKeyPair, name: &str, value: Value) -> String {
    let mut header = json!({"alg": "ES256", "kid": "one"});
    let mut claims = json!({
        "sub": ID, "aud": ["stock", "billing"], "exp": 32_000_000_000_u64,
        "vault": {"entity": {"id": ENTITY}, "sequence": SEQUENCE},
    });
    *header.get_mut(name).unwrap_or(&mut claims[name]) = value;

    let text = [header, claims]
        .map(|part| encode(part.to_string()))
        .join(".");
    let signature = key.sign(&SystemRandom::new(), text.as_bytes()).unwrap();
    format!("{text}.{}", encode(signature))
}

#[test]
fn every_check_rejects_its_token() {
    let key = generate();
    let (x, y) = key.public_key().as_ref()[1..].split_at(32);
    let mut trust = Ca::new().trust(json!([
        {"id": "spiffe://example.org/denied"},
        {"id": "revoked", "before": SEQUENCE + 1},
    ]));
    trust.jwt_authorities = vec![json!({"kid": "one", "x": encode(x), "y": encode(y)})];
    let check = |token: &str| {
        Jwt::parse(token)
            .ok_or("malformed")?
            .validate(&trust, "billing")
            .map(drop)
    };

    assert_eq!(check(&token(&key, "iat", json!(1))), Ok(()));
    let forged = check(&token(&generate(), "iat", json!(1)));
    assert!(forged.unwrap_err().contains("signature"));

    let revoked = json!({"entity": {"id": "revoked"}, "sequence": SEQUENCE});
    for (name, value, expected) in [
        ("kid", json!("two"), "not in the bundle"),
        ("kid", Value::Null, "not in the bundle"),
        ("alg", json!("none"), "algorithm"),
        ("alg", json!("HS256"), "algorithm"),
        ("alg", json!("RS256"), "algorithm"),
        ("exp", json!(1), "expired"),
        ("exp", Value::Null, "expired"),
        ("nbf", json!(31_000_000_000_u64), "not valid yet"),
        ("aud", json!(["stock"]), "audience"),
        ("sub", json!("spiffe://example.org.test/a"), "trust domain"),
        ("sub", json!("spiffe://example.org/denied"), "denied"),
        ("vault", revoked, "denied"),
        ("vault", json!({"entity": {"id": ENTITY}}), "malformed"),
    ] {
        let problem = check(&token(&key, name, value.clone())).unwrap_err();
        assert!(problem.contains(expected), "{name} = {value}: {problem}");
    }

    for text in ["", ".", "..", "a.b.c", "e30.e30.", "W10.W10.AA"] {
        assert_eq!(check(text), Err("malformed"), "{text}");
    }
}
