//! Tests of the provider `gsuite`, against mocks of Google's APIs.

use std::{cell::RefCell, rc::Rc, sync::LazyLock};

use super::{oidc::parse, *};
use crate::{
    google::GoogleIdentity,
    jose::jws::{PublicKey, UnverifiedToken},
    limits::JWT_DIRECTORY_QUERIES_MAX,
};

const GOOGLE: &str = "https://google.test";
const ANN: &str = "ann+a&b@acme.test";
/// Each member with its direct groups. `all` is reachable at two depths, and closes a cycle.
const MEMBERSHIPS: [(&str, &[&str]); 5] = [
    (ANN, &["dev@acme.test", "ops@acme.test", "x@other.test"]),
    ("dev@acme.test", &["eng@acme.test"]),
    ("eng@acme.test", &["all@acme.test"]),
    ("ops@acme.test", &["all@acme.test"]),
    ("all@acme.test", &["top@acme.test", "dev@acme.test"]),
];

static ACCOUNT_KEY: LazyLock<Key> = LazyLock::new(|| Key::generate("RSA"));

fn key_file(changes: Value) -> String {
    let Key::Rsa(pair) = &*ACCOUNT_KEY else {
        unreachable!()
    };
    let der = pair.as_der().unwrap();
    let file = json!({
        "type": "service_account", "client_email": "tenure@project.test", "private_key_id": "1",
        "private_key": pem::encode(&pem::Pem::new("PRIVATE KEY", der.as_ref())),
        "token_uri": format!("{GOOGLE}/token"),
    });
    serde_json::to_string_pretty(&changed(file, changes)).unwrap()
}

/// Google's token endpoint, IAM Credentials API and Directory API, with two groups on a page.
fn google(request: &HttpsRequest) -> (u16, Value) {
    let target = request.url.strip_prefix(GOOGLE).unwrap();
    let (path, query) = target.split_once('?').unwrap_or((target, ""));
    let (query, body) = (parse(query), str::from_utf8(&request.body).unwrap());
    let path = path.trim_start_matches("/v1/projects/-/serviceAccounts/tenure%40project.test");
    match (path, authorization_of(request)) {
        ("/token", "") => {
            let (form, keys) = (parse(body), PublicKey::from_pem(&ACCOUNT_KEY.pem()));
            let assertion = UnverifiedToken::parse(&form["assertion"], &[]).unwrap();
            let claims = assertion.verify(keys.unwrap().into_iter()).unwrap();
            assert_eq!(claims["aud"], request.url);
            assert_eq!(claims["iss"], "tenure@project.test");
            if claims["sub"] == "admin@acme.test" {
                (200, json!({"access_token": "directory"}))
            } else {
                (401, json!({"error": "unauthorized_client"}))
            }
        }
        (":signJwt", "Bearer node") => {
            let body: Value = serde_json::from_str(body).unwrap();
            let claims = serde_json::from_str(body["payload"].as_str().unwrap()).unwrap();
            let signed = ACCOUNT_KEY.sign_with(json!({"alg": "RS256"}), &claims);
            (200, json!({"signedJwt": signed}))
        }
        (":generateAccessToken", "Bearer node") => (200, json!({"accessToken": "directory"})),
        ("/admin/directory/v1/users/ann%2Ba%26b%40acme.test", "Bearer directory") => {
            assert_eq!(query["customFieldMask"], "Work,Other");
            (200, json!({"customSchemas": {"Work": {"team": "shop"}}}))
        }
        ("/admin/directory/v1/groups", "Bearer directory") => {
            let found = MEMBERSHIPS.iter().find(|row| row.0 == query["userKey"]);
            let mut groups = found.map_or(Vec::new(), |row| row.1.to_vec());
            groups.retain(|one| query.get("domain").is_none_or(|name| one.ends_with(name)));
            let start = query.get("pageToken").map_or(0, String::len);
            let page = groups.iter().skip(start).take(2);
            let page = Vec::from_iter(page.map(|email| json!({"email": email})));
            let next = (start + 2 < groups.len()).then(|| "&".repeat(start + 2));
            let page = Some(page).filter(|page| !page.is_empty());
            (
                200,
                changed(json!({}), json!({"groups": page, "nextPageToken": next})),
            )
        }
        _ => (
            403,
            json!({"error": {"code": 403, "errors": [{"reason": "forbidden"}]}}),
        ),
    }
}

