//! Tests of Kubernetes logins, against a mock API server or with public keys.

mod keys;
mod selectors;

use std::{cell::RefCell, rc::Rc};

use base64::{Engine, engine::general_purpose};
use tenure_core::types::{PolicySet, TokenId};

use super::*;
use crate::{
    external_call::{HttpsRequest, ServiceAccount as PodServiceAccount},
    testing::*,
};

const LOGIN: &str = "auth/k8s/login";
const CONFIG: &str = "auth/k8s/config";
const ROLE_PATH: &str = "auth/k8s/role/shop";
const NOW_SECONDS: u64 = 1_700_000_000;

/// Returns the claims of a pod's token.
fn claims() -> Value {
    json!({
        "aud": ["https://kubernetes.default.svc", "tenure"],
        "iss": "https://kubernetes.default.svc",
        "iat": NOW_SECONDS, "nbf": NOW_SECONDS, "exp": NOW_SECONDS + 3_600,
        "sub": "system:serviceaccount:shop:orders",
        "kubernetes.io": {
            "namespace": "shop",
            "pod": { "name": "orders-0", "uid": "pod-uid" },
            "serviceaccount": { "name": "orders", "uid": "orders-uid" },
        },
    })
}

/// Returns a token with a fake signature, which only a TokenReview can verify.
fn unsigned(claims: &Value) -> String {
    let part = |value: &Value| general_purpose::URL_SAFE_NO_PAD.encode(value.to_string());
    let header = json!({ "alg": "RS256", "kid": "k" });
    format!("{}.{}.c2lnbmVk", part(&header), part(claims))
}

/// Returns a cluster with the auth method at `auth/k8s`, and a role for the accounts `ord*` in the
/// namespace `shop`.
fn new_cluster(seed: u64, config: Value) -> TestCluster {
    let mut cluster = TestCluster::new(seed);
    cluster.mount("auth/k8s", &BACKEND);
    cluster.write(CONFIG, config).unwrap();
    let role = json!({
        "bound_service_account_names": "ord*", "bound_service_account_namespaces": ["shop"],
        "audience": "tenure", "token_policies": "p,maker", "token_ttl": "1h",
    });
    cluster.write(ROLE_PATH, role).unwrap();
    cluster
}

fn login_data(jwt: &str) -> Value {
    json!({ "role": "Shop", "jwt": jwt })
}

type RecordedRequests = Rc<RefCell<Vec<HttpsRequest>>>;

/// Installs a mock API server that responds with `status` and authenticates only the token `known`.
fn mock_api_server(cluster: &mut TestCluster, status: u16, known: &str) -> RecordedRequests {
    let requests = RecordedRequests::default();
    let (recorded, known) = (Rc::clone(&requests), known.to_owned());
    cluster.https_mock = Box::new(move |request| {
        recorded.borrow_mut().push(request.clone());
        let review: Value = serde_json::from_slice(&request.body).unwrap();
        let review_status = if review["spec"]["token"] == known.as_str() {
            json!({
                "authenticated": true,
                "user": { "username": "system:serviceaccount:shop:orders", "uid": "orders-uid" },
                "audiences": review["spec"]["audiences"],
            })
        } else {
            json!({ "error": "[invalid bearer token, unknown]" })
        };
        Some((
            status,
            json!({ "kind": "TokenReview", "status": review_status }),
        ))
    });
    requests
}

fn header(request: &HttpsRequest, name: &str) -> String {
    let found = request.headers.iter().find(|(header, _)| header == name);
    found
        .map(|(_, value)| value.to_string())
        .unwrap_or_default()
}

#[test]
fn authenticated_service_account_logs_in() {
    let mut cluster = new_cluster(
        1,
        json!({ "kubernetes_host": "10.0.0.1:6443", "token_reviewer_jwt": "own" }),
    );
    let jwt = unsigned(&claims());
    let requests = mock_api_server(&mut cluster, 201, &jwt);
    let info = cluster.log_in(LOGIN, login_data(&jwt)).unwrap().info;
    let policies = PolicySet::parse(["default", "maker", "p"]).unwrap();
    assert_eq!(info.policies, policies);
    assert_eq!(info.display_name.as_str(), "k8s-shop-orders");
    assert_eq!(info.ttl.unwrap().as_seconds(), 3600);
    let alias_meta = [
        ("service_account_name", "orders"),
        ("service_account_namespace", "shop"),
        ("service_account_secret_name", ""),
        ("service_account_uid", "orders-uid"),
    ];
    let token_meta = [&[("role", "shop")], &alias_meta[..]].concat();
    assert_eq!(info.meta.iter().collect::<Vec<_>>(), token_meta);

    let entity = format!("identity/entity/id/{}", info.entity.unwrap());
    let alias = cluster.read(&entity).unwrap()["aliases"][0].clone();
    assert_eq!(alias["name"], "orders-uid");
    for (key, value) in alias_meta {
        assert_eq!(alias["metadata"][key], value);
    }
    let by_name = json!({ "alias_name_source": "serviceaccount_name" });
    cluster.write(ROLE_PATH, by_name).unwrap();
    let entity = cluster.log_in(LOGIN, login_data(&jwt)).unwrap().info.entity;
    let entity = format!("identity/entity/id/{}", entity.unwrap());
    assert_eq!(
        cluster.read(&entity).unwrap()["aliases"][0]["name"],
        "shop/orders"
    );

    let requests = requests.borrow();
    assert_eq!(requests.len(), 2);
    let url = "https://10.0.0.1:6443/apis/authentication.k8s.io/v1/tokenreviews";
    assert_eq!(
        (requests[0].method, requests[0].url.as_str()),
        ("POST", url)
    );
    assert_eq!(header(&requests[0], "authorization"), "Bearer own");
}

