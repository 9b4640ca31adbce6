//! Tests of the provider `azure`, against a mock of Microsoft Graph.

use std::{cell::RefCell, rc::Rc};

use tenure_core::token::ErrorKind;

use super::{oidc::Fixture, *};
use crate::limits::{JWT_DIRECTORY_ROUNDS_MAX, JWT_FETCHED_GROUPS_MAX};

const GRAPH: &str = "https://graph.test";
const ANN: &str = "00000000-0000-0000-0000-00000000000a";
const ME: &str = "POST /v1.0/me/getMemberObjects";

/// The requests that Graph has received, each as its method and path.
type Log = Rc<RefCell<Vec<String>>>;

/// Returns a mount whose Graph is `respond`, and whose users have too many groups for a token.
fn fixture(settings: Value, respond: impl Fn(&str) -> (u16, Value) + 'static) -> (Fixture, Log) {
    let base = json!({"provider": "azure", "graph_endpoint": GRAPH});
    let mut fixture = Fixture::new(json!({"provider_config": changed(base, settings)}));
    let role = json!({"groups_claim": "groups", "bound_audiences": "tenure"});
    fixture.cluster.write(ROLE, role).unwrap();
    fixture.provider.borrow_mut().id_token_changes = overage();
    let log = Log::default();
    let requests = Rc::clone(&log);
    // The provider's mock panics at any other origin.
    fixture.intercept(move |request| {
        let line = format!("{} {}", request.method, request.url.strip_prefix(GRAPH)?);
        assert_eq!(authorization_of(request), "Bearer access");
        requests.borrow_mut().push(line.clone());
        Some(respond(&line))
    });
    (fixture, log)
}

fn overage() -> Value {
    let source = json!({"src1": {"endpoint": "https://elsewhere.test/getMemberObjects"}});
    json!({"oid": ANN, "_claim_names": {"groups": "src1"}, "_claim_sources": source})
}

fn two_groups(_: &str) -> (u16, Value) {
    (200, json!({"value": ["b", "a"]}))
}

#[test]
fn groups_are_fetched_only_if_the_token_omits_them_or_the_mount_requires_it() {
    let (fetched, in_token) = (Some(vec!["a", "b"]), json!({"groups": ["own"]}));
    for (fetch_groups, token, expected) in [
        (false, overage(), fetched.clone()),
        (false, json!({"hasgroups": true}), fetched.clone()),
        (false, in_token.clone(), Some(vec!["own"])),
        (false, json!({}), None),
        (true, in_token, fetched.clone()),
    ] {
        let (mut fixture, log) = fixture(json!({"fetch_groups": fetch_groups}), two_groups);
        fixture.provider.borrow_mut().id_token_changes = token;
        match &expected {
            Some(expected) => assert_eq!(&groups_of(fixture.log_in()), expected),
            None => assert_outcome(fixture.log_in(), "not found in token"),
        }
        assert_eq!(*log.borrow(), [ME].repeat(usize::from(expected == fetched)));
    }
}

#[test]
fn fetched_groups_satisfy_bound_claims() {
    let (mut fixture, _) = fixture(json!({"fetch_groups": true}), two_groups);
    for (claim, bound, expected) in [
        ("groups", "a", "OK"),
        ("groups", "A", "does not match"),
        ("/sub2/x~1y", "b", "OK"),
        (&"/a".repeat(10_000), "b", "is missing"),
    ] {
        let role = json!({"groups_claim": claim, "bound_claims": {claim: bound}});
        fixture.cluster.write(ROLE, role).unwrap();
        assert_outcome(fixture.log_in(), expected);
    }
}

#[test]
fn more_than_graph_returns_at_once_is_read_in_pages_up_to_the_limit() {
    for count in [JWT_FETCHED_GROUPS_MAX, JWT_FETCHED_GROUPS_MAX + 1] {
        let (mut fixture, log) = fixture(json!({}), move |line| {
            if line == ME {
                let error = json!({"code": "Directory_ResultSizeLimitExceeded"});
                return (400, json!({"error": error}));
            }
            assert!(line.starts_with("GET /v1.0/me/transitiveMemberOf?"));
            let start = line
                .split_once("skip=")
                .map_or(0, |(_, n)| n.parse().unwrap());
            let end = count.min(start + 10_000);
            let items = Value::from_iter((start..end).map(|id| json!({"id": id.to_string()})));
            let link =
                (end < count).then(|| format!("{GRAPH}/v1.0/me/transitiveMemberOf?skip={end}"));
            (200, json!({"value": items, "@odata.nextLink": link}))
        });
        if count == JWT_FETCHED_GROUPS_MAX {
            assert_eq!(groups_of(fixture.log_in()).len(), count);
            assert_eq!(log.borrow().len(), 3);
        } else {
            assert_outcome(fixture.log_in(), "more than 20000 groups");
        }
    }
}

