//! How a request selects its namespace, and what happens if it cannot use it.

use std::time::Duration;

use serde_json::{Value, json};
use tenure_proto::v1;
use tenure_tests::server_cluster::{Link, ServerCluster, ServerOptions};

use super::{Tenant, call, delete_namespace, root_in};
use crate::http_client::Http;
use crate::operations::audit::{audit_log_path, options_with_file_device};
use crate::support::raw_grpc;
use crate::{TestResult, run, single_node, start};

/// Mounts `kv` below `prefix`, and writes `kv/app`.
async fn seed(http: &mut Http, prefix: &str, owner: &str) -> TestResult {
    http.write(&format!("{prefix}sys/mounts/kv"), json!({"type": "kv"})).await?;
    http.write(&format!("{prefix}kv/app"), json!({"owner": owner})).await?;
    Ok(())
}

fn read(path: &str) -> v1::ReadRequest {
    v1::ReadRequest { path: path.to_owned(), ..v1::ReadRequest::default() }
}

#[test]
fn a_header_and_a_path_select_the_same_namespace() {
    run(async |scenario| {
        let cluster = single_node(scenario).await?;
        let channel = raw_grpc::channel(&cluster, 0)?;
        Tenant::create(&cluster, "shop").await?;
        let Tenant { mut http, token, .. } = Tenant::create(&cluster, "shop/eu").await?;
        seed(&mut http, "", "eu").await?;

        for (header, prefix) in [("shop/eu", ""), ("shop", "eu/"), ("", "shop/eu/")] {
            http.in_namespace(header);

            for path in ["kv/app", "sys/policies/acl/admin", "auth/token/lookup-self"] {
                let path = format!("{prefix}{path}");
                http.read(&path).await?;
                http.read(&format!("{path}?help=1")).await?;
                call(&channel, header, &token, &read(&path)).await?;
            }

            let secret = http.read(&format!("{prefix}kv/app")).await?;
            ensure!(secret.text("/mount_type")? == "kv", "{secret:?}");

            let get = v1::GetSecretRequest {
                mount: format!("{prefix}kv"),
                path: "app".to_owned(),
                ..Default::default()
            };
            call(&channel, header, &token, &get).await?;

            // This status depends on the route.
            http.request("GET", &format!("{prefix}sys/mounts/none/tune"), "")
                .await?
                .must_be(400)?;
            http.read(&format!("{prefix}sys/health")).await?;

            for path in ["sys/seal", "sys/unseal", "sys/storage/raft/snapshot"] {
                let response = http.request("POST", &format!("{prefix}{path}"), "{}").await?;
                ensure!(response.body.contains("only in the root namespace"), "{response:?}");
            }
        }

        Ok(())
    });
}