struct Fixture {
    cluster: TestCluster,
    issuer_key: Key,
}

impl Fixture {
    fn new() -> Self {
        let mut cluster = new_cluster();
        let role = json!({"user_claim": "email", "groups_claim": "groups"});
        cluster.write(ROLE, role).unwrap();
        cluster.https_mock = Box::new(|request| Some(google(request)));
        let issuer_key = Key::generate("P-256");
        Self {
            cluster,
            issuer_key,
        }
    }

    /// Writes the configuration, with `fields` next to `provider_config`. Returns the warnings.
    fn configure_with(&mut self, changes: Value, fields: Value) -> Result<String, RequestError> {
        let settings = json!({
            "provider": "gsuite", "gsuite_service_account": key_file(json!({})),
            "gsuite_admin_impersonate": "admin@acme.test", "fetch_groups": true,
            "directory_endpoint": GOOGLE,
        });
        let config = json!({
            "jwt_validation_pubkeys": [self.issuer_key.pem()],
            "provider_config": changed(settings, changes),
        });
        let data = changed(config, fields).to_string();
        let reply = self
            .cluster
            .request(CONFIG, TestRequest::Write(data.as_bytes()));
        reply.map(|reply| reply.warnings.join("\n"))
    }

    fn configure(&mut self, changes: Value) -> Result<String, RequestError> {
        self.configure_with(changes, json!({}))
    }

    fn log_in(&mut self, changes: Value) -> Result<Reply, RequestError> {
        let claims = changed(claims(json!({"email": ANN})), changes);
        let data = json!({"role": "ci", "jwt": self.issuer_key.sign(&claims)});
        send(&mut self.cluster, Verb::Write, "login", data)
    }
}

#[test]
fn nested_groups_are_followed_to_the_configured_depth() {
    let mut fixture = Fixture::new();
    for (depth, domain, expected) in [
        (0, "", "dev ops x"),
        (0, "acme.test", "dev ops"),
        (1, "", "all dev eng ops x"),
        (2, "", "all dev eng ops top x"),
        (u64::MAX, "acme.test", "all dev eng ops top"),
    ] {
        let settings = json!({"groups_recurse_max_depth": depth, "domain": domain});
        assert_eq!(fixture.configure(settings).unwrap(), "");
        let groups = groups_of(fixture.log_in(json!({"groups": ["from the token"]})));
        let names = Vec::from_iter(groups.iter().filter_map(|one| one.split('@').next()));
        assert_eq!(names.join(" "), expected);
    }
    let groups = groups_of(fixture.log_in(json!({"email": "loner@acme.test"})));
    assert_eq!(groups, [""; 0]);
}

#[test]
fn custom_schemas_become_claims() {
    let mut fixture = Fixture::new();
    let role = json!({"bound_claims": {"/Work/team": "shop", "groups": "ops@acme.test"}});
    fixture.cluster.write(ROLE, role).unwrap();
    let settings = json!({"user_custom_schemas": "Work,Other"});
    assert!(
        fixture
            .configure(settings.clone())
            .unwrap()
            .contains("no effect")
    );
    assert_outcome(fixture.log_in(json!({})), "is missing");
    let settings = changed(settings, json!({"fetch_user_info": true}));
    fixture.configure(settings).unwrap();
    assert_outcome(fixture.log_in(json!({})), "OK");
    assert_outcome(fixture.log_in(json!({"email": ".."})), "not a user ID");
}

#[test]
fn any_failed_lookup_denies_the_login() {
    let mut fixture = Fixture::new();
    let other_admin = json!({"gsuite_admin_impersonate": "bob@acme.test"});
    fixture.configure(other_admin).unwrap();
    assert_outcome(fixture.log_in(json!({})), "401 unauthorized_client; check");
    fixture
        .configure(json!({"groups_recurse_max_depth": 5}))
        .unwrap();
    let unverified = json!({"email_verified": false});
    assert_outcome(fixture.log_in(unverified), "not verified");
    let many = (0..JWT_DIRECTORY_QUERIES_MAX).map(|id| json!({"email": id.to_string()}));
    let not_found = json!({"error": {"code": 404, "errors": [{"reason": "notFound"}]}});
    for (response, expected) in [
        ((404, not_found), "responded 404 notFound"),
        ((503, json!({})), "see the server log"),
        ((200, json!("<html>")), "malformed"),
        ((200, json!({"groups": {}})), "malformed"),
        ((200, json!({"groups": [{"name": "a"}]})), "malformed"),
        (
            (200, json!({"groups": Value::from_iter(many)})),
            "more than 2000 queries",
        ),
    ] {
        fixture.cluster.https_mock = Box::new(move |request| {
            let is_nested = request.url.contains("userKey=eng");
            Some(if is_nested {
                response.clone()
            } else {
                google(request)
            })
        });
        assert_outcome(fixture.log_in(json!({})), expected);
    }
}