#[test]
fn failed_or_incomplete_lookup_denies_the_login_for_good() {
    let page = |link: &str| (200, json!({"value": ["a"], "@odata.nextLink": link}));
    let denied = json!({"error": {"code": "Authorization_RequestDenied", "message": "access"}});
    let rounds = JWT_DIRECTORY_ROUNDS_MAX.to_string();
    let padded = json!({"value": [], "@odata.nextLink": GRAPH, "padding": " ".repeat(1_000_000)});
    for (response, expected) in [
        ((200, padded), "bytes for one login"),
        ((403, denied), "403 Authorization_RequestDenied; check"),
        ((401, json!({"error": "a\nb"})), "401 without an error code"),
        ((302, json!({"value": []})), "responded 302"),
        ((429, json!({})), "Start the login again"),
        ((200, json!({})), "malformed"),
        ((200, json!({"value": ["a", 1]})), "malformed"),
        (
            (200, json!({"value": [], "@odata.nextLink": 1})),
            "malformed",
        ),
        (page("https://elsewhere.test/next"), "another host"),
        (page("https://graph.test.elsewhere.test/"), "another host"),
        (page("https://graph.test@elsewhere.test/"), "another host"),
        (page("https://graph.test:8443/"), "another host"),
        (page("http://graph.test:443/"), "another host"),
        (page("https://graph.test/again"), &rounds),
    ] {
        let (mut fixture, _) = fixture(json!({}), move |_| response.clone());
        let rows = fixture.rows();
        let error = fixture.log_in().err().unwrap();
        assert!(error.message.contains(expected), "{error}");
        assert_eq!(error.kind, ErrorKind::FailedPrecondition);
        assert_eq!(fixture.rows(), rows);
    }
}

#[test]
fn jwt_login_gets_the_groups_of_its_subject_whoever_owns_the_access_token() {
    let other = |kind: &str| format!("POST /v1.0/{kind}/{ANN}/getMemberObjects");
    for (owner, changes, token, expected) in [
        (ANN, json!({}), "access\n", Ok(ME.to_owned())),
        ("bob", json!({}), "access", Ok(other("users"))),
        (
            "",
            json!({"sub": ANN}),
            "access",
            Ok(other("servicePrincipals")),
        ),
        (ANN, json!({}), "", Err("needs an access token")),
        (ANN, json!({}), "a\r\nb: c", Err("not a valid access token")),
        (ANN, json!({"oid": "../me"}), "access", Err("oid claim")),
        (ANN, json!({"aud": "other"}), "access", Err("audience")),
    ] {
        let (mut fixture, log) = fixture(json!({}), move |line| match line {
            "GET /v1.0/me?$select=id" => (200, json!({"id": owner})),
            _ => two_groups(line),
        });
        let cluster = &mut fixture.cluster;
        cluster.write(ROLE, json!({"role_type": "jwt"})).unwrap();
        let key = &fixture.provider.borrow().key;
        let jwt = key.sign(&claims(changed(overage(), changes)));
        let data = json!({"jwt": jwt, "distributed_claim_access_token": token});
        let result = send(cluster, Verb::Write, "login", data);
        assert_eq!(log.borrow().last(), expected.as_ref().ok());
        assert_outcome(result, expected.err().unwrap_or("OK"));
    }
}

#[test]
fn invalid_settings_change_nothing() {
    let (mut fixture, _) = fixture(json!({}), two_groups);
    let cluster = &mut fixture.cluster;
    let before = cluster.read(CONFIG).unwrap();
    let stored = json!({"provider": "azure", "graph_endpoint": GRAPH});
    assert_eq!(before["provider_config"], stored);
    let config = |settings| json!({"oidc_discovery_url": ISSUER, "provider_config": settings});
    for (changes, expected) in [
        (json!({"provider": null}), "must be azure or gsuite"),
        (json!({"provider": "Azure"}), "must be azure or gsuite"),
        (json!({"fetch_groups": "true"}), "true or false"),
        (json!({"domain": "a.test"}), "has no setting domain"),
        (json!({"gsuite_service_account": "{}"}), "must be gsuite"),
        (json!({"graph_endpoint": "http://graph.test"}), "https"),
        (
            json!({"graph_endpoint": "https://graph.test/v1.0"}),
            "only a scheme",
        ),
    ] {
        let settings = changed(stored.clone(), changes);
        assert_outcome(cluster.write(CONFIG, config(settings)), expected);
        assert_eq!(cluster.read(CONFIG).unwrap(), before);
    }
    cluster.write(CONFIG, config(json!({}))).unwrap();
    assert_eq!(cluster.read(CONFIG).unwrap()["provider_config"], json!({}));
}