/// Returns the responses to some requests, by header and by path, without the namespace's name.
async fn denials(cluster: &ServerCluster, token: &str, name: &str) -> TestResult<Vec<String>> {
    let mut http = Http::connect(cluster, 0, token).await?;
    let mut responses = Vec::new();

    for (header, prefix) in [(name, String::new()), ("", format!("{name}/"))] {
        http.in_namespace(header);

        for (method, path, body) in [
            ("GET", "kv/app", ""),
            ("GET", "kv/app?help=1", ""),
            ("POST", "kv/app", "{}"),
            ("POST", "auth/none/login", "{}"),
            ("GET", "auth/token/lookup-self", ""),
            ("POST", "auth/token/create", r#"{"ttl": []}"#),
            ("GET", "sys/internal/ui/resultant-acl", ""),
            ("GET", "sys/storage/raft/snapshot", ""),
            ("POST", "sys/seal", ""),
            ("DELETE", "sys/seal", ""),
        ] {
            let response = http.request(method, &format!("{prefix}{path}"), body).await?;
            ensure!(response.status == 403, "{method} {prefix}{path} in {header:?}: {response:?}");
            responses.push(response.body.replace(name, ""));
        }
    }

    Ok(responses)
}

#[test]
fn an_unknown_namespace_is_denied_like_a_forbidden_one() {
    run(async |scenario| {
        let cluster = single_node(scenario).await?;
        let mut root = root_in(&cluster, "").await?;
        let sibling = Tenant::create(&cluster, "lab").await?;
        Tenant::create(&cluster, "shop").await?;
        seed(&mut root, "", "root").await?;
        seed(&mut root, "shop/", "shop").await?;
        let parent = root.write("auth/token/create", json!({"policies": ["default"]})).await?;

        for token in [String::new(), sibling.token, parent.text("/auth/client_token")?] {
            let forbidden = denials(&cluster, &token, "shop").await?;
            let unknown = denials(&cluster, &token, "mall").await?;
            ensure!(forbidden == unknown, "{forbidden:#?}\n{unknown:#?}");
        }

        for header in ["mall", "shop/us", "kv"] {
            root.in_namespace(header).request("GET", "kv/app", "").await?.must_be(403)?;
        }
        root.in_namespace("root/shop").request("GET", "kv/app", "").await?.must_be(400)?;
        Ok(())
    });
}

#[test]
#[ignore = "system: real time"]
fn a_lagging_standby_follows_a_name_between_a_namespace_and_a_mount() {
    run(async |scenario| {
        let options = ServerOptions { slow_hardware: true, ..ServerOptions::new(3)? };
        let mut cluster = start(scenario, options).await?;
        let nodes = [cluster.wait_active().await?, cluster.standby().await?];
        let token = cluster.root();
        let mut active = Http::connect(&cluster, nodes[0], token.expose()).await?;
        let mut standby = Http::connect(&cluster, nodes[1], token.expose()).await?;
        let channel = raw_grpc::channel(&cluster, nodes[1])?;

        let link = Link { round_trip: Duration::from_millis(150), ..Link::default() };
        cluster.hardware(nodes[1])?.set_link(link);

        active.write("sys/namespaces/lab", json!({})).await?;
        call(&channel, "", token.expose(), &read("lab/sys/mounts")).await?;

        active.write("sys/namespaces/shop", json!({})).await?;
        seed(&mut standby, "shop/", "tenant").await?;
        active.read("shop/kv/app").await?;
        active.request("GET", "kv/app", "").await?.must_be(404)?;

        delete_namespace(&cluster, "shop").await?;
        active.write("sys/mounts/shop", json!({"type": "kv"})).await?;
        standby.write("shop/sys/seal", json!({"owner": "mount"})).await?;

        let secret = active.read("shop/sys/seal").await?;
        ensure!(secret.text("/data/owner")? == "mount", "{secret:?}");
        Ok(())
    });
}

#[test]
fn audit_records_name_the_namespaces_of_the_request_and_the_token() {
    run(async |scenario| {
        let cluster = start(scenario, options_with_file_device(1)?).await?;
        let log = audit_log_path(&cluster, 0)?;
        let mut shop = Tenant::create(&cluster, "shop").await?;
        let eu = Tenant::create(&cluster, "shop/eu").await?;

        seed(&mut shop.http, "", "shop").await?;
        seed(&mut shop.http, "eu/", "eu").await?;
        shop.http
            .write("sys/mounts/kv/tune", json!({"audit_non_hmac_request_keys": ["a"]}))
            .await?;

        for (header, prefix, expected, is_plain) in [
            ("shop", "", json!({"id": shop.id, "path": "shop/"}), true),
            ("shop", "eu/", json!({"id": eu.id, "path": "shop/eu/"}), false),
            ("shop/us", "", json!({"id": "", "path": "shop/us/"}), false),
            ("shop/..", "", json!({"id": ""}), false),
        ] {
            shop.http
                .in_namespace(header)
                .request("POST", &format!("{prefix}kv/app"), r#"{"a": "b"}"#)
                .await?;

            let records = std::fs::read_to_string(&log)?;
            let record: Value = serde_json::from_str(records.lines().last().unwrap_or_default())?;
            ensure!(record["request"]["namespace"] == expected, "{record}");
            ensure!(record["request"]["path"] == "kv/app", "{record}");
            ensure!((record["request"]["data"]["a"] == "b") == is_plain, "{record}");
            if expected["path"].is_string() {
                ensure!(record["auth"]["namespace"]["id"] == shop.id, "{record}");
            }
        }

        Ok(())
    });
}
