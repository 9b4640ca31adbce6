//! Table-driven tests of mounts over HTTP, with each request sent to a different node. Also tests
//! mount lookups over gRPC and HTTP by a token that has access to only one mount.

use serde_json::json;
use tenure_client::Secret;

use crate::support::http_table::RoundRobinHttp;
use crate::{TestResult, run, stable_cluster};

#[test]
fn mounts() {
    run(async |scenario| {
        let cluster = stable_cluster(scenario).await?;
        let mut api = RoundRobinHttp::connect(&cluster, cluster.root().expose()).await?;
        let mount_request = r#"{"type":"kv-v2","description":"d","local":false,"seal_wrap":false,
            "config":{"default_lease_ttl":"1h","max_lease_ttl":"","force_no_cache":false}}"#;
        let mount_json = r#"{"type":"kv","description":"d","options":{"version":"2"},
            "config":{"default_lease_ttl":3600,"max_lease_ttl":0}}"#;
        let tuned = r#"{"default_lease_ttl":3600,"max_lease_ttl":2764800,"description":"d"}"#;
        // Like Vault, these endpoints return their fields both at the top level and under `data`.
        let listing_with =
            |name: &str, json: &str| format!(r#"{{"{name}":{json},"data":{{"{name}":{json}}}}}"#);
        let top_level_and_data = |json: &str| format!(r#"{{"data":{json},{}"#, &json[1..]);
        let token = r#"{"type":"token"}"#;
        api.check_all(&[
            ("POST", "sys/mounts/a/b", mount_request, 204, ""),
            ("GET", "sys/mounts", "", 200, &listing_with("a/b/", mount_json)),
            ("GET", "sys/mounts", "", 200, &listing_with("cubbyhole/", r#"{"type":"cubbyhole"}"#)),
            ("GET", "sys/mounts/a/b", "", 200, &top_level_and_data(mount_json)),
            ("GET", "sys/mounts/a/b/tune", "", 200, &top_level_and_data(tuned)),
            ("GET", "sys/mounts/a/b/", "", 200, mount_json),
            ("GET", "sys/auth", "", 200, &listing_with("token/", token)),
            ("GET", "sys/auth/token", "", 200, token),
            ("GET", "sys/internal/ui/mounts", "", 200, r#"{"data":{"auth":{"token/":{}}}}"#),
            (
                "GET",
                "sys/internal/ui/mounts/a/b/data/x",
                "",
                200,
                r#"{"data":{"path":"a/b/","type":"kv","options":{"version":"2"}}}"#,
            ),
            ("GET", "sys/internal/ui/mounts/none/x", "", 403, ""),
            ("POST", "sys/mounts/a/b", mount_request, 400, ""),
            ("POST", "sys/mounts/a/b/c", mount_request, 400, ""),
            ("POST", "sys/mounts/a", mount_request, 400, ""),
            ("POST", "sys/mounts/c", "{}", 400, ""),
            ("POST", "sys/mounts/c", r#"{"type":"nope"}"#, 400, ""),
            ("POST", "sys/mounts/c", r#"{"type":"kv","options":{"version":"3"}}"#, 400, ""),
            ("POST", "sys/mounts/c", r#"{"type":"kv","config":{"max_lease_ttl":"x"}}"#, 400, ""),
            ("POST", "sys/mounts/c", r#"{"type":"kv","config":7}"#, 400, ""),
            (
                "POST",
                "sys/mounts/c",
                r#"{"type":"kv","config":{"default_lease_ttl":"2h","max_lease_ttl":"1h"}}"#,
                400,
                "",
            ),
            ("POST", "sys/auth/c", r#"{"type":"nope"}"#, 400, ""),
            ("DELETE", "sys/auth/token", "", 400, ""),
            ("DELETE", "sys/mounts/sys", "", 400, ""),
            ("DELETE", "sys/mounts/identity", "", 400, ""),
            ("DELETE", "sys/mounts/none", "", 204, ""),
            ("GET", "sys/mounts/none", "", 400, ""),
            ("GET", "sys/mounts/none/tune", "", 400, ""),
            ("POST", "sys/mounts/none/tune", "{}", 400, ""),
            // Omitted or empty fields keep their values.
            (
                "POST",
                "sys/mounts/a/b/tune",
                r#"{"max_lease_ttl":"2h","default_lease_ttl":""}"#,
                204,
                "",
            ),
            (
                "GET",
                "sys/mounts/a/b/tune",
                "",
                200,
                r#"{"default_lease_ttl":3600,"max_lease_ttl":7200}"#,
            ),
            (
                "POST",
                "sys/mounts/a/b/tune",
                r#"{"default_lease_ttl":"system","description":""}"#,
                204,
                "",
            ),
            (
                "GET",
                "sys/mounts/a/b/tune",
                "",
                200,
                r#"{"default_lease_ttl":7200,"description":""}"#,
            ),
            ("POST", "sys/mounts/a/b/tune", r#"{"options":{"version":"1"}}"#, 400, ""),
            ("POST", "sys/mounts/cubbyhole/tune", r#"{"max_lease_ttl":"1h"}"#, 400, ""),
            ("DELETE", "sys/mounts/a/b/tune", "", 405, ""),
            ("POST", "sys/mounts/a/b/tune/tune", r#"{"type":"kv"}"#, 400, ""),
            ("POST", "sys/mounts/tune", r#"{"type":"kv"}"#, 400, ""),
        ])
        .await?;
        let with_unknown_fields = r#"{"type":"kv","config":{"colour":""},"shape":false}"#;
        let warned = api.check(("POST", "sys/mounts/odd", with_unknown_fields, 200, "")).await?;
        let message = warned.text("/warnings/0")?;
        ensure!(message.contains("config.colour, shape"), "{message}");
        // Upgrade kv to version 2 in place.
        api.check_all(&[
            ("PUT", "odd/x", r#"{"k":"v"}"#, 204, ""),
            ("POST", "sys/mounts/odd/tune", r#"{"options":{"version":2}}"#, 204, ""),
            (
                "GET",
                "odd/data/x",
                "",
                200,
                r#"{"data":{"data":{"k":"v"},"metadata":{"version":1}}}"#,
            ),
            ("DELETE", "sys/mounts/odd", "", 204, ""),
            ("GET", "odd/data/x", "", 404, ""),
        ])
        .await?;
        check_remount(&mut api).await
    });
}

/// Vault remounts asynchronously and returns a `migration_id`. Tenure returns one too, but finishes
/// before responding.
async fn check_remount(api: &mut RoundRobinHttp) -> TestResult {
    api.check(("PUT", "a/b/data/x", r#"{"data":{"k":"v"}}"#, 200, "")).await?;
    let request_body = r#"{"from":"a/b/","to":"moved"}"#;
    let moved = api.check(("POST", "sys/remount", request_body, 200, "")).await?;
    let id = moved.text("/data/migration_id")?;
    ensure!(moved.text("/migration_id")? == id, "{}", moved.body);
    let status = format!("sys/remount/status/{id}");
    let expected = format!(
        r#"{{"data":{{"migration_id":"{id}","migration_info":
            {{"source_mount":"a/b/","target_mount":"moved/","status":"success"}}}}}}"#
    );
    api.check_all(&[
        ("GET", &status, "", 200, &expected),
        ("GET", "sys/remount/status/x", "", 400, ""),
        ("GET", "moved/data/x", "", 200, r#"{"data":{"data":{"k":"v"}}}"#),
        ("GET", "a/b/data/x", "", 404, ""),
        ("POST", "sys/remount", r#"{"from":"none","to":"c"}"#, 400, ""),
        ("POST", "sys/remount", r#"{"from":"moved","to":"sys/c"}"#, 400, ""),
        ("POST", "sys/remount", r#"{"from":"moved","to":"c/tune"}"#, 400, ""),
    ])
    .await
}

/// Clients look up a mount before reading a secret from it. Any permission inside the mount is
/// enough for that, over both gRPC and HTTP.
#[test]
fn permission_in_a_mount_allows_looking_it_up() {
    run(async |scenario| {
        let cluster = stable_cluster(scenario).await?;
        let mut api = RoundRobinHttp::connect(&cluster, cluster.root().expose()).await?;
        let policy = r#"path "kv/data/team/*" { capabilities = ["read", "create"] }"#;
        let policy = json!({ "policy": policy }).to_string();
        let request_body = r#"{"policies":["team"],"ttl":"1h"}"#;
        api.check_all(&[
            ("POST", "sys/mounts/kv", r#"{"type":"kv-v2"}"#, 204, ""),
            ("POST", "sys/mounts/other", r#"{"type":"generic"}"#, 204, ""),
            ("GET", "sys/mounts/other", "", 200, r#"{"type":"generic"}"#),
            ("PUT", "sys/policies/acl/team", &policy, 204, ""),
        ])
        .await?;
        let created = api.check(("POST", "auth/token/create", request_body, 200, "")).await?;
        let token = created.text("/auth/client_token")?;
        api.with_token(&token)
            .check_all(&[
                ("GET", "sys/internal/ui/mounts/kv/team/x", "", 200, r#"{"data":{"path":"kv/"}}"#),
                ("GET", "sys/internal/ui/mounts/kv", "", 200, r#"{"data":{"type":"kv"}}"#),
                ("GET", "sys/internal/ui/mounts/other/x", "", 403, ""),
                ("GET", "sys/internal/ui/mounts/none/x", "", 403, ""),
                ("GET", "sys/mounts", "", 403, ""),
                ("GET", "sys/mounts/kv", "", 403, ""),
                ("GET", "sys/mounts/kv/tune", "", 403, ""),
                ("GET", "sys/auth", "", 403, ""),
                ("DELETE", "sys/mounts/kv", "", 403, ""),
                ("POST", "sys/remount", r#"{"from":"kv","to":"c"}"#, 403, ""),
                ("PUT", "kv/data/team/x", r#"{"data":{"k":"v"}}"#, 200, ""),
                ("GET", "kv/data/team/x", "", 200, ""),
            ])
            .await?;
        let seen = api.check(("GET", "sys/internal/ui/mounts", "", 200, "")).await?.json();
        let names = seen["data"]["secret"].as_object().map(|all| all.keys().cloned().collect());
        let names: Vec<String> = names.unwrap_or_default();
        let is_listed = |name: &str| names.iter().any(|one| one == name);
        ensure!(is_listed("kv/") && is_listed("cubbyhole/") && !is_listed("other/"), "{seen}");
        for node in &cluster.nodes {
            let client = node.client_with_token(&Secret::new(token.clone()));
            let found = client.get_mount("kv/team/x").await?;
            ensure!(found.path == "kv/", "{}", found.path);
            let rejection = client.get_mount("other/x").await.err();
            let reason = rejection.as_ref().and_then(|error| error.reason());
            ensure!(reason == Some("PERMISSION_DENIED"), "{reason:?}");
        }
        api.with_token("").check(("GET", "sys/internal/ui/mounts/kv", "", 403, "")).await.map(drop)
    });
}
