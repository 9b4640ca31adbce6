//! The userpass auth method over HTTP and through standbys: tokens, their renewal and revocation,
//! and user lockout.

use std::time::Duration;

use serde_json::json;
use tenure_tests::server_cluster::wait_until;

use crate::http_client::{Http, HttpResponse};
use crate::{TestResult, run, stable_cluster, three_nodes};

/// The timeout for a background commit.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(30);
const LOGIN: &str = "auth/people/login/Ann";

async fn log_in(http: &mut Http, path: &str, password: &str) -> TestResult<HttpResponse> {
    let credentials = json!({ "password": password }).to_string();
    http.with_token("").request("POST", path, &credentials).await
}

#[test]
fn users_log_in_through_any_node() {
    run(async |scenario| {
        let mut cluster = stable_cluster(scenario).await?;
        let (standby, root) = (cluster.standby().await?, cluster.root());
        let mut admin = Http::connect(&cluster, standby, root.expose()).await?;
        let mut admin_request = async |method: &str, path: &str, body: &str| {
            let response = admin.request(method, path, body).await?;
            response.must_be(204).map(drop)
        };
        admin_request("POST", "sys/auth/people", r#"{"type":"userpass"}"#).await?;
        let ann = r#"{"password":"right","token_policies":"service","token_ttl":"1h"}"#;
        admin_request("POST", "auth/people/users/ann", ann).await?;

        let mut http = Http::connect(&cluster, standby, "").await?;
        let response = log_in(&mut http, LOGIN, "right").await?.must_be(200)?;
        let auth = &response.json()["auth"];
        ensure!(
            auth["token_policies"] == json!(["default", "service"])
                && auth["metadata"] == json!({"username": "ann"})
                && auth["lease_duration"] == 3600
                && auth["orphan"] == true,
            "{}",
            response.body
        );
        let token = response.text("/auth/client_token")?;
        let renew = "auth/token/renew-self";
        http.with_token(&token).request("POST", renew, "{}").await?.must_be(200)?;

        // A wrong password and an unknown user get the same response.
        let wrong = log_in(&mut http, LOGIN, "wrong").await?.must_be(400)?;
        let unknown_user = log_in(&mut http, "auth/people/login/bob", "wrong").await?;
        // So does a correct password from a disallowed address.
        let other_network = r#"{"password":"right","token_bound_cidrs":"192.0.2.0/24"}"#;
        admin_request("POST", "auth/people/users/far", other_network).await?;
        let wrong_address = log_in(&mut http, "auth/people/login/far", "right").await?;
        for other in [unknown_user, wrong_address] {
            ensure!(other.body == wrong.body && other.status == 400, "{wrong:?} {other:?}");
        }

        admin_request("POST", "auth/people/users/ann/policies", r#"{"policies":"x"}"#).await?;
        http.with_token(&token).request("POST", renew, "{}").await?.must_be(400)?;
        let lookup_self = "auth/token/lookup-self";
        http.request("GET", lookup_self, "").await?.must_be(200)?;
        admin_request("DELETE", "sys/auth/people", "").await?;
        http.request("GET", lookup_self, "").await?.must_be(403).map(drop)
    });
}

#[test]
#[ignore = "system: elections"]
fn lockout_survives_failover() {
    run(async |scenario| {
        let mut cluster = three_nodes(scenario).await?;
        let (active, root) = (cluster.wait_active().await?, cluster.root());
        let mut admin = Http::connect(&cluster, active, root.expose()).await?;
        let enable = r#"{"type":"userpass"}"#;
        let enabled = admin.request("POST", "sys/auth/people", enable).await?;
        enabled.must_be(204)?;
        let (user, ann) = ("auth/people/users/ann", r#"{"password":"right"}"#);
        admin.request("POST", user, ann).await?.must_be(204)?;
        // The active node counts failed logins, whichever node receives them.
        for index in [0, 1, 2, 0, 1] {
            let mut http = Http::connect(&cluster, index, "").await?;
            log_in(&mut http, LOGIN, "wrong").await?.must_be(400)?;
        }
        let mut http = Http::connect(&cluster, active, "").await?;
        log_in(&mut http, LOGIN, "right").await?.must_be(403)?;
        // The node logs this once the lock is committed.
        cluster.node(active)?.wait_for_log("locked out after too many failed logins").await?;
        cluster.node_mut(active)?.kill();
        let next = cluster.wait_active().await?;
        let mut http = Http::connect(&cluster, next, "").await?;
        log_in(&mut http, LOGIN, "right").await?.must_be(403)?;
        let mut admin = Http::connect(&cluster, next, root.expose()).await?;
        admin.request("POST", user, ann).await?.must_be(204)?;
        log_in(&mut http, LOGIN, "right").await?.must_be(200).map(drop)
    });
}

/// The response formats match OpenBao 2.7.2.
#[test]
fn locked_users_are_listed_and_unlocked_through_any_node() {
    run(async |scenario| {
        let mut cluster = stable_cluster(scenario).await?;
        let (standby, root) = (cluster.standby().await?, cluster.root());
        let mut admin = Http::connect(&cluster, standby, root.expose()).await?;
        let enable = r#"{"type":"userpass"}"#;
        let enabled = admin.request("POST", "sys/auth/people", enable).await?;
        enabled.must_be(204)?;
        let user = admin.request("POST", "auth/people/users/ann", r#"{"password":"right"}"#);
        user.await?.must_be(204)?;
        let tune = "sys/auth/people/tune";
        let lockout_config =
            r#"{"user_lockout_config":{"lockout_threshold":"2","lockout_duration":"1h"}}"#;
        admin.request("POST", tune, lockout_config).await?.must_be(204)?;
        let tuned = admin.request("GET", tune, "").await?.must_be(200)?.json();
        let lockout = json!({
            "user_lockout_threshold": 2,
            "user_lockout_duration": 3600,
            "user_lockout_counter_reset_duration": 0,
            "user_lockout_disable": false,
        });
        for (name, value) in lockout.as_object().into_iter().flatten() {
            ensure!(tuned["data"][name] == *value, "{tuned}");
        }
        let method = admin.request("GET", "sys/auth/people", "").await?;
        let method = method.must_be(200)?.json()["data"].clone();
        ensure!(method["config"]["user_lockout_config"] == lockout, "{method}");

        let mut http = Http::connect(&cluster, standby, "").await?;
        for _ in 0..2 {
            log_in(&mut http, LOGIN, "wrong").await?.must_be(400)?;
        }
        log_in(&mut http, LOGIN, "right").await?.must_be(403)?;
        let accessor = method["accessor"].as_str().unwrap_or_default();
        let list = |count: u32, methods: serde_json::Value| {
            let root = json!({
                "namespace_id": "root",
                "namespace_path": "",
                "counts": count,
                "mount_accessors": methods,
            });
            json!({ "by_namespace": [root], "total": count })
        };
        let ann = json!({ "mount_accessor": accessor, "counts": 1, "alias_identifiers": ["ann"] });
        let ann = list(1, json!([ann]));
        // The lock is committed in the background, so poll for it.
        for index in 0..3 {
            let mut admin = Http::connect(&cluster, index, root.expose()).await?;
            wait_until("the lock is listed", COMMIT_TIMEOUT, async || {
                let listed = admin.request("GET", "sys/locked-users", "").await?;
                let listed = listed.must_be(200)?.json();
                ensure!(listed["data"] == ann, "{listed}");
                Ok(())
            })
            .await?;
        }
        let filtered = "sys/locked-users?mount_accessor=none";
        let filtered = admin.request("GET", filtered, "").await?.must_be(200)?.json();
        ensure!(filtered["data"]["total"] == 0, "{filtered}");

        let unlock = format!("sys/locked-users/{accessor}/unlock/Ann");
        admin.request("POST", &unlock, "").await?.must_be(204)?;
        let listed = admin.request("GET", "sys/locked-users", "").await?.json();
        ensure!(listed["data"] == list(0, json!([])), "{listed}");
        log_in(&mut http, LOGIN, "right").await?.must_be(200).map(drop)
    });
}
