//! The Rust SDK's credential handles, with a token of the root and a database in a child namespace.

use tenure_client::{DatabaseCredential, Handle};
use tenure_tests::server_cluster::wait_until;

use super::*;
use crate::run;

const READ_RULE: &str = r#"path "shop/database/creds/*" { capabilities = ["read"] }"#;
const WATCH_RULE: &str = r#"path "shop/sys/leases/watch-self" { capabilities = ["read"] }"#;

/// The TTLs are one hour, so no renewal finds these revocations.
#[test]
#[ignore = "system: other programs"]
fn revocations_in_a_child_namespace_are_noticed() {
    run(async |scenario| {
        let mut fixture = Fixture::start(scenario, 1).await?;
        let root = fixture.root.clone();
        root.write_namespace("shop", Default::default()).await?;
        root.write_policy("reader", READ_RULE).await?;
        root.write_policy("app", &[READ_RULE, WATCH_RULE].join("\n")).await?;

        let shop = root.with_namespace("shop")?;
        fixture.root = shop.clone();
        fixture.write("sys/mounts/database", json!({"type": "database"})).await?;
        fixture.write("database/config/pg", connection_config(&fixture.database)).await?;
        fixture.write_database_role("orders", 3600, 3600).await?;

        let request =
            proto::CreateTokenRequest { policies: vec!["reader".into()], ..Default::default() };
        let token = Secret::new(root.create_token(request).await?.client_token);
        let polling = shop.session(AuthMethod::token(token)).await?;
        let watching = root.session(approle("app")).await?;

        let mut handles = Vec::new();
        for (session, mount) in [
            (polling, "database"),
            (watching.with_namespace("shop")?, "database"),
            (watching, "shop/database"),
        ] {
            let handle = session.maintain_database_credential(mount, "orders").await?;
            revoke_until_replaced(&shop, &handle).await?;
            revoke_until_replaced(&shop, &handle).await?;
            handles.push(handle);
        }

        root.delete_namespace("shop").await?;
        wait_until("every credential is withdrawn", CALL_TIMEOUT, async || {
            let valid = handles.iter().position(|handle| handle.current().is_ok());
            ensure!(valid.is_none(), "handle {valid:?} still has a credential");
            Ok(())
        })
        .await?;
        Ok(())
    });
}

async fn revoke_until_replaced(admin: &Client, handle: &Handle<DatabaseCredential>) -> TestResult {
    let old = handle.current()?;
    admin.revoke_lease(old.lease_id.as_deref().ok_or("no lease")?).await?;

    wait_until("the credential is replaced", CALL_TIMEOUT, async || {
        ensure!(handle.current()? != old, "the handle has the revoked credential");
        Ok(())
    })
    .await?;
    Ok(())
}
