//! A value means the same in a system or token route as in a backend.

use serde_json::{Value, json};

use super::request_fields::DevServer;
use crate::{TestResult, run};

#[test]
#[ignore = "system: other programs"]
fn routes_and_backends_parse_values_alike() {
    run(async |scenario| {
        let mut server = DevServer::start(scenario).await?;
        let approle = json!({ "type": "approle" });
        server.expect(204, "POST", "sys/auth/approle", approle).await?;
        roles_agree(&mut server).await?;
        settings_are_cleared_or_kept(&mut server).await?;
        paths_are_split_at_commas(&mut server).await
    });
}

/// Writes `old` and then `new` to a field, and checks the value that reads back.
async fn check_update(
    server: &mut DevServer,
    path: &str,
    field: &str,
    [old, new, expected]: &[Value; 3],
) -> TestResult {
    for value in [old, new] {
        server.expect(204, "POST", path, json!({ field: value })).await?;
    }
    let read = server.expect(200, "GET", path, Value::Null).await?;
    let found = &read["data"][field];
    ensure!(found == expected, "{path}: {field}={new} reads back as {found}, expected {expected}");
    Ok(())
}

async fn roles_agree(server: &mut DevServer) -> TestResult {
    let cases = json!([
        ["token_period", [60, "", 0]],
        ["token_period", [60, null, 60]],
        ["token_period", [60, "2m", 120]],
        ["token_explicit_max_ttl", [60, "", 0]],
        ["token_explicit_max_ttl", [60, null, 60]],
        ["token_num_uses", [3, "", 0]],
        ["token_num_uses", [3, null, 0]],
        ["token_num_uses", [3, " 7 ", 7]],
        ["token_num_uses", [3, 7.0, 7]],
        ["token_no_default_policy", [true, "", false]],
        ["token_no_default_policy", [true, null, false]],
        ["token_no_default_policy", [false, 1, true]],
        ["token_bound_cidrs", ["::1", "10.0.0.0/8, ::2,", ["10.0.0.0/8", "::2"]]]
    ]);
    let cases: Vec<(String, [Value; 3])> = serde_json::from_value(cases).unwrap();
    for path in ["auth/approle/role/r", "auth/token/roles/r"] {
        for (field, values) in &cases {
            check_update(server, path, field, values).await?;
            for invalid in [json!(" "), json!([[]])] {
                server.expect(400, "POST", path, json!({ field: invalid })).await?;
            }
        }
    }
    Ok(())
}

async fn settings_are_cleared_or_kept(server: &mut DevServer) -> TestResult {
    let (role, tune) = ("auth/token/roles/r", "sys/auth/approle/tune");
    let cases = json!([
        [role, "period", [60, "", 0]],
        [role, "renewable", [true, "", false]],
        [role, "allowed_policies", ["a", null, []]],
        [tune, "description", ["a", null, ""]],
        [tune, "token_type", ["batch", "", "default-service"]],
        [tune, "max_lease_ttl", [60, "", 60]],
        ["sys/rotate/config", "interval", ["48h", "", 0]],
        ["sys/rotate/config", "enabled", [true, "", true]],
        ["sys/quotas/config", "rate_limit_exempt_paths", ["a", null, []]]
    ]);
    let cases: Vec<(String, String, [Value; 3])> = serde_json::from_value(cases).unwrap();
    for (path, field, values) in &cases {
        check_update(server, path, field, values).await?;
    }
    Ok(())
}

async fn paths_are_split_at_commas(server: &mut DevServer) -> TestResult {
    for (body, expected) in [
        (json!({ "paths": "a, b" }), &["a", "b"][..]),
        (json!({ "path": "a,b" }), &["a", "b"]),
        (json!({ "paths": ["a,b"] }), &["a,b"]),
        (json!({ "paths": [], "path": "b" }), &["b"]),
        (json!({ "paths": "a", "path": "b" }), &["a"]),
    ] {
        let response = server.expect(200, "POST", "sys/capabilities-self", body.clone()).await?;
        let names = response["data"].as_object().unwrap().keys();
        let paths = Vec::from_iter(names.filter(|name| *name != "capabilities"));
        ensure!(paths == expected, "{body}: {paths:?}");
    }
    Ok(())
}
