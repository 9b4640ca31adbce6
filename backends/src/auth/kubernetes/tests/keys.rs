//! Tests of token verification with the cluster's public keys.

use aws_lc_rs::{
    encoding::AsDer,
    hmac,
    rand::SystemRandom,
    signature::{
        ECDSA_P256_SHA256_FIXED_SIGNING, ECDSA_P521_SHA512_FIXED_SIGNING, EcdsaKeyPair,
        Ed25519KeyPair, KeyPair,
    },
};
use base64::{Engine, engine::general_purpose};

use super::{
    CONFIG, LOGIN, NOW_SECONDS, claims, login_data, mock_api_server, new_cluster, signature,
    unsigned,
};
use crate::testing::*;

/// Generates a signing key and its PEM-encoded public key.
fn key() -> (EcdsaKeyPair, String) {
    let pair = EcdsaKeyPair::generate(&ECDSA_P521_SHA512_FIXED_SIGNING).unwrap();
    let pem = to_pem(pair.public_key().as_der().unwrap().as_ref());
    (pair, pem)
}

fn to_pem(public_key: &[u8]) -> String {
    let public = general_purpose::STANDARD.encode(public_key);
    format!("-----BEGIN PUBLIC KEY-----\n{public}\n-----END PUBLIC KEY-----\n")
}

fn token<S: AsRef<[u8]>>(algorithm: &str, claims: &Value, sign: impl Fn(&[u8]) -> S) -> String {
    let encode = |bytes: &[u8]| general_purpose::URL_SAFE_NO_PAD.encode(bytes);
    let parts = [&json!({ "alg": algorithm }), claims];
    let text = parts
        .map(|part| encode(part.to_string().as_bytes()))
        .join(".");
    format!("{text}.{}", encode(sign(text.as_bytes()).as_ref()))
}

fn signed(key: &EcdsaKeyPair, claims: Value) -> String {
    token("ES512", &claims, |text| {
        key.sign(&SystemRandom::new(), text).unwrap()
    })
}

/// The API server is unreachable
/// throughout.
#[test]
fn public_keys_verify_tokens() {
    let ((key, pem), (other_key, other_pem)) = (self::key(), self::key());
    let mut cluster = new_cluster(6, json!({ "pem_keys": [other_pem, pem] }));
    let mut log_in = |jwt: &str| reason(cluster.log_in(LOGIN, login_data(jwt)));
    let good = signed(&key, claims());
    assert_eq!(log_in(&good), "OK");
    assert_eq!(log_in(&signed(&other_key, claims())), "OK");
    assert_eq!(
        log_in(&signed(&self::key().0, claims())),
        "PERMISSION_DENIED"
    );
    assert_eq!(log_in(&unsigned(&claims())), "PERMISSION_DENIED");
    // Algorithm confusion: an HMAC keyed with the public key must be rejected.
    let secret = hmac::Key::new(hmac::HMAC_SHA256, pem.as_bytes());
    let confused = token("HS256", &claims(), |text| hmac::sign(&secret, text));
    assert_eq!(log_in(&confused), "PERMISSION_DENIED");
    for (name, value, expected) in [
        ("exp", json!(NOW_SECONDS - 30), "OK"),
        ("exp", json!(NOW_SECONDS - 61), "PERMISSION_DENIED"),
        ("exp", Value::Null, "PERMISSION_DENIED"),
        ("exp", json!("never"), "PERMISSION_DENIED"),
        ("exp", json!(NOW_SECONDS as f64 + 0.5), "OK"),
        ("nbf", json!(NOW_SECONDS + 30), "OK"),
        ("nbf", json!(NOW_SECONDS + 90), "PERMISSION_DENIED"),
        ("nbf", json!("now"), "PERMISSION_DENIED"),
        ("aud", json!("tenure"), "OK"),
        ("aud", json!("others"), "PERMISSION_DENIED"),
        ("aud", Value::Null, "PERMISSION_DENIED"),
    ] {
        let mut claims = claims();
        claims[name] = value.clone();
        assert_eq!(log_in(&signed(&key, claims)), expected, "{name} {value}");
    }
    // If both keys and a host are configured, both must accept the token.
    let both = json!({ "pem_keys": pem, "kubernetes_host": "k8s" });
    cluster.write(CONFIG, both).unwrap();
    assert_eq!(
        reason(cluster.log_in(LOGIN, login_data(&good))),
        "SYSTEM_UNREACHABLE"
    );
    mock_api_server(&mut cluster, 201, &good);
    assert_eq!(reason(cluster.log_in(LOGIN, login_data(&good))), "OK");
}

