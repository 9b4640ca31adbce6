//! Tests of GitHub logins against a mock GitHub API.

use std::{cell::RefCell, collections::BTreeMap, rc::Rc};

use tenure_core::types::{PolicySet, TokenId};

use super::*;
use crate::{external_call::HttpsRequest, testing::*};

const LOGIN: &str = "auth/gh/login";
const CONFIG: &str = "auth/gh/config";
/// The organization's ID.
const ORG_ID: u64 = 42;

/// A mock GitHub API with paginated responses by path. Organizations and teams span several pages.
#[derive(Clone, Default)]
struct MockGitHub(Rc<RefCell<MockState>>);

#[derive(Default)]
struct MockState {
    responses: BTreeMap<&'static str, (u16, Vec<Value>)>,
    requests: Vec<String>,
}

impl MockGitHub {
    /// Creates a mock with the user ann, who is in the organization's teams "Site Ops" and
    /// "billing", and in a team of another organization.
    fn new() -> Self {
        let github = Self::default();
        let org = |id: u64, login: &str| json!({ "id": id, "login": login });
        let team = |name: &str, slug: &str, id: u64| json!({ "name": name, "slug": slug, "organization": { "id": id } });
        github.set_response("user", 200, vec![json!({ "login": "Ann", "id": 7 })]);
        let orgs = vec![
            json!([org(1, "a"), org(2, "b")]),
            json!([org(ORG_ID, "Acme")]),
        ];
        github.set_response("user/orgs", 200, orgs);
        let teams = vec![
            json!([team("Site Ops", "site-ops", ORG_ID)]),
            json!([
                team("billing", "billing", ORG_ID),
                team("admins", "admins", 1)
            ]),
        ];
        github.set_response("user/teams", 200, teams);
        github.set_response("orgs/acme", 200, vec![org(ORG_ID, "Acme")]);
        github
    }

    fn set_response(&self, path: &'static str, status: u16, pages: Vec<Value>) {
        self.0.borrow_mut().responses.insert(path, (status, pages));
    }

    fn respond(&self, request: &HttpsRequest) -> Option<(u16, Value)> {
        let header = |name: &str| request.headers.iter().find(|(header, _)| header == name);
        assert_eq!(request.method, "GET");
        assert!(header("user-agent").is_some());
        let path = request.url.strip_prefix("https://api.github.com/").unwrap();
        let mut state = self.0.borrow_mut();
        state.requests.push(path.to_owned());
        let (path, query) = path.split_once('?').unwrap_or((path, "page=1"));
        let token = header("authorization").map(|(_, value)| value.as_str());
        if path.starts_with("user")
            && !matches!(token, Some("Bearer ghp_ann" | "Bearer github_pat_ann"))
        {
            return Some((401, json!({ "message": "Bad credentials" })));
        }
        let (status, pages) = state.responses.get(path)?;
        let page: usize = query.rsplit('=').next().unwrap().parse().unwrap();
        Some((*status, pages.get(page - 1).cloned().unwrap_or(json!([]))))
    }
}

/// Returns a cluster with the auth method at `auth/gh`, configured for the organization acme.
fn new_cluster(seed: u64) -> (TestCluster, MockGitHub) {
    let (mut cluster, github) = (TestCluster::new(seed), MockGitHub::new());
    let mock = github.clone();
    cluster.https_mock = Box::new(move |request| mock.respond(request));
    cluster.mount("auth/gh", &BACKEND);
    let config = json!({ "organization": "acme", "token_policies": "maker", "token_ttl": "1h" });
    cluster.write(CONFIG, config).unwrap();
    for (path, value) in [
        ("teams/Site-Ops", "ops, deploy"),
        ("teams/admins", "admin"),
        ("users/ann", "ann"),
        ("teams/default", "all"),
    ] {
        let path = format!("auth/gh/map/{path}");
        cluster.write(&path, json!({ "value": value })).unwrap();
    }
    (cluster, github)
}

