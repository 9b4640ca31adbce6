//! The HTTP API, which shares a port with gRPC, through every node and in every seal state.

use serde_json::{Value, json};
use tenure_client::Secret;
use tenure_tests::server_cluster::{ServerCluster, ServerOptions, wait_until};
use tonic::body::Body;
use tonic::client::GrpcService;

use crate::http_client::Http;
use crate::support::raw_grpc;
use crate::{TestResult, create_token, run, stable_cluster, token_request};

/// Also checks that a lookup without a token in its body returns the caller's own token.
#[test]
fn tokens_agree_over_http_and_grpc_on_every_node() {
    run(async |scenario| {
        let mut cluster = stable_cluster(scenario).await?;
        let active = cluster.wait_active().await?;
        let root = cluster.root();
        let root = root.expose();
        for index in 0..3 {
            // Use one keep-alive connection for all requests.
            let mut http = Http::connect(&cluster, index, root).await?;
            let body = r#"{"policies":["default"],"ttl":"1h","meta":{"n":1},"colour":""}"#;
            let created = http.request("POST", "auth/token/create", body).await?.must_be(200)?;
            let (token, accessor) =
                (created.text("/auth/client_token")?, created.text("/auth/accessor")?);
            ensure!(created.json()["auth"]["lease_duration"] == 3600, "{}", created.body);
            ensure!(
                created.json()["warnings"][0].to_string().contains("colour"),
                "{}",
                created.body
            );
            check_status_on_all_nodes(&cluster, &token, 200).await?;
            // Look it up over gRPC on another node.
            let other = cluster.root_at((index + 1) % 3)?;
            let seen = other.lookup_accessor(&accessor).await?;
            ensure!(seen.meta.get("n").map(String::as_str) == Some("1"), "{seen:?}");
            other.revoke_token(&Secret::new(token.clone())).await?;
            check_status_on_all_nodes(&cluster, &token, 403).await?;
            // Create over gRPC, and use over HTTP.
            let (token, _) = create_token(&other, token_request("grpc")).await?;
            check_status_on_all_nodes(&cluster, token.expose(), 200).await?;
            let body = json!({ "token": token.expose() }).to_string();
            let lookup = http.request("PUT", "auth/token/lookup", &body).await?;
            ensure!(lookup.must_be(200)?.json()["data"]["ttl"].is_u64(), "no ttl");
            http.request("POST", "auth/token/revoke", &body).await?.must_be(204)?;
            check_status_on_all_nodes(&cluster, token.expose(), 403).await?;
            let self_lookup = http.request("POST", "auth/token/lookup", "").await?.must_be(200)?;
            ensure!(
                self_lookup.json()["data"]["policies"] == json!(["root"]),
                "{}",
                self_lookup.body
            );
            let listed = http.request("GET", "auth/token/accessors?list=true", "").await?;
            listed.must_be(200)?;
            let health = http.request("GET", "sys/health", "").await?;
            health.must_be(if index == active { 200 } else { 429 })?;
            let leader = http.request("GET", "sys/leader", "").await?.must_be(200)?;
            let address = cluster.node(active)?.url();
            ensure!(leader.text("/leader_address")? == address, "{}", leader.body);
            let peers = http.request("GET", "sys/storage/raft/configuration", "").await?;
            let peers = peers.must_be(200)?.json();
            ensure!(
                peers["data"]["config"]["servers"].as_array().map(Vec::len) == Some(3),
                "{peers}"
            );
        }
        check_uses_are_counted(&cluster).await?;
        check_json_over_http2(&cluster, root).await
    });
}

/// Checks that `lookup-self` returns `status` on every node, with both kinds of token header.
async fn check_status_on_all_nodes(
    cluster: &ServerCluster,
    token: &str,
    status: u16,
) -> TestResult {
    for index in 0..3 {
        let mut http = Http::connect(cluster, index, token).await?;
        let response = http.request("GET", "auth/token/lookup-self", "").await?;
        response.must_be(status)?;
        let bearer = format!("authorization: Bearer {token}\r\n");
        let path = "/v1/auth/token/lookup-self";
        http.send("GET", path, &bearer, "").await?.must_be(status)?;
    }
    Ok(())
}

