//! Tests of the OIDC login, against a mock provider.

use std::{cell::RefCell, collections::BTreeMap, rc::Rc};

use aws_lc_rs::digest::{SHA256, digest};
use percent_encoding::percent_decode_str;
use tenure_core::state::BackendRows;

use super::*;
use crate::jose::jws::UnverifiedToken;

const REDIRECT_URI: &str = "http://localhost:8250/oidc/callback";
const USED: &str = "Expired or missing OAuth state";
/// The `at_hash` of the access token `access`, for algorithms that use SHA-256.
const ACCESS_HASH: &str = "oFYf1knNtrqnhAVfBRuteQ";

pub(super) type Parameters = BTreeMap<String, String>;

pub(super) fn parse(query: &str) -> Parameters {
    let pairs = query.split('&').filter_map(|pair| pair.split_once('='));
    let decode = |text| percent_decode_str(text).decode_utf8().unwrap().into_owned();
    pairs
        .map(|(key, text)| (decode(key), decode(text)))
        .collect()
}

/// A provider that accepts the code `good` any number of times.
pub(super) struct MockProvider {
    pub key: Key,
    /// The last authorization request.
    authorization: Parameters,
    pub id_token_changes: Value,
    user_info: (u16, Value),
    /// The response to credentials in the header, if the provider wants them in the form.
    basic_rejection: Option<(u16, Value)>,
    pub discovery_changes: Value,
}

impl MockProvider {
    fn id_token(&self) -> String {
        let base = claims(json!({"sub": "u1", "nonce": self.authorization["nonce"]}));
        self.key.sign(&changed(base, self.id_token_changes.clone()))
    }

    fn respond(&self, request: &HttpsRequest) -> (u16, Value) {
        let authorization = authorization_of(request);
        let url = |path| format!("{ISSUER}/{path}");
        match request.url.strip_prefix(ISSUER).unwrap() {
            "/keys" => (200, json!({"keys": [self.key.jwk("a")]})),
            "/me" if authorization == "Bearer access" => self.user_info.clone(),
            "/token" => {
                let form = parse(std::str::from_utf8(&request.body).unwrap());
                let is_client = match &self.basic_rejection {
                    // tenure:s%26%3A
                    None => authorization == "Basic dGVudXJlOnMlMjYlM0E=",
                    Some(rejection) if !authorization.is_empty() => return rejection.clone(),
                    Some(_) => form.get("client_secret").is_some_and(|text| text == "s&:"),
                };
                let challenge = encode(digest(&SHA256, form["code_verifier"].as_bytes()));
                let is_granted = form["code"] == "good"
                    && challenge == self.authorization["code_challenge"]
                    && form["redirect_uri"] == self.authorization["redirect_uri"];
                match (is_client, is_granted) {
                    (false, _) => (401, json!({"error": "invalid_client"})),
                    (_, false) => (400, json!({"error": "invalid_grant"})),
                    _ => (
                        200,
                        json!({"id_token": self.id_token(), "access_token": "access"}),
                    ),
                }
            }
            _ => {
                let discovery = json!({
                    "issuer": ISSUER, "jwks_uri": url("keys"), "token_endpoint": url("token"),
                    "authorization_endpoint": url("auth?tenant=1"), "userinfo_endpoint": url("me"),
                });
                (200, changed(discovery, self.discovery_changes.clone()))
            }
        }
    }
}

pub(super) struct Fixture {
    pub cluster: TestCluster,
    pub provider: Rc<RefCell<MockProvider>>,
}

impl Fixture {
    pub fn new(config: Value) -> Self {
        let provider = Rc::new(RefCell::new(MockProvider {
            key: Key::generate("P-256"),
            authorization: Parameters::new(),
            id_token_changes: json!({}),
            user_info: (200, json!({"sub": "u1", "email": "ann@acme.test"})),
            basic_rejection: None,
            discovery_changes: json!({}),
        }));
        let (mut cluster, mock) = (new_cluster(), Rc::clone(&provider));
        cluster.https_mock = Box::new(move |request| Some(mock.borrow().respond(request)));
        let uris = [REDIRECT_URI, "https://app.test/callback"];
        let role =
            json!({"role_type": "oidc", "allowed_redirect_uris": uris, "bound_audiences": []});
        cluster.write(ROLE, role).unwrap();
        let mut fixture = Self { cluster, provider };
        fixture.configure(config);
        fixture
    }