fn log_in_with(cluster: &mut TestCluster, token: &str) -> Result<TokenId, RequestError> {
    Ok(cluster.log_in(LOGIN, json!({ "token": token }))?.id)
}

/// The organization and one team are on second pages. A
/// team of another organization grants nothing.
#[test]
fn members_get_team_and_user_policies() {
    let (mut cluster, github) = new_cluster(1);
    github.0.borrow_mut().requests.clear();
    let created = cluster
        .log_in(LOGIN, json!({ "token": "ghp_ann\n" }))
        .unwrap();
    let info = created.info;
    let policies = ["all", "ann", "default", "deploy", "maker", "ops"];
    assert_eq!(info.policies, PolicySet::parse(policies).unwrap());
    assert_eq!(info.display_name.as_str(), "gh-Ann");
    assert_eq!(
        info.meta.iter().collect::<Vec<_>>(),
        [("org", "Acme"), ("username", "Ann")]
    );
    let entity = format!("identity/entity/id/{}", info.entity.unwrap());
    assert_eq!(cluster.read(&entity).unwrap()["aliases"][0]["name"], "ann");
    let request_count = github.0.borrow().requests.len();
    assert_eq!(request_count, 1 + 2 + 3, "{:?}", github.0.borrow().requests);
}

#[test]
fn thousands_of_teams_are_read_and_the_limit_is_no_denial() {
    let (mut cluster, github) = new_cluster(9);
    let team =
        |name: String| json!({ "name": name, "slug": name, "organization": { "id": ORG_ID } });
    let page = |page: usize| {
        (1..=100)
            .map(|row| team(format!("t{}", page * 100 + row)))
            .collect()
    };
    let pages = |count: usize| (0..count).map(page).collect::<Vec<Value>>();
    let mapping = json!({ "value": "last" });
    cluster.write("auth/gh/map/teams/t5000", mapping).unwrap();

    github.set_response("user/teams", 200, pages(50));
    let created = cluster
        .log_in(LOGIN, json!({ "token": "ghp_ann" }))
        .unwrap();
    let policies = ["all", "ann", "default", "last", "maker"];
    assert_eq!(created.info.policies, PolicySet::parse(policies).unwrap());

    let other_orgs = vec![json!([{ "id": 1, "login": "a" }]); 100];
    for (path, pages, rows) in [
        ("user/teams", pages(51), "teams"),
        ("user/orgs", other_orgs, "organizations"),
    ] {
        github.set_response(path, 200, pages);
        github.0.borrow_mut().requests.clear();
        let error = log_in_with(&mut cluster, "ghp_ann").unwrap_err();
        assert_eq!(error.reason, "SYSTEM_REFUSED");
        assert!(error.message.contains(&format!("more than 5000 {rows}")));

        let requests = &github.0.borrow().requests;
        assert_eq!(
            requests.iter().filter(|url| url.starts_with(path)).count(),
            51
        );
    }
}

#[test]
fn non_member_is_denied() {
    let (mut cluster, github) = new_cluster(2);
    for text in ["ghp_bob", "", "ghp\r\nx: y"] {
        assert_eq!(
            reason(log_in_with(&mut cluster, text)),
            "PERMISSION_DENIED",
            "{text}"
        );
    }
    // The token lacks the required scope.
    github.set_response(
        "user/teams",
        403,
        vec![json!({ "message": "Resource not accessible" })],
    );
    assert_eq!(
        reason(log_in_with(&mut cluster, "ghp_ann")),
        "PERMISSION_DENIED"
    );
    // Another organization has taken the name.
    github.set_response(
        "user/orgs",
        200,
        vec![json!([{ "id": 43, "login": "acme" }])],
    );
    assert_eq!(
        reason(log_in_with(&mut cluster, "ghp_ann")),
        "PERMISSION_DENIED"
    );
}

