//! Snapshots of a cluster with namespaces.

use serde_json::json;
use tenure_tests::server_cluster::ServerCluster;

use super::{Tenant, delete_namespace, root_in};
use crate::operations::backup::{restore, save, verify};
use crate::{TestResult, run, single_node};

/// Creates a tenant whose secret is its own ID.
async fn tenant_with_secret(cluster: &ServerCluster, path: &str) -> TestResult<Tenant> {
    let mut tenant = Tenant::create(cluster, path).await?;

    tenant.http.write("sys/mounts/kv", json!({"type": "kv"})).await?;
    tenant.http.write("kv/app", json!({"owner": tenant.id})).await?;
    Ok(tenant)
}

#[test]
fn a_restore_brings_back_a_deleted_namespace_in_place_of_its_namesake() {
    run(async |scenario| {
        let mut cluster = single_node(scenario).await?;
        let shop = tenant_with_secret(&cluster, "shop").await?;
        let eu = tenant_with_secret(&cluster, "shop/eu").await?;

        let snapshot = save(&cluster.client()?).await?;
        let report = verify::report(scenario, &snapshot, cluster.keys()?.quorum())?;
        ensure!(report["tables"]["namespace"]["records"] == 2, "{report}");

        delete_namespace(&cluster, "shop/eu").await?;
        let namesake = tenant_with_secret(&cluster, "shop/eu").await?;
        let later = tenant_with_secret(&cluster, "later").await?;

        restore(&cluster.client()?, &snapshot, false).await?;
        cluster.wait_active().await?;

        let mut http = root_in(&cluster, "").await?;
        for (tenant, token) in [(&shop, shop.token.as_str()), (&eu, cluster.root().expose())] {
            http.in_namespace(&tenant.path).with_token(token);
            let owner = http.read("kv/app").await?.text("/data/owner")?;
            ensure!(owner == tenant.id, "{} has the secret of {owner}", tenant.path);
        }

        root_in(&cluster, "").await?.read("shop/eu/kv/app").await?;

        // The deletion revoked the tokens of the namespace that has returned.
        for tenant in [eu, namesake, later] {
            http.in_namespace(&tenant.path).with_token(&tenant.token);
            http.request("GET", "kv/app", "").await?.must_be(403)?;
        }

        root_in(&cluster, "").await?.write("sys/expiration/resume", json!({})).await?;
        delete_namespace(&cluster, "shop/eu").await
    });
}
