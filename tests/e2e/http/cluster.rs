//! Cluster endpoints over HTTP: leader, member status, redirects, and joining through another
//! node's client address.

use std::time::Duration;

use base64::{Engine, engine::general_purpose::STANDARD};
use serde_json::json;
use tenure_tests::server_cluster::{ServerCluster, ServerOptions, wait_until};

use crate::http_client::Http;
use crate::support::http_table::RoundRobinHttp;
use crate::{TestResult, run, stable_cluster};

/// The time limit for the cluster to converge.
const CONVERGE_TIMEOUT: Duration = Duration::from_secs(30);

#[test]
fn every_node_reports_cluster_status() {
    run(async |scenario| {
        let mut cluster = stable_cluster(scenario).await?;
        let active = cluster.wait_active().await?;
        let root = cluster.root();
        let leader = cluster.node(active)?.url();
        for index in 0..3 {
            let mut http = Http::connect(&cluster, index, root.expose()).await?;
            let response = http.request("GET", "sys/leader", "").await?.must_be(200)?;
            let was_never_active = response.text("/active_time")? == "0001-01-01T00:00:00Z";
            let json = response.json();
            ensure!(
                json["ha_enabled"] == true
                    && json["is_self"] == (index == active)
                    && was_never_active != (index == active)
                    && json["leader_address"] == json!(leader),
                "{}",
                response.body
            );
            // Just after the start, a node may not know the status of the members yet.
            wait_until("one node is listed as active", CONVERGE_TIMEOUT, async || {
                let mut http = Http::connect(&cluster, index, root.expose()).await?;
                let status = http.request("GET", "sys/ha-status", "").await?;
                let status = status.must_be(200)?.json();
                let nodes = status["data"]["nodes"].as_array().cloned().unwrap_or_default();
                let actives = nodes.iter().filter(|node| node["active_node"] == true);
                ensure!(
                    nodes.len() == 3 && actives.count() == 1 && status["nodes"].is_array(),
                    "{status}"
                );
                Ok(())
            })
            .await?;
            wait_until("the version is recorded", CONVERGE_TIMEOUT, async || {
                let mut http = Http::connect(&cluster, index, root.expose()).await?;
                let path = "sys/version-history";
                let response = http.request("LIST", path, "").await?.must_be(200)?.json();
                let (data, version) = (&response["data"], env!("CARGO_PKG_VERSION"));
                let since = &data["key_info"][version]["timestamp_installed"];
                ensure!(data["keys"] == json!([version]) && since.is_string(), "{response}");
                Ok(())
            })
            .await?;
            wait_until("all are healthy", CONVERGE_TIMEOUT, async || {
                let mut http = Http::connect(&cluster, index, root.expose()).await?;
                let path = "sys/storage/raft/autopilot/state";
                let state = http.request("GET", path, "").await?.must_be(200)?.json();
                let data = &state["data"];
                let voters = data["voters"].as_array().map(Vec::len);
                ensure!(
                    data["healthy"] == true
                        && data["failure_tolerance"] == 1
                        && voters == Some(3)
                        && data["servers"].as_object().map(serde_json::Map::len) == Some(3),
                    "{state}"
                );
                Ok(())
            })
            .await?;
            check_metrics(&cluster, index, root.expose()).await?;
        }
        check_permissions(&cluster, root.expose()).await?;
        check_redirects(&mut cluster, active).await
    });
}

/// Checks `sys/metrics` in both formats.
async fn check_metrics(cluster: &ServerCluster, index: usize, root: &str) -> TestResult {
    let mut http = Http::connect(cluster, index, root).await?;
    let text = http.request("GET", "sys/metrics?format=prometheus", "").await?;
    let text = text.must_be(200)?;
    let is_text = text.head.contains("content-type: application/openmetrics-text");
    ensure!(is_text && text.body.contains("tenure_requests_total{"), "{}", text.head);
    let response = http.request("GET", "sys/metrics", "").await?.must_be(200)?.json();
    let has_metric = |kind: &str, name: &str| {
        let all = response[kind].as_array().cloned().unwrap_or_default();
        all.iter().any(|one| one["Name"] == name)
    };
    ensure!(
        has_metric("Counters", "tenure_requests")
            && has_metric("Gauges", "tenure_unsealed")
            && has_metric("Samples", "tenure_request_duration_seconds"),
        "{response}"
    );
    http.request("GET", "sys/metrics?format=x", "").await?.must_be(400)?;
    http.with_token("").request("GET", "sys/metrics", "").await?.must_be(403).map(drop)
}

