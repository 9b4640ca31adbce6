//! Batch tokens, token roles, CIDR binding and revocation by source path, on every node and across
//! restarts.

use tenure_client::proto::{
    CreateTokenRequest, GrantLeaseRequest, ListAccessorsRequest, Texts, TokenType,
    TuneTokensRequest, WriteRequest, WriteTokenRoleRequest,
};
use tenure_client::{Client, Code, Error, Secret};
use tenure_tests::server_cluster::{ServerCluster, ServerOptions};

use crate::http_client::Http;
use crate::{
    ALL_NODES, TestResult, create_token, run, seconds, stable_cluster, start, three_nodes,
    token_request,
};

fn batch_request(name: &str) -> CreateTokenRequest {
    CreateTokenRequest { r#type: TokenType::Batch.into(), ..token_request(name) }
}

/// Checks that a call failed with this code and reason.
fn ensure_error<T>(label: &str, code: Code, reason: &str, result: Result<T, Error>) -> TestResult {
    match result {
        Ok(_) => Err(failure!("{label}: unexpectedly succeeded")),
        Err(error) if error.code() == code && error.reason() == Some(reason) => Ok(()),
        Err(error) => Err(failure!("{label}: {error:?}")),
    }
}

async fn check_on_all_nodes(cluster: &ServerCluster, token: &Secret, valid: bool) -> TestResult {
    for node in &cluster.nodes {
        if valid { node.ensure_accepts(token).await? } else { node.ensure_rejects(token).await? }
    }
    Ok(())
}

/// A batch token created through any node works on all of them. It is invalid everywhere as soon as
/// its parent's revocation is acknowledged.
#[test]
#[ignore = "system: elections"]
fn batch_token_lifecycle_on_every_node() {
    run(async |scenario| {
        let mut cluster = three_nodes(scenario).await?;
        for index in ALL_NODES {
            let root = cluster.root_at(index)?;
            let (parent, _) = create_token(&root, token_request("parent")).await?;
            let parent_client = cluster.node(index)?.client_with_token(&parent);
            let (child, accessor) = create_token(&parent_client, batch_request("child")).await?;
            ensure!(accessor.is_empty(), "the batch token has an accessor");
            let orphan = CreateTokenRequest { orphan: true, ..batch_request("orphan") };
            let (orphan, _) = create_token(&root, orphan).await?;
            check_on_all_nodes(&cluster, &child, true).await?;
            check_on_all_nodes(&cluster, &orphan, true).await?;
            // The batch token can write through another node.
            let batch_client = cluster.node((index + 1) % 3)?.client_with_token(&child);
            let grant = || GrantLeaseRequest {
                path: format!("batch/{index}"),
                ttl: seconds(36_000),
                request_id: "once".to_owned(),
                ..GrantLeaseRequest::default()
            };
            let lease = batch_client.grant_lease(grant()).await?;
            let again = batch_client.grant_lease(grant()).await?;
            ensure!(again.lease_id == lease.lease_id, "granted twice");
            let ttl = lease.lease_duration.map_or(0, |ttl| ttl.seconds);
            ensure!(ttl <= 3600, "a lease of {ttl} s");
            let precondition = Code::FailedPrecondition;
            for (label, response) in [
                ("renewal", batch_client.renew_self(None).await.map(drop)),
                ("revocation", batch_client.revoke_self().await.map(drop)),
                ("revoke-orphan", root.revoke_orphan(&child).await.map(drop)),
            ] {
                ensure_error(label, precondition, "BATCH_TOKEN", response)?;
            }
            let response = batch_client.create_token(token_request("grandchild")).await;
            ensure_error("a child", precondition, "BATCH_PARENT", response)?;
            let write = WriteRequest {
                path: "cubbyhole/a".to_owned(),
                data: b"{\"a\":1}".to_vec(),
                ..WriteRequest::default()
            };
            let written = batch_client.write(write).await;
            ensure_error("cubbyhole", precondition, "BATCH_TOKEN", written)?;
            root.revoke_token(&parent).await?;
            check_on_all_nodes(&cluster, &child, false).await?;
            check_on_all_nodes(&cluster, &orphan, true).await?;
            for node in ALL_NODES {
                let lookup = cluster.root_at(node)?.lookup_lease(&lease.lease_id).await;
                ensure_error("the batch token's lease", Code::NotFound, "LEASE_NOT_FOUND", lookup)?;
            }
        }
        // A batch token is not stored, but survives a restart of every node.
        let (batch_token, _) = create_token(&cluster.client()?, batch_request("kept")).await?;
        for index in ALL_NODES {
            cluster.restart(index).await?;
            cluster.unseal(index).await?;
        }
        cluster.wait_converged().await?;
        check_on_all_nodes(&cluster, &batch_token, true).await
    });
}

/// Every invalid batch token gets the same error as an unknown token.
#[test]
fn forged_batch_token_is_rejected() {
    run(async |scenario| {
        let cluster = start(scenario, ServerOptions::new(1)?).await?;
        let root = cluster.root();
        let (token, _) = create_token(&cluster.client()?, batch_request("good")).await?;
        let good = token.expose().to_owned();
        let mut http = Http::connect(&cluster, 0, root.expose()).await?;
        let flipped = |at: usize| {
            let mut bytes = good.clone().into_bytes();
            bytes[at] = if bytes[at] == b'A' { b'B' } else { b'A' };
            String::from_utf8(bytes).unwrap_or_default()
        };
        let mut bad = vec![
            "hvb.".to_owned(),
            "hvb.AAAA".to_owned(),
            format!("{good}A"),
            format!("{good}=="),
            good[..good.len() - 1].to_owned(),
            format!("hvs.{}", &good[4..]),
            format!("hvb.{}", "A".repeat(4_000)),
        ];
        bad.extend([4, 5, 20, 40, good.len() / 2, good.len() - 1].map(flipped));
        let mut error_bodies = Vec::new();
        for token in bad {
            let response =
                http.with_token(&token).request("GET", "auth/token/lookup-self", "").await?;
            error_bodies.push(response.must_be(403)?.body);
        }
        http.with_token("hvs.unknown");
        let unknown = http.request("GET", "auth/token/lookup-self", "").await?;
        error_bodies.push(unknown.must_be(403)?.body);
        error_bodies.dedup();
        ensure!(error_bodies.len() == 1, "{error_bodies:?}");
        http.with_token(&good);
        let self_lookup = http.request("GET", "auth/token/lookup-self", "").await?;
        let data = self_lookup.must_be(200)?.json();
        ensure!(data["data"]["type"] == "batch" && data["data"]["accessor"] == "", "{data}");
        Ok(())
    });
}

/// CIDR binding is checked against the client's address at the receiving node, even when a standby
/// forwards the call.
#[test]
fn cidr_bound_token_works_only_from_its_network() {
    run(async |scenario| {
        let cluster = stable_cluster(scenario).await?;
        let (inside, outside) = ([127, 0, 0, 77], [127, 0, 0, 1]);
        for kind in [TokenType::Service, TokenType::Batch] {
            let bound = CreateTokenRequest {
                bound_cidrs: vec!["127.0.0.64/26".to_owned()],
                r#type: kind.into(),
                ..token_request("bound")
            };
            let (token, _) = create_token(&cluster.client()?, bound).await?;
            for index in ALL_NODES {
                for (from, read, write) in [(inside, 200, 200), (outside, 403, 403)] {
                    let mut http =
                        Http::connect_from(&cluster, from, index, token.expose()).await?;
                    let lookup = http.request("GET", "auth/token/lookup-self", "").await?;
                    let lookup = lookup.must_be(read)?;
                    let granted = http.request("PUT", "sys/leases/grant/net", "").await?;
                    granted.must_be(write)?;
                    if from == inside {
                        let bound = &lookup.json()["data"]["bound_cidrs"][0];
                        ensure!(bound == "127.0.0.64/26", "{}", lookup.body);
                    }
                }
            }
        }
        Ok(())
    });
}

/// Revokes by prefix all tokens that were created through one path. Once the revocation is
/// acknowledged, no node accepts those tokens, but tokens created there later are valid. Both
/// remain true after a restart.
#[test]
#[ignore = "system: elections"]
fn a_source_path_is_revoked_in_one_commit() {
    run(async |scenario| {
        let mut cluster = three_nodes(scenario).await?;
        let client = cluster.client()?;
        let role =
            WriteTokenRoleRequest { name: "ci".to_owned(), ..WriteTokenRoleRequest::default() };
        client.write_token_role(role).await?;
        let role_request = |name: &str, kind: TokenType| CreateTokenRequest {
            role: "ci".to_owned(),
            r#type: kind.into(),
            ..token_request(name)
        };
        let (stored, _) = create_token(&client, role_request("stored", TokenType::Service)).await?;
        let (batch_token, _) =
            create_token(&client, role_request("sealed", TokenType::Batch)).await?;
        let (other, _) = create_token(&client, token_request("other")).await?;
        let unprivileged = cluster.node(0)?.client_with_token(&other);
        let result = unprivileged.revoke_prefix("auth/token/create/ci").await;
        ensure_error("without sudo", Code::PermissionDenied, "SUDO_REQUIRED", result)?;
        let standby = cluster.standby().await?;
        let standby_client = cluster.root_at(standby)?;
        standby_client.revoke_prefix("auth/token/create/ci").await?;
        let (later, _) = create_token(&client, role_request("later", TokenType::Batch)).await?;
        for round in 0..2 {
            check_on_all_nodes(&cluster, &stored, false).await?;
            check_on_all_nodes(&cluster, &batch_token, false).await?;
            check_on_all_nodes(&cluster, &later, true).await?;
            check_on_all_nodes(&cluster, &other, true).await?;
            if round == 0 {
                for index in ALL_NODES {
                    cluster.restart(index).await?;
                    cluster.unseal(index).await?;
                }
                cluster.wait_converged().await?;
            }
        }
        Ok(())
    });
}

/// Roles, lists, tuning and token leases are written through one node and read through another.
#[test]
fn roles_lists_and_tuning_are_the_same_on_every_node() {
    run(async |scenario| {
        let cluster = stable_cluster(scenario).await?;
        let root_at = |index: usize| -> TestResult<Client> { Ok(cluster.root_at(index % 3)?) };
        let names = |names: &[&str]| {
            let values = names.iter().map(|name| (*name).to_owned()).collect();
            Some(Texts { values })
        };
        for index in ALL_NODES {
            let name = format!("role-{index}");
            let role = WriteTokenRoleRequest {
                name: name.clone(),
                allowed_policies: names(&["service"]),
                period: seconds(600),
                orphan: Some(true),
                ..WriteTokenRoleRequest::default()
            };
            root_at(index)?.write_token_role(role).await?;
            let actual = root_at(index + 1)?.read_token_role(&name).await?;
            ensure!(actual.allowed_policies == ["service"] && actual.orphan, "{actual:?}");
            let request = CreateTokenRequest { role: name.clone(), ..token_request("of-role") };
            let auth = root_at(index + 2)?.create_token(request).await?;
            let token = Secret::new(auth.client_token);
            let client = cluster.node(index)?.client_with_token(&token);
            let self_lookup = client.lookup_self().await?;
            ensure!(
                self_lookup.role == name && self_lookup.ttl.is_some_and(|ttl| ttl.seconds <= 600),
                "{self_lookup:?}"
            );
            let filter =
                ListAccessorsRequest { role: name.clone(), ..ListAccessorsRequest::default() };
            let found = root_at(index)?.list_tokens(filter).await?.tokens;
            ensure!(found.len() == 1 && found[0].accessor == auth.accessor, "{found:?}");
            let prefix = format!("auth/token/create/{name}");
            let leases = root_at(index + 1)?.list_leases(&prefix, 0, "").await;
            let leases = leases?.leases;
            ensure!(leases.len() == 1, "{leases:?}");
            root_at(index)?.delete_token_role(&name).await?;
            let renewed = client.renew_self(None).await;
            ensure_error(
                "renewal after the role was deleted",
                Code::FailedPrecondition,
                "NO_SUCH_ROLE",
                renewed,
            )?;
            let lease = &leases[0].lease_id;
            let renewed = root_at(index + 2)?.renew_lease(lease, None).await;
            ensure_error(
                "renewal of the token's lease",
                Code::FailedPrecondition,
                "LEASE_OF_TOKEN",
                renewed,
            )?;
            root_at(index + 2)?.revoke_lease(lease).await?;
            check_on_all_nodes(&cluster, &token, false).await?;
        }
        let tuning =
            TuneTokensRequest { default_lease_ttl: seconds(60), max_lease_ttl: seconds(120) };
        root_at(1)?.tune_tokens(tuning).await?;
        for index in ALL_NODES {
            let current = root_at(index)?.token_tuning().await?;
            let max = current.max_lease_ttl.map(|max| max.seconds);
            ensure!(max == Some(120), "{current:?}");
            let auth = root_at(index)?.create_token(token_request("short")).await?;
            let life = auth.lease_duration.map(|life| life.seconds);
            ensure!(life == Some(120) && auth.warnings.len() == 1, "{auth:?}");
            let (unprivileged, _) = create_token(&root_at(index)?, token_request("weak")).await?;
            let unprivileged = cluster.node(index)?.client_with_token(&unprivileged);
            let denied = "PERMISSION_DENIED";
            ensure_error("tidy", Code::PermissionDenied, denied, unprivileged.tidy_tokens().await)?;
            root_at(index)?.tidy_tokens().await?;
            root_at(index)?.tidy_leases().await?;
        }
        Ok(())
    });
}
