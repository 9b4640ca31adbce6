//! Tests of the configuration, and of verifying signatures with static and published keys.

use std::{cell::RefCell, rc::Rc};

use aws_lc_rs::hmac;

use super::*;

const NO_KEY: &str = "no known key verifies";
const JWKS_URL: &str = "https://issuer.test/keys";

/// Serves documents by URL, and returns them for the test to change.
fn serve(cluster: &mut TestCluster, documents: Value) -> Rc<RefCell<Value>> {
    let documents = Rc::new(RefCell::new(documents));
    let served = Rc::clone(&documents);
    cluster.https_mock =
        Box::new(move |request| Some((200, served.borrow().get(&request.url)?.clone())));
    documents
}

#[test]
fn each_algorithm_verifies_only_with_its_own_key() {
    let kinds = [
        ("RSA", "RS256 RS384 RS512 PS256 PS384 PS512"),
        ("P-256", "ES256"),
        ("P-384", "ES384"),
        ("P-521", "ES512"),
        ("Ed25519", "EdDSA"),
    ];
    for (kind, algorithms) in kinds {
        let (key, mut cluster) = (Key::generate(kind), new_cluster());
        serve(&mut cluster, json!({JWKS_URL: {"keys": [key.jwk("a")]}}));
        for config in [
            json!({"jwt_validation_pubkeys": key.pem()}),
            json!({"jwks_url": JWKS_URL}),
        ] {
            cluster.write(CONFIG, config).unwrap();
            for algorithm in crate::jose::jws::algorithm_names() {
                let jwt = key.sign_with(json!({"alg": algorithm}), &claims(json!({})));
                let is_own = algorithms.contains(algorithm);
                let expected = if is_own { "OK" } else { NO_KEY };
                assert_outcome(log_in(&mut cluster, &jwt), expected);
            }
        }
    }
}

#[test]
fn forged_and_malformed_tokens_are_rejected() {
    let (key, mut cluster) = (Key::generate("P-256"), new_cluster());
    let bundle = Key::generate("P-256").pem() + &key.pem();
    let config = json!({"jwt_validation_pubkeys": [bundle], "jwt_supported_algs": "ES256,RS256"});
    cluster.write(CONFIG, config).unwrap();
    let valid = claims(json!({}));
    let good = key.sign(&valid);
    let parts: Vec<_> = good.split('.').collect();
    let unsigned = |alg: &str| format!("{}.{}", encode(json!({"alg": alg}).to_string()), parts[1]);
    let mac_key = hmac::Key::new(hmac::HMAC_SHA256, key.pem().as_bytes());
    let mac = encode(hmac::sign(&mac_key, unsigned("HS256").as_bytes()));
    let other_claims = encode(claims(json!({"sub": "admin"})).to_string());
    let unknown_key = Key::generate("P-256");
    for (jwt, expected) in [
        (format!("{good}\r\n"), "OK"),
        (format!("{}.", unsigned("none")), "must be one of"),
        (format!("{}.{mac}", unsigned("HS256")), "must be one of"),
        (format!("{}.", unsigned("ES256")), NO_KEY),
        (
            format!("{}.", unsigned("EdDSA")),
            "not in jwt_supported_algs",
        ),
        ([parts[0], &other_claims, parts[2]].join("."), NO_KEY),
        (
            unknown_key.sign_with(json!({"alg": "ES256", "jwk": unknown_key.jwk("a")}), &valid),
            NO_KEY,
        ),
        (
            key.sign_with(json!({"alg": "ES256", "crit": ["b64"]}), &valid),
            "critical",
        ),
        (key.sign(&json!([valid])), "malformed"),
        (format!("{good}.{good}"), "malformed"),
        (String::new(), "malformed"),
        ("é.é.é".to_owned(), "malformed"),
    ] {
        assert_outcome(log_in(&mut cluster, &jwt), expected);
    }
}

