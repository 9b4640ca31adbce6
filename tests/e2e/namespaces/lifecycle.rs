//! The HTTP API that manages namespaces. `engines::database::namespaces` tests deletions that must wait.

use serde_json::json;
use tenure_tests::server_cluster::ServerOptions;

use super::{Tenant, delete_namespace, root_in};
use crate::{run, single_node, start};

#[test]
fn a_namespace_is_patched_listed_and_deleted() {
    run(async |scenario| {
        let cluster = start(scenario, ServerOptions::new(1)?).await?;
        let mut root = root_in(&cluster, "").await?;
        let shop = Tenant::create(&cluster, "shop").await?;
        Tenant::create(&cluster, "shop/eu").await?;

        for (method, metadata, expected) in [
            ("POST", json!({"a": "1", "b": "2"}), json!({"a": "1", "b": "2"})),
            ("PATCH", json!({"a": null, "c": ""}), json!({"b": "2", "c": ""})),
            ("POST", json!({"d": "4"}), json!({"d": "4"})),
            ("PATCH", json!({}), json!({"d": "4"})),
            ("PATCH", json!(null), json!({})),
        ] {
            let body = json!({"custom_metadata": metadata}).to_string();
            root.request(method, "sys/namespaces/shop", &body).await?.must_be(200)?;

            let read = root.read("sys/namespaces/shop/").await?.json();
            ensure!(read["data"]["custom_metadata"] == expected, "{method} {body}: {read}");
        }

        for (method, path, expected) in [
            ("LIST", "sys/namespaces", json!(["shop/"])),
            ("SCAN", "sys/namespaces", json!(["shop/", "shop/eu/"])),
            ("SCAN", "sys/namespaces?after=shop/&limit=1", json!(["shop/eu/"])),
            ("GET", "sys/internal/ui/namespaces", json!(["shop/"])),
        ] {
            let listed = root.request(method, path, "").await?.json();
            ensure!(listed["data"]["keys"] == expected, "{method} {path}: {listed}");
        }

        let listed = root.request("LIST", "sys/namespaces", "").await?;
        ensure!(listed.text("/data/key_info/shop~1/id")? == shop.id, "{listed:?}");

        for (method, name, body, expected) in [
            ("POST", "lab", r#"{"seal":"shamir"}"#, "cluster's seal"),
            ("POST", "shop/seal", "", "sealing a namespace"),
            ("POST", "api-lock/lock/shop", "", "locking a namespace"),
            ("DELETE", "shop/eu", "", "slash"),
            ("DELETE", "root", "", "reserved"),
            ("DELETE", "shop", "", "child namespaces"),
        ] {
            let response = root
                .request(method, &format!("sys/namespaces/{name}"), body)
                .await?
                .must_be(400)?;
            ensure!(response.body.contains(expected), "{method} {name}: {response:?}");
        }

        delete_namespace(&cluster, "shop/eu").await?;
        delete_namespace(&cluster, "shop").await?;

        root.request("DELETE", "sys/namespaces/shop", "").await?.must_be(200)?;
        root.request("PATCH", "sys/namespaces/shop", "{}").await?.must_be(404)?;
        root.request("LIST", "sys/namespaces", "").await?.must_be(404)?;
        Ok(())
    });
}

#[test]
fn a_path_selects_its_namespace_after_a_restart() {
    run(async |scenario| {
        let mut cluster = single_node(scenario).await?;
        Tenant::create(&cluster, "shop").await?;

        cluster.node_mut(0)?.kill();
        cluster.restart(0).await?;
        cluster.unseal(0).await?;
        cluster.wait_active().await?;

        root_in(&cluster, "").await?.read("shop/sys/policies/acl/admin").await?;
        Ok(())
    });
}
