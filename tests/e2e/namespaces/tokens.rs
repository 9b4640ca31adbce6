//! Self calls, accessors, wrapping and cubbyholes across namespaces.

use serde_json::json;

use super::{Tenant, root_in};
use crate::{run, single_node};

#[test]
fn a_token_manages_itself_and_is_revoked_without_its_namespace_header() {
    run(async |scenario| {
        let cluster = single_node(scenario).await?;
        let mut root = root_in(&cluster, "").await?;
        let mut shop = Tenant::create(&cluster, "shop").await?;
        let mut lab = Tenant::create(&cluster, "lab").await?;

        for header in ["lab", "unknown"] {
            shop.http.in_namespace(header);
            shop.http.request("POST", "auth/token/renew-self", "").await?.must_be(403)?;
        }

        for header in ["", "shop"] {
            shop.http.in_namespace(header).write("auth/token/renew-self", json!({})).await?;
        }

        let own = shop.http.in_namespace("").read("auth/token/lookup-self").await?;
        assert_eq!(own.text("/data/namespace_path")?, "shop/");

        let of_root = root.in_namespace("shop").read("auth/token/lookup-self").await?;
        assert_eq!(of_root.json().pointer("/data/namespace_path"), None);

        let target = json!({"accessor": own.text("/data/accessor")?});
        root.in_namespace("").write("auth/token/revoke-accessor", target).await?;
        lab.http.in_namespace("").write("auth/token/revoke-self", json!({})).await?;

        for mut tenant in [shop, lab] {
            tenant.http.request("GET", "auth/token/lookup-self", "").await?.must_be(403)?;
        }

        Ok(())
    });
}

#[test]
fn a_wrapping_token_keeps_its_namespace_wherever_it_is_presented() {
    run(async |scenario| {
        let cluster = single_node(scenario).await?;
        let shop = Tenant::create(&cluster, "shop").await?;
        let mut lab = Tenant::create(&cluster, "lab").await?;
        let mut http = root_in(&cluster, "").await?;

        let headers = format!("x-vault-token: {}\r\nx-vault-wrap-ttl: 60\r\n", shop.token);
        let wrapped =
            http.send("POST", "/v1/shop/sys/wrapping/wrap", &headers, r#"{"a": "b"}"#).await?;
        let target = json!({"token": wrapped.text("/wrap_info/token")?});
        let rewrapped = lab.http.write("sys/wrapping/rewrap", target).await?;
        assert_eq!(rewrapped.text("/wrap_info/creation_path")?, "../shop/sys/wrapping/wrap");
        let token = rewrapped.text("/wrap_info/token")?;

        for (header, path) in [("shop", "sys/wrapping/wrap"), ("", "shop/sys/wrapping/wrap")] {
            http.with_token("").in_namespace(header);
            let found = http.write("sys/wrapping/lookup", json!({"token": token})).await?;

            assert_eq!(found.text("/data/namespace_path")?, "shop/");
            assert_eq!(found.text("/data/creation_path")?, path);
        }

        let unwrapped = http.with_token(&token).write("sys/wrapping/unwrap", json!({})).await?;
        assert_eq!(unwrapped.text("/data/a")?, "b");
        http.request("POST", "sys/wrapping/unwrap", "").await?.must_be(400)?;

        Ok(())
    });
}

#[test]
fn a_token_has_one_private_cubbyhole_in_all_namespaces() {
    run(async |scenario| {
        let cluster = single_node(scenario).await?;
        let mut shop = Tenant::create(&cluster, "shop").await?;
        let mut root = root_in(&cluster, "").await?;

        root.write("shop/cubbyhole/a", json!({"a": "b"})).await?;

        assert_eq!(root.read("cubbyhole/a").await?.text("/data/a")?, "b");
        shop.http.request("GET", "cubbyhole/a", "").await?.must_be(404)?;

        Ok(())
    });
}
