//! The error phrases that Vault's clients match, and redirects for paths with a doubled slash. The
//! phrases are part of the API, and every node must return them exactly.

use serde_json::json;
use tenure_tests::server_cluster::ServerOptions;

use crate::http_client::Http;
use crate::support::http_table::RoundRobinHttp;
use crate::{TestResult, run};

/// Method, path, body, expected status and expected phrase.
type ErrorCase<'a> = (&'a str, &'a str, &'a str, u16, &'a str);

async fn check_errors(api: &mut RoundRobinHttp, cases: &[ErrorCase<'_>]) -> TestResult {
    for (method, path, body, status, phrase) in cases {
        let response = api.check((method, path, body, *status, "")).await?;
        let json = response.json();
        let found = ["/errors/0", "/warnings/0"]
            .into_iter()
            .filter_map(|pointer| json.pointer(pointer).and_then(|text| text.as_str()))
            .any(|text| text.starts_with(phrase));
        ensure!(found, "{method} {path}: no {phrase:?} in {}", response.body);
    }
    Ok(())
}

#[test]
fn errors_start_with_vaults_phrases() {
    run(async |scenario| {
        let cluster = crate::start(scenario, ServerOptions::new(3)?).await?;
        let mut api = RoundRobinHttp::connect(&cluster, cluster.root().expose()).await?;
        for (path, kind) in [("sys/mounts/one", "kv"), ("sys/mounts/deep/two", "kv-v2")] {
            let body = json!({ "type": kind }).to_string();
            api.check(("POST", path, &body, 204, "")).await?;
        }
        let config = r#"{"cas_required":true}"#;
        api.check(("POST", "deep/two/config", config, 204, "")).await?;
        let request_body = r#"{"renewable":false,"ttl":"1h","policies":["default"]}"#;
        let created = api.check(("POST", "auth/token/create", request_body, 200, "")).await?;
        let token = created.text("/auth/client_token")?;
        let token_body = json!({ "token": token }).to_string();
        let unknown_id = "A".repeat(24);
        let accessor = json!({ "accessor": unknown_id }).to_string();
        let lease = format!(r#"{{"lease_id":"auth/token/create/{unknown_id}"}}"#);
        let unknown = r#"{"token":"hvs.AAAAAAAAAAAAAAAAAAAAAAAA"}"#;
        let kv = r#"{"type":"kv"}"#;
        let invalid_kv_path = "Invalid path for a versioned K/V secrets engine";
        check_errors(
            &mut api,
            &[
                ("POST", "sys/mounts/one", kv, 400, "path is already in use at one/"),
                ("POST", "sys/mounts/one/x", kv, 400, "path is already in use at one/"),
                ("POST", "sys/mounts/deep", kv, 400, "path is already in use at deep/two/"),
                ("GET", "sys/mounts/nope", "", 400, "No secret engine mount at nope/"),
                ("GET", "sys/auth/nope", "", 400, "No auth engine at nope/"),
                (
                    "POST",
                    "sys/remount",
                    r#"{"from":"nope","to":"x"}"#,
                    400,
                    "no matching mount at \"nope/\"",
                ),
                ("GET", "nope/a", "", 404, "no handler for route"),
                ("POST", "auth/approle/login", "{}", 404, "no handler for route"),
                ("GET", "deep/two/a", "", 404, invalid_kv_path),
                (
                    "POST",
                    "deep/two/data/a",
                    r#"{"data":{"a":1}}"#,
                    400,
                    "check-and-set parameter required",
                ),
                ("PUT", "auth/token/renew-self", "{}", 400, "lease is not renewable"),
                ("PUT", "auth/token/renew", &token_body, 400, "lease is not renewable"),
                ("PUT", "auth/token/renew", unknown, 400, "token not found"),
                ("PUT", "auth/token/renew-accessor", &accessor, 400, "invalid accessor"),
                ("POST", "auth/token/lookup-accessor", &accessor, 400, "invalid accessor"),
                ("POST", "auth/token/lookup", unknown, 403, "bad token"),
                ("POST", "auth/token/create/nope", "{}", 400, "unknown role"),
                ("PUT", "sys/leases/renew", &lease, 400, "lease not found"),
                ("PUT", "sys/leases/lookup", &lease, 400, "invalid lease"),
                (
                    "PUT",
                    "sys/init",
                    r#"{"secret_shares":1,"secret_threshold":1}"#,
                    400,
                    "Vault is already initialized",
                ),
            ],
        )
        .await?;
        // An unauthorized caller gets the generic denial followed by the missing permission,
        // whether or not the path exists.
        api.with_token(&token);
        for (method, path, body, permission) in [
            ("GET", "sys/mounts/nope", "", "read on sys/mounts/nope"),
            ("GET", "sys/mounts/one", "", "read on sys/mounts/one"),
            ("GET", "nope/a", "", "read on nope/a"),
            ("POST", "auth/token/lookup", unknown, "update on auth/token/lookup"),
        ] {
            let permission = format!("permission denied: {permission}");
            let expected = json!({ "errors": ["permission denied", permission] }).to_string();
            api.check((method, path, body, 403, &expected)).await?;
        }
        Ok(())
    });
}

/// A path with a doubled slash is redirected for any method and caller. Nothing is served or
/// counted under the original path.
#[test]
fn doubled_slash_is_redirected() {
    run(async |scenario| {
        let cluster = crate::start(scenario, ServerOptions::new(1)?).await?;
        let mut http = Http::connect(&cluster, 0, cluster.root().expose()).await?;
        http.request("POST", "sys/mounts/one", r#"{"type":"kv"}"#).await?.must_be(204)?;
        for (method, target, body, redirect_path) in [
            ("POST", "/v1/one//a", r#"{"a":1}"#, "/v1/one/a"),
            ("GET", "//v1//one/a", "", "/v1/one/a"),
            ("GET", "/v1/one//?list=true&limit=5", "", "/v1/one/?list=true&limit=5"),
            ("DELETE", "/v1/one//a", "", "/v1/one/a"),
        ] {
            let sent = http.send(method, target, "", body).await?.must_be(307)?;
            let location = format!("\r\nlocation: {redirect_path}\r\n");
            ensure!(sent.head.contains(&location), "{target}: {sent:?}");
        }
        // The redirected POST wrote nothing.
        http.request("GET", "one/a", "").await?.must_be(404)?;
        http.send("GET", "//example.org/v1/one/a", "", "").await?.must_be(404)?;
        Ok(())
    });
}