/// A two-use token works on two nodes and fails on the third. Unauthenticated endpoints consume no
/// use.
async fn check_uses_are_counted(cluster: &ServerCluster) -> TestResult {
    let root = cluster.root();
    let mut http = Http::connect(cluster, 0, root.expose()).await?;
    let body = r#"{"policies":["default"],"num_uses":2}"#;
    let created = http.request("POST", "auth/token/create", body).await?;
    let token = created.must_be(200)?.text("/auth/client_token")?;
    for (index, path, status) in [
        (0, "sys/seal-status", 200),
        (1, "auth/token/lookup-self", 200),
        // A request for an unknown path also consumes a use.
        (2, "no/such/path", 403),
        (0, "auth/token/lookup-self", 403),
    ] {
        let mut http = Http::connect(cluster, index, &token).await?;
        http.request("GET", path, "").await?.must_be(status)?;
    }
    Ok(())
}

/// Checks that HTTP/2 also serves the JSON API.
async fn check_json_over_http2(cluster: &ServerCluster, root: &str) -> TestResult {
    let mut channel = raw_grpc::channel(cluster, 0)?;
    std::future::poll_fn(|cx| GrpcService::<Body>::poll_ready(&mut channel, cx)).await?;
    let request = http::Request::get("/v1/auth/token/lookup-self").header("x-vault-token", root);
    let request = request.body(Body::empty())?;
    let response = channel.call(request).await?;
    let is_json = response.headers().get("content-type");
    let is_json = is_json.is_some_and(|kind| kind == "application/json");
    ensure!(response.status() == 200 && is_json, "{response:?}");
    Ok(())
}