    fn configure(&mut self, changes: Value) {
        let base = json!({
            "oidc_discovery_url": ISSUER, "oidc_client_id": "tenure", "oidc_client_secret": "s&:\n",
            "default_role": "ci",
        });
        self.cluster.write(CONFIG, changed(base, changes)).unwrap();
    }

    pub fn send(&mut self, verb: Verb, endpoint: &str, data: Value) -> Result<Reply, RequestError> {
        send(&mut self.cluster, verb, &format!("oidc/{endpoint}"), data)
    }

    /// Lets `mock` serve the requests to which it has a response.
    pub fn intercept(&mut self, mock: impl Fn(&HttpsRequest) -> Option<(u16, Value)> + 'static) {
        let provider = Rc::clone(&self.provider);
        self.cluster.https_mock = Box::new(move |request| {
            mock(request).or_else(|| Some(provider.borrow().respond(request)))
        });
    }

    fn auth_url(&mut self, redirect_uri: &str) -> String {
        let data = json!({"redirect_uri": redirect_uri, "client_nonce": "mine"});
        let data = reply_json(self.send(Verb::Write, "auth_url", data).unwrap());
        data["auth_url"].as_str().unwrap().to_owned()
    }

    /// Starts a login, and returns the parameters of its callback.
    pub fn start(&mut self) -> Value {
        let query = parse(self.auth_url(REDIRECT_URI).split_once('?').unwrap().1);
        let callback = json!({"state": query["state"], "code": "good", "client_nonce": "mine"});
        self.provider.borrow_mut().authorization = query;
        callback
    }

    fn get(&mut self, callback: &Value, changes: Value) -> Result<Reply, RequestError> {
        self.send(Verb::Read, "callback", changed(callback.clone(), changes))
    }

    fn post(&mut self, callback: &Value, changes: Value) -> Result<Reply, RequestError> {
        self.send(Verb::Write, "callback", changed(callback.clone(), changes))
    }

    pub fn log_in(&mut self) -> Result<Reply, RequestError> {
        let callback = self.start();
        self.get(&callback, json!({}))
    }

    pub fn rows(&self) -> usize {
        self.cluster.rows::<BackendRows>().len()
    }
}

#[test]
fn a_state_is_genuine_single_use_and_expires() {
    let mut fixture = Fixture::new(json!({}));
    let before = fixture.cluster.store.records().clone();
    let (other, callback) = (fixture.start(), fixture.start());
    let state = callback["state"].as_str().unwrap();
    let mut forged = URL_SAFE_NO_PAD.decode(state).unwrap();
    forged[5] ^= 1;
    for (changes, expected) in [
        (json!({"state": encode(forged)}), USED),
        (json!({"state": ""}), USED),
        (json!({"state": other["state"]}), "invalid_grant"),
        (json!({"client_nonce": null}), "invalid client_nonce"),
        (json!({"code": "bad"}), "invalid_grant"),
        (json!({"code": "no_code"}), "no code"),
        (json!({"iss": "https://other.test"}), "another provider"),
        (json!({"error": "access_denied"}), "with access_denied"),
    ] {
        assert_outcome(fixture.get(&callback, changes), expected);
    }
    assert_outcome(fixture.post(&callback, json!({})), "only if");
    assert!(*fixture.cluster.store.records() == before);

    let rows = fixture.rows();
    let reply = fixture
        .get(&callback, json!({"session_state": "a"}))
        .unwrap();
    assert!(reply.warnings.is_empty());
    assert_eq!(reply.login.unwrap().alias, "u1");
    assert_outcome(fixture.get(&callback, json!({})), USED);

    let late = fixture.start();
    fixture.cluster.advance_seconds(600);
    fixture.cluster.run_periodic("auth/jwt");
    assert_eq!(fixture.rows(), rows);
    assert_outcome(fixture.get(&late, json!({})), USED);
    assert_outcome(fixture.get(&callback, json!({})), USED);

    let superseded = fixture.start();
    fixture.configure(json!({}));
    assert_outcome(fixture.get(&superseded, json!({})), USED);
}

#[test]
fn only_allowed_redirect_uris_get_a_url() {
    let mut fixture = Fixture::new(json!({}));
    for (uri, is_allowed) in [
        ("http://localhost:9999/oidc/callback", true),
        ("https://app.test/callback", true),
        ("https://app.test:8443/callback", false),
        ("https://app.test/callback?next=a", false),
        ("http://localhost:8250/oidc/callback/..", false),
        ("http://localhost:8250/oidc/callback#a", false),
        ("http://localhost.other.test:8250/oidc/callback", false),
        ("http://localhost:8250@other.test/oidc/callback", false),
    ] {
        let url = fixture.auth_url(uri);
        assert_eq!(url.is_empty(), !is_allowed, "{uri}");
        assert!(!is_allowed || url.starts_with("https://issuer.test/auth?tenant=1&client_id="));
    }
}

