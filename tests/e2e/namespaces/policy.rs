//! The mounts that a caller can see in other namespaces.

use serde_json::json;
use tenure_tests::server_cluster::ServerCluster;

use super::{Tenant, root_in};
use crate::{TestResult, run, single_node};

const PREFLIGHT: &str = "sys/internal/ui/mounts/shop/kv/app";

/// Returns a token of the root namespace that can read the paths that match `pattern`.
async fn reader(cluster: &ServerCluster, name: &str, pattern: &str) -> TestResult<String> {
    let mut root = root_in(cluster, "").await?;
    let policy = format!(r#"path "{pattern}" {{ capabilities = ["read"] }}"#);
    root.write(&format!("sys/policies/acl/{name}"), json!({"policy": policy})).await?;

    let issued = root.write("auth/token/create", json!({"policies": [name]})).await?;
    issued.text("/auth/client_token")
}

#[test]
fn a_mount_in_a_child_is_visible_only_with_access_to_it() {
    run(async |scenario| {
        let cluster = single_node(scenario).await?;
        let inside = reader(&cluster, "inside", "shop/kv/*").await?;
        let namesake = reader(&cluster, "namesake", "kv/*").await?;
        let system = reader(&cluster, "system", "sys/*").await?;
        let mut http = root_in(&cluster, "").await?;

        let mut outsiders = Vec::new();
        for token in [&namesake, &system] {
            let response = http.with_token(token).request("GET", PREFLIGHT, "").await?;
            outsiders.push((token, response));
        }
        assert_eq!(http.read("sys/mounts").await?.json().get("has_namespaces"), None);

        let mut shop = Tenant::create(&cluster, "shop").await?;
        shop.http.write("sys/mounts/kv", json!({"type": "kv"})).await?;
        assert_eq!(http.read("sys/mounts").await?.json()["has_namespaces"], true);

        for (token, before) in outsiders {
            let after = http.with_token(token).request("GET", PREFLIGHT, "").await?;

            assert_eq!(after.status, before.status);
            assert_eq!(after.json(), before.json());
        }

        for token in [&inside, &shop.token] {
            let found = http.with_token(token).read(PREFLIGHT).await?;

            assert_eq!(found.text("/data/path")?, "shop/kv/");
        }

        let local = shop.http.read("sys/internal/ui/mounts/kv/app").await?;
        assert_eq!(local.text("/data/path")?, "kv/");

        shop.http.with_token(&inside);
        let listed = shop.http.read("sys/internal/ui/mounts").await?.json();
        let visible: Vec<_> = listed["data"]["secret"].as_object().unwrap().keys().collect();
        assert_eq!(visible, ["kv/"]);

        shop.http.with_token(&namesake);
        shop.http.request("GET", "sys/internal/ui/mounts", "").await?.must_be(403)?;
        Ok(())
    });
}
