//! The spiffe engine on a standby: minting, auditing, and denials that reach a watch.

use serde_json::json;
use tenure_client::proto::KvServiceWatchRequest;

use super::kv_watch::read_events;
use crate::http_client::Http;
use crate::operations::audit::{audit_log_path, options_with_file_device, read_records};
use crate::{run, start};

#[test]
#[ignore = "system: several nodes"]
fn standby_mints_and_reports_a_revoked_entity() {
    run(async |scenario| {
        let mut cluster = start(scenario, options_with_file_device(2)?).await?;
        let standby = cluster.standby().await?;
        let mut admin = Http::connect(&cluster, standby, cluster.root().expose()).await?;
        for (path, body) in [
            ("sys/mounts/spiffe", json!({"type": "spiffe"})),
            ("spiffe/config", json!({"trust_domain": "example.org"})),
            ("spiffe/role/app", json!({"template": r#"{"sub": "/{{identity.entity.id}}"}"#})),
            (
                "sys/policies/acl/app",
                json!({"policy": r#"path "spiffe/role/app/*" { capabilities = ["update"] }"#}),
            ),
            ("auth/token/roles/app", json!({"allowed_entity_aliases": "orders"})),
        ] {
            admin.write(path, body).await?;
        }
        let login = json!({"entity_alias": "orders", "policies": ["app"]});
        let token = admin.write("auth/token/create/app", login.clone()).await?;
        let mut orders =
            Http::connect(&cluster, standby, &token.text("/auth/client_token")?).await?;

        let earlier =
            orders.write("spiffe/role/app/mintx509", json!({})).await?.json()["data"].take();
        let jwt = orders.write("spiffe/role/app/mintjwt", json!({"audience": "a"})).await?;

        // Only the node that serves a request has its record.
        let records = json!(read_records(&audit_log_path(&cluster, standby)?)?).to_string();
        ensure!(
            records.contains("spiffe/role/app/mintx509")
                && records.contains("spiffe/role/app/mintjwt"),
            "{records}"
        );
        ensure!(
            !records.contains("PRIVATE KEY") && !records.contains(&jwt.text("/data/token")?),
            "{records}"
        );

        let mut watch = cluster.client_for_nodes(&[standby])?.kv_watch(KvServiceWatchRequest {
            path: "spiffe/trust/current".to_owned(),
            ..KvServiceWatchRequest::default()
        });
        watch.next().await?;
        admin.write("auth/token/revoke-entity", json!({"entity": earlier["entity_id"]})).await?;

        let data =
            read_events(&mut watch, 1).await?.remove(0).data.ok_or("the event has no list")?;
        let denial = serde_json::from_slice::<serde_json::Value>(&data)?["denials"][0].take();
        ensure!(denial["id"] == earlier["entity_id"], "{denial}");
        ensure!(earlier["sequence"].as_u64() < denial["before"].as_u64(), "{denial}");

        let token = admin.write("auth/token/create/app", login).await?;
        orders.with_token(&token.text("/auth/client_token")?);
        let later =
            orders.write("spiffe/role/app/mintx509", json!({})).await?.json()["data"].take();
        ensure!(
            later["spiffe_id"] == earlier["spiffe_id"]
                && later["sequence"].as_u64() >= denial["before"].as_u64(),
            "{denial}"
        );
        Ok(())
    });
}