#[test]
fn without_a_key_the_node_uses_its_own_identity_at_its_own_endpoint() {
    let mut fixture = Fixture::new();
    let keyless = json!({"gsuite_service_account": null});
    assert_outcome(fixture.configure(keyless), "directory_endpoint requires");
    let paths = Rc::new(RefCell::new(String::new()));
    let recorded = Rc::clone(&paths);
    fixture.cluster.https_mock = Box::new(move |request| {
        recorded.borrow_mut().push_str(&request.url);
        Some(google(request))
    });
    for (principal, admin, token, expected_call) in [
        ("tenure@project.test", "admin@acme.test", "node", ":signJwt"),
        ("tenure@project.test", "", "node", ":generateAccessToken"),
        ("", "", "directory", "/groups"),
    ] {
        let settings = json!({
            "gsuite_service_account": "", "directory_endpoint": "",
            "impersonate_principal": principal, "gsuite_admin_impersonate": admin,
        });
        assert_eq!(fixture.configure(settings).unwrap(), "");
        fixture.cluster.google_identity = None;
        assert_outcome(fixture.log_in(json!({})), "is not set");
        fixture.cluster.google_identity = Some(GoogleIdentity {
            token: token.to_owned().into(),
            api_endpoint: Some(GOOGLE.to_owned()),
        });
        assert_eq!(groups_of(fixture.log_in(json!({}))).len(), 3);
        assert!(paths.take().contains(expected_call));
    }
}

#[test]
fn key_is_validated_and_never_returned() {
    let mut fixture = Fixture::new();
    let key = |text: String| json!({"gsuite_service_account": text});
    let no_key = json!({"gsuite_service_account": null});
    fixture
        .configure_with(no_key, key(key_file(json!({}))))
        .unwrap();
    assert_outcome(fixture.log_in(json!({})), "OK");
    let before = fixture.cluster.read(CONFIG).unwrap();
    assert_eq!(before["gsuite_service_account_set"], true);
    fixture.configure(json!({})).unwrap();
    assert!(!before.to_string().contains("PRIVATE"));
    for (changes, expected) in [
        (key("/etc/key.json".into()), "a path on the server"),
        (key(" ".into()), "JSON content"),
        (key(r#"{"a":"#.repeat(50_000)), "JSON content"),
        (
            key(key_file(json!({"type": "authorized_user"}))),
            "the type",
        ),
        (key(key_file(json!({"private_key": "a"}))), "RSA key"),
        (
            key(key_file(json!({"token_uri": "http://google.test"}))),
            "https",
        ),
        (json!({"gsuite_service_account": {}}), "must be a string"),
        (json!({"Domain": "acme.test"}), "has no setting Domain"),
        (json!({"domain": " "}), "surrounding spaces"),
        (json!({"domain": ["acme.test"]}), "must be a string"),
        (json!({"groups_recurse_max_depth": -1}), "non-negative"),
    ] {
        assert_outcome(fixture.configure(changes), expected);
        assert_eq!(fixture.cluster.read(CONFIG).unwrap(), before);
    }
    let twice = fixture.configure_with(json!({}), key(key_file(json!({}))));
    assert_outcome(twice, "also set");
}

#[test]
fn a_tenant_needs_its_own_service_account() {
    let mut fixture = Fixture::new();
    fixture.cluster.namespace = fixture.cluster.create_namespace("a");
    fixture.cluster.mount("auth/jwt", &crate::auth::jwt::JWT);

    let without_key = json!({"gsuite_service_account": null, "directory_endpoint": null});
    let error = fixture.configure(without_key).unwrap_err();
    assert!(error.message.contains("only the root namespace"), "{error}");

    fixture.configure(json!({})).unwrap();
}
