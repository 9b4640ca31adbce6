//! Policy enforcement by path and operation. Changes apply to existing tokens immediately on every
//! node.

use tenure_client::proto::CreateTokenRequest;
use tenure_client::{CapabilitiesOf, Client, Code, Secret};
use tenure_tests::server_cluster::ServerCluster;

use crate::support::http_table::RoundRobinHttp;
use crate::{TestResult, create_token, run, single_node, stable_cluster, token_request};

const READER_POLICY: &str = r#"
# Comments are fine.
path "sys/policies/acl/reader" { capabilities = ["read"] }
path "sys/capabilities*" { capabilities = ["update"] }
"#;

/// Creates a token with this policy in addition to `default`.
async fn token_with_policy(cluster: &ServerCluster, policy: &str) -> TestResult<(Secret, String)> {
    let request =
        CreateTokenRequest { policies: vec![policy.to_owned()], ..token_request("holder") };
    create_token(&cluster.client()?, request).await
}

async fn ensure_denied<T>(
    label: &str,
    call: impl Future<Output = Result<T, tenure_client::Error>>,
) -> TestResult {
    match call.await {
        Err(error) if error.code() == Code::PermissionDenied => Ok(()),
        Err(error) => Err(failure!("{label}: {error}")),
        Ok(_) => Err(failure!("{label} is allowed")),
    }
}

/// Once a policy is created, deleted or replaced, every node enforces the change.
///
/// Fails if the cache of compiled policies ignores their revisions.
#[test]
fn policy_change_applies_immediately_on_every_node() {
    run(async |scenario| {
        let cluster = stable_cluster(scenario).await?;
        let (token, _) = token_with_policy(&cluster, "reader").await?;
        for round in 0..6 {
            let writer = cluster.root_at(round % 3)?;
            writer.write_policy("reader", READER_POLICY).await?;
            for node in &cluster.nodes {
                let read = node.client_with_token(&token).read_policy("reader").await;
                let read = read.map_err(|error| format!("{}: {error}", node.name))?;
                ensure!(read == READER_POLICY, "{read}");
            }
            match round % 2 {
                0 => writer.delete_policy("reader").await?,
                _ => {
                    let other =
                        r#"{"path": {"sys/policies/acl/other": {"capabilities": ["read"]}}}"#;
                    writer.write_policy("reader", other).await?;
                }
            }
            for node in &cluster.nodes {
                let label = format!("{}, round {round}", node.name);
                ensure_denied(&label, node.client_with_token(&token).read_policy("reader")).await?;
            }
        }
        Ok(())
    });
}

/// Checks what the `default` policy allows and denies.
#[test]
fn default_policy_allows_only_self_management() {
    run(async |scenario| {
        let cluster = single_node(scenario).await?;
        let (token, accessor) = token_with_policy(&cluster, "default").await?;
        let (other, _) = create_token(&cluster.client()?, token_request("other")).await?;
        let client = cluster.node(0)?.client_with_token(&token);
        client.lookup_self().await?;
        client.renew_self(None).await?;
        ensure_denied("create", client.create_token(token_request("child"))).await?;
        ensure_denied("lookup", client.lookup_token(&other)).await?;
        ensure_denied("lookup by accessor", client.lookup_accessor(&accessor)).await?;
        ensure_denied("revoke", client.revoke_token(&other)).await?;
        ensure_denied("write", client.write_policy("mine", READER_POLICY)).await?;
        ensure_denied("list", client.list_policies()).await?;
        ensure_denied("members", client.cluster_status()).await?;
        ensure_denied("step down", client.step_down()).await?;
        let paths = ["auth/token/lookup-self", "auth/token/create", "sys/seal"];
        let actual = client.capabilities(CapabilitiesOf::Caller, &paths).await;
        let actual: Vec<_> = actual?.into_iter().map(|one| one.capabilities).collect();
        ensure!(actual == [vec!["read"], vec!["deny"], vec!["deny"]], "{actual:?}");
        // The denied calls had no effect.
        cluster.node(0)?.ensure_accepts(&other).await?;
        client.revoke_self().await?;
        Ok(cluster.node(0)?.ensure_rejects(&token).await?)
    });
}