#[test]
fn the_id_token_must_be_for_this_client_and_login() {
    let mut fixture = Fixture::new(json!({}));
    for (changes, expected) in [
        (json!({"aud": ["other", "tenure"], "azp": "tenure"}), "OK"),
        (json!({"aud": "other"}), "oidc_client_id"),
        (json!({"azp": "other"}), "oidc_client_id"),
        (json!({"iss": "https://other.test"}), "invalid issuer"),
        (json!({"nonce": "other"}), "another login"),
        (json!({"nonce": null}), "another login"),
        (json!({"exp": NOW - 61}), "expired"),
        (json!({"iat": null}), "OK"),
        (json!({"iat": null, "exp": NOW - 61}), "expired"),
        (json!({"nbf": NOW + 61}), "not yet valid"),
        (json!({"at_hash": ACCESS_HASH}), "OK"),
        (json!({"at_hash": &ACCESS_HASH[..20]}), "at_hash"),
        (json!({"at_hash": encode([0; 16])}), "at_hash"),
        (json!({"at_hash": 7}), "at_hash"),
        (json!({"exp": null, "iat": NOW}), "must have sub and exp"),
    ] {
        fixture.provider.borrow_mut().id_token_changes = changes;
        assert_outcome(fixture.log_in(), expected);
    }
    let role = json!({"max_age": 100, "oidc_scopes": "email,openid"});
    fixture.cluster.write(ROLE, role).unwrap();
    for (time, expected) in [
        (Some(NOW - 160), "OK"),
        (Some(NOW - 161), "max_age"),
        (None, "max_age"),
    ] {
        fixture.provider.borrow_mut().id_token_changes = json!({"auth_time": time});
        assert_outcome(fixture.log_in(), expected);
    }
    let query = fixture.provider.borrow().authorization.clone();
    assert_eq!(
        (&*query["max_age"], &*query["scope"]),
        ("100", "openid email")
    );
}

#[test]
fn at_hash_uses_the_hash_function_of_the_signature() {
    let key = Key::generate("P-256");
    let hashes = [
        ("256", ACCESS_HASH),
        ("384", "SeGOaEgS6QNKbB7vkLM3y8nujeY4Ple3"),
        ("512", "kyd4-h3ZoV2sH212kLKbcOnCBajStKQ38Ae_bfT-PFI"),
    ];
    for algorithm in crate::jose::jws::algorithm_names() {
        for (bits, hash) in hashes {
            let jwt = key.sign_with(json!({"alg": algorithm}), &json!({"at_hash": hash}));
            let checked = UnverifiedToken::parse(&jwt, &[])
                .unwrap()
                .check_at_hash("access");
            let is_valid = algorithm.ends_with(bits) || algorithm == "EdDSA";
            assert_eq!(checked.is_ok(), is_valid, "{algorithm}, SHA-{bits}");
        }
    }
}

#[test]
fn an_invalid_endpoint_is_never_used() {
    let mut fixture = Fixture::new(json!({}));
    let config = json!({
        "oidc_discovery_url": ISSUER, "oidc_client_id": "a", "oidc_client_secret": "b",
    });
    for url in ["http://issuer.test/plain", "urn:placeholder"] {
        fixture.provider.borrow_mut().discovery_changes = json!({"userinfo_endpoint": url});
        assert!(fixture.log_in().unwrap().warnings[0].contains("userinfo_endpoint"));

        fixture.provider.borrow_mut().discovery_changes = json!({"token_endpoint": url});
        assert_outcome(fixture.log_in(), "token_endpoint");
        assert_outcome(
            fixture.cluster.write(CONFIG, config.clone()),
            "token_endpoint",
        );

        let name = "authorization_endpoint";
        fixture.provider.borrow_mut().discovery_changes = json!({name: url});
        let data = json!({"redirect_uri": REDIRECT_URI});
        assert_outcome(fixture.send(Verb::Write, "auth_url", data), name);
        assert_outcome(fixture.cluster.write(CONFIG, config.clone()), name);
    }
}