#[test]
fn whitespace_around_the_token_is_ignored() {
    let mut cluster = new_cluster(1, json!({ "kubernetes_host": "k8s" }));
    let jwt = unsigned(&claims());
    mock_api_server(&mut cluster, 201, &jwt);

    cluster
        .log_in(LOGIN, login_data(&format!(" {jwt}\r\n")))
        .unwrap();
}

/// Legacy Secret-based tokens use different claim names.
#[test]
fn legacy_secret_token_logs_in() {
    let name = "kubernetes.io/serviceaccount";
    let claims = json!({
        "iss": name, format!("{name}/namespace"): "shop", format!("{name}/secret.name"): "orders-token",
        format!("{name}/service-account.name"): "orders",
        format!("{name}/service-account.uid"): "orders-uid",
    });
    let mut cluster = new_cluster(2, json!({ "kubernetes_host": "k8s" }));
    cluster.write(ROLE_PATH, json!({ "audience": "" })).unwrap();
    let jwt = unsigned(&claims);
    mock_api_server(&mut cluster, 201, &jwt);
    let info = cluster.log_in(LOGIN, login_data(&jwt)).unwrap().info;
    let secret = info
        .meta
        .iter()
        .find(|(key, _)| *key == "service_account_secret_name");
    assert_eq!(secret.unwrap().1, "orders-token");
}

/// Neither the error nor the calls made reveal which roles exist or whom they allow.
#[test]
fn all_denials_have_same_error_and_review() {
    let mut cluster = new_cluster(
        3,
        json!({ "kubernetes_host": "k8s", "token_reviewer_jwt": "own" }),
    );
    let jwt = unsigned(&claims());
    let rejection = |cluster: &mut TestCluster, known: &str, login_body: Value| {
        let requests = mock_api_server(cluster, 201, known);
        let error = cluster.log_in(LOGIN, login_body).err().unwrap();
        assert_eq!(error.reason, "PERMISSION_DENIED");
        assert!(error.cause.is_some() && !format!("{error:?}").contains(&jwt));
        (error.message, requests.borrow().len())
    };
    let unknown = rejection(&mut cluster, "another", login_data(&jwt));
    assert_eq!(unknown.1, 1);
    let no_role = json!({ "role": "none", "jwt": jwt });
    assert_eq!(rejection(&mut cluster, &jwt, no_role), unknown);
    for (field, value) in [
        ("bound_service_account_names", "order"),
        ("bound_service_account_namespaces", "shop2,sho"),
        ("audience", "others"),
    ] {
        let before = cluster.read(ROLE_PATH).unwrap()[field].clone();
        cluster.write(ROLE_PATH, json!({ field: value })).unwrap();
        assert_eq!(
            rejection(&mut cluster, &jwt, login_data(&jwt)),
            unknown,
            "{field}"
        );
        cluster.write(ROLE_PATH, json!({ field: before })).unwrap();
    }
    // Kubernetes attributes the token to a different account.
    let mut other = claims();
    other["kubernetes.io"]["serviceaccount"]["uid"] = json!("other-uid");
    let other = unsigned(&other);
    assert_eq!(rejection(&mut cluster, &other, login_data(&other)), unknown);
    // A malformed token is never sent to Kubernetes.
    for text in ["a.b.c", "canary", "", &format!("{jwt}\r\nx: y")] {
        assert_eq!(
            rejection(&mut cluster, text, login_data(text)).1,
            0,
            "{text}"
        );
    }
    mock_api_server(&mut cluster, 201, &jwt);
    assert_eq!(reason(cluster.log_in(LOGIN, login_data(&jwt))), "OK");
}