#[test]
fn github_outage_is_not_reported_as_denial() {
    let (mut cluster, github) = new_cluster(3);
    let text = |text: &str| vec![json!({ "message": text })];
    for (status, pages) in [
        (403, text("API rate limit exceeded for user ID 7.")),
        (403, text("Maximum number of login attempts exceeded.")),
        (429, text("You have exceeded a secondary rate limit.")),
        (301, text("Moved Permanently")),
        (502, vec![json!("<html>")]),
        (200, text("what is this?")),
    ] {
        for path in ["user", "user/orgs", "user/teams"] {
            let before = github.0.borrow_mut().responses.remove(path).unwrap();
            github.set_response(path, status, pages.clone());
            assert_eq!(
                reason(log_in_with(&mut cluster, "ghp_ann")),
                "SYSTEM_UNREACHABLE",
                "{path} {status}"
            );
            github.0.borrow_mut().responses.insert(path, before);
        }
    }
    github.0.borrow_mut().responses.remove("user");
    assert_eq!(
        reason(log_in_with(&mut cluster, "ghp_ann")),
        "SYSTEM_UNREACHABLE"
    );
}

#[test]
fn renewal_checks_with_github_again() {
    let (mut cluster, github) = new_cluster(4);
    cluster.write_policy(
        "maker",
        r#"path "auth/token/renew-self" { capabilities = ["update"] }"#,
    );
    let ann = log_in_with(&mut cluster, "ghp_ann").unwrap();
    assert_eq!(reason(cluster.renew(&ann)), "OK");
    for (path, status, pages, expected) in [
        (
            "user",
            401,
            vec![json!({ "message": "Bad credentials" })],
            "NOT_RENEWABLE",
        ),
        (
            "user",
            200,
            vec![json!({ "login": "Anna" })],
            "NOT_RENEWABLE",
        ),
        ("user/orgs", 200, Vec::new(), "NOT_RENEWABLE"),
        ("user/teams", 200, Vec::new(), "NOT_RENEWABLE"),
        ("user", 503, Vec::new(), "SYSTEM_UNREACHABLE"),
    ] {
        let before = github.0.borrow_mut().responses.remove(path).unwrap();
        github.set_response(path, status, pages);
        assert_eq!(reason(cluster.renew(&ann)), expected, "{path} {status}");
        github.0.borrow_mut().responses.insert(path, before);
        assert_eq!(reason(cluster.renew(&ann)), "OK");
    }
    let more = json!({ "value": "ops,deploy,more" });
    cluster.write("auth/gh/map/teams/site-ops", more).unwrap();
    assert_eq!(reason(cluster.renew(&ann)), "NOT_RENEWABLE");
}

/// After `base_url` changes, neither the organization ID nor users' GitHub tokens are used with the
/// new server.
#[test]
fn changing_server_resets_org_id_and_stops_renewals() {
    let (mut cluster, _github) = new_cluster(6);
    let ann = log_in_with(&mut cluster, "ghp_ann").unwrap();
    cluster.https_mock = Box::new(|_| None);
    let moved = json!({ "base_url": "https://other.example.com/api/v3/" });
    assert_eq!(
        reason(cluster.write(CONFIG, moved.clone())),
        "SYSTEM_UNREACHABLE"
    );
    let mut given = moved;
    given["organization_id"] = json!(77);
    cluster.write(CONFIG, given).unwrap();
    // The new server is unreachable, so this error shows that it was not contacted.
    assert_eq!(reason(cluster.renew(&ann)), "NOT_RENEWABLE");
}