#[test]
fn the_client_secret_can_go_in_the_form_and_is_never_returned() {
    let mut fixture = Fixture::new(json!({}));
    for (status, body, expected) in [
        (503, json!({}), "token endpoint failed"),
        (200, json!({"access_token": "a"}), "without an ID token"),
        (200, json!({"error": "incorrect_client_credentials"}), "OK"),
        (400, json!({"error": "invalid_grant"}), "OK"),
        (422, json!({}), "OK"),
        (401, json!({"error": "invalid_client"}), "OK"),
    ] {
        fixture.provider.borrow_mut().basic_rejection = Some((status, body));
        assert_outcome(fixture.log_in(), expected);
    }
    let config = fixture.cluster.read(CONFIG).unwrap();
    assert!(!config.to_string().contains("s&:"));
    fixture.configure(json!({"oidc_client_secret": "wrong"}));
    assert_outcome(fixture.log_in(), "invalid_client");
}

#[test]
fn user_info_is_used_only_if_it_describes_the_same_subject() {
    let mut fixture = Fixture::new(json!({}));
    let role = json!({"user_claim": "email", "bound_audiences": "tenure"});
    fixture.cluster.write(ROLE, role).unwrap();
    for (status, changes, expected) in [
        (200, json!({"aud": "other"}), "OK"),
        (
            200,
            json!({"sub": "u2"}),
            "not found in token; the provider's",
        ),
        (200, json!({"sub": null}), "did not describe"),
        (500, json!({}), "responded 500"),
    ] {
        let user_info = changed(json!({"sub": "u1", "email": "ann@acme.test"}), changes);
        fixture.provider.borrow_mut().user_info = (status, user_info);
        assert_outcome(fixture.log_in(), expected);
    }
    fixture.provider.borrow_mut().id_token_changes = json!({"email": "ann@acme.test"});
    assert!(fixture.log_in().unwrap().warnings[0].contains("responded 500"));
}

#[test]
fn a_posted_response_is_verified_stored_and_collected_once() {
    for response_type in ["code", "id_token"] {
        let config =
            json!({"oidc_response_mode": "form_post", "oidc_response_types": response_type});
        let mut fixture = Fixture::new(config);
        let callback = changed(fixture.start(), json!({"code": null}));
        let id_token = fixture.provider.borrow().id_token();
        let forged = Key::generate("P-256").sign(&claims(json!({})));
        let (good, bad) = match response_type {
            "code" => (json!({"code": "good"}), json!({"code": "bad"})),
            _ => (json!({"id_token": id_token}), json!({"id_token": forged})),
        };
        let rows = fixture.rows();
        assert_outcome(fixture.post(&callback, bad), "error ");
        assert_outcome(
            fixture.get(&callback, json!({"id_token": id_token})),
            "no code",
        );
        assert_eq!(fixture.rows(), rows);

        let page = fixture.post(&callback, good.clone()).unwrap();
        assert!(page.login.is_none() && page.raw.is_some());
        assert_outcome(fixture.post(&callback, good.clone()), USED);
        let wrong_nonce = json!({"client_nonce": "other"});
        assert_outcome(fixture.get(&callback, wrong_nonce), "invalid client_nonce");
        let reply = fixture.get(&callback, json!({"code": "no_code"})).unwrap();
        assert_eq!(reply.login.unwrap().alias, "u1");
        assert_outcome(fixture.get(&callback, json!({})), USED);
        assert_outcome(fixture.post(&callback, good), USED);
    }
}

#[test]
fn the_namespace_of_a_redirect_uri_moves_into_the_state() {
    let mut fixture = Fixture::new(json!({}));
    let root_callback = fixture.start();
    let role = fixture.cluster.read(ROLE).unwrap();

    fixture.cluster.enter_new_namespace("shop");
    fixture
        .cluster
        .mount(CONFIG.trim_end_matches("/config"), &crate::auth::jwt::OIDC);
    fixture.cluster.write(ROLE, role).unwrap();
    fixture.configure(json!({}));
    assert!(fixture.get(&root_callback, json!({})).is_err());

    let redirect_uri = format!("{REDIRECT_URI}?namespace=shop%2F");
    for suffix in ["", ",ns=shop/"] {
        let query = parse(fixture.auth_url(&redirect_uri).split_once('?').unwrap().1);
        assert_eq!(query["redirect_uri"], REDIRECT_URI);

        let state = query["state"].strip_suffix(",ns=shop/").unwrap().to_owned() + suffix;
        fixture.provider.borrow_mut().authorization = query;
        fixture
            .get(&root_callback, json!({"state": state}))
            .unwrap();
    }

    fixture.configure(json!({"namespace_in_state": false}));
    assert_eq!(fixture.auth_url(&redirect_uri), "");
}