#[test]
fn lease_lifecycle_over_http() {
    run(async |scenario| {
        let mut cluster = stable_cluster(scenario).await?;
        let standby = cluster.standby().await?;
        let root = cluster.root();
        let mut http = Http::connect(&cluster, standby, root.expose()).await?;
        let mut ids = Vec::new();
        for path in ["app/db", "app/db", "app/mq/in"] {
            let grant = format!("sys/leases/grant/{path}");
            let body = r#"{"ttl":"1h","payload":"c2VjcmV0"}"#;
            let granted = http.request("PUT", &grant, body).await?.must_be(200)?;
            ids.push(granted.text("/lease_id")?);
        }
        let body = json!({ "lease_id": ids[0] }).to_string();
        let lookup = http.request("PUT", "sys/leases/lookup", &body).await?.must_be(200)?;
        ensure!(lookup.text("/data/payload")? == "c2VjcmV0", "{}", lookup.body);
        for (path, keys) in [
            ("sys/leases/lookup/", json!(["app/"])),
            ("sys/leases/lookup/app", json!(["db/", "mq/"])),
            ("sys/leases/lookup/app?after=db/", json!(["mq/"])),
            ("sys/leases/lookup/app?limit=1", json!(["db/"])),
            ("sys/policies/acl?after=default&limit=1", json!(["root"])),
            ("sys/leases/lookup/app/mq/", json!(["in/"])),
        ] {
            let listed = http.request("LIST", path, "").await?.must_be(200)?.json();
            ensure!(listed["data"]["keys"] == keys, "{path}: {listed}");
        }
        let count = http.request("GET", "sys/leases/count", "").await?.must_be(200)?;
        ensure!(count.json()["data"]["lease_count"] == 3, "{}", count.body);
        let renew = format!("sys/leases/renew/{}", ids[0]);
        let renewed = http.request("PUT", &renew, r#"{"increment":"2h"}"#).await?.must_be(200)?;
        ensure!(renewed.json()["lease_duration"] == 7200, "{}", renewed.body);
        ensure!(renewed.json()["data"] == Value::Null, "{}", renewed.body);
        let body = json!({ "lease_id": ids[0], "sync": true }).to_string();
        for _ in 0..2 {
            http.request("PUT", "sys/leases/revoke", &body).await?.must_be(204)?;
        }
        http.request("PUT", "sys/leases/lookup", &body).await?.must_be(400)?;
        http.request("PUT", &renew, "").await?.must_be(400)?;
        let path = "sys/leases/revoke-prefix/app";
        http.request("PUT", path, "").await?.must_be(204)?;
        let empty = http.request("LIST", "sys/leases/lookup/app", "").await?.must_be(404)?;
        ensure!(empty.json() == json!({ "errors": [] }), "{}", empty.body);
        Ok(())
    });
}

/// This test would fail if an unknown path were rejected before the seal and token checks. A sealed
/// node would then not report that it is sealed, and an unauthenticated client could discover which
/// paths exist.
#[test]
fn node_reports_its_seal_state_over_http() {
    run(async |scenario| {
        let options = ServerOptions::new(1)?;
        let cluster = ServerCluster::spawn(scenario.dir(), &scenario.logs(), options).await?;
        let mut http = Http::connect(&cluster, 0, "x").await?;
        check_status(&mut http, 501, (0, 0)).await?;
        http.request("GET", "sys/health?uninitcode=299", "").await?.must_be(299)?;
        http.request("GET", "auth/token/lookup-self", "").await?.must_be(503)?;
        http.request("GET", "secret/a", "").await?.must_be(503)?;
        http.request("POST", "auth/token/create", r#"{"ttl":"bogus"}"#).await?.must_be(503)?;
        for bad in [
            r#"{"secret_shares":2,"secret_threshold":3}"#,
            r#"{"secret_shares":-1,"secret_threshold":-1}"#,
            r#"{"secret_shares":256,"secret_threshold":2}"#,
            r#"{"secret_shares":2,"secret_threshold":2,"pgp_keys":["x"]}"#,
            "{}",
        ] {
            http.request("POST", "sys/init", bad).await?.must_be(400)?;
        }
        let init = r#"{"secret_shares":3,"secret_threshold":2}"#;
        let initialized = http.request("PUT", "sys/init", init).await?.must_be(200)?;
        http.request("PUT", "sys/init", init).await?.must_be(400)?;
        let root = initialized.text("/root_token")?;
        ensure!(initialized.text("/keys/0")?.len() == 66, "{}", initialized.body);
        http.with_token(&root);
        check_status(&mut http, 503, (2, 3)).await?;
        http.request("HEAD", "sys/health", "").await?.must_be(503)?;
        http.request("GET", "auth/token/lookup-self", "").await?.must_be(503)?;
        let leader = http.request("GET", "sys/leader", "").await?.must_be(503)?;
        ensure!(leader.text("/errors/0")? == "Vault is sealed", "{}", leader.body);
        http.request("POST", "sys/unseal", r#"{"key":"no share"}"#).await?.must_be(400)?;
        http.request("POST", "sys/unseal", "{}").await?.must_be(400)?;
        // Shares are accepted in both hex and base64.
        let first = json!({ "key": initialized.text("/keys/0")? }).to_string();
        let status = http.request("POST", "sys/unseal", &first).await?.must_be(200)?;
        ensure!(
            status.json()["progress"] == 1 && !status.text("/nonce")?.is_empty(),
            "{}",
            status.body
        );
        let second = json!({ "key": initialized.text("/keys_base64/1")? }).to_string();
        let status = http.request("POST", "sys/unseal", &second).await?.must_be(200)?;
        ensure!(status.json()["sealed"] == false, "{}", status.body);
        let timeout = std::time::Duration::from_secs(20);
        wait_until("the node is active", timeout, async || {
            let mut http = Http::connect(&cluster, 0, "").await?;
            http.request("GET", "sys/health", "").await?.must_be(200)
        })
        .await?;
        check_status(&mut http, 200, (2, 3)).await?;
        http.with_token("").request("PUT", "sys/seal", "").await?.must_be(403)?;
        http.with_token(&root).request("PUT", "sys/seal", "").await?.must_be(204)?;
        http.request("GET", "sys/health", "").await?.must_be(503)?;
        Ok(())
    });
}

/// Checks the fields of `sys/health` and `sys/seal-status`. `shares` is the threshold and the share
/// count. The cluster name appears only once the node is unsealed.
async fn check_status(http: &mut Http, code: u16, shares: (u64, u64)) -> TestResult {
    let health = http.request("GET", "sys/health", "").await?.must_be(code)?;
    let status = http.request("GET", "sys/seal-status", "").await?.must_be(200)?;
    let (unsealed, initialized) = (code == 200, shares.0 > 0);
    for response in [&health, &status] {
        let json = response.json();
        let is_expected = json["initialized"] == initialized
            && json["sealed"] == !unsealed
            && json["version"].is_string()
            && json["cluster_id"].is_string() == unsealed
            && json["cluster_name"].is_string() == unsealed;
        ensure!(is_expected, "{}", response.body);
    }
    let (health, json) = (health.json(), status.json());
    let is_expected = health["standby"] == !unsealed && health["server_time_utc"].is_u64();
    ensure!(is_expected, "{health}");
    let is_expected = json["t"] == shares.0
        && json["n"] == shares.1
        && json["type"] == "shamir"
        && json["progress"] == 0
        && json["nonce"] == ""
        && json["storage_type"] == "raft"
        && json["migration"] == false
        && json["recovery_seal"] == false;
    ensure!(is_expected, "{}", status.body);
    Ok(())
}

/// Checks the responses to invalid requests, with and without a valid token.
#[test]
fn invalid_requests_get_the_right_status() {
    run(async |scenario| {
        let cluster = crate::start(scenario, ServerOptions::new(1)?).await?;
        let root = cluster.root();
        let token_header = format!("x-vault-token: {}\r\n", root.expose());
        let long = format!("x-vault-token: {}\r\n", "a".repeat(4000));
        let longer = format!("x-vault-token: {}\r\n", "a".repeat(5000));
        let deep = "[".repeat(100_000);
        let many = format!("[{}]", vec!["{}"; 30_000].join(","));
        let query = format!("/v1/sys/health?a={}", "a".repeat(9000));
        let big = format!("{{\"a\":\"{}\"}}", "b".repeat(5 << 20));
        let lookup = "/v1/auth/token/lookup-self";
        let create = "/v1/auth/token/create";
        for (method, target, headers, body, expected) in [
            ("GET", lookup, "", "", 403),
            ("GET", lookup, "x-vault-token: hvs.made-up\r\n", "", 403),
            ("GET", lookup, "x-vault-token: a b\r\n", "", 403),
            ("GET", lookup, "x-vault-token: \u{e4}\r\n", "", 403),
            ("GET", lookup, "authorization: Basic eDp5\r\n", "", 403),
            ("GET", lookup, &long, "", 403),
            ("GET", lookup, &longer, "", 403),
            ("POST", create, "", "{\"a\":", 403),
            ("POST", create, &token_header, "{\"a\":", 400),
            ("POST", create, &token_header, "[]", 400),
            ("POST", create, &token_header, "{} x", 400),
            ("POST", create, &token_header, &deep, 400),
            ("POST", create, &token_header, &many, 400),
            ("POST", create, &token_header, &big, 413),
            ("POST", create, &token_header, "null", 200),
            ("POST", create, &token_header, "", 200),
            ("POST", create, &token_header, r#"{"ttl":"1h","ttl":"2h"}"#, 200),
            ("POST", create, &token_header, r#"{"type":"batch","ttl":"1h"}"#, 400),
            ("POST", "/v1/auth/token/create/role", &token_header, "{}", 400),
            ("DELETE", create, &token_header, "", 405),
            ("DELETE", create, "", "", 403),
            ("FROB", create, &token_header, "", 405),
            ("HEAD", lookup, &token_header, "", 405),
            ("OPTIONS", lookup, &token_header, "", 400),
            ("POST", "/v1/auth/token/create/", &token_header, "{}", 400),
            ("GET", "/v1/secret/a", &token_header, "", 404),
            ("GET", "/v1/secret/a", "", "", 403),
            ("GET", "/v1/auth/token/../token/lookup-self", &token_header, "", 400),
            ("GET", "/v1/auth/token//lookup-self", &token_header, "", 307),
            ("GET", "/v1/auth/token/%2e%2e/token/lookup-self", &token_header, "", 400),
            ("GET", "/v1/auth/token/%252e%252e/x", &token_header, "", 404),
            ("GET", "/v1/auth/token/lookup%2dself", &token_header, "", 200),
            ("GET", "/v1/auth/token/lookup%252dself", &token_header, "", 404),
            ("GET", "/v1/AUTH/token/lookup-self", &token_header, "", 404),
            ("GET", "/nope", &token_header, "", 404),
            ("GET", "/v2/sys/health", "", "", 404),
            ("GET", "/", "", "", 404),
            ("GET", &query, "", "", 400),
            ("GET", "/v1/sys/health?activecode=abc", "", "", 400),
            ("GET", "/v1/sys/health", "x-vault-namespace: a\r\n", "", 200),
            ("GET", "/v1/sys/health", "x-vault-namespace: \r\n", "", 200),
            ("GET", "/v1/sys/health", "x-vault-namespace: root\r\n", "", 200),
            ("GET", "/v1/sys/health", "x-vault-request: true\r\n", "", 200),
        ] {
            let mut http = Http::connect(&cluster, 0, "").await?;
            let result = http.send(method, target, headers, body).await;
            let label = format!("{method} {target:.80} {headers:.30} {body:.40}");
            let result = result.map_err(|error| format!("{label}: {error}"))?;
            ensure!(result.status == expected, "{label}: {result:?}, not {expected}");
            ensure!(result.head.contains("cache-control: no-store"), "{label}: {result:?}");
            if expected == 403 {
                let uniform = json!({ "errors": ["permission denied", "invalid token"] });
                ensure!(result.json() == uniform, "{label}: {result:?}");
            } else if expected >= 400 && method != "HEAD" {
                ensure!(result.json()["errors"].is_array(), "{label}: {result:?}");
            }
        }
        check_wrap_ttl_and_form_bodies(&cluster, &token_header).await?;
        check_metric_labels_are_bounded(&cluster).await
    });
}

async fn check_wrap_ttl_and_form_bodies(cluster: &ServerCluster, token_header: &str) -> TestResult {
    let mut http = Http::connect(cluster, 0, "").await?;
    let create = "/v1/auth/token/create";
    for ttl in ["soon", "-5s"] {
        let wrap = format!("{token_header}x-vault-wrap-ttl: {ttl}\r\n");
        http.send("POST", create, &wrap, "{}").await?.must_be(400)?;
    }
    let form = format!("{token_header}content-type: application/x-www-form-urlencoded\r\n");
    for body in ["ttl=90s&renewable=false", r#"{"ttl":90,"renewable":false}"#] {
        let created = http.send("POST", create, &form, body).await?.must_be(200)?;
        let auth = &created.json()["auth"];
        ensure!(auth["lease_duration"] == 90 && auth["renewable"] == false, "{}", created.body);
    }
    Ok(())
}

/// Metric labels use the route pattern, never the path that a client sent.
async fn check_metric_labels_are_bounded(cluster: &ServerCluster) -> TestResult {
    let mut http = Http::plain(cluster.node(0)?.metrics, "").await?;
    let response = http.send("GET", "/metrics", "", "").await?.must_be(200)?;
    let has = |text: &str| response.body.contains(text);
    ensure!(
        has("method=\"/v1/auth/token/create\",code=\"OK\"")
            && has("method=\"/v1/{path...}\",code=\"NOT_FOUND\"")
            && !has("secret/a")
            && !has("nope"),
        "{}",
        response.body
    );
    Ok(())
}
