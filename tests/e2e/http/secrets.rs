//! Table-driven tests of secrets over HTTP, with each request sent to a different node: both kv
//! versions, cubbyholes, unmounted paths and multi-page lists.

use serde_json::{Value, json};
use tenure_tests::server_cluster::ServerOptions;

use crate::http_client::Http;
use crate::support::http_table::RoundRobinHttp;
use crate::{TestResult, run, single_node, stable_cluster};

#[test]
fn kv1() {
    run(async |scenario| {
        let cluster = single_node(scenario).await?;
        let mut api = RoundRobinHttp::connect(&cluster, cluster.root().expose()).await?;
        let empty_errors = r#"{"errors":[]}"#;
        api.check_all(&[
            ("POST", "sys/mounts/kv", r#"{"type":"kv"}"#, 204, ""),
            ("GET", "kv/a", "", 404, empty_errors),
            ("LIST", "kv/", "", 404, empty_errors),
            ("PUT", "kv/a", r#"{"k":"v","n":1,"o":{"x":[1,2]}}"#, 204, ""),
            (
                "GET",
                "kv/a",
                "",
                200,
                r#"{"data":{"k":"v","n":1,"o":{"x":[1,2]}},"lease_id":"","renewable":false,
                    "lease_duration":2764800,"wrap_info":null,"warnings":null,"auth":null}"#,
            ),
            ("POST", "kv/a", r#"{"z":"y","ttl":"1h"}"#, 204, ""),
            ("GET", "kv/a", "", 200, r#"{"data":{"z":"y"},"lease_duration":3600}"#),
            ("PUT", "kv/b", r#"{"k":"v"}"#, 204, ""),
            ("PUT", "kv/a/x", r#"{"k":"v"}"#, 204, ""),
            ("LIST", "kv", "", 200, r#"{"data":{"keys":["a","a/","b"]}}"#),
            ("LIST", "kv?after=a&limit=1", "", 200, r#"{"data":{"keys":["a/"]}}"#),
            ("LIST", "kv?after=b", "", 404, empty_errors),
            ("LIST", "kv?limit=many", "", 400, ""),
            ("GET", "kv/?list=true", "", 200, r#"{"data":{"keys":["a","a/","b"]}}"#),
            ("LIST", "kv/a/", "", 200, r#"{"data":{"keys":["x"]}}"#),
            ("LIST", "kv/none", "", 404, empty_errors),
            // SCAN lists recursively. As in Vault and OpenBao, an empty result is not an error.
            ("SCAN", "kv", "", 200, r#"{"data":{"keys":["a","a/x","b"]},"warnings":null}"#),
            ("GET", "kv/?scan=true&after=a&limit=1", "", 200, r#"{"data":{"keys":["a/x"]}}"#),
            ("SCAN", "kv/a/", "", 200, r#"{"data":{"keys":["x"]}}"#),
            ("SCAN", "kv/none", "", 200, r#"{"data":{}}"#),
            ("SCAN", "cubbyhole", "", 405, ""),
            ("SCAN", "sys/policies/acl", "", 405, ""),
            ("GET", "kv?scan=true&list=true", "", 405, ""),
            // A directory cannot be read or written as a secret, and neither can the mount's root.
            ("GET", "kv/a/", "", 404, empty_errors),
            ("PUT", "kv/a/", r#"{"k":"v"}"#, 400, ""),
            ("PUT", "kv", r#"{"k":"v"}"#, 405, ""),
            ("PATCH", "kv/a", r#"{"k":"w"}"#, 405, ""),
            ("PUT", "kv/c", "{}", 400, ""),
            ("PUT", "kv/c", "", 400, ""),
            ("PUT", "kv/c", "null", 400, ""),
            ("PUT", "kv/c", r#"{"a":"#, 400, ""),
            ("PUT", "kv/c", "[1]", 400, ""),
            ("PUT", "kv/c", r#"{"a":1} x"#, 400, ""),
            ("GET", "kv/c", "", 404, empty_errors),
            ("DELETE", "kv/a", "", 204, ""),
            ("DELETE", "kv/a", "", 204, ""),
            ("GET", "kv/a", "", 404, empty_errors),
            ("LIST", "kv", "", 200, r#"{"data":{"keys":["a/","b"]}}"#),
        ])
        .await?;
        // Numbers round-trip exactly.
        let exact = r#"{"n":12345678901234567890,"f":0.10,"e":1.5e40}"#;
        api.check(("PUT", "kv/n", exact, 204, "")).await?;
        let read = api.check(("GET", "kv/n", "", 200, "")).await?;
        ensure!(read.body.contains(exact), "{}", read.body);
        let large = format!(r#"{{"a":"{}"}}"#, "b".repeat(900 << 10));
        api.check(("PUT", "kv/large", &large, 204, "")).await?;
        let read = api.check(("GET", "kv/large", "", 200, "")).await?;
        ensure!(read.body.contains(&large), "the secret was truncated");
        let larger = format!(r#"{{"a":"{}"}}"#, "b".repeat(1100 << 10));
        api.check(("PUT", "kv/large", &larger, 413, "")).await?;
        check_json_bombs(&mut api).await
    });
}

/// Checks that small bodies that would expand in memory are rejected.
async fn check_json_bombs(api: &mut RoundRobinHttp) -> TestResult {
    let deep = format!(r#"{{"a":{}1{}}}"#, "[".repeat(50_000), "]".repeat(50_000));
    let wide = format!(r#"{{"a":[{}]}}"#, vec!["[]"; 100_000].join(","));
    for body in [deep, wide] {
        api.check(("PUT", "kv/bomb", &body, 400, "")).await?;
    }
    api.check(("GET", "kv/bomb", "", 404, "")).await.map(drop)
}

#[test]
fn kv2() {
    run(async |scenario| {
        let cluster = stable_cluster(scenario).await?;
        let root = cluster.root();
        let mut api = RoundRobinHttp::connect(&cluster, root.expose()).await?;
        let v2 = r#"{"type":"kv","options":{"version":"2"}}"#;
        let deleted = r#"{"data":{"data":null,"metadata":{"version":2,"destroyed":false}}}"#;
        api.check_all(&[
            ("POST", "sys/mounts/kv", v2, 204, ""),
            ("GET", "kv/config", "", 200, r#"{"data":{"cas_required":false,"max_versions":0}}"#),
            ("PUT", "kv/data/a", r#"{"data":{"k":"1"}}"#, 200, r#"{"data":{"version":1}}"#),
            ("GET", "kv/data/a", "", 200, r#"{"data":{"data":{"k":"1"}},"lease_duration":0}"#),
            ("PUT", "kv/data/a", r#"{"k":"v"}"#, 400, ""),
            ("PUT", "kv/data/a", r#"{"data":{"k":"2"},"options":{"cas":0}}"#, 400, ""),
            ("PUT", "kv/data/a", r#"{"data":{"k":"2"},"options":{"cas":1}}"#, 200, ""),
            ("GET", "kv/data/a?version=1", "", 200, r#"{"data":{"data":{"k":"1"}}}"#),
            ("GET", "kv/data/a?version=9", "", 404, r#"{"errors":[]}"#),
            ("GET", "kv/data/a?version=x", "", 400, ""),
            ("GET", "kv/subkeys/a", "", 200, r#"{"data":{"subkeys":{"k":null}}}"#),
            ("LIST", "kv/data/", "", 405, ""),
            ("LIST", "kv/metadata", "", 200, r#"{"data":{"keys":["a"]}}"#),
            ("DELETE", "kv/data/a", "", 204, ""),
            ("GET", "kv/data/a", "", 404, deleted),
            ("POST", "kv/undelete/a", r#"{"versions":[2]}"#, 204, ""),
            ("GET", "kv/data/a", "", 200, r#"{"data":{"data":{"k":"2"}}}"#),
            ("POST", "kv/delete/a", r#"{"versions":[2]}"#, 204, ""),
            ("GET", "kv/data/a", "", 404, deleted),
            ("PUT", "kv/destroy/a", r#"{"versions":["2"]}"#, 204, ""),
            ("GET", "kv/data/a", "", 404, r#"{"data":{"metadata":{"destroyed":true}}}"#),
            ("PUT", "kv/data/b", r#"{"data":{"a":"1","n":{"x":1}}}"#, 200, ""),
            ("PATCH", "kv/data/b", r#"{"data":{"a":null,"n":{"y":2}}}"#, 200, ""),
            ("GET", "kv/data/b", "", 200, r#"{"data":{"data":{"n":{"x":1,"y":2}}}}"#),
            ("PATCH", "kv/data/none", r#"{"data":{"a":"1"}}"#, 404, r#"{"errors":[]}"#),
            (
                "POST",
                "kv/metadata/b",
                r#"{"custom_metadata":{"owner":"me"},"max_versions":3,"colour":""}"#,
                200,
                r#"{"data":null}"#,
            ),
            ("PATCH", "kv/metadata/b", r#"{"custom_metadata":{"a":"b"}}"#, 204, ""),
            (
                "GET",
                "kv/metadata/b",
                "",
                200,
                r#"{"data":{"max_versions":3,"current_version":2,
                    "custom_metadata":{"owner":"me","a":"b"}}}"#,
            ),
            ("DELETE", "kv/metadata/b", "", 204, ""),
            ("GET", "kv/metadata/b", "", 404, r#"{"errors":[]}"#),
            // A version 1 path returns 404, with a warning that names the correct path.
            ("GET", "kv/a", "", 404, r#"{"data":null,"auth":null}"#),
            ("PUT", "kv/a", r#"{"k":"v"}"#, 404, r#"{"data":null}"#),
        ])
        .await?;
        let response = api.check(("GET", "kv/a", "", 404, "")).await?;
        ensure!(response.text("/warnings/0")?.contains("data/"), "{}", response.body);
        let token_header = format!("x-vault-token: {}\r\n", root.expose());
        for (kind, status) in [
            ("", 415),
            ("content-type: application/json\r\n", 415),
            ("content-type: application/merge-patch+json; charset=utf-8\r\n", 404),
        ] {
            let mut http = Http::connect(&cluster, 0, "").await?;
            let (path, body) = ("/v1/kv/data/none", r#"{"data":{"a":"1"}}"#);
            let headers = format!("{token_header}{kind}");
            let reply = http.send("PATCH", path, &headers, body).await?;
            reply.must_be(status)?;
            // Without a token, the response is always 403.
            http.send("PATCH", path, kind, body).await?.must_be(403)?;
        }
        Ok(())
    });
}

#[test]
fn cubbyholes_and_unmounted_paths() {
    run(async |scenario| {
        let cluster = single_node(scenario).await?;
        let root = cluster.root();
        let mut api = RoundRobinHttp::connect(&cluster, root.expose()).await?;
        let request_body = r#"{"policies":["default"],"ttl":"1h"}"#;
        let created = api.check(("POST", "auth/token/create", request_body, 200, "")).await?;
        let (token, empty_errors) = (created.text("/auth/client_token")?, r#"{"errors":[]}"#);
        api.with_token(&token)
            .check_all(&[
                ("PUT", "cubbyhole/a/b", r#"{"k":"v"}"#, 204, ""),
                ("GET", "cubbyhole/a/b", "", 200, r#"{"data":{"k":"v"},"lease_duration":0}"#),
                ("LIST", "cubbyhole/", "", 200, r#"{"data":{"keys":["a/"]}}"#),
                ("PUT", "cubbyhole/c", r#"{"k":"v"}"#, 204, ""),
                ("LIST", "cubbyhole/?limit=1", "", 200, r#"{"data":{"keys":["a/"]}}"#),
                ("LIST", "cubbyhole/?after=b", "", 200, r#"{"data":{"keys":["c"]}}"#),
                ("DELETE", "cubbyhole/c", "", 204, ""),
                ("PUT", "cubbyhole/a/b", r#"{"c":"w"}"#, 204, ""),
                ("GET", "cubbyhole/a/b", "", 200, r#"{"data":{"c":"w"}}"#),
                ("PUT", "cubbyhole/a/b", "{}", 400, ""),
                ("LIST", "cubbyhole/none", "", 404, empty_errors),
                ("GET", "kv/a", "", 403, ""),
                ("PUT", "kv/a", r#"{"a":"#, 403, ""),
                ("GET", "sys/nothing", "", 403, ""),
            ])
            .await?;
        api.with_token(root.expose())
            .check_all(&[
                ("GET", "cubbyhole/a/b", "", 404, empty_errors),
                ("GET", "kv/a", "", 404, ""),
                ("PUT", "kv/a", r#"{"k":"v"}"#, 404, ""),
                ("LIST", "kv", "", 404, ""),
                ("DELETE", "kv/a", "", 404, ""),
                ("GET", "sys/nothing", "", 404, ""),
                ("POST", "auth/nothing/login", "{}", 404, ""),
                ("DELETE", "sys/mounts/cubbyhole", "", 400, ""),
                ("POST", "sys/remount", r#"{"from":"cubbyhole","to":"c"}"#, 400, ""),
            ])
            .await?;
        let response = api.check(("GET", "kv/a", "", 404, "")).await?;
        ensure!(
            response.text("/errors/0")?.starts_with("no handler for route"),
            "{}",
            response.body
        );
        // A caller without a token cannot tell which paths exist.
        for row in [
            ("GET", "kv/a", "", 403, ""),
            ("PUT", "cubbyhole/a", r#"{"k":"v"}"#, 403, ""),
            ("LIST", "cubbyhole", "", 403, ""),
        ] {
            api.with_token("").check(row).await?;
        }
        api.with_token(&token)
            .check_all(&[
                ("POST", "auth/token/revoke-self", "", 204, ""),
                ("GET", "cubbyhole/a/b", "", 403, ""),
            ])
            .await
    });
}

/// A LIST request counts as one call, even if the server reads the names in several pages. It
/// consumes one use of the token, and all pages come from the same revision.
#[test]
#[ignore = "system: heavy load"]
fn list_consumes_one_use_and_reads_one_state() {
    run(async |scenario| {
        let cluster = crate::start(scenario, ServerOptions::new(3)?).await?;
        let root = cluster.root();
        let mut api = RoundRobinHttp::connect(&cluster, root.expose()).await?;
        api.check(("POST", "sys/mounts/kv", r#"{"type":"kv"}"#, 204, "")).await?;
        // More names than fit on one page.
        let name_count = 1_203;
        for index in 0..name_count {
            let path = format!("kv/n{index:04}");
            api.check(("PUT", &path, r#"{"k":"v"}"#, 204, "")).await?;
        }
        let reader = r#"path "kv/*" { capabilities = ["list"] }
            path "sys/leases/count" { capabilities = ["read", "sudo"] }
            path "sys/leases/lookup/*" { capabilities = ["list", "sudo"] }"#;
        let policy = json!({ "policy": reader }).to_string();
        api.check(("PUT", "sys/policies/acl/lister", &policy, 204, "")).await?;
        let request_body = r#"{"policies":["lister"],"num_uses":3}"#;
        let created = api.check(("POST", "auth/token/create", request_body, 200, "")).await?;
        api.with_token(&created.text("/auth/client_token")?);
        for _ in 0..3 {
            let listed = api.check(("LIST", "kv", "", 200, "")).await?.json();
            let keys = listed["data"]["keys"].as_array().cloned().unwrap_or_default();
            ensure!(keys.len() == name_count, "{} names", keys.len());
            let sorted = keys.is_sorted_by_key(|key| key.as_str().map(str::to_owned));
            ensure!(sorted, "not sorted");
        }
        api.check(("LIST", "kv", "", 403, "")).await?;
        check_pagination(api.with_token(root.expose()), name_count).await?;
        check_list_consistency(&cluster, &mut api, root.expose()).await
    });
}

/// Checks that paging with `after` returns every name once, in order.
async fn check_pagination(api: &mut RoundRobinHttp, name_count: usize) -> TestResult {
    let (mut seen, limit) = (Vec::new(), 500);
    loop {
        let after = seen.last().cloned().unwrap_or_default();
        let path = format!("kv?after={after}&limit={limit}");
        let part = api.check(("LIST", &path, "", 200, "")).await?.json();
        let keys = part["data"]["keys"].as_array().cloned().unwrap_or_default();
        let keys = keys.iter().filter_map(|key| key.as_str().map(str::to_owned));
        let before = seen.len();
        seen.extend(keys);
        if seen.len() < before + limit {
            break;
        }
    }
    let expected = (0..name_count).map(|index| format!("n{index:04}"));
    ensure!(seen.into_iter().eq(expected), "not all names, in order");
    Ok(())
}

/// A writer repeatedly creates a key and deletes the previous one. Every list must contain one or
/// two of them.
async fn check_list_consistency(
    cluster: &tenure_tests::server_cluster::ServerCluster,
    api: &mut RoundRobinHttp,
    root: &str,
) -> TestResult {
    let mut writer = Http::connect(cluster, 0, root).await?;
    let moving = async {
        for round in 0..60 {
            for (method, index) in [("PUT", round + 1), ("DELETE", round)] {
                let path = format!("kv/moving{index}");
                let body = if method == "PUT" { r#"{"k":"v"}"# } else { "" };
                writer.request(method, &path, body).await?.must_be(204)?;
            }
        }
        TestResult::Ok(())
    };
    api.with_token(root).check(("PUT", "kv/moving0", r#"{"k":"v"}"#, 204, "")).await?;
    let listing = async {
        for _ in 0..20 {
            let listed = api.check(("LIST", "kv", "", 200, "")).await?.json();
            let keys = listed["data"]["keys"].as_array().cloned().unwrap_or_default();
            let moving = |key: &&Value| key.as_str().is_some_and(|key| key.starts_with("moving"));
            let found = keys.iter().filter(moving).count();
            ensure!(found == 1 || found == 2, "one list contained {found} of the writer's keys");
        }
        TestResult::Ok(())
    };
    let (moved, listed) = tokio::join!(moving, listing);
    moved.and(listed)
}
