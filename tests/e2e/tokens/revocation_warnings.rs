//! A revocation that matches nothing warns, or fails if it was meant for something that is valid.

use serde_json::{Value, json};
use tenure_client::{Error, INVALID_TOKEN, Secret};
use tenure_proto::{DESCENDANTS_OMITTED, PREFIX_NOT_MATCHED, TOKEN_NOT_MATCHED};
use tenure_tests::server_cluster::ServerCluster;

use crate::http_client::Http;
use crate::{
    TestResult, create_token, other_nodes_of, run, single_node, stable_cluster, token_request,
};

/// Sends a revocation as root, which must return 204, and returns the warnings in its headers.
async fn revoke(
    cluster: &ServerCluster,
    node: usize,
    path: &str,
    headers: &str,
    body: Value,
) -> TestResult<Vec<String>> {
    let mut http = Http::connect(cluster, node, "").await?;
    let headers = format!("x-vault-token: {}\r\n{headers}", cluster.root().expose());
    let response = http.send("POST", &format!("/v1/{path}"), &headers, &body.to_string()).await?;
    let head = response.must_be(204)?.head;

    let warnings = head.lines().filter_map(|line| line.strip_prefix("x-tenure-warning: "));
    Ok(warnings.map(str::to_owned).collect())
}

#[test]
fn an_unknown_token_is_reported_through_a_standby_except_in_a_retry() {
    run(async |scenario| {
        let mut cluster = stable_cluster(scenario).await?;
        let [standby, _] = other_nodes_of(cluster.wait_active().await?);
        let mut http = Http::connect(&cluster, standby, cluster.root().expose()).await?;

        let (token, accessor) = create_token(&cluster.client()?, token_request("job")).await?;
        let by_id = json!({"token": token.expose()});
        let unmatched = vec![TOKEN_NOT_MATCHED.to_lowercase()];

        for (headers, expected) in [
            ("", Vec::new()),
            ("", unmatched.clone()),
            ("x-tenure-retry: false\r\n", unmatched),
            ("x-tenure-retry: true\r\n", Vec::new()),
            ("grpc-previous-rpc-attempts: 1\r\n", Vec::new()),
        ] {
            let warnings =
                revoke(&cluster, standby, "auth/token/revoke", headers, by_id.clone()).await?;
            ensure!(warnings == expected, "{headers}: {warnings:?}");
        }

        // This warning is in the body, as in Vault.
        let by_accessor = json!({"accessor": accessor});
        http.write("auth/token/revoke-accessor", by_accessor.clone()).await?.must_be(200)?;
        revoke(
            &cluster,
            standby,
            "auth/token/revoke-accessor",
            "x-tenure-retry: true\r\n",
            by_accessor,
        )
        .await?;

        let warnings = cluster.client()?.revoke_token(&token).await?;
        ensure!(warnings == [TOKEN_NOT_MATCHED], "{warnings:?}");
        Ok(())
    });
}

#[test]
fn a_prefix_without_leases_is_reported_unless_it_may_cover_batch_tokens() {
    run(async |scenario| {
        let cluster = single_node(scenario).await?;
        let mut http = Http::connect(&cluster, 0, cluster.root().expose()).await?;
        http.write("sys/auth/team/userpass", json!({"type": "userpass"})).await?;
        http.write("sys/leases/grant/jobs/a", json!({})).await?;

        for (prefix, is_reported) in [
            ("jobs", false),
            ("job", true),
            ("userpass", true),
            ("auth/userpass", true),
            ("auth/team", false),
            ("auth/team/userpass/login/ann", false),
            ("auth/token/create/none", false),
        ] {
            let path = format!("sys/leases/revoke-prefix/{prefix}");
            let warnings = revoke(&cluster, 0, &path, "", json!({})).await?;
            let expected = Vec::from_iter(is_reported.then_some(PREFIX_NOT_MATCHED));
            ensure!(warnings == expected, "{prefix}: {warnings:?}");
        }

        // Without sudo, the caller must not learn whether other tokens have leases.
        let (token, _) = create_token(&cluster.client()?, token_request("job")).await?;
        let own = cluster.client()?.with_token(token)?.revoke_own_leases("job").await?;
        ensure!(own.own_leases_only && own.warnings.is_empty(), "{own:?}");
        Ok(())
    });
}

