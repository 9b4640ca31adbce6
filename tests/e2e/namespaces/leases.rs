//! Tests of leases and rate limits in namespaces.

use serde_json::json;

use super::{Tenant, delete_namespace, root_in};
use crate::{run, single_node};

#[test]
fn a_parents_token_renews_its_lease_and_a_sibling_cannot_revoke_it() {
    run(async |scenario| {
        let cluster = single_node(scenario).await?;
        let mut shop = Tenant::create(&cluster, "shop").await?;
        let mut bank = Tenant::create(&cluster, "bank").await?;

        let mut app = root_in(&cluster, "").await?;
        let policy = r#"path "shop/sys/leases/grant/*" { capabilities = ["update"] }"#;
        app.write("sys/policies/acl/app", json!({"policy": policy})).await?;
        let issued = app.write("auth/token/create", json!({"policies": ["app"]})).await?;
        app.with_token(&issued.text("/auth/client_token")?);

        let id = app.write("shop/sys/leases/grant/db", json!({})).await?.text("/lease_id")?;
        let revoke = format!("sys/leases/revoke/{id}");

        bank.http.request("POST", &revoke, "").await?.must_be(403)?;
        for (suffix, status) in [("", 403), (".0a", 400)] {
            let damaged = revoke.replace(&format!(".{}", shop.id), suffix);
            shop.http.request("POST", &damaged, "").await?.must_be(status)?;
        }

        for namespace in ["", "shop"] {
            app.in_namespace(namespace);
            app.write("sys/leases/renew", json!({"lease_id": id})).await?;
        }

        shop.http.in_namespace("");
        shop.http.write(&revoke, json!({})).await?;

        app.in_namespace("");
        app.request("POST", &format!("sys/leases/renew/{id}"), "").await?.must_be(400)?;
        Ok(())
    });
}

#[test]
fn a_rate_limit_applies_however_its_namespace_is_selected() {
    const QUOTA: &str = "sys/quotas/rate-limit/shop";

    run(async |scenario| {
        let cluster = single_node(scenario).await?;
        let mut shop = Tenant::create(&cluster, "shop").await?;
        let id = shop.http.write("sys/leases/grant/db", json!({})).await?.text("/lease_id")?;

        let mut root = root_in(&cluster, "").await?;
        root.write(QUOTA, json!({"path": "shop/", "rate": 1, "interval": "1h"})).await?;
        root.write("sys/quotas/config", json!({"rate_limit_exempt_paths": ["sys", "auth"]}))
            .await?;
        shop.http.read("sys/mounts").await?;

        let payload = format!("sys/leases/payload/{id}");
        for (namespace, path) in [
            ("shop", "sys/mounts"),
            ("", "shop/sys/mounts"),
            ("", "auth/token/lookup-self"),
            ("", payload.as_str()),
        ] {
            shop.http.in_namespace(namespace);
            shop.http.request("GET", path, "").await?.must_be(429)?;
        }

        delete_namespace(&cluster, "shop").await?;
        root.request("GET", QUOTA, "").await?.must_be(404)?;
        Ok(())
    });
}

#[test]
fn a_rate_limit_applies_to_the_tokens_of_a_later_namespace() {
    const PATH: &str = "auth/token/lookup-self";

    run(async |scenario| {
        let cluster = single_node(scenario).await?;
        let limit = json!({"path": format!("shop/{PATH}"), "rate": 1, "interval": "1h"});
        root_in(&cluster, "").await?.write("sys/quotas/rate-limit/shop", limit).await?;

        let mut shop = Tenant::create(&cluster, "shop").await?;
        shop.http.in_namespace("");

        shop.http.read(PATH).await?;
        shop.http.request("GET", PATH, "").await?.must_be(429)?;
        Ok(())
    });
}
