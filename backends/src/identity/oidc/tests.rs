use tenure_core::{policy::Identity, types::TokenId};

use super::{signing_key::ALGORITHMS, template::render};
use crate::{auth::userpass, testing::*};

const KEY: &str = "identity/oidc/key/k";
const ROLE: &str = "identity/oidc/role/r";
const ROTATE: &str = "identity/oidc/key/k/rotate";

/// Returns a cluster with a key and a role, and the token of a user who may use the role.
fn setup(algorithm: &str) -> (TestCluster, TokenId) {
    setup_in(TestCluster::new(1), algorithm)
}

fn setup_in(mut cluster: TestCluster, algorithm: &str) -> (TestCluster, TokenId) {
    cluster.mount("auth/userpass", &userpass::BACKEND);
    cluster.write_policy(
        "app",
        r#"path "identity/oidc/token/r" { capabilities = ["read"] }"#,
    );
    let user = json!({"password": "p", "token_policies": "app"});
    cluster.write("auth/userpass/users/ann", user).unwrap();
    let login = cluster.log_in("auth/userpass/login/ann", json!({"password": "p"}));
    let key = json!({"algorithm": algorithm, "allowed_client_ids": "api", "rotation_period": 600,
        "verification_ttl": 3600});
    cluster.write(KEY, key).unwrap();
    let role = json!({"key": "k", "client_id": "api", "ttl": 3600});
    cluster.write(ROLE, role).unwrap();
    (cluster, login.unwrap().id)
}

fn issue(cluster: &mut TestCluster, caller: &TokenId) -> Option<Value> {
    let reply = cluster.request_as(caller, "identity/oidc/token/r", TestRequest::Read(b""));
    Some(reply_json(reply.ok()?)["token"].take())
}

fn is_active(cluster: &mut TestCluster, token: &Value, audience: &str) -> bool {
    let body = json!({"token": token, "client_id": audience}).to_string();
    let reply = cluster.request(
        "identity/oidc/introspect",
        TestRequest::Write(body.as_bytes()),
    );
    let body: Value = serde_json::from_slice(&reply.unwrap().raw.unwrap().body).unwrap();
    body["active"] == true
}

fn published(cluster: &mut TestCluster) -> Vec<Value> {
    let reply = cluster.read_with("identity/oidc/.well-known/keys", json!({}));
    let body: Value = serde_json::from_slice(&reply.unwrap().raw.unwrap().body).unwrap();
    body["keys"].as_array().unwrap().clone()
}

fn verifies(token: &Value, keys: &[Value]) -> bool {
    let token = crate::jose::jws::UnverifiedToken::parse(token.as_str().unwrap(), &[]);
    token.unwrap().verify_with_jwks(keys).is_some()
}

#[test]
fn tokens_of_every_algorithm_are_active_for_their_audience_until_they_expire() {
    for algorithm in ALGORITHMS {
        let (mut cluster, ann) = setup(algorithm);
        let token = issue(&mut cluster, &ann).unwrap();
        assert!(is_active(&mut cluster, &token, "api"), "{algorithm}");
        assert!(!is_active(&mut cluster, &token, "API"));
        cluster.advance_seconds(3600);
        assert!(!is_active(&mut cluster, &token, "api"));
    }
}

#[test]
fn a_version_is_published_before_it_signs_and_until_its_tokens_expire() {
    let (mut cluster, ann) = setup("ES256");
    let (old, cached) = (issue(&mut cluster, &ann).unwrap(), published(&mut cluster));
    cluster.write(ROLE, json!({"ttl": 60})).unwrap();
    cluster.write(KEY, json!({"verification_ttl": 60})).unwrap();
    cluster.run_periodic("identity");
    assert_eq!(published(&mut cluster), cached);
    cluster.advance_seconds(600);
    cluster.run_periodic("identity");
    assert!(verifies(&issue(&mut cluster, &ann).unwrap(), &cached[1..]));
    cluster.advance_seconds(2999);
    assert!(is_active(&mut cluster, &old, ""));
    cluster.advance_seconds(1 + crate::limits::IDENTITY_RETENTION_MARGIN_SECONDS);
    assert!(!verifies(&old, &published(&mut cluster)));
}

