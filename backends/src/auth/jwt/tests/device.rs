//! Tests of the device flow, against a mock provider.

use std::{cell::RefCell, rc::Rc};

use super::{
    oidc::{Fixture, parse},
    *,
};
use crate::limits::OIDC_LOGIN_MS_MAX;

const DEVICE_CODE: &str = "device&code";
const USED: &str = "Expired or missing OAuth state";

/// The provider's device and token endpoints.
struct Device {
    /// How the client must authenticate: `form`, `basic`, `basic with ID` or `public`.
    client_auth: &'static str,
    /// The response to another method.
    rejection: (u16, Value),
    authorization_changes: Value,
    token_response: (u16, Value),
    token_requests: usize,
}

impl Device {
    fn respond(&mut self, request: &HttpsRequest) -> Option<(u16, Value)> {
        let is_token = request.url.ends_with("/token");
        if !is_token && !request.url.ends_with("/device") {
            return None;
        }
        self.token_requests += usize::from(is_token);
        let form = parse(str::from_utf8(&request.body).unwrap());
        let client_auth = match (authorization_of(request), form.get("client_secret")) {
            ("", Some(_)) => "form",
            ("", None) => "public",
            _ if form.contains_key("client_id") => "basic with ID",
            _ => "basic",
        };
        if client_auth != self.client_auth {
            return Some(self.rejection.clone());
        }
        if is_token {
            assert_eq!(form["device_code"], DEVICE_CODE);
            return Some(self.token_response.clone());
        }
        assert_eq!(form["scope"], "openid email");
        let authorization = json!({
            "device_code": DEVICE_CODE, "user_code": "AB-CD", "interval": 7,
            "verification_uri": format!("{ISSUER}/enter"),
        });
        Some((
            200,
            changed(authorization, self.authorization_changes.clone()),
        ))
    }
}

struct Login {
    fixture: Fixture,
    device: Rc<RefCell<Device>>,
}

impl Login {
    fn new() -> Self {
        let mut fixture = Fixture::new(json!({}));
        let endpoint = json!({"device_authorization_endpoint": format!("{ISSUER}/device")});
        fixture.provider.borrow_mut().discovery_changes = endpoint;
        let device = Rc::new(RefCell::new(Device {
            client_auth: "form",
            rejection: (401, json!({"error": "invalid_client"})),
            authorization_changes: json!({}),
            token_response: (400, json!({"error": "authorization_pending"})),
            token_requests: 0,
        }));
        let mock = Rc::clone(&device);
        fixture.intercept(move |request| mock.borrow_mut().respond(request));
        let mut login = Self { fixture, device };
        login.update_role(json!({"callback_mode": "device", "oidc_scopes": "email"}));
        login
    }

    fn update_role(&mut self, changes: Value) {
        self.fixture.cluster.write(ROLE, changes).unwrap();
    }

    fn start(&mut self) -> Result<Value, RequestError> {
        let data = json!({"client_nonce": "mine"});
        (self.fixture.send(Verb::Write, "auth_url", data)).map(reply_json)
    }

    fn poll(&mut self, started: &Value) -> Result<Reply, RequestError> {
        let data = json!({"state": started["state"], "client_nonce": "mine"});
        self.fixture.send(Verb::Write, "poll", data)
    }

    fn respond_with(&self, id_token: String) {
        let tokens = json!({"id_token": id_token, "access_token": "access"});
        self.device.borrow_mut().token_response = (200, tokens);
    }

    fn approve(&self, changes: Value) {
        let claims = changed(claims(json!({"sub": "u1"})), changes);
        self.respond_with(self.fixture.provider.borrow().key.sign(&claims));
    }
}

#[test]
fn login_stores_nothing_until_it_is_approved_and_then_yields_one_token() {
    let mut login = Login::new();
    login.update_role(json!({"user_claim": "email", "allowed_redirect_uris": []}));
    let (rows, started) = (login.fixture.rows(), login.start().unwrap());
    let shown = ["auth_url", "user_code", "poll_interval"].map(|name| started[name].clone());
    assert_eq!(shown, [&format!("{ISSUER}/enter"), "AB-CD", "7"]);
    let state = URL_SAFE_NO_PAD.decode(started["state"].as_str().unwrap());
    assert!(!String::from_utf8_lossy(&state.unwrap()).contains(DEVICE_CODE));
    for (status, error, expected) in [
        (400, "authorization_pending", "authorization_pending"),
        (428, "authorization_pending", "authorization_pending"),
        (403, "slow_down", "slow_down"),
        (429, "", "slow_down"),
        (400, "access_denied", "authorization failed: access_denied"),
        (400, "expired_token", "authorization failed: expired_token"),
    ] {
        login.device.borrow_mut().token_response = (status, json!({"error": error}));
        assert_eq!(outcome(login.poll(&started)), expected);
    }
    login.device.borrow_mut().token_response = (503, json!({}));
    assert_eq!(reason(login.poll(&started)), "SYSTEM_UNREACHABLE");
    assert_eq!(login.fixture.rows(), rows);
    login.approve(json!({}));
    let stolen = json!({"state": started["state"], "client_nonce": "other"});
    let stolen = login.fixture.send(Verb::Write, "poll", stolen);
    assert_outcome(stolen, "invalid client_nonce");
    let reply = login.poll(&started).unwrap();
    assert_eq!(reply.login.unwrap().alias, "ann@acme.test");
    assert_outcome(login.poll(&started), USED);
    let late = login.start().unwrap();
    let now = &mut login.fixture.cluster.now;
    *now = now.saturating_add_ms(OIDC_LOGIN_MS_MAX);
    assert_outcome(login.poll(&late), USED);
}

