//! Policies that use OpenBao's extensions are accepted, and their restrictions are enforced on
//! every node.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use serde_json::json;
use tokio::time::{Instant, sleep};

use crate::support::http_table::RoundRobinHttp;
use crate::{TestResult, run, single_node};

/// The time until a rule expires, long enough to use it first.
const RULE_TTL: Duration = Duration::from_secs(8);
/// Extra time to wait, because cluster time may lag behind the test's clock.
const EXPIRY_GRACE: Duration = Duration::from_secs(15);

/// Writes a policy and returns a token that has it.
async fn token_with_policy(
    api: &mut RoundRobinHttp,
    root: &str,
    name: &str,
    policy: &str,
) -> TestResult<String> {
    let (path, body) =
        (format!("sys/policies/acl/{name}"), json!({ "policy": policy }).to_string());
    api.with_token(root).check(("PUT", &path, &body, 204, "")).await?;
    let request_body = json!({ "policies": [name], "ttl": "1h" }).to_string();
    let created = api.check(("POST", "auth/token/create", &request_body, 200, ""));
    created.await?.text("/auth/client_token")
}

#[test]
#[ignore = "system: real time"]
fn openbao_restrictions_are_enforced() {
    run(async |scenario| {
        let cluster = single_node(scenario).await?;
        let root = cluster.root().expose().to_owned();
        let mut api = RoundRobinHttp::connect(&cluster, &root).await?;
        let mount = ("POST", "sys/mounts/kv", r#"{"type":"kv"}"#, 204, "");
        api.check(mount).await?;
        for name in ["a", "b", "c", "d/x"] {
            let path = format!("kv/{name}");
            api.check(("PUT", &path, r#"{"k":"v"}"#, 204, "")).await?;
        }

        // Page size is capped and larger limits are denied. Paging with `after` returns every name.
        let pagination_policy = r#"path "kv/" { capabilities = ["list"]
 pagination_limit = 2 }"#;
        let token = token_with_policy(&mut api, &root, "pages", pagination_policy).await?;
        api.with_token(&token)
            .check_all(&[
                ("LIST", "kv", "", 200, r#"{"data":{"keys":["a","b"]}}"#),
                ("LIST", "kv?after=b", "", 200, r#"{"data":{"keys":["c","d/"]}}"#),
                ("LIST", "kv?limit=1", "", 200, r#"{"data":{"keys":["a"]}}"#),
                ("LIST", "kv?limit=max", "", 200, r#"{"data":{"keys":["a","b"]}}"#),
                ("LIST", "kv?limit=3", "", 403, ""),
            ])
            .await?;

        // Names that the caller cannot read are filtered out.
        let filter_policy = r#"path "kv/" {
  capabilities = ["list", "scan"]
  list_scan_response_keys_filter_path = "{{ .path }}{{ .key }}"
}
path "kv/b" { capabilities = ["read"] }
path "kv/d/" { capabilities = ["list"] }"#;
        let token = token_with_policy(&mut api, &root, "names", filter_policy).await?;
        let expected = r#"{"data":{"keys":["b","d/"]}}"#;
        let (first, second) = (r#"{"data":{"keys":["b"]}}"#, r#"{"data":{"keys":["d/"]}}"#);
        api.with_token(&token)
            .check_all(&[
                ("LIST", "kv", "", 200, expected),
                // Filtered names do not count towards the limit.
                ("LIST", "kv?limit=1", "", 200, first),
                ("LIST", "kv?after=b&limit=1", "", 200, second),
                ("SCAN", "kv", "", 200, first),
            ])
            .await?;

        // A rule that requires MFA grants nothing, and neither does a group template for a token in
        // no group.
        let unsatisfiable_policy = r#"path "kv/a" { capabilities = ["read"]
 mfa_methods = ["totp"] }
path "kv/{{identity.groups.names.ops.id}}" { capabilities = ["read"] }"#;
        let token = token_with_policy(&mut api, &root, "others", unsatisfiable_policy).await?;
        api.with_token(&token)
            .check_all(&[("GET", "kv/a", "", 403, ""), ("GET", "kv/b", "", 403, "")])
            .await?;

        // A rule expires while its token is still valid.
        let now = SystemTime::now().duration_since(UNIX_EPOCH)?;
        let expires_at = (now + RULE_TTL).as_secs();
        let expiring =
            format!("path \"kv/a\" {{ capabilities = [\"read\"] expiration = {expires_at} }}");
        let token = token_with_policy(&mut api, &root, "ends", &expiring).await?;
        api.with_token(&token).check(("GET", "kv/a", "", 200, "")).await?;
        let deadline = Instant::now() + RULE_TTL + EXPIRY_GRACE;
        let mut denials = 0;
        while denials < cluster.nodes.len() {
            ensure!(Instant::now() < deadline, "the rule did not expire");
            match api.send("GET", "kv/a", "").await?.status {
                403 => denials += 1,
                _ => sleep(Duration::from_millis(100)).await,
            }
        }
        Ok(())
    });
}