#[test]
fn kubernetes_outage_is_not_reported_as_denial() {
    let mut cluster = new_cluster(
        4,
        json!({ "kubernetes_host": "k8s", "token_reviewer_jwt": "own" }),
    );
    let jwt = unsigned(&claims());
    assert_eq!(
        reason(cluster.log_in(LOGIN, login_data(&jwt))),
        "SYSTEM_UNREACHABLE"
    );
    // A rejected reviewer token is not reported as a denial either.
    for status in [401, 403, 404, 429, 500, 503] {
        mock_api_server(&mut cluster, status, &jwt);
        assert_eq!(
            reason(cluster.log_in(LOGIN, login_data(&jwt))),
            "SYSTEM_UNREACHABLE"
        );
    }
    // If the login token is its own reviewer, a 401 denies the login.
    cluster
        .write(CONFIG, json!({ "kubernetes_host": "k8s" }))
        .unwrap();
    for (status, expected) in [
        (401, "PERMISSION_DENIED"),
        (500, "SYSTEM_UNREACHABLE"),
        (201, "OK"),
    ] {
        let requests = mock_api_server(&mut cluster, status, &jwt);
        assert_eq!(reason(cluster.log_in(LOGIN, login_data(&jwt))), expected);
        assert_eq!(
            header(&requests.borrow()[0], "authorization"),
            format!("Bearer {jwt}")
        );
    }
}

#[test]
fn reviewer_token_and_ca_default_to_pod() {
    let mut cluster = new_cluster(5, json!({ "kubernetes_host": "k8s" }));
    let jwt = unsigned(&claims());
    let pod_account = |token: &str| {
        Some(PodServiceAccount {
            token: token.to_owned().into(),
            ca_certificates: format!("ca of {token}"),
        })
    };
    let sent_credentials = |cluster: &mut TestCluster| {
        let requests = mock_api_server(cluster, 201, &jwt);
        assert_eq!(reason(cluster.log_in(LOGIN, login_data(&jwt))), "OK");
        let requests = requests.borrow();
        (
            header(&requests[0], "authorization"),
            requests[0].ca_certs.clone(),
        )
    };
    cluster.service_account = pod_account("one");
    assert_eq!(
        sent_credentials(&mut cluster),
        ("Bearer one".into(), "ca of one".into())
    );
    // Kubernetes has rotated the pod's token.
    cluster.service_account = pod_account("two");
    assert_eq!(
        sent_credentials(&mut cluster),
        ("Bearer two".into(), "ca of two".into())
    );
    let ca = "-----BEGIN CERTIFICATE-----\nMAA=\n-----END CERTIFICATE-----";
    let config = json!({ "kubernetes_host": "k8s", "kubernetes_ca_cert": ca });
    cluster.write(CONFIG, config).unwrap();
    assert_eq!(
        sent_credentials(&mut cluster),
        ("Bearer two".into(), ca.into())
    );
    let config = json!({ "kubernetes_host": "k8s", "disable_local_ca_jwt": true });
    cluster.write(CONFIG, config).unwrap();
    assert_eq!(
        sent_credentials(&mut cluster),
        (format!("Bearer {jwt}"), String::new())
    );
}

#[test]
fn issuer_is_checked_when_enabled() {
    let mut cluster = new_cluster(7, json!({ "kubernetes_host": "k8s" }));
    let jwt = unsigned(&claims());
    mock_api_server(&mut cluster, 201, &jwt);
    for (config, expected) in [
        (json!({ "issuer": "others" }), "OK"),
        (
            json!({ "disable_iss_validation": false }),
            "PERMISSION_DENIED",
        ),
        (
            json!({ "disable_iss_validation": false, "issuer": "https://kubernetes.default.svc" }),
            "OK",
        ),
    ] {
        let mut config = config;
        config["kubernetes_host"] = json!("k8s");
        cluster.write(CONFIG, config).unwrap();
        assert_eq!(reason(cluster.log_in(LOGIN, login_data(&jwt))), expected);
    }
}

