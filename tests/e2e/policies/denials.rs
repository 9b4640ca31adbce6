//! Tests how a policy denial is explained: in the error response, in the server log, and by the
//! `explain` option of the capabilities endpoints.

use tenure_client::proto::CreateTokenRequest;
use tenure_client::{CapabilitiesOf, Client};
use tenure_tests::server_cluster::{ServerCluster, WAIT_TIMEOUT, wait_until};

use crate::http_client::Http;
use crate::streams::grant_lease;
use crate::{TestResult, create_token, run, single_node, stable_cluster, token_request};

const MOUNTS_ONLY_POLICY: &str = r#"path "sys/mounts/*" { capabilities = ["read"] }"#;
const SELF_READING_POLICY: &str = r#"path "sys/mounts/*" { capabilities = ["read"] }
path "sys/policies/acl/seeing" { capabilities = ["read"] }"#;

async fn client_with_policy(
    cluster: &ServerCluster,
    policy: &str,
    rules: &str,
) -> TestResult<(Client, String)> {
    let root = cluster.client()?;
    root.write_policy(policy, rules).await?;
    let request = CreateTokenRequest {
        policies: vec![policy.to_owned()],
        no_default_policy: true,
        ..token_request(policy)
    };
    let (token, accessor) = create_token(&root, request).await?;
    let node = cluster.nodes.len() / 2;
    Ok((cluster.node(node)?.client_with_token(&token), accessor))
}

/// The error names the path and the missing capability. If the caller may read the policy, it also
/// names the rule that caused the denial. The node that denied the request logs all three.
#[test]
fn denial_names_the_missing_capability_and_logs_the_rule() {
    run(async |scenario| {
        let mut cluster = stable_cluster(scenario).await?;
        let (mounts_only_client, accessor) =
            client_with_policy(&cluster, "blind", MOUNTS_ONLY_POLICY).await?;
        let (policy_reader, _) =
            client_with_policy(&cluster, "seeing", SELF_READING_POLICY).await?;
        let expected = "permission denied: delete on sys/mounts/secret";
        let error = mounts_only_client.unmount("secret").await.err().ok_or("unmounted")?;
        ensure!(error.message() == expected, "{error}");
        let error = policy_reader.unmount("secret").await.err().ok_or("unmounted")?;
        let rule = r#" (the deciding rule, path "sys/mounts/*" in policy seeing, grants read)"#;
        ensure!(error.message() == format!("{expected}{rule}"), "{error}");
        let files = cluster.nodes.iter_mut().map(|node| {
            let process = node.process()?;
            TestResult::Ok(process.stderr().to_owned())
        });
        let files: Vec<_> = files.collect::<Result<_, _>>()?;
        Ok(wait_until("the denial is logged", WAIT_TIMEOUT, async || {
            let logs = files.iter().map(std::fs::read_to_string);
            let logs: String = logs.collect::<Result<_, _>>()?;
            let mut lines = logs.lines().filter(|line| line.contains("request denied by policy"));
            let has_all_details = |line: &str| {
                ["sys/mounts/secret", "delete", &accessor, "policy blind"]
                    .iter()
                    .all(|part| line.contains(part))
            };
            ensure!(lines.any(has_all_details), "no log line has all the details");
            Ok(())
        })
        .await?)
    });
}

/// Over HTTP, the first error is the phrase that Vault's clients match.
#[test]
fn http_denial_starts_with_vaults_phrase() {
    run(async |scenario| {
        let cluster = single_node(scenario).await?;
        let root = cluster.client()?;
        let (token, _) = create_token(&root, token_request("somebody")).await?;
        let mut http = Http::connect(&cluster, 0, token.expose()).await?;
        let rejected = http.request("GET", "sys/mounts", "").await?.must_be(403)?;
        let errors = rejected.json()["errors"].clone();
        ensure!(
            errors[0] == "permission denied"
                && errors[1] == "permission denied: read on sys/mounts",
            "{errors}"
        );
        let rejected = http.with_token("hvs.unknown").request("GET", "sys/mounts", "").await?;
        let errors = rejected.must_be(403)?.json()["errors"].clone();
        ensure!(errors == serde_json::json!(["permission denied", "invalid token"]), "{errors}");
        Ok(())
    });
}

#[test]
fn capabilities_are_explained_through_every_node() {
    run(async |scenario| {
        let cluster = stable_cluster(scenario).await?;
        let (mounts_only_client, accessor) =
            client_with_policy(&cluster, "blind", MOUNTS_ONLY_POLICY).await?;
        let paths = ["sys/mounts/secret", "elsewhere"];
        for index in 0..3 {
            let root = cluster.root_at(index)?;
            let subject = CapabilitiesOf::Accessor(&accessor);
            let actual = root.explain_capabilities(subject, &paths).await?;
            let rules: Vec<_> = actual.iter().filter_map(|one| one.rule.clone()).collect();
            ensure!(
                rules.len() == 2
                    && rules[0].path == "sys/mounts/*"
                    && rules[1].path.is_empty()
                    && rules.iter().all(|rule| rule.policies == ["blind"]),
                "{actual:?}"
            );
        }
        let self_explanation =
            mounts_only_client.explain_capabilities(CapabilitiesOf::Caller, &paths);
        let error =
            self_explanation.await.err().ok_or("an unauthorized caller received an explanation")?;
        ensure!(error.reason() == Some("PERMISSION_DENIED"), "{error}");
        let mut http = Http::connect(&cluster, 0, cluster.root().expose()).await?;
        let body =
            format!(r#"{{"accessor":"{accessor}","paths":["sys/mounts/a"],"explain":true}}"#);
        let actual = http.request("POST", "sys/capabilities-accessor", &body).await?;
        let rule = actual.must_be(200)?.text("/data/rules/sys~1mounts~1a/path")?;
        ensure!(rule == "sys/mounts/*", "{rule}");
        Ok(())
    });
}

/// The error must not reveal whether the lease exists, or a rule that the caller cannot read.
#[test]
fn a_lease_error_names_the_rule_that_lacks_sudo() {
    run(async |scenario| {
        let cluster = single_node(scenario).await?;
        let root = cluster.client()?;
        let live = grant_lease(&root, "jobs", 600).await?;
        let revoked = grant_lease(&root, "jobs", 600).await?;
        root.revoke_lease(&revoked).await?;

        let rules = r#"path "sys/leases/lookup" { capabilities = ["update"] }
            path "sys/policies/acl/seeing" { capabilities = ["read"] }"#;
        let hidden = "no such lease for this token; leases of other tokens require sudo";
        let rule = r#"the deciding rule, path "sys/leases/lookup" in policy seeing, grants update"#;

        for (policy, expected) in
            [("blind", hidden.to_owned()), ("seeing", format!("{hidden} ({rule})"))]
        {
            let (client, _) = client_with_policy(&cluster, policy, rules).await?;

            for id in [&live, &revoked] {
                let error = client.lookup_lease(id).await.err().ok_or("the lease was found")?;
                ensure!(error.message() == expected, "{error}");
            }
        }

        Ok(())
    });
}