/// Checks that each endpoint requires a permission on its own path.
async fn check_permissions(cluster: &ServerCluster, root: &str) -> TestResult {
    let mut api = RoundRobinHttp::connect(cluster, root).await?;
    let paths = [
        "sys/ha-status",
        "sys/metrics",
        "sys/storage/raft/configuration",
        "sys/storage/raft/autopilot/state",
        "sys/storage/raft/autopilot/configuration",
    ];
    for (index, path) in paths.iter().enumerate() {
        let name = format!("one{index}");
        let policy = format!(r#"path "{path}" {{ capabilities = ["read"] }}"#);
        let policy = json!({ "policy": policy }).to_string();
        let request_body = json!({ "policies": [&name], "ttl": "1h" }).to_string();
        let policy_path = format!("sys/policies/acl/{name}");
        api.with_token(root).check(("PUT", &policy_path, &policy, 204, "")).await?;
        let created = api.check(("POST", "auth/token/create", &request_body, 200, "")).await?;
        api.with_token(&created.text("/auth/client_token")?);
        for other in paths {
            let status = if other == *path { 200 } else { 403 };
            api.check(("GET", other, "", status, "")).await?;
        }
        api.check(("PUT", "sys/step-down", "", 403, "")).await?;
    }
    Ok(())
}

/// Checks that a client can request a redirect instead of forwarding.
async fn check_redirects(cluster: &mut ServerCluster, active: usize) -> TestResult {
    let leader = cluster.node(active)?.url();
    let root = cluster.root();
    let no_forwarding =
        format!("x-vault-token: {}\r\nx-vault-no-request-forwarding: true\r\n", root.expose());
    let (path, body) = ("/v1/cubbyhole/a%20b?x=0", r#"{"k":"v"}"#);
    for index in 0..3 {
        let mut http = Http::connect(cluster, index, "").await?;
        let response = http.send("PUT", path, &no_forwarding, body).await?;
        if index == active {
            // The status is 200, not 204, because of a warning about the query parameter.
            response.must_be(200)?;
        } else {
            let response = response.must_be(307)?;
            let expected = format!("location: {leader}{path}\r\n");
            ensure!(response.head.contains(&expected), "{}", response.head);
        }
        // A standby serves reads itself instead of redirecting.
        http.send("GET", "/v1/auth/token/lookup-self", &no_forwarding, "").await?.must_be(200)?;
    }
    Ok(())
}

/// The joining node is given only the API address of the first node, and receives its unseal shares
/// over HTTP.
#[test]
fn single_node_step_down_and_join_over_http() {
    run(async |scenario| {
        let options = ServerOptions { tls: false, ..ServerOptions::new(1)? };
        let first = ServerCluster::start(scenario.dir(), &scenario.logs(), options.clone()).await?;
        let first_address = first.node(0)?.api;
        let root = first.root();
        let mut http = Http::plain(first_address, root.expose()).await?;
        // With no other node, step-down succeeds without effect, as in Vault and OpenBao.
        http.request("PUT", "sys/step-down", "").await?.must_be(204)?;
        http.request("PUT", "cubbyhole/a", r#"{"k":"v"}"#).await?.must_be(204)?;
        http.request("POST", "sys/storage/raft/join", r#"{"leader_api_addr":"http://a:1"}"#)
            .await?
            .must_be(400)?;

        let dir = scenario.dir().join("late");
        let mut joining_cluster =
            ServerCluster::spawn(&dir, &scenario.logs(), options.clone()).await?;
        let node = joining_cluster.node_mut(0)?;
        node.kill();
        // Rename the node, because its default name is that of the first node.
        node.name = "late".to_owned();
        node.data = dir.join("data");
        node.configure(&[], &options)?;
        node.spawn(&options, &scenario.logs())?;
        node.wait_up().await?;
        let mut joining = Http::plain(node.api, "").await?;
        let join = "sys/storage/raft/join";
        for (body, status) in [
            ("{}", 400),
            (r#"{"leader_api_addr":"ftp://a"}"#, 400),
            (r#"{"leader_api_addr":"http://127.0.0.1:1/x"}"#, 400),
            (r#"{"leader_api_addr":"http://127.0.0.1:1"}"#, 503),
            (r#"{"auto_join":"provider=x"}"#, 400),
        ] {
            let response = joining.request("POST", join, body).await?;
            response.must_be(status).map_err(|error| format!("{body}: {error}"))?;
        }
        let body = json!({ "leader_api_addr": format!("http://{first_address}"), "retry": true });
        let joined = joining.request("POST", join, &body.to_string()).await?.must_be(200)?;
        let expected = json!({ "joined": true, "warnings": ["these fields were ignored: retry"] });
        ensure!(joined.json() == expected, "{}", joined.body);
        for share in first.keys()?.quorum() {
            let body = json!({ "key": STANDARD.encode(share) }).to_string();
            joining.request("PUT", "sys/unseal", &body).await?.must_be(200)?;
        }
        wait_until("the node has joined", CONVERGE_TIMEOUT, async || {
            let health = joining.request("GET", "sys/health", "").await?;
            health.must_be(429)?;
            let path = "sys/storage/raft/configuration";
            let peers = http.request("GET", path, "").await?.must_be(200)?.json();
            let servers = &peers["data"]["config"]["servers"];
            let voters =
                servers.as_array().map(|all| all.iter().filter(|s| s["voter"] == true).count());
            ensure!(voters == Some(2), "{peers}");
            Ok(())
        })
        .await?;
        http.request("POST", "sys/storage/raft/remove-peer", r#"{"server_id":"late"}"#)
            .await?
            .must_be(204)?;
        http.request("GET", "cubbyhole/a", "").await?.must_be(200).map(drop)
    });
}