#[test]
fn roles_and_configurations_are_managed() {
    let mut cluster = new_cluster(
        8,
        json!({ "kubernetes_host": "https://k8s/", "token_reviewer_jwt": "canary" }),
    );
    let config = json!({
        "kubernetes_host": "https://k8s/", "kubernetes_ca_cert": "", "pem_keys": [], "issuer": "",
        "disable_iss_validation": true, "disable_local_ca_jwt": false, "token_reviewer_jwt_set": true,
    });
    assert_eq!(cluster.read(CONFIG).unwrap(), config);
    for (field, value) in [
        ("kubernetes_host", json!("http://k8s")),
        ("kubernetes_ca_cert", json!("/etc/ca.crt")),
        ("pem_keys", json!(["x"])),
        ("pem_keys", json!(vec!["x"; 17])),
        ("token_reviewer_jwt", json!("a b")),
    ] {
        let mut config = json!({ "kubernetes_host": "k8s" });
        config[field] = value;
        let rejection = cluster.write(CONFIG, config).err().unwrap().to_string();
        assert!(rejection.starts_with(field), "{rejection}");
    }
    let empty_config = cluster.write(CONFIG, json!({})).err().unwrap();
    assert!(empty_config.to_string().starts_with("kubernetes_host: "));
    assert_eq!(cluster.read(CONFIG).unwrap(), config);

    let role = cluster.read("auth/k8s/role/SHOP").unwrap();
    assert_eq!(role["bound_service_account_names"], json!(["ord*"]));
    assert_eq!(role["alias_name_source"], "serviceaccount_uid");
    // The current field name takes precedence over the deprecated one.
    let old = json!({ "period": "1h", "num_uses": 3, "token_num_uses": 4 });
    cluster.write(ROLE_PATH, old).unwrap();
    let role = cluster.read(ROLE_PATH).unwrap();
    let read = (&role["token_period"], &role["token_num_uses"]);
    assert_eq!(read, (&json!(3600), &json!(4)));
    assert!(cluster.exists("auth/k8s/role/Shop") && !cluster.exists("auth/k8s/role/none"));
    for (field, value) in [
        ("bound_service_account_names", ""),
        ("bound_service_account_namespaces", "*,a"),
        ("alias_name_source", "name"),
        ("token_policies", "root"),
    ] {
        let rejection = cluster.write(ROLE_PATH, json!({ field: value }));
        let rejection = rejection.err().unwrap().to_string();
        assert!(rejection.starts_with(field), "{rejection}");
    }
    let missing_namespaces = cluster.write(
        "auth/k8s/role/half",
        json!({ "bound_service_account_names": "a" }),
    );
    assert_eq!(reason(missing_namespaces), "INVALID_ARGUMENT");
    assert_eq!(cluster.list("auth/k8s/role").unwrap(), ["shop"]);
    cluster.delete("auth/k8s/role/shop").unwrap();
    assert_eq!(reason(cluster.read(ROLE_PATH)), "SECRET_NOT_FOUND");
}

/// Renewal does not need the service account
/// token to be valid.
#[test]
fn token_is_renewable_while_role_allows_account() {
    let mut cluster = new_cluster(9, json!({ "kubernetes_host": "k8s" }));
    cluster.write_policy(
        "maker",
        r#"path "auth/token/renew-self" { capabilities = ["update"] }"#,
    );
    let jwt = unsigned(&claims());
    mock_api_server(&mut cluster, 201, &jwt);
    let token: TokenId = cluster.log_in(LOGIN, login_data(&jwt)).unwrap().id;
    cluster.https_mock = Box::new(|_| None);
    assert_eq!(reason(cluster.renew(&token)), "OK");
    for (changed, restored) in [
        (
            json!({ "token_policies": "p" }),
            json!({ "token_policies": "maker,p" }),
        ),
        (
            json!({ "bound_service_account_names": "others" }),
            json!({ "bound_service_account_names": "orders" }),
        ),
        (
            json!({ "audience": "others" }),
            json!({ "audience": "tenure" }),
        ),
    ] {
        cluster.write(ROLE_PATH, changed).unwrap();
        assert_eq!(reason(cluster.renew(&token)), "NOT_RENEWABLE");
        cluster.write(ROLE_PATH, restored).unwrap();
        assert_eq!(reason(cluster.renew(&token)), "OK");
    }
    cluster.delete(ROLE_PATH).unwrap();
    assert_eq!(reason(cluster.renew(&token)), "NOT_RENEWABLE");
}

#[test]
fn a_tenant_never_uses_the_pods_service_account() {
    let mut cluster = TestCluster::new(1);
    cluster.service_account = Some(PodServiceAccount {
        token: "pod".to_owned().into(),
        ca_certificates: "pod".to_owned(),
    });
    cluster.namespace = cluster.create_namespace("a");
    cluster.mount("auth/k8s", &BACKEND);

    let config = TestRequest::Write(br#"{"kubernetes_host": "k8s"}"#);
    let warnings = cluster.request(CONFIG, config).unwrap().warnings.concat();
    assert!(warnings.contains("only the root namespace"), "{warnings}");

    let role = json!({
        "bound_service_account_names": "orders", "bound_service_account_namespaces": "shop",
    });
    cluster.write(ROLE_PATH, role).unwrap();
    let jwt = unsigned(&claims());
    let requests = mock_api_server(&mut cluster, 201, &jwt);
    assert_eq!(reason(cluster.log_in(LOGIN, login_data(&jwt))), "OK");

    let review = requests.borrow()[0].clone();
    assert_eq!(header(&review, "authorization"), format!("Bearer {jwt}"));
    assert_eq!(review.ca_certs, "");
}