#[test]
fn mappings_and_config_are_managed() {
    let (mut cluster, github) = new_cluster(5);
    let config = cluster.read(CONFIG).unwrap();
    assert_eq!(
        (&config["organization_id"], &config["base_url"]),
        (&json!(ORG_ID), &json!(""))
    );
    let team = cluster.read("auth/gh/map/teams/SITE-ops").unwrap();
    assert_eq!(team, json!({ "key": "Site-Ops", "value": "ops,deploy" }));
    assert_eq!(
        cluster.list("auth/gh/map/teams").unwrap(),
        ["admins", "default", "site-ops"]
    );
    assert_eq!(cluster.list("auth/gh/map/users").unwrap(), ["ann"]);
    assert!(cluster.exists("auth/gh/map/users/Ann") && !cluster.exists("auth/gh/map/users/admins"));
    cluster.delete("auth/gh/map/users/ANN").unwrap();
    assert_eq!(
        reason(cluster.read("auth/gh/map/users/ann")),
        "SECRET_NOT_FOUND"
    );
    let root = cluster.write("auth/gh/map/users/ann", json!({ "value": "root" }));
    assert!(root.err().unwrap().to_string().starts_with("value: "));

    // Changing the organization fetches its ID again.
    github.set_response("orgs/other", 404, vec![json!({ "message": "Not Found" })]);
    for (config, field) in [
        (json!({ "organization": "other" }), "organization_id"),
        (json!({ "organization": "" }), "organization"),
        (json!({ "organization": "a/../b" }), "organization"),
        (json!({ "base_url": "http://ghe" }), "base_url"),
        (json!({ "ca_cert": "x" }), "ca_cert"),
    ] {
        let error = cluster.write(CONFIG, config).err().unwrap().to_string();
        assert!(error.starts_with(&format!("{field}: ")), "{error}");
    }
    assert_eq!(cluster.read(CONFIG).unwrap(), config);
    let enterprise =
        json!({ "organization": "other", "organization_id": 5, "base_url": "https://ghe/api/v3" });
    cluster.write(CONFIG, enterprise).unwrap();
    let config = cluster.read(CONFIG).unwrap();
    assert_eq!(
        (&config["organization_id"], &config["base_url"]),
        (&json!(5), &json!("https://ghe/api/v3/"))
    );
}

#[test]
fn fine_grained_tokens_need_an_active_membership() {
    let (mut cluster, github) = new_cluster(7);
    github.set_response("user/orgs", 200, Vec::new());
    for (status, state, id, expected) in [
        (200, "active", ORG_ID, "OK"),
        (200, "pending", ORG_ID, "PERMISSION_DENIED"),
        (200, "active", ORG_ID + 1, "PERMISSION_DENIED"),
        (404, "active", ORG_ID, "PERMISSION_DENIED"),
        (502, "active", ORG_ID, "SYSTEM_UNREACHABLE"),
    ] {
        let membership = json!({ "state": state, "organization": { "id": id, "login": "Acme" } });
        github.set_response("user/memberships/orgs/acme", status, vec![membership]);
        let outcome = reason(log_in_with(&mut cluster, "github_pat_ann"));
        assert_eq!(outcome, expected, "{status} {state} {id}");
    }
}

#[test]
fn external_groups_follow_the_teams_at_login_and_renewal() {
    let (mut cluster, github) = new_cluster(20);
    let mounts = cluster.rows::<tenure_core::state::Mounts>();
    for team in ["billing", "admins", "audit"] {
        let group = json!({ "name": team, "type": "external", "policies": format!("team-{team}") });
        let id = cluster.write("identity/group", group).unwrap()["id"].clone();
        let mount = &mounts[0].value[0].accessor;
        let alias = json!({ "name": team, "mount_accessor": mount, "canonical_id": id });
        cluster.write("identity/group-alias", alias).unwrap();
    }
    let created = cluster
        .log_in(LOGIN, json!({ "token": "ghp_ann" }))
        .unwrap();
    let only = |name| PolicySet::parse([name]).unwrap();
    // The team "admins" belongs to another organization.
    assert_eq!(created.info.identity_policies, only("team-billing"));

    let team = |name| json!({ "name": name, "slug": name, "organization": { "id": ORG_ID } });
    github.set_response(
        "user/teams",
        200,
        vec![json!([team("site-ops"), team("Audit")])],
    );
    let renewed = cluster.renew(&created.id).unwrap();
    assert_eq!(renewed.info.identity_policies, only("team-audit"));
    let billing = cluster.read("identity/group/name/billing").unwrap();
    assert_eq!(billing["member_entity_ids"], Value::Null);
}