#[test]
fn a_new_algorithm_is_published_before_it_signs() {
    let (mut cluster, ann) = setup("ES256");
    let before = published(&mut cluster);
    cluster.write(KEY, json!({"algorithm": "EdDSA"})).unwrap();
    let after = published(&mut cluster);
    assert!(verifies(&issue(&mut cluster, &ann).unwrap(), &before));
    cluster.write(ROTATE, json!({})).unwrap();
    assert_eq!(after[1]["alg"], "EdDSA");
    assert!(verifies(&issue(&mut cluster, &ann).unwrap(), &after[1..]));
}

#[test]
fn a_shorter_period_does_not_outrun_cached_key_sets() {
    let (mut cluster, ann) = setup("ES256");
    let cached = published(&mut cluster);
    cluster.write(ROLE, json!({"ttl": 60})).unwrap();
    let key = json!({"algorithm": "EdDSA", "rotation_period": 60, "verification_ttl": 60});
    cluster.write(KEY, key).unwrap();
    cluster.advance_seconds(299);
    cluster.run_periodic("identity");
    assert!(verifies(&issue(&mut cluster, &ann).unwrap(), &cached));
    cluster.advance_seconds(1);
    cluster.run_periodic("identity");
    assert!(!verifies(&issue(&mut cluster, &ann).unwrap(), &cached));
}

#[test]
fn a_rotation_without_retention_invalidates_tokens() {
    let (mut cluster, ann) = setup("ES256");
    let token = issue(&mut cluster, &ann).unwrap();
    cluster
        .write(ROTATE, json!({"verification_ttl": 0}))
        .unwrap();
    assert!(!is_active(&mut cluster, &token, ""));
}

#[test]
fn a_token_needs_an_entity_and_an_allowed_client_id() {
    let (mut cluster, ann) = setup("ES256");
    let root = cluster.root.clone();
    assert_eq!(issue(&mut cluster, &root), None);
    for allowed in [None, Some(""), Some(" "), Some("API"), Some("a*")] {
        for ids in [Some("*"), allowed] {
            cluster
                .write(KEY, json!({"allowed_client_ids": ids}))
                .unwrap();
        }
        assert_eq!(issue(&mut cluster, &ann), None, "{allowed:?}");
    }
}

#[test]
fn entity_data_stays_one_json_value() {
    let name = r#"a", "sub": "{{identity.entity.id}}\"#;
    let identity = Identity {
        name: name.to_owned(),
        ..Identity::default()
    };
    let template = r#"{"a\"": {"b": {{identity.entity.name}}}, "t": {{ time.now.plus.1m }}}"#;
    let claims = Value::Object(render(template, &identity, 1).unwrap());
    assert_eq!(claims, json!({"a\"": {"b": name}, "t": 61}));
    for invalid in [
        r#"{"a": "{{identity.entity.name}}"}"#,
        r#"{ {{identity.entity.name}} : 1}"#,
        r#"{"a": {{identity.entity.Name}}}"#,
        r#"{"a": {{identity.entity.name}"#,
        r#"{"sub": 1}"#,
        "[]",
    ] {
        assert!(render(invalid, &identity, 1).is_err(), "{invalid}");
    }
}

#[test]
fn a_namespace_has_its_own_issuer_and_keys() {
    let (mut cluster, root_ann) = setup("ES256");
    let root_token = issue(&mut cluster, &root_ann).unwrap();
    let root_keys = published(&mut cluster);

    cluster.enter_new_namespace("shop");
    assert!(published(&mut cluster).is_empty());

    let (mut cluster, ann) = setup_in(cluster, "ES256");
    let token = issue(&mut cluster, &ann).unwrap();
    assert!(is_active(&mut cluster, &token, "api"));
    assert!(!is_active(&mut cluster, &root_token, "api"));
    assert!(!verifies(&token, &root_keys));

    let parsed = crate::jose::jws::UnverifiedToken::parse(token.as_str().unwrap(), &[]).unwrap();
    let claims = parsed.verify_with_jwks(&published(&mut cluster)).unwrap();
    assert_eq!(claims["iss"], "https://tenure.test/v1/shop/identity/oidc");
    assert_eq!(claims["namespace"], cluster.namespace.id().to_string());
}

#[test]
fn the_keys_of_a_namespace_are_rotated() {
    let (mut cluster, _) = setup_in(TestCluster::in_tenant(1), "ES256");

    cluster.advance_seconds(600);
    cluster.run_periodic("identity");

    assert_eq!(published(&mut cluster).len(), 3);
}