#[test]
fn every_key_in_an_entry_is_used_and_validated() {
    let ((first, first_pem), (second, second_pem)) = (key(), key());
    let mut cluster = new_cluster(
        7,
        json!({ "pem_keys": [format!("{first_pem}{second_pem}")] }),
    );
    for key in [first, second] {
        let jwt = signed(&key, claims());
        assert_eq!(reason(cluster.log_in(LOGIN, login_data(&jwt))), "OK");
    }
    let private = second_pem.replace("PUBLIC", "PRIVATE");
    for entry in [format!("{first_pem}{private}"), first_pem.repeat(17)] {
        let error = cluster
            .write(CONFIG, json!({ "pem_keys": [entry] }))
            .unwrap_err();
        assert!(error.to_string().starts_with("pem_keys: "), "{error}");
    }
}

#[test]
fn keys_of_different_types_can_be_combined() {
    let p256 = EcdsaKeyPair::generate(&ECDSA_P256_SHA256_FIXED_SIGNING).unwrap();
    let p256 = to_pem(p256.public_key().as_der().unwrap().as_ref());
    let ed25519 = Ed25519KeyPair::generate().unwrap();
    let ed25519 = to_pem(ed25519.public_key().as_der().unwrap().as_ref());
    let mut cluster = new_cluster(8, json!({ "pem_keys": RSA_KEY }));
    for new_key in [key().1, ed25519] {
        let new = json!({ "pem_keys": [RSA_KEY, EC_CERTIFICATE, format!("{p256}{new_key}")] });
        cluster.write(CONFIG, new).unwrap();
    }
}

/// Uses an RSA key and a certificate that OpenSSL generated.
#[test]
fn rsa_keys_and_certificates_are_accepted() {
    assert!(signature::parse_public_key("-----BEGIN PUBLIC KEY-----").is_none());
    assert!(signature::verify(RSA_SIGNED, &[EC_CERTIFICATE.into(), RSA_KEY.into()]).is_some());
    assert!(signature::verify(EC_SIGNED, &[RSA_KEY.into(), EC_CERTIFICATE.into()]).is_some());
    assert!(signature::verify(EC_SIGNED, &[RSA_KEY.into()]).is_none());
}

const RSA_KEY: &str = "\
-----BEGIN PUBLIC KEY-----
MIIBIjANBgkqhkiG9w0BAQEFAAOCAQ8AMIIBCgKCAQEA3ILHy54q6moNzkd8b7lG
mOImZUiduQ76cf3VKKQ44p7oixst7bIsY0jsC7A839UlmtOtgOAT/OPSmON/TKio
WHtzBDkQRYWH3ji3nI5wfHzgKPjr2a95u1vibR8qm4lmjPp0IE8kPwQXkLKKB0tV
NvyUaCjdqXOan6iHsHMmAiRAdRWZhUAu/tWSHNQa+BfO1nJHKN9ZPOa3fRO0ZM8R
X7I2ZuZg1ZsfSCstsxXjyHUmjs0GFyR0uMyzXNR5ly2KEhy/Nqbc3/+QkiMMladN
A+Oxt62IUP7j5tmcOVgknDpVHC+TR8kymFbvoJlIAqx92e8mzWv0Z/Eq2gg2UOUf
rQIDAQAB
-----END PUBLIC KEY-----";

