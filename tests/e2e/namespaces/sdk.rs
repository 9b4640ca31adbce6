//! Tests of the Rust SDK in namespaces. Credential handles are tested in `sdk/namespaces.rs`.

use std::collections::BTreeMap;

use serde_json::json;
use tenure_client::{AuthMethod, Client, LeaseTerms, RenewalEvent, Renewer, Secret, proto};
use tenure_tests::server_cluster::{WAIT_TIMEOUT, wait_until};

use super::{Tenant, root_in};
use crate::{TestResult, run, single_node};

fn paths(namespaces: Vec<proto::NamespaceInfo>) -> Vec<String> {
    namespaces.into_iter().map(|namespace| namespace.relative_path).collect()
}

async fn grant(client: &Client) -> TestResult<String> {
    let request = proto::GrantLeaseRequest { path: "jobs".into(), ..Default::default() };
    Ok(client.grant_lease(request).await?.lease_id)
}

async fn expect_renewal(renewer: &Renewer) -> TestResult {
    let next = tokio::time::timeout(WAIT_TIMEOUT, renewer.next()).await;
    ensure!(matches!(next, Ok((_, RenewalEvent::Renewed { .. }))), "{next:?}");
    Ok(())
}

#[test]
fn namespaces_and_their_quotas_are_managed() {
    run(async |scenario| {
        let cluster = single_node(scenario).await?;
        let root = cluster.client()?;
        let shop = root.with_namespace("shop")?;
        assert_eq!(shop.list_mounts().await.unwrap_err().reason(), Some("PERMISSION_DENIED"));

        root.write_namespace("shop", [("team".into(), "a".into())].into()).await?;
        assert_eq!(shop.write_namespace("eu", BTreeMap::new()).await?.path, "shop/eu/");
        assert_eq!(paths(root.list_namespaces().await?), ["shop/"]);
        assert_eq!(paths(root.scan_namespaces().await?), ["shop/", "shop/eu/"]);
        assert_eq!(paths(shop.list_visible_namespaces().await?), ["eu/"]);

        let patch = proto::PatchNamespaceRequest {
            name: "shop".into(),
            custom_metadata: [("tier".into(), "1".into())].into(),
            ..Default::default()
        };
        let patched = root.patch_namespace(patch).await?;
        assert_eq!(patched.custom_metadata.len(), 2);
        assert_eq!(root.read_namespace("shop").await?.namespace, Some(patched));

        let quota = proto::LeaseCountQuota {
            name: "shop".into(),
            path: "shop/".into(),
            max_leases: 5,
            inheritable: Some(true),
            ..Default::default()
        };
        root.write_lease_count_quota(quota).await?;
        assert_eq!(root.read_lease_count("shop").await?.inheritable, Some(true));

        assert!(shop.delete_namespace("eu").await?.deleting);
        assert_eq!(shop.seal().await.unwrap_err().reason(), Some("NOT_OFFERED"));
        assert!(!shop.seal_status().await?.sealed);
        Ok(())
    });
}

#[test]
fn a_session_logs_in_to_a_parent_and_follows_a_secret_in_a_child() {
    run(async |scenario| {
        let cluster = single_node(scenario).await?;
        let mut shop = Tenant::create(&cluster, "shop").await?;
        let mut eu = Tenant::create(&cluster, "shop/eu").await?;
        let user = json!({"password": "right", "token_policies": "admin"});
        shop.http.write("sys/auth/userpass", json!({"type": "userpass"})).await?;
        shop.http.write("auth/userpass/users/ann", user).await?;
        eu.http.write("sys/mounts/kv", json!({"type": "kv"})).await?;
        eu.http.write("kv/app", json!({"key": "one"})).await?;

        let method = AuthMethod::userpass("ann", Secret::new("right"));
        let session = cluster.client()?.with_namespace("shop")?.session(method).await?;
        let secret = session.with_namespace("shop/eu")?.track_secret("kv", "app").await?;
        let accessor = session.client().lookup_self().await?.accessor;

        // A call outside the token's namespace must not cause another login.
        session.with_namespace("root").unwrap_err();
        session.client().in_root_namespace().list_mounts().await.unwrap_err();
        assert_eq!(session.client().lookup_self().await?.accessor, accessor);

        session.client().revoke_self().await?;
        eu.http.write("kv/app", json!({"key": "two"})).await?;
        wait_until("the handle has the new value", WAIT_TIMEOUT, async || {
            ensure!(secret.current()?.data["key"] == "two", "the value is outdated");
            Ok(())
        })
        .await?;

        assert_eq!(session.client().lookup_self().await?.namespace_path, "shop/");
        Ok(())
    });
}

#[test]
fn a_renewer_works_in_the_namespace_of_a_lease_or_above_it() {
    run(async |scenario| {
        let cluster = single_node(scenario).await?;
        let shop = Tenant::create(&cluster, "shop").await?;

        let mut root = root_in(&cluster, "").await?;
        let policy = r#"path "shop/sys/leases/grant/*" { capabilities = ["update"] }"#;
        root.write("sys/policies/acl/jobs", json!({"policy": policy})).await?;
        let parent = root.write("auth/token/create", json!({"policies": ["jobs"]})).await?;

        for token in [shop.token, parent.text("/auth/client_token")?].map(Secret::new) {
            let client = cluster.client()?.with_token(token.clone())?;
            let lease = grant(&client.with_namespace("shop")?).await?;

            for namespace in ["shop", "root"] {
                let renewer = client.with_namespace(namespace)?.renewer();
                renewer.add_lease(&lease, None)?;
                expect_renewal(&renewer).await?;
            }

            let renewer = client.without_token().renewer();
            let asked_at = std::time::Instant::now();
            let terms = LeaseTerms { asked_at, life: None, renewable: true };
            renewer.keep_token("app", token, terms)?;
            renewer.keep_lease_of("app", lease, terms, asked_at)?;
            expect_renewal(&renewer).await?;
        }
        Ok(())
    });
}