#[test]
fn an_auth_methods_name_is_rejected_unless_a_secrets_engine_has_it_too() {
    run(async |scenario| {
        let cluster = single_node(scenario).await?;
        let mut http = Http::connect(&cluster, 0, cluster.root().expose()).await?;
        http.write("sys/auth/team/people", json!({"type": "userpass"})).await?;
        http.write("sys/auth/aws", json!({"type": "aws"})).await?;
        http.write("sys/mounts/aws", json!({"type": "aws"})).await?;

        for (prefix, status) in [
            ("team/people", 400),
            ("team/people/login/ann", 400),
            ("team", 400),
            ("aws/login", 400),
            ("token/create", 400),
            ("team/people/jobs", 204),
            ("aws", 204),
        ] {
            let path = format!("sys/leases/revoke-prefix/{prefix}");
            let response = http.request("POST", &path, "").await?.must_be(status)?;
            ensure!(status == 204 || response.body.contains("revoke `auth/"), "{}", response.body);
        }
        Ok(())
    });
}

#[test]
fn a_quoted_lease_id_or_a_token_is_not_taken_for_a_revoked_lease() {
    run(async |scenario| {
        let cluster = single_node(scenario).await?;
        let mut http = Http::connect(&cluster, 0, cluster.root().expose()).await?;
        let id = http.write("sys/leases/grant/jobs", json!({})).await?.text("/lease_id")?;
        let (token, _) = create_token(&cluster.client()?, token_request("job")).await?;

        for (text, status) in [(&*format!("\"{id}\""), 400), (token.expose(), 400), ("none", 204)] {
            let body = json!({"lease_id": text}).to_string();
            http.request("POST", "sys/leases/revoke", &body).await?.must_be(status)?;
        }
        Ok(())
    });
}

#[test]
fn a_rejected_self_revocation_says_whether_the_token_may_be_valid() {
    run(async |scenario| {
        let mut cluster = stable_cluster(scenario).await?;
        let [standby, _] = other_nodes_of(cluster.wait_active().await?);
        let mut http = Http::connect(&cluster, standby, cluster.root().expose()).await?;
        for name in ["own", "other"] {
            http.write(&format!("sys/namespaces/{name}"), json!({})).await?;
        }
        let created = http.write("own/auth/token/create", json!({"policies": ["default"]})).await?;
        let token = Secret::new(created.text("/auth/client_token")?);
        let client = cluster.node(standby)?.client_with_token(&token);

        let anonymous = cluster.node(standby)?.client();
        for (client, namespace) in [(&client, "other"), (&client, "none"), (&anonymous, "")] {
            let client = client.with_namespace(namespace)?;
            let error = client.revoke_self().await.err();
            let is_marked =
                |error: &Error| error.reason() == Some(INVALID_TOKEN) && !error.is_unknown_token();
            ensure!(error.as_ref().is_some_and(is_marked), "{namespace}: {error:?}");
        }

        client.revoke_self().await?;
        let error = client.revoke_self().await.err();
        ensure!(error.as_ref().is_some_and(Error::is_unknown_token), "{error:?}");
        Ok(())
    });
}

#[test]
fn an_unknown_lease_is_reported_except_in_a_retry() {
    run(async |scenario| {
        let cluster = single_node(scenario).await?;
        let mut http = Http::connect(&cluster, 0, cluster.root().expose()).await?;
        let id = http.write("sys/leases/grant/jobs", json!({})).await?.text("/lease_id")?;

        for (headers, expected) in [("", 0), ("", 1), ("x-tenure-retry: true\r\n", 0)] {
            let body = json!({"lease_id": id});
            let warnings = revoke(&cluster, 0, "sys/leases/revoke", headers, body).await?;
            ensure!(warnings.len() == expected, "{headers}: {warnings:?}");
        }
        Ok(())
    });
}

#[test]
fn omitted_namespaces_do_not_change_the_status() {
    run(async |scenario| {
        let cluster = single_node(scenario).await?;
        let mut http = Http::connect(&cluster, 0, cluster.root().expose()).await?;
        http.write("sys/namespaces/shop", json!({})).await?;

        for verb in ["revoke-prefix", "revoke-force"] {
            http.write("sys/leases/grant/jobs", json!({})).await?;

            let warnings =
                revoke(&cluster, 0, &format!("sys/leases/{verb}/jobs"), "", json!({})).await?;
            ensure!(warnings == [DESCENDANTS_OMITTED], "{verb}: {warnings:?}");
        }

        let warnings = revoke(&cluster, 0, "sys/leases/revoke-prefix/none", "", json!({})).await?;
        ensure!(warnings == [PREFIX_NOT_MATCHED, DESCENDANTS_OMITTED], "{warnings:?}");
        Ok(())
    });
}
