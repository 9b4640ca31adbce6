//! Tests of logins and identity tokens in namespaces.

use serde_json::json;
use tenure_tests::server_cluster::{WAIT_TIMEOUT, wait_until};

use super::{Tenant, root_in};
use crate::http_client::Http;
use crate::{run, single_node};

#[test]
fn a_verifier_finds_a_namespaces_keys_by_path() {
    run(async |scenario| {
        let cluster = single_node(scenario).await?;
        let mut shop = Tenant::create(&cluster, "shop").await?;
        shop.http.write("identity/oidc/config", json!({"issuer": "https://tenure.test"})).await?;
        shop.http.write("identity/oidc/key/k", json!({"algorithm": "ES256"})).await?;

        let mut verifier = Http::connect(&cluster, 0, "").await?;
        let discovery =
            verifier.read("shop/identity/oidc/.well-known/openid-configuration").await?;
        let path = "shop/identity/oidc/.well-known/keys";
        ensure!(
            discovery.text("/jwks_uri")? == format!("https://tenure.test/v1/{path}"),
            "{discovery:?}"
        );
        verifier.read(path).await?.text("/keys/0/kid")?;

        let in_root = verifier.read("identity/oidc/.well-known/keys").await?;
        ensure!(in_root.text("/keys/0/kid").is_err(), "{in_root:?}");
        Ok(())
    });
}

#[test]
fn a_locked_user_is_listed_and_unlocked_in_its_namespace() {
    const LOGIN: &str = "auth/staff/login/ann";

    run(async |scenario| {
        let cluster = single_node(scenario).await?;
        let Tenant { id, mut http, .. } = Tenant::create(&cluster, "shop").await?;
        let lockout = json!({"user_lockout_config": {"lockout_threshold": "1"}});
        http.write("sys/auth/staff", json!({"type": "userpass"})).await?;
        http.write("sys/auth/staff/tune", lockout).await?;
        http.write("auth/staff/users/ann", json!({"password": "pw"})).await?;

        http.request("POST", LOGIN, r#"{"password": "no"}"#).await?.must_be(400)?;
        let accessor = wait_until("the lock is stored", WAIT_TIMEOUT, async || {
            let locked = http.read("sys/locked-users").await?;
            locked.text("/data/by_namespace/0/mount_accessors/0/mount_accessor")
        })
        .await?;
        let locked = http.read("sys/locked-users").await?;
        ensure!(locked.text("/data/by_namespace/0/namespace_id")? == id, "{locked:?}");

        let unlock = format!("sys/locked-users/{accessor}/unlock/ann");
        root_in(&cluster, "").await?.request("POST", &unlock, "").await?.must_be(400)?;
        http.request("POST", LOGIN, r#"{"password": "pw"}"#).await?.must_be(403)?;

        http.write(&unlock, json!({})).await?;
        http.write(LOGIN, json!({"password": "pw"})).await?;
        Ok(())
    });
}