#[test]
fn published_keys_are_selected_by_id_use_and_algorithm() {
    let (key, mut cluster) = (Key::generate("P-256"), new_cluster());
    let documents = serve(&mut cluster, json!({JWKS_URL: {"keys": []}}));
    let data = json!({"jwks_url": JWKS_URL}).to_string();
    let reply = cluster.request(CONFIG, TestRequest::Write(data.as_bytes()));
    assert!(reply.unwrap().warnings[0].contains("no supported signing key"));
    for (changes, token_id, expected) in [
        (json!({}), json!("a"), "OK"),
        (json!({}), json!(null), "OK"),
        (json!({}), json!("b"), NO_KEY),
        (json!({"kid": null}), json!("b"), "OK"),
        (json!({"use": "sig", "alg": "ES256"}), json!("a"), "OK"),
        (json!({"use": "jwt-svid"}), json!("a"), "OK"),
        (json!({"use": "x509-svid"}), json!("a"), NO_KEY),
        (json!({"use": "enc"}), json!("a"), NO_KEY),
        (json!({"alg": "ECDH-ES"}), json!("a"), NO_KEY),
    ] {
        let jwk = changed(key.jwk("a"), changes);
        documents.borrow_mut()[JWKS_URL] = json!({"keys": [7, {"kty": "oct", "k": "AA"}, jwk]});
        let jwt = key.sign_with(json!({"alg": "ES256", "kid": token_id}), &claims(json!({})));
        assert_outcome(log_in(&mut cluster, &jwt), expected);
    }
}

#[test]
fn an_empty_key_set_withdraws_the_keys_and_another_document_is_an_outage() {
    let (key, mut cluster) = (Key::generate("P-256"), new_cluster());
    let documents = serve(&mut cluster, json!({JWKS_URL: {"keys": [key.jwk("a")]}}));
    cluster
        .write(CONFIG, json!({"jwks_url": JWKS_URL}))
        .unwrap();
    for (document, expected) in [
        (json!({"keys": []}), NO_KEY),
        (json!({"keys": null}), NO_KEY),
        (json!({"message": "down"}), "failed to fetch"),
        (json!([]), "failed to fetch"),
    ] {
        documents.borrow_mut()[JWKS_URL] = document;
        let jwt = key.sign(&claims(json!({})));
        assert_outcome(log_in(&mut cluster, &jwt), expected);
    }
}

#[test]
fn a_key_beyond_the_limit_is_not_reported_as_an_invalid_signature() {
    let (key, mut cluster) = (Key::generate("P-256"), new_cluster());
    let mut keys = vec![Key::generate("P-256").jwk(""); crate::limits::JWT_KEYS_MAX];
    keys.push(key.jwk(""));
    serve(&mut cluster, json!({JWKS_URL: {"keys": keys}}));
    cluster
        .write(CONFIG, json!({"jwks_url": JWKS_URL}))
        .unwrap();

    let jwt = key.sign(&claims(json!({})));
    assert_outcome(log_in(&mut cluster, &jwt), "the most that Tenure tries");
}

#[test]
fn an_unavailable_key_set_matters_only_if_no_other_has_the_key() {
    let (key, mut cluster) = (Key::generate("P-256"), new_cluster());
    serve(&mut cluster, json!({JWKS_URL: {"keys": [key.jwk("a")]}}));
    let pairs = json!([{"jwks_url": "https://down.test/keys"}, {"jwks_url": JWKS_URL}]);
    let config = json!({"jwks_pairs": pairs});
    assert_outcome(cluster.write(CONFIG, config.clone()), "jwks_pairs: entry 1");
    let config = changed(config, json!({"skip_jwks_validation": true}));
    cluster.write(CONFIG, config).unwrap();
    assert_outcome(log_in(&mut cluster, &key.sign(&claims(json!({})))), "OK");
    let other = Key::generate("P-256").sign(&claims(json!({})));
    assert_eq!(reason(log_in(&mut cluster, &other)), "SYSTEM_UNREACHABLE");
}

#[test]
fn a_login_refreshes_the_documents_that_were_unavailable() {
    let (key, mut cluster) = (Key::generate("P-256"), new_cluster());
    let (jwk, requests) = (key.jwk("a"), RefCell::new(0_u32));
    // Every other request fails, beginning with the first.
    cluster.https_mock = Box::new(move |_| {
        let document = json!({"issuer": ISSUER, "jwks_uri": JWKS_URL, "keys": [jwk]});
        let earlier = requests.replace_with(|count| *count + 1);
        (earlier % 2 == 1).then_some((200, document))
    });
    let config = json!({"oidc_discovery_url": ISSUER, "skip_jwks_validation": true});
    cluster.write(CONFIG, config).unwrap();
    assert_outcome(log_in(&mut cluster, &key.sign(&claims(json!({})))), "OK");
}