#[test]
fn id_token_is_verified_in_full() {
    let mut login = Login::new();
    login.update_role(json!({"max_age": 60, "bound_subject": "u1"}));
    let started = login.start().unwrap();
    login.respond_with(Key::generate("P-256").sign(&claims(json!({}))));
    assert_outcome(login.poll(&started), "no known key");
    for (changes, expected) in [
        (json!({"iss": "https://other.test"}), "issuer"),
        (json!({"aud": "other"}), "audience"),
        (json!({"exp": NOW - 100}), "expired"),
        (json!({}), "max_age"),
        (json!({"auth_time": NOW, "sub": "u2"}), "subject"),
        (json!({"auth_time": NOW}), "OK"),
    ] {
        login.approve(changes);
        assert_outcome(login.poll(&started), expected);
    }
}

#[test]
fn state_works_only_in_the_flow_that_the_role_allows() {
    let mut login = Login::new();
    login.approve(json!({}));
    let without_nonce = login.fixture.send(Verb::Write, "auth_url", json!({}));
    assert_outcome(without_nonce, "missing client_nonce");
    let started = login.start().unwrap();
    login.update_role(json!({"callback_mode": "client"}));
    assert_outcome(login.start(), "callback_mode is not device");
    assert_outcome(login.poll(&started), USED);
    let in_browser = login.fixture.start();
    let mixed = changed(in_browser.clone(), json!({"state": started["state"]}));
    assert_outcome(login.fixture.send(Verb::Read, "callback", mixed), USED);
    login.update_role(json!({"callback_mode": "device"}));
    assert_outcome(login.poll(&in_browser), USED);
    assert_outcome(login.fixture.send(Verb::Read, "callback", in_browser), USED);
    assert_eq!(login.device.borrow().token_requests, 0);
}

#[test]
fn poll_authenticates_the_client_as_the_provider_accepted_at_the_start() {
    for (at_start, at_poll, requests) in [
        ("basic", "basic", 1),
        ("public", "public", 1),
        ("basic with ID", "basic with ID", 1),
        ("form", "public", 3),
        ("public", "form", 3),
    ] {
        let mut login = Login::new();
        login.device.borrow_mut().client_auth = at_start;
        let started = login.start().unwrap();
        login.device.borrow_mut().client_auth = at_poll;
        assert_outcome(login.poll(&started), "authorization_pending");
        assert_eq!(login.device.borrow().token_requests, requests);
        login.device.borrow_mut().client_auth = "none";
        assert_outcome(login.start(), "invalid_client: check");
    }
}

#[test]
fn start_falls_back_after_any_rejection_of_the_client() {
    let mut login = Login::new();
    login.device.borrow_mut().client_auth = "public";
    for (status, error) in [
        (400, json!("invalid_request")),
        (401, json!("access_denied")),
        (403, Value::Null),
        (403, json!("unauthorized_client")),
    ] {
        login.device.borrow_mut().rejection = (status, json!({ "error": error }));
        login.start().unwrap();
    }
    login.device.borrow_mut().client_auth = "none";
    assert_outcome(login.start(), "enable the device authorization grant");
}

#[test]
fn authorization_response_is_validated() {
    let mut login = Login::new();
    let url = "https://other.test/#code";
    for (changes, field, expected) in [
        (json!({"verification_uri_complete": url}), "auth_url", url),
        (
            json!({"verification_uri": null, "verification_url": url}),
            "auth_url",
            url,
        ),
        (json!({"interval": null}), "poll_interval", "5"),
        (json!({"interval": "9999"}), "poll_interval", "300"),
    ] {
        login.device.borrow_mut().authorization_changes = changes;
        assert_eq!(login.start().unwrap()[field], expected);
    }
    login.update_role(json!({"poll_interval": 2}));
    assert_eq!(login.start().unwrap()["poll_interval"], "2");
    for changes in [
        json!({"verification_uri": "http://other.test"}),
        json!({"user_code": "\u{1b}[2J"}),
        json!({"device_code": ""}),
    ] {
        login.device.borrow_mut().authorization_changes = changes;
        assert_outcome(login.start(), "lacks a valid");
    }
    login.fixture.provider.borrow_mut().discovery_changes = json!({});
    assert_outcome(login.start(), "no device_authorization_endpoint");
}
