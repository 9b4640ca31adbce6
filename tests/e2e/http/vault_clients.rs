//! Routes and response fields that Terraform and Vault's client libraries rely on.
//! `make suite S=clients` runs the clients themselves.

use serde_json::json;
use tenure_tests::server_cluster::{ServerCluster, ServerOptions};

use crate::http_client::Http;
use crate::support::http_table::RoundRobinHttp;
use crate::{TestResult, run, start};

/// The SHA-256 digest of "abc".
const SUM: &str =
    r#"{"data":{"sum":"ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad"}}"#;
const OPENAPI: &str = "sys/internal/specs/openapi";

#[test]
fn routes_and_fields() {
    run(async |scenario| {
        let cluster = start(scenario, ServerOptions::new(1)?).await?;
        let root = cluster.root();
        let mut api = RoundRobinHttp::connect(&cluster, root.expose()).await?;
        settings_read_back_as_written(&mut api).await?;
        responses_have_the_fields_that_typed_clients_require(&mut api).await?;
        names_can_contain_slashes(&mut api).await?;
        legacy_lease_paths_work(&mut api).await?;
        wrapped_secret_id_has_its_accessor(&cluster, &mut api).await?;
        tools_and_descriptions_follow_policies(&mut api).await
    });
}

async fn settings_read_back_as_written(api: &mut RoundRobinHttp) -> TestResult {
    let status = json!({"version": "2.0.1", "tenure_version": env!("CARGO_PKG_VERSION")});
    api.check_all(&[
        ("GET", "sys/seal-status", "", 200, &status.to_string()),
        ("POST", "sys/auth/approle", r#"{"type":"approle"}"#, 204, ""),
        ("POST", "sys/auth/github", r#"{"type":"github"}"#, 204, ""),
    ])
    .await?;
    let cidrs = ["127.0.0.2", "10.1.2.3/8", "127.0.0.1/32"];
    let policies = ["Web", "ci"];
    for (path, settings) in [
        ("auth/token/roles/r", json!({"token_bound_cidrs": cidrs})),
        ("auth/approle/role/old", json!({"policies": policies, "period": 60})),
        (
            "auth/approle/role/r",
            json!({"token_policies": policies, "token_bound_cidrs": cidrs, "secret_id_bound_cidrs": cidrs}),
        ),
        ("auth/github/map/teams/ops", json!({"value": "Web,ci"})),
        ("identity/entity/name/e", json!({"policies": policies})),
    ] {
        let written = api.send("POST", path, &settings.to_string()).await?;
        ensure!(written.status < 300, "{path}: {written:?}");
        let expected = json!({ "data": settings }).to_string();
        api.check(("GET", path, "", 200, &expected)).await?;
    }
    Ok(())
}

async fn responses_have_the_fields_that_typed_clients_require(
    api: &mut RoundRobinHttp,
) -> TestResult {
    let (transit, plaintext) = (r#"{"type":"transit"}"#, r#"{"plaintext":"aGk="}"#);
    api.check(("POST", "sys/mounts/team/keys", transit, 204, "")).await?;
    for (method, path, body, mount_type) in [
        ("POST", "team/keys/encrypt/a", plaintext, "transit"),
        ("LIST", "team/keys/keys/", "", "transit"),
        ("GET", "auth/approle/role/r", "", "approle"),
        ("GET", "identity/entity/name/e", "", "identity"),
        ("GET", "auth/token/lookup-self", "", "token"),
    ] {
        let expected = json!({ "mount_type": mount_type }).to_string();
        api.check((method, path, body, 200, &expected)).await?;
    }
    let missing = r#"{"errors":["encryption key not found"]}"#;
    api.check(("POST", "team/keys/hmac/missing", r#"{"input":"aGk="}"#, 400, missing)).await?;
    let supported = r#"{"data":{"deprecation_status":"supported"}}"#;
    for path in ["sys/mounts/team/keys", "sys/auth/approle"] {
        api.check(("GET", path, "", 200, supported)).await?;
    }
    let status = api.send("GET", "sys/seal-status", "").await?;
    let date = status.text("/build_date")?;
    ensure!(date.parse::<prost_types::Timestamp>().is_ok(), "build_date: {date}");
    Ok(())
}

async fn names_can_contain_slashes(api: &mut RoundRobinHttp) -> TestResult {
    let (policy, entity) = ("sys/policies/acl/team/app", "identity/entity/name/team/app");
    let name = r#"{"data":{"name":"team/app"}}"#;
    api.check_all(&[
        ("PUT", policy, r#"{"policy":"path \"a\" { capabilities = [\"read\"] }"}"#, 204, ""),
        ("GET", policy, "", 200, name),
        ("GET", "sys/policy/team/app", "", 200, name),
        ("DELETE", policy, "", 204, ""),
        ("GET", policy, "", 404, ""),
        ("PUT", entity, "{}", 200, name),
        ("GET", entity, "", 200, name),
        ("GET", "identity/entity/name/team", "", 404, ""),
        ("DELETE", entity, "", 204, ""),
        ("GET", entity, "", 404, ""),
    ])
    .await
}

async fn legacy_lease_paths_work(api: &mut RoundRobinHttp) -> TestResult {
    for revoke in ["revoke", "revoke/ID", "revoke-prefix/app", "revoke-force/app"] {
        let grant = ("POST", "sys/leases/grant/app", r#"{"ttl":"1h"}"#, 200, "");
        let id = api.check(grant).await?.text("/lease_id")?;
        let body = json!({ "lease_id": id }).to_string();
        let revoke_body = if revoke == "revoke" { body.as_str() } else { "" };
        api.check_all(&[
            ("PUT", "sys/renew", &body, 200, &body),
            ("PUT", &format!("sys/renew/{id}"), "", 200, &body),
            ("PUT", &format!("sys/{}", revoke.replace("ID", &id)), revoke_body, 204, ""),
            ("PUT", "sys/renew", &body, 400, ""),
            ("PUT", "sys/revoke", &body, 204, ""),
        ])
        .await?;
    }
    Ok(())
}

async fn wrapped_secret_id_has_its_accessor(
    cluster: &ServerCluster,
    api: &mut RoundRobinHttp,
) -> TestResult {
    let root = cluster.root();
    let mut http = Http::connect(cluster, 0, "").await?;
    let headers = format!("x-vault-token: {}\r\nx-vault-wrap-ttl: 1h\r\n", root.expose());
    let path = "/v1/auth/approle/role/r/secret-id";
    let wrapped = http.send("POST", path, &headers, "").await?.must_be(200)?;
    let token = json!({ "token": wrapped.text("/wrap_info/token")? }).to_string();
    let accessor = wrapped.text("/wrap_info/wrapped_accessor")?;
    let expected = json!({ "data": { "secret_id_accessor": accessor } }).to_string();
    api.check_all(&[("POST", "sys/wrapping/unwrap", &token, 200, &expected)]).await
}

async fn tools_and_descriptions_follow_policies(api: &mut RoundRobinHttp) -> TestResult {
    let policy = r#"
        path "mine/data/a" { capabilities = ["read", "create"] }
        path "mine/+/b*" { capabilities = ["deny"] }"#;
    let kv = r#"{"type":"kv-v2"}"#;
    api.check_all(&[
        ("POST", "sys/mounts/mine", kv, 204, ""),
        ("POST", "sys/mounts/hidden", kv, 204, ""),
        ("PUT", "sys/policies/acl/mine", &json!({ "policy": policy }).to_string(), 204, ""),
        ("GET", "sys/internal/ui/resultant-acl", "", 200, r#"{"data":{"root":true}}"#),
        ("POST", "sys/tools/random/0", "", 400, ""),
    ])
    .await?;
    let random = ("POST", "sys/tools/random/8", r#"{"format":"hex"}"#, 200, "");
    let first = api.check(random).await?.text("/data/random_bytes")?;
    let second = api.check(random).await?.text("/data/random_bytes")?;
    ensure!(first.len() == 16 && first != second, "{first}");

    let create = ("POST", "auth/token/create", r#"{"policies":["mine"]}"#, 200, "");
    let token = api.check(create).await?.text("/auth/client_token")?;
    let rules = json!({"data": {
        "root": false,
        "exact_paths": {"mine/data/a": {"capabilities": ["create", "read"]}},
        "glob_paths": {
            "mine/+/b*": {"capabilities": ["deny"]},
            "sys/tools/hash/": {"capabilities": ["update"]},
        },
    }});
    api.with_token(&token)
        .check_all(&[
            ("POST", "sys/tools/hash", r#"{"input":"YWJj"}"#, 200, SUM),
            ("POST", "sys/tools/hash/sha2-256", r#"{"input":"YWJj"}"#, 200, SUM),
            ("POST", "sys/tools/random", "", 403, ""),
            ("GET", "sys/internal/ui/resultant-acl", "", 200, &rules.to_string()),
            ("GET", "sys/none?help=1", "", 404, ""),
        ])
        .await?;
    let help = ("GET", "sys/leases/renew?help=1", "", 200, "");
    let help = api.check(help).await?.text("/help")?;
    ensure!(help.contains("increment (duration)"), "{help}");

    let document = api.check(("GET", OPENAPI, "", 200, "")).await?.json();
    for (path, is_described) in [
        ("/sys/mounts", true),
        ("/sys/tools/hash", true),
        ("/mine/data/{path}", true),
        ("/hidden/data/{path}", false),
        ("/auth/approle/login", false),
    ] {
        let found = document["paths"][path].is_object();
        ensure!(found == is_described, "{path} is described: {found}");
    }
    api.with_token("").check_all(&[("GET", OPENAPI, "", 403, "")]).await
}