#[test]
fn discovery_requires_the_issuer_and_https() {
    const DISCOVERY: &str = "https://issuer.test/.well-known/openid-configuration";
    let (key, mut cluster) = (Key::generate("P-256"), new_cluster());
    let documents = serve(&mut cluster, json!({JWKS_URL: {"keys": [key.jwk("a")]}}));
    for (changes, expected) in [
        (json!({"issuer": "https://other.test"}), "must equal it"),
        (
            json!({"jwks_uri": "http://issuer.test/k"}),
            "must use https",
        ),
        (json!({"issuer": null}), "not a discovery document"),
        (json!({"jwks_uri": null}), "no jwks_uri"),
        // A login with a JWT uses no endpoint. The first is what Amazon EKS publishes.
        (
            json!({
                "authorization_endpoint": "urn:kubernetes:programmatic_authorization",
                "token_endpoint": "file:///a",
                "userinfo_endpoint": "http://issuer.test/me",
            }),
            "OK",
        ),
    ] {
        let document = changed(json!({"issuer": ISSUER, "jwks_uri": JWKS_URL}), changes);
        documents.borrow_mut()[DISCOVERY] = document;
        let config = json!({"oidc_discovery_url": format!("{ISSUER}/"), "bound_issuer": ISSUER});
        assert_outcome(cluster.write(CONFIG, config), expected);
    }
    assert_outcome(log_in(&mut cluster, &key.sign(&claims(json!({})))), "OK");
    let foreign = key.sign(&claims(json!({"iss": "https://other.test"})));
    assert_outcome(log_in(&mut cluster, &foreign), "invalid issuer");
}

#[test]
fn invalid_configurations_are_rejected_and_change_nothing() {
    let (pem, mut cluster) = (Key::generate("P-256").pem(), new_cluster());
    let base = json!({"jwt_validation_pubkeys": [pem], "default_role": "CI"});
    cluster.write(CONFIG, base.clone()).unwrap();
    let before = cluster.read(CONFIG).unwrap();
    assert_eq!(before["default_role"], "ci");
    let keys = |keys: Value| json!({"jwt_validation_pubkeys": keys});
    let without_keys = |mut changes: Value| {
        changes["jwt_validation_pubkeys"] = Value::Null;
        changes
    };
    let short_rsa = json!({"kty": "RSA", "n": encode([0xff; 128]), "e": "AQAB"});
    let short_rsa = crate::jose::jws::PublicKey::from_jwk(&short_rsa).unwrap();
    assert!(!short_rsa.is_supported());
    for (changes, expected) in [
        (keys(Value::Null), "exactly one of"),
        (json!({"jwks_url": JWKS_URL}), "exactly one of"),
        (keys(json!([pem, "key.pem"])), "entry 2"),
        (keys(json!(pem.replace("PUBLIC", "PRIVATE"))), "entry 1"),
        (keys(json!(pem.repeat(65))), "at most 64"),
        (json!({"jwt_supported_algs": "HS256"}), "jwt_supported_algs"),
        (json!({"oidc_client_id": "a"}), "both oidc_client_id"),
        (
            json!({"oidc_client_id": "a", "oidc_client_secret": "b"}),
            "oidc_discovery_url",
        ),
        (
            json!({"oidc_response_types": "token"}),
            "oidc_response_types",
        ),
        (json!({"oidc_response_types": "id_token"}), "form_post"),
        (json!({"jwks_ca_pem": "/etc/ca.pem"}), "jwks_ca_pem"),
        (
            json!({"provider_config": {"provider": "okta"}}),
            "not supported",
        ),
        (without_keys(json!({"jwks_url": "keys.json"})), "must begin"),
        (
            without_keys(json!({"jwks_url": JWKS_URL})),
            "checking jwks URL",
        ),
        (
            without_keys(json!({"jwks_pairs": [{"url": JWKS_URL}]})),
            "only the",
        ),
        (without_keys(json!({"jwks_pairs": [{}]})), "must begin"),
    ] {
        assert_outcome(
            cluster.write(CONFIG, changed(base.clone(), changes)),
            expected,
        );
        assert_eq!(cluster.read(CONFIG).unwrap(), before);
    }
    let data = json!({"jwks_url": "http://issuer.test/k", "skip_jwks_validation": true});
    let reply = cluster.request(CONFIG, TestRequest::Write(data.to_string().as_bytes()));
    assert!(reply.unwrap().warnings[0].contains("does not use https"));
}