/// Without `sudo` on `auth/token/create`, a child's policies are a subset of its parent's. With it,
/// a child can have any policy except `root`.
#[test]
fn sudo_allows_any_child_policy_except_root() {
    run(async |scenario| {
        let cluster = single_node(scenario).await?;
        let root = cluster.client()?;
        let (token, _) = token_with_policy(&cluster, "maker").await?;
        let client = cluster.node(0)?.client_with_token(&token);
        let child_request = |policy: &str| CreateTokenRequest {
            policies: vec![policy.to_owned()],
            ..token_request("child")
        };
        let policy_text = |capabilities: &str| {
            format!(r#"path "auth/token/create" {{ capabilities = [{capabilities}] }}"#)
        };
        root.write_policy("maker", &policy_text(r#""update""#)).await?;
        create_token(&client, child_request("maker")).await?;
        ensure_denied("another policy", client.create_token(child_request("other"))).await?;
        root.write_policy("maker", &policy_text(r#""update", "sudo""#)).await?;
        create_token(&client, child_request("other")).await?;
        for spelling in ["root", "ROOT", " Root "] {
            ensure_denied(spelling, client.create_token(child_request(spelling))).await?;
        }
        let orphan = CreateTokenRequest { no_parent: true, ..child_request("other") };
        create_token(&client, orphan).await?;
        Ok(())
    });
}

/// Parameter constraints also apply over gRPC.
#[test]
fn parameters_of_a_typed_call_are_checked() {
    run(async |scenario| {
        let cluster = stable_cluster(scenario).await?;
        let rule = r#"path "auth/token/create" {
            capabilities = ["update"]
            allowed_parameters = { "policies" = [], "display_name" = ["ci-*"] }
            required_parameters = ["display_name"]
        }"#;
        cluster.client()?.write_policy("ci", rule).await?;
        let (token, _) = token_with_policy(&cluster, "ci").await?;
        let client = cluster.node(2)?.client_with_token(&token);
        let child_request = |name: &str, ttl| CreateTokenRequest {
            policies: vec!["ci".to_owned()],
            display_name: name.to_owned(),
            ttl,
            ..CreateTokenRequest::default()
        };
        create_token(&client, child_request("ci-job", None)).await?;
        ensure_denied("no name", client.create_token(child_request("", None))).await?;
        ensure_denied("another name", client.create_token(child_request("job", None))).await?;
        let ttl = prost_types::Duration { seconds: 60, nanos: 0 };
        ensure_denied("a ttl", client.create_token(child_request("ci-job", Some(ttl)))).await
    });
}

/// Parameter constraints are checked against the field names and values as the HTTP client sent
/// them, even when a standby translates the request to gRPC and forwards it.
#[test]
fn parameter_rules_see_the_original_request_on_every_node() {
    run(async |scenario| {
        let cluster = stable_cluster(scenario).await?;
        let root = cluster.client()?;
        let (token, _) = token_with_policy(&cluster, "rule").await?;
        let mut api = RoundRobinHttp::connect(&cluster, token.expose()).await?;
        let create = "auth/token/create";
        for (rule, path, body, passes) in [
            (r#"allowed_parameters = { "ttl" = ["8h"] }"#, create, r#"{"ttl":"8h"}"#, true),
            (r#"denied_parameters = { "ttl" = ["8h"] }"#, create, r#"{"ttl":"8h"}"#, false),
            (r#"denied_parameters = { "ttl" = ["8h"] }"#, create, r#"{"lease":"480m"}"#, false),
            (r#"allowed_parameters = { "period" = ["1d"] }"#, create, r#"{"period":"1d"}"#, true),
            (
                r#"denied_parameters = { "policies" = ["ops"] }"#,
                create,
                r#"{"policies":"ops"}"#,
                false,
            ),
            (r#"denied_parameters = { "lease" = [] }"#, create, r#"{"lease":"8h"}"#, false),
            (r#"allowed_parameters = { "num_uses" = ["3"] }"#, create, r#"{"num_uses":"3"}"#, true),
            (
                r#"allowed_parameters = { "increment" = ["30m"] }"#,
                "auth/token/renew-self",
                r#"{"increment":"30m"}"#,
                true,
            ),
            (
                r#"denied_parameters = { "period" = [] }"#,
                "auth/token/roles/q",
                r#"{"period":"1h"}"#,
                false,
            ),
            (
                r#"allowed_parameters = { "token_period" = ["1h"] }"#,
                "auth/token/roles/q",
                r#"{"token_period":"1h"}"#,
                true,
            ),
            (
                r#"denied_parameters = { "secret_shares" = [] }"#,
                "sys/rotate/root/init",
                r#"{"secret_shares":3,"secret_threshold":2}"#,
                false,
            ),
        ] {
            let policy_text = format!(
                r#"path "{path}" {{ capabilities = ["create", "update", "sudo"] {rule} }}"#
            );
            root.write_policy("rule", &policy_text).await?;
            for _ in &cluster.nodes {
                let response = api.send("POST", path, body).await?;
                ensure!((response.status != 403) == passes, "{rule} {path} {body}: {response:?}");
            }
        }
        Ok(())
    });
}

/// An invalid policy is rejected with a reason and changes nothing.
#[test]
fn invalid_policies_are_rejected() {
    run(async |scenario| {
        let cluster = single_node(scenario).await?;
        let root = cluster.root_at(0)?;
        root.write_policy("good", READER_POLICY).await?;
        let deep = format!("{}{}", "[".repeat(100_000), "]".repeat(100_000));
        let large = "#".repeat((1 << 20) + 1);
        let bad = [
            ("", "POLICY_MALFORMED"),
            ("path", "POLICY_MALFORMED"),
            (r#"path "a" { capabilities = ["fly"] }"#, "POLICY_MALFORMED"),
            (r#"path "a" { colour = "red" }"#, "POLICY_MALFORMED"),
            (r#"path "a+*" { capabilities = ["read"] }"#, "POLICY_MALFORMED"),
            (deep.as_str(), "POLICY_MALFORMED"),
            (large.as_str(), "POLICY_MALFORMED"),
        ];
        for (policy, expected) in bad {
            ensure_write_rejected(&root, "good", policy, expected).await?;
        }
        let read = root.read_policy("good").await?;
        ensure!(read == READER_POLICY, "a rejected policy was stored");
        for name in ["", "  ", "a\0b", "ｒｏｏｔ", &"x".repeat(1_000)] {
            ensure_write_rejected(&root, name, READER_POLICY, "INVALID_ARGUMENT").await?;
        }
        for name in ["root", " ROOT "] {
            ensure_write_rejected(&root, name, READER_POLICY, "POLICY_BUILT_IN").await?;
        }
        let deleted = root.delete_policy("default").await;
        ensure!(
            deleted.is_err_and(|error| error.reason() == Some("POLICY_BUILT_IN")),
            "default was deleted"
        );
        let none = root.read_policy("none").await;
        ensure!(
            none.is_err_and(|error| error.code() == Code::NotFound),
            "a policy that doesn't exist was read"
        );
        let names = root.list_policies().await?;
        ensure!(names == ["default", "good", "root", "service"], "{names:?}");
        Ok(())
    });
}

async fn ensure_write_rejected(
    root: &Client,
    name: &str,
    policy: &str,
    expected: &str,
) -> TestResult {
    match root.write_policy(name, policy).await {
        Err(error) if error.reason() == Some(expected) => Ok(()),
        Err(error) => Err(failure!("{name:?}: {error} ({:?})", error.reason())),
        Ok(_) => Err(failure!("{name:?} was written")),
    }
}
