//! How a denial is explained: in the response, in the log, and by `explain`.

use tenure_client::proto::CreateTokenRequest;
use tenure_client::{CapabilitiesOf, Client};
use tenure_tests::server_cluster::{Outcome, SOON, ServerCluster, until};

use crate::http_client::Http;
use crate::{ensure, make, run, text, three, wish};

const BLIND: &str = r#"path "sys/mounts/*" { capabilities = ["read"] }"#;
const SEEING: &str = r#"path "sys/mounts/*" { capabilities = ["read"] }
path "sys/policies/acl/seeing" { capabilities = ["read"] }"#;

async fn holder(cluster: &ServerCluster, policy: &str, text_of: &str) -> Outcome<(Client, String)> {
    let root = cluster.client()?;
    root.write_policy(policy, text_of).await.map_err(text)?;
    let request = CreateTokenRequest {
        policies: vec![policy.to_owned()],
        no_default_policy: true,
        ..wish(policy)
    };
    let (token, accessor) = make(&root, request).await?;
    Ok((cluster.node(1)?.client_of(&token), accessor))
}

/// The error names the path and the missing capability, and also the deciding rule if the caller
/// may read the policy. The deciding node logs all of these.
#[test]
fn a_denial_says_what_is_missing_and_the_log_why() {
    run("denials::denial_names_the_missing_capability_and_logs_the_rule", async |scenario| {
        let mut cluster = three(scenario).await?;
        let (blind, accessor) = holder(&cluster, "blind", BLIND).await?;
        let (seeing, _) = holder(&cluster, "seeing", SEEING).await?;
        let told = "permission denied: delete on sys/mounts/secret";
        let refused = blind.unmount("secret").await.err().ok_or("unmounted")?;
        ensure(refused.message() == told, || refused.to_string())?;
        let refused = seeing.unmount("secret").await.err().ok_or("unmounted")?;
        let rule = r#" (path "sys/mounts/*" of the policy seeing decides, and grants read)"#;
        ensure(refused.message() == format!("{told}{rule}"), || {
            refused.to_string()
        })?;
        let files = cluster.nodes.iter_mut().map(|node| {
            let process = node.process()?;
            Ok::<_, String>(process.stderr().to_owned())
        });
        let files: Vec<_> = files.collect::<Result<_, _>>()?;
        until("the denial is logged", SOON, async || {
            let logs = files.iter().map(std::fs::read_to_string);
            let logs: String = logs.collect::<Result<_, _>>().map_err(text)?;
            let mut lines = logs
                .lines()
                .filter(|line| line.contains("a call was denied"));
            let is_it = |line: &str| {
                ["sys/mounts/secret", "delete", &accessor, "policy blind"]
                    .iter()
                    .all(|part| line.contains(part))
            };
            ensure(lines.any(is_it), || "no log line has all the details".into())
        })
        .await
    });
}

/// Over HTTP, the first error is the phrase that Vault's clients match.
#[test]
fn a_denial_over_http_begins_with_the_known_words() {
    run("denials::http_denial_starts_with_vaults_phrase", async |scenario| {
        let cluster = three(scenario).await?;
        let root = cluster.client()?;
        let (token, _) = make(&root, wish("somebody")).await?;
        let mut http = Http::to(&cluster, 2, token.expose()).await?;
        let refused = http.ask("GET", "sys/mounts", "").await?.must_be(403)?;
        let errors = refused.json()["errors"].clone();
        ensure(
            errors[0] == "permission denied"
                && errors[1] == "permission denied: read on sys/mounts",
            || errors.to_string(),
        )?;
        let refused = http
            .with("hvs.unknown")
            .ask("GET", "sys/mounts", "")
            .await?;
        let errors = refused.must_be(403)?.json()["errors"].clone();
        ensure(errors == serde_json::json!(["permission denied"]), || {
            errors.to_string()
        })
    });
}

#[test]
fn capabilities_are_explained_through_every_node() {
    run("denials::explain", async |scenario| {
        let cluster = three(scenario).await?;
        let (blind, accessor) = holder(&cluster, "blind", BLIND).await?;
        let paths = ["sys/mounts/secret", "elsewhere"];
        for index in 0..3 {
            let root = cluster.root_at(index)?;
            let of = CapabilitiesOf::Accessor(&accessor);
            let shown = root.explain_capabilities(of, &paths).await.map_err(text)?;
            let rules: Vec<_> = shown.iter().filter_map(|one| one.rule.clone()).collect();
            ensure(
                rules.len() == 2
                    && rules[0].path == "sys/mounts/*"
                    && rules[1].path.is_empty()
                    && rules.iter().all(|rule| rule.policies == ["blind"]),
                || format!("{shown:?}"),
            )?;
        }
        let own = blind.explain_capabilities(CapabilitiesOf::Caller, &paths);
        let refused = own.await.err().ok_or("an unauthorized caller received an explanation")?;
        ensure(refused.reason() == Some("PERMISSION_DENIED"), || {
            refused.to_string()
        })?;
        let mut http = Http::to(&cluster, 0, cluster.root().expose()).await?;
        let body =
            format!(r#"{{"accessor":"{accessor}","paths":["sys/mounts/a"],"explain":true}}"#);
        let shown = http.ask("POST", "sys/capabilities-accessor", &body).await?;
        let rule = shown
            .must_be(200)?
            .text("/data/rules/sys~1mounts~1a/path")?;
        ensure(rule == "sys/mounts/*", || rule)
    });
}