const EC_CERTIFICATE: &str = "\
-----BEGIN CERTIFICATE-----
MIIByDCCAU6gAwIBAgIUOERHW0Xb1/uoDUTkyErCWj2hL64wCgYIKoZIzj0EAwIw
GzEZMBcGA1UEAwwQc2VydmljZS1hY2NvdW50czAeFw0yNjEyMjMxNjEwNDhaFw0z
NjEyMjAxNjEwNDhaMBsxGTAXBgNVBAMMEHNlcnZpY2UtYWNjb3VudHMwdjAQBgcq
hkjOPQIBBgUrgQQAIgNiAAS/gEmL6Sz5ZlFbY3MjsjuHjDSNYdR2vWJVJCxQlMhp
5izS4pKdsR54GQK1FCLqaE4r5hRf5OdEWaIp3m9dpc46/TRzj7c9NDvRxJeH3T6c
z1lBAEN4tNnv/jGM6uT5U4+jUzBRMB0GA1UdDgQWBBSF2yPofwihF8lUxbeo5pAv
Y4JxNzAfBgNVHSMEGDAWgBSF2yPofwihF8lUxbeo5pAvY4JxNzAPBgNVHRMBAf8E
BTADAQH/MAoGCCqGSM49BAMCA2gAMGUCMAg+S+fZykvNPQ/12N2oo0X1JpBa+9PQ
pqCzF5A+a2J1LHcOikIunlmHNsPGnX204AIxAOdlp3ONVjuNYlLocvtZnTLxp3Ac
RtcWAtyQftzUVioMP9h7vOigYXy2exsqWYtEvQ==
-----END CERTIFICATE-----";

const RSA_SIGNED: &str = "\
eyJhbGciOiAiUlMyNTYifQ.eyJzdWIiOiJzeXN0ZW06c2VydmljZWFjY291bnQ6c2hvcDpvcmRlcnMiLCJrdWJlcm5ldGVzLmlvI\
jp7Im5hbWVzcGFjZSI6InNob3AiLCJzZXJ2aWNlYWNjb3VudCI6eyJuYW1lIjoib3JkZXJzIiwidWlkIjoidSJ9fX0.QiMduXNk8\
wfyRIBuM5CMp3E1psRyMrxc3tfhsfyiuvfjlrQIwuFehBkN-zm6Sg5DEvBpV_uxjdcsWJRepkAGtWMIm8bLw5Tm6QI21euR4l79C\
hquBj53EgL02rOQwcT3L1nWYJxAhE3uf_qi62_oSQhB3Yac1P8JZx6YlrDdbTXE2g2DIEd764bHjvAA9ga6Ppi9W60gcS-zqkCS4\
N5BxTIAeEjmsGWgEcXZttPUhPDkVCOBsIgi-D7SgbWyJ_mS0S-EIwpV63txqikJBHLM-G8sTkAN4ZWaPFKYG7B6Ambb2JSBEPOBU\
o94bPVYjqT5X82P1Q5764RT6MPGeUhhew";

const EC_SIGNED: &str = "\
eyJhbGciOiAiRVMzODQifQ.eyJzdWIiOiJzeXN0ZW06c2VydmljZWFjY291bnQ6c2hvcDpvcmRlcnMiLCJrdWJlcm5ldGVzLmlvI\
jp7Im5hbWVzcGFjZSI6InNob3AiLCJzZXJ2aWNlYWNjb3VudCI6eyJuYW1lIjoib3JkZXJzIiwidWlkIjoidSJ9fX0.cAEPDl8Bk\
nxQe_8SBz8ZQ0T98fsikHwi1b8Y5qW76Lrh7T4njd6g9qucbdK3jw3_mDMe6s203KLnP6rN5MFwi7YZc8urpB5BxoluwE6QIECHe\
1cohKm481YY6AnTDdQ1";

/// A deeply nested key could overflow the stack. A private key would be exposed to anyone who can
/// read the configuration.
#[test]
fn private_and_oversized_keys_are_rejected() {
    let (_, pem) = key();
    assert!(super::super::signature::parse_public_key(&pem).is_some());
    let nested = general_purpose::STANDARD.encode([0x30, 0x80].repeat(8_000));
    let nested = format!("-----BEGIN PUBLIC KEY-----\n{nested}\n-----END PUBLIC KEY-----\n");
    let private = pem.replace("PUBLIC", "PRIVATE");
    for invalid in [nested, private] {
        assert!(super::super::signature::parse_public_key(&invalid).is_none());
    }
}
